//! Tests of the way from a topic's rows to those of a file: selection, sorting, the places of filled rows, and valid books.

use std::ops::Range;

use clap::{Args as _, FromArgMatches as _};
use twinfeed_kafka::verdict::RecordedStream;
use twinfeed_writer::{
    completeness::GapCause,
    history::{Description, GapRecord},
};

use super::*;
use crate::{
    Args,
    gaps::{Continuity, FirstRecords},
    merge::{Merge, Source},
    selection::Selection,
    spool::Spool,
};

fn mix(number: u64) -> u64 {
    xxhash_rust::xxh3::xxh3_64(&number.to_le_bytes())
}

fn stream(is_numbered: bool) -> Stream {
    let matches = Args::augment_args(clap::Command::new("export")).get_matches_from(["export", "c", "--follow"]);
    let number_field = is_numbered.then(|| "/t".to_owned());
    let update_field = Some("/u".to_owned());
    let description = Description { number_field, update_field, has_snapshots: true, ..Description::default() };
    let latest = std::sync::Arc::new(description);
    let recorded = RecordedStream { id: 1, revisions: vec![latest.clone()], latest, end_ms: None };
    Stream::new(recorded, &Args::from_arg_matches(&matches).unwrap())
}

/// A message such as `t7` is the trade 7, and `u7` the update 7.
fn row(kind: Kind, sequence: u64, message: &str, event_ms: Option<u64>, received_ms: u64) -> Row {
    let payload = Some(format!(r#"{{"{}":{}}}"#, &message[..1], &message[1..]).into());
    Row {
        kind,
        order: (1, sequence),
        fingerprint: xxhash_rust::xxh3::xxh3_64(message.as_bytes()),
        received_us: received_ms * 1_000,
        event_us: event_ms.map(|ms| ms * 1_000),
        at_ms: event_ms.unwrap_or(received_ms),
        payload,
    }
}

fn gap(period: Range<u64>, after: u64, written: u64) -> CoverageRow {
    let gap = GapRecord::new(period.start, period.end, GapCause::NotSubscribed);
    CoverageRow::of_gap(&GapRecord { after_record: Some((1, after)), written, filled: true, ..gap })
}

fn label(row: Row) -> String {
    String::from_utf8_lossy(row.bytes()).replace(['{', '"', ':', '}'], "")
}

/// Returns the exported messages, and whether their places are doubtful.
fn exported(
    stream: &Stream,
    topic: &[Row],
    gaps: &[CoverageRow],
    period: Range<u64>,
    first: Option<u64>,
) -> (Vec<String>, bool) {
    let first_snapshots = first.map(|sequence| ("A".to_owned(), (1, sequence))).into_iter().collect();
    let mut selection = Selection::new(stream, gaps, period, first_snapshots);
    let mut rows: Vec<Row> = topic.iter().flat_map(|row| selection.take("A", row.clone())).flatten().collect();
    rows.extend(selection.finish().into_iter().map(|(_, row)| row));
    let mut spool = Spool::new(tempfile::tempfile().unwrap()).unwrap();
    for row in rows {
        let number = stream.number(&row).filter(|_| row.kind == Kind::Filled);
        spool.add("A", (0, row.order.1 as i32 % 3), &row, number).unwrap();
    }
    spool.finish().unwrap();
    let mut series = Series::new(stream, gaps, "A", spool.rows("A", 0, false), spool.rows("A", 0, true)).unwrap();
    (std::iter::from_fn(|| series.next().unwrap()).map(label).collect(), selection.has_doubtful_places())
}

#[test]
fn adjacent_periods_have_each_trade_once_and_in_order_whenever_its_gap_was_filled() {
    for seed in 0..300 {
        let draw = |what: u64, below: u64| mix(mix(seed) ^ what) % below;
        let is_numbered = draw(1, 2) == 0;
        // Several trades share a time, and a numbered feed dates them later than its archive.
        let time_ms = |trade: u64| 100_000 + trade / 3 * [1, 700, 30_000][draw(2, 3) as usize];
        let feed_ms = |trade: u64| time_ms(trade) + if is_numbered { draw(3, 4) } else { 0 };
        let holes = [1 + draw(4, 10)..12 + draw(5, 10), 40 + draw(6, 5)..46 + draw(7, 15)];
        let (mut topic, mut gaps) = (Vec::new(), Vec::new());
        for trade in 0..60 {
            let sequence = topic.len() as u64;
            match holes.iter().find(|hole| hole.contains(&trade)) {
                Some(hole) if trade == hole.start => gaps.push(gap(time_ms(trade)..time_ms(hole.end), sequence - 1, 1)),
                Some(_) => {}
                None => topic.extend([("u", 0), ("t", 1)].map(|(kind, next)| {
                    row(
                        Kind::Live,
                        sequence + next,
                        &format!("{kind}{trade}"),
                        Some(feed_ms(trade)),
                        feed_ms(trade) + 9,
                    )
                })),
            }
        }
        // The earlier gap is filled last, on the next day.
        for trade in holes.iter().rev().flat_map(Clone::clone) {
            topic.push(row(Kind::Filled, topic.len() as u64, &format!("t{trade}"), Some(time_ms(trade)), 90_000_000));
        }
        let trades = |period| {
            let (messages, _) = exported(&stream(is_numbered), &topic, &gaps, period, None);
            messages.iter().filter_map(|it| it.strip_prefix('t')?.parse().ok()).collect::<Vec<u64>>()
        };
        let bound_ms = time_ms(draw(8, 60));
        let halves = [trades(0..bound_ms), trades(bound_ms..1_000_000)];
        assert!(halves.iter().all(|half| half.is_sorted()), "seed {seed}: {halves:?}");
        let mut both = halves.concat();
        both.sort_unstable();
        assert_eq!([both, trades(0..1_000_000)], [(); 2].map(|()| Vec::from_iter(0..60)), "seed {seed}");
    }
}

#[test]
fn a_filled_row_without_a_time_stands_in_its_gap_and_any_doubt_is_reported() {
    let topic = [(Kind::Live, "t1", 15), (Kind::Live, "t3", 25), (Kind::Live, "t4", 50), (Kind::Filled, "t2", 900)];
    let topic: Vec<Row> = (1..).zip(topic).map(|(at, (kind, message, ms))| row(kind, at, message, None, ms)).collect();
    let export = |gaps: &[CoverageRow], period| exported(&stream(false), &topic, gaps, period, None);
    let (messages, is_doubtful) = export(&[gap(10..30, 1, 1)], 5..100);
    assert_eq!((messages.join(" "), is_doubtful), ("t1 t2 t3 t4".to_owned(), false));
    assert!(export(&[gap(10..30, 1, 1)], 12..100).1, "the period begins in the gap");
    assert!(export(&[gap(10..30, 1, 1), gap(200..300, 3, 1)], 5..100).1, "it may belong to either gap");
}

#[test]
fn a_snapshot_is_never_exported_without_the_updates_that_follow_it() {
    let topic = [
        row(Kind::Snapshot, 1, "s1", None, 500),
        row(Kind::Live, 2, "t1", Some(600), 620),
        row(Kind::Live, 3, "u2", Some(700), 720),
        row(Kind::Snapshot, 4, "s2", None, 1_010),
        row(Kind::Live, 5, "u3", Some(995), 1_015),
        row(Kind::Live, 6, "u4", Some(1_100), 1_120),
        row(Kind::Snapshot, 7, "s4", None, 1_200),
    ];
    let export = |period, first| exported(&stream(false), &topic, &[], period, first).0.join(" ");
    assert_eq!(export(0..1_000, None), "s1 t1 u2 s2 u3");
    assert_eq!(export(1_000..2_000, None), "u4 s4");
    assert_eq!(export(1_000..2_000, Some(1)), "s1 u2 s2 u3 u4 s4");
}

#[test]
fn a_book_is_invalid_until_its_first_snapshot_and_from_each_of_its_gaps_until_the_next() {
    let other = CoverageRow { symbols: ["B".to_owned()].into(), ..gap(55..58, 4, 0) };
    let gaps = [gap(30..40, 2, 1), other, gap(80..90, 5, 0)];
    let mut continuity = Continuity::new(&gaps, "A");
    let rows = [
        (Kind::Live, 1, 15),
        (Kind::Snapshot, 2, 20),
        (Kind::Filled, 9, 35),
        (Kind::Live, 3, 38),
        (Kind::Snapshot, 4, 50),
        (Kind::Live, 5, 60),
    ];
    let flags = rows.map(|(kind, sequence, at_ms)| continuity.take(&row(kind, sequence, "u1", None, at_ms)));
    assert_eq!(flags, [false, false, false, true, false, false]);
    assert_eq!(continuity.without_book(&(10..100)), [10..20, 30..50, 80..100]);
}

#[test]
fn a_gap_that_was_reported_in_parts_ends_at_its_last_new_subscription() {
    // The records 3 to 5 were written between the first report and the last.
    let flagged = |subscriptions: [u64; 7]| {
        let mut gaps = [CoverageRow { last_break: Some((1, 5)), ..gap(15..90, 2, 0) }];
        let mut firsts = FirstRecords::default();
        (1..).zip(subscriptions).for_each(|(sequence, id)| firsts.note(id, (1, sequence)));
        firsts.locate(&mut gaps[0]);
        let mut continuity = Continuity::new(&gaps, "A");
        let kind = |sequence| if [1, 3].contains(&sequence) { Kind::Snapshot } else { Kind::Live };
        let flagged = Vec::from_iter((1..=7).filter(|n| continuity.take(&row(kind(*n), *n, "u1", None, 10 * n))));
        (flagged, continuity.without_book(&(10..100))[0].clone())
    };
    assert_eq!(flagged([1, 1, 2, 2, 2, 2, 3]), (vec![3], 15..30), "one outage");
    assert_eq!(flagged([1, 1, 2, 2, 3, 3, 3]), (vec![3, 4, 5], 15..100), "two outages");
    assert_eq!(flagged([1; 7]), (vec![2, 3, 4, 5, 6], 15..100), "a server that omits messages");
}

#[test]
fn a_subscription_that_joins_after_the_stream_has_resumed_leaves_the_book_valid() {
    let [after_record, resumed_after_record, ends_after_record] = [2, 2, 5].map(|sequence| Some((1, sequence)));
    let outage = GapRecord::new(15, 90, GapCause::NotSubscribed);
    let mut gaps =
        [CoverageRow::of_gap(&GapRecord { after_record, resumed_after_record, ends_after_record, ..outage })];
    let mut firsts = FirstRecords::default();
    (1..).zip([1, 1, 2, 2, 3, 3]).for_each(|(sequence, id)| firsts.note(id, (1, sequence)));
    firsts.locate(&mut gaps[0]);
    let mut continuity = Continuity::new(&gaps, "A");
    let kind = |sequence| if [1, 3].contains(&sequence) { Kind::Snapshot } else { Kind::Live };
    assert_eq!(Vec::from_iter((1..=6).filter(|n| continuity.take(&row(kind(*n), *n, "u1", None, 10 * n)))), [3]);
    assert_eq!(continuity.without_book(&(10..100)), [Range { start: 15, end: 30 }]);
}

#[test]
fn a_filled_trade_precedes_the_updates_after_its_outage_although_its_hole_ends_later() {
    let hole = CoverageRow::of_gap(&GapRecord::new(900, 5_000, GapCause::MissingNumbers));
    let outage = CoverageRow { last_break: Some((1, 1)), ..gap(1_000..6_000, 1, 1) };
    let topic = [row(Kind::Live, 2, "u1", Some(3_000), 3_010), row(Kind::Filled, 3, "t7", Some(2_000), 9_000)];
    assert_eq!(exported(&stream(true), &topic, &[hole, outage], 0..10_000, None).0, ["t7", "u1"]);
}

/// Merges the books of two streams, in which the update `uN` is of the time 100 N. A row after a gap is marked with `!`.
fn merged(topics: [&str; 2], gaps_of_second: &[CoverageRow]) -> String {
    let (stream, mut spool) = (stream(false), Spool::new(tempfile::tempfile().unwrap()).unwrap());
    for (index, topic) in topics.into_iter().enumerate() {
        for (sequence, message) in (1..).zip(topic.split(' ')) {
            let at_ms = 100 * message[1..].parse::<u64>().unwrap();
            let row = match message.starts_with('s') {
                true => row(Kind::Snapshot, sequence, message, None, at_ms + 50),
                false => row(Kind::Live, sequence, message, Some(at_ms), at_ms + 9),
            };
            spool.add("A", (index, 0), &row, None).unwrap();
        }
    }
    spool.finish().unwrap();
    let source = |(index, gaps)| {
        let series = Series::new(&stream, gaps, "A", spool.rows("A", index, false), spool.rows("A", index, true));
        Source::new(index, &stream, series.unwrap(), Continuity::new(gaps, "A")).unwrap()
    };
    let mut merge = Merge::new([&[], gaps_of_second].into_iter().enumerate().map(source).collect());
    let rows = std::iter::from_fn(|| merge.next().unwrap());
    Vec::from_iter(rows.map(|it| label(it.row) + if it.is_after_gap { "!" } else { "" })).join(" ")
}

#[test]
fn a_book_that_two_streams_have_gets_each_update_once_and_stays_valid_while_either_has_it() {
    assert_eq!(merged(["s0 u1 u2 u3", "s1 u2 u3 u4"], &[]), "s0 u1 s1 u2 u3 u4");
    let absence = CoverageRow::of_gap(&GapRecord::new(305, u64::MAX, GapCause::SymbolLate));
    assert_eq!(merged(["s0 u1 u2 u3 u4 u5", "s1 u2 u3"], &[absence]), "s0 u1 s1 u2 u3 u4 u5");
}

#[test]
fn a_book_is_invalid_after_updates_that_a_clock_has_dated_outside_the_period() {
    let stream = stream(false);
    let mut selection = Selection::new(&stream, &[], 0..1_000, Default::default());
    let times = [(Kind::Snapshot, 500), (Kind::Live, 900), (Kind::Live, 1_100), (Kind::Live, 800)];
    let topic = (1..).zip(times).map(|(n, (kind, at_ms))| row(kind, n, "u1", Some(at_ms), 400 + 100 * n));
    let rows: Vec<Row> = topic.flat_map(|row| selection.take("A", row)).flatten().collect();
    let mut continuity = Continuity::new(&selection.breaks, "A");
    assert_eq!(Vec::from_iter(rows.iter().map(|row| continuity.take(row))), [false, false, true]);
    assert_eq!(continuity.without_book(&(0..1_000)), [0..500, 800..1_000]);
}

#[test]
fn a_snapshot_that_a_slow_clock_has_dated_makes_no_earlier_update_valid() {
    let mut continuity = Continuity::new(&[], "A");
    continuity.take(&row(Kind::Live, 1, "u1", Some(900), 100));
    continuity.take(&row(Kind::Snapshot, 2, "s1", None, 110));
    assert_eq!(continuity.without_book(&(500..1_000)), [Range { start: 500, end: 901 }]);
}
