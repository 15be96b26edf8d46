//! Detects a stale librdkafka client: one that can no longer find a broker. `metadata` and `producer` request metadata
//! through it, and replace a stale client.
//!
//! A Kafka cluster that was paused for longer than its broker sessions briefly lists no brokers when it resumes. A
//! client that requests a topic's metadata just then forgets all brokers, even the bootstrap ones, and silently waits
//! forever (docs/adr/0033). This looks the same as a Kafka outage, so the client is replaced in both cases. A new
//! client that has never reached a broker has none to forget and is not replaced, so an outage costs one client however
//! long it lasts.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use rdkafka::{
    client::Client,
    error::{KafkaResult, RDKafkaErrorCode as Code},
    metadata::Metadata,
};

use super::{blocking::lock, callbacks::KafkaCallbacks, connection::Connection, error::code_of};

/// Time within which a client reconnects if a broker is available: `reconnect.backoff.max.ms`.
const STALE_AFTER: Duration = Duration::from_secs(1);
/// The same with TLS or authentication. A busy broker is slow at these, and a new client's handshake would add load.
const SECURED_STALE_AFTER: Duration = Duration::from_secs(3);
/// If a broker stops during a metadata request, librdkafka retries with the same broker until it learns that the broker is gone.
/// So the first request waits only this long, or `FIRST_TIMEOUT_FACTOR` times the last response time, and the next request can go
/// to another broker.
const FIRST_TIMEOUT_MIN: Duration = Duration::from_millis(100);
const FIRST_TIMEOUT_FACTOR: u32 = 4;
/// How early a call may return: librdkafka counts whole milliseconds, from a deadline that was set a moment earlier.
const ROUNDING: Duration = Duration::from_millis(2);

/// The staleness state of one client, shared by the threads that use it.
#[derive(Debug)]
pub(crate) struct StalenessDetector {
    stale_after: Duration,
    state: Mutex<ClientHealth>,
    /// How long the last request took, unless it has failed.
    response_time: Mutex<Option<Duration>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ClientHealth {
    Healthy,
    /// No request has reached a broker since this time.
    Searching(Instant),
    Stale,
}

/// The outcome of a metadata request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MetadataOutcome {
    /// A broker answered, or is connected but slow to answer.
    Broker,
    /// The response lists no broker, or a client that has had a response before has no connection.
    NoBroker,
    /// A client that has never had a response has no connection.
    NeverConnected,
}

impl StalenessDetector {
    pub(crate) fn new(connection: Connection<'_>) -> Self {
        Self::with_limit(if connection.is_secured() { SECURED_STALE_AFTER } else { STALE_AFTER })
    }

    fn with_limit(stale_after: Duration) -> Self {
        Self { stale_after, state: Mutex::new(ClientHealth::Healthy), response_time: Mutex::new(None) }
    }

    /// Returns a fresh state for the client's replacement.
    pub(crate) fn fresh(&self) -> Self {
        Self::with_limit(self.stale_after)
    }

    /// Returns how long to wait for any other call before requesting metadata, the only way to detect a stale client.
    pub(crate) fn stale_after(&self) -> Duration {
        self.stale_after
    }

    /// Returns whether the client is stale and must be replaced. Once true, it stays true.
    pub(crate) fn is_stale(&self) -> bool {
        *self.state() == ClientHealth::Stale
    }

    /// Fetches the metadata of one topic, or of all. Returns before the deadline if the client turns out stale. Blocks.
    pub(crate) fn metadata(
        &self,
        client: &Client<KafkaCallbacks>,
        topic: Option<&str>,
        deadline: Instant,
    ) -> KafkaResult<Metadata> {
        let mut timeout = first_timeout(topic, *lock(&self.response_time), self.stale_after);
        loop {
            let asked = Instant::now();
            let within = timeout.min(deadline.saturating_duration_since(asked));
            let answer = client.fetch_metadata(topic, within);
            *lock(&self.response_time) = answer.is_ok().then(|| asked.elapsed());
            let outcome = match &answer {
                Ok(response) if response.brokers().is_empty() => MetadataOutcome::NoBroker,
                Err(error) if code_of(error) == Some(Code::BrokerTransportFailure) => {
                    // The cluster id arrives with the first response, even to a request that librdkafka sent by itself.
                    if client.fetch_cluster_id(Duration::ZERO).is_some() {
                        MetadataOutcome::NoBroker
                    } else {
                        MetadataOutcome::NeverConnected
                    }
                }
                _ => MetadataOutcome::Broker,
            };
            let mut state = self.state();
            *state = state.after(outcome, asked, asked.elapsed(), self.stale_after);
            if answer.is_ok() || !has_timed_out(asked, within) || within < timeout || *state == ClientHealth::Stale {
                return answer;
            }
            // The request was sent, and repeating it soon would slow a slow broker further.
            if outcome == MetadataOutcome::Broker {
                timeout *= 2;
            }
            timeout = timeout.max(self.stale_after);
        }
    }

    /// Repeats a call that times out, for `within` in total, unless the client is stale. Detecting that needs a
    /// `topic`. Blocks.
    pub(crate) fn wait_for(
        &self,
        client: &Client<KafkaCallbacks>,
        topic: Option<&str>,
        within: Duration,
        call: impl Fn(Duration) -> KafkaResult<()>,
    ) -> KafkaResult<()> {
        let deadline = Instant::now() + within;
        let mut timeout = self.stale_after;
        loop {
            let asked = Instant::now();
            let left = deadline.saturating_duration_since(asked);
            if topic.is_none() || left <= timeout {
                return call(left);
            }
            let outcome = call(timeout);
            if outcome.is_ok() || !has_timed_out(asked, timeout) {
                return outcome;
            }
            // Wait only as long as detection needs: the request may go to the one broker that hangs.
            drop(self.metadata(client, topic, deadline.min(Instant::now() + self.stale_after)));
            if self.is_stale() {
                return outcome;
            }
            timeout *= 2;
        }
    }

    fn state(&self) -> MutexGuard<'_, ClientHealth> {
        // The state is valid at every moment, so a poisoned lock is harmless.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ClientHealth {
    fn after(self, outcome: MetadataOutcome, asked: Instant, took: Duration, stale_after: Duration) -> Self {
        let since = if let Self::Searching(since) = self { since } else { asked };
        match outcome {
            _ if self == Self::Stale => Self::Stale,
            MetadataOutcome::NoBroker if asked + took + ROUNDING >= since + stale_after => Self::Stale,
            MetadataOutcome::NoBroker => Self::Searching(since),
            MetadataOutcome::Broker | MetadataOutcome::NeverConnected => Self::Healthy,
        }
    }
}

/// Returns how long to wait for the first metadata request. The response for all topics is too large to be requested twice.
fn first_timeout(topic: Option<&str>, response_time: Option<Duration>, stale_after: Duration) -> Duration {
    let usual = response_time.filter(|_| topic.is_some());
    usual.map_or(stale_after, |usual| (usual * FIRST_TIMEOUT_FACTOR).clamp(FIRST_TIMEOUT_MIN, stale_after))
}

/// Returns whether a failed call used its whole timeout. The code does not show this: librdkafka returns its last
/// error.
fn has_timed_out(asked: Instant, within: Duration) -> bool {
    asked.elapsed() + ROUNDING >= within
}

#[cfg(test)]
mod tests {
    use super::{MetadataOutcome::*, *};

    #[test]
    fn only_a_small_request_to_a_quick_broker_is_repeated_early() {
        let first_ms = |topic, response_ms: Option<u64>| {
            first_timeout(topic, response_ms.map(Duration::from_millis), STALE_AFTER).as_millis()
        };
        assert_eq!([2, 60, 700].map(|ms| first_ms(Some("t"), Some(ms))), [100, 240, 1_000]);
        assert_eq!(first_ms(Some("t"), None), 1_000, "a new client may need a login, or have a distant broker");
        assert_eq!(first_ms(None, Some(2)), 1_000, "all topics");
    }

    /// Returns whether the client is stale after consecutive requests of 400 ms with these outcomes.
    fn is_stale(outcome: &[MetadataOutcome]) -> bool {
        let began = Instant::now();
        let took = Duration::from_millis(400);
        let after = |state: ClientHealth, (outcome, n): (&MetadataOutcome, u32)| {
            state.after(*outcome, began + took * n, took, STALE_AFTER)
        };
        outcome.iter().zip(0..).fold(ClientHealth::Healthy, after) == ClientHealth::Stale
    }

    #[test]
    fn a_client_is_stale_once_it_has_found_no_broker_for_long_enough() {
        assert!(!is_stale(&[NoBroker, NoBroker]));
        assert!(is_stale(&[NoBroker, NoBroker, NoBroker]), "short requests add up");
        assert!(!is_stale(&[NoBroker, NoBroker, Broker, NoBroker, NoBroker]));
        assert!(is_stale(&[NoBroker, NoBroker, NoBroker, Broker]), "a response that was in flight does not revive it");
    }

    #[test]
    fn a_client_that_has_never_reached_a_broker_is_not_stale() {
        assert!(!is_stale(&[NeverConnected; 100]));
    }
}
