//! CPU saved by committing less often: messages of the usual size, with `twinfeed.commit.interval.ms` set.

use anyhow::Result;

use super::{
    BUSY_RATE, CALM_SECONDS, TYPICAL_RATE, USUAL_BYTES,
    figure::{cell, digits},
    report::latency,
    rig::{BenchCluster, Load},
    table::Table,
};

const INTERVALS_MS: [u64; 2] = [20, 100];

pub(super) fn table(cluster: &mut BenchCluster) -> Result<Table> {
    let of = |rate| {
        [format!("at {}/s, latency p50 / p99, ms", digits(rate as f64)), "… node CPU, µs per message".to_owned()]
    };
    let mut table = Table::new(&format!("dual, {USUAL_BYTES} B"), [TYPICAL_RATE, BUSY_RATE].into_iter().flat_map(of));
    for ms in INTERVALS_MS {
        let mut cells = Vec::new();
        for rate in [TYPICAL_RATE, BUSY_RATE] {
            let load = Load {
                lines: 2,
                size_bytes: USUAL_BYTES,
                rate,
                seconds: CALM_SECONDS,
                keys: &[("twinfeed.commit.interval.ms", ms)],
            };
            let kept = Some(cluster.run_load(&load)?).filter(|carried| carried.fell_behind.is_none());
            cells.extend([cell(kept.as_ref().and_then(latency)), cell(kept.and_then(|kept| kept.nodes_us))]);
        }
        table.row(&format!("commit every {ms} ms"), cells);
    }
    Ok(table)
}
