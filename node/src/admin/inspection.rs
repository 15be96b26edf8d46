//! Looking into a running connector: tapping its messages, and comparing its subscriptions.

use std::sync::Arc;

use twinfeed_cluster::{
    control::State,
    health::{ClusterSnapshot, Condition, ConnectorState},
};
use twinfeed_model::{
    connector::{Connector, Redundancy, TargetState},
    ids::NodeId,
};

use super::{Admin, Caller, Error, find_connector};
use crate::taps::Tap;

impl Admin {
    /// Opens a tap on the messages that this node reads. The future completes when the tap must be closed.
    ///
    /// # Errors
    /// [`Error::Precondition`] names the nodes that read the feed, or the command that starts it.
    pub(crate) async fn tap(
        &self,
        caller: &Caller,
        name: &str,
    ) -> Result<(Tap, impl Future<Output = ()> + use<>), Error> {
        let snapshot = self.read_connector(caller, name).await?;
        find_running(&snapshot, name, "tap")?;
        let me = snapshot.raft.node_id;
        let reading = readers(&snapshot.state, name);
        if !reading.contains(&me) {
            let names: Vec<String> = reading.into_iter().map(|id| snapshot.node_name(id)).collect();
            let text = match names.as_slice() {
                [] => format!("no node is reading {name}"),
                names => {
                    format!("{} does not read {name}; it is read by {}", snapshot.node_name(me), names.join(" and "))
                }
            };
            return Err(Error::precondition("READ_ELSEWHERE", text));
        }
        let tap = self.taps.open(name);
        let name = name.to_owned();
        let mut state = self.raft.state();
        let stream_end = self.stream_end(caller);
        let end = async move {
            let is_over = |state: &Arc<State>| !readers(state, &name).contains(&me);
            tokio::select! { _ = state.wait_for(is_over) => {}, () = stream_end => {} }
        };
        Ok((tap, end))
    }
}

/// Returns the condition of a connector whose subscriptions can be compared.
pub(crate) fn comparable<'a>(snapshot: &'a ClusterSnapshot, name: &str) -> Result<Condition<'a>, Error> {
    let condition = Condition::of(snapshot, find_running(snapshot, name, "compare")?);
    if condition.redundancy == Redundancy::Single {
        let text =
            format!("{name} has only one subscription (twinfeed.redundancy=single): there is nothing to compare");
        return Err(Error::precondition("SINGLE_LINE", text));
    }
    if condition.state == ConnectorState::Unknown {
        return Err(Error::Unavailable { reason: "NO_REPORTS", text: format!("{name}: {}", condition.message()) });
    }
    Ok(condition)
}

pub(super) fn find_running<'a>(snapshot: &'a ClusterSnapshot, name: &str, verb: &str) -> Result<&'a Connector, Error> {
    let connector = find_connector(snapshot, name)?;
    if snapshot.state.task_sets().contains_key(name) {
        return Err(Error::precondition(
            "NO_FEED",
            format!("{name} reads no WebSocket feed, so there is nothing to {verb}"),
        ));
    }
    if connector.target == TargetState::Running {
        return Ok(connector);
    }
    let text =
        format!("{name} is not running, so there is nothing to {verb}; start it with: wsctl connector resume {name}");
    Err(Error::precondition("NOT_RUNNING", text))
}

/// Returns the nodes that read a connector's feed.
fn readers(state: &State, name: &str) -> Vec<NodeId> {
    let running = state.connectors().get(name).filter(|connector| connector.target == TargetState::Running);
    let found = running.and_then(|connector| {
        let writer = state.writers().get(&connector.writer)?;
        Some((connector, writer, writer.assignment.as_ref()?))
    });
    let Some((connector, writer, now)) = found else { return Vec::new() };
    let standby = now.standby.filter(|_| state.is_read_at_standby(writer, connector));
    let reserve = now.reserve.filter(|_| connector.config.redundancy() == Redundancy::Triple);
    [Some(now.owner), standby, reserve].into_iter().flatten().collect()
}
