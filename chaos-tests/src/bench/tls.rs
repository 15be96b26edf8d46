//! Cost of encryption and authentication: messages of the usual size with TLS on the nodes' listeners, and then also
//! with TLS and SCRAM to Kafka.

use anyhow::{Context as _, Result};

use super::{
    BUSY_RATE, Loads, TYPICAL_RATE, USUAL_BYTES,
    figure::{cell, digits, share},
    report::latency,
    rig::{BenchCluster, TlsScope},
    table::Table,
};

/// Builds the table, with CPU time and rates relative to `plain`, the plaintext results of the same run.
pub(super) fn table(plain: Option<&Loads>, cores: usize) -> Result<Table> {
    let plain = plain.context("there is no plaintext measurement")?;
    let calm = digits(TYPICAL_RATE as f64);
    let busy = digits(BUSY_RATE as f64);
    let columns = [
        format!("at {calm}/s, latency p50 / p99, ms"),
        "… node CPU, relative to plaintext".to_owned(),
        format!("at {busy}/s, node CPU, likewise"),
        "highest rate, likewise".to_owned(),
    ];
    let mut table = Table::new(&format!("dual, {USUAL_BYTES} B"), columns);
    let mut row = |name: &str, loads: &Loads| {
        let relative = |of: fn(&Loads) -> Option<f64>| cell(share(of(loads), of(plain)));
        let cells = [
            cell(loads.calm.as_ref().and_then(latency)),
            relative(|it| Some(it.calm.as_ref()?.nodes_us?.median)),
            relative(|it| Some(it.busy.as_ref()?.nodes_us?.median)),
            relative(|it| Some(it.highest.as_ref()?.records_per_second)),
        ];
        table.row(name, cells);
    };
    for (name, shield) in
        [("TLS between nodes", TlsScope::Nodes), ("… and to Kafka, with SCRAM", TlsScope::NodesAndKafka)]
    {
        row(name, &Loads::measure(2, USUAL_BYTES, &mut BenchCluster::start(shield)?, cores));
    }
    Ok(table)
}
