//! `wsctl wait cluster`: blocks until the next node of a rolling restart may stop.

use std::time::Instant;

use twinfeed_proto::admin::{
    ConnectorState, GetStatusRequest, GetStatusResponse, cluster_service_client::ClusterServiceClient,
};
use twinfeed_wire::expiry::{EXPIRED, EXPIRES};

use super::{
    connector::state_word,
    wait::{Wait, is_temporary},
};
use crate::{error::Error, invocation::Invocation};

/// The number of reasons that a progress line names.
const REASONS_SHOWN_MAX: usize = 3;

pub(super) async fn run(invocation: &mut Invocation) -> Result<(), Error> {
    let mut wait = Wait::begin(invocation, "the cluster was not ready".to_owned(), "wsctl status".to_owned());
    // Fixed by the first answer, since a busy cluster always has a node that is an entry behind.
    let mut applied = None;
    let mut is_alone = false;
    let mut near_expiry = None;
    loop {
        let call = invocation.read_within(wait.expires.saturating_duration_since(Instant::now()));
        let send = async |channel, request| ClusterServiceClient::new(channel).get_status(request).await;
        let reasons = match invocation.connection.call(call, GetStatusRequest {}, send).await {
            Ok(status) if status.linearizable => {
                let highest = status.members.iter().map(|member| member.applied_index).max().filter(|it| *it > 0);
                applied = applied.or(highest);
                is_alone = status.members.len() == 1;
                near_expiry = node_problem(&status, EXPIRES);
                obstacles(&status, applied.unwrap_or(u64::MAX))
            }
            Ok(_) => vec!["no leader has confirmed the status".to_owned()],
            Err(error) if is_temporary(&error) => vec![error.to_string()],
            Err(error) => return Err(error),
        };
        let seen = match reasons.split_at(reasons.len().min(REASONS_SHOWN_MAX)) {
            ([], _) => break,
            (shown, []) => shown.join("; "),
            (shown, rest) => format!("{}; and {} more", shown.join("; "), rest.len()),
        };
        wait.pause(invocation, seen).await?;
    }
    if let Some(problem) = near_expiry {
        invocation.output.progress(&format!("warning: {problem}"));
    }
    let caveat = if is_alone {
        ", but has no redundancy: it has one node, and loses messages whenever that is down"
    } else {
        ""
    };
    invocation.output.progress(&format!("cluster is ready{caveat}"));
    Ok(())
}

/// Lists why no node should stop now.
fn obstacles(status: &GetStatusResponse, applied_index: u64) -> Vec<String> {
    let nodes = status.members.iter().filter_map(|member| {
        let why = match (member.up, member.voter, member.applied_index >= applied_index) {
            (false, ..) => "is not up",
            (_, false, _) => "is not a voter",
            (.., false) => "has not caught up",
            (true, true, true) => return None,
        };
        Some(format!("node/{} {why}", member.name))
    });
    // On a single node every stream is always at risk.
    let has_other_nodes = status.members.len() > 1;
    let connectors = status.connectors.iter().filter_map(|connector| {
        let now = connector.status.as_ref()?;
        let is_starting = matches!(now.state(), ConnectorState::Starting | ConnectorState::Unknown);
        let why = if is_starting { state_word(connector).to_string() } else { "at risk".to_owned() };
        (is_starting || (now.at_risk && has_other_nodes)).then(|| format!("connector/{} is {why}", connector.name))
    });
    node_problem(status, EXPIRED).into_iter().chain(nodes).chain(connectors).collect()
}

/// Returns the first problem that begins with a node's name and these words.
fn node_problem(status: &GetStatusResponse, words: &str) -> Option<String> {
    let is_wanted = |text: &&String| status.members.iter().any(|it| text.starts_with(&format!("{} {words}", it.name)));
    status.problems.iter().find(is_wanted).cloned()
}

#[cfg(test)]
mod tests {
    use twinfeed_proto::admin::{Connector, ConnectorStatus, Member};

    use super::*;

    #[test]
    fn every_node_must_be_a_current_voter_and_every_stream_redundant() {
        let member = |name: &str, up, voter, applied_index| Member {
            name: name.into(),
            up,
            voter,
            applied_index,
            ..Member::default()
        };
        let connector = |name: &str, state: ConnectorState, at_risk| {
            let status = Some(ConnectorStatus { state: state.into(), at_risk, ..ConnectorStatus::default() });
            Connector { name: name.into(), status, ..Connector::default() }
        };
        let mut status = GetStatusResponse {
            members: vec![
                member("a", true, true, 9),
                member("b", false, true, 9),
                member("c", true, false, 9),
                member("d", true, true, 8),
            ],
            connectors: vec![
                connector("p", ConnectorState::Paused, false),
                connector("r", ConnectorState::Running, true),
                connector("s", ConnectorState::Starting, false),
            ],
            ..GetStatusResponse::default()
        };
        let expected = [
            "node/b is not up",
            "node/c is not a voter",
            "node/d has not caught up",
            "connector/r is at risk",
            "connector/s is STARTING",
        ];
        assert_eq!(obstacles(&status, 9), expected);
        status.members.truncate(1);
        assert_eq!(obstacles(&status, 9), expected[4..]);
    }
}
