//! Formats the figures of a run for the terminal and the documentation. Pure.

use std::fmt::Write as _;

use super::{
    BUSY_RATE, Column, Loads, TYPICAL_RATE, USUAL_BYTES,
    figure::{Figure, cell, digits, share},
    rig::{LoadResult, ROLES},
    table::Table,
};

/// Threads that use fewer microseconds per message than this are omitted.
const THREAD_US_MIN: f64 = 0.02;
/// Stands for a figure that the comparison with peers has, so that each load has one figure.
const SEE_PEERS: &str = "first table";

pub(super) fn sheet(further: &[(&str, Option<Table>)], columns: &[Column]) -> String {
    let mut text = format!("\n### Components in isolation\n\n{}", parts(columns));
    let dual = product("dual", 2.0, columns, |column| &column.dual);
    let single = product("single", 1.0, columns, |column| &column.single);
    let _ = write!(text, "\n### End to end\n\n{dual}\n{single}");
    for (title, table) in further.iter().filter_map(|(title, table)| Some((title, table.as_ref()?))) {
        let _ = write!(text, "\n### {title}\n\n{table}");
    }
    if let Some(usual) = columns.iter().find(|column| column.size_bytes == USUAL_BYTES) {
        text.push_str("\n### CPU time by thread\n");
        for (rate, carried) in [(TYPICAL_RATE, &usual.dual.calm), (BUSY_RATE, &usual.dual.busy)] {
            let Some(carried) = carried else { continue };
            let rate = digits(rate as f64);
            let transactions = digits(carried.transactions_per_second);
            let _ = write!(
                text,
                "\nDual, {USUAL_BYTES} B, {rate} messages and {transactions} transactions per second; µs per message:\n\n{}",
                threads(carried)
            );
        }
    }
    text
}

fn sizes(columns: &[Column]) -> impl Iterator<Item = String> {
    columns.iter().map(|column| format!("{} B", digits(column.size_bytes as f64)))
}

fn parts(columns: &[Column]) -> Table {
    let mut table = Table::new("", sizes(columns));
    let mut row = |name: &str, of: &dyn Fn(&Column) -> String| table.row(name, columns.iter().map(of));
    row("one WebSocket, frames read per second", &|c| cell(c.reading.and_then(|r| r.per_second)));
    row("… CPU, µs per frame", &|c| cell(c.reading.and_then(|r| r.cpu_us)));
    row("deduplicating two copies, CPU, µs per message", &|c| cell(c.merging));
    row("owner logic, CPU, µs per message", &|c| cell(c.deciding.and_then(|d| d.owner_us)));
    row("standby logic, CPU, µs per message", &|c| cell(c.deciding.and_then(|d| d.standby_us)));
    row("librdkafka, idempotent, records per second", &|c| cell(c.idempotent.and_then(|p| p.per_second)));
    row("librdkafka, transactional, records per second", &|c| cell(c.transactional.and_then(|p| p.per_second)));
    row("… CPU, µs per record", &|c| cell(c.transactional.and_then(|p| p.cpu_us)));
    table
}

fn product(name: &str, lines: f64, columns: &[Column], loads: fn(&Column) -> &Loads) -> Table {
    let mut table = Table::new(name, sizes(columns));
    let mut row = |name: &str, of: &dyn Fn(&Column, &Loads) -> String| {
        table.row(name, columns.iter().map(|column| of(column, loads(column))));
    };
    let of = |carried: &Option<LoadResult>, us: fn(&LoadResult) -> Option<Figure>| cell(carried.as_ref().and_then(us));
    let unless_compared = |column: &Column, text: String| {
        if lines > 1.0 && column.size_bytes == USUAL_BYTES { SEE_PEERS.to_owned() } else { text }
    };
    let nodes_us =
        |column: &Column, carried: &Option<LoadResult>| unless_compared(column, of(carried, |it| it.nodes_us));
    let calm = digits(TYPICAL_RATE as f64);
    let busy = digits(BUSY_RATE as f64);
    row(&format!("at {calm}/s, latency p50 / p99, ms"), &|_, loads| cell(loads.calm.as_ref().and_then(latency)));
    row("… node CPU, µs per message", &|column, loads| nodes_us(column, &loads.calm));
    row(&format!("at {busy}/s, latency p50 / p99, ms"), &|_, loads| cell(loads.busy.as_ref().and_then(latency)));
    row("… node CPU, µs per message", &|column, loads| nodes_us(column, &loads.busy));
    row("… share needed by sockets and librdkafka", &|column, loads| {
        let nodes = loads.busy.as_ref().and_then(|busy| busy.nodes_us).map(|figure| figure.median);
        cell(share(least_us(column, lines), nodes))
    });
    if lines > 1.0 {
        row("… relay bytes, relative to message bytes", &|_, loads| {
            cell(loads.busy.as_ref().map(|busy| format!("{:.0} %", busy.relayed_share * 100.0)))
        });
    }
    row("… feed CPU, µs per message", &|_, loads| of(&loads.busy, |carried| carried.feed_us));
    row("… broker CPU, µs per message", &|_, loads| of(&loads.busy, |carried| carried.broker_us));
    row("highest sustained rate, messages per second", &|column, loads| {
        unless_compared(column, cell(highest(loads).map(digits)))
    });
    row("… relative to transactional librdkafka", &|column, loads| {
        let plain = column.transactional.and_then(|plain| plain.per_second).map(|figure| figure.median);
        unless_compared(column, cell(share(highest(loads), plain)))
    });
    table
}

fn highest(loads: &Loads) -> Option<f64> {
    loads.highest.as_ref().map(|carried| carried.records_per_second)
}

pub(super) fn latency(carried: &LoadResult) -> Option<String> {
    Some(format!("{} / {}", digits(carried.latency_p50_ms?), digits(carried.latency_p99_ms?)))
}

/// Returns the minimum cost of a message: reading it on every subscription and producing it once.
fn least_us(column: &Column, lines: f64) -> Option<f64> {
    Some(lines * column.reading?.cpu_us?.median + column.transactional?.cpu_us?.median)
}

fn threads(carried: &LoadResult) -> Table {
    let mut table = Table::new("thread", ROLES.map(str::to_owned));
    let mut threads: Vec<(&String, &[f64; ROLES.len()])> = carried.threads_us.iter().collect();
    threads.sort_by(|(_, a), (_, b)| b.iter().sum::<f64>().total_cmp(&a.iter().sum()));
    for (name, us) in threads.into_iter().filter(|(_, us)| us.iter().sum::<f64>() >= THREAD_US_MIN) {
        table.row(&format!("`{name}`"), us.map(|us| format!("{us:.2}")));
    }
    table
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::bench::{baseline::BaselineThroughput, frames::FrameReadCost};

    fn carried(records_per_second: f64) -> LoadResult {
        LoadResult {
            fell_behind: None,
            records_per_second,
            latency_p50_ms: Some(4.25),
            latency_p99_ms: Some(12.0),
            transactions_per_second: 100.0,
            relayed_share: 0.08,
            nodes_us: Figure::of([10.0]),
            feed_us: Figure::of([5.0]),
            broker_us: None,
            busy_cores: 1.5,
            threads_us: BTreeMap::from([("work".to_owned(), [3.0, 1.5, 0.0]), ("idler".to_owned(), [0.001; 3])]),
        }
    }

    fn unmeasured(size_bytes: usize) -> Column {
        let loads = || Loads { calm: None, busy: None, highest: None };
        let reading = None;
        let merging = None;
        let deciding = None;
        let dual = loads();
        let single = loads();
        let idempotent = None;
        let transactional = None;
        Column { size_bytes, reading, merging, deciding, idempotent, transactional, dual, single }
    }

    #[test]
    fn measurements_are_compared_with_the_baseline_and_missing_ones_are_dashes() {
        let mut column = unmeasured(100);
        column.reading = Some(FrameReadCost { per_second: Figure::of([1e6]), cpu_us: Figure::of([0.5]) });
        column.transactional =
            Some(BaselineThroughput { per_second: Figure::of([800_000.0]), cpu_us: Figure::of([1.0]) });
        column.dual = Loads { calm: None, busy: Some(carried(80_000.0)), highest: Some(carried(200_000.0)) };
        let mut usual = unmeasured(200);
        usual.dual = Loads { calm: None, busy: Some(carried(80_000.0)), highest: Some(carried(185_000.0)) };
        let text = sheet(&[], &[column, unmeasured(2_000), usual]);
        // Reads the dual stream's table, which comes first.
        let cells = |name: &str| {
            let line = text.lines().find(|line| line.contains(name)).unwrap_or_else(|| panic!("no {name} in\n{text}"));
            line.split('|').skip(2).map(|cell| cell.trim().to_owned()).take(2).collect::<Vec<_>>()
        };
        assert_eq!(cells("highest sustained rate"), ["200,000", "-"]);
        assert_eq!(cells("… relative to transactional librdkafka"), ["25 %", "-"]);
        assert_eq!(cells("… share needed by sockets"), ["20 %", "-"], "two frames and a record take 2 of 10 µs");
        assert_eq!(cells("at 80,000/s, latency"), ["4.25 / 12.0", "-"]);
        assert_eq!(cells("… relay bytes"), ["8 %", "-"]);
        assert_eq!(cells("… broker CPU"), ["-", "-"]);
        assert_eq!(cells("`work`"), ["3.00", "1.50"]);
        assert!(!text.contains("idler"));
        assert!(text.contains(SEE_PEERS) && !text.contains("185,000"), "the comparison with peers has that load");
    }
}
