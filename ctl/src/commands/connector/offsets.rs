//! `wsctl connector offsets NAME`: shows, alters or resets the offsets of a file or database connector, or the cursor
//! of a WebSocket connector.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Value, json};
use twinfeed_proto::admin::{
    AlterConnectorOffsetsRequest, ConnectorOffset, GetConnectorOffsetsRequest,
    connector_service_client::ConnectorServiceClient as Client,
};

use crate::{
    completion,
    definitions::contents,
    error::Error,
    invocation::Invocation,
    output::{
        Column::{self, Left},
        Item,
    },
};

pub(super) const EXAMPLES: &str = "\
Examples:
  wsctl connector offsets trades
  wsctl connector offsets trades -o json";

const COLUMNS: &[Column] = &[Left("PARTITION"), Left("OFFSET")];

/// Arguments of `connector offsets`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Name of the connector
    #[arg(add = completion::connectors())]
    name: String,
    /// Set the offsets in this file (`-` for stdin), in the format of `-o json` or of Kafka Connect; null removes an offset
    #[arg(long, value_name = "FILE")]
    alter: Option<PathBuf>,
    /// Remove all offsets, so that the connector starts from the beginning
    #[arg(long, conflicts_with = "alter")]
    reset: bool,
}

pub(super) async fn run(invocation: &mut Invocation, arguments: &Arguments) -> Result<(), Error> {
    let Arguments { name, alter, reset } = arguments;
    if *reset {
        invocation.confirm(&format!("resetting the offsets of {name}"), "its name", name)?;
    }
    if *reset || alter.is_some() {
        let offsets = alter.as_deref().map(read).transpose()?.unwrap_or_default();
        let request = AlterConnectorOffsetsRequest { name: name.clone(), offsets, reset: *reset };
        let call = invocation.movement(format!("wsctl connector offsets {name}"));
        let send = async |channel, request| Client::new(channel).alter_connector_offsets(request).await;
        invocation.connection.call(call, request, send).await?;
        invocation.output.progress(&format!("connector/{name} offsets {}", if *reset { "reset" } else { "altered" }));
    }
    let call = invocation.read_within(invocation.wait_timeout());
    let request = GetConnectorOffsetsRequest { name: name.clone() };
    let send = async |channel, request| Client::new(channel).get_connector_offsets(request).await;
    let offsets = invocation.connection.call(call, request, send).await?.offsets;
    if offsets.is_empty() {
        invocation.output.progress(&format!("connector/{name} has no offsets"));
    }
    let parsed = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
    let shown = offsets.iter().map(|it| json!({ "partition": parsed(&it.partition), "offset": parsed(&it.offset) }));
    let json = json!({ "offsets": shown.collect::<Vec<_>>() });
    let row =
        |it: ConnectorOffset| Item { name: String::new(), json: Value::Null, cells: vec![it.partition, it.offset] };
    let table = invocation.output.table(COLUMNS, &offsets.into_iter().map(row).collect::<Vec<_>>());
    Ok(invocation.output.one(&Item { name: format!("connector/{name}"), json, cells: Vec::new() }, &table)?)
}

fn read(path: &Path) -> Result<Vec<ConnectorOffset>, Error> {
    let invalid = |why: &str| {
        let format = r#"expected {"offsets":[{"partition":{...},"offset":{...}}]}"#;
        Error::usage(format!("{}: {why}", path.display()), format)
    };
    let document: Value = serde_json::from_str(&contents(path)?).map_err(|error| invalid(&error.to_string()))?;
    let offset = |entry: &Value| match (entry.get("partition"), entry.get("offset")) {
        (Some(partition @ Value::Object(_)), Some(offset @ (Value::Object(_) | Value::Null))) => Ok(ConnectorOffset {
            partition: partition.to_string(),
            offset: if offset.is_null() { String::new() } else { offset.to_string() },
        }),
        _ => Err(invalid("an entry lacks its partition or offset")),
    };
    document["offsets"].as_array().ok_or_else(|| invalid("there is no list of offsets"))?.iter().map(offset).collect()
}
