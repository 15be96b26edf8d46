//! `chaos bench-market`: the cost of recording the trades and books of 1,000 symbols over `wss`, beside that of cryptofeed.

mod messages;
mod venue;

use std::{
    fs,
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use rdkafka::{Offset, consumer::Consumer as _};
use serde_json::{Value, json};

use self::{messages::Market, venue::Venue};
use super::{
    ROUNDS, broker, capture,
    cpu::{self, Threads},
    figure::{Figure, cell, digits},
    machine::Machine,
    report_progress,
    rig::KEPT_MIN,
    storage::Stored,
    table::Table,
    topics::Topics,
};
use crate::{
    cache,
    harness::{Cluster, ClusterOptions, Process, reader, sleep_for, wait_for},
};

const RATE: u64 = 20_000;
const SAMPLE_TIME: Duration = Duration::from_secs(3);
const START_MAX: Duration = Duration::from_secs(180);
const PACKAGES: [&str; 2] = ["cryptofeed==3.0.1", "aiokafka[zstd]==0.15.0"];
/// The time in which cryptofeed has an update of nearly every symbol, fetches its book, and catches up.
const CRYPTOFEED_START: Duration = Duration::from_secs(40);
/// A pause before the samples, because new subscriptions cost more than later.
const TWINFEED_START: Duration = Duration::from_secs(15);
const READ_INTERVAL: &str = "twinfeed.websocket.read.interval.ms";

enum Recorder {
    /// The recipe `binance-spot` with these keys. One without a value is removed.
    Twinfeed(&'static [(&'static str, &'static str)]),
    /// A mode of `record.py`.
    Cryptofeed(&'static str),
}

/// Each with its messages per second. A process of cryptofeed uses one core, and does not sustain the full rate.
const RECORDERS: [(&str, Recorder, u64); 6] = [
    (
        "Twinfeed, default settings",
        Recorder::Twinfeed(&[
            (READ_INTERVAL, ""),
            ("twinfeed.commit.interval.ms", ""),
            ("producer.override.compression.type", ""),
            ("producer.override.compression.zstd.level", ""),
        ]),
        RATE,
    ),
    ("Twinfeed, the recipe", Recorder::Twinfeed(&[]), RATE),
    ("… reading every 2 ms", Recorder::Twinfeed(&[(READ_INTERVAL, "")]), RATE),
    ("… in 40 connectors", Recorder::Twinfeed(&[("twinfeed.market.symbols.per.connection", "25")]), RATE),
    ("cryptofeed as released", Recorder::Cryptofeed("released"), 500),
    ("cryptofeed, batched with zstd", Recorder::Cryptofeed("batched"), 3_000),
];

/// What a recorder's processes have used while they kept up.
struct Usage {
    cores: Vec<f64>,
    wake_ups_per_second: f64,
    first_offset: i64,
}

/// Measures the recorders whose titles contain one of `only`, or all, and prints the figures.
pub fn run(captures: &[PathBuf], only: &[String]) -> Result<()> {
    let captured: Vec<_> = captures.iter().map(|path| capture::messages(path)).collect::<Result<_>>()?;
    let market = Market::new(&captured.concat())?;
    let machine = Machine::inspect()?;
    let bootstrap = broker::warm()?;
    let columns =
        ["messages per second", "cores", "CPU, µs per message", "wake-ups per second", "bytes per value", "in Kafka"];
    let mut table = Table::new("", columns.map(str::to_owned));
    for (title, recorder, rate) in RECORDERS {
        if only.is_empty() || only.iter().any(|part| title.contains(part)) {
            let cells =
                report_progress(title, measure(&recorder, &Venue::start(market.clone(), rate)?, bootstrap, rate));
            table.row(title, cells.unwrap_or_else(|| columns.map(|_| "-".to_owned())));
        }
    }
    println!("{machine}\n\n{table}");
    Ok(())
}

fn measure(recorder: &Recorder, venue: &Venue, bootstrap: &str, rate: u64) -> Result<[String; 6]> {
    let topics = Topics::create(bootstrap, 1)?;
    let directory = tempfile::tempdir()?;
    let job = Job { venue, bootstrap, topic: &topics.names[0], rate, ca_file: directory.path().join("ca.pem") };
    fs::write(&job.ca_file, &venue.certificate_pem)?;
    let usage = match recorder {
        Recorder::Twinfeed(keys) => job.run_twinfeed(keys),
        Recorder::Cryptofeed(mode) => job.run_cryptofeed(mode),
    }?;
    let stored = Stored::read(bootstrap, job.topic, usage.first_offset)?;
    let cores = Figure::of(usage.cores);
    Ok([
        digits(rate as f64),
        cell(cores),
        cell(cores.map(|cores| digits(cores.median * 1e6 / rate as f64))),
        digits(usage.wake_ups_per_second),
        digits(stored.value_bytes / stored.records),
        digits(stored.bytes / stored.records),
    ])
}

struct Job<'a> {
    venue: &'a Venue,
    bootstrap: &'a str,
    topic: &'a str,
    rate: u64,
    ca_file: PathBuf,
}

impl Job<'_> {
    fn directory(&self) -> Result<&std::path::Path> {
        self.ca_file.parent().context("the certificate is in no directory")
    }

    fn run_twinfeed(&self, keys: &[(&str, &str)]) -> Result<Usage> {
        let cluster = Cluster::start(ClusterOptions::new(self.bootstrap))?;
        let (_, recipe) = cluster.wsctl("n1", None, "recipe show binance-spot -o json")?;
        let recipe = recipe
            .replace("stream.binance.com:9443", &self.venue.websocket.to_string())
            .replace("https://api.binance.com", &format!("http://{}", self.venue.http));
        ensure!(!recipe.contains("binance.com"), "the recipe has a host that the benchmark does not replace");
        let mut recipe: Value = serde_json::from_str(&recipe)?;
        let config = recipe[0]["config"].as_object_mut().context("the recipe has no configuration")?;
        let ca_file = self.ca_file.display().to_string();
        let own = [
            ("kafka.topic", self.topic),
            ("twinfeed.tls.ca.file", &ca_file),
            // Binance's limit would delay the last book by ten minutes.
            ("twinfeed.host.weight.per.minute", "600000"),
        ];
        config.extend(own.iter().chain(keys).map(|(key, value)| ((*key).to_owned(), json!(value))));
        config.retain(|_, value| value != "");
        fs::write(cluster.dir().join("market.json"), recipe.to_string())?;
        let (code, printed) = cluster.wsctl("n1", None, "apply -f market.json")?;
        ensure!(code == 0, "{printed}");
        let status = || cluster.wsctl("n1", None, "status").unwrap_or((1, String::new()));
        let is_recording = || {
            let (code, printed) = status();
            let is_redundant =
                cluster.admin.status().is_ok_and(|it| it.connectors.iter().all(Cluster::shows_redundant));
            code == 0 && is_redundant && !printed.contains("without a valid order book")
        };
        let started = wait_for("redundancy and all books", START_MAX, || {
            sleep_for(SAMPLE_TIME);
            is_recording().then_some(())
        });
        started.with_context(|| status().1)?;
        sleep_for(TWINFEED_START);
        let pids: Vec<_> = cluster.nodes.iter().map(|node| cluster.pid(&node.name)).collect::<Result<_>>()?;
        let usage = self.sample(&pids)?;
        ensure!(is_recording() && cluster.total("twinfeed_gap_events_total")? == 0.0, "{}", status().1);
        Ok(usage)
    }

    fn run_cryptofeed(&self, mode: &str) -> Result<Usage> {
        let packages = cache::python_packages(&PACKAGES.join("\n"))?;
        let mut python = Command::new("python3");
        // Python starts where its packages were installed, because pyenv selects the version of Python by the working directory.
        python.env("PYTHONPATH", packages).env("SSL_CERT_FILE", &self.ca_file);
        // It would keep the symbols of the test venue in the user's cache, as those of Binance.
        python.env("XDG_CACHE_HOME", self.directory()?);
        python.args(["-c", include_str!("record.py")]);
        python.args([self.venue.websocket, self.venue.http].map(|address| address.to_string()));
        python.args([self.bootstrap, self.topic, mode]).arg(self.directory()?);
        let process = Process::start("cryptofeed", self.directory()?, &mut python)?;
        sleep_for(CRYPTOFEED_START);
        self.sample(&[process.pid()]).with_context(|| process.log_tail())
    }

    /// Fails unless the topic grows at the venue's rate: a recorder that catches up does more than its job.
    fn sample(&self, pids: &[u32]) -> Result<Usage> {
        let client = reader(self.bootstrap, [], Offset::End)?;
        let counters = || {
            let wake_ups: u64 = pids.iter().copied().map(cpu::wake_ups).sum::<Result<_>>()?;
            anyhow::Ok((client.fetch_watermarks(self.topic, 0, START_MAX)?.1, wake_ups, Instant::now()))
        };
        let threads = || pids.iter().copied().map(Threads::of).collect::<Result<Threads>>();
        let (first_offset, first_wake_ups, began) = counters()?;
        let mut cores = Vec::new();
        for _ in 0..ROUNDS {
            let (before, since) = (threads()?, Instant::now());
            sleep_for(SAMPLE_TIME);
            cores.push(threads()?.sum_since(&before) / since.elapsed().as_nanos() as f64);
        }
        let (last_offset, last_wake_ups, ended) = counters()?;
        let seconds = (ended - began).as_secs_f64();
        let part = (last_offset - first_offset) as f64 / seconds / self.rate as f64;
        ensure!(
            (KEPT_MIN..1.0 / KEPT_MIN).contains(&part),
            "the topic grew at {:.0} % of the venue's rate",
            part * 100.0
        );
        Ok(Usage {
            cores,
            first_offset,
            wake_ups_per_second: last_wake_ups.saturating_sub(first_wake_ups) as f64 / seconds,
        })
    }
}
