//! The receive times of an owner's messages that may be answered, because they are in the topic. Only kept for a feed that
//! sends each message to one connection, and sends it again until it is answered.

use crate::record::OutRecord;

#[derive(Debug, Default)]
pub(crate) struct Answerable {
    /// Duplicates of records that may not have been taken for a batch yet.
    duplicates: Vec<u64>,
    /// Duplicates of records that are committed when the batch in flight is.
    in_flight: Vec<u64>,
    ready: Vec<u64>,
}

impl Answerable {
    pub(super) fn duplicate(&mut self, received_at_ns: u64) {
        self.duplicates.push(received_at_ns);
    }

    /// Notes that every record so far is in flight or committed.
    pub(super) fn all_taken(&mut self) {
        self.in_flight.append(&mut self.duplicates);
    }

    /// Notes committed records; `is_whole` if no others are in flight.
    pub(super) fn committed(&mut self, records: &[OutRecord], is_whole: bool) {
        self.ready.extend(records.iter().map(|record| record.received_at_ns));
        if is_whole {
            self.ready.append(&mut self.in_flight);
        }
    }

    /// `is_idle` if every record so far is committed.
    pub(super) fn take(&mut self, is_idle: bool) -> Vec<u64> {
        if is_idle {
            self.all_taken();
            self.committed(&[], true);
        }
        std::mem::take(&mut self.ready)
    }
}
