//! The numbered A/B feed and the independent verifier, as processes of the product's own binary.

use std::{
    collections::BTreeMap,
    fmt,
    io::{Read as _, Write as _},
    net::{IpAddr, SocketAddr},
    path::Path,
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, Result};
use serde::Deserialize;

use super::{
    claims::CompletenessClaims,
    ledger::Ledger,
    process::{Process, binary, wait_for},
    streams::StreamId,
    topic_reader::TopicReader,
};
use crate::invariants::honest_completeness;

/// Default rate, in messages per second.
const RATE: u64 = 5_000;

/// The two sides of a dual stream.
const SUBSCRIBERS: usize = 2;

/// Settings of the test feed.
#[derive(Debug, Clone)]
pub struct FeedOptions {
    /// Messages per second on each path; `None` uses the rate of the run.
    pub rate: Option<u64>,
    pub size_bytes: u64,
    pub repeats: f64,
    pub skew_ms: u64,
    pub jitter_ms: u64,
    pub seed: u64,
    /// Number of connected subscribers at which the schedule starts.
    pub subscribers: usize,
    /// Further arguments of `twinfeed feed`.
    pub more: Vec<String>,
}

impl Default for FeedOptions {
    fn default() -> Self {
        Self {
            rate: None,
            size_bytes: 200,
            repeats: 0.3,
            skew_ms: 20,
            jitter_ms: 3,
            seed: 1,
            subscribers: SUBSCRIBERS,
            more: Vec::new(),
        }
    }
}

/// A running feed with its two paths.
#[derive(Debug)]
pub struct Feed {
    pub address: String,
    process: Process,
}

impl Feed {
    /// Starts a feed that listens on a free port of `host`.
    pub fn start(dir: &Path, host: IpAddr, options: &FeedOptions) -> Result<Self> {
        let mut command = Command::new(binary("twinfeed")?);
        command.args(["feed", "--listen", &SocketAddr::new(host, 0).to_string()]);
        for (flag, value) in [
            ("--rate", options.rate.unwrap_or(RATE).to_string()),
            ("--size", options.size_bytes.to_string()),
            ("--repeats", options.repeats.to_string()),
            ("--skew-ms", options.skew_ms.to_string()),
            ("--jitter-ms", options.jitter_ms.to_string()),
            ("--seed", options.seed.to_string()),
            // All subscribers start together. Messages that only one of them received before the stream was ever
            // redundant are not what scenarios test.
            ("--wait-subscribers", options.subscribers.to_string()),
        ] {
            command.args([flag, &value]);
        }
        command.args(&options.more);
        let mut process = Process::start("feed", dir, &mut command)?;
        let address = process.stdout_line("listening")?;
        Ok(Self { address, process })
    }

    pub fn url(&self, path: &str) -> String {
        format!("ws://{}/{path}", self.address)
    }

    /// Returns the configuration of a connector that reads both paths.
    pub fn connector(&self, topic: &str) -> Vec<(&'static str, String)> {
        vec![
            ("websocket.url", self.url("a")),
            ("twinfeed.websocket.secondary.url", self.url("b")),
            ("kafka.topic", topic.to_owned()),
        ]
    }

    /// Starts the schedule without waiting for subscribers.
    pub fn start_schedule(&self) -> Result<()> {
        self.command("start")
    }

    /// Delays new subscriptions to this path by `ms`.
    pub fn delay(&self, path: &str, ms: u64) -> Result<()> {
        self.command(&format!("delay/{path}/{ms}"))
    }

    /// Ends the feed's schedule: no further messages; the ledger stays readable until the process is dropped.
    pub fn finish(&self) -> Result<()> {
        self.command("finish")
    }

    /// Closes all connections of a path gracefully, so that everything sent arrives.
    pub fn close(&self, path: &str) -> Result<()> {
        self.command(&format!("close/{path}"))
    }

    /// Resets all connections of a path, losing the data in flight.
    pub fn reset(&self, path: &str) -> Result<()> {
        self.command(&format!("reset/{path}"))
    }

    /// Closes all connections of a path and accepts none until `up`.
    pub fn down(&self, path: &str) -> Result<()> {
        self.command(&format!("down/{path}"))
    }

    pub fn up(&self, path: &str) -> Result<()> {
        self.command(&format!("up/{path}"))
    }

    /// Stops sending on a path, including on future connections. Pings are still answered.
    pub fn silence(&self, path: &str) -> Result<()> {
        self.command(&format!("silence/{path}"))
    }

    /// Like `silence`, for one channel of a path.
    pub fn silence_channel(&self, path: &str, channel: u32) -> Result<()> {
        self.command(&format!("silence/{path}/{channel}"))
    }

    /// Omits one in `one_of` messages of a path.
    pub fn omit(&self, path: &str, one_of: u64) -> Result<()> {
        self.command(&format!("lack/{path}/{one_of}"))
    }

    /// Resumes sending all messages on a path.
    pub fn unsilence(&self, path: &str) -> Result<()> {
        self.command(&format!("speak/{path}"))
    }

    /// Answers connection attempts on a path with 429 and Retry-After for `seconds`.
    pub fn refuse(&self, path: &str, seconds: u64) -> Result<()> {
        self.command(&format!("refuse/{path}/{seconds}"))
    }

    /// Requires this bearer token from now on.
    pub fn require_token(&self, token: &str) -> Result<()> {
        self.command(&format!("token/{token}"))
    }

    /// Pauses the whole feed until `resume`.
    pub fn pause(&self) -> Result<()> {
        self.command("pause")
    }

    /// Multiplies the rate of the whole feed by `times` until `resume`.
    pub fn surge(&self, times: u64) -> Result<()> {
        self.command(&format!("surge/{times}"))
    }

    pub fn resume(&self) -> Result<()> {
        self.command("resume")
    }

    /// Returns the number of closed connections in the ledger, which keeps the last 200.
    pub fn ended_connections(&self) -> Result<usize> {
        Ok(self.ledger()?.connections.iter().filter(|connection| connection.ended.is_some()).count())
    }

    fn command(&self, order: &str) -> Result<()> {
        let mut stream = std::net::TcpStream::connect(&self.address)?;
        let head = format!("POST /{order} HTTP/1.1\r\nhost: feed\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
        stream.write_all(head.as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        anyhow::ensure!(answer.starts_with("HTTP/1.1 2"), "the feed refused `{order}`: {answer}");
        Ok(())
    }

    /// Waits until the schedule has ended (`--count`) and all subscribers have received everything.
    pub fn wait_finished(&self, limit: Duration) -> Result<()> {
        wait_for("the end of the feed", limit, || self.ledger().ok()?.finished.then_some(()))
    }

    /// Fetches the record of which messages were sent to which connection.
    pub fn ledger(&self) -> Result<Ledger> {
        let mut stream = std::net::TcpStream::connect(&self.address)?;
        stream.write_all(b"GET /ledger HTTP/1.1\r\nhost: feed\r\nconnection: close\r\n\r\n")?;
        let answer = std::io::read_to_string(stream)?;
        let body = answer.split_once("\r\n\r\n").context("the response has no body")?.1;
        serde_json::from_str(body).context("unreadable ledger")
    }

    pub fn process(&self) -> &Process {
        &self.process
    }
}

/// The verifier's results; the fields of `twinfeed verify --json`.
#[derive(Debug, Clone, Default, Deserialize)]
pub struct VerifierReport {
    pub sent: u64,
    pub written: u64,
    pub lost: u64,
    pub duplicated: u64,
    pub reordered: u64,
    /// 0 if it was not measured.
    #[serde(deserialize_with = "zero_if_null")]
    pub longest_silence_ms: u64,
    /// Records of an older epoch that follow records of a newer one.
    pub zombies: u64,
    /// Holes and repetitions in the sequence within an epoch.
    pub sequence_breaks: u64,
    /// Silences of the topic, the longest first.
    pub silences: Vec<Silence>,
    /// Messages missing from the topic, whether or not they were sent to a subscriber.
    #[serde(default)]
    pub missing: Vec<MissingRange>,
    /// Lost repeated messages outside the ranges in `missing`.
    #[serde(default)]
    pub missing_elsewhere: u64,
    /// Keep-alives that were wrongly written as records.
    #[serde(default)]
    pub empty: u64,
    /// Records of the preamble, by kind.
    #[serde(default)]
    pub greetings: u64,
    #[serde(default)]
    pub acks: u64,
    #[serde(default)]
    pub snapshots: u64,
    /// Records after which a consumer's order book differs from the server's.
    #[serde(default)]
    pub book_errors: u64,
    /// Records that are not messages of the feed.
    #[serde(default)]
    pub foreign: u64,
    /// Position in the feed of the first snapshot or numbered record.
    #[serde(default)]
    pub first_n: Option<u64>,
    /// Descriptions of the first problems found.
    #[serde(default)]
    pub findings: Vec<String>,
}

fn zero_if_null<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

impl VerifierReport {
    /// Adds the results of another stream of the same fixture. Silences and `first_n` stay those of `self`.
    pub fn and(mut self, other: Self) -> Self {
        self.sent += other.sent;
        self.written += other.written;
        self.lost += other.lost;
        self.duplicated += other.duplicated;
        self.reordered += other.reordered;
        self.zombies += other.zombies;
        self.sequence_breaks += other.sequence_breaks;
        self.missing.extend(other.missing);
        self.missing_elsewhere += other.missing_elsewhere;
        self.empty += other.empty;
        self.greetings += other.greetings;
        self.acks += other.acks;
        self.snapshots += other.snapshots;
        self.book_errors += other.book_errors;
        self.foreign += other.foreign;
        self.findings.extend(other.findings);
        self
    }
}

/// A range of messages missing from the topic, and when the feed sent them, in milliseconds since 1970.
#[derive(Debug, Clone, Copy, Deserialize)]
pub struct MissingRange {
    pub first: u64,
    pub last: u64,
    pub from_ms: u64,
    pub to_ms: u64,
}

impl fmt::Display for MissingRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { first, last, from_ms, to_ms } = self;
        write!(f, "messages {first} to {last}, sent from {from_ms} to {to_ms} ms, are missing")
    }
}

/// A period in which the verifier received no record: its start in milliseconds since 1970, and its length.
#[derive(Debug, Clone, Copy, Deserialize)]
pub struct Silence {
    pub from_ms: u64,
    pub ms: u64,
}

/// A running `twinfeed verify --follow`.
#[derive(Debug)]
pub struct Verifier {
    process: Process,
    bootstrap: String,
    /// A comma-separated list.
    topics: String,
    /// The verified stream, if the topic has several.
    stream: Option<StreamId>,
}

impl Verifier {
    /// Starts a verifier that follows `topic`, which may be a comma-separated list. After the feed has ended, messages
    /// still missing once nothing has arrived for `timeout` count as lost.
    pub fn start(dir: &Path, bootstrap: &str, topic: &str, feed: &Feed, timeout: Duration) -> Result<Self> {
        let timeout = timeout.as_millis().to_string();
        Self::start_with(dir, bootstrap, topic, feed, &["--follow", "--idle-ms", &timeout])
    }

    /// Verifies one of the streams that share a topic, from the topic's current contents.
    pub fn start_stream(dir: &Path, bootstrap: &str, topic: &str, feed: &Feed, stream: StreamId) -> Result<Self> {
        let verifier = Self::start_with(dir, bootstrap, topic, feed, &["--stream", &stream.argument()])?;
        Ok(Self { stream: Some(stream), ..verifier })
    }

    /// Starts a verifier with these further flags.
    pub fn start_with(dir: &Path, bootstrap: &str, topic: &str, feed: &Feed, more: &[&str]) -> Result<Self> {
        let mut command = Command::new(binary("twinfeed")?);
        command.args(["verify", "--bootstrap", bootstrap, "--topic", topic, "--json", "--feed"]);
        command.arg(format!("http://{}", feed.address)).args(more);
        let process = Process::start("verify", dir, &mut command)?;
        Ok(Self { process, bootstrap: bootstrap.to_owned(), topics: topic.to_owned(), stream: None })
    }

    /// Waits for the end of the feed and for the records in flight, and returns the results.
    pub fn verdict(mut self, limit: Duration) -> Result<VerifierReport> {
        let (code, text) = self.process.wait_with_stdout(limit)?;
        let line = text.lines().rfind(|line| line.starts_with('{')).with_context(|| {
            format!("the verifier exited with {code} and no verdict: {text}\n{}", self.process.log_tail())
        })?;
        let mut report: VerifierReport =
            serde_json::from_str(line).with_context(|| format!("unreadable verdict: {line}"))?;
        // If nothing is missing, every claim of completeness is true.
        if !report.missing.is_empty() {
            for claims in self.read_claims()?.values() {
                report.findings.extend(honest_completeness::violation(claims, &report.missing));
            }
        }
        Ok(report)
    }

    /// Reads what the records of each verified stream claim.
    fn read_claims(&self) -> Result<BTreeMap<Option<StreamId>, CompletenessClaims>> {
        let mut claims: BTreeMap<Option<StreamId>, CompletenessClaims> = BTreeMap::new();
        for topic in self.topics.split(',') {
            TopicReader::new(&self.bootstrap, topic)?.read(|_, record| {
                let stream = StreamId::of_stored(&record);
                if self.stream.is_none() || self.stream == stream {
                    claims.entry(stream).or_default().add(&record);
                }
            })?;
        }
        Ok(claims)
    }
}
