//! Released public items that have since been renamed or replaced. Nothing in this workspace uses them.
//!
//! A type alias cannot stand for a trait, a function, a constructor or an imported variant, so such items are re-exported.

use tokio::sync::oneshot;

use crate::kafka::{Error, StreamTail, Target};

pub(crate) mod kafka {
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
