//! The arguments of `twinfeed export`.

use std::{
    ops::Range,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use anyhow::{Result, ensure};
use twinfeed_kafka::verdict::{MessageKind, Question};
use twinfeed_model::message_match::Pointer;

use super::{
    layout::{DAY_MS, Layout},
    tables,
};

const EXAMPLES: &str = "\
The exit code is 0 if the period is complete, 1 if the file is written but may lack messages, and 2 if no file is written. With --into, it is 0 \
if all parts are complete, 1 if something is missing, and 2 if the command has failed.

Examples:
  twinfeed export binance-spot --bootstrap 10.0.0.11:9092 --into data    # exit 2 if it was not recorded
  twinfeed export binance-spot --bootstrap 10.0.0.11:9092 --date yesterday -o spot.parquet    # exit 2 if it was not recorded";

/// Arguments of `twinfeed export`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct Args {
    /// Names of markets, their definitions, or connectors; * matches any text
    #[arg(value_name = "NAME", required_unless_present = "verify")]
    pub(super) names: Vec<String>,
    /// File to write, whose name ends in .parquet, .jsonl or .jsonl.zst. Its manifest is FILE.manifest.json. With -, JSON Lines go
    /// to standard output
    #[arg(short, long, value_name = "FILE", required_unless_present_any = ["follow", "into"])]
    pub(super) output: Option<PathBuf>,
    /// Directory of a dataset. Writes each finished part that it lacks, and again those that have improved
    #[arg(long, value_name = "DIR", conflicts_with_all = ["output", "follow", "books", "force"])]
    pub(super) into: Option<PathBuf>,
    /// With --into: length of a part, such as 10m or 1d. Default: that of the dataset, or 1h
    #[arg(long, value_name = "DURATION", requires = "into", value_parser = Layout::parse)]
    pub(super) every: Option<Layout>,
    /// With --into: keep the dataset up to date until interrupted, and wait while Kafka is down
    #[arg(long, requires = "into", conflicts_with_all = ["date", "to"])]
    pub(super) watch: bool,
    /// With --into: check the dataset's checksums and verdicts, without Kafka
    #[arg(long, requires = "into", conflicts_with_all = ["watch", "every", "tables", "symbols", "kinds"])]
    pub(super) verify: bool,
    /// With --into: the recipe whose SQL tables fit the messages. Default: the recipe that has the market's name
    #[arg(long, value_name = "RECIPE", requires = "into", value_parser = tables::recipes())]
    pub(super) tables: Option<String>,
    /// A day in UTC, such as 2026-01-05, yesterday or today
    #[arg(long, value_parser = day, conflicts_with_all = ["from", "to"])]
    date: Option<u64>,
    /// Length of the period, which ends now, such as 90m or 7d
    #[arg(long, value_name = "DURATION", value_parser = twinfeed_period::length, conflicts_with_all = ["date", "from", "to"])]
    since: Option<Duration>,
    /// Start of the period: a time with its zone, such as 2026-01-05T14:00:00Z, a date, or a duration before now, such as 90m.
    /// Default: the start of the recording
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(super) from: Option<u64>,
    /// End of the period, which is not part of it, in the same forms. Default: now
    #[arg(long, value_name = "TIME", value_parser = time)]
    to: Option<u64>,
    /// Export only these symbols, separated by commas
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = symbol)]
    pub(super) symbols: Vec<String>,
    /// Export and judge only these kinds of message: trades, books or both. A filled gap then still lacks books
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = kind)]
    pub(super) kinds: Vec<MessageKind>,
    /// Begin each order book with its last snapshot before the period, and the updates since
    #[arg(long)]
    pub(super) books: bool,
    /// Print new rows and gaps as JSON Lines until interrupted, from now or from --from
    #[arg(long, conflicts_with_all = ["output", "date", "since", "to", "books", "force"])]
    pub(super) follow: bool,
    /// Replace FILE if it exists, unless it has rows of the period that Kafka has lost since
    #[arg(long)]
    pub(super) force: bool,
    /// With --force: replace FILE even then
    #[arg(long, requires = "force")]
    pub(super) allow_loss: bool,
    /// How long to wait for evidence about the end of a recent period
    #[arg(long, value_name = "DURATION", default_value = "90s", value_parser = humantime::parse_duration)]
    pub(super) wait: Duration,
    /// JSON pointer to a message's symbol, if the connector has no twinfeed.symbol.field
    #[arg(long, value_name = "POINTER", value_parser = Pointer::parse)]
    pub(super) symbol_field: Option<Pointer>,
    /// JSON pointer to a message's event time, if the connector has no twinfeed.timestamp.field
    #[arg(long, value_name = "POINTER", value_parser = Pointer::parse)]
    pub(super) time_field: Option<Pointer>,
    /// Kafka bootstrap address. Default: that of --config, or 127.0.0.1:9092
    #[arg(long, env = "TWINFEED_KAFKA__BOOTSTRAP", hide_env_values = true)]
    pub(super) bootstrap: Option<String>,
    /// A node's configuration file, from which Kafka's address and login are taken
    #[arg(long, value_name = "FILE")]
    pub(super) config: Option<PathBuf>,
    /// A librdkafka setting, such as security.protocol=SSL; may be repeated
    #[arg(short = 'X', long = "property", value_name = "KEY=VALUE", value_parser = property)]
    pub(super) properties: Vec<(String, String)>,
    /// Id of the Twinfeed cluster, if several have written to this Kafka under the same names
    #[arg(long, value_name = "ID")]
    pub(super) cluster: Option<String>,
    /// Show no progress
    #[arg(short, long)]
    pub(super) quiet: bool,
}

impl Args {
    /// Returns the start of the period, unless that is the start of the recording, and its end.
    pub(super) fn bounds_ms(&self, now_ms: u64) -> Result<(Option<u64>, u64)> {
        let since_ms =
            self.since.map(|length| now_ms.saturating_sub(u64::try_from(length.as_millis()).unwrap_or(u64::MAX)));
        let from_ms = self.date.or(self.from).or(since_ms);
        let to_ms = self.date.map(|start_ms| start_ms + DAY_MS).or(self.to).unwrap_or(now_ms);
        ensure!(from_ms < Some(to_ms.min(now_ms)), "the period must begin in the past, and before it ends");
        Ok((from_ms, to_ms))
    }

    pub(super) fn question(&self, window: Range<u64>, now_ms: u64) -> Question {
        Question { window, now_ms, symbols: self.symbols.clone(), kinds: self.kinds.clone(), ..Question::default() }
    }

    pub(super) fn wants_kind(&self, kind: MessageKind) -> bool {
        self.kinds.is_empty() || self.kinds.contains(&kind)
    }

    pub(super) fn wants(&self, symbol: &str) -> bool {
        self.symbols.is_empty() || self.symbols.iter().any(|wanted| wanted.eq_ignore_ascii_case(symbol))
    }
}

fn symbol(text: &str) -> Result<String, &'static str> {
    Some(text.trim().to_owned()).filter(|symbol| !symbol.is_empty()).ok_or("a symbol cannot be empty")
}

fn unix_ms(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

fn time(text: &str) -> Result<u64, String> {
    twinfeed_period::time(text).map(unix_ms)
}

fn day(text: &str) -> Result<u64, String> {
    twinfeed_period::day(text).map(unix_ms)
}

fn kind(text: &str) -> Result<MessageKind, &'static str> {
    MessageKind::ALL.into_iter().find(|kind| kind.name() == text.trim()).ok_or("expected trades or books")
}

fn property(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("expected KEY=VALUE")
}
