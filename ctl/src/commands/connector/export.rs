//! `wsctl connector export [NAME...]`: prints configurations in the format that `apply -f` and Kafka Connect accept.

use clap::Args;
use serde_json::{Value, json};
use twinfeed_proto::admin::{Connector, TargetState};

use super::{all, fetch};
use crate::{
    completion,
    error::Error,
    invocation::Invocation,
    output::{Format, Item},
};

pub(super) const EXAMPLES: &str = "\
Examples:
  wsctl connector export trades
  wsctl connector export > connectors.json";

/// The placeholder that the cluster returns instead of a secret.
const HIDDEN: &str = "[hidden]";

/// Arguments of `connector export`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Connector names. Default: all connectors
    #[arg(value_name = "NAME", add = completion::connectors())]
    names: Vec<String>,
}

pub(crate) async fn run(invocation: &mut Invocation, arguments: &Arguments) -> Result<(), Error> {
    let connectors = match arguments.names.as_slice() {
        [] => all(invocation).await?,
        names => {
            let mut connectors = Vec::new();
            for name in names {
                let call = invocation.read();
                connectors.push(fetch(invocation, call, name).await?);
            }
            connectors
        }
    };
    let hidden: usize =
        connectors.iter().map(|one| one.config.values().filter(|value| value.contains(HIDDEN)).count()).sum();
    if hidden > 0 {
        invocation.output.progress(&format!(
            "{hidden} values hold secrets and are exported as {HIDDEN}; only this cluster can resolve them, so fill them in for any other"
        ));
    }
    let definitions: Vec<Value> = connectors.iter().map(definition).collect();
    let output = invocation.output;
    match (output.format, definitions.as_slice()) {
        (Format::Table | Format::Wide | Format::Json, [only]) if !arguments.names.is_empty() => {
            output.document(only)?
        }
        (Format::Table | Format::Wide | Format::Json, all) => output.document(&json!(all))?,
        (Format::Yaml, all) => {
            for (i, definition) in all.iter().enumerate() {
                output.text(if i == 0 { "" } else { "---\n" })?;
                output.document(definition)?;
            }
        }
        (Format::Jsonl | Format::Name, _) => {
            let item = |(connector, json): (&Connector, Value)| Item {
                name: format!("connector/{}", connector.name),
                json,
                cells: Vec::new(),
            };
            output.list(&[], &connectors.iter().zip(definitions).map(item).collect::<Vec<_>>())?;
        }
    }
    Ok(())
}

/// Builds the request body for Kafka Connect's `POST /connectors`.
fn definition(connector: &Connector) -> Value {
    let mut definition = json!({ "name": connector.name, "config": connector.config });
    if matches!(connector.target_state(), TargetState::Paused | TargetState::Stopped) {
        let state = connector.target_state().as_str_name().trim_start_matches("TARGET_STATE_");
        definition["initial_state"] = json!(state);
    }
    definition
}
