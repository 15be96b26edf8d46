//! `chaos bench-export`: the rate, the memory and the file size of `twinfeed export` for a market and for one with ten times the
//! records, beside `kcat` and `gzip` on the same topics.

use std::{
    fs,
    path::Path,
    process::Command,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{
    ROUNDS,
    figure::{Figure, cell},
    machine::Machine,
    rig::{BenchCluster, TlsScope},
    table::Table,
};
use crate::harness::{Process, binary, http, sleep_for, wait_for};

const FORMATS: [&str; 3] = ["parquet", "jsonl.zst", "jsonl"];
const TIMEOUT: Duration = Duration::from_secs(1_800);
const POLL: Duration = Duration::from_millis(10);

/// Measures and prints the figures.
pub fn run(records: u64) -> Result<()> {
    println!("{}", Machine::inspect()?);
    let rig = BenchCluster::start(TlsScope::None)?;
    let mut records = records;
    for name in ["export-small", "export-large"] {
        let name = format!("{name}-{}", std::process::id());
        let end = record(&rig, &name, records)?;
        let (rows, table) = measure(&rig, &name, &end)?;
        println!("\n{table}");
        // The venue goes on for a moment after the wanted number.
        records = 10 * rows;
    }
    Ok(())
}

/// Records the test venue until the topic has this many records. Returns a time after the last one, up to which it is complete.
fn record(rig: &BenchCluster, name: &str, records: u64) -> Result<String> {
    let cluster = rig.cluster();
    let mut command = Command::new(binary("twinfeed")?);
    command.args(["feed", "market", "--symbols", "200", "--interval-ms", "5"]);
    let mut venue = Process::start(name, cluster.dir(), &mut command)?;
    let address = venue.stdout_line("listening")?;
    let (_, recipe) = cluster.wsctl("n1", None, "recipe show test-market")?;
    let definition = recipe.replace("127.0.0.1:9002", &address).replace("=market\n", &format!("={name}\n"));
    // With an idle timeout, the time around the venue's last message would stay unknown, because the venue could be frozen.
    let lines = definition.lines().filter(|line| !line.starts_with("twinfeed.websocket.idle.timeout.ms="));
    let lines: Vec<_> = lines.chain(["twinfeed.redundancy=single"]).collect();
    fs::write(cluster.dir().join("market.properties"), lines.join("\n"))?;
    let (code, printed) = cluster.wsctl("n1", None, "apply -f market.properties")?;
    ensure!(code == 0, "{printed}");
    wait_for("the records", TIMEOUT, || {
        sleep_for(20 * POLL);
        cluster.admin.connector(&format!("{name}-1")).ok()?.status.filter(|it| it.records_committed >= records)
    })?;
    let end = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
    http::send(&address, &http::Request { method: "POST", ..http::Request::get("/finish") })?;
    // This run waits for the evidence, and warms the broker.
    timed(cluster.dir(), &export_command(rig, name, &end, FORMATS[0])?)?;
    cluster.wsctl("n1", None, &format!("connector pause {name}-1 --yes"))?;
    Ok(end)
}

fn export_command(rig: &BenchCluster, name: &str, end: &str, format: &str) -> Result<String> {
    let program = binary("twinfeed")?;
    Ok(format!(
        "'{}' export {name} --bootstrap {} --to {end} --force -o out.{format} >&2",
        program.display(),
        rig.bootstrap()
    ))
}

/// Returns the number of rows, and the figures.
fn measure(rig: &BenchCluster, name: &str, end: &str) -> Result<(u64, Table)> {
    let directory = rig.cluster().dir();
    // By default it pauses for a second whenever its queue is full, and for half a second at the end.
    let unhindered = "-X queued.min.messages=10000000 -X queued.max.messages.kbytes=2000000 -X fetch.wait.max.ms=10";
    let kcat = format!("kcat -C -e -q -b {} -t {name} -X isolation.level=read_committed", rig.bootstrap());
    let mut commands = vec![
        ("kcat".to_owned(), "txt", format!("{kcat} >out.txt")),
        ("kcat with an unlimited queue".to_owned(), "txt", format!("{kcat} {unhindered} >out.txt")),
    ];
    for format in FORMATS {
        commands.push((format!("export to .{format}"), format, export_command(rig, name, end, format)?));
    }
    let round = |_| commands.iter().map(|(.., command)| timed(directory, command)).collect();
    let rounds: Vec<Vec<(f64, f64)>> = (0..ROUNDS).map(round).collect::<Result<_>>()?;
    timed(directory, "gzip --keep --force out.txt")?;
    let bytes = |format: &str| anyhow::Ok(fs::metadata(directory.join(format!("out.{format}")))?.len() as f64);
    let manifest: Value = serde_json::from_slice(&fs::read(directory.join("out.parquet.manifest.json"))?)?;
    let columns = ["seconds", "share of kcat's rate", "peak memory, MB", "size over gzipped payloads"];
    let rows = manifest["rows"]["total"].as_u64().context("the manifest has no count")?;
    let mut table = Table::new(&format!("{rows} rows"), columns.map(str::to_owned));
    for (index, (title, format, _)) in commands.iter().enumerate() {
        let cells = [
            cell(Figure::of(rounds.iter().map(|round| round[index].0))),
            cell(Figure::of(rounds.iter().map(|round| round[0].0 / round[index].0))),
            cell(Figure::of(rounds.iter().map(|round| round[index].1))),
            format!("{:.2}", bytes(format)? / bytes("txt.gz")?),
        ];
        table.row(title, cells);
    }
    Ok((rows, table))
}

/// Runs a shell command, which must succeed. Returns its seconds and its peak memory in megabytes.
pub(super) fn timed(directory: &Path, command: &str) -> Result<(f64, f64)> {
    let began = Instant::now();
    let mut shell = Command::new("sh");
    let mut process =
        Process::start("timed", directory, shell.current_dir(directory).args(["-c", &format!("exec {command}")]))?;
    let mut peak_kib = None;
    while process.ended().is_none() {
        let status = fs::read_to_string(format!("/proc/{}/status", process.pid())).unwrap_or_default();
        let kib = |line: &str| line.strip_prefix("VmHWM:")?.trim_end_matches("kB").trim().parse::<u32>().ok();
        peak_kib = peak_kib.max(status.lines().find_map(kib));
        sleep_for(POLL);
    }
    ensure!(process.wait(POLL)? == 0, "{command}: {}", process.log_tail());
    Ok((began.elapsed().as_secs_f64(), f64::from(peak_kib.context("no sample of the memory")?) * 1.024e-3))
}
