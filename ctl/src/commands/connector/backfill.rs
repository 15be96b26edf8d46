//! `wsctl connector backfill`: asks a connector's owner to fetch a period from the feed's archive.

use std::time::{Duration, SystemTime};

use clap::Args;
use serde_json::json;
use twinfeed_proto::admin::{
    BackfillConnectorRequest, BackfillConnectorResponse, coverage_service_client::CoverageServiceClient,
};

use super::fetch;
use crate::{completion, error::Error, invocation::Invocation, nodes, output::Item, text::count};

/// The longest time for which a node waits for a backfill.
const DEADLINE: Duration = Duration::from_secs(600);

pub(super) const EXAMPLES: &str = "\
Examples:
  wsctl connector backfill trades --from 2h --to 1h || true   # it fails if the connector has no archive
  wsctl connector backfill trades --from 2026-01-05T14:00:00Z --to 2026-01-05T15:00:00Z || true";

/// Arguments of `connector backfill`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Name of the connector
    #[arg(add = completion::connectors())]
    name: String,
    /// Start of the period: a time with its zone, such as 2026-01-05T14:00:00Z, or a duration before now, such as 90m
    #[arg(long, value_name = "TIME", value_parser = time)]
    from: SystemTime,
    /// End of the period, in the same forms. Default: now
    #[arg(long, value_name = "TIME", value_parser = time)]
    to: Option<SystemTime>,
}

fn time(text: &str) -> Result<SystemTime, String> {
    let time = match (text.parse::<jiff::Timestamp>(), humantime::parse_duration(text)) {
        (Ok(timestamp), _) => Some(timestamp.into()),
        (_, Ok(ago)) => SystemTime::now().checked_sub(ago),
        _ => {
            return Err(
                "expected a time with its zone, such as 2026-01-05T14:00:00Z, or a duration, such as 90m".into()
            );
        }
    };
    time.filter(|time| *time >= SystemTime::UNIX_EPOCH).ok_or_else(|| "the time must not be before 1970".to_owned())
}

pub(super) async fn run(invocation: &mut Invocation, Arguments { name, from, to }: &Arguments) -> Result<(), Error> {
    let to = to.unwrap_or_else(SystemTime::now);
    if *from >= to {
        return Err(Error::usage(
            "the period does not begin before its end",
            "make --from earlier than --to, or than now",
        ));
    }
    let call = invocation.read();
    let owner = fetch(invocation, call, name).await?.status.unwrap_or_default().owner;
    // Only the owner can backfill. If there is none, any node can say why.
    let reached = if owner.is_empty() { None } else { nodes::reach(invocation, &[owner]).await?.pop() };
    let mut connection = reached.map_or_else(|| invocation.connection.clone(), |(_, connection)| connection);
    let request =
        BackfillConnectorRequest { name: name.clone(), start_time: Some((*from).into()), end_time: Some(to.into()) };
    let send = async |channel, request| CoverageServiceClient::new(channel).backfill_connector(request).await;
    invocation.output.progress(&format!("Waiting for the backfill of {name} ..."));
    let answer = connection.call(invocation.repeatable_within(DEADLINE), request, send).await;
    let BackfillConnectorResponse { fetched, written } = answer.map_err(|error| match error.outcome_unknown() {
        true => error
            .hint("the backfill may continue; see wsctl events, or repeat this command, which writes nothing twice"),
        false => error,
    })?;
    let json = json!({ "fetched": fetched.to_string(), "written": written.to_string() });
    let text =
        format!("connector/{name} backfilled: {} messages fetched, {} written\n", count(fetched), count(written));
    Ok(invocation.output.one(&Item { name: format!("connector/{name}"), json, cells: Vec::new() }, &text)?)
}
