//! `chaos bench-dataset`: the time and the memory of `twinfeed export --into` for 1,400 symbols, and for ten times as many hours.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context as _, Result, ensure};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde_json::{Value, json};

use super::{export::timed, machine::Machine, table::Table};
use crate::{
    broker::{Broker, BrokerOptions},
    harness::{Origin, SyntheticRecording, binary},
};

const SYMBOLS: usize = 1_400;
const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
const HOURS: u64 = 20;
const MEMORY_BYTES: &str = "1000000000";

/// A control group that limits the memory of its processes, including their page cache.
struct MemoryLimit(PathBuf);

impl MemoryLimit {
    fn new() -> Result<Self> {
        let groups = fs::read_to_string("/proc/self/cgroup")?;
        // Version 2 lets a group with processes have no limited children.
        let own = groups.lines().find_map(|line| line.split_once(":memory:"));
        let (parent, file) = own.map_or(("/sys/fs/cgroup".to_owned(), "memory.max"), |(_, path)| {
            (format!("/sys/fs/cgroup/memory{path}"), "memory.limit_in_bytes")
        });
        let group = Self(Path::new(&parent).join(format!("twinfeed-bench-{}", std::process::id())));
        fs::create_dir(&group.0)
            .and_then(|()| fs::write(group.0.join(file), MEMORY_BYTES))
            .context("cannot make a control group")?;
        Ok(group)
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

/// Measures and prints the figures.
pub fn run(rows: u64) -> Result<()> {
    println!("{}", Machine::inspect()?);
    let broker = Broker::start_with(&BrokerOptions { long_lived: true, ..BrokerOptions::default() }, "", None)?;
    let (limit, directory, program) = (MemoryLimit::new()?, tempfile::tempdir()?, binary("twinfeed")?);
    let now_ms = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
    let from_ms = now_ms - now_ms % DAY_MS - 2 * DAY_MS;
    let columns = ["rows", "seconds", "microseconds a row", "share of kcat's rate", "peak memory, MB"];
    let mut table = Table::new("parts", columns.map(str::to_owned));
    let topics = [("small", HOURS / 10, &[1][..]), ("large", HOURS, &[1, 24])];
    for (name, hours, _) in topics {
        record(broker.bootstrap(), name, from_ms, hours, rows / HOURS * hours)?;
    }
    for (name, hours, lengths) in topics {
        let rows = rows / HOURS * hours;
        let kcat =
            format!("kcat -C -e -q -b {} -t {name} -X isolation.level=read_committed >out.txt", broker.bootstrap());
        let (kcat_s, _) = timed(directory.path(), &kcat)?;
        fs::remove_file(directory.path().join("out.txt"))?;
        for every in lengths {
            let to = humantime::format_rfc3339(UNIX_EPOCH + Duration::from_millis(from_ms + hours * HOUR_MS));
            let export = format!(
                "sh -c 'echo $$ >{}/cgroup.procs && exec \"$@\"' - '{}' export {name} --bootstrap {} --to {to} --every {every}h --into data >&2",
                limit.0.display(),
                program.display(),
                broker.bootstrap()
            );
            let (seconds, megabytes) = timed(directory.path(), &export)?;
            eprintln!("{rows} rows in parts of {every}h: {seconds:.1} s, {megabytes:.0} MB; kcat: {kcat_s:.1} s");
            let (parts, found) = count(&directory.path().join("data"))?;
            ensure!(found == rows, "the dataset has {found} of {rows} rows");
            fs::remove_dir_all(directory.path().join("data"))?;
            let figures = [
                (rows as f64, 0),
                (seconds, 1),
                (seconds * 1e6 / rows as f64, 2),
                (kcat_s / seconds, 2),
                (megabytes, 0),
            ];
            table.row(&format!("{parts} of {every}h"), figures.map(|(value, decimals)| format!("{value:.decimals$}")));
        }
    }
    println!("\n{table}");
    Ok(())
}

/// Writes trades in Binance's format. A few symbols have most of them.
fn record(bootstrap: &str, name: &str, from_ms: u64, hours: u64, rows: u64) -> Result<()> {
    let symbols = Vec::from_iter((0..SYMBOLS).map(|number| format!("C{number:04}USDT")));
    let description = json!({"symbols": symbols, "symbol_fields": ["/s"], "time_fields": ["/E"], "number_field": "/t",
        "channel_fields": ["/s"], "counts_by_one": true});
    let mut recording = SyntheticRecording::create(bootstrap, name, name, from_ms, description)?;
    let (mut random, mut ids) = (StdRng::seed_from_u64(1), vec![0_u64; SYMBOLS]);
    for row in 0..rows {
        let drawn: u64 = random.random();
        let index = (drawn % SYMBOLS as u64 * (drawn >> 20 & 0x3ff) / 0x3ff) as usize;
        ids[index] += 1;
        let (symbol, id, at_ms) = (&symbols[index], ids[index], from_ms + row * hours * HOUR_MS / rows);
        let (cents, amount) = (drawn >> 32 & 63, drawn >> 44);
        let payload = format!(
            r#"{{"e":"trade","E":{at_ms},"s":"{symbol}","t":{id},"p":"612.{cents}000000","q":"0.{amount}00","T":{at_ms},"m":true,"M":true}}"#
        );
        recording.add(Origin::Live, symbol, &payload, at_ms * 1_000 + 2_000)?;
    }
    recording.checkpoint(from_ms + 2 * DAY_MS, true)
}

/// Returns the number of parts below a directory, and their rows.
fn count(directory: &Path) -> Result<(u64, u64)> {
    fs::read_dir(directory)?.try_fold((0, 0), |(parts, rows), entry| {
        let path = entry?.path();
        let own = if path.is_dir() {
            count(&path)?
        } else if path.to_string_lossy().ends_with(".manifest.json") {
            (1, serde_json::from_slice::<Value>(&fs::read(path)?)?["rows"]["total"].as_u64().unwrap_or(0))
        } else {
            (0, 0)
        };
        Ok((parts + own.0, rows + own.1))
    })
}
