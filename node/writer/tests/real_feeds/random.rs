//! Random faults on random feeds.

use std::{collections::BTreeMap, env};

use crate::{
    contract::Breach,
    draw::seeds,
    faults::{
        Mode, Run,
        Servers::{Breaking, InsideContract, Mixed},
        run,
    },
    oracle::Verdict,
};

/// Seeds beyond the usual range that have exposed a defect.
const SINGLE_REGRESSIONS: &[u64] = &[
    1077, 1146, 1473, 1864, 10645, 10718, 10915, 11040, 11359, 11794, 12002, 12559, 12801, 12997, 13120, 13333, 13508,
    13541, 14407, 14780, 15149, 15300, 16293, 16401, 16449, 16851, 17203, 17480, 18642, 18718, 20094, 20432, 20998,
    21318, 21915, 22131, 22573, 23121, 24877, 25037, 25059, 27051, 104429, 109530, 241130, 295925,
];
const SINGLE_INSIDE_REGRESSIONS: &[u64] =
    &[1002417, 1003265, 1005860, 1008842, 3002299, 3010978, 3021380, 3027427, 5029278];
const ANY_INSIDE_REGRESSIONS: &[u64] = &[4014541];
const ANY_REGRESSIONS: &[u64] =
    &[1269, 2885, 10369, 10941, 11004, 12191, 12198, 12662, 12895, 13279, 15024, 16460, 16925, 17602, 22889, 100916];

/// Runs the seeds and asserts that `holds` for each. Returns the number of runs that are not exact.
fn check(name: &str, run: impl Fn(u64) -> Run, holds: impl Fn(&Verdict) -> bool) -> usize {
    let mut total = Verdict::default();
    let mut faults = 0;
    let mut stalls = 0;
    let mut bad = Vec::new();
    let mut inexact = 0;
    for seed in seeds() {
        let run = run(seed);
        inexact += usize::from(!run.verdict.is_exact());
        faults += run.faults;
        stalls += run.stalls;
        total.lost += run.verdict.lost;
        total.unreported += run.verdict.unreported;
        total.called_complete += run.verdict.called_complete;
        total.duplicated += run.verdict.duplicated;
        total.out_of_order += run.verdict.out_of_order;
        total.gaps += run.verdict.gaps;
        total.wrong_books += run.verdict.wrong_books;
        if !holds(&run.verdict) || run.stalls > 0 && env::var_os("TWINFEED_STALLS").is_some() {
            println!("seed {seed}: {:?} of {:?}", run.verdict, run.feed);
            bad.push(seed);
        }
    }
    let runs = seeds().len() as u64;
    println!(
        "{name}: {runs} runs, {faults} faults, {stalls} never redundant, {} failed, {inexact} not exact; in total {total:?}",
        bad.len()
    );
    assert!(
        bad.is_empty(),
        "repeat one with TWINFEED_SEED={} ./dev cargo test --test real_feeds {name} -- --nocapture",
        bad[0]
    );
    assert!(runs == 1 || faults > 2 * runs && stalls * 50 < runs, "too little happened for the runs to count");
    inexact
}

fn is_reported(verdict: &Verdict) -> bool {
    verdict.unreported == 0 && verdict.called_complete == 0 && verdict.unaccounted == 0
}

#[test]
fn single_faults_inside_the_contract_lose_nothing_and_keep_every_book() {
    let holds = |verdict: &Verdict| is_reported(verdict) && verdict.lost == 0 && verdict.wrong_books == 0;
    let run = |seed| {
        let run = run(seed, Mode::Single, InsideContract, |_| {});
        if holds(&run.verdict) && !run.verdict.is_exact() {
            println!("seed {seed} is not exact: {:?} of {:?}", run.verdict, run.feed);
        }
        run
    };
    let inexact = check("single_faults_inside", run, holds);
    assert!(inexact * 1_000 < seeds().len(), "{inexact} runs have a duplicate, a late message or a needless gap");
}

#[test]
fn any_faults_inside_the_contract_lose_nothing_outside_a_gap() {
    check("any_faults_inside", |seed| run(seed, Mode::Any, InsideContract, |_| {}), is_reported);
}

#[test]
fn a_relay_that_opens_late_hides_no_loss() {
    let run = |seed| run(seed, Mode::Any, InsideContract, |cluster| cluster.dial_interval_us = 300_000 << (seed % 5));
    check("a_relay_that_opens_late", run, is_reported);
}

#[test]
fn single_faults_on_a_redundant_stream_are_exact() {
    check("single_faults_on", |seed| run(seed, Mode::Single, Mixed, |_| {}), Verdict::is_exact);
}

#[test]
fn any_faults_lose_nothing_outside_a_gap() {
    check("any_faults_lose", |seed| run(seed, Mode::Any, Mixed, |_| {}), is_reported);
}

/// Prints the rates of `docs/guarantee.md`. The seed selects the breach and the mode.
#[test]
fn outside_the_contract_most_runs_are_right() {
    let mut table: BTreeMap<(Breach, bool), [usize; 5]> = BTreeMap::new();
    for seed in seeds() {
        let breach = Breach::ALL[seed as usize / 2 % Breach::ALL.len()];
        let mode = if seed % 2 == 0 { Mode::Single } else { Mode::Any };
        let Run { verdict, feed, .. } = run(seed, mode, Breaking(breach), |_| {});
        assert_eq!(verdict.unaccounted, 0, "seed {seed}");
        let is_wrong = !is_reported(&verdict) || mode == Mode::Single && !verdict.is_exact();
        if is_wrong {
            println!("seed {seed}, {breach:?}, {mode:?}: {verdict:?} of {feed:?}");
        }
        let is_spoilt = verdict.duplicated + verdict.out_of_order + verdict.wrong_books > 0;
        let counted = [true, !is_reported(&verdict), is_spoilt, verdict.gaps > 0, is_wrong];
        let row = table.entry((breach, mode == Mode::Any)).or_default();
        row.iter_mut().zip(counted).for_each(|(count, is_counted)| *count += usize::from(is_counted));
    }
    println!("breach, any faults: runs, with an unreported loss, with a duplicate or a wrong order, with a gap, wrong");
    table.iter().for_each(|(key, row)| println!("{key:?}: {row:?}"));
    let [runs, wrong] = [0, 4].map(|column| table.values().map(|row| row[column]).sum::<usize>());
    assert!(runs == 1 || wrong * 10 < runs, "{wrong} of {runs} runs are wrong");
}

#[test]
fn seeds_that_have_exposed_a_defect_pass() {
    let is_inexact = |seed: &&u64| !run(**seed, Mode::Single, Mixed, |_| {}).verdict.is_exact();
    let loses = |seed: &&u64| !is_reported(&run(**seed, Mode::Any, Mixed, |_| {}).verdict);
    let single: Vec<_> = SINGLE_REGRESSIONS.iter().filter(is_inexact).collect();
    let any: Vec<_> = ANY_REGRESSIONS.iter().filter(loses).collect();
    assert!(single.is_empty() && any.is_empty(), "single_faults fails with {single:?}, and any_faults with {any:?}");
    for seed in SINGLE_INSIDE_REGRESSIONS {
        let verdict = run(*seed, Mode::Single, InsideContract, |_| {}).verdict;
        assert!(verdict.is_exact(), "single_faults_inside fails with {seed}: {verdict:?}");
    }
    for seed in ANY_INSIDE_REGRESSIONS {
        let verdict = run(*seed, Mode::Any, InsideContract, |_| {}).verdict;
        assert!(is_reported(&verdict), "any_faults_inside fails with {seed}: {verdict:?}");
    }
}

#[cfg(feature = "faults")]
fn guessing(seed: u64, bug: Option<twinfeed_dedup::LedgerBug>) -> Run {
    run(seed, Mode::Distinct, InsideContract, |cluster| {
        cluster.experiment.guess_seed = Some(seed);
        cluster.experiment.bug = bug;
    })
}

/// The merge holds, discards, aligns, switches and distrusts at random. The ledger alone has to keep the guarantee.
#[cfg(feature = "faults")]
#[test]
fn each_guess_may_be_wrong_without_an_unreported_loss() {
    check("each_guess", |seed| guessing(seed, None), is_reported);
    // In this run, both subscriptions stay distrusted until the feed ends.
    assert!(is_reported(&guessing(6023766, None).verdict));
}

#[cfg(feature = "faults")]
#[test]
fn each_removed_rule_of_the_ledger_is_detected() {
    use crate::{
        cluster::Cluster,
        oracle::judge,
        server::{Feed, Health},
    };
    use twinfeed_dedup::LedgerBug::{
        CompleteBeforeCommit, DiscardKeepsClaim, NoAllowance, NoGaps, OmissionsKeepClaim, RedundantWithoutClaim,
        UndecidedFramesCount,
    };
    let bugs =
        [NoAllowance, UndecidedFramesCount, DiscardKeepsClaim, NoGaps, CompleteBeforeCommit, RedundantWithoutClaim];
    for bug in bugs {
        let is_noticed = |seed: &u64| {
            !is_reported(&guessing(*seed, Some(bug)).verdict) && is_reported(&guessing(*seed, None).verdict)
        };
        let seed = (0..crate::draw::SEEDS).find(is_noticed).unwrap_or_else(|| panic!("{bug:?} went unnoticed"));
        println!("{bug:?}: noticed with seed {seed}");
    }

    // The owner's connection answers pings but delivers nothing, while the standby's is away.
    let unreported = |bug| {
        let mut cluster = Cluster::new(Feed::plain(50.0), 1);
        cluster.experiment.bug = bug;
        cluster.create(0);
        cluster.run_ms(12_000);
        cluster.kill(1);
        cluster.omit(0, Health::Silent);
        cluster.run_ms(25_000);
        cluster.start(1);
        cluster.run_ms(10_000);
        cluster.finish();
        judge(&cluster).unreported
    };
    assert_eq!(unreported(None), 0);
    assert!(unreported(Some(OmissionsKeepClaim)) > 0, "{OmissionsKeepClaim:?} went unnoticed");
}

/// Every rule is needed: without it, a run must break what the two tests above assert, or duplicate far more.
#[cfg(feature = "faults")]
#[test]
fn each_omitted_rule_is_detected() {
    use twinfeed_dedup::MergeBug::{
        NoGaps, NoHolding, NoQuietCut, NoTimeBound, NumberIsIdentity, WholeBuffer, WriteBackwards,
    };
    for bug in [NoTimeBound, WriteBackwards, NoHolding, NoGaps, NoQuietCut, WholeBuffer, NumberIsIdentity] {
        let is_noticed = |seed: &u64| {
            let [with_rule, without] = [None, Some(bug)].map(|bug| {
                [Mode::Single, Mode::Any].map(|mode| run(*seed, mode, Mixed, |cluster| cluster.options.bug = bug))
            });
            let holds =
                |[single, any]: &[Run; 2]| single.verdict.is_exact() && single.stalls == 0 && is_reported(&any.verdict);
            holds(&with_rule)
                && (!holds(&without) || without[1].verdict.duplicated > with_rule[1].verdict.duplicated + 20)
        };
        let seed = (0..crate::draw::SEEDS).find(is_noticed).unwrap_or_else(|| panic!("{bug:?} went unnoticed"));
        println!("{bug:?}: noticed with seed {seed}");
    }
}
