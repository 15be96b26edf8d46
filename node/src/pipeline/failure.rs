//! The one mapping from Kafka errors to the writer's remedies.

use twinfeed_kafka::kafka::{Error, Retry, WriteError};
use twinfeed_writer::{Remedy, StreamId, WriterFailure};

/// Converts the error of a producer initialisation or a topic lookup into a writer [`WriterFailure`].
pub(super) fn of(error: &Error) -> WriterFailure {
    let remedy = match error {
        Error::Rejected { record: Some((stream, sequence)), .. } => {
            Remedy::LeaveOut { stream: StreamId(*stream), sequence: *sequence }
        }
        Error::InvalidRecords { .. } => Remedy::Restamp,
        Error::Moved { .. } => Remedy::Follow,
        other => match other.retry() {
            Retry::Never => Remedy::Operator,
            Retry::Now => Remedy::Reopen,
            // Like every re-initialisation, this checks the assignment first.
            Retry::Fenced => Remedy::Fenced,
            Retry::Backoff => Remedy::Wait,
        },
    };
    WriterFailure { text: error.to_string(), remedy, at_fault: Vec::new(), undone: false }
}

/// Converts the error of a write. `undone`: the transaction was aborted and the producer is still usable.
/// `stops_at_oversize` returns whether a stream waits for a higher limit instead of skipping a record.
pub(super) fn of_write(
    failed: &WriteError,
    undone: bool,
    stops_at_oversize: impl Fn(StreamId) -> bool,
) -> WriterFailure {
    let of_stream = |(stream, error): &(u64, Error)| match of(error) {
        skip @ WriterFailure { remedy: Remedy::LeaveOut { stream, .. }, .. } if stops_at_oversize(stream) => {
            let text = format!("{}, or skip such messages with errors.tolerance=all", skip.text);
            (stream, WriterFailure { text, remedy: Remedy::Operator, ..skip })
        }
        failure => (StreamId(*stream), failure),
    };
    let at_fault: Vec<_> = failed.at_fault.iter().map(of_stream).collect();
    // Records are skipped first, so that their streams are not quarantined along with others.
    let skip = at_fault.iter().find(|(_, failure)| matches!(failure.remedy, Remedy::LeaveOut { .. }));
    let first = skip.or(at_fault.first()).map_or_else(|| of(&failed.error), |(_, failure)| failure.clone());
    WriterFailure { at_fault, undone, ..first }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_error_maps_to_its_remedy() {
        let why = || "why".to_owned();
        let rejected = |record| Error::Rejected { what: why(), why: why(), record };
        for (error, remedy) in [
            (Error::Fenced { why: why() }, Remedy::Fenced),
            (Error::OutcomeUnknown { why: why() }, Remedy::Reopen),
            (Error::Moved { why: why() }, Remedy::Follow),
            (Error::Closed, Remedy::Reopen),
            (Error::Aborted { why: why() }, Remedy::Wait),
            (Error::Unreachable { bootstrap: why(), waited_ms: 1, why: why() }, Remedy::Wait),
            (Error::TopicMissing { topic: why(), why: why() }, Remedy::Operator),
            (Error::InvalidRecords { why: why() }, Remedy::Restamp),
            (rejected(None), Remedy::Operator),
            (rejected(Some((3, 7))), Remedy::LeaveOut { stream: StreamId(3), sequence: 7 }),
        ] {
            assert_eq!(of(&error).remedy, remedy, "{error}");
        }
    }
}
