//! `chaos compare`: this build against an older release, on the same broker and under the same loads. The two take turns, and each ratio
//! is taken within a pair, so a machine whose speed drifts affects both alike.

use anyhow::Result;

use super::{
    CALM_SECONDS, Loads, ROUNDS, TYPICAL_RATE, USUAL_BYTES,
    figure::{Figure, cell},
    machine::Machine,
    peers::{Sample, slow},
    rig::{BenchCluster, Load, TlsScope},
    table::Table,
};
use crate::harness::OLD_NODE;

/// One row of the comparison.
struct Row {
    name: &'static str,
    higher_is_better: bool,
    of: fn(&Loads) -> Option<f64>,
}

const fn cost(name: &'static str, of: fn(&Loads) -> Option<f64>) -> Row {
    Row { name, higher_is_better: false, of }
}

const ROWS: [Row; 7] = [
    cost("5,000/s: latency p50, ms", |loads| loads.calm.as_ref()?.latency_p50_ms),
    cost("5,000/s: latency p99, ms", |loads| loads.calm.as_ref()?.latency_p99_ms),
    cost("5,000/s: node CPU, µs per message", |loads| Some(loads.calm.as_ref()?.nodes_us?.median)),
    cost("80,000/s: latency p50, ms", |loads| loads.busy.as_ref()?.latency_p50_ms),
    cost("80,000/s: latency p99, ms", |loads| loads.busy.as_ref()?.latency_p99_ms),
    cost("80,000/s: node CPU, µs per message", |loads| Some(loads.busy.as_ref()?.nodes_us?.median)),
    Row {
        name: "highest rate, messages per second",
        higher_is_better: true,
        of: |loads| Some(loads.highest.as_ref()?.records_per_second),
    },
];

/// Measures a dual connector on both builds `pairs` times, and prints the medians.
pub fn run(pairs: usize) -> Result<()> {
    let machine = Machine::inspect()?;
    let mut rigs = both_builds()?;
    let mut measure = |build: usize| Loads::measure(2, USUAL_BYTES, &mut rigs[build], machine.cores);
    // The broker's JVM needs a first load to warm up.
    measure(0);
    let mut measured = Vec::new();
    for first in [0, 1].into_iter().cycle().take(pairs) {
        let mut pair = [measure(first), measure(1 - first)];
        pair.rotate_left(first);
        measured.push(pair);
    }
    let mut table = empty_table();
    for Row { name, higher_is_better, of } in ROWS {
        add_row(&mut table, name, higher_is_better, measured.iter().map(|[old, new]| of(old).zip(of(new))));
    }

    println!("{machine}\n\n{table}");
    Ok(())
}

/// Measures a stream that commits every 100 ms on both builds `pairs` times, and prints the medians.
#[doc(hidden)]
pub fn run_rare_commits(pairs: usize) -> Result<()> {
    const KEYS: [(&str, u64); 2] = [("twinfeed.commit.interval.ms", 100), ("twinfeed.websocket.read.interval.ms", 50)];
    let machine = Machine::inspect()?;
    let mut rigs = both_builds()?;
    let mut cpu_us = |(build, keys): (usize, &'static [_])| {
        let load = Load { lines: 2, size_bytes: USUAL_BYTES, rate: TYPICAL_RATE, seconds: CALM_SECONDS, keys };
        let result = super::report_progress("rare commits", rigs[build].run_load(&load))?;
        Some(result.nodes_us.filter(|_| result.fell_behind.is_none())?.median)
    };
    let rounds =
        Vec::from_iter((0..pairs).map(|_| [(0, &KEYS[..1]), (1, &KEYS[..1]), (1, &KEYS[..])].map(&mut cpu_us)));
    let mut table = empty_table();
    for (name, index) in [("5,000/s: node CPU, µs per message", 1), ("… if this build reads every 50 ms", 2)] {
        add_row(&mut table, name, false, rounds.iter().map(|round| round[0].zip(round[index])));
    }
    println!("{machine}\n\n{table}");
    Ok(())
}

/// Measures idle nodes and many slow streams on both builds, and prints the medians.
pub fn run_slow_streams() -> Result<()> {
    let machine = Machine::inspect()?;
    let mut table = empty_table();
    add_slow_rows(&mut table, &both_builds()?);
    println!("{machine}\n\n{table}");
    Ok(())
}

fn both_builds() -> Result<[BenchCluster; 2]> {
    Ok([BenchCluster::start_binary(OLD_NODE, TlsScope::None)?, BenchCluster::start(TlsScope::None)?])
}

fn empty_table() -> Table {
    Table::new("", ["older release", "this build", "ratio, above 1 is better", "pairs"].map(Into::into))
}

fn add_slow_rows(table: &mut Table, rigs: &[BenchCluster; 2]) {
    let idle = (0..ROUNDS).map(|_| slow::idle_percent(rigs[0].cluster()).zip(slow::idle_percent(rigs[1].cluster())));
    add_row(table, "no connector: % of one core", false, idle);
    let builds = [("older release", &rigs[0]), ("this build", &rigs[1])];
    let mut add_samples = |name: &str, [old, new]: &[Vec<Option<Sample>>; 2], of: fn(Sample) -> Option<f64>| {
        add_row(table, name, false, old.iter().zip(new).map(|(old, new)| old.and_then(of).zip(new.and_then(of))));
    };
    let [[old_early, old], [new_early, new]] =
        builds.map(|(name, rig)| slow::topic_each(name, rig.cluster(), rig.bootstrap(), ROUNDS));
    let samples = [old, new];
    add_samples(&format!("{} topics at {}/s: cores", slow::STREAMS, slow::RATE), &samples, |it| Some(it.cores));
    add_samples("… in the first minute", &[old_early, new_early], |it| Some(it.cores));
    add_samples("… latency p99, ms", &samples, |it| Some(it.reception?.p99_ms));
    let samples = builds.map(|(name, rig)| slow::shared_topics(name, rig.cluster(), rig.bootstrap(), ROUNDS));
    let name =
        format!("{} streams at {}/s, {} topics: cores", slow::MANY_STREAMS, slow::RATE, slow::MANY_STREAMS_TOPICS);
    add_samples(&name, &samples, |it| Some(it.cores));
}

/// Adds the row for these pairs of an older and a newer figure. A pair is missing if either build failed.
fn add_row(table: &mut Table, name: &str, higher_is_better: bool, pairs: impl Iterator<Item = Option<(f64, f64)>>) {
    let pairs: Vec<(f64, f64)> = pairs.flatten().collect();
    let median = |of: &dyn Fn(f64, f64) -> f64| cell(Figure::of(pairs.iter().map(|(old, new)| of(*old, *new))));
    let ratio = median(&|old, new| if higher_is_better { new / old } else { old / new });
    table.row(name, [median(&|old, _| old), median(&|_, new| new), ratio, pairs.len().to_string()]);
}
