//! Random faults on random feeds.

use std::env;

use twinfeed_dedup::MergeOptions;

use crate::{
    cluster::Cluster,
    draw::{create, draw_feed, pick, seeds},
    oracle::{Verdict, judge},
    prng::Prng,
    server::{Content, Feed, Health},
};

/// A run's verdict, feed and counters.
struct Run {
    feed: Feed,
    verdict: Verdict,
    faults: u64,
    /// Times that the stream did not become redundant within 40 live messages or a minute, whichever is later.
    stalls: u64,
}

/// With `is_rough`, faults do not wait for the stream to be redundant, and some hit both subscriptions.
fn run(seed: u64, is_rough: bool, options: &MergeOptions) -> Run {
    let mut prng = Prng::new(!seed);
    let feed = draw_feed(&mut prng);
    let mut cluster = Cluster::new(feed.clone(), seed);
    cluster.options = options.clone();
    let interval_ms = feed.interval_ms();
    create(&mut cluster, &mut prng);
    let (mut faults, mut stalls) = (0, 0);
    for round in 0..3 {
        let waits = round == 0 || !is_rough || prng.chance(0.3);
        if waits && !cluster.await_redundant(60_000.max(40 * interval_ms)) {
            stalls += 1;
            break;
        }
        let pause_ms_max = pick(&mut prng, &[1, 300, 3_000, 3_000, (4_000 * interval_ms).min(15_000) as usize]);
        cluster.run_ms(prng.below(pause_ms_max) as u64);
        if is_rough || cluster.is_redundant() {
            inject(&mut cluster, &mut prng, is_rough);
            faults += 1;
        }
    }
    cluster.run_ms(3_000 + 3 * interval_ms);
    cluster.finish();
    Run { feed, verdict: judge(&cluster), faults, stalls }
}

fn inject(cluster: &mut Cluster, prng: &mut Prng, is_rough: bool) {
    let Feed { content, interval_us, is_irregular, .. } = cluster.server.feed;
    // A silent subscription is detected within a known time only on a steady feed.
    let is_steady = interval_us <= 100_000 && !is_irregular && !matches!(content, Content::Recounted { .. });
    match prng.below(if is_rough { 11 } else { 8 }) {
        0..3 => cluster.kill_owner(),
        3 => cluster.fail_over(),
        4 => cluster.restart_standby(),
        5 => cluster.break_relay(),
        6 if !is_rough && is_steady => {
            // A subscription that misses messages right after it was the only one is distrusted for that time too: a gap.
            cluster.run_ms(5_000);
            let stuck = Health::Stuck(cluster.server.sent.len().saturating_sub(1));
            // By content, a connection that is stuck on a recurring payload is indistinguishable from real repeats.
            let recurs = matches!(content, Content::Trades { repeats } if repeats > 0.0);
            cluster
                .set_health(prng.below(2), if recurs { Health::Silent } else { pick(prng, &[Health::Silent, stuck]) });
            // Until the fault is detected, the stream is only nominally redundant.
            cluster.run_ms(14_000);
        }
        6 | 7 => cluster.disconnect(prng.below(2)),
        8 | 9 => cluster.outage(pick(prng, &[10, 1_000, 5_000, 15_000])),
        _ => {
            if prng.chance(0.3) {
                cluster.log_start = cluster.topic.len();
            }
            cluster.restart_all(pick(prng, &[100, 5_000]));
        }
    }
}

/// Runs the seeds and asserts that `holds` for each.
fn check(name: &str, is_rough: bool, holds: impl Fn(&Verdict) -> bool) {
    let (mut total, mut faults, mut stalls, mut bad) = (Verdict::default(), 0, 0, Vec::new());
    for seed in seeds() {
        let run = run(seed, is_rough, &MergeOptions::default());
        (faults, stalls) = (faults + run.faults, stalls + run.stalls);
        (total.lost, total.unreported) = (total.lost + run.verdict.lost, total.unreported + run.verdict.unreported);
        (total.duplicated, total.gaps) = (total.duplicated + run.verdict.duplicated, total.gaps + run.verdict.gaps);
        (total.out_of_order, total.wrong_books) =
            (total.out_of_order + run.verdict.out_of_order, total.wrong_books + run.verdict.wrong_books);
        if !holds(&run.verdict) || run.stalls > 0 && env::var_os("TWINFEED_STALLS").is_some() {
            println!("seed {seed}: {:?} of {:?}", run.verdict, run.feed);
            bad.push(seed);
        }
    }
    let runs = seeds().count() as u64;
    println!(
        "{name}: {runs} runs, {faults} faults, {stalls} never redundant, {} failed; in total {total:?}",
        bad.len()
    );
    assert!(
        bad.is_empty(),
        "repeat one with TWINFEED_SEED={} cargo test -p twinfeed-writer --test real_feeds {name} -- --nocapture",
        bad[0]
    );
    assert!(runs == 1 || faults > 2 * runs && stalls * 50 < runs, "too little happened for the runs to count");
}

#[test]
fn single_faults_on_a_redundant_stream_are_exact() {
    check("single_faults", false, Verdict::is_exact);
}

#[test]
fn any_faults_lose_nothing_outside_a_gap() {
    check("any_faults", true, is_reported);
}

/// Each of these seeds has shown a defect that the default seeds do not reach.
#[test]
fn seeds_that_found_defects_pass() {
    for seed in [14_566, 15_276, 21_006, 22_308, 32_210, 38_802, 44_283, 116_265, 120_243] {
        assert_eq!(
            run(seed, false, &MergeOptions::default()).verdict,
            Verdict::default(),
            "single_faults, seed {seed}"
        );
    }
    for seed in [10_180, 10_606, 11_312, 13_848, 14_824, 15_695, 20_572, 36_366, 55_895, 62_698, 117_912, 126_888] {
        let verdict = run(seed, true, &MergeOptions::default()).verdict;
        assert!(is_reported(&verdict), "any_faults, seed {seed}: {verdict:?}");
    }
}

fn is_reported(verdict: &Verdict) -> bool {
    verdict.unreported == 0 && verdict.unaccounted == 0
}

/// Every rule is needed: without it, a run must break what the two tests above assert, or duplicate far more.
#[cfg(feature = "faults")]
#[test]
fn each_omitted_rule_is_detected() {
    use twinfeed_dedup::MergeBug::{
        NoGaps, NoHolding, NoQuietCut, NoTimeBound, NumberIsIdentity, WholeBuffer, WriteBackwards,
    };
    for bug in [NoTimeBound, WriteBackwards, NoHolding, NoGaps, NoQuietCut, WholeBuffer, NumberIsIdentity] {
        let options = MergeOptions { bug: Some(bug), ..MergeOptions::default() };
        let is_noticed = |seed: &u64| {
            let [with_rule, without] = [&MergeOptions::default(), &options]
                .map(|options| [false, true].map(|is_rough| run(*seed, is_rough, options)));
            let holds = |[single, rough]: &[Run; 2]| {
                single.verdict.is_exact() && single.stalls == 0 && is_reported(&rough.verdict)
            };
            holds(&with_rule)
                && (!holds(&without) || without[1].verdict.duplicated > with_rule[1].verdict.duplicated + 20)
        };
        let seed = (0..crate::draw::SEEDS).find(is_noticed).unwrap_or_else(|| panic!("{bug:?} went unnoticed"));
        println!("{bug:?}: noticed with seed {seed}");
    }
}
