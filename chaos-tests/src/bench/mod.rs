//! `chaos bench`: measures the machine's baseline and Twinfeed in one run, so that their ratios are meaningful.
//!
//! `peers` compares the product with a bare librdkafka loop and Kafka Connect. `frames`, `merging`, `writer_logic` and
//! `baseline` measure components in isolation, and `rig` the product by message size. The figures are printed but not checked
//! against bounds, because those would depend on the machine.

mod baseline;
#[doc(hidden)]
pub mod broker;
mod capture;
mod cpu;
pub mod databases;
#[doc(hidden)]
pub mod dataset;
#[doc(hidden)]
pub mod export;
mod features;
mod feed;
mod figure;
mod frames;
mod intervals;
mod machine;
#[doc(hidden)]
pub mod market;
mod merging;
mod page;
pub mod paired;
mod peers;
mod report;
mod rig;
mod search;
mod stamp;
#[doc(hidden)]
pub mod storage;
mod table;
mod tls;
mod topics;
mod writer_logic;

use std::time::{Duration, Instant};

use anyhow::Result;

pub use self::peers::Part;
#[doc(hidden)]
pub use self::peers::coverage::run as run_coverage;
use self::{
    baseline::BaselineThroughput,
    figure::Figure,
    frames::FrameReadCost,
    machine::Machine,
    rig::{BenchCluster, Load, LoadResult, TlsScope},
    writer_logic::WriterLogicCost,
};

/// Messages per second of a typical feed, and of one that keeps a machine busy.
const TYPICAL_RATE: u64 = 5_000;
const BUSY_RATE: u64 = 80_000;
/// Size of a typical message.
const USUAL_BYTES: usize = 200;
const CALM_SECONDS: usize = 5;
const BUSY_SECONDS: usize = 3;
const TRY_SECONDS: usize = 2;
/// Maximum number of attempts to find the highest rate. Each takes about five seconds.
const TRIES_MAX: usize = 5;
/// First rate to try, as a fraction of the rate extrapolated from the busy load. Larger batches cost less per message,
/// a saturated machine more.
const FIRST_TRY: f64 = 0.9;
/// Commit interval of the baseline producer if Twinfeed's could not be measured.
const COMMIT_EVERY: Duration = Duration::from_millis(10);

/// All measurements for one message size; `None` where a measurement failed.
struct Column {
    size_bytes: usize,
    reading: Option<FrameReadCost>,
    merging: Option<Figure>,
    deciding: Option<WriterLogicCost>,
    idempotent: Option<BaselineThroughput>,
    transactional: Option<BaselineThroughput>,
    dual: Loads,
    single: Loads,
}

/// Results of one connector under each load.
struct Loads {
    calm: Option<LoadResult>,
    busy: Option<LoadResult>,
    /// Result at the highest sustained rate.
    highest: Option<LoadResult>,
}

/// Number of rounds of the comparison with peers.
pub const ROUNDS: usize = 5;

/// Prints only these parts.
pub fn run_parts(parts: &[Part], rounds: usize) -> Result<()> {
    let machine = Machine::inspect()?;
    println!("{machine}\n");
    if parts.contains(&Part::Transforms) {
        println!("{}", features::table()?);
    }
    if parts != [Part::Transforms] {
        println!("{}", peers::compare(parts, rounds)?.0);
    }
    Ok(())
}

/// Compares with peers, measures each message size, and prints the tables. With `write`, also puts them into
/// docs/contributing/benchmarks.md.
pub fn run(sizes_bytes: &[usize], write: bool) -> Result<()> {
    let began = Instant::now();
    let machine = Machine::inspect()?;
    eprintln!("{machine}");
    let (peers, chart) = peers::compare(clap::ValueEnum::value_variants(), ROUNDS)?;
    eprintln!("{peers}");
    let mut rig = BenchCluster::start(TlsScope::None)?;

    let columns: Vec<Column> = sizes_bytes.iter().map(|size| Column::measure(*size, &mut rig, machine.cores)).collect();
    let intervals = report_progress("intervals", intervals::table(&mut rig));
    drop(rig);
    let plain = columns.iter().find(|column| column.size_bytes == USUAL_BYTES).map(|column| &column.dual);
    let further = [
        ("Longer commit intervals", intervals),
        ("Fingerprint modes and transforms", report_progress("fingerprints and transforms", features::table())),
        ("TLS and authentication", report_progress("TLS", tls::table(plain, machine.cores))),
    ];
    let details = report::sheet(&further, &columns);
    let figures = format!("`just bench`, {machine}\n\n### Compared with peers\n\n{peers}{details}");
    println!("\n{figures}");
    eprintln!("took {} s", began.elapsed().as_secs());
    if write { page::write(&figures, &chart) } else { Ok(()) }
}

impl Column {
    fn measure(size_bytes: usize, cluster: &mut BenchCluster, cores: usize) -> Self {
        let reading = report_progress(&format!("{size_bytes} B, reading frames"), frames::read(size_bytes));
        let merging = report_progress(&format!("{size_bytes} B, merging"), merging::merge(size_bytes)).flatten();
        let deciding = report_progress(&format!("{size_bytes} B, writer logic"), writer_logic::measure(2, size_bytes));
        let [dual, single] = [2, 1].map(|lines| Loads::measure(lines, size_bytes, cluster, cores));
        let every = dual.highest.as_ref().map_or(COMMIT_EVERY, |carried| {
            Duration::from_secs_f64(1.0 / carried.transactions_per_second.clamp(1.0, 1_000.0))
        });
        let mut produce = |what: &str, every| {
            let produced = cluster.with_topic(|kafka, topic| baseline::produce(kafka, topic, size_bytes, every));
            report_progress(&format!("{size_bytes} B, {what}"), produced)
        };
        let idempotent = produce("librdkafka", None);
        let transactional = produce(&format!("librdkafka, a transaction every {every:.1?}"), Some(every));
        Self { size_bytes, reading, merging, deciding, idempotent, transactional, dual, single }
    }
}

impl Loads {
    fn measure(lines: usize, size_bytes: usize, cluster: &mut BenchCluster, cores: usize) -> Self {
        let mut carry = |rate, seconds| {
            let carried = cluster.run_load(&Load { lines, size_bytes, rate, seconds, keys: &[] });
            let carried = report_progress(&format!("{size_bytes} B, {lines} subscriptions, {rate}/s"), carried)?;
            if let Some(why) = &carried.fell_behind {
                eprintln!("  not sustained: {why}");
            }
            carried.fell_behind.is_none().then_some(carried)
        };
        let calm = carry(TYPICAL_RATE, CALM_SECONDS);
        let busy = carry(BUSY_RATE, BUSY_SECONDS);
        let first = match &busy {
            Some(busy) => BUSY_RATE as f64 * FIRST_TRY * cores as f64 / busy.busy_cores,
            None => BUSY_RATE as f64 / 2.0,
        };
        let highest = search::highest(first, TRIES_MAX, |rate| carry(rate, TRY_SECONDS));
        Self { calm, busy, highest }
    }
}

/// Prints progress. A failed measurement leaves a dash in the table and does not stop the others.
fn report_progress<T>(what: &str, outcome: Result<T>) -> Option<T> {
    match &outcome {
        Ok(_) => eprintln!("{what}: measured"),
        Err(error) => eprintln!("{what}: INVALID: {error:#}"),
    }
    outcome.ok()
}
