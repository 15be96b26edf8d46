//! Single cases that the seeds draw rarely or never. The venue has a busy and a quiet symbol.

use twinfeed_dedup::Distinct;
use twinfeed_writer::{
    completeness::GapCause,
    fill::{Addressing, PageOrder},
    history::{GapRecord, HistoryEntry, HistoryRecord},
};

use crate::{
    cluster::{Cluster, START_MS, Step},
    kafka::history_of,
    plan::{Access, Mode, Plan, SymbolPlan},
    prng::Prng,
    venue::{NAMES, member, number},
};

const QUIET: usize = 1;

fn cluster(addressing: Addressing) -> Cluster {
    let mut prng = Prng::new(1);
    let plan = Plan {
        access: Access { addressing, paging: PageOrder::None, is_per_symbol: false, limit: 1_000 },
        symbols: [700, 1 << 40].map(|interval_ms| SymbolPlan { interval_ms, listed_ms: 0, old_trades: 0 }).into(),
        distinct: Distinct::Numbered,
        has_books: false,
        misbehaviour: 0.0,
        delay_ms: 0,
        is_newest_first: false,
        period_ms_max: None,
        ..Plan::draw(Mode::Misbehaving, &mut prng)
    };
    Cluster::with_plan(plan, prng)
}

fn trade_after(cluster: &mut Cluster, ms: u64) {
    cluster.agenda.enter(cluster.now_ms + ms, Step::Publish { symbol: QUIET, is_trade: true });
}

/// Returns the missing numbers of each open gap, as JSON.
fn open_gaps(cluster: &Cluster) -> Vec<String> {
    let history = history_of(&cluster.kafka.checkpoints);
    history
        .gaps()
        .filter(|(gap, _)| !gap.filled)
        .map(|(gap, _)| serde_json::to_string(&gap.numbers).expect("JSON"))
        .collect()
}

#[test]
fn a_number_that_a_filled_gap_lacks_is_a_gap_from_the_next_record_of_its_channel_until_it_arrives() {
    // The first trade precedes the outage, or lies within it.
    for (addressing, first_ms) in
        [(Addressing::Period, 15_000), (Addressing::Period, 35_000), (Addressing::Cursor, 15_000)]
    {
        let mut cluster = cluster(addressing);
        cluster.archive.withheld = vec![(QUIET, 2)];
        trade_after(&mut cluster, first_ms);
        trade_after(&mut cluster, 40_000);
        cluster.start_all();
        cluster.run_ms(30_000);
        cluster.restart_all(20_000);
        cluster.run_ms(90_000);
        cluster.restart_all(1_000);
        cluster.run_ms(40_000);
        assert_eq!(open_gaps(&cluster), [""; 0], "{addressing:?}, {first_ms}: nothing shows the loss yet");

        trade_after(&mut cluster, 0);
        cluster.run_ms(3_000);
        assert_eq!(open_gaps(&cluster), [r#"{"BBB":[[2,3]]}"#], "{addressing:?}, {first_ms}");

        cluster.archive.withheld.clear();
        cluster.run_ms(90_000);
        assert_eq!(open_gaps(&cluster), [""; 0], "{addressing:?}, {first_ms}");
        let payloads = cluster.kafka.records.iter().map(|it| &it.record.payload);
        let quiet = payloads.filter(|it| member(it, "s") == Some(NAMES[QUIET]));
        assert_eq!(quiet.filter_map(|it| number(it, "n")).collect::<Vec<_>>(), [1, 3, 2]);
    }
}

#[test]
fn without_a_record_on_one_side_of_a_gap_an_answer_must_have_the_record_nearest_to_that_side() {
    // The trade at 40 s is lost. The gap includes the moments before the outage, and the start of the next subscription.
    let cases: [(&[u64], &[u64], &str); 4] = [
        (&[29_800, 40_000, 55_000], &[1, 2], "the first record lies within the gap"),
        (&[40_000, 55_000, 55_500], &[1, 2], "the first record follows the gap"),
        (&[10_000, 40_000, 52_000], &[2, 3], "the last record lies within the gap"),
        (&[40_000, 52_000], &[1, 2], "the only record lies within the gap"),
    ];
    let outcomes = cases.map(|(trades_ms, withheld, case)| {
        let mut cluster = cluster(Addressing::Period);
        (cluster.plan.distinct, cluster.plan.access.is_per_symbol) = (Distinct::All, true);
        cluster.archive.withheld = withheld.iter().map(|number| (QUIET, *number)).collect();
        trades_ms.iter().for_each(|at_ms| trade_after(&mut cluster, *at_ms));
        cluster.start_all();
        cluster.run_ms(30_000);
        cluster.outage(20_000);
        cluster.run_ms(60_000);
        let open_while_withheld = open_gaps(&cluster).len();
        cluster.archive.withheld.clear();
        cluster.run_ms(150_000);
        let payloads = cluster.kafka.records.iter().map(|it| &it.record.payload);
        let records = payloads.filter(|it| member(it, "s") == Some(NAMES[QUIET])).count();
        let sent = cluster.venue.messages.iter().filter(|it| it.symbol == QUIET).count();
        (case, open_while_withheld, open_gaps(&cluster).len(), records == sent)
    });
    assert_eq!(outcomes, cases.map(|(.., case)| (case, 1, 0, true)));
}

#[test]
fn the_messages_that_a_full_buffer_has_dropped_are_filled_although_the_merge_knows_them() {
    for distinct in [Distinct::None, Distinct::All, Distinct::Numbered] {
        let mut cluster = cluster(Addressing::Period);
        (cluster.plan.distinct, cluster.plan.feeds, cluster.plan.buffer_bytes_max) = (distinct, 1, 4_000);
        cluster.start_all();
        cluster.run_ms(20_000);
        cluster.kafka.delays_commits_until_ms = 40_000;
        cluster.run_ms(150_000);
        assert_eq!(cluster.oracle.violations.first(), None, "{distinct:?}");
        assert_eq!(cluster.unsettled(40_000), None, "{distinct:?}");
        assert_ne!(cluster.oracle.tally.written, 0, "{distinct:?}");
    }
}

#[test]
fn a_fill_reads_each_record_at_most_once_however_many_rounds_its_symbols_need() {
    for (addressing, symbols) in
        [2, 20].into_iter().flat_map(|it| [(Addressing::Period, it), (Addressing::Numbers, it)])
    {
        let mut plan = cluster(addressing).plan;
        // A quiet symbol shows the hole in its numbers long after the outage.
        let intervals_ms = [2_000, 25_000].into_iter().cycle().take(symbols);
        plan.symbols =
            intervals_ms.map(|interval_ms| SymbolPlan { interval_ms, listed_ms: 0, old_trades: 0 }).collect();
        (plan.access.is_per_symbol, plan.requests_per_minute) = (addressing == Addressing::Period, 6);
        let mut cluster = Cluster::with_plan(plan, Prng::new(1));
        cluster.start_all();
        cluster.run_ms(90_000);
        cluster.outage(20_000);
        cluster.run_ms(600_000);
        assert_eq!((cluster.oracle.violations.first(), cluster.unsettled(120_000)), (None, None));
        let most_reads = cluster.kafka.records.iter().map(|it| it.reads.get()).max();
        assert_eq!(most_reads, Some(1), "{addressing:?}, {symbols} symbols");
    }
}

#[test]
fn a_gap_that_a_former_owner_records_late_is_filled_too() {
    let mut cluster = cluster(Addressing::Period);
    cluster.start_all();
    cluster.run_ms(30_000);
    cluster.outage(1_000);
    cluster.kill_owner();
    cluster.run_ms(300_000);
    assert_eq!(open_gaps(&cluster), [""; 0]);

    // The former owner wakes up. It adds a gap of its own, and replaces the record of one that has been filled since.
    let history = history_of(&cluster.kafka.checkpoints);
    let (filled, _) = history.gaps().next().expect("the outage has left a gap");
    for period in [filled.period(), START_MS + 25_000..START_MS + 46_000] {
        let gap = GapRecord {
            after_record: Some((1, 40)),
            ..GapRecord::new(period.start, period.end, GapCause::NotSubscribed)
        };
        let key = format!("gap/{}-{}/not_subscribed", period.start, period.end);
        cluster.kafka.record(vec![HistoryEntry { key, value: Some(HistoryRecord::Gap(Box::new(gap))) }]);
    }
    assert_eq!(open_gaps(&cluster).len(), 2);
    cluster.run_ms(400_000);
    assert_eq!((open_gaps(&cluster).len(), cluster.oracle.violations.first()), (0, None));
}

#[test]
fn an_owner_with_a_wrong_clock_that_dies_at_its_start_hides_no_loss_from_the_fill() {
    for (ahead_ms, distinct) in
        [-60_000, -5_000, 60_000].into_iter().flat_map(|ms| [(ms, Distinct::All), (ms, Distinct::None)])
    {
        let mut cluster = cluster(Addressing::Period);
        (cluster.plan.distinct, cluster.plan.symbols[0].interval_ms) = (distinct, 100);
        cluster.start_all();
        cluster.run_ms(70_000);
        cluster.ahead_ms = [ahead_ms; 2];
        // Its first checkpoint, which would show the wrong clock, is not written.
        cluster.kafka.refuses_checkpoints_until_ms = 90_000;
        cluster.restart_all(10_000);
        cluster.run_ms(800);
        cluster.ahead_ms = [0; 2];
        cluster.restart_all(10_000);
        cluster.run_ms(300_000);
        let found = (cluster.oracle.violations.first(), cluster.unsettled(100_000));
        assert_eq!(found, (None, None), "{ahead_ms} ms ahead, {distinct:?}");
    }
}
