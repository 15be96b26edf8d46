//! The data topic and the checkpoint topic. Kafka behaves here and its clock is right; `fencing_simulation` covers the opposite.

use std::collections::BTreeMap;

use twinfeed_dedup::{Fingerprint, RecordId, SubscriptionId, TailRecord};
use twinfeed_writer::{
    Offsets, RecallPlan, StreamBatch, StreamTopicState, TailFrom, TopicEvidence,
    completeness::ReportedGap,
    fill::{Retained, TopicRecord, TopicScan},
    history::{GapRecord, History, HistoryEntry, HistoryRecord},
    record::OutRecord,
};

use crate::venue::{member, symbol_named};

pub(crate) const TOPIC: &str = "feed";

#[derive(Debug)]
pub(crate) struct Stored {
    pub(crate) record: OutRecord,
    partition: usize,
    offset: i64,
    complete_through_ms: u64,
    gaps: Vec<ReportedGap>,
    /// How often a fill has read it.
    pub(crate) reads: std::cell::Cell<u32>,
}

impl Stored {
    fn received_ms(&self) -> u64 {
        self.record.received_at_ns / 1_000_000
    }
}

#[derive(Debug, Default)]
pub(crate) struct Kafka {
    /// All records in the order of their writing, including those that retention has removed.
    pub(crate) records: Vec<Stored>,
    /// The first offset of each partition, and the one after its last.
    starts: Vec<i64>,
    ends: Vec<i64>,
    /// The records of the checkpoint topic, as if it were never compacted.
    pub(crate) checkpoints: Vec<HistoryEntry>,
    next_checkpoint_offset: i64,
    pub(crate) refuses_checkpoints_until_ms: u64,
    pub(crate) delays_commits_until_ms: u64,
}

impl Kafka {
    pub(crate) fn new(partitions: usize) -> Self {
        Self { starts: vec![0; partitions], ends: vec![0; partitions], ..Self::default() }
    }

    pub(crate) fn offsets(&self) -> Offsets {
        (0..).zip(self.ends.iter().copied()).collect()
    }

    pub(crate) fn commit(&mut self, batch: &StreamBatch) {
        for record in batch.records.iter() {
            let partition = member(&record.payload, "s").and_then(symbol_named).unwrap_or(0) % self.ends.len();
            self.records.push(Stored {
                reads: 0.into(),
                record: record.clone(),
                partition,
                offset: self.ends[partition],
                complete_through_ms: batch.completeness.complete_through_ms,
                gaps: batch.completeness.new_gaps.clone(),
            });
            self.ends[partition] += 1;
        }
    }

    pub(crate) fn expire(&mut self, partition: usize) {
        self.starts[partition] = self.ends[partition];
    }

    pub(crate) fn has_removed(&self, payload: &[u8]) -> bool {
        self.records.iter().any(|it| it.offset < self.starts[it.partition] && it.record.payload == payload)
    }

    fn retained(&self) -> impl DoubleEndedIterator<Item = &Stored> {
        self.records.iter().filter(|it| it.offset >= self.starts[it.partition])
    }

    /// Returns what a new owner finds. Its clock shows `wall_ms`.
    pub(crate) fn look_up(&self, tail_from: &TailFrom, wall_ms: u64) -> (TopicEvidence, StreamTopicState) {
        let offsets = self.offsets();
        let is_acknowledged = |it: &Stored| tail_from.is_acknowledged((it.partition as i32, it.offset), &offsets);
        let tail: Vec<&Stored> = match tail_from {
            TailFrom::End => self.retained().next_back().into_iter().collect(),
            TailFrom::Offsets(_) => self.retained().filter(|it| !is_acknowledged(it)).collect(),
            TailFrom::Recent(_) => self.retained().collect(),
        };
        let evidence = TopicEvidence {
            complete_through_ms: tail.iter().map(|it| it.complete_through_ms).max().unwrap_or(0),
            checkpoint: history_of(&self.checkpoints).last_checkpoint(wall_ms).cloned(),
            ..TopicEvidence::default()
        };
        let tail = tail.iter().map(|it| TailRecord {
            id: RecordId { epoch: it.record.epoch, sequence: it.record.sequence },
            fingerprint: Fingerprint::from_u128(it.record.fingerprint),
            subscription: SubscriptionId(it.record.subscription),
            index: it.record.index,
            acknowledged: is_acknowledged(it),
        });
        let tail = tail.collect();
        let last_received_at_ms = self.retained().rfind(|it| it.record.subscription != 0).map(Stored::received_ms);
        (evidence, StreamTopicState { tail, offsets, last_received_at_ms, payload_bytes_max: 1 << 20 })
    }

    /// Reads the partitions one after the other.
    pub(crate) fn scan(&self, scan: &mut TopicScan, has_cursors: bool, now_ms: u64) {
        let mut retained = Retained { has_offsets: scan.offsets.is_some(), ..Retained::default() };
        for (partition, start) in self.starts.iter().enumerate() {
            let records: Vec<&Stored> = self.retained().filter(|it| it.partition == partition).collect();
            let by_time = records.iter().find(|it| it.received_ms() >= scan.from_ms).map(|it| it.offset);
            let given = scan.offsets.as_ref().map(|all| all.get(TOPIC).and_then(|it| it.get(&(partition as i32))));
            let given = given.map_or(i64::MAX, |offset| offset.copied().unwrap_or(0));
            let first = given.min(by_time.unwrap_or(self.ends[partition]) - scan.look_back);
            retained.has_offsets &= given >= *start;
            if *start > 0 {
                retained.since_ms = retained.since_ms.max(records.first().map_or(now_ms, |it| it.received_ms()));
            }
            let end =
                scan.ends.get(TOPIC).and_then(|it| it.get(&(partition as i32))).map_or(self.ends[partition], |it| *it);
            scan.starts.entry(TOPIC.to_owned()).or_default().insert(partition as i32, first.min(end));
            for stored in records.iter().filter(|it| (first..end).contains(&it.offset)) {
                stored.reads.update(|reads| reads + 1);
                let record = &stored.record;
                scan.note(&TopicRecord {
                    order: (record.epoch, record.sequence),
                    fingerprint: record.fingerprint,
                    is_delivered: record.subscription != 0,
                    received_ms: stored.received_ms(),
                    cursor: member(&record.payload, "block").filter(|_| has_cursors),
                    value: &record.payload,
                });
            }
        }
        scan.retained = retained;
    }

    /// Appends records in the form in which they are read back, and returns the offset of the last.
    pub(crate) fn record(&mut self, entries: Vec<HistoryEntry>) -> i64 {
        for HistoryEntry { key, value } in entries {
            let parse =
                |it: HistoryRecord| HistoryRecord::parse(&key, &it.to_json()).expect("a known key").expect("JSON");
            let value = value.map(parse);
            self.checkpoints.push(HistoryEntry { key, value });
            self.next_checkpoint_offset += 1;
        }
        self.next_checkpoint_offset - 1
    }

    pub(crate) fn recreate_checkpoint_topic(&mut self) {
        self.checkpoints.clear();
        self.next_checkpoint_offset = 0;
    }

    /// Returns the history with the gaps that the headers of earlier epochs list. Their complete periods are not modelled.
    pub(crate) fn recall(&self, plan: RecallPlan) -> History {
        let mut history = history_of(&self.checkpoints);
        let mut listed = BTreeMap::new();
        let earlier = self.retained().filter(|it| it.record.epoch < plan.epoch.0 && !plan.is_continued);
        for gap in earlier.flat_map(|it| &it.gaps) {
            listed.insert((gap.from_ms, gap.to_ms), gap.record());
        }
        history.listed = listed.into_values().collect::<Vec<GapRecord>>();
        history
    }
}

/// Returns what these records say: the last one with each key counts.
pub(crate) fn history_of<'a>(entries: impl IntoIterator<Item = &'a HistoryEntry>) -> History {
    let latest: BTreeMap<&str, &Option<HistoryRecord>> = entries.into_iter().map(|it| (&*it.key, &it.value)).collect();
    let mut history = History::default();
    for (key, record) in latest {
        record.iter().for_each(|record| history.insert(key, record.clone()));
    }
    history
}
