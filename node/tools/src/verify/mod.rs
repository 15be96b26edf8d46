//! `twinfeed verify`: reads a topic and compares it with what the test feed sent. The demo and the chaos tests rely on
//! its verdict, so it shares no code with the path under test except the feed's pattern and the stamp layout.

mod account;
mod book;
mod feed_order;
mod gaps;
mod order;
mod remote;
mod topic;

use std::{path::PathBuf, time::Duration};

pub use account::{Record, Silence, Verdict, Verifier};
use gaps::Reported;
pub use order::{Provenance, Stream};
use rdkafka::{Message as _, message::BorrowedMessage};
use tokio::{
    sync::watch,
    task::coop::consume_budget,
    time::{Instant, sleep},
};
use topic::{TopicReaders, provenance};
use twinfeed_runtime::clock::wall_ms;

use super::{
    feed::{Ledger, Timetable},
    pattern::{Pattern, PatternArgs, PatternError},
};

/// Interval between ledger polls.
const LEDGER_INTERVAL: Duration = Duration::from_millis(250);
/// Timeout of one wait for a record.
const STEP: Duration = Duration::from_millis(50);
/// Time to wait for messages still in flight after a stop request. Below the 10 s after which a container is killed.
const LAST_WAIT: Duration = Duration::from_secs(3);
/// Interval between checks for those messages.
const LAST_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// An error that prevents verification.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Pattern(#[from] PatternError),
    #[error("cannot fetch the ledger from {url}: {why}")]
    Feed { url: String, why: String },
    #[error("topic {topic} was not found at {bootstrap}")]
    NoTopic { topic: String, bootstrap: String },
    #[error("cannot read the events in `{}`", path.display())]
    Events {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot read from Kafka")]
    Kafka(#[from] rdkafka::error::KafkaError),
}

/// Arguments of `twinfeed verify`.
#[derive(Debug, Clone, clap::Args)]
#[command(
    after_help = "Examples:\n  twinfeed verify --bootstrap 10.0.0.11:9092 --topic numbers --feed http://10.0.0.9:9001 --follow"
)]
pub struct Args {
    /// Kafka bootstrap address.
    #[arg(long, default_value = "127.0.0.1:9092")]
    pub bootstrap: String,
    /// Comma-separated topics to verify together, such as the connector's topic and its dead-letter topic.
    #[arg(long, value_name = "TOPIC[,TOPIC…]", value_delimiter = ',', required = true)]
    pub topic: Vec<String>,
    /// Read only this partition of each topic.
    #[arg(long)]
    pub partition: Option<i32>,
    /// Verify only this stream (16 hexadecimal digits). Connectors that share a topic have one stream each, listed in the
    /// result. By default, epochs, sequences and order are checked per stream, and messages across all streams.
    #[arg(long, value_name = "ID", value_parser = order::parse)]
    pub stream: Option<u64>,
    /// URL of the running feed, http://host:port, whose ledger records what was sent.
    #[arg(long, conflicts_with_all = ["first", "last"])]
    pub feed: Option<String>,
    /// Without --feed: the pattern options that the feed was started with.
    #[command(flatten)]
    pub pattern: PatternArgs,
    /// Without --feed: the first message that was sent.
    #[arg(long, default_value_t = 0)]
    pub first: u64,
    /// Without --feed: the last message that was sent.
    #[arg(long, required_unless_present = "feed")]
    pub last: Option<u64>,
    /// Require the order of the feed across subscriptions. Without it, order is checked within each subscription.
    #[arg(long)]
    pub in_order: bool,
    /// Do not require messages older than the first snapshot or numbered record: for a stream created on a running feed.
    #[arg(long)]
    pub from_first_record: bool,
    /// Keep reading while the feed runs, and measure silences.
    #[arg(long)]
    pub follow: bool,
    /// Timeout for missing messages once the feed has ended and no record arrives, in milliseconds.
    #[arg(long, default_value_t = 15_000)]
    pub idle_ms: u64,
    /// Time to keep reading for duplicates after the last message has arrived, in milliseconds.
    #[arg(long, default_value_t = 1_000)]
    pub settle_ms: u64,
    /// Time to wait for the topic to exist, in milliseconds.
    #[arg(long, default_value_t = 30_000)]
    pub topic_wait_ms: u64,
    /// File with the output of `wsctl events -o jsonl`, read at the end. Missing messages, whether sent or not, are then
    /// accepted if they lie within a gap that the cluster reported.
    #[arg(long, value_name = "FILE", requires = "feed")]
    pub gaps: Option<PathBuf>,
    /// Suppress progress lines on standard error.
    #[arg(long)]
    pub quiet: bool,
    /// Print the verdict as one line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// The messages known to have been sent.
#[derive(Debug, Clone)]
struct SentMessages {
    covered: Vec<(u64, u64)>,
    sent: u64,
    /// True if nothing more will be sent.
    finished: bool,
    /// The due times of the messages; None without a ledger.
    schedule: Option<Timetable>,
}

impl From<&Ledger> for SentMessages {
    fn from(ledger: &Ledger) -> Self {
        let covered = ledger.covered.clone();
        let sent = ledger.sent();
        Self { covered, sent, finished: ledger.finished, schedule: ledger.timetable() }
    }
}

/// Runs `twinfeed verify` and prints the verdict. Returns true if the delivery guarantee holds.
///
/// # Errors
/// Fails if verification is not possible.
pub async fn run(args: Args) -> Result<bool, Error> {
    let interrupted = async {
        if tokio::signal::ctrl_c().await.is_err() {
            // The signal handler could not be installed, so only the end of the feed ends the verification.
            std::future::pending::<()>().await;
        }
    };
    let mut verdict = verify(&args, interrupted).await?;
    let mut holds = verdict.holds();
    let mut line = verdict.line();
    if let Some(path) = &args.gaps {
        let text = std::fs::read_to_string(path).map_err(|source| Error::Events { path: path.clone(), source })?;
        let reported = Reported::parse(&text);
        let unreported = reported.lacks(&verdict);
        line.push_str(&format!(" missing_runs={} reported_gaps={}", verdict.missing.len(), reported.count()));
        holds = verdict.is_orderly() && unreported.is_none();
        verdict.findings.extend(unreported);
    }
    if args.json {
        println!("{}", serde_json::to_string(&verdict).expect("a verdict is plain data"));
    } else {
        println!("{line}");
        if verdict.streams.len() > 1 {
            let print_stream =
                |s: &Stream| println!("  stream {}: records={} epochs={}", s.id, s.records, s.epochs.len());
            verdict.streams.iter().for_each(print_stream);
        }
        verdict.findings.iter().for_each(|finding| println!("  {finding}"));
    }
    Ok(holds)
}

/// Reads until the feed has ended and all messages have arrived, until the idle timeout, or until `stop` completes.
///
/// # Errors
/// Fails if the ledger cannot be fetched, the pattern is invalid, or the topic does not exist.
pub async fn verify(args: &Args, stop: impl Future<Output = ()>) -> Result<Verdict, Error> {
    let (pattern, sent_messages) = match &args.feed {
        Some(url) => {
            let ledger = remote::ledger(url).await?;
            (Pattern::new(ledger.pattern.clone())?, SentMessages::from(&ledger))
        }
        None => {
            let covered = vec![(args.first, args.last.unwrap_or(args.first).saturating_add(1))];
            let sent = covered[0].1.saturating_sub(args.first);
            (Pattern::new(args.pattern.clone())?, SentMessages { covered, sent, finished: true, schedule: None })
        }
    };
    let wait = Duration::from_millis(args.topic_wait_ms);
    let mut reader = TopicReaders::open(&args.bootstrap, &args.topic, args.partition, wait).await?;
    let verifier =
        Verifier::new(pattern).only(args.stream).in_order(args.in_order).since_first_record(args.from_first_record);
    let mut timed_verifier = TimedVerifier { verifier, clock: ArrivalClock::new() };
    let known = watch::Sender::new(sent_messages);
    let stopped = tokio::select! {
        () = read(args, &mut reader, &mut timed_verifier, known.subscribe()) => false,
        () = watch_ledger(args.feed.as_deref(), &known) => false,
        () = stop => true,
    };
    let mut expected = known.borrow().clone();
    let mut sent = expected.clone();
    if stopped && !expected.finished {
        // The feed is still running. Messages sent so far are required; those sent until the last read are allowed.
        expected = refresh_ledger(args, expected).await;
        read_last(&expected, &mut reader, &mut timed_verifier).await;
        sent = refresh_ledger(args, expected.clone()).await;
    }
    let mut verdict = timed_verifier.verifier.verdict(&expected.covered, &sent.covered);
    if let Some(table) = expected.schedule {
        for missing in &mut verdict.missing {
            missing.from_ms = table.sent_ms(missing.first);
            missing.to_ms = table.sent_ms(missing.last);
        }
    }
    if !args.follow {
        // Existing records arrive as fast as they can be read, so the pauses between them are meaningless.
        verdict.silences = Vec::new();
        verdict.longest_silence_ms = 0;
    }
    Ok(verdict)
}

/// Keeps `sent_messages` up to date with the ledger. Never returns: the reader decides when to stop.
async fn watch_ledger(url: Option<&str>, sent_messages: &watch::Sender<SentMessages>) {
    let Some(url) = url else { return std::future::pending().await };
    loop {
        sleep(LEDGER_INTERVAL).await;
        match remote::ledger(url).await {
            Ok(ledger) => {
                sent_messages.send_replace(SentMessages::from(&ledger));
            }
            Err(error) => {
                tracing::debug!(%error, "cannot refresh the ledger; keeping the previous one")
            }
        }
    }
}

/// Fetches the current ledger, falling back to `sent_messages`.
async fn refresh_ledger(args: &Args, sent_messages: SentMessages) -> SentMessages {
    match &args.feed {
        Some(url) => remote::ledger(url).await.map_or(sent_messages, |ledger| SentMessages::from(&ledger)),
        None => sent_messages,
    }
}

/// Continues reading until all required messages have arrived, or for at most `LAST_WAIT`.
async fn read_last(expected: &SentMessages, reader: &mut TopicReaders, timed_verifier: &mut TimedVerifier) {
    let began = Instant::now();
    // Check every message only once the record count is high enough.
    let lacks = |verifier: &Verifier| {
        verifier.written() < verifier.expected_count(&expected.covered) || verifier.lost(&expected.covered) > 0
    };
    while lacks(&timed_verifier.verifier) && began.elapsed() < LAST_WAIT {
        let poll_began = Instant::now();
        while poll_began.elapsed() < LAST_POLL_INTERVAL {
            if let Some((topic, message)) = reader.next(STEP).await {
                timed_verifier.record(topic, message);
            }
        }
    }
}

async fn read(
    args: &Args,
    reader: &mut TopicReaders,
    timed_verifier: &mut TimedVerifier,
    sent_messages: watch::Receiver<SentMessages>,
) {
    let mut last_arrival = Instant::now();
    let mut last_progress = Instant::now();
    // Counting losses scans every message, so do it only once per record count.
    let mut closed_at = None;
    loop {
        // Yield: if the topic grows as fast as it is read, the consumer is always ready and would starve other tasks.
        consume_budget().await;
        if let Some((topic, message)) = reader.next(STEP).await {
            let written = timed_verifier.verifier.written();
            timed_verifier.record(topic, message);
            // Per-connection messages continue after the feed has ended, so they do not count as arrivals.
            if timed_verifier.verifier.written() > written {
                last_arrival = Instant::now();
            }
        }
        let verifier = &timed_verifier.verifier;
        let quiet = last_arrival.elapsed();
        if quiet >= STEP {
            let sent_messages = sent_messages.borrow();
            let settled = quiet >= Duration::from_millis(args.settle_ms);
            // Without --follow, stop at the end of the topic even if messages are missing.
            let read_all = !args.follow && reader.is_at_end();
            let idle = quiet >= Duration::from_millis(args.idle_ms);
            if sent_messages.finished && ((settled && read_all) || idle) {
                return;
            }
            // Equal counts are not enough: one record may be a duplicate while another is still in flight.
            let enough = verifier.written() >= verifier.expected_count(&sent_messages.covered)
                && closed_at != Some(verifier.written());
            if sent_messages.finished && settled && enough {
                closed_at = Some(verifier.written());
                if verifier.lost(&sent_messages.covered) == 0 {
                    return;
                }
            }
        }
        if args.follow && !args.quiet && last_progress.elapsed() >= PROGRESS_INTERVAL {
            last_progress = Instant::now();
            eprintln!("sent={} written={}", sent_messages.borrow().sent, verifier.written());
        }
    }
}

/// The verifier, and the clock that timestamps its records.
struct TimedVerifier {
    verifier: Verifier,
    clock: ArrivalClock,
}

impl TimedVerifier {
    fn record(&mut self, topic: usize, message: BorrowedMessage<'_>) {
        self.verifier.record(&Record {
            partition: (topic, message.partition()),
            offset: message.offset(),
            payload: message.payload().unwrap_or_default(),
            provenance: provenance(&message),
            arrived_at_ms: self.clock.now_ms(),
        });
    }
}

/// A wall clock that never steps, because a clock jump is one of the faults under test.
struct ArrivalClock {
    began: Instant,
    began_at_ms: u64,
}

impl ArrivalClock {
    fn new() -> Self {
        Self { began: Instant::now(), began_at_ms: wall_ms() }
    }

    fn now_ms(&self) -> u64 {
        self.began_at_ms + self.began.elapsed().as_millis() as u64
    }
}

#[cfg(test)]
#[path = "preamble_test.rs"]
mod tests;
