//! Connections to individual nodes. Any node answers for the cluster, but node-local data must be requested directly.

use std::{collections::BTreeMap, time::Duration};

use twinfeed_proto::admin::{GetServerInfoRequest, cluster_service_client::ClusterServiceClient};

use crate::{commands::cluster, connection::Connection, error::Error, invocation::Invocation};

/// Timeout for asking an endpoint which node it is.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a connection to each named node. Prefers a configured endpoint that identifies itself as that node, because
/// the cluster's own addresses may be unreachable from here. Otherwise uses the admin address in the member list.
///
/// # Errors
/// Fails if the members cannot be fetched, or if a name is not a member.
pub(crate) async fn reach(invocation: &mut Invocation, names: &[String]) -> Result<Vec<(String, Connection)>, Error> {
    let mut known = BTreeMap::new();
    for endpoint in invocation.connection.endpoints().to_vec() {
        let mut connection = invocation.connection.to_endpoint(&endpoint)?;
        let call = invocation.read_within(IDENTIFY_TIMEOUT);
        let send = async |channel, request| ClusterServiceClient::new(channel).get_server_info(request).await;
        if let Ok(info) = connection.call(call, GetServerInfoRequest {}, send).await {
            known.insert(info.node, connection);
        }
    }
    let members = cluster::fetch(invocation).await?;
    let mut reached = Vec::new();
    for name in names {
        let connection = match known.remove(name) {
            Some(connection) => connection,
            None => {
                let member = members.iter().find(|member| member.name == *name);
                let unknown_node =
                    || Error::usage(format!("node {name:?} does not exist"), "see: wsctl cluster members");
                invocation.connection.to_endpoint(&member.ok_or_else(unknown_node)?.admin_address)?
            }
        };
        reached.push((name.clone(), connection));
    }
    Ok(reached)
}
