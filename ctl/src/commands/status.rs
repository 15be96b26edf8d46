//! `wsctl status`: a one-screen summary of the cluster, with its health as the exit code.

use std::{collections::BTreeMap, time::SystemTime};

use twinfeed_proto::admin::{
    Connector, ConnectorState, GetStatusRequest, GetStatusResponse, cluster_service_client::ClusterServiceClient,
};

use super::connector::{COLUMNS, columns, described, item};
use crate::{
    error::{EXIT_OK, Error},
    histories::Histories,
    invocation::Invocation,
    json,
    output::{Format, Item},
    text::printable,
};

/// Response size limit. The maximum of 10,000 connectors needs about a tenth of it.
const STATUS_BYTES_MAX: usize = 64 * 1024 * 1024;
const DEGRADED: u8 = 1;
const CRITICAL: u8 = 2;

/// Prints the summary and returns 0 for healthy, 1 for degraded, 2 for critical.
pub(crate) async fn run(invocation: &mut Invocation) -> Result<u8, Error> {
    let status = fetch(invocation).await?;
    let histories = Histories::fetch(invocation, None).await;
    let document = || {
        let mut document = json::cluster(&status);
        document["connectors"].as_array_mut().into_iter().flatten().for_each(|it| histories.add_to(it));
        document
    };
    let output = invocation.output;
    let now = SystemTime::now();
    let items: Vec<Item> = status.connectors.iter().map(|connector| item(connector, now)).collect();
    match output.format {
        Format::Table | Format::Wide => {
            let table = output.table(&columns(&status.connectors), &items);
            output.text(&format!(
                "{}{table}{}{}{}",
                head(&status),
                tail(&status),
                notes(&status),
                history_notes(&status, &histories)
            ))?
        }
        Format::Json | Format::Yaml => output.document(&document())?,
        Format::Jsonl => output.text(&format!("{}\n", document()))?,
        Format::Name => output.list(COLUMNS, &items)?,
    }
    Ok(health(&status))
}

/// Fetches the status of the whole cluster.
pub(crate) async fn fetch(invocation: &mut Invocation) -> Result<GetStatusResponse, Error> {
    let call = invocation.read();
    invocation
        .connection
        .call(call, GetStatusRequest {}, async |channel, request| {
            ClusterServiceClient::new(channel).max_decoding_message_size(STATUS_BYTES_MAX).get_status(request).await
        })
        .await
}

/// Formats the line above the table: cluster, nodes, leader and version.
pub(crate) fn head(status: &GetStatusResponse) -> String {
    if has_not_joined(status) {
        return format!("This node is not in a cluster yet; its log says why   v{}\n", printable(&status.version));
    }
    let up = status.members.iter().filter(|member| member.up).count();
    let leader = if status.leader.is_empty() {
        format!("no leader (term {})", status.term)
    } else {
        format!("leader {} (term {})", status.leader, status.term)
    };
    let stale = if status.linearizable { "" } else { "   not confirmed by a quorum, possibly stale" };
    let nodes = status.members.len();
    let unknown = match status.members.iter().filter(|member| member.unknown).count() {
        0 => String::new(),
        unknown => format!(", {unknown} unknown"),
    };
    let line = format!(
        "Cluster {}   {up}/{nodes} nodes up{unknown}   {leader}   v{}{stale}",
        status.cluster_name, status.version
    );
    format!("{}\n", printable(&line))
}

fn tail(status: &GetStatusResponse) -> String {
    // The node's advice on a missing leader assumes a cluster that has lost its quorum.
    let applies = |problem: &&String| !(has_not_joined(status) && problem.starts_with("no leader"));
    status.problems.iter().filter(applies).map(|problem| format!("! {}\n", printable(problem))).collect()
}

/// Lists what holds running tasks back. A note is not a fault, so it does not affect the exit code.
fn notes(status: &GetStatusResponse) -> String {
    let mut lines = String::new();
    for connector in &status.connectors {
        let tasks = connector.status.as_ref().map_or(&[][..], |status| &status.tasks);
        for task in tasks.iter().filter(|task| !task.note.is_empty()) {
            let number = if tasks.len() > 1 { format!(", task {}", task.index) } else { String::new() };
            lines += &printable(&format!("note: connector/{}{number}: {}", connector.name, task.note));
            lines.push('\n');
        }
    }
    lines
}

/// Lists the notes on gaps, fills, checkpoints and clocks. One that many streams share, such as a missing ACL, is listed once.
fn history_notes(status: &GetStatusResponse, histories: &Histories) -> String {
    let mut order = Vec::new();
    let mut concerned: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for connector in &status.connectors {
        for note in histories.notes(&connector.name) {
            let names = concerned.entry(note).or_default();
            if names.is_empty() {
                order.push(note.as_str());
            }
            names.push(connector.name.clone());
        }
    }
    let line = |note: &str| match concerned[note].as_slice() {
        [only] => format!("note: connector/{only}: {note}"),
        many => format!("note: {}: {note}", described(many)),
    };
    order.into_iter().map(|note| printable(&line(note)) + "\n").collect()
}

/// Returns true if the node has never seen an election: it is still forming or joining its cluster.
fn has_not_joined(status: &GetStatusResponse) -> bool {
    status.term == 0 && status.leader.is_empty() && status.members.is_empty()
}

/// Returns the exit code. Critical: a connector is failed or unassigned, or there is no leader. Degraded: a node is
/// down, a problem is reported, or no quorum confirmed the status.
pub(super) fn health(status: &GetStatusResponse) -> u8 {
    let broken = |connector: &Connector| {
        let state = connector.status.as_ref().map(|status| status.state());
        matches!(state, Some(ConnectorState::Failed | ConnectorState::Unassigned))
    };
    if status.leader.is_empty() || status.connectors.iter().any(broken) {
        CRITICAL
    } else if !status.linearizable || !status.problems.is_empty() || status.members.iter().any(|member| !member.up) {
        DEGRADED
    } else {
        EXIT_OK
    }
}

#[cfg(test)]
mod tests {
    use twinfeed_proto::admin::{ConnectorStatus, Member};

    use super::*;

    fn healthy() -> GetStatusResponse {
        let status = ConnectorStatus { state: ConnectorState::Running.into(), ..Default::default() };
        GetStatusResponse {
            leader: "n1".into(),
            linearizable: true,
            members: vec![Member { up: true, ..Default::default() }],
            connectors: vec![Connector { status: Some(status), ..Default::default() }],
            ..Default::default()
        }
    }

    #[test]
    fn a_node_that_has_not_joined_is_not_reported_as_a_lost_quorum() {
        let new = GetStatusResponse { problems: vec!["no leader: ...".into()], ..Default::default() };
        assert!(head(&new).starts_with("This node is not in a cluster yet"));
        assert_eq!((tail(&new).as_str(), health(&new)), ("", CRITICAL));
        let leaderless = GetStatusResponse { term: 3, ..new };
        assert!(head(&leaderless).contains("no leader (term 3)"));
        assert_eq!(tail(&leaderless), "! no leader: ...\n");
    }

    #[test]
    fn the_exit_code_reports_healthy_degraded_or_critical() {
        assert_eq!(health(&healthy()), EXIT_OK);
        let at_risk = GetStatusResponse { problems: vec!["btc: at risk".into()], ..healthy() };
        assert_eq!(health(&at_risk), DEGRADED);
        let node_down = GetStatusResponse { members: vec![Member::default()], ..healthy() };
        assert_eq!(health(&node_down), DEGRADED);
        let leaderless = GetStatusResponse { leader: String::new(), ..healthy() };
        assert_eq!(health(&leaderless), CRITICAL);
        let mut failed = healthy();
        failed.connectors[0].status.as_mut().expect("set above").state = ConnectorState::Failed.into();
        assert_eq!(health(&failed), CRITICAL);
    }
}
