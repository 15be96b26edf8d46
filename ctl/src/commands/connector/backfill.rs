//! `wsctl connector backfill`: asks a connector's owner to fetch a period from the feed's archive.

use std::{
    convert::Infallible,
    io::{self, IsTerminal as _},
    ops::Range,
    time::{Duration, SystemTime},
};

use clap::Args;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use serde_json::json;
use twinfeed_proto::admin::{
    BackfillConnectorRequest, BackfillConnectorResponse, ListStreamHistoriesRequest,
    coverage_service_client::CoverageServiceClient,
};

use super::{
    fetch,
    selection::{ConnectorSelection, Done, Selected, each},
};
use crate::{
    connection::{Call, Connection},
    error::Error,
    histories,
    invocation::Invocation,
    nodes,
    output::{Format, Item},
    period,
    text::{count, printable},
};

/// The longest time for which a node waits for a backfill.
const DEADLINE: Duration = Duration::from_secs(600);
const ARCHIVE: &str = "twinfeed.backfill.url";
const PROGRESS_EVERY: Duration = Duration::from_millis(500);

pub(super) const EXAMPLES: &str = "\
Examples:
  wsctl connector backfill trades --from 2h --to 1h || true   # it fails if the connector has no archive
  wsctl connector backfill 'tra*' --from 2026-01-05T14:00:00Z --to 2026-01-05T15:00:00Z || true";

/// Arguments of `connector backfill`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    chosen: ConnectorSelection,
    /// Start of the period: a time with its zone, such as 2026-01-05T14:00:00Z, a date, or a duration before now, such as 90m
    #[arg(long, value_name = "TIME", value_parser = period::time, required_unless_present = "date")]
    from: Option<SystemTime>,
    /// End of the period, in the same forms. Default: now
    #[arg(long, value_name = "TIME", value_parser = period::time)]
    to: Option<SystemTime>,
    /// One day in UTC, such as 2026-01-05, yesterday or today
    #[arg(long, value_name = "DATE", value_parser = period::day, conflicts_with_all = ["from", "to"])]
    date: Option<SystemTime>,
}

pub(super) async fn run(
    invocation: &mut Invocation,
    Arguments { chosen, from, to, date }: &Arguments,
) -> Result<(), Error> {
    let period = period::between(
        date.or(*from).unwrap_or(SystemTime::UNIX_EPOCH),
        date.map(|start| start + period::DAY).or(*to),
    )?;
    let Selected { connectors: mut names, definitions, names_market } = chosen.find(invocation).await?;
    // A market's books have no archive.
    let has_archive =
        |name: &String| definitions.iter().any(|it| it.connectors.contains(name) && it.config.contains_key(ARCHIVE));
    if names_market && names.iter().any(has_archive) {
        names.retain(|name| {
            has_archive(name) || definitions.iter().all(|it| it.config.is_empty() || !it.connectors.contains(name))
        });
    }
    each(invocation, &names, async |invocation, name| {
        let (mut item, text) = backfill(invocation, name, &period).await?;
        if !chosen.is_one_name() || names_market {
            item.json["name"] = json!(name);
        }
        Ok((item, text))
    })
    .await
}

async fn backfill(invocation: &mut Invocation, name: &str, period: &Range<SystemTime>) -> Result<Done, Error> {
    let call = invocation.read();
    let owner = fetch(invocation, call, name).await?.status.unwrap_or_default().owner;
    // Only the owner can backfill. If there is none, any node can say why.
    let reached = if owner.is_empty() { None } else { nodes::reach(invocation, &[owner]).await?.pop() };
    let mut connection = reached.map_or_else(|| invocation.connection.clone(), |(_, connection)| connection);
    let request = BackfillConnectorRequest {
        name: name.to_owned(),
        start_time: Some(period.start.into()),
        end_time: Some(period.end.into()),
    };
    let send = async |channel, request| CoverageServiceClient::new(channel).backfill_connector(request).await;
    invocation.output.progress(&format!("Waiting for the backfill of {name} ..."));
    let output = invocation.output;
    let shows_bar =
        matches!(output.format, Format::Table | Format::Wide) && !output.quiet && io::stderr().is_terminal();
    let progress = show_progress(connection.clone(), invocation.read(), name);
    let answer = tokio::select! {
        answer = connection.call(invocation.repeatable_within(DEADLINE), request, send) => answer,
        never = progress, if shows_bar => match never {},
    };
    let BackfillConnectorResponse { fetched, written } = answer.map_err(|error| match error.outcome_unknown() {
        true => error
            .hint("the backfill may continue; see wsctl events, or repeat this command, which writes nothing twice"),
        false => error,
    })?;
    let json = json!({ "fetched": fetched.to_string(), "written": written.to_string() });
    let text =
        format!("connector/{name} backfilled: {} messages fetched, {} written\n", count(fetched), count(written));
    Ok((Item { name: format!("connector/{name}"), json, cells: Vec::new() }, text))
}

/// Draws a bar on stderr from the connector's history, until it is dropped.
async fn show_progress(mut connection: Connection, call: Call, name: &str) -> Infallible {
    let style = ProgressStyle::with_template("{elapsed:>4} [{bar:30}] {wide_msg}").expect("a valid template");
    let bar = ProgressBar::new(1).with_style(style.progress_chars("=> ")).with_finish(ProgressFinish::AndClear);
    loop {
        let request = ListStreamHistoriesRequest { name: name.to_owned() };
        let answer = connection.call(call.clone(), request, histories::list).await;
        if answer.as_ref().is_err_and(Error::is_unknown_method) {
            // An older node would record every further call as a denial.
            bar.enable_steady_tick(PROGRESS_EVERY);
            std::future::pending::<()>().await;
        }
        // The backfill does not depend on this call, and reports its own errors.
        let fill = answer.ok().and_then(|mut answer| answer.histories.remove(name)?.fill);
        if let Some(fill) = fill.filter(|fill| fill.manual) {
            bar.set_length(fill.symbols.max(1));
            bar.set_position(fill.symbols_done);
            let symbols = (fill.symbols > 1).then(|| format!("{}/{} symbols", fill.symbols_done, fill.symbols));
            let parts = [symbols.unwrap_or_default(), format!("{} written", count(fill.written)), fill.reason];
            let parts: Vec<_> = parts.into_iter().filter(|part| !part.is_empty()).collect();
            bar.set_message(printable(&parts.join(", ")));
        }
        bar.tick();
        tokio::time::sleep(PROGRESS_EVERY).await;
    }
}
