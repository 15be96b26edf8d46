//! What an owner tells a standby in reserve: the last records that the topic holds. The reserve finds its own line there
//! (docs/adr/0023). Pure.

use std::collections::VecDeque;

use twinfeed_dedup::{Fingerprint, RecordId};

use crate::{port::Offsets, record::OutRecord, relay::OwnerMessage};

/// Records that are remembered. Twice as many as connections ever interleave differently are enough for a match; a line that is late needs as
/// many more as it lacks.
const RECORDS_MAX: usize = 512;
/// At least so many are told, and four times as many as are new: what a slow feed writes is to cost little.
const RECORDS_MIN: usize = 128;
/// It is told when so many are new, or after so long; what is new sooner waits for the next look.
const NEW_MIN: usize = 64;
const TOLD_EVERY_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(crate) struct Trail {
    records: VecDeque<(RecordId, Fingerprint)>,
    new: usize,
    told_at_ms: u64,
    is_due: bool,
}

impl Trail {
    /// These are in the topic, closed by a marker.
    pub(crate) fn committed(&mut self, records: &[OutRecord]) {
        // What no line has brought is in none to be matched with.
        let brought =
            records[records.len().saturating_sub(RECORDS_MAX)..].iter().filter(|record| record.subscription != 0);
        for record in brought {
            let id = RecordId { epoch: record.epoch, sequence: record.sequence };
            self.records.push_back((id, Fingerprint::from_u128(record.fingerprint)));
        }
        self.records.drain(..self.records.len().saturating_sub(RECORDS_MAX));
        self.new += records.len();
    }

    /// Another reserve listens, which has heard nothing yet.
    pub(crate) fn begin(&mut self) {
        (self.new, self.told_at_ms) = (self.records.len(), 0);
    }

    /// Called some twenty times a second; whether there is something to tell.
    pub(crate) fn look(&mut self, now_ms: u64) -> bool {
        let is_time = now_ms.saturating_sub(self.told_at_ms) >= TOLD_EVERY_MS;
        self.is_due |= self.new >= NEW_MIN || self.new > 0 && is_time;
        self.is_due
    }

    /// `offsets`: where the partitions ended when the last record was committed.
    pub(crate) fn tell(&mut self, offsets: &Offsets, now_ms: u64) -> Option<OwnerMessage> {
        if !std::mem::take(&mut self.is_due) {
            return None;
        }
        let told = self.records.len().min(RECORDS_MIN.max(self.new.saturating_mul(4)));
        (self.new, self.told_at_ms) = (0, now_ms);
        let records = self.records.range(self.records.len() - told..).copied().collect();
        Some(OwnerMessage::Trail { committed: offsets.iter().map(|(p, offset)| (*p, *offset)).collect(), records })
    }
}
