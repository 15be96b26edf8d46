//! `wsctl drill NAME`: moves a running connector back and forth between its nodes and reports the duration and any
//! gaps. Moves are make-before-break and should lose nothing, so this verifies failover before a maintenance window.

use std::collections::HashSet;

use clap::Args;
use serde_json::{Value, json};
use twinfeed_proto::admin::{Event, FailoverConnectorResponse, StreamEventsRequest};

use super::{
    connector::failover::fail_over,
    events::{line, past},
    wait::{Condition, until},
};
use crate::{
    completion,
    error::{EXIT_FAILURE, EXIT_OK, Error},
    invocation::Invocation,
    json,
    output::Item,
};

pub(crate) const EXAMPLES: &str = "Examples:\n  wsctl drill trades";

/// Maximum number of events that the API returns.
const EVENTS_LAST: i32 = 1000;

/// Arguments of `drill`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Name of the connector; connectors that share its producer move with it
    #[arg(add = completion::connectors())]
    name: String,
    /// Number of moves; an even number ends on the original owner
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=20))]
    moves: u8,
}

/// Returns 0 when nothing was reported missing, 1 otherwise.
pub(crate) async fn run(invocation: &mut Invocation, arguments: &Arguments) -> Result<u8, Error> {
    let name = &arguments.name;
    let before: HashSet<String> = gaps(invocation, name).await?.iter().map(key).collect();
    let mut moves = Vec::new();
    for _ in 0..arguments.moves {
        invocation.output.progress(&format!("Waiting until {name} is redundant ..."));
        until(invocation, name, Condition::Redundant).await?;
        let moved = fail_over(invocation, name, None, uuid::Uuid::new_v4().to_string()).await?;
        let FailoverConnectorResponse { from_node, to_node, duration_ms, .. } = &moved;
        invocation.output.progress(&format!("{from_node} -> {to_node} in {duration_ms} ms"));
        moves.push(moved);
    }
    until(invocation, name, Condition::Redundant).await?;
    let gaps: Vec<Event> =
        gaps(invocation, name).await?.into_iter().filter(|gap| !before.contains(&key(gap))).collect();
    let longest_ms = moves.iter().map(|moved| moved.duration_ms).max().unwrap_or(0);
    let verdict = if gaps.is_empty() { "no message was reported missing" } else { "MESSAGES MAY BE MISSING" };
    let mut text = match moves.len() {
        1 => format!("connector/{name} moved in {longest_ms} ms; {verdict}\n"),
        times => format!("connector/{name} moved {times} times, the longest took {longest_ms} ms; {verdict}\n"),
    };
    gaps.iter().for_each(|gap| text.push_str(&format!("  {}\n", line(gap))));
    let json = json!({
        "connector": name,
        "moves": moves.iter().map(json::failover).collect::<Vec<Value>>(),
        "longestMs": longest_ms.to_string(),
        "gaps": gaps.iter().map(json::event).collect::<Vec<Value>>(),
    });
    invocation.output.one(&Item { name: format!("connector/{name}"), json, cells: Vec::new() }, &text)?;
    Ok(if gaps.is_empty() { EXIT_OK } else { EXIT_FAILURE })
}

async fn gaps(invocation: &mut Invocation, name: &str) -> Result<Vec<Event>, Error> {
    let wanted =
        StreamEventsRequest { last: EVENTS_LAST, no_follow: true, connector: name.to_owned(), ..Default::default() };
    Ok(past(invocation, wanted).await?.into_iter().filter(|event| event.kind == "gap").collect())
}

/// Identifies an event by its content. Node clocks differ, so timestamps cannot separate old events from new ones.
fn key(event: &Event) -> String {
    json::event(event).to_string()
}
