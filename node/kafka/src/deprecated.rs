//! Released public items that have since been renamed or replaced. The daemon uses none of them.
//!
//! A type alias cannot stand for a trait, a function, a constructor or an imported variant, so such items are re-exported.

use tokio::sync::oneshot;

use crate::kafka::{Batch, Committed, Error, FencedProducer, Ledgers, StreamTail, Target, WriteError};

pub(crate) mod coverage {
    use std::{collections::BTreeMap, ops::Range};

    use twinfeed_writer::{completeness::ReportedGap, history::History};

    use crate::coverage::{Evidence, PartitionHistory, PeriodState, Question};

    /// A period in Unix milliseconds.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct Period {
        pub from_ms: u64,
        pub to_ms: u64,
        pub state: PeriodState,
        /// For a gap, the offset of the first record that reports it, by topic and partition.
        pub offsets: BTreeMap<(String, i32), i64>,
    }

    /// Returns the periods of `window`, ordered by their start. Gaps keep their full bounds, and those of different causes
    /// may overlap. `may_lack_records` says that compaction may have removed every record that reported a gap.
    #[deprecated(note = "it ignores the checkpoints; use the admin API")]
    pub fn timeline(partitions: &[PartitionHistory], window: Range<u64>, may_lack_records: bool) -> Vec<Period> {
        let evidence = Evidence::of(partitions, None, may_lack_records, u64::MAX);
        let rows =
            Question { window, now_ms: u64::MAX, ..Question::default() }.answer(History::default(), &evidence, 0).rows;
        rows.into_iter()
            .map(|it| Period { from_ms: it.from_ms, to_ms: it.to_ms, state: it.state, offsets: it.offsets })
            .collect()
    }

    /// Returns the gaps that have not been withdrawn, with the bounds by which they can be. Adjacent ones are not merged.
    #[deprecated(note = "it ignores the checkpoints; use the admin API")]
    pub fn open_gaps(partitions: &[PartitionHistory]) -> Vec<ReportedGap> {
        let open = Evidence::of(partitions, None, false, u64::MAX).listed.into_iter().filter(|gap| !gap.filled);
        open.map(|gap| ReportedGap::new(gap.from_ms, gap.to_ms, gap.cause)).collect()
    }
}

pub(crate) mod kafka {
    use std::{ops::ControlFlow, time::Instant};

    use tokio_util::sync::CancellationToken;

    use crate::{
        coverage::PartitionHistory,
        kafka::{Error, HistoryReader, HistoryScope, Options, ScanStart},
    };

    #[deprecated(note = "renamed to `InitCause`")]
    pub use crate::kafka::InitCause as Cause;
    #[deprecated(note = "renamed to `SequenceCoverage`")]
    pub use crate::kafka::SequenceCoverage as Accounts;
    #[deprecated(note = "renamed to `InitPermits`")]
    pub type Openings = crate::kafka::InitPermits;
    #[deprecated(note = "renamed to `InitPermit`")]
    pub type Place = crate::kafka::InitPermit;
    #[deprecated(note = "renamed to `ConversionConfig`")]
    pub type Recipe = crate::kafka::ConversionConfig;
    #[deprecated(note = "renamed to `SharedTopicClients`")]
    pub type Topics = crate::kafka::SharedTopicClients;
    #[deprecated(note = "renamed to `WarmProducer`")]
    pub type Warm = crate::kafka::WarmProducer;

    /// A [`Tail`](crate::kafka::Tail) with what the headers of its records say.
    #[derive(Debug, Default)]
    pub struct TimedTail {
        pub tail: crate::kafka::Tail,
        /// The highest "complete through" time in Unix milliseconds; 0 if no record has one.
        pub complete_through_ms: u64,
        /// The epoch, sequence and cursor of the records from which a feed can resume.
        pub cursors: Vec<((u64, u64), String)>,
    }

    /// What a stream's topics say about its completeness.
    #[non_exhaustive]
    pub struct StreamHistory {
        pub partitions: Vec<PartitionHistory>,
        /// One of the topics is known to be compacted.
        pub is_compacted: bool,
    }

    /// Searches the partitions of a stream. It fails unless all are searched before the deadline.
    #[deprecated(note = "it ignores the checkpoints; use the admin API")]
    pub fn read_history(
        options: &Options,
        scope: &HistoryScope,
        deadline: Instant,
        cancel: &CancellationToken,
    ) -> Result<StreamHistory, Error> {
        let client = options.reader()?;
        let reader = HistoryReader::new(&client, options, scope, deadline, cancel);
        let extents = reader.extents()?;
        let partitions = reader.search(&reader.starting_at(&extents, None))?;
        Ok(StreamHistory { partitions, is_compacted: reader.is_compacted(&extents) })
    }

    /// One record of the stream.
    #[derive(Debug, Clone, Copy)]
    pub struct ScannedRecord<'a> {
        pub fingerprint: u128,
        /// A subscription has delivered it. Otherwise it is backfilled, a snapshot or a notice.
        pub is_delivered: bool,
        pub received_ms: u64,
        /// Its epoch had reported a gap when it was written, or the header does not say.
        pub may_follow_gap: bool,
        pub cursor: Option<&'a str>,
        pub value: &'a [u8],
    }

    /// The part of each partition to read.
    #[derive(Debug, Clone, Copy)]
    pub struct ScanRange {
        /// Reading begins no later than at the first record that was received at this time.
        pub from_ms: u64,
        /// The number of offsets to read before that record.
        pub look_back: i64,
        /// Reading ends at the first record that was received later.
        pub until_ms: u64,
    }

    /// Passes the stream's records to `visit`, one partition after the other. They include all that were committed before the
    /// call, even if another producer's open transaction hides them at first.
    #[deprecated(note = "read the topics with a Kafka consumer, and the header with `record::Stamp`")]
    pub fn scan_records(
        options: &Options,
        scope: &HistoryScope,
        range: ScanRange,
        deadline: Instant,
        cancel: &CancellationToken,
        visit: &mut dyn FnMut(ScannedRecord<'_>),
    ) -> Result<(), Error> {
        let client = options.reader()?;
        let reader = HistoryReader::new(&client, options, scope, deadline, cancel);
        let start = ScanStart { from_ms: range.from_ms, look_back: range.look_back, offsets: None };
        reader.scan(&reader.settled_extents()?, start, &mut |record, gap_count| {
            if record.received_ms > range.until_ms {
                return ControlFlow::Break(());
            }
            visit(ScannedRecord {
                fingerprint: record.fingerprint,
                is_delivered: record.is_delivered,
                received_ms: record.received_ms,
                may_follow_gap: gap_count != Some(0),
                cursor: record.cursor,
                value: record.value,
            });
            ControlFlow::Continue(())
        })?;
        Ok(())
    }
}

#[allow(deprecated, reason = "the released items refer to each other")]
pub(crate) mod records {
    /// What a record gets from its message, before any transform: its cursor, and whether it is a snapshot.
    pub mod marks {
        use std::sync::Arc;

        use twinfeed_model::spec::{FeedOptions, FeedRules, RecordPolicy};

        use crate::records::{Conversion, key_and_headers::KeyAndHeaderRules};

        // An alias of the hidden successor would hide this released type.
        #[deprecated(note = "the daemon no longer uses it; it keeps working")]
        #[derive(Debug)]
        pub struct RecordMarks(Arc<KeyAndHeaderRules>);

        impl RecordMarks {
            /// Returns `None` if no record of the feed gets a header.
            pub fn of(rules: &FeedRules, options: &FeedOptions) -> Option<Self> {
                KeyAndHeaderRules::new(rules, options, RecordPolicy::default()).map(|rules| Self(Arc::new(rules)))
            }
        }

        impl Conversion {
            #[deprecated(note = "the daemon no longer uses it; it keeps working")]
            pub fn with_marks(self, marks: Option<Arc<RecordMarks>>) -> Self {
                self.with_key_and_headers(marks.map(|marks| Arc::clone(&marks.0)))
            }
        }
    }
}

fn timed(found: Result<StreamTail, Error>) -> Result<kafka::TimedTail, Error> {
    let StreamTail { tail, complete_through_ms, cursors, .. } = found?;
    Ok(kafka::TimedTail { tail, complete_through_ms, cursors })
}

impl Target {
    #[deprecated(note = "every topic has a unique tag, so this always succeeds")]
    pub fn check(&self) -> Result<(), String> {
        Ok(())
    }
}

impl crate::kafka::WarmProducer {
    #[deprecated(note = "renamed to `set_targets`")]
    pub fn aim(&self, targets: Vec<crate::kafka::Target>) {
        self.set_targets(targets)
    }
}

impl FencedProducer {
    /// Writes all batches in one transaction, and returns once it is committed and closed, so that nothing can undo it.
    /// At most 500,000 records, and one write at a time. After an error, `is_usable` says whether the producer has ended.
    pub async fn write(&mut self, batches: Vec<Batch>) -> Result<Committed, WriteError> {
        self.write_with_ledgers(batches, Ledgers::new()).await
    }

    /// Like `write`. The records of the streams that have a ledger carry it in their headers.
    pub async fn write_with_ledgers(&mut self, batches: Vec<Batch>, ledgers: Ledgers) -> Result<Committed, WriteError> {
        let outcome = self.transact(batches, ledgers).await;
        self.notices = outcome.notices;
        outcome.result
    }

    /// Takes what the last write has shown besides its result.
    pub fn take_notices(&mut self) -> Vec<twinfeed_writer::KafkaNotice> {
        std::mem::take(&mut self.notices)
    }
}

impl crate::kafka::TailReader {
    /// Like `read`, with the records' cursors and "complete through" time.
    pub async fn read_timed(&self, from: Vec<(Target, Vec<(i32, i64)>)>) -> Vec<Result<kafka::TimedTail, Error>> {
        self.read_with_headers(from).await.into_iter().map(timed).collect()
    }

    /// Like `read_last`, with the records' cursors and "complete through" time.
    pub async fn read_last_timed(&self, of: Vec<Target>, records: usize) -> Vec<Result<kafka::TimedTail, Error>> {
        self.read_last_with_headers(of, records).await.into_iter().map(timed).collect()
    }

    /// Like `read_last_timed`, but searches all 1,000,000 offsets before it reports that a stream has no record.
    pub async fn read_last_until_found(&self, of: Target, records: usize) -> Result<kafka::TimedTail, Error> {
        timed(self.search_last(of, records).await)
    }

    /// Like `read_last_timed` for one record, but searches only the very end of the partitions.
    pub async fn read_last_at_end(&self, of: Vec<Target>) -> Vec<Result<kafka::TimedTail, Error>> {
        self.read_at_end(of).await.into_iter().map(timed).collect()
    }

    #[deprecated(note = "renamed to `set_targets`")]
    pub fn aim(&self, targets: Vec<crate::kafka::Target>) {
        self.set_targets(targets)
    }

    #[deprecated(note = "renamed to `probe`")]
    pub fn ask(&self) -> Result<oneshot::Receiver<bool>, crate::kafka::Error> {
        self.probe()
    }
}
