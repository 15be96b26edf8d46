//! Tables of partitions that a [`GapLog`] has written and [`search`] has read, and of their checkpoints.

use proptest::{prelude::*, test_runner::RngSeed};
use twinfeed_writer::completeness::ReportedGap;

use super::*;
use crate::coverage::{GapLog, LedgerRecord, baseline, search};

const COMPLETE: PeriodState = PeriodState::Complete;
const UNKNOWN: PeriodState = PeriodState::Unknown;
const NOW_MS: u64 = 100_000;

fn open(cause: GapCause) -> PeriodState {
    PeriodState::Gap { cause, is_filled: false }
}

fn outage(from_ms: u64, to_ms: u64) -> ReportedGap {
    ReportedGap::new(from_ms, to_ms, GapCause::NotSubscribed)
}

fn question(window: Range<u64>) -> Question {
    Question { now_ms: window.end, window, ..Question::default() }
}

fn states(rows: &[CoverageRow]) -> Vec<(u64, u64, PeriodState)> {
    rows.iter().map(|row| (row.from_ms, row.to_ms, row.state)).collect()
}

/// A topic with two partitions. A record's offset is its receive time.
#[derive(Default)]
struct Topic {
    partitions: [Vec<LedgerRecord>; 2],
    log: GapLog,
    epoch: u64,
    gap_count: u32,
    /// The first offset of each partition.
    starts: [i64; 2],
    history: History,
}

impl Topic {
    /// Writes one record, which says that the stream was complete 100 ms earlier.
    fn write(&mut self, partition: usize, at_ms: u64, gaps: &[ReportedGap]) -> &mut Self {
        self.gap_count += gaps.len() as u32;
        self.log.add(self.epoch, self.gap_count, gaps);
        self.partitions[partition].push(LedgerRecord {
            offset: at_ms as i64,
            epoch: self.epoch,
            sequence: at_ms,
            received_ms: at_ms,
            is_delivered: true,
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

    fn last(&mut self, partition: usize) -> &mut LedgerRecord {
        self.partitions[partition].last_mut().unwrap()
    }

    /// Removes the records before an offset, as retention does.
    fn trim(&mut self, partition: usize, start: i64) -> &mut Self {
        self.partitions[partition].retain(|record| record.offset >= start);
        self.starts[partition] = start;
        self
    }

    /// Returns a checkpoint of this epoch, which is written at the end of its last complete period.
    fn checkpoint(&self, complete: impl IntoIterator<Item = (u64, u64)>) -> Checkpoint {
        let complete = Intervals::from(Vec::from_iter(complete));
        let at_ms = complete.iter().next_back().map_or(0, |last| last.end);
        let ends = (0..).zip(&self.partitions).map(|(number, it)| (number, it.last().map_or(0, |it| it.offset + 1)));
        Checkpoint {
            epoch: self.epoch,
            part: 1,
            at_ms,
            clock_ahead_ms: Some(0),
            complete,
            through_ms: Some(at_ms),
            end_offsets: [("t".to_owned(), ends.collect())].into(),
            gap_count: self.gap_count,
            ..Checkpoint::default()
        }
    }

    fn record(&mut self, checkpoint: Checkpoint) -> &mut Self {
        self.history.insert("", HistoryRecord::Checkpoint(Box::new(checkpoint)));
        self
    }

    fn record_gap(&mut self, gap: GapRecord) -> &mut Self {
        self.history.insert(&gap.from_ms.to_string(), HistoryRecord::Gap(Box::new(gap)));
        self
    }

    fn answer(&self, question: &Question, may_lack_records: bool, retained_ms: u64) -> Vec<CoverageRow> {
        let Some(hole) = question.holes(&self.history).iter().next() else {
            return question.answer(self.history.clone(), &Evidence::default(), retained_ms).rows;
        };
        let baseline = baseline(&self.history, hole.start, u64::MAX, question.now_ms);
        let history = |(number, records): (i32, &Vec<LedgerRecord>)| {
            let mut read = |range: Range<i64>, records_max: usize| {
                let within = records.iter().filter(|record| range.contains(&record.offset));
                Ok::<_, ()>(within.take(records_max).cloned().collect())
            };
            let start = baseline.as_ref().and_then(|it| it.end_offsets.get("t")).map_or(0, |ends| ends[&number]);
            let mut history = search("t", number, start..question.now_ms as i64, hole.start, &mut read).unwrap();
            history.is_trimmed = self.starts[number as usize] > start;
            history
        };
        let histories: Vec<_> = (0..).zip(&self.partitions).map(history).collect();
        let evidence = Evidence::of(&histories, baseline.as_ref(), may_lack_records, question.now_ms);
        question.answer(self.history.clone(), &evidence, retained_ms).rows
    }

    fn periods(&self, since_ms: u64, may_lack_records: bool) -> Vec<CoverageRow> {
        self.answer(&question(since_ms..NOW_MS), may_lack_records, 0)
    }

    fn states(&self, since_ms: u64) -> Vec<(u64, u64, PeriodState)> {
        states(&self.periods(since_ms, false))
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
    assert_eq!(states(&periods)[1], (1_900, 5_000, UNKNOWN));
}

#[test]
fn a_gap_that_only_a_trimmed_partition_has_listed_does_not_become_complete() {
    let mut topic = Topic::default();
    topic.write(1, 1_000, &[]).write(1, 200_000, &[]).write(0, 400_000, &[outage(250_000, 350_000)]);
    let checkpoint = topic.checkpoint([(1_000, 250_000), (350_000, 400_000)]);
    topic.move_to_another_node().write(1, 500_000, &[]).write(0, 700_000, &[]).trim(0, 500_000);
    let states = |topic: &Topic| states(&topic.answer(&question(150_000..701_000), false, 0));
    let expected = [(150_000, 199_900, COMPLETE), (199_900, 620_000, UNKNOWN), (620_000, 699_900, COMPLETE)];
    assert_eq!(states(&topic)[..3], expected);

    topic.record(checkpoint).record_gap(outage(250_000, 350_000).record());
    let gap = (250_000, 350_000, open(GapCause::NotSubscribed));
    assert_eq!(states(&topic)[..3], [(150_000, 250_000, COMPLETE), gap, (350_000, 400_000, COMPLETE)]);
}

#[test]
fn records_of_a_clock_that_was_ahead_vouch_for_nothing() {
    let mut topic = Topic::default();
    for at_ms in [1_000, 10_000] {
        let record = topic.write(0, at_ms, &[]).last(0);
        record.received_ms += 60_000;
        record.complete_through_ms += 60_000;
    }
    assert_eq!(states(&topic.answer(&question(0..20_000), false, 0)), [(0, 20_000, UNKNOWN)]);
    topic.move_to_another_node().write(0, 40_000, &[]).write(0, 90_000, &[]);
    assert_eq!(topic.states(0), [(0, 69_900, UNKNOWN), (69_900, 89_900, COMPLETE), (89_900, NOW_MS, UNKNOWN)]);
}

#[test]
fn a_gap_since_creation_begins_where_the_former_owner_has_ended() {
    let mut topic = Topic::default();
    topic.write(0, 1_000, &[]).write(0, 20_000, &[]).move_to_another_node().write(0, 50_000, &[outage(500, 49_000)]);
    let asked = Question { created_at_ms: 500, ..question(1_000..NOW_MS) };
    let expected = [(1_000, 19_900, COMPLETE), (19_900, 49_000, open(GapCause::NotSubscribed))];
    assert_eq!(states(&topic.answer(&asked, false, 0))[..2], expected);
    let checkpoint = Checkpoint { searched_until_ms: Some(500), ..topic.checkpoint([(49_000, 60_000)]) };
    topic.record(checkpoint).record_gap(outage(500, 49_000).record());
    assert_eq!(states(&topic.answer(&asked, false, 0))[..2], expected);
}

/// Returns a stream that began at 1 s, has a checkpoint at 5 s, and has lost its records from before that.
fn recorded(interrupted: bool) -> Topic {
    let mut topic = Topic::default();
    topic.write(0, 1_000, &[]).write(0, 4_000, &[]);
    let checkpoint = Checkpoint { began_ms: Some(1_000), interrupted, ..topic.checkpoint([(1_000, 5_000)]) };
    topic.record(checkpoint).trim(0, 4_001);
    topic
}

#[test]
fn headers_extend_a_checkpoint_and_each_unknown_period_has_a_reason() {
    let mut topic = recorded(false);
    let rows = topic.write(0, 9_000, &[]).answer(&question(0..10_000), false, 4_000);
    let expected = [(0, 1_000, UNKNOWN), (1_000, 4_000, COMPLETE), (4_000, 8_900, COMPLETE), (8_900, 10_000, UNKNOWN)];
    assert_eq!(states(&rows), expected);
    let notes: Vec<_> = rows.iter().map(|row| (row.unknown.map(UnknownReason::name), row.is_expired)).collect();
    assert_eq!(notes, [(Some("not_started"), false), (None, true), (None, false), (Some("not_recorded_yet"), false)]);
}

#[test]
fn a_stream_that_nothing_reads_has_an_open_gap() {
    let open_since = |topic: &Topic, question: Question| {
        let last = topic.answer(&question, false, 0).pop().unwrap();
        assert_eq!(last.to_ms, question.now_ms);
        last.is_open.then_some(last.from_ms)
    };
    assert_eq!(open_since(&recorded(false), question(0..60_000)), None);
    assert_eq!(open_since(&recorded(true), question(0..60_000)), Some(5_000));
    assert_eq!(open_since(recorded(true).write(0, 9_000, &[]), question(0..60_000)), None, "it has continued");
    assert_eq!(open_since(&recorded(false), Question { is_halted: true, ..question(0..60_000) }), Some(5_000));
    assert_eq!(open_since(recorded(false).write(0, 9_000, &[]), question(0..200_000)), Some(8_900));
    let mut without_checkpoints = recorded(false);
    assert_eq!(open_since(without_checkpoints.write(0, 400_000, &[]), question(0..900_000)), None);
}

#[test]
fn gaps_of_different_symbols_stay_apart_and_keep_their_details() {
    let mut topic = recorded(false);
    let of = |symbol: &str, from_ms| GapRecord {
        symbols: [symbol.into()].into(),
        written: 2,
        ..outage(from_ms, 4_000).record()
    };
    topic.record_gap(of("A", 3_000)).record_gap(of("A", 3_100));
    topic.record_gap(GapRecord { problem: "late".to_owned(), ..of("B", 3_200) });
    let rows = topic.periods(3_000, false);
    let details: Vec<_> = rows[..2].iter().map(|it| (it.from_ms, it.symbols.len(), it.written, &*it.problem)).collect();
    assert_eq!(details, [(3_000, 1, 4, ""), (3_200, 1, 2, "late")]);
}

#[test]
fn a_filled_gap_of_one_symbol_does_not_hide_an_outage_that_only_the_headers_list() {
    let mut topic = Topic::default();
    let refusal = GapRecord::new(1_500, 5_000, GapCause::SymbolRefused);
    topic.write(0, 1_000, &[]).write(0, 4_000, &[outage(2_500, 3_500)]).write(0, 9_000, &[]);
    topic.record_gap(GapRecord { symbols: ["A".into()].into(), filled: true, ..refusal });
    assert_eq!(topic.gaps()[1..], [(2_500, 3_500, open(GapCause::NotSubscribed))]);
}

#[test]
fn the_time_before_the_stream_is_not_filled() {
    let mut topic = recorded(false);
    topic.record_gap(GapRecord { filled: true, ..outage(200, 3_000).record() });
    assert_eq!(topic.states(0)[0], (0, 1_000, UNKNOWN));
}

/// When the stream of [`live`] begins.
const BEGAN_MS: u64 = 100_000;

/// One record of a stream's life.
#[derive(Debug, Clone, Copy)]
struct Step {
    partition: usize,
    /// 0 and 1 lose a message, 1 and 2 move the stream to another node, and 3 steps the clock.
    event: u8,
    after_ms: u64,
    ahead_ms: i64,
    has_checkpoint: bool,
    keeps_checkpoint: bool,
    keeps_gap: bool,
}

fn step() -> impl Strategy<Value = Step> {
    let ahead_ms = prop::sample::select(vec![-60_000, -5_000, 0, 0, 0, 5_000, 60_000]);
    let after_ms = prop::sample::select(vec![1_000, 1_000, 20_000, 70_000]);
    (0..5_usize, 0..9_u8, after_ms, ahead_ms, any::<[bool; 3]>()).prop_map(
        |(partition, event, after_ms, ahead_ms, flags)| {
            let [has_checkpoint, keeps_checkpoint, keeps_gap] = flags;
            Step { partition: partition / 4, event, after_ms, ahead_ms, has_checkpoint, keeps_checkpoint, keeps_gap }
        },
    )
}

/// Returns what these steps leave in Kafka, and when the lost messages were sent. Like an owner that has compared its clock
/// with Kafka's, it calls a time complete only by both clocks, and reports gaps that hold by both.
fn live(steps: &[Step]) -> (Topic, Vec<u64>) {
    let mut topic = Topic::default();
    let mut lost = Vec::new();
    let mut excluded = Intervals::default();
    let mut ahead_ms = 0;
    let mut part = (1, BEGAN_MS);
    let (mut at_ms, mut inherited_ms, mut through_ms) = (BEGAN_MS, 0, 0);
    let mut flagged = Vec::new();
    for step in steps {
        at_ms += step.after_ms;
        if matches!(step.event, 1 | 2) {
            topic.move_to_another_node();
            inherited_ms = through_ms;
        }
        if matches!(step.event, 1..=3) {
            ahead_ms = step.ahead_ms;
        }
        let own_ms = at_ms.saturating_add_signed(ahead_ms);
        through_ms = (at_ms.min(own_ms) - 800).max(inherited_ms);
        let gaps = Vec::from_iter((step.event <= 1).then(|| outage(through_ms + 100, at_ms.max(own_ms) - 300)));
        flagged.extend(&gaps);
        topic.write(step.partition, at_ms, &gaps);
        let record = topic.last(step.partition);
        record.received_ms = own_ms;
        record.complete_through_ms = through_ms;
        for gap in gaps {
            lost.push(at_ms - 500);
            excluded.add(gap.from_ms..gap.to_ms);
            if step.keeps_gap {
                topic.record_gap(gap.record());
            }
        }
        if step.has_checkpoint {
            let complete: Vec<(u64, u64)> = excluded.outside(part.1..through_ms).into();
            let checkpoint = Checkpoint {
                part: part.0,
                at_ms: own_ms,
                clock_ahead_ms: Some(ahead_ms),
                through_ms: Some(through_ms),
                flagged: flagged.clone(),
                began_ms: (part.0 == 1 && topic.epoch == 0).then_some(BEGAN_MS),
                ..topic.checkpoint(complete)
            };
            if step.keeps_checkpoint {
                topic.record(checkpoint);
            }
            part = (part.0 + 1, through_ms.max(part.1));
        }
    }
    (topic, lost)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 10_000, rng_seed: RngSeed::Fixed(65), ..ProptestConfig::default() })]

    #[test]
    fn no_removal_and_no_clock_step_makes_a_lost_message_complete(
        steps in prop::collection::vec(step(), 1..30),
        trimmed_percent in [-60..110_i64, -60..110_i64],
        skipped_percent in 0..60_u64,
        later_ms in 1_000..90_000_u64,
    ) {
        let (mut topic, lost) = live(&steps);
        let length_ms: u64 = steps.iter().map(|step| step.after_ms).sum();
        for (partition, percent) in trimmed_percent.into_iter().enumerate().filter(|(_, percent)| *percent > 0) {
            topic.trim(partition, BEGAN_MS as i64 + length_ms as i64 * percent / 100);
        }
        let now_ms = BEGAN_MS + length_ms + later_ms;
        let from_ms = BEGAN_MS + length_ms * skipped_percent / 100 - 1_000;
        let rows = topic.answer(&question(from_ms..now_ms), false, 0);
        for row in rows.iter().filter(|row| row.state == COMPLETE) {
            prop_assert!(!lost.iter().any(|at_ms| (row.from_ms..row.to_ms).contains(at_ms)), "{:?}", states(&rows));
        }
        let covered: Intervals = rows.iter().map(|row| row.from_ms..row.to_ms).collect();
        prop_assert!(covered.covers(from_ms..now_ms));
    }
}

#[test]
fn a_new_stream_is_complete_only_from_the_start_that_its_owner_is_about_to_record() {
    let mut topic = Topic::default();
    let first = Checkpoint { part: 1, at_ms: 900, ..Checkpoint::default() };
    topic.record(first).write(0, 1_000, &[]).write(0, 5_000, &[]);
    let rows = topic.periods(1_000, false);
    assert_eq!((states(&rows), rows[0].unknown), (vec![(1_000, NOW_MS, UNKNOWN)], Some(UnknownReason::NotRecordedYet)));
    let begun = Checkpoint { began_ms: Some(3_000), ..topic.checkpoint([(3_000, 4_900)]) };
    assert_eq!(topic.record(begun).states(1_000)[..2], [(1_000, 3_000, UNKNOWN), (3_000, 4_900, COMPLETE)]);
}
