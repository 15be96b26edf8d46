//! The delivery guarantee against a hostile Kafka: zombies, late and duplicated requests, commits with unknown outcomes,
//! and a leader that is wrong. Includes shared topics, subscriptions that end permanently, and slow channels.
//!
//! `TWINFEED_SEEDS` sets the number of seeds (default 600; the slow profile is 100,000) and `TWINFEED_SEEDS_FROM` the
//! first. `TWINFEED_SEED` runs one seed and prints its trace. A failure names its seed and the command that repeats it.

#[path = "../../../dedup/tests/simulation/agenda.rs"]
mod agenda;
#[path = "../../../dedup/tests/simulation/feed.rs"]
mod feed;
mod fencing;
#[path = "../../../dedup/tests/simulation/prng.rs"]
mod prng;

use std::{env, ops::Range};

use fencing::{Bug, Verdict, run, run_in_pairs};

const SEEDS: u64 = 600;
/// Seeds within which each seeded bug must show.
const SEEDS_PER_BUG: u64 = 4_000;

fn setting(name: &str) -> Option<u64> {
    env::var(name).ok().map(|value| value.parse().unwrap_or_else(|_| panic!("{name}={value} is not a number")))
}

/// Returns the seeds to run: those set in the environment, or else `usual` seeds.
fn seeds(usual: u64) -> Range<u64> {
    if let Some(seed) = setting("TWINFEED_SEED") {
        return seed..seed + 1;
    }
    let from = setting("TWINFEED_SEEDS_FROM").unwrap_or(0);
    from..from + setting("TWINFEED_SEEDS").unwrap_or(usual)
}

/// Totals over several runs.
#[derive(Debug, Default)]
struct Total {
    runs: u64,
    streams: u64,
    restless: u64,
    given_up: u64,
    judged_in_full: u64,
    /// Seeds of single-fault runs that reported a possible loss.
    smooth_but_reported: Vec<u64>,
    records: u64,
    faults: u64,
    takeovers: u64,
    recoveries: u64,
    fenced: u64,
    refused: u64,
    silence_us_max: u64,
    bad: Vec<(u64, Vec<String>)>,
}

impl Total {
    fn add(&mut self, seed: u64, verdict: Verdict) {
        self.runs += 1;
        self.streams += verdict.streams;
        self.restless += verdict.restless;
        self.given_up += verdict.given_up;
        self.judged_in_full += u64::from(!verdict.is_reported);
        self.smooth_but_reported.extend((verdict.is_reported && !verdict.is_rough).then_some(seed));
        self.records += verdict.records;
        self.faults += u64::from(verdict.faults);
        self.takeovers += u64::from(verdict.takeovers);
        self.recoveries += u64::from(verdict.recoveries);
        self.fenced += u64::from(verdict.fenced);
        self.refused += verdict.refused;
        self.silence_us_max = self.silence_us_max.max(verdict.silence_us_max);
        if !verdict.violations.is_empty() {
            self.bad.push((seed, verdict.violations));
        }
    }
}

#[test]
fn no_fault_loses_repeats_or_disorders_anything() {
    let single = setting("TWINFEED_SEED");
    let mut total = Total::default();
    for seed in seeds(SEEDS) {
        total.add(seed, run(Bug::None, seed, single.is_some()));
    }
    let Total { runs, streams, restless, given_up, judged_in_full, smooth_but_reported, .. } = total;
    let Total { records, faults, takeovers, recoveries, fenced, refused, silence_us_max, bad, .. } = total;
    println!(
        "{runs} runs of {streams} streams, {restless} of them joined or left, {given_up} had a subscription that gave up ({judged_in_full} judged in full, \
         {} single-fault ones reported a possible loss): {records} records, {faults} faults, {takeovers} takeovers, \
         {recoveries} recoveries, {fenced} fenced, {refused} streams refused, others silent for {} ms at most; {} failed",
        smooth_but_reported.len(),
        silence_us_max / 1_000,
        bad.len()
    );
    if let Some((seed, violations)) = bad.first() {
        for (seed, violations) in bad.iter().take(20) {
            println!("    seed {seed}: {}", violations.join("; "));
        }
        panic!(
            "{} of {runs} runs failed, first seed {seed}: {}; repeat it with TWINFEED_SEED={seed} cargo test -p \
             twinfeed-writer --test fencing_simulation no_fault -- --nocapture",
            bad.len(),
            violations.join("; ")
        );
    }
    if single.is_none() {
        assert!(
            smooth_but_reported.is_empty(),
            "a single fault was reported as a possible loss: {smooth_but_reported:?}"
        );
        assert!(judged_in_full * 2 > runs, "too many runs reported a possible loss and were not fully checked");
        assert!(takeovers + recoveries > runs / 2, "too little happened for the runs to count");
        assert!(
            streams > runs * 3 / 2 && given_up > runs / 20,
            "too few streams shared a topic, or had a subscription give up"
        );
    }
}

/// With a third subscription, no two nodes that crash or freeze, in sequence or at once, cause a loss or duplicate.
/// Reports do not excuse one.
#[test]
fn no_two_faults_cost_a_stream_with_three_subscriptions_anything() {
    let single = setting("TWINFEED_SEED");
    let mut total = Total::default();
    for seed in seeds(SEEDS / 3) {
        total.add(seed, run_in_pairs(Bug::None, seed, single.is_some()));
    }
    let Total { runs, streams, records, faults, takeovers, bad, .. } = total;
    println!(
        "{runs} runs of {streams} streams: {records} records, {faults} faults, {takeovers} takeovers; {} failed",
        bad.len()
    );
    for (seed, violations) in bad.iter().take(20) {
        println!("    seed {seed}: {}", violations.join("; "));
    }
    assert!(bad.is_empty(), "{} of {runs} runs failed, see above: repeat one with TWINFEED_SEED", bad.len());
    assert!(single.is_some() || faults > 2 * runs && takeovers > runs, "too little happened for the runs to count");
}

/// Every rule is needed: without it the simulation must find a violation.
#[test]
fn each_omitted_rule_is_detected() {
    for bug in [
        Bug::NoFencing,
        Bug::CheckBeforeInit,
        Bug::PrefixAcks,
        Bug::ReleaseBeforeCommit,
        Bug::UnknownIsSuccess,
        Bug::RetryWithoutTail,
        Bug::NoTailAtTakeover,
        Bug::TailFromLastAck,
        Bug::SelfPromotion,
        Bug::NoRecycle,
        Bug::LateStamps,
        Bug::OldNumbers,
        Bug::AckBeforeMarker,
        Bug::NoLookBefore,
        Bug::MixedStreams,
        Bug::TailEndsEarly,
        Bug::GiveUpEndsStream,
        Bug::OldEpochAgain,
        Bug::FullInboxDrops,
        Bug::AllWaitForOne,
        Bug::NobodyAtFault,
        Bug::UnknownIsUndone,
        Bug::BlindLooks,
        Bug::DigestsForContent,
        Bug::NeverClears,
        Bug::MarksMatter,
        Bug::PlaceEndsEarly,
        Bug::TrailsAhead,
        Bug::StandbyFirst,
    ] {
        let run = if bug.is_about_reserves() { run_in_pairs } else { run };
        let found = (0..SEEDS_PER_BUG).find_map(|seed| {
            let violations = run(bug, seed, false).violations;
            (!violations.is_empty()).then_some((seed, violations))
        });
        let Some((seed, violations)) = found else { panic!("{bug:?} went unnoticed for {SEEDS_PER_BUG} seeds") };
        println!("{bug:?}: seed {seed}: {}", violations.join("; ").chars().take(140).collect::<String>());
    }
}
