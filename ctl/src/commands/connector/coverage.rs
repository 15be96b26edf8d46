//! `wsctl connector coverage`: the complete periods and the gaps of streams, as their checkpoints and records state them.

mod summary;
mod table;
mod verdict;

use std::time::{Duration, SystemTime};

use clap::Args;
use serde_json::json;
use tonic::Status;
use twinfeed_proto::admin::{
    CoveragePeriod, ExamineCoverageRequest, ExamineCoverageResponse, ExaminedPeriod, GetCoverageRequest,
    coverage_period::State, coverage_service_client::CoverageServiceClient,
    history_service_client::HistoryServiceClient,
};

use self::summary::{Summary, WindowKind};
use super::{described, selection::ConnectorSelection};
use crate::{
    bulk,
    connection::{Call, Connection},
    error::{EXIT_FAILURE, EXIT_OK, Error},
    invocation::Invocation,
    json,
    output::{Format, Item, Output},
    period::{self, DAY},
};

/// Response size limit. A gap has an offset for each partition.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;

pub(super) const EXAMPLES: &str = "\
Examples:
  wsctl connector coverage trades --since 24h || true   # it fails if a gap is open
  wsctl connector coverage trades --since 10m -o json || true
  wsctl connector coverage 'tra*' --from 2h --to 1h || true
  wsctl connector coverage trades --date 2026-01-05 --strict || true   # it also fails if a period is unknown";

/// Arguments of `connector coverage`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    chosen: ConnectorSelection,
    /// Length of the period, which ends now, such as 90m or 7d
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = period::length)]
    since: Duration,
    /// Start of the period: a time with its zone, such as 2026-01-05T14:00:00Z, a date, or a duration before now, such as 90m
    #[arg(long, value_name = "TIME", value_parser = period::time, conflicts_with = "since")]
    from: Option<SystemTime>,
    /// End of the period, in the same forms. Default: now
    #[arg(long, value_name = "TIME", value_parser = period::time, requires = "from", conflicts_with = "since")]
    to: Option<SystemTime>,
    /// One day in UTC, such as 2026-01-05, yesterday or today
    #[arg(long, value_name = "DATE", value_parser = period::day, conflicts_with_all = ["since", "from", "to"])]
    date: Option<SystemTime>,
    /// Also fail if a period is unknown or none is complete. Excepted are the last 2 minutes of a period that ends now,
    /// and the time before the stream's start in the default period
    #[arg(long)]
    strict: bool,
    /// Judge only these symbols, separated by commas
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = clap::builder::NonEmptyStringValueParser::new())]
    symbols: Vec<String>,
    /// Judge only these kinds of message. A filled gap then still lacks books
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = ["trades", "books"])]
    kinds: Vec<String>,
}

impl Arguments {
    /// Returns the request without a connector's name.
    fn request(&self) -> Result<(ExamineCoverageRequest, WindowKind), Error> {
        let Some(from) = self.date.or(self.from) else {
            let last_seconds = self.since.as_secs().saturating_add(u64::from(self.since.subsec_nanos() > 0));
            let kind = if self.since == DAY { WindowKind::Default } else { WindowKind::UntilNow };
            return Ok((ExamineCoverageRequest { last_seconds, ..ExamineCoverageRequest::default() }, kind));
        };
        if from >= SystemTime::now() {
            return Err(Error::usage("the period begins in the future", "give an earlier --from or --date"));
        }
        let to = self.date.map(|start| start + DAY).or(self.to);
        period::between(from, to)?;
        let end_time = to.map(Into::into);
        let request =
            ExamineCoverageRequest { start_time: Some(from.into()), end_time, ..ExamineCoverageRequest::default() };
        Ok((request, end_time.map_or(WindowKind::UntilNow, WindowKind::Until)))
    }
}

/// The coverage of one stream.
struct Stream {
    name: String,
    coverage: ExamineCoverageResponse,
    summary: Summary,
    /// Why it fails `--strict`, if that is given.
    strict_failure: Option<String>,
}

impl Stream {
    fn has_passed(&self) -> bool {
        self.summary.open_gaps == 0 && self.strict_failure.is_none()
    }

    fn item(&self) -> Item {
        let mut json = json::coverage(&self.name, &self.coverage);
        json["openGaps"] = json!(self.summary.open_gaps);
        json["summary"] = self.summary.json();
        json["passed"] = json!(self.has_passed());
        Item { name: format!("connector/{}", self.name), json, cells: Vec::new() }
    }
}

/// Returns 1 if a stream has a gap that has not been filled or fails `--strict`, and 0 otherwise. If a stream cannot be
/// read, the others are printed before the error is returned.
pub(super) async fn run(invocation: &mut Invocation, arguments: &Arguments) -> Result<u8, Error> {
    let (request, window) = arguments.request()?;
    let selected = arguments.chosen.find(invocation).await?;
    if selected.names_market || !arguments.symbols.is_empty() || !arguments.kinds.is_empty() {
        return verdict::run(invocation, arguments, request, window).await;
    }
    let names = selected.connectors;
    let call = invocation.repeatable();
    let read = async |connection: &mut Connection, name: &String| {
        fetch(connection, call.clone(), ExamineCoverageRequest { name: name.clone(), ..request.clone() }).await
    };
    let (mut streams, mut unread, mut first_error) = (Vec::new(), Vec::new(), None);
    for group in names.chunks(bulk::CALLS_MAX) {
        for (name, answer) in bulk::call_all(&mut invocation.connection, group, &read).await {
            match answer {
                Ok(coverage) => {
                    let summary = Summary::of(&coverage);
                    let strict_failure = summary::strict_failure(&coverage, window).filter(|_| arguments.strict);
                    streams.push(Stream { name: name.clone(), coverage, summary, strict_failure });
                }
                Err(error) if error.has_reason("NO_FEED") && !arguments.chosen.is_named(name) => {
                    invocation.output.progress(&format!("connector/{name} is skipped: it reads no WebSocket feed"));
                }
                Err(error) => {
                    unread.push(name.clone());
                    first_error.get_or_insert(error);
                }
            }
        }
    }
    let is_one = arguments.chosen.is_one_name();
    if !streams.is_empty() {
        print(invocation.output, &streams, unread.len(), is_one)?;
    }
    match first_error {
        Some(error) if is_one => Err(error),
        Some(error) => Err(error.hint(format!("the coverage of {} could not be read", described(&unread)))),
        None if streams.is_empty() => Err(Status::not_found("no matching connector reads a WebSocket feed").into()),
        None => {
            let (mut definitions, mut has_passed) = (selected.definitions, true);
            if !definitions.is_empty() {
                let names = definitions.iter().map(|definition| definition.name.clone()).collect();
                match verdict::definitions_pass(invocation, names, request, (arguments.strict, window)).await {
                    Ok(have_passed) => has_passed = have_passed,
                    // The records' headers still answer for each connector.
                    Err(error) => {
                        invocation.output.progress(&format!("The market's symbols cannot be judged: {error}"));
                        (definitions, has_passed) = (Vec::new(), !arguments.strict);
                    }
                }
            }
            let is_judged = |stream: &Stream| definitions.iter().any(|it| it.connectors.contains(&stream.name));
            Ok(if has_passed && streams.iter().all(|it| is_judged(it) || it.has_passed()) {
                EXIT_OK
            } else {
                EXIT_FAILURE
            })
        }
    }
}

async fn fetch(
    connection: &mut Connection,
    call: Call,
    request: ExamineCoverageRequest,
) -> Result<ExamineCoverageResponse, Error> {
    let send = async |channel, request| {
        HistoryServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX).examine_coverage(request).await
    };
    match connection.call(call.clone(), request.clone(), send).await {
        Err(error) if error.is_unknown_method() => fetch_from_older_node(connection, call, request).await,
        answer => answer,
    }
}

/// Uses `GetCoverage`, which knows neither bounds nor the details of a period.
async fn fetch_from_older_node(
    connection: &mut Connection,
    call: Call,
    ExamineCoverageRequest { name, last_seconds, start_time, .. }: ExamineCoverageRequest,
) -> Result<ExamineCoverageResponse, Error> {
    if start_time.is_some() {
        let error = Error::from(Status::failed_precondition("the node is too old for --from, --to and --date"));
        return Err(error.hint("use --since, or upgrade the node"));
    }
    let send = async |channel, request| {
        CoverageServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX).get_coverage(request).await
    };
    let coverage = connection.call(call, GetCoverageRequest { name, last_seconds }, send).await?;
    let examined = |CoveragePeriod { state, start_time, end_time, cause, positions }| ExaminedPeriod {
        state,
        start_time,
        end_time,
        cause,
        positions,
        ..ExaminedPeriod::default()
    };
    let periods = coverage.periods.into_iter().map(examined).collect();
    Ok(ExamineCoverageResponse { periods, ..ExamineCoverageResponse::default() })
}

fn print(output: Output, streams: &[Stream], unread: usize, is_one: bool) -> Result<(), Error> {
    match (output.format, streams) {
        (Format::Table | Format::Wide, _) => output.text(&table::render(output, streams, unread, is_one))?,
        (_, [only]) if is_one => output.one(&only.item(), "")?,
        _ => output.list(&[], &streams.iter().map(Stream::item).collect::<Vec<_>>())?,
    }
    for Stream { name, coverage, strict_failure, .. } in streams {
        let tell = |text: &str| match is_one {
            true => output.progress(text),
            false => output.progress(&format!("connector/{name}: {text}")),
        };
        if !coverage.checkpoint_problem.is_empty() {
            tell(&format!("warning: only the records' headers were read: {}", coverage.checkpoint_problem));
        }
        if coverage.periods.iter().all(|period| period.state() == State::Unknown) {
            tell(
                "no record says anything about this period: the stream was idle or stopped, or the cluster version is below 3",
            );
        }
        if let Some(why) = strict_failure {
            tell(&format!("--strict fails: {why}"));
        }
    }
    Ok(())
}
