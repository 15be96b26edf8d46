//! `wsctl cluster transfer-leader NODE`. The request goes directly to that node, as only it can start its election.

use serde_json::json;
use twinfeed_proto::admin::{LeadClusterRequest, cluster_service_client::ClusterServiceClient};

use crate::{error::Error, invocation::Invocation, nodes, output::Item};

pub(crate) async fn run(invocation: &mut Invocation, node: String) -> Result<(), Error> {
    let mut reached = nodes::reach(invocation, std::slice::from_ref(&node)).await?;
    let (_, connection) = reached.first_mut().expect("one connection per name");
    let call = invocation.change("wsctl cluster status");
    let send = async |channel, request| ClusterServiceClient::new(channel).lead_cluster(request).await;
    let led = connection.call(call, LeadClusterRequest {}, send).await?;
    let since = if led.former_leader == led.leader {
        "as before".to_owned()
    } else {
        format!("after {} (term {})", led.former_leader, led.term)
    };
    let item = Item {
        name: format!("node/{node}"),
        json: json!({ "leader": led.leader, "formerLeader": led.former_leader, "term": led.term }),
        cells: Vec::new(),
    };
    Ok(invocation.output.one(&item, &format!("node/{node} leads the cluster, {since}\n"))?)
}
