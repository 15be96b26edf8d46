//! `wsctl wait connector/NAME --for=...`: blocks until a connector meets a condition, for scripts and tests.

use std::time::{Duration, Instant};

use clap::Args;
use tonic::{Code, Status};
use twinfeed_proto::admin::{Connector, ConnectorState, ConnectorStatus, Redundancy};

use super::connector::{self, state_name, state_word};
use crate::{completion, error::Error, invocation::Invocation};

/// Short enough to go unnoticed. A poll is cheap for a node: an in-memory read after one heartbeat round.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Delay before the first progress line and between two. Short waits print none, and a status with a counter prints few.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);

pub(crate) const EXAMPLES: &str = "\
Examples:
  wsctl wait connector/trades --for=delivering
  wsctl wait connector/trades --for=redundant --timeout 2m
  wsctl wait connector/trades --for=ready
  wsctl wait connector/trades --for=state=RUNNING
  wsctl wait connector/quotes --for=deleted";

/// Arguments of `wait`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Connector to wait for, as `connector/NAME`
    #[arg(value_name = "connector/NAME", value_parser = connector_name, add = completion::connector_paths())]
    target: String,
    /// Condition: `delivering`, `redundant` (no single fault loses data), `ready` (connected and not at risk, with or
    /// without messages), `state=STATE` or `deleted`
    #[arg(long = "for", value_name = "CONDITION", value_parser = condition)]
    condition: Condition,
}

/// A condition to wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    /// Records reach Kafka.
    Delivering,
    /// Delivering, and no single fault loses data.
    Redundant,
    /// Running with all its configured subscriptions and no problems, even if no message has arrived.
    Ready,
    State(ConnectorState),
    Deleted,
}

impl Condition {
    fn word(self) -> &'static str {
        match self {
            Self::Delivering => "delivering",
            Self::Redundant => "redundant",
            Self::Ready => "ready",
            Self::State(state) => state_name(state),
            Self::Deleted => "deleted",
        }
    }
}

pub(super) fn connector_name(text: &str) -> Result<String, String> {
    match text.split_once('/') {
        Some(("connector" | "connectors" | "conn", name)) if !name.is_empty() => Ok(name.to_owned()),
        _ => Err("expected connector/NAME".to_owned()),
    }
}

fn condition(text: &str) -> Result<Condition, String> {
    match text.split_once('=') {
        None if text == "delivering" => Ok(Condition::Delivering),
        None if text == "redundant" => Ok(Condition::Redundant),
        None if text == "ready" => Ok(Condition::Ready),
        None if text == "deleted" => Ok(Condition::Deleted),
        Some(("state", state)) => ConnectorState::from_str_name(&format!("CONNECTOR_STATE_{}", state.to_uppercase()))
            .map(Condition::State)
            .ok_or_else(|| "states: RUNNING PAUSED STOPPED FAILED UNASSIGNED STARTING".to_owned()),
        _ => Err("expected delivering, redundant, ready, state=STATE or deleted".to_owned()),
    }
}

pub(crate) async fn run(invocation: &mut Invocation, arguments: &Arguments) -> Result<(), Error> {
    until(invocation, &arguments.target, arguments.condition).await?;
    invocation.output.progress(&format!("connector/{} is {}", arguments.target, arguments.condition.word()));
    Ok(())
}

/// Waits for the condition. Prints the status on stderr when it changes. Temporarily unavailable nodes do not end the wait.
///
/// # Errors
/// [`Error::TimedOut`] with the last state seen; NOT_FOUND immediately, unless the condition is `deleted`.
pub(crate) async fn until(invocation: &mut Invocation, name: &str, condition: Condition) -> Result<(), Error> {
    let expires = Instant::now() + invocation.wait_timeout();
    let (mut printed, mut printed_at) = (String::new(), Instant::now());
    loop {
        let call = invocation.read_within(expires.saturating_duration_since(Instant::now()));
        let seen = match connector::fetch(invocation, call, name).await {
            Ok(connector) if holds(&connector, condition)? => return Ok(()),
            Ok(connector) => last_seen(&connector),
            Err(error) if error.code() == Some(Code::NotFound) && condition == Condition::Deleted => return Ok(()),
            Err(error) if error.is_transient() || matches!(error, Error::TimedOut { .. }) => error.to_string(),
            Err(error) => return Err(error),
        };
        if Instant::now() + POLL_INTERVAL >= expires {
            let waited = humantime::format_duration(invocation.wait_timeout());
            let hints = vec![format!("last seen: {seen}"), format!("see: wsctl connector describe {name}")];
            return Err(Error::TimedOut {
                what: format!("connector/{name} was not {} within {waited}", condition.word()),
                hints,
            });
        }
        if seen != printed && printed_at.elapsed() >= PROGRESS_INTERVAL {
            invocation.output.progress(&format!("  {seen}"));
            (printed, printed_at) = (seen, Instant::now());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn holds(connector: &Connector, condition: Condition) -> Result<bool, Error> {
    let Some(status) = &connector.status else { return Ok(false) };
    Ok(match condition {
        Condition::Delivering => status.state() == ConnectorState::Running && status.has_data,
        // A task continues from its offsets, so no fault loses data.
        Condition::Redundant if !status.tasks.is_empty() => status.state() == ConnectorState::Running,
        Condition::Redundant if status.redundancy() == Redundancy::Single => {
            let what = format!("connector/{} has a single subscription, so it cannot become redundant", connector.name);
            let help = format!("change it with: wsctl connector set {} twinfeed.redundancy=dual", connector.name);
            return Err(Error::from(Status::failed_precondition(what)).hint(help));
        }
        Condition::Redundant => {
            let is_reserved = status.redundancy() != Redundancy::Triple || status.faults_covered > 1 || status.idle;
            status.state() == ConnectorState::Running && status.aligned && !status.at_risk && is_reserved
        }
        Condition::Ready => status.state() == ConnectorState::Running && !status.at_risk && status.message.is_empty(),
        Condition::State(state) => status.state() == state,
        Condition::Deleted => false,
    })
}

fn last_seen(connector: &Connector) -> String {
    let describe =
        |status: &ConnectorStatus| if status.message.is_empty() { status.note.clone() } else { status.message.clone() };
    let message = connector.status.as_ref().map(describe).unwrap_or_default();
    let at_risk = connector.status.as_ref().is_some_and(|status| status.at_risk);
    let risk = if at_risk { ", at risk" } else { "" };
    let why = if message.is_empty() { String::new() } else { format!(": {message}") };
    format!("{}{risk}{why}", state_word(connector))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_and_targets_are_parsed_strictly() {
        assert_eq!(condition("delivering"), Ok(Condition::Delivering));
        assert_eq!(condition("state=running"), Ok(Condition::State(ConnectorState::Running)));
        for bad in ["", "state=", "state=HAPPY", "delivering=1", "feeds=2"] {
            assert!(condition(bad).is_err(), "{bad}");
        }
        assert_eq!(connector_name("connector/btc"), Ok("btc".to_owned()));
        for bad in ["btc", "connector/", "node/n1"] {
            assert!(connector_name(bad).is_err(), "{bad}");
        }
    }
}
