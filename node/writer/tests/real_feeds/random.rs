//! Feeds and faults drawn from a seed.

use std::{env, ops::Range};

use twinfeed_dedup::Options;

use crate::{
    cluster::Cluster,
    oracle::{Verdict, judge},
    prng::Prng,
    server::{Content, Feed, Health, Heartbeats},
};

const SEEDS: u64 = 400;

fn seeds() -> Range<u64> {
    let setting = |name| env::var(name).ok().map(|value| value.parse::<u64>().expect("a number"));
    let from = setting("TWINFEED_SEEDS_FROM").unwrap_or(0);
    setting("TWINFEED_SEED").map_or(from..from + setting("TWINFEED_SEEDS").unwrap_or(SEEDS), |seed| seed..seed + 1)
}

fn pick<T: Copy>(prng: &mut Prng, values: &[T]) -> T {
    values[prng.below(values.len())]
}

fn draw_feed(prng: &mut Prng) -> Feed {
    // High rates are rare, because they take most of the time.
    let per_second = match prng.below(400) {
        0 => 10_000.0,
        1..8 => 1_000.0,
        _ => pick(prng, &[1.0 / 30.0, 0.125, 0.5, 1.0, 3.0, 10.0, 20.0, 50.0, 120.0]),
    };
    let content = match prng.below(9) {
        0..3 => Content::Trades { repeats: pick(prng, &[0.0, 0.1, 0.3]) },
        3..6 => Content::Book,
        // A count, with the silence after it, lasts longer than the dedup window.
        8 if prng.chance(0.5) => Content::Recounted { reset_after: pick(prng, &[30, 300]), silence_ms: 15_000 },
        8 => Content::Recounted { reset_after: 30.max((30.0 * per_second) as u64), silence_ms: 0 },
        _ => Content::Numbered {
            reset_after: pick(prng, &[30, 300, 10_000]).max((15.0 * per_second) as u64),
            tickers: prng.chance(0.3),
        },
    };
    // A replay of one count, shortly before the same bytes of the next, cannot be told from a message that is sent again.
    let has_replay = matches!(content, Content::Trades { .. } | Content::Numbered { .. });
    let every_ms = pick(prng, &[1_000, 5_000, 30_000]);
    let latency_ms_max = pick(prng, &[5, 50, 300]);
    Feed {
        content,
        is_irregular: prng.chance(0.7),
        has_welcome: prng.chance(0.5),
        acks: pick(prng, &[0, 1, 4, 12]),
        replay: if has_replay { pick(prng, &[0, 0, 5, 30, 100]) } else { 0 },
        heartbeats: pick(
            prng,
            &[Heartbeats::None, Heartbeats::None, Heartbeats::Unique { every_ms }, Heartbeats::Equal { every_ms }],
        ),
        subscribe_ms: pick(prng, &[1, 20, 300, 2_500]),
        latency_ms: [0; 2].map(|_| 1 + prng.below(latency_ms_max) as u64),
        ..Feed::plain(per_second)
    }
}

/// What a run came to, beside its verdict.
struct Run {
    feed: Feed,
    verdict: Verdict,
    faults: u64,
    /// Times that the stream did not become redundant within 40 live messages or a minute, whichever is later.
    stalls: u64,
}

/// With `is_rough`, faults do not wait for the stream to be redundant, and some hit both subscriptions.
fn run(seed: u64, is_rough: bool, options: &Options) -> Run {
    let mut prng = Prng::new(!seed);
    let feed = draw_feed(&mut prng);
    let mut cluster = Cluster::new(feed.clone(), seed);
    cluster.options = options.clone();
    if cluster.is_verbose {
        println!("{feed:?}");
    }
    let interval_ms = feed.interval_us.div_ceil(1_000);
    cluster.run_ms(prng.below(120) as u64 * interval_ms);
    cluster.create(pick(&mut prng, &[-2_000, -100, -5, 0, 5, 100, 2_000]));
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
    // Only on a steady feed is a silent subscription noticed within a known time.
    let is_steady = interval_us <= 100_000 && !is_irregular && !matches!(content, Content::Recounted { .. });
    match prng.below(if is_rough { 11 } else { 8 }) {
        0..3 => cluster.kill_owner(),
        3 => cluster.fail_over(),
        4 => cluster.restart_standby(),
        5 => cluster.break_relay(),
        6 if !is_rough && is_steady => {
            // A subscription that lacks messages right after it was alone is not trusted for that time either, which is a gap.
            cluster.run_ms(5_000);
            let stuck = Health::Stuck(cluster.server.sent.len().saturating_sub(1));
            // The bytes cannot tell a connection that is stuck on a recurring payload from real repeats.
            let recurs = matches!(content, Content::Trades { repeats } if repeats > 0.0);
            cluster
                .set_health(prng.below(2), if recurs { Health::Silent } else { pick(prng, &[Health::Silent, stuck]) });
            // Until it has been noticed, the stream is redundant only in name.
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
        let run = run(seed, is_rough, &Options::default());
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
    println!("{name}: {runs} runs, {faults} faults, {stalls} never redundant, {} bad; in all {total:?}", bad.len());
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

fn is_reported(verdict: &Verdict) -> bool {
    verdict.unreported == 0 && verdict.unaccounted == 0
}

/// Every rule is needed: without it, a run must break what the two tests above assert, or duplicate far more.
#[cfg(feature = "faults")]
#[test]
fn each_rule_taken_away_is_noticed() {
    use twinfeed_dedup::Bug::{
        NoGaps, NoHolding, NoQuietCut, NoTimeBound, NumberIsIdentity, WholeBuffer, WriteBackwards,
    };
    for bug in [NoTimeBound, WriteBackwards, NoHolding, NoGaps, NoQuietCut, WholeBuffer, NumberIsIdentity] {
        let options = Options { bug: Some(bug), ..Options::default() };
        let is_noticed = |seed: &u64| {
            let [with_rule, without] = [&Options::default(), &options]
                .map(|options| [false, true].map(|is_rough| run(*seed, is_rough, options)));
            let holds = |[single, rough]: &[Run; 2]| {
                single.verdict.is_exact() && single.stalls == 0 && is_reported(&rough.verdict)
            };
            holds(&with_rule)
                && (!holds(&without) || without[1].verdict.duplicated > with_rule[1].verdict.duplicated + 20)
        };
        let seed = (0..SEEDS).find(is_noticed).unwrap_or_else(|| panic!("{bug:?} went unnoticed"));
        println!("{bug:?}: noticed with seed {seed}");
    }
}
