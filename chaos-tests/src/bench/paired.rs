//! `chaos compare`: this build against an older release, on the same broker and under the same loads. The two take turns, and each ratio
//! is taken within a pair, so a machine whose speed drifts affects both alike.

use anyhow::Result;

use super::{
    Loads, USUAL_BYTES,
    figure::{Figure, cell},
    machine::Machine,
    rig::{BenchCluster, TlsScope},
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
    let mut rigs = [BenchCluster::start_binary(OLD_NODE, TlsScope::None)?, BenchCluster::start(TlsScope::None)?];
    let mut measure = |build: usize| Loads::measure(2, USUAL_BYTES, &mut rigs[build], machine.cores);
    // The broker's JVM needs a first load to warm up.
    measure(0);
    let mut measured = Vec::new();
    for first in [0, 1].into_iter().cycle().take(pairs) {
        let mut pair = [measure(first), measure(1 - first)];
        pair.rotate_left(first);
        measured.push(pair);
    }
    let mut table =
        Table::new("", ["older release", "this build", "ratio, above 1 is better", "pairs"].map(Into::into));
    for Row { name, higher_is_better, of } in ROWS {
        let pairs: Vec<(f64, f64)> = measured.iter().filter_map(|[old, new]| of(old).zip(of(new))).collect();
        let median = |of: &dyn Fn(f64, f64) -> f64| cell(Figure::of(pairs.iter().map(|(old, new)| of(*old, *new))));
        let ratio = median(&|old, new| if higher_is_better { new / old } else { old / new });
        table.row(name, [median(&|old, _| old), median(&|_, new| new), ratio, pairs.len().to_string()]);
    }
    println!("{machine}\n\n{table}");
    Ok(())
}
