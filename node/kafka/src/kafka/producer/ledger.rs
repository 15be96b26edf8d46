//! Adds a stream's ledger to the records of a write, once it is known which partitions they go to. Pure.

use std::{collections::BTreeMap, sync::Arc};

use twinfeed_writer::{completeness::SymbolGaps, record::Converted};

use super::batch::Batch;
use crate::{
    coverage::{ALL_GAPS_HEADER, GAP_HEADER, GapEntry, GapLog},
    kafka::record::{AFTER_GAP_FLAG, AFTER_SYMBOL_GAP_FLAG, LedgerFields, OutRecord},
};

/// What the records of one stream in a write say about its completeness.
#[derive(Debug, Clone)]
pub struct StreamLedger {
    pub complete_through_ms: u64,
    pub gap_count: u32,
    pub gaps: Arc<GapLog>,
}

/// The ledgers of a write, by stream. The records of a stream without one get a header of version 2.
pub type Ledgers = BTreeMap<u64, StreamLedger>;

impl StreamLedger {
    /// Takes the stream's converted batches, one for each partition, and lists the unwritten gaps in the first record of
    /// each. Returns the header fields of those records. `bytes_max` gives a topic's limit for one record.
    pub(super) fn add_to(&self, batches: &mut [Batch], bytes_max: impl Fn(&str) -> usize) -> Vec<LedgerFields> {
        let last_records = batches.iter().filter_map(|batch| batch.records.last());
        let last_sequence = last_records.map(|record| record.sequence).max().unwrap_or(0);
        let mut fields = Vec::with_capacity(batches.len());
        for batch in batches {
            let unwritten_entries = self.gaps.unwritten_entries(batch.target.number());
            if !unwritten_entries.is_empty()
                && let Some(first) = Arc::make_mut(&mut batch.records).first_mut()
            {
                let listing = with_gaps(first, &unwritten_entries, self.gaps.symbol_gaps);
                // The list must not cost the message. The flag and the count still show the gap.
                if listing.bytes() <= bytes_max(&batch.target.topic) {
                    *first = listing;
                }
            }
            fields.push(LedgerFields {
                complete_through_ms: self.complete_through_ms,
                last_sequence,
                gap_count: self.gap_count,
                gap_flags: unwritten_entries.iter().fold(0, |flags, entry| flags | flag(entry, self.gaps.symbol_gaps)),
            });
        }
        fields
    }
}

fn flag(entry: &GapEntry, symbol_gaps: SymbolGaps) -> u8 {
    if symbol_gaps.contains(entry.gap.cause) { AFTER_SYMBOL_GAP_FLAG } else { AFTER_GAP_FLAG }
}

/// A consumer discards all its books at an entry of `tf.gap`, so that header leaves out the gaps of single symbols.
fn with_gaps(record: &OutRecord, gaps: &[GapEntry], symbol_gaps: SymbolGaps) -> OutRecord {
    let header = |key: &str, entries: &[GapEntry]| {
        (key.into(), Some(serde_json::to_vec(entries).expect("an entry holds only numbers and names").into()))
    };
    let of_stream: Vec<GapEntry> =
        gaps.iter().copied().filter(|entry| flag(entry, symbol_gaps) == AFTER_GAP_FLAG).collect();
    let unchanged = || Box::new(Converted { accounts_from: record.sequence, ..Converted::default() });
    let mut converted = record.converted.clone().unwrap_or_else(unchanged);
    converted.headers.extend((!of_stream.is_empty()).then(|| header(GAP_HEADER, &of_stream)));
    converted.headers.extend((of_stream.len() < gaps.len()).then(|| header(ALL_GAPS_HEADER, gaps)));
    OutRecord { converted: Some(converted), ..record.clone() }
}

#[cfg(test)]
mod tests {
    use twinfeed_writer::completeness::{GapCause, ReportedGap};

    use super::*;
    use crate::{kafka::record::Stamp, records::Target};

    fn batch(partition: i32, sequences: &[u64]) -> Batch {
        let record = |sequence: &u64| OutRecord {
            stream: 1,
            sub_index: 0,
            epoch: 7,
            sequence: *sequence,
            fingerprint: 0,
            mode: 0,
            subscription: 1,
            index: *sequence,
            received_at_ns: 0,
            timestamp_ms: 0,
            is_text: true,
            is_notice: false,
            payload: "message".into(),
            converted: None,
        };
        let target = Arc::new(Target::new("t", 1).at("t", partition));
        Batch { target, records: Arc::new(sequences.iter().map(record).collect()), conversion: None }
    }

    /// Returns a ledger with one gap, which has been written to partition 0.
    fn ledger() -> StreamLedger {
        let mut gaps = GapLog::default();
        gaps.add(7, 1, &[ReportedGap::new(10, 20, GapCause::BufferFull)]);
        gaps.committed(0);
        StreamLedger { complete_through_ms: 30, gap_count: 1, gaps: Arc::new(gaps) }
    }

    #[test]
    fn only_the_first_record_of_an_untold_partition_lists_the_gap() {
        let mut batches = [batch(0, &[4, 8]), batch(1, &[5, 6])];
        let fields = ledger().add_to(&mut batches, |_| 1_000);
        let known = LedgerFields { complete_through_ms: 30, last_sequence: 8, gap_count: 1, gap_flags: 0 };
        assert_eq!(fields, [known, LedgerFields { gap_flags: 1, ..known }]);

        let records: Vec<&OutRecord> = batches.iter().flat_map(|batch| batch.records.iter()).collect();
        let has_list: Vec<bool> = records.iter().map(|record| record.converted.is_some()).collect();
        assert_eq!(has_list, [false, false, true, false]);
        let list = r#"[{"from_ms":10,"to_ms":20,"cause":"buffer_full"}]"#;
        assert_eq!(
            records[2].converted.as_ref().unwrap().headers,
            [(Arc::<str>::from("tf.gap"), Some(bytes::Bytes::from(list)))]
        );
        assert_eq!(Stamp::of(records[2], 0).accounts_from, 5);
    }

    #[test]
    fn a_gap_of_single_symbols_has_a_flag_and_a_header_of_its_own() {
        let mut ledger = ledger();
        Arc::make_mut(&mut ledger.gaps).add(7, 2, &[ReportedGap::new(30, 40, GapCause::SymbolRefused)]);
        let mut batches = [batch(0, &[4]), batch(1, &[5])];
        let fields = ledger.add_to(&mut batches, |_| 1_000);
        assert_eq!([fields[0].gap_flags, fields[1].gap_flags], [2, 3]);

        let stream = r#"{"from_ms":10,"to_ms":20,"cause":"buffer_full"}"#;
        let symbol = r#"{"from_ms":30,"to_ms":40,"cause":"symbol_refused"}"#;
        let header = |key: &str, entries: &[&str]| {
            (Arc::<str>::from(key), Some(bytes::Bytes::from(format!("[{}]", entries.join(",")))))
        };
        let [first, second] = batches.map(|batch| batch.records[0].converted.clone().unwrap().headers);
        assert_eq!(first, [header("tf.gap.all", &[symbol])]);
        assert_eq!(second, [header("tf.gap", &[stream]), header("tf.gap.all", &[stream, symbol])]);
    }

    #[test]
    fn a_record_at_the_size_limit_gets_the_flag_without_the_list() {
        let mut batches = [batch(1, &[5])];
        let fields = ledger().add_to(&mut batches, |_| "message".len());
        assert_eq!(fields[0].gap_flags, 1);
        assert_eq!(batches[0].records, batch(1, &[5]).records);
    }
}
