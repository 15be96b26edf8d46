//! Timelines of partitions that a [`GapLog`] has written and [`search`] has read.

use super::*;
use crate::coverage::{GapLog, search};

const COMPLETE: PeriodState = PeriodState::Complete;
const UNKNOWN: PeriodState = PeriodState::Unknown;
const NOW_MS: u64 = 100_000;

fn open(cause: GapCause) -> PeriodState {
    PeriodState::Gap { cause, is_filled: false }
}

fn outage(from_ms: u64, to_ms: u64) -> ReportedGap {
    ReportedGap::new(from_ms, to_ms, GapCause::NotSubscribed)
}

/// A topic with two partitions. A record's offset is its receive time.
#[derive(Default)]
struct Topic {
    partitions: [Vec<LedgerRecord>; 2],
    log: GapLog,
    epoch: u64,
    gap_count: u32,
}

impl Topic {
    /// Writes one record, which says that the stream was complete 100 ms earlier.
    fn write(&mut self, partition: usize, at_ms: u64, gaps: &[ReportedGap]) -> &mut Self {
        self.gap_count += gaps.len() as u32;
        self.log.add(self.epoch, self.gap_count, gaps);
        self.partitions[partition].push(LedgerRecord {
            offset: at_ms as i64,
            epoch: self.epoch,
            received_ms: at_ms,
            gap_count: Some(self.gap_count),
            complete_through_ms: at_ms - 100,
            gaps: self.log.unwritten_entries(partition as i32),
        });
        self.log.committed(partition as i32);
        self
    }

    fn move_to_another_node(&mut self) -> &mut Self {
        self.log = GapLog::default();
        self.epoch += 1;
        self.gap_count = 0;
        self
    }

    fn remove(&mut self, at_ms: u64) -> &mut Self {
        for records in &mut self.partitions {
            records.retain(|record| record.received_ms != at_ms);
        }
        self
    }

    fn periods(&self, since_ms: u64, may_lack_records: bool) -> Vec<Period> {
        let history = |(number, records): (i32, &Vec<LedgerRecord>)| {
            let mut read = |range: Range<i64>, records_max: usize| {
                let within = records.iter().filter(|record| range.contains(&record.offset));
                Ok::<_, ()>(within.take(records_max).cloned().collect())
            };
            search("t", number, 0..NOW_MS as i64, since_ms, &mut read).unwrap()
        };
        let histories: Vec<_> = (0..).zip(&self.partitions).map(history).collect();
        timeline(&histories, since_ms..NOW_MS, may_lack_records)
    }

    fn states(&self, since_ms: u64) -> Vec<(u64, u64, PeriodState)> {
        self.periods(since_ms, false).iter().map(|period| (period.from_ms, period.to_ms, period.state)).collect()
    }

    fn gaps(&self) -> Vec<(u64, u64, PeriodState)> {
        self.states(0).into_iter().filter(|(_, _, state)| ![COMPLETE, UNKNOWN].contains(state)).collect()
    }
}

#[test]
fn only_the_time_from_the_first_record_to_the_last_complete_through_is_complete() {
    let mut topic = Topic::default();
    assert_eq!(topic.states(0), [(0, NOW_MS, UNKNOWN)]);
    topic.write(0, 1_000, &[]).write(1, 5_000, &[]);
    assert_eq!(topic.states(0), [(0, 1_000, UNKNOWN), (1_000, 4_900, COMPLETE), (4_900, NOW_MS, UNKNOWN)]);
    assert_eq!(topic.states(2_000), [(2_000, 4_900, COMPLETE), (4_900, NOW_MS, UNKNOWN)]);
}

#[test]
fn records_without_a_ledger_prove_nothing() {
    let mut topic = Topic::default();
    topic.write(0, 1_000, &[]).write(0, 2_000, &[]).write(0, 3_000, &[]).write(0, 4_000, &[]);
    for record in &mut topic.partitions[0][..2] {
        record.gap_count = None;
        record.complete_through_ms = 0;
    }
    assert_eq!(topic.states(0), [(0, 3_000, UNKNOWN), (3_000, 3_900, COMPLETE), (3_900, NOW_MS, UNKNOWN)]);
}

#[test]
fn a_gap_in_two_parts_and_two_partitions_is_one_gap_that_overrides_complete_through() {
    let mut topic = Topic::default();
    topic.write(0, 1_000, &[]).write(0, 3_000, &[]).write(0, 4_000, &[outage(2_000, 3_500)]);
    topic.write(0, 5_000, &[outage(3_500, 4_500)]).write(1, 9_000, &[]);
    let gap = (2_000, 4_500, open(GapCause::NotSubscribed));
    assert_eq!(
        topic.states(1_000),
        [(1_000, 2_000, COMPLETE), gap, (4_500, 8_900, COMPLETE), (8_900, NOW_MS, UNKNOWN)]
    );
    let offsets = BTreeMap::from([(("t".to_owned(), 0), 4_000), (("t".to_owned(), 1), 9_000)]);
    assert_eq!(topic.periods(1_000, false)[1].offsets, offsets);
    assert_eq!(topic.states(4_000)[0], gap, "a gap keeps its bounds");
    assert_eq!(topic.states(4_600)[0], (4_600, 8_900, COMPLETE));
}

#[test]
fn a_fill_withdraws_one_of_two_equal_gaps_however_many_partitions_repeat_it() {
    let hole = ReportedGap::new(2_000, 2_100, GapCause::MissingNumbers);
    let mut fill = hole;
    fill.filled = true;
    let filled = (2_000, 2_100, PeriodState::Gap { cause: hole.cause, is_filled: true });
    let mut topic = Topic::default();
    topic.write(0, 1_000, &[]).write(0, 3_000, &[hole, hole]).write(0, 4_000, &[fill]).write(1, 5_000, &[]);
    assert_eq!(topic.gaps(), [filled, (2_000, 2_100, open(hole.cause))]);
    topic.write(1, 6_000, &[fill]);
    assert_eq!(topic.gaps(), [filled]);
}

#[test]
fn a_gap_whose_record_was_compacted_has_an_unknown_cause_unless_another_partition_lists_it() {
    let mut topic = Topic::default();
    topic.write(0, 1_000, &[]).write(0, 2_000, &[]).write(0, 4_000, &[outage(2_500, 3_500)]);
    topic.write(0, 5_000, &[]).write(0, 6_000, &[]).write(0, 7_000, &[]).remove(4_000);
    assert_eq!(topic.gaps(), [(1_900, 5_900, open(GapCause::Unknown))]);
    topic.write(1, 8_000, &[]);
    assert_eq!(topic.gaps(), [(2_500, 3_500, open(GapCause::NotSubscribed))]);
}

#[test]
fn a_remaining_list_does_not_hide_an_earlier_one_that_was_compacted() {
    let mut topic = Topic::default();
    topic.write(0, 1_000, &[]).write(0, 3_000, &[outage(2_000, 2_500)]).write(0, 5_000, &[outage(4_000, 4_500)]);
    topic.remove(3_000);
    assert_eq!(topic.gaps(), [(900, 5_000, open(GapCause::Unknown)), (4_000, 4_500, open(GapCause::NotSubscribed))]);
}

#[test]
fn a_gap_beyond_retention_is_unknown_time() {
    let mut topic = Topic::default();
    topic.write(0, 1_000, &[]).write(1, 3_000, &[outage(2_000, 2_500)]).write(1, 4_000, &[]);
    topic.write(1, 5_000, &[]).write(1, 6_000, &[]).remove(3_000);
    assert_eq!(topic.states(0), [(0, 4_900, UNKNOWN), (4_900, 5_900, COMPLETE), (5_900, NOW_MS, UNKNOWN)]);
}

#[test]
fn a_merged_entry_counts_only_if_its_parts_are_listed_nowhere() {
    let outages: Vec<ReportedGap> = (2..82).map(|second| outage(second * 1_000, second * 1_000 + 10)).collect();
    let mut topic = Topic::default();
    topic.write(0, 1_000, &[]).write(1, 1_001, &[]);
    for gap in &outages {
        topic.write(0, gap.to_ms + 1, &[*gap]);
    }
    topic.write(1, 90_000, &[]);
    assert_eq!(topic.gaps().len(), 80);
    topic.partitions[0].clear();
    assert_eq!(topic.gaps()[0], (2_000, 18_010, open(GapCause::NotSubscribed)));
    assert_eq!(topic.gaps().len(), 64);
}

#[test]
fn after_compaction_the_time_between_two_epochs_is_unknown() {
    let mut topic = Topic::default();
    topic.write(0, 1_000, &[]).write(0, 2_000, &[]).write(0, 4_000, &[outage(2_500, 3_500)]);
    topic.move_to_another_node().write(0, 5_000, &[]).write(0, 6_000, &[]);
    assert_eq!(topic.states(3_600)[0], (3_600, 5_900, COMPLETE));
    let periods = topic.remove(4_000).periods(1_000, true);
    assert_eq!(periods[1], Period::new(1_900, 5_000, UNKNOWN));
}
