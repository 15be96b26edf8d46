//! `wsctl node retire NODE`: scales the cluster down by one node.

use serde_json::json;
use twinfeed_proto::admin::{RetireNodeRequest, maintenance_service_client::MaintenanceServiceClient};

use crate::{error::Error, invocation::Invocation, output::Item};

pub(crate) async fn run(invocation: &mut Invocation, node: String) -> Result<(), Error> {
    invocation.confirm(&format!("permanently retiring node {node:?}"), "its name", &node)?;
    invocation.output.progress(&format!("Retiring {node} ..."));
    let call = invocation.repeatable();
    let send = async |channel, request| MaintenanceServiceClient::new(channel).retire_node(request).await;
    let moved = invocation.connection.call(call, RetireNodeRequest { node: node.clone() }, send).await?.moved;
    let json = json!({ "node": node, "result": "retired", "moved": moved });
    let item = Item { name: format!("node/{node}"), json, cells: Vec::new() };
    Ok(invocation.output.one(&item, &format!("node/{node} retired; stop it, and delete its data directory\n"))?)
}
