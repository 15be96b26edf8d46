//! Detects a stale librdkafka client: one that can no longer find a broker. `questions` and `client` request metadata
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

use super::{error::code_of, events::Events, options::Options};

/// Time within which a client reconnects if a broker is available: `reconnect.backoff.max.ms`.
const DEAF_AFTER: Duration = Duration::from_secs(1);
/// The same with TLS or authentication. A busy broker is slow at these, and a new client's handshake would add load.
const PROTECTED_DEAF_AFTER: Duration = Duration::from_secs(3);
/// How early a call may return: librdkafka counts whole milliseconds, from a deadline that was set a moment earlier.
const ROUNDING: Duration = Duration::from_millis(2);

/// The staleness state of one client, shared by the threads that use it.
#[derive(Debug)]
pub(super) struct Hearing {
    deaf_after: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Hears,
    /// No request has reached a broker since this time.
    Searches(Instant),
    Deaf,
}

/// The outcome of a metadata request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Heard {
    /// A broker answered, or is connected but slow to answer.
    Broker,
    /// The response lists no broker, or a client that has had a response before has no connection.
    Nobody,
    /// A client that has never had a response has no connection.
    NobodyYet,
}

impl Hearing {
    pub(super) fn new(options: &Options) -> Self {
        let deaf_after = if options.is_protected() { PROTECTED_DEAF_AFTER } else { DEAF_AFTER };
        Self { deaf_after, state: Mutex::new(State::Hears) }
    }

    /// Returns a fresh state for the client's replacement.
    pub(super) fn anew(&self) -> Self {
        Self { deaf_after: self.deaf_after, state: Mutex::new(State::Hears) }
    }

    /// Returns how long to wait for any other call before requesting metadata, the only way to detect a stale client.
    pub(super) fn patience(&self) -> Duration {
        self.deaf_after
    }

    /// Returns whether the client is stale and must be replaced. Once true, it stays true.
    pub(super) fn is_deaf(&self) -> bool {
        *self.state() == State::Deaf
    }

    /// Fetches the metadata of one topic, or of all. Returns before the deadline if the client turns out stale. Blocks.
    pub(super) fn metadata(
        &self,
        of: &Client<Events>,
        topic: Option<&str>,
        deadline: Instant,
    ) -> KafkaResult<Metadata> {
        let mut patience = self.deaf_after;
        loop {
            let asked = Instant::now();
            let within = patience.min(deadline.saturating_duration_since(asked));
            let answer = of.fetch_metadata(topic, within);
            let heard = match &answer {
                Ok(told) if told.brokers().is_empty() => Heard::Nobody,
                Err(error) if code_of(error) == Some(Code::BrokerTransportFailure) => {
                    // The cluster id arrives with the first response, even to a request that librdkafka sent by itself.
                    if of.fetch_cluster_id(Duration::ZERO).is_some() { Heard::Nobody } else { Heard::NobodyYet }
                }
                _ => Heard::Broker,
            };
            let mut state = self.state();
            *state = state.after(heard, asked, asked.elapsed(), self.deaf_after);
            if answer.is_ok() || !has_timed_out(asked, within) || within < patience || *state == State::Deaf {
                return answer;
            }
            // The request was sent, and repeating it soon would slow a slow broker further.
            if heard == Heard::Broker {
                patience *= 2;
            }
        }
    }

    /// Repeats a call that times out, for `within` in total, unless the client is stale. Detecting that needs a
    /// `topic`. Blocks.
    pub(super) fn wait_for(
        &self,
        of: &Client<Events>,
        topic: Option<&str>,
        within: Duration,
        call: impl Fn(Duration) -> KafkaResult<()>,
    ) -> KafkaResult<()> {
        let (deadline, mut patience) = (Instant::now() + within, self.deaf_after);
        loop {
            let asked = Instant::now();
            let left = deadline.saturating_duration_since(asked);
            if topic.is_none() || left <= patience {
                return call(left);
            }
            let outcome = call(patience);
            if outcome.is_ok() || !has_timed_out(asked, patience) {
                return outcome;
            }
            // Wait only as long as detection needs: the request may go to the one broker that hangs.
            drop(self.metadata(of, topic, deadline.min(Instant::now() + self.deaf_after)));
            if self.is_deaf() {
                return outcome;
            }
            patience *= 2;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // The state is valid at every moment, so a poisoned lock is harmless.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn after(self, heard: Heard, asked: Instant, took: Duration, deaf_after: Duration) -> Self {
        let since = if let Self::Searches(since) = self { since } else { asked };
        match heard {
            _ if self == Self::Deaf => Self::Deaf,
            Heard::Nobody if asked + took + ROUNDING >= since + deaf_after => Self::Deaf,
            Heard::Nobody => Self::Searches(since),
            Heard::Broker | Heard::NobodyYet => Self::Hears,
        }
    }
}

/// Returns whether a failed call used its whole timeout. The code does not show this: librdkafka returns its last
/// error.
fn has_timed_out(asked: Instant, within: Duration) -> bool {
    asked.elapsed() + ROUNDING >= within
}

#[cfg(test)]
mod tests {
    use super::{Heard::*, *};

    /// Returns whether the client is stale after consecutive requests of 400 ms with these outcomes.
    fn is_deaf(heard: &[Heard]) -> bool {
        let (began, took) = (Instant::now(), Duration::from_millis(400));
        let after = |state: State, (heard, n): (&Heard, u32)| state.after(*heard, began + took * n, took, DEAF_AFTER);
        heard.iter().zip(0..).fold(State::Hears, after) == State::Deaf
    }

    #[test]
    fn a_client_is_stale_once_it_has_found_no_broker_for_long_enough() {
        assert!(!is_deaf(&[Nobody, Nobody]));
        assert!(is_deaf(&[Nobody, Nobody, Nobody]), "short requests add up");
        assert!(!is_deaf(&[Nobody, Nobody, Broker, Nobody, Nobody]));
        assert!(is_deaf(&[Nobody, Nobody, Nobody, Broker]), "a response that was in flight does not revive it");
    }

    #[test]
    fn a_client_that_has_never_reached_a_broker_is_not_stale() {
        assert!(!is_deaf(&[NobodyYet; 100]));
    }
}
