//! Whether an object of librdkafka can still find a broker. `questions` and `client` ask for metadata through it, and replace one that cannot.
//!
//! A Kafka that has stood still for longer than its brokers' sessions lists no broker for a moment when it wakes. A client that asks about a
//! topic just then forgets all brokers, the configured ones too, and waits for ever without a word (docs/adr/0033).
//! Nothing tells such a deaf client from one whose Kafka is away, so both are given up. Their successor has met nobody and has nobody to
//! forget: it is waited for, so an outage costs one object however long it lasts.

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

/// A client that has lost its connection has another within this time, if there is a broker: `reconnect.backoff.max.ms`.
const DEAF_AFTER: Duration = Duration::from_secs(1);
/// With TLS or a login, which a busy broker is slow with; and the successor's would make it busier.
const PROTECTED_DEAF_AFTER: Duration = Duration::from_secs(3);
/// A call may return so much before its time: librdkafka counts in whole milliseconds, from a deadline that was set a moment earlier.
const ROUNDING: Duration = Duration::from_millis(2);

/// What is known of one object. Shared by the threads that ask it.
#[derive(Debug)]
pub(super) struct Hearing {
    deaf_after: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Hears,
    /// No question has found a broker since.
    Searches(Instant),
    Deaf,
}

/// What became of a question.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Heard {
    /// An answer, or a broker that takes its time with one.
    Broker,
    /// An answer that lists no broker; or no connection, of a client that has had an answer before.
    Nobody,
    /// No connection, of one that has not.
    NobodyYet,
}

impl Hearing {
    pub(super) fn new(options: &Options) -> Self {
        let deaf_after = if options.is_protected() { PROTECTED_DEAF_AFTER } else { DEAF_AFTER };
        Self { deaf_after, state: Mutex::new(State::Hears) }
    }

    /// For the object's successor.
    pub(super) fn anew(&self) -> Self {
        Self { deaf_after: self.deaf_after, state: Mutex::new(State::Hears) }
    }

    /// Who waits for anything else of the object asks for metadata after so long, or would not find out.
    pub(super) fn patience(&self) -> Duration {
        self.deaf_after
    }

    /// Whether the object is to be replaced. It stays so.
    pub(super) fn is_deaf(&self) -> bool {
        *self.state() == State::Deaf
    }

    /// What Kafka says of this topic, or of all. Returns before the deadline once the object is deaf. Blocks.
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
                    // The id comes with the first answer, also with one that librdkafka has asked for by itself.
                    if of.fetch_cluster_id(Duration::ZERO).is_some() { Heard::Nobody } else { Heard::NobodyYet }
                }
                _ => Heard::Broker,
            };
            let mut state = self.state();
            *state = state.after(heard, asked, asked.elapsed(), self.deaf_after);
            if answer.is_ok() || !has_timed_out(asked, within) || within < patience || *state == State::Deaf {
                return answer;
            }
            // The question was sent, and one more makes a slow broker slower.
            if heard == Heard::Broker {
                patience *= 2;
            }
        }
    }

    /// Repeats a call that times out, for so long in all, unless the object is deaf. That shows only by a question about a topic. Blocks.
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
            // No longer than it takes to find out: the question may go to the one broker that hangs.
            drop(self.metadata(of, topic, deadline.min(Instant::now() + self.deaf_after)));
            if self.is_deaf() {
                return outcome;
            }
            patience *= 2;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // It is whole at every moment.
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

/// Whether a call that has failed took all its time. Its code does not say: librdkafka gives that of the last trouble.
fn has_timed_out(asked: Instant, within: Duration) -> bool {
    asked.elapsed() + ROUNDING >= within
}

#[cfg(test)]
mod tests {
    use super::{Heard::*, *};

    /// After questions that follow each other, each of 400 ms.
    fn is_deaf(heard: &[Heard]) -> bool {
        let (began, took) = (Instant::now(), Duration::from_millis(400));
        let after = |state: State, (heard, n): (&Heard, u32)| state.after(*heard, began + took * n, took, DEAF_AFTER);
        heard.iter().zip(0..).fold(State::Hears, after) == State::Deaf
    }

    #[test]
    fn a_client_is_given_up_when_it_has_found_nobody_for_long_enough() {
        assert!(!is_deaf(&[Nobody, Nobody]));
        assert!(is_deaf(&[Nobody, Nobody, Nobody]), "short questions add up");
        assert!(!is_deaf(&[Nobody, Nobody, Broker, Nobody, Nobody]));
        assert!(is_deaf(&[Nobody, Nobody, Nobody, Broker]), "an answer that was under way says nothing");
    }

    #[test]
    fn a_client_that_has_met_nobody_is_waited_for() {
        assert!(!is_deaf(&[NobodyYet; 100]));
    }
}
