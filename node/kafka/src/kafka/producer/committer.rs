//! Commits transactions on a thread of their own, so that the caller can watch for a new coordinator meanwhile.
//!
//! `commit_transaction` must be called once per transaction. librdkafka allows repeating a call that timed out, but
//! runs it in three steps that share one slot for their results (rd_kafka_txn_op_req0). A late result is then taken for
//! the next step's, and the call can report success before the coordinator has answered.

use std::{
    sync::{
        Arc,
        mpsc::{self, Receiver, RecvTimeoutError, Sender},
    },
    time::Duration,
};

use rdkafka::producer::{BaseProducer, Producer as _};

use crate::kafka::{
    blocking::spawn,
    callbacks::KafkaCallbacks,
    error::{self, Error},
};

/// The handle of the thread, which ends once this is dropped and its commit has returned.
pub(super) struct Committer {
    timeouts: Sender<Duration>,
    outcomes: Receiver<Result<(), Error>>,
}

impl Committer {
    pub(super) fn start(producer: Arc<BaseProducer<KafkaCallbacks>>) -> Self {
        let (timeouts, asked) = mpsc::channel::<Duration>();
        let (answers, outcomes) = mpsc::channel();
        spawn("kafka-commit", move || {
            for timeout in asked {
                drop(answers.send(producer.commit_transaction(timeout).map_err(|e| error::at_commit(&e))));
            }
        });
        Self { timeouts, outcomes }
    }

    /// Begins to commit the open transaction. The producer must not be used again unless `outcome` returns success.
    pub(super) fn commit(&self, within: Duration) {
        // If the thread has ended, `outcome` reports it.
        let _ = self.timeouts.send(within);
    }

    /// Waits for the outcome; `None` if the commit is still in progress after `timeout`.
    pub(super) fn outcome(&self, timeout: Duration) -> Option<Result<(), Error>> {
        match self.outcomes.recv_timeout(timeout) {
            Ok(outcome) => Some(outcome),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => {
                Some(Err(Error::OutcomeUnknown { why: "the thread that commits has ended".to_owned() }))
            }
        }
    }
}
