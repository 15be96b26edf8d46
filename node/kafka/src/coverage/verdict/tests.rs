//! Verdicts on imagined checkpoint topics. Times are given in seconds.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use proptest::prelude::*;
use twinfeed_writer::{
    completeness::GapCause,
    history::{
        Checkpoint, Description, DueList, DueSymbols, GapRecord, HistoryRecord, Intervals, ListedGap, Symbol,
        SymbolList,
    },
};

use super::*;
use crate::coverage::{self, Evidence, UnknownReason};

const NOW_S: u64 = 100_000;

fn ms(seconds: &Range<u64>) -> Range<u64> {
    seconds.start * 1_000..seconds.end * 1_000
}

/// Each letter is a symbol.
fn symbols<T: From<String>, C: FromIterator<T>>(letters: &str) -> C {
    letters.chars().map(|letter| letter.to_string().into()).collect()
}

/// `of` names the symbols that it concerns, and `verified` those for which it is filled.
fn gap(period: Range<u64>, cause: GapCause, of: &str, verified: &str) -> GapRecord {
    let Range { start, end } = ms(&period);
    GapRecord {
        symbols: symbols::<Symbol, _>(of),
        verified: symbols::<Symbol, _>(verified),
        ..GapRecord::new(start, end, cause)
    }
}

fn filled(period: Range<u64>, verified: &str) -> GapRecord {
    GapRecord { filled: true, ..gap(period, GapCause::NotSubscribed, "", verified) }
}

/// The checkpoint topic of the market `m`, which began at 1,000 s.
#[derive(Debug, Clone, Default)]
struct Topic {
    records: Vec<(u64, String, Vec<u8>)>,
    /// It is as release 0.3.0 writes it.
    is_old: bool,
    /// Its verdicts are about windows that begin with the recording.
    is_from_start: bool,
}

impl Topic {
    fn put(&mut self, id: u64, key: String, record: &HistoryRecord) -> &mut Self {
        self.records.push((id, key, record.to_json()));
        self
    }

    /// Sets a member of the last record.
    fn change_last(&mut self, path: &str, value: serde_json::Value) -> &mut Self {
        let (.., bytes) = self.records.last_mut().unwrap();
        let mut record: serde_json::Value = serde_json::from_slice(bytes).unwrap();
        *path.split('/').fold(&mut record, |parent, name| &mut parent[name]) = value;
        *bytes = record.to_string().into_bytes();
        self
    }

    fn due(&mut self, period: Range<u64>, listed: &str, added: &str) -> &mut Self {
        let due = DueSymbols {
            symbols: symbols::<String, _>(listed),
            added: symbols::<String, _>(added),
            delisted: Vec::new(),
        };
        let Range { start: from_ms, end: through_ms } = ms(&period);
        let (market, definitions) = ("m".to_owned(), [("m".to_owned(), due)].into());
        let list = DueList { market, since_ms: 1_000_000, from_ms, through_ms, definitions, ..DueList::default() };
        self.put(0, format!("due/1/{from_ms}"), &HistoryRecord::Due(Arc::new(list)))
    }

    /// Describes the stream `id`, whose connector is named by the last digit of that.
    fn describe(&mut self, id: u64, (created_s, since_s): (u64, u64), listed: &str) -> &mut Self {
        let description = Description {
            connector: format!("m-{}", id % 10),
            market: Some("m".to_owned()),
            created_ms: created_s * 1_000,
            revision: since_s,
            since_ms: since_s * 1_000,
            symbols: symbols::<String, _>(listed),
            has_snapshots: true,
            update_field: Some("/u".to_owned()),
            due_since_ms: (!self.is_old).then_some(1_000_000),
            archive_age_ms: Some(u64::MAX),
            ..Description::default()
        };
        self.put(id, format!("description/{since_s}"), &HistoryRecord::Description(Arc::new(description)))
    }

    fn delete(&mut self, id: u64, at_s: u64) -> &mut Self {
        let deletion = Description { since_ms: at_s * 1_000, deleted: true, ..Description::default() };
        self.put(id, "description/deleted".to_owned(), &HistoryRecord::Description(Arc::new(deletion)))
    }

    /// Adds an epoch whose connections had these lists, with its gaps.
    fn run(&mut self, id: u64, lists: &[(&str, Range<u64>)], gaps: &[GapRecord]) -> &mut Self {
        let span = ms(&(lists[0].1.start..lists[lists.len() - 1].1.end));
        let is_first = !self.records.iter().any(|(known, key, _)| *known == id && key.starts_with("checkpoint"));
        let mut checkpoint = Checkpoint {
            epoch: span.start,
            part: 1,
            at_ms: span.end,
            complete: gaps.iter().map(GapRecord::period).collect::<Intervals>().outside(span.clone()),
            through_ms: Some(span.end),
            began_ms: is_first.then_some(span.start),
            ..Checkpoint::default()
        };
        for (list, period) in lists.iter().filter(|_| !self.is_old) {
            checkpoint.lists.entry(SymbolList::of(&symbols::<Symbol, Vec<_>>(list))).or_default().add(ms(period));
            (checkpoint.revision, checkpoint.gaps) = (Some(span.start), gaps.iter().map(ListedGap::of).collect());
        }
        for gap in gaps {
            let key = format!("gap/{}-{}/{}", gap.from_ms, gap.to_ms, gap.cause.name());
            self.put(id, key, &HistoryRecord::Gap(Box::new(gap.clone())));
        }
        self.put(id, format!("checkpoint/{}/1", span.start), &HistoryRecord::Checkpoint(Box::new(checkpoint)))
    }

    /// Returns `None` if there is no verdict.
    fn verdict(&self, window: Range<u64>, asked: &str) -> Option<Verdict> {
        let mut catalog = Catalog::default();
        self.records.iter().for_each(|(id, key, value)| catalog.insert(*id, key, Some(value)));
        let (window, now_ms, symbols) = (ms(&window), NOW_S * 1_000, symbols::<String, Vec<_>>(asked));
        let scope = Scope::named(&catalog, &["m".to_owned()], |_| true).ok()?.within(&window, &symbols).ok()?;
        let evidence = scope.streams.iter().map(|stream| {
            let (created_at_ms, is_halted) = (stream.latest.created_ms, stream.end_ms.is_some());
            let question = coverage::Question { window: 1..now_ms, now_ms, created_at_ms, is_halted };
            let coverage = question.answer(catalog.history(stream.id), &Evidence::default(), 0);
            StreamEvidence { stream: stream.clone(), topics: BTreeSet::new(), coverage }
        });
        Some(judge(
            &scope,
            &evidence.collect::<Vec<_>>(),
            &Question { window, now_ms, symbols, is_from_start: self.is_from_start, ..Question::default() },
        ))
    }

    fn lacks(&self, window: Range<u64>, asked: &str, kind: MessageKind) -> Vec<(Range<u64>, Lack, String)> {
        let findings = self.verdict(window, asked).unwrap().kinds[&kind].joined(false);
        let shown =
            |it: Finding| (it.period.start / 1_000..it.period.end / 1_000, it.lack, it.symbols.into_iter().collect());
        findings.into_iter().map(shown).collect()
    }

    fn trades(&self, window: Range<u64>) -> Vec<(Range<u64>, Lack, String)> {
        self.lacks(window, "", MessageKind::Trades)
    }
}

/// B is listed at 2,000 s, and the old list's last connection ends after a delay.
fn with_listing(delay_s: u64, gaps: &[GapRecord]) -> Topic {
    let mut topic = Topic::default();
    topic.due(1_000..2_000, "A", "").due(2_000..3_000, "AB", "B").describe(1, (1_000, 1_000), "A").describe(
        1,
        (1_000, 2_000),
        "AB",
    );
    topic.run(1, &[("A", 1_005..2_000 + delay_s), ("AB", 2_002..3_000)], gaps);
    topic
}

#[test]
fn a_new_symbol_counts_from_its_first_subscription_unless_that_is_late() {
    let timely = with_listing(8, &[]);
    assert_eq!(timely.trades(1_500..2_500), []);
    assert_eq!(Vec::from_iter(timely.verdict(1_500..2_500, "").unwrap().symbols["B"].iter()), [ms(&(1_500..2_008))]);
    assert_eq!(timely.lacks(1_900..2_500, "B", MessageKind::Trades), [(1_900..2_008, Lack::NotListed, "B".into())]);
    assert_eq!(timely.trades(900..1_500), [(900..1_005, Lack::Unknown(UnknownReason::NotStarted), "A".into())]);

    assert_eq!(with_listing(90, &[]).trades(1_500..2_500), [(2_000..2_090, Lack::NotSubscribed, "B".into())]);
    let late = gap(2_000..2_090, GapCause::SymbolLate, "B", "");
    assert_eq!(
        with_listing(90, std::slice::from_ref(&late)).trades(1_500..2_500),
        [(2_000..2_090, Lack::Gap(late.cause), "B".into())]
    );
    assert_eq!(with_listing(90, &[GapRecord { filled: true, ..late }]).trades(1_500..2_500), []);
}

#[test]
fn a_symbol_that_is_listed_long_after_a_window_was_not_recorded_in_it() {
    let mut topic = Topic::default();
    topic.due(1_000..9_000, "A", "").due(9_000..9_500, "AB", "B");
    topic.describe(1, (1_000, 1_000), "A").describe(1, (1_000, 9_000), "AB");
    topic.run(1, &[("A", 1_005..9_008), ("AB", 9_002..9_500)], &[]);
    assert_eq!(topic.lacks(2_000..3_000, "B", MessageKind::Trades), [(2_000..3_000, Lack::NotListed, "B".into())]);
}

#[test]
fn a_window_may_end_between_a_listing_and_the_creation_of_its_connector() {
    let mut topic = Topic::default();
    topic.due(1_000..2_000, "A", "").due(2_000..3_000, "AB", "B");
    topic.describe(1, (1_000, 1_000), "A").run(1, &[("A", 1_005..3_000)], &[]);
    topic.describe(2, (2_002, 2_002), "B").run(2, &[("B", 2_007..3_000)], &[]);
    assert_eq!(topic.trades(1_500..2_001), []);
}

#[test]
fn only_the_first_symbols_are_excused_in_a_window_that_begins_with_the_recording() {
    let mut topic = Topic { is_from_start: true, ..Topic::default() };
    topic.due(1_001..2_000, "A", "").due(2_000..3_000, "AB", "B");
    topic.describe(1, (1_000, 1_000), "A").run(1, &[("A", 1_005..3_000)], &[]);
    topic.describe(2, (2_000, 2_000), "B").run(2, &[("B", 2_090..3_000)], &[]);
    assert_eq!(topic.trades(1_000..2_500), [(2_000..2_090, Lack::Unknown(UnknownReason::NotStarted), "B".into())]);
}

#[test]
fn a_symbol_does_not_count_while_only_one_of_two_definitions_has_it() {
    let mut topic = with_listing(8, &[]);
    for (period, listed) in [(1_000..2_100, "A"), (2_100..3_000, "AB")] {
        let due = DueSymbols { symbols: symbols::<String, _>(listed), ..DueSymbols::default() };
        let Range { start: from_ms, end: through_ms } = ms(&period);
        let (market, definitions) = ("m".to_owned(), [("m-books".to_owned(), due)].into());
        let list = DueList { market, since_ms: 1_000_000, from_ms, through_ms, definitions, ..DueList::default() };
        topic.put(0, format!("due/2/{from_ms}"), &HistoryRecord::Due(Arc::new(list)));
    }
    assert!(topic.verdict(2_050..2_060, "").unwrap().symbols["B"].covers(ms(&(2_050..2_060))));
    assert!(!topic.verdict(1_900..1_950, "").unwrap().symbols.contains_key("B"));
}

#[test]
fn the_time_of_a_lost_description_is_unknown_because_its_topic_is() {
    let mut topic = with_listing(8, &[]);
    topic.records.retain(|(_, key, _)| key != "description/1000");
    assert_eq!(topic.lacks(1_500..2_500, "A", MessageKind::Trades)[0].0, 1_500..2_060);
}

#[test]
fn a_symbol_that_falls_silent_before_the_venue_delists_it_counts_until_its_last_message() {
    for (silent_until_s, is_delisted, is_complete) in [(2_005, true, true), (1_990, true, false), (2_005, false, false)]
    {
        let mut topic = Topic::default();
        topic.due(1_000..2_000, "AB", "").due(2_000..3_000, "A", "");
        topic.change_last(
            "definitions/m/delisted",
            symbols::<String, Vec<_>>(if is_delisted { "B" } else { "" }).into(),
        );
        topic.describe(1, (1_000, 1_000), "A").run(1, &[("A", 1_005..3_000)], &[]);
        topic.describe(2, (1_000, 1_000), "B").run(2, &[("B", 1_005..1_900)], &[]);
        topic.change_last("silent_until_ms", (silent_until_s * 1_000).into());
        topic.change_last("at_ms", 2_006_000.into()).delete(2, 2_006);
        assert_eq!(topic.trades(1_500..2_500).is_empty(), is_complete, "{silent_until_s} {is_delisted}");
    }
}

#[test]
fn a_hole_that_a_later_epoch_finds_and_fills_spoils_no_earlier_time() {
    for is_filled in [true, false] {
        let mut topic = Topic::default();
        topic.due(1_000..3_000, "A", "").describe(1, (1_000, 1_000), "A").run(1, &[("A", 1_005..2_000)], &[]);
        let hole = GapRecord { filled: is_filled, ..gap(1_900..1_950, GapCause::MissingNumbers, "A", "") };
        topic
            .run(1, &[("A", 2_000..3_000)], &[hole])
            .change_last("withdrawn", serde_json::json!([[1_900_000, 1_950_000]]));
        assert_eq!(topic.trades(1_500..2_500).is_empty(), is_filled);
    }
}

#[test]
fn the_moment_between_a_market_and_its_first_connector_is_no_gap() {
    let mut topic = Topic::default();
    topic.due(1_000..2_000, "A", "").describe(1, (1_001, 1_001), "A").run(1, &[("A", 1_005..2_000)], &[]);
    assert_eq!(topic.trades(1_000..1_500), [(1_000..1_005, Lack::Unknown(UnknownReason::NotStarted), "A".into())]);
}

#[test]
fn a_gap_before_the_start_changes_only_the_verdict_on_what_it_still_lacks() {
    let not_started = Lack::Unknown(UnknownReason::NotStarted);
    let trades = |gap: GapRecord| {
        let mut topic = Topic::default();
        topic.due(1_000..2_000, "AB", "").describe(1, (1_000, 1_000), "AB");
        topic.run(1, &[("AB", 1_009..2_000)], &[gap]).trades(1_000..1_500)
    };
    let hole = gap(1_002..1_006, GapCause::MissingNumbers, "A", "");
    assert_eq!(trades(GapRecord { filled: true, ..hole.clone() }), [(1_000..1_009, not_started, "AB".into())]);
    let open = trades(hole.clone());
    assert_eq!(
        Vec::from_iter(open.iter().filter(|it| it.1 != not_started)),
        [&(1_002..1_006, Lack::Gap(hole.cause), "A".into())]
    );
}

#[test]
fn a_gap_is_filled_only_for_the_trades_of_the_symbols_that_it_names() {
    let outage = Lack::Gap(GapCause::NotSubscribed);
    let whole = with_listing(8, &[filled(2_300..2_310, "AB")]);
    assert!(whole.verdict(2_100..2_500, "").unwrap().overall.is_complete());
    assert_eq!(whole.lacks(2_100..2_500, "", MessageKind::Books), [(2_300..2_310, outage, "AB".into())]);
    for partial in [filled(2_300..2_310, "A"), gap(2_300..2_310, GapCause::NotSubscribed, "", "A")] {
        let topic = with_listing(8, std::slice::from_ref(&partial));
        assert_eq!(topic.trades(2_100..2_500), [(2_300..2_310, outage, "B".into())]);
        let verdict = topic.verdict(2_100..2_500, "").unwrap();
        assert_eq!(MessageKind::ALL.map(|kind| verdict.kinds[&kind].can_improve()), [!partial.filled, false]);
    }
}

#[test]
fn waiting_may_complete_the_time_that_a_running_stream_has_not_decided_however_old_it_is() {
    let unknown = Lack::Unknown(UnknownReason::NoEvidence);
    let outlook = |topic: &Topic| {
        assert_eq!(topic.trades(90_000..96_000), [(95_000..96_000, unknown, "A".into())]);
        topic.verdict(90_000..96_000, "").unwrap().overall.can_improve()
    };
    // The owner writes checkpoints, but its feed is silent within the idle timeout, or its messages wait for Kafka.
    let mut topic = Topic::default();
    topic.due(1_000..NOW_S, "A", "").describe(1, (1_000, 1_000), "A").run(1, &[("A", 1_005..95_000)], &[]);
    topic.change_last("at_ms", (NOW_S * 1_000).into());
    assert!(outlook(&topic));
    assert!(!outlook(topic.run(1, &[("A", 97_000..NOW_S)], &[])), "the stream has passed that time without evidence");
}

#[test]
fn the_symbols_of_a_deleted_connector_are_missing_until_another_has_them_also_in_an_old_topic() {
    for is_old in [false, true] {
        let mut topic = Topic { is_old, ..Topic::default() };
        if !is_old {
            topic.due(1_000..3_000, "AB", "");
        }
        topic.describe(1, (1_000, 1_000), "A").run(1, &[("A", 1_005..3_000)], &[]);
        topic.describe(2, (1_000, 1_000), "B").run(2, &[("B", 1_005..2_000)], &[]).delete(2, 2_000);
        topic.describe(12, (2_020, 2_020), "B").run(12, &[("B", 2_025..3_000)], &[]);
        let missing: Intervals = topic.trades(1_500..2_500).into_iter().map(|(period, ..)| period).collect();
        assert_eq!(Vec::from_iter(missing.iter()), [Range { start: 2_000, end: 2_025 }], "{is_old}");
        assert!(!topic.trades(2_005..2_015).is_empty() && topic.trades(2_030..2_500).is_empty(), "{is_old}");
    }
}

#[test]
fn a_symbol_may_move_and_a_connector_may_come_and_go_but_time_without_a_list_is_unknown() {
    let mut topic = Topic::default();
    topic.due(1_000..2_000, "AB", "").due(2_000..2_500, "ABC", "C").due(2_500..2_900, "AB", "");
    topic.describe(1, (1_000, 1_000), "AB").describe(1, (1_000, 1_520), "A");
    topic.run(1, &[("AB", 1_005..1_530), ("A", 1_522..3_000)], &[]);
    topic.describe(2, (1_500, 1_500), "B").run(2, &[("B", 1_505..3_000)], &[]);
    topic.describe(3, (2_000, 2_000), "C").run(3, &[("C", 2_005..2_510)], &[]).delete(3, 2_511);
    assert_eq!(topic.trades(1_100..2_950), [(2_900..2_950, Lack::NoList, String::new())]);
}

/// Builds a market of two connectors from steps of 200 s, each with a change of a list or with some gaps.
fn lived(steps: &[(u8, u8, u64)]) -> Topic {
    let mut topic = Topic::default();
    let mut lists = ["A".to_owned(), "B".to_owned()];
    (1..).zip(&lists).for_each(|(id, list)| _ = topic.describe(id, (1_000, 1_000), list));
    for (start, &(change, faults, delay_s)) in (1_000..).step_by(200).zip(steps) {
        let (former, own) = (lists.clone(), usize::from(change % 2));
        let symbol = char::from(b'C' + change / 2 % 3);
        let is_added = start > 1_000 && change < 6 && !lists.concat().contains(symbol);
        match is_added {
            true => lists[own].push(symbol),
            false => lists[own].retain(|it| it != symbol || change >= 6),
        }
        topic.due(start..start + 200, &lists.concat(), &String::from_iter(is_added.then_some(symbol)));
        for (id, (former, list)) in (1..).zip(former.iter().zip(&lists)) {
            if former != list {
                topic.describe(id, (1_000, start), list);
            }
            let gaps = [
                filled(start + 100..start + 130, list),
                gap(start + 110..start + 140, GapCause::BufferFull, "", ""),
                gap(start + 105..start + 150, GapCause::SymbolRefused, &list[..1], ""),
                gap(start + 3..start + 9, GapCause::NotSubscribed, "", &list[..1]),
            ];
            let gaps = (0..).zip(gaps).filter(|(bit, _)| id == 1 && faults >> bit & 1 == 1).map(|(_, gap)| gap);
            topic.run(id, &[(former, start..start + delay_s), (list, start + 1..start + 200)], &Vec::from_iter(gaps));
        }
    }
    topic
}

proptest! {
    #[test]
    fn no_removal_of_records_makes_a_verdict_better(
        steps in proptest::collection::vec((0..8_u8, 0..16_u8, 2..90_u64), 1..6),
        kept in proptest::collection::vec(proptest::bool::weighted(0.8), 64),
        windows in proptest::collection::vec((990..2_000_u64, 1..60_u64, 0..3_usize), 40),
    ) {
        let whole = lived(&steps);
        let records = whole.records.iter().zip(&kept).filter(|(_, is_kept)| **is_kept).map(|(record, _)| record.clone());
        let rest = Topic { records: records.collect(), ..Topic::default() };
        for (start, length, asked) in windows {
            let complete = |topic: &Topic| {
                let verdict = topic.verdict(start..start + length, ["", "A", "C"][asked]).unwrap_or_default();
                let is_complete = |kind| verdict.kinds.get(&kind).is_some_and(KindVerdict::is_complete);
                [is_complete(MessageKind::Trades), is_complete(MessageKind::Books), !verdict.kinds.is_empty() && verdict.overall.is_complete()]
            };
            let (before, after) = (complete(&whole), complete(&rest));
            prop_assert!(before.iter().zip(after).all(|(before, after)| *before || !after), "{start} {length} {asked}");
        }
    }
}
