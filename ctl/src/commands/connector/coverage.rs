//! `wsctl connector coverage`: the complete periods and the gaps of a stream, as its records state them.

use std::time::Duration;

use clap::Args;
use prost_types::Timestamp;
use serde_json::Value;
use twinfeed_proto::admin::{
    CoveragePeriod, GetCoverageRequest, RecordPosition, coverage_period::State,
    coverage_service_client::CoverageServiceClient,
};

use crate::{
    completion,
    error::{EXIT_FAILURE, EXIT_OK, Error},
    invocation::Invocation,
    json,
    output::{
        Column::{self, Left, Right},
        Format, Item,
    },
    text::{age, or_dash, rfc3339},
};

const COLUMNS: &[Column] = &[Left("FROM"), Left("TO"), Right("LENGTH"), Left("STATE"), Left("CAUSE"), Left("OFFSETS")];
/// Number of partitions that a row names, unless the table is wide.
const POSITIONS_SHOWN_MAX: usize = 3;

pub(super) const EXAMPLES: &str = "\
Examples:
  wsctl connector coverage trades --since 24h || true   # it fails if a gap is open
  wsctl connector coverage trades --since 10m -o json || true";

/// Arguments of `connector coverage`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Name of the connector
    #[arg(add = completion::connectors())]
    name: String,
    /// Length of the period, which ends now, such as 90m or 7d
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = period)]
    since: Duration,
}

fn period(text: &str) -> Result<Duration, String> {
    let period = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    if period < Duration::from_secs(1) { Err("the period must be at least 1s".to_owned()) } else { Ok(period) }
}

/// Returns 1 if the period has a gap that has not been filled, and 0 otherwise.
pub(super) async fn run(invocation: &mut Invocation, arguments: &Arguments) -> Result<u8, Error> {
    let Arguments { name, since } = arguments;
    let call = invocation.read_within(invocation.wait_timeout());
    let last_seconds = since.as_secs().saturating_add(u64::from(since.subsec_nanos() > 0));
    let request = GetCoverageRequest { name: name.clone(), last_seconds };
    let send = async |channel, request| CoverageServiceClient::new(channel).get_coverage(request).await;
    let periods = invocation.connection.call(call, request, send).await?.periods;
    let open_gaps = periods.iter().filter(|period| period.state() == State::Gap).count();
    let positions_max = if invocation.output.format == Format::Wide { usize::MAX } else { POSITIONS_SHOWN_MAX };
    let rows: Vec<Item> = periods.iter().map(|period| row(period, positions_max)).collect();
    let json = json::coverage(name, &periods, open_gaps);
    let table = invocation.output.table(COLUMNS, &rows);
    invocation.output.one(&Item { name: format!("connector/{name}"), json, cells: Vec::new() }, &table)?;
    if periods.iter().all(|period| period.state() == State::Unknown) {
        invocation.output.progress(
            "no record says anything about this period: the stream was idle or stopped, or the cluster version is below 3",
        );
    }
    Ok(if open_gaps == 0 { EXIT_OK } else { EXIT_FAILURE })
}

fn row(period: &CoveragePeriod, positions_max: usize) -> Item {
    let from = period.start_time.unwrap_or_default();
    let to = period.end_time.unwrap_or_default();
    let state = period.state().as_str_name().trim_start_matches("STATE_").to_lowercase();
    let offsets = positions(&period.positions, positions_max);
    let cells =
        vec![rfc3339(&from), rfc3339(&to), length(&from, &to), state, or_dash(&period.cause), or_dash(&offsets)];
    Item { name: String::new(), json: Value::Null, cells }
}

fn length(from: &Timestamp, to: &Timestamp) -> String {
    let millis = |moment: &Timestamp| i128::from(moment.seconds) * 1_000 + i128::from(moment.nanos / 1_000_000);
    match u64::try_from(millis(to) - millis(from)).unwrap_or(0) {
        ms @ 0..1_000 => format!("{ms}ms"),
        ms => age(ms / 1_000),
    }
}

fn positions(positions: &[RecordPosition], shown_max: usize) -> String {
    let shown = positions.iter().take(shown_max);
    let mut texts: Vec<String> = shown.map(|at| format!("{}/{}@{}", at.topic, at.partition, at.offset)).collect();
    if positions.len() > shown_max {
        texts.push(format!("and {} more", positions.len() - shown_max));
    }
    texts.join(" ")
}
