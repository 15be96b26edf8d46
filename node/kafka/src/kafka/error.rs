//! Kafka errors, classified by consequence: each variant needs a different action from the caller. This is the only
//! place that interprets librdkafka's codes and flags; the rest of the module only supplies the phase of the error.

use std::time::Instant;

use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};

use crate::records::Unconvertible;

/// The reason why a call failed, which also determines what may have happened to its records.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// This producer's epoch is over. This does not prove that there is another owner: a transaction that the
    /// coordinator timed out ends the same way. After a write, the outcome is as uncertain as with `OutcomeUnknown`.
    #[error(
        "fenced by a newer producer or by the coordinator ({why}); the node rechecks its assignment before reopening"
    )]
    Fenced { why: String },
    /// The records may or may not be in the topic. Only opening a new producer and reading the tail can determine
    /// which.
    #[error(
        "outcome of the transaction unknown ({why}); the node reopens the producer and reads the topic to find out"
    )]
    OutcomeUnknown { why: String },
    /// A write hangs because a broker restarted or lost leadership, and librdkafka would be slow to find the new
    /// leader. The outcome is as uncertain as with `OutcomeUnknown`.
    #[error("{why}")]
    Moved { why: String },
    /// The records are not in the topic, and this attempt will never put them there.
    #[error("transaction not written to Kafka ({why})")]
    Aborted { why: String },
    /// Kafka rejected the records because a timestamp is too far from its own clock. (Records that are invalid for any
    /// other reason are `Rejected`.) They are not in the topic.
    #[error("Kafka refuses records as invalid ({why}); check the clocks of nodes and brokers")]
    InvalidRecords { why: String },
    #[error("Kafka at {bootstrap} did not answer within {waited_ms} ms ({why}); check kafka.bootstrap and the brokers")]
    Unreachable { bootstrap: String, waited_ms: u64, why: String },
    /// `why` continues the sentence, and includes the remedy.
    #[error("topic {topic} {why}")]
    TopicMissing { topic: String, why: String },
    /// A retry cannot help: bad configuration, a missing ACL, or a record that Kafka rejects or that fails to convert.
    #[error("{what}: {why}")]
    Rejected {
        /// What was refused, and by which component.
        what: String,
        why: String,
        /// `stream` and `sequence` of the offending `OutRecord`, when there is one.
        record: Option<(u64, u64)>,
    },
    /// The records cannot be built yet, because a schema registry has not answered. Nothing was written.
    #[error("{why}")]
    NotReady { why: String },
    /// The handle was used after an error, a `recycle` or `close` had ended its producer. Nothing was written.
    #[error("the producer is closed; a new one must be opened")]
    Closed,
}

impl From<Unconvertible> for Error {
    /// The error names no record to skip: without `errors.tolerance=all` none may be lost.
    fn from(Unconvertible { what, why, is_temporary }: Unconvertible) -> Self {
        if is_temporary { Self::NotReady { why } } else { Self::Rejected { what, why, record: None } }
    }
}

/// A failed write. None of it is in any topic, unless `error` says that the outcome is unknown.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{error}")]
pub struct WriteError {
    /// The outcome of the write. If streams are at fault, the error of the first of them.
    pub error: Error,
    /// All streams found to be unwritable now, each with its error. The others can be written without them. Empty if no
    /// particular stream is at fault.
    pub at_fault: Vec<(u64, Error)>,
}

impl From<Error> for WriteError {
    fn from(error: Error) -> Self {
        Self { error, at_fault: Vec::new() }
    }
}

impl WriteError {
    /// Builds the error from the streams at fault, or returns `None` if there are none.
    pub(crate) fn of_streams(at_fault: Vec<(u64, Error)>) -> Option<Self> {
        let error = at_fault.first().map(|(_, error)| error.clone())?;
        Some(Self { error, at_fault })
    }

    /// Returns the streams to exclude so that the others can be written.
    pub fn streams_at_fault(&self) -> impl Iterator<Item = u64> + '_ {
        self.at_fault.iter().map(|(stream, _)| *stream)
    }
}

/// How a caller retries after an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retry {
    /// Immediately, with a new producer.
    Now,
    /// With a new producer, after a pause.
    Backoff,
    /// Not until an operator has fixed the cause.
    Never,
    /// Only if the current assignment still names this node.
    Fenced,
}

impl Error {
    /// Returns how to retry after this error.
    pub fn retry(&self) -> Retry {
        match self {
            Self::Fenced { .. } => Retry::Fenced,
            Self::OutcomeUnknown { .. } | Self::Moved { .. } | Self::Closed => Retry::Now,
            Self::Aborted { .. } | Self::InvalidRecords { .. } | Self::Unreachable { .. } | Self::NotReady { .. } => {
                Retry::Backoff
            }
            Self::TopicMissing { .. } | Self::Rejected { .. } => Retry::Never,
        }
    }
}

/// The consequence of a librdkafka error code, independent of the phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorClass {
    Fenced,
    TopicMissing,
    Rejected,
    Unreachable,
    /// None of the above; the phase decides.
    Other,
}

/// Classifies a code. Unlisted codes are `Other`: neither retried blindly nor treated as a rejection.
pub(crate) fn class(code: Code) -> ErrorClass {
    match code {
        Code::Fenced | Code::ProducerFenced | Code::InvalidProducerEpoch => ErrorClass::Fenced,
        Code::UnknownTopic | Code::UnknownPartition | Code::UnknownTopicOrPartition => ErrorClass::TopicMissing,
        Code::MessageSizeTooLarge
        | Code::InvalidMessageSize
        | Code::InvalidTopic
        | Code::InvalidTransactionTimeout
        | Code::InvalidArgument
        | Code::InvalidConfig
        | Code::InvalidPartitions
        | Code::InvalidReplicationFactor
        | Code::PolicyViolation
        | Code::TopicAuthorizationFailed
        | Code::ClusterAuthorizationFailed
        | Code::GroupAuthorizationFailed
        | Code::TransactionalIdAuthorizationFailed
        | Code::SecurityDisabled
        | Code::UnsupportedSASLMechanism
        | Code::SaslAuthenticationFailed
        | Code::Authentication
        | Code::UnsupportedFeature
        | Code::UnsupportedVersion => ErrorClass::Rejected,
        Code::OperationTimedOut
        | Code::BrokerTransportFailure
        | Code::AllBrokersDown
        | Code::Resolve
        // The client has dropped its brokers, to start again from the bootstrap servers.
        | Code::DestroyBroker
        // A handshake with a broker that is shutting down also fails with this, so it is not a rejection.
        | Code::SSL
        | Code::TimedOutQueue
        | Code::RequestTimedOut
        | Code::BrokerNotAvailable
        | Code::LeaderNotAvailable
        | Code::NetworkException
        | Code::CoordinatorNotAvailable
        | Code::CoordinatorLoadInProgress
        | Code::NotCoordinator
        | Code::ConcurrentTransactions => ErrorClass::Unreachable,
        _ => ErrorClass::Other,
    }
}

/// Returns whether the code rejects the size of a record or of its batch. Other rejections do not concern a particular
/// record, and skipping one would lose a record on every attempt.
pub(crate) fn is_too_large(code: Code) -> bool {
    matches!(code, Code::MessageSizeTooLarge | Code::InvalidMessageSize | Code::MessageBatchTooLarge)
}

/// Returns whether Kafka rejected the record as invalid. librdkafka reports `InvalidTimestamp` only for the only invalid
/// record of a batch, and otherwise `InvalidRecord` (rd_kafka_msgbatch_handle_Produce_result_record_errors).
pub(crate) fn is_invalid_record(code: Code) -> bool {
    matches!(code, Code::InvalidTimestamp | Code::InvalidRecord)
}

/// Returns whether no broker answered, as opposed to a broker reporting an error for one partition.
pub(crate) fn is_no_response(error: &KafkaError) -> bool {
    let code = code_of(error);
    code != Some(Code::LeaderNotAvailable) && code.map(class) == Some(ErrorClass::Unreachable)
}

/// Returns the code inside an rdkafka error, if it has one.
pub(crate) fn code_of(error: &KafkaError) -> Option<Code> {
    error.rdkafka_error_code()
}

/// Describes a code in words, without its identifier.
pub(crate) fn describe(code: Code) -> String {
    // rdkafka prints `MessageTimedOut (Local: Message timed out)`.
    let text = code.to_string();
    let words = text.split_once(" (").and_then(|(_, rest)| rest.strip_suffix(')'));
    without_origin(words.unwrap_or(&text))
}

/// Describes an error in words, without the name of the rdkafka call that failed.
pub(crate) fn reason(error: &KafkaError) -> String {
    match error {
        // Its text is more specific than its code.
        KafkaError::Transaction(inner) => without_origin(inner.string().trim_end_matches(", retry call to resume")),
        KafkaError::AdminOp(code) => describe(*code),
        _ => code_of(error).map_or_else(|| error.to_string(), describe),
    }
}

fn without_origin(text: &str) -> String {
    text.replace("Local: ", "").replace("Broker: ", "")
}

/// Reduces librdkafka's report of a failed connection to the broker and the cause.
fn connection_reason(report: &str) -> String {
    let state = report.rsplit_once(" (after ").filter(|(_, state)| state.contains("ms in state "));
    let report = without_origin(state.map_or(report, |(report, _)| report)).replacen("/bootstrap: ", ": ", 1);
    let connect = report.split_once(": Connect to ").and_then(|(broker, rest)| {
        let (_, cause) = rest.split_once(" failed: ")?;
        Some(format!("cannot connect to {broker}: {cause}"))
    });
    connect.unwrap_or(report)
}

/// Maps the failure of a commit. Only `KafkaError::Flush` is definite: EndTxn follows the flush, so it was not sent.
/// Any other failure leaves the outcome unknown, even one that requires an abort. As librdkafka's own comment says,
/// "the transaction will have failed locally but the EndTxn(commit) may have succeeded" (rd_kafka_txn_handle_EndTxn).
pub(crate) fn at_commit(error: &KafkaError) -> Error {
    let why = reason(error);
    match error {
        KafkaError::Flush(_) => Error::Aborted { why },
        _ if code_of(error).map(class) == Some(ErrorClass::Fenced) => Error::Fenced { why },
        _ => Error::OutcomeUnknown { why },
    }
}

/// Maps the failure of `init_transactions`, when no transaction of ours is open yet. `last_error` is the last error from
/// librdkafka's event queue, which is where authentication and TLS failures appear; the call itself only times out.
pub(crate) fn at_init(error: &KafkaError, waited: RequestTimer<'_>, last_error: Option<(Code, String)>) -> Error {
    let fatal = matches!(error, KafkaError::Transaction(inner) if inner.is_fatal());
    let why = reason(error);
    match code_of(error).map(class) {
        Some(ErrorClass::Fenced) => Error::Fenced { why },
        Some(ErrorClass::Rejected) => {
            refusal("to open the producer", code_of(error).unwrap_or(Code::Unknown), why, "WRITE")
        }
        Some(ErrorClass::TopicMissing | ErrorClass::Unreachable | ErrorClass::Other) | None if fatal => {
            rejected("to open the producer", why)
        }
        Some(ErrorClass::TopicMissing | ErrorClass::Unreachable | ErrorClass::Other) | None => {
            waited.timeout_error(why, last_error)
        }
    }
}

/// The start time and bootstrap servers of a request, for its error message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestTimer<'a> {
    pub(crate) bootstrap: &'a str,
    pub(crate) since: Instant,
}

impl<'a> RequestTimer<'a> {
    /// Starts timing a request.
    pub(crate) fn now(bootstrap: &'a str) -> Self {
        Self { bootstrap, since: Instant::now() }
    }

    /// Turns an unanswered request into the rejection that caused it, if librdkafka reported one, or else into
    /// `Unreachable`.
    pub(crate) fn timeout_error(self, why: String, last_error: Option<(Code, String)>) -> Error {
        match last_error {
            Some((code, broker_message)) if class(code) == ErrorClass::Rejected => {
                refusal("the connection", code, connection_reason(&broker_message), "DESCRIBE")
            }
            Some((_, broker_message)) => self.unreachable(format!("{why}; {}", connection_reason(&broker_message))),
            None => self.unreachable(why),
        }
    }

    pub(crate) fn unreachable(self, why: String) -> Error {
        let waited_ms = self.since.elapsed().as_millis().try_into().unwrap_or(u64::MAX);
        Error::Unreachable { bootstrap: self.bootstrap.to_owned(), waited_ms, why }
    }
}

/// Builds the rejection for a code, naming the missing ACL if that is the cause. `of_topic` is the ACL needed on the
/// topic.
pub(crate) fn refusal(what: impl Into<String>, code: Code, why: String, of_topic: &str) -> Error {
    let right = match code {
        Code::TopicAuthorizationFailed => format!("; grant {of_topic} on the topic"),
        Code::TransactionalIdAuthorizationFailed => {
            "; grant WRITE on the transactional id, which begins with twinfeed.".to_owned()
        }
        _ => String::new(),
    };
    rejected(what, why + &right)
}

/// Builds the rejection for a topic that Kafka does not create. rdkafka passes on only the code of the broker's answer.
pub(crate) fn creation_refusal(topic: &str, code: Code) -> Error {
    let remedy = match code {
        Code::InvalidReplicationFactor => {
            "; set topic.creation.default.replication.factor (or that of the topic's group) to at most the number of \
             running brokers, or create the topic"
        }
        Code::InvalidPartitions | Code::InvalidConfig | Code::PolicyViolation => {
            "; correct the connector's topic.creation.* settings, or create the topic"
        }
        _ => "",
    };
    refusal(format!("to create topic {topic}"), code, describe(code) + remedy, "CREATE")
}

/// Builds the error for a code of the class `TopicMissing`.
pub(crate) fn unknown_partition(topic: &str) -> Error {
    let why = "or one of its partitions does not exist; create it".to_owned();
    Error::TopicMissing { topic: topic.to_owned(), why }
}

/// Builds a rejection that no particular record caused.
pub(crate) fn rejected(what: impl Into<String>, why: impl Into<String>) -> Error {
    Error::Rejected { what: format!("Kafka refuses {}", what.into()), why: why.into(), record: None }
}

/// Maps a failure before EndTxn(commit) was sent: nothing can have been committed.
pub(crate) fn before_commit(error: &KafkaError) -> Error {
    let why = reason(error);
    match code_of(error).map(class) {
        Some(ErrorClass::Fenced) => Error::Fenced { why },
        _ => Error::Aborted { why },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_that_timed_out_has_an_unknown_outcome() {
        let timed_out = KafkaError::Global(Code::OperationTimedOut);
        assert!(matches!(at_commit(&timed_out), Error::OutcomeUnknown { .. }));
        let inconsistent = KafkaError::Global(Code::Inconsistent);
        assert!(matches!(at_commit(&inconsistent), Error::OutcomeUnknown { .. }));
    }

    #[test]
    fn a_reason_has_no_identifiers_of_the_library() {
        assert_eq!(reason(&KafkaError::MessageProduction(Code::MessageTimedOut)), "Message timed out");
        assert_eq!(reason(&KafkaError::AdminOp(Code::PolicyViolation)), "Policy violation");
    }

    #[test]
    fn a_failed_connection_is_reduced_to_the_broker_and_the_cause() {
        let refused = "k1:9092/bootstrap: Connect to ipv4#10.0.0.1:9092 failed: Connection refused (after 0ms in state \
                       CONNECT, 1 identical error(s) suppressed)";
        assert_eq!(connection_reason(refused), "cannot connect to k1:9092: Connection refused");
        let handshake = "ssl://k1:9093/2: SSL handshake failed: certificate verify failed";
        assert_eq!(connection_reason(&format!("{handshake} (after 5ms in state SSL_HANDSHAKE)")), handshake);
        assert_eq!(connection_reason("1/1 brokers are down"), "1/1 brokers are down");
    }

    #[test]
    fn a_refused_creation_names_the_reason_and_the_key() {
        let text = creation_refusal("t", Code::InvalidReplicationFactor).to_string();
        let start = "Kafka refuses to create topic t: Invalid replication factor; set topic.creation.default.";
        assert!(text.starts_with(start), "{text}");
    }

    #[test]
    fn a_failed_flush_sent_no_commit() {
        assert!(matches!(at_commit(&KafkaError::Flush(Code::OperationTimedOut)), Error::Aborted { .. }));
    }

    #[test]
    fn every_fencing_code_maps_to_fenced() {
        for code in [Code::Fenced, Code::ProducerFenced, Code::InvalidProducerEpoch] {
            assert!(matches!(at_commit(&KafkaError::Global(code)), Error::Fenced { .. }), "{code:?}");
            assert!(matches!(before_commit(&KafkaError::Global(code)), Error::Fenced { .. }), "{code:?}");
        }
    }
}
