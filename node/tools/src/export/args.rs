//! The arguments of `twinfeed export`.

use std::{path::PathBuf, time::Duration};

use anyhow::{Result, ensure};
use jiff::{Timestamp, civil::Date, tz::TimeZone};
use twinfeed_model::message_match::Pointer;
use twinfeed_runtime::clock::wall_ms;

const DAY_MS: u64 = 86_400_000;

const EXAMPLES: &str = "\
The exit code is 0 if the period is complete, 1 if the file is written but may lack messages, and 2 if no file is written.

Examples:
  twinfeed export binance-spot --bootstrap 10.0.0.11:9092 --date yesterday -o spot.parquet    # exit 2 if it was not recorded";

/// Arguments of `twinfeed export`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct Args {
    /// Names of markets or connectors
    #[arg(value_name = "NAME", required = true)]
    pub(super) names: Vec<String>,
    /// File to write, whose name ends in .parquet, .jsonl or .jsonl.zst. Its manifest is FILE.manifest.json
    #[arg(short, long, value_name = "FILE", required_unless_present = "follow")]
    pub(super) output: Option<PathBuf>,
    /// A day in UTC, such as 2026-01-05, yesterday or today
    #[arg(long, value_parser = day, conflicts_with_all = ["from", "to"])]
    date: Option<u64>,
    /// Start of the period: a time with its zone, such as 2026-01-05T14:00:00Z, or a duration before now, such as 90m.
    /// Default: the start of the recording
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(super) from: Option<u64>,
    /// End of the period, which is not part of it, in the same forms. Default: now
    #[arg(long, value_name = "TIME", value_parser = time)]
    to: Option<u64>,
    /// Export only these symbols, separated by commas
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = symbol)]
    pub(super) symbols: Vec<String>,
    /// Begin each order book with its last snapshot before the period, and the updates since
    #[arg(long)]
    pub(super) books: bool,
    /// Print new rows and gaps as JSON Lines until interrupted, from now or from --from
    #[arg(long, conflicts_with_all = ["output", "date", "to", "books", "force"])]
    pub(super) follow: bool,
    /// Replace FILE if it exists
    #[arg(long)]
    pub(super) force: bool,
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
    #[arg(short = 'X', long = "property", value_name = "KEY=VALUE", value_parser = crate::compare::property)]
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
        let from_ms = self.date.or(self.from);
        let to_ms = self.date.map(|start_ms| start_ms + DAY_MS).or(self.to).unwrap_or(now_ms);
        ensure!(from_ms < Some(to_ms.min(now_ms)), "the period must begin in the past, and before it ends");
        Ok((from_ms, to_ms))
    }

    pub(super) fn wants(&self, symbol: &str) -> bool {
        self.symbols.is_empty() || self.symbols.iter().any(|wanted| wanted.eq_ignore_ascii_case(symbol))
    }
}

fn symbol(text: &str) -> Result<String, &'static str> {
    Some(text.trim().to_owned()).filter(|symbol| !symbol.is_empty()).ok_or("a symbol cannot be empty")
}

fn time(text: &str) -> Result<u64, &'static str> {
    let at_ms = match (text.parse::<Timestamp>(), humantime::parse_duration(text)) {
        (Ok(time), _) => time.as_millisecond().try_into().ok(),
        (_, Ok(ago)) => ago.as_millis().try_into().ok().and_then(|ago_ms| wall_ms().checked_sub(ago_ms)),
        _ => return Err("expected a time with its zone, such as 2026-01-05T14:00:00Z, or a duration, such as 90m"),
    };
    at_ms.ok_or("the time must not be before 1970")
}

fn day(text: &str) -> Result<u64, &'static str> {
    let today_ms = wall_ms() / DAY_MS * DAY_MS;
    let start = Date::strptime("%Y-%m-%d", text).and_then(|date| date.to_zoned(TimeZone::UTC));
    let start_ms = match text {
        "today" => Some(today_ms),
        "yesterday" => today_ms.checked_sub(DAY_MS),
        _ => start.ok().and_then(|start| start.timestamp().as_millisecond().try_into().ok()),
    };
    start_ms.ok_or("expected a date such as 2026-01-05, yesterday or today")
}
