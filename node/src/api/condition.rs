//! Connector health, derived from the cluster state and the nodes' latest reports: the connector's state, whether it is
//! at risk, and a one-line message on what is wrong, whether data is lost and what happens next. Pure.

use std::sync::Arc;

use twinfeed_proto::admin::ConnectorState;

use super::mismatch;
use crate::{
    control::State,
    model::{
        connector::{Assignment, Connector, Redundancy, TargetState},
        ids::NodeId,
        report::{ClusterView, LocalSecondaryReport, NodeView, Role, WriterReport},
    },
    raft::{RaftHandle, RaftStatus},
    telemetry::StateLabel,
};

/// Bounds of a server's greeting: the number of messages, on both subscriptions together, and the time after connecting.
const GREETINGS_MAX: u64 = 2;
const GREETING_MS_MAX: u64 = 500;
/// Shorter waits for Kafka are not reported.
pub(super) const STALL_SHOWN_MS_MIN: u64 = 2_000;

/// A snapshot of everything that one response is built from.
pub(super) struct ClusterSnapshot {
    pub(super) state: Arc<State>,
    pub(super) view: ClusterView,
    pub(super) raft: RaftStatus,
}

/// The health of one connector.
pub(super) struct Condition<'a> {
    pub(super) state: ConnectorState,
    /// What is wrong; empty when healthy.
    pub(super) message: String,
    /// A notice that does not indicate a fault.
    pub(super) note: String,
    pub(super) at_risk: bool,
    /// The number of nodes that may fail now without data loss.
    pub(super) faults_covered: u32,
    /// Both subscriptions are connected and no message has arrived yet, so a fault could lose nothing.
    pub(super) idle: bool,
    pub(super) redundancy: Redundancy,
    pub(super) assignment: Option<&'a Assignment>,
    /// The owner's report for the current epoch.
    pub(super) owner: Option<&'a WriterReport>,
    /// The standby's report for the current epoch.
    pub(super) standby: Option<&'a WriterReport>,
    /// The second standby's report for the current epoch.
    pub(super) reserve: Option<&'a WriterReport>,
    /// The revision of the stored configuration.
    revision: u64,
}

impl ClusterSnapshot {
    /// Returns the node's name, or its id if it is no longer a member.
    pub(super) fn node_name(&self, id: NodeId) -> String {
        self.state.nodes().get(&id).map_or_else(|| format!("node {id}"), |node| node.name.clone())
    }

    /// Returns the leader's view of a node.
    pub(super) fn node(&self, id: NodeId) -> Option<&NodeView> {
        self.view.nodes.get(&id)
    }

    /// True unless the leader reports the node as down. Before the leader's first report, the node's state is unknown.
    pub(super) fn may_be_up(&self, id: NodeId) -> bool {
        self.node(id).is_none_or(|node| node.up)
    }

    fn report(&self, connector: &Connector, id: NodeId, role: Role, now: &Assignment) -> Option<&WriterReport> {
        let report: &WriterReport = self.node(id).filter(|node| node.up)?.report.streams.get(&connector.name)?;
        report.is_of(role, connector.epoch(now)).then_some(report)
    }
}

impl<'a> Condition<'a> {
    /// Evaluates one connector.
    pub(super) fn of(snapshot: &'a ClusterSnapshot, connector: &Connector) -> Self {
        let assignment = snapshot.state.writers().get(&connector.writer).and_then(|writer| writer.assignment.as_ref());
        let mut condition = Self {
            state: ConnectorState::Unspecified,
            message: String::new(),
            note: String::new(),
            at_risk: false,
            faults_covered: 0,
            idle: false,
            redundancy: connector.config.redundancy(),
            assignment,
            owner: assignment.and_then(|now| snapshot.report(connector, now.owner, Role::Owner, now)),
            standby: assignment.and_then(|now| snapshot.report(connector, now.standby?, Role::Standby, now)),
            reserve: assignment.and_then(|now| snapshot.report(connector, now.reserve?, Role::Standby, now)),
            revision: connector.revision,
        };
        (condition.state, condition.message) = match (connector.target, assignment) {
            (TargetState::Paused, ..) => (ConnectorState::Paused, String::new()),
            (TargetState::Stopped, ..) => (ConnectorState::Stopped, String::new()),
            (TargetState::Running, None) => unassigned(snapshot),
            (TargetState::Running, Some(now)) => condition.assigned(snapshot, connector, now),
        };
        if connector.target == TargetState::Running && condition.redundancy != Redundancy::Single {
            condition.idle = condition.is_idle();
            condition.faults_covered =
                u32::from(condition.redundant()) + u32::from(condition.has_ready_second_standby());
            condition.at_risk = condition.faults_covered == 0 && !condition.idle;
        }
        if condition.state == ConnectorState::Running {
            condition.note = condition.notice(snapshot, connector);
        }
        condition
    }

    /// Whether the connector is starting or being taken over, with no error reported so far.
    pub(super) fn is_starting_cleanly(&self) -> bool {
        let has_met = |owner: &WriterReport| owner.trouble.is_some() || !owner.subscription.last_error.is_empty();
        self.state == ConnectorState::Starting && !self.owner.is_some_and(has_met)
    }

    /// Whether both subscriptions are connected under the stored configuration, are aligned, and a commit has followed.
    /// Only the standby knows whether its buffer overflowed.
    fn redundant(&self) -> bool {
        self.owner.is_some_and(|owner| owner.delivering && owner.covered && self.is_connected_and_current(owner))
            && self.standby.is_some_and(|standby| standby.redundant && self.is_connected_and_current(standby))
    }

    /// Whether the second standby could take over without loss.
    fn has_ready_second_standby(&self) -> bool {
        self.reserve.is_some_and(|reserve| reserve.redundant && self.is_connected_and_current(reserve))
    }

    /// Explains why a connector with triple redundancy lacks it while its first two subscriptions are healthy.
    fn second_standby_problem(&self, snapshot: &ClusterSnapshot, now: &Assignment) -> String {
        if self.redundancy != Redundancy::Triple || self.has_ready_second_standby() || self.is_idle() {
            return String::new();
        }
        let survives = "one fault loses nothing, two would lose data";
        let Some(reserve) = now.reserve else {
            return format!("only two nodes read the feed: {survives}; start, undrain or add a third node");
        };
        let name = snapshot.node_name(reserve);
        match self.reserve {
            None => format!("second standby {name} is not reading the feed yet: {survives}"),
            Some(report) if !report.subscription.connected => {
                let why = reason(&report.subscription.last_error);
                format!("the third subscription, at {name}, is not connected{why}: {survives}")
            }
            Some(_) => format!("the third subscription, at {name}, is not aligned with the topic yet: {survives}"),
        }
    }

    fn is_connected_and_current(&self, report: &WriterReport) -> bool {
        report.subscription.connected && !report.is_older_than(self.revision)
    }

    fn is_idle(&self) -> bool {
        self.owner.is_some_and(|owner| owner.delivering && owner.lines.idle && self.is_connected_and_current(owner))
            && self.standby.is_some_and(|standby| self.is_connected_and_current(standby))
    }

    /// Whether more than the server's greeting has arrived: three messages, or one that is too late to be a greeting.
    pub(super) fn has_data(&self) -> bool {
        let spoke_later = |report: &WriterReport| {
            let subscription = &report.subscription;
            subscription.last_message_ms > subscription.connected_since_ms + GREETING_MS_MAX
        };
        let received: u64 = self.owner.map_or(0, |owner| owner.frames_received);
        received > GREETINGS_MAX || [self.owner, self.standby].into_iter().flatten().any(spoke_later)
    }

    /// Builds the note for a running stream.
    fn notice(&self, snapshot: &ClusterSnapshot, connector: &Connector) -> String {
        let Some((owner, now)) = self.owner.zip(self.assignment) else { return String::new() };
        let subscription = &owner.subscription;
        if self.idle {
            return "idle: both subscriptions are connected, no messages to compare yet".to_owned();
        }
        if subscription.connected && !self.has_data() {
            let received = if owner.frames_received == 0 { "nothing" } else { "nothing but a greeting" };
            return format!("{received} has arrived since connecting; check the subscription message");
        }
        let (own, standby) = (owner.lines.part(owner.lines.own_alone), owner.lines.part(owner.lines.standby_alone));
        if own + standby > 0.0 && self.standby.is_some() && owner.stand_in.is_none() {
            let secondary = now.standby.map_or_else(|| "the standby".to_owned(), |id| snapshot.node_name(id));
            return format!(
                "in the last minute only {} received {:.1} % of the messages, and only {secondary} {:.1} %: losing a \
                 node would lose its share; see: wsctl connector compare {}",
                snapshot.node_name(now.owner),
                own * 100.0,
                standby * 100.0,
                connector.name,
            );
        }
        String::new()
    }

    fn assigned(
        &self,
        snapshot: &ClusterSnapshot,
        connector: &Connector,
        now: &Assignment,
    ) -> (ConnectorState, String) {
        let owner_name = snapshot.node_name(now.owner);
        if !snapshot.may_be_up(now.owner) {
            return match now.standby.filter(|standby| snapshot.may_be_up(*standby)) {
                Some(standby) => {
                    let standby_name = snapshot.node_name(standby);
                    let text = if self.standby.is_none_or(|report| report.redundant) {
                        format!("owner {owner_name} is not responding; {standby_name} is taking over")
                    } else {
                        format!(
                            "owner {owner_name} is not responding; {standby_name} will take over unless it returns, \
                             but may lack some of its messages"
                        )
                    };
                    (ConnectorState::Starting, text)
                }
                None => {
                    let text = format!(
                        "owner {owner_name} is not responding and no standby is up; the connector resumes when a node returns"
                    );
                    (ConnectorState::Unassigned, text)
                }
            };
        }
        let Some(owner) = self.owner else {
            return (ConnectorState::Starting, format!("starting on {owner_name}"));
        };
        if let Some(why) = &owner.failed {
            return (ConnectorState::Failed, failure_message(why, owner, &connector.name));
        }
        if !owner.delivering {
            let why = owner.trouble.as_ref().map_or_else(
                || "cannot deliver yet: waiting for Kafka to initialise the producer".to_owned(),
                |trouble| format!("cannot write: {trouble}"),
            );
            let held_back = self.held_back(connector, owner);
            return (ConnectorState::Starting, format!("{owner_name} {why}; retrying{held_back}"));
        }
        let connected = |report: Option<&WriterReport>| report.is_some_and(|report| report.subscription.connected);
        let has_stand_in = owner.stand_in.as_ref().is_some_and(|stand_in| stand_in.subscription.connected);
        if !connected(self.owner) && !connected(self.standby) && !has_stand_in {
            let why = reason(&owner.subscription.last_error);
            return (ConnectorState::Starting, format!("no subscription is connected{why}; retrying"));
        }
        (ConnectorState::Running, self.running_problem(snapshot, connector, now, owner))
    }

    /// Names the alternative when the owner must write its pending messages before it can apply a new configuration.
    fn held_back(&self, connector: &Connector, owner: &WriterReport) -> String {
        if owner.is_older_than(connector.configured) {
            let command = format!("wsctl connector restart {} --force", connector.name);
            format!(" with the old configuration; to apply the new one now and discard pending messages: {command}")
        } else {
            String::new()
        }
    }

    /// Describes a rolling update: the owner continues unchanged until its restarted standby can carry the stream.
    fn rolling_update_message(&self, snapshot: &ClusterSnapshot, now: &Assignment, new_configuration: bool) -> String {
        let primary = snapshot.node_name(now.owner);
        let secondary = now.standby.map_or_else(|| "a standby".to_owned(), |id| snapshot.node_name(id));
        let (what, how, correct) = if new_configuration {
            ("the new configuration", "with the old one", ": fix the configuration")
        } else {
            ("the restarted subscription", "as before", "")
        };
        if let Some(why) = self.standby.and_then(|standby| standby.failed.as_ref()) {
            return format!("{what} fails at {secondary} ({why}); {primary} continues {how}{correct}");
        }
        let subscription = self.standby.map(|standby| &standby.subscription);
        // No error means that the first connection attempt is still under way.
        if let Some(subscription) = subscription.filter(|s| !s.connected && !s.last_error.is_empty()) {
            let why = reason(&subscription.last_error);
            return format!("{what} cannot connect at {secondary}{why}; {primary} continues {how}{correct}");
        }
        let is_cut_off = |standby: &WriterReport| !standby.kafka_connected && !standby.is_older_than(self.revision);
        // The standby does not contact Kafka before the first message.
        if self.standby.is_some_and(is_cut_off) && !self.owner.is_some_and(|owner| owner.lines.idle) {
            let correct = if new_configuration { ": fix the configuration if this persists" } else { "" };
            return format!("{what} has not reached Kafka at {secondary}; {primary} continues {how}{correct}");
        }
        if new_configuration {
            format!("{primary} continues with the old configuration until {secondary} delivers with the new one")
        } else {
            format!("rolling restart: {primary} continues until {secondary} has restarted and delivers again")
        }
    }

    /// Describes what is wrong with a running connector; empty if nothing is.
    fn running_problem(
        &self,
        snapshot: &ClusterSnapshot,
        connector: &Connector,
        now: &Assignment,
        owner: &WriterReport,
    ) -> String {
        let held_back = self.held_back(connector, owner);
        if let Some(trouble) = &owner.trouble {
            return format!("{trouble}; retrying{held_back}");
        }
        if owner.stalled_ms >= STALL_SHOWN_MS_MIN {
            let (name, seconds) = (snapshot.node_name(now.owner), owner.stalled_ms / 1_000);
            return format!(
                "{name} has waited {seconds} s for Kafka; messages are buffered up to the limit; retrying{held_back}"
            );
        }
        // During a rolling update the two subscriptions may differ on purpose.
        if !owner.is_older_than(self.revision)
            && let Some(warning) = mismatch::warning(owner, &connector.name)
        {
            return warning;
        }
        if self.redundancy == Redundancy::Single || self.redundant() || self.is_idle() {
            return self.second_standby_problem(snapshot, now);
        }
        if owner.is_older_than(self.revision) {
            return self.rolling_update_message(snapshot, now, owner.is_older_than(connector.configured));
        }
        let primary = snapshot.node_name(now.owner);
        if let Some(stand_in) = &owner.stand_in {
            let remedy = match now.standby.map(|standby| (snapshot.may_be_up(standby), snapshot.node_name(standby))) {
                None => "start, undrain or add a node".to_owned(),
                Some((false, standby)) => format!("restart {standby}"),
                Some((true, standby)) => format!("standby {standby} is not delivering yet"),
            };
            return format!("{}; {remedy}", local_secondary_message(&primary, owner, stand_in));
        }
        if !owner.subscription.connected {
            let why = reason(&owner.subscription.last_error);
            return format!("primary at {primary} is not connected{why}; {}", carried_by("secondary", owner.aligned));
        }
        let Some(standby) = now.standby else {
            return "no standby is available, so a failure of the owner loses data; start, undrain or add a node"
                .to_owned();
        };
        let secondary = snapshot.node_name(standby);
        match self.standby {
            None if !snapshot.may_be_up(standby) => {
                format!(
                    "standby {secondary} is not responding; nothing lost (primary active); it will be replaced unless \
                     it returns"
                )
            }
            None => format!("standby {secondary} is starting; nothing lost (primary active)"),
            Some(report) if !report.subscription.connected => {
                let why = reason(&report.subscription.last_error);
                format!("secondary at {secondary} is not connected{why}; nothing lost (primary active)")
            }
            Some(report) if report.failed.is_some() => {
                let why = report.failed.as_deref().unwrap_or_default();
                format!("secondary at {secondary} has failed ({why}); nothing lost (primary active)")
            }
            Some(report) if owner.covered && !report.redundant => format!(
                "standby {secondary} does not hold all messages yet; nothing lost (primary active); if this persists, \
                 its buffer is full: raise twinfeed.buffer.bytes.max"
            ),
            Some(_) => subscriptions_problem(owner, &primary, &secondary),
        }
    }
}

/// Adds the way out to the reason for a failure. A refused write is also reported as trouble, and is retried for ever.
/// A stream that could not start, or whose subscription gave up, is not.
fn failure_message(why: &str, owner: &WriterReport, connector: &str) -> String {
    let is_retried = owner.trouble.is_some() && owner.subscription.gave_up.is_none();
    let restart = format!("wsctl connector restart {connector}");
    match (is_retried, owner.unacked_records) {
        (true, 0) => format!("{why}. Writing resumes once the cause is fixed"),
        (true, waiting) => format!(
            "{why}. Writing resumes once the cause is fixed; `{restart}` would discard the pending messages ({waiting})"
        ),
        (false, 0) => format!("{why}; fix the cause, then run: {restart}"),
        (false, waiting) => {
            format!("{why}; fix the cause, then run `{restart}`, which discards the pending messages ({waiting})")
        }
    }
}

/// Describes which faults are covered while the owner's local secondary replaces the standby's subscription.
fn local_secondary_message(primary: &str, owner: &WriterReport, stand_in: &LocalSecondaryReport) -> String {
    let [own, second] = [&owner.subscription, &stand_in.subscription];
    if !own.connected {
        let why = reason(&own.last_error);
        let outcome = carried_by("the other is", stand_in.aligned);
        return format!("only {primary} reads the feed, and one of its two connections is down{why}; {outcome}");
    }
    if !second.connected {
        let why = reason(&second.last_error);
        return format!(
            "only {primary} reads the feed, and its second connection is down{why}: losing the first one loses data"
        );
    }
    if !stand_in.covers {
        return format!(
            "only {primary} reads the feed, and its two connections are not aligned yet: losing one may lose data"
        );
    }
    format!("only {primary} reads the feed, on two connections: losing one loses nothing, losing {primary} loses data")
}

/// The outcome of a lost connection: the other one continues without a gap only if it is aligned.
fn carried_by(other: &str, is_aligned: bool) -> String {
    if is_aligned {
        format!("nothing lost ({other} active)")
    } else {
        format!("messages may be lost ({other} active, but not aligned)")
    }
}

/// Explains why two connected subscriptions are not redundant. Until they align, the primary may be missing messages.
fn subscriptions_problem(owner: &WriterReport, primary: &str, secondary: &str) -> String {
    let lines = &owner.lines;
    let reconnected = "it will be reconnected after twinfeed.websocket.behind.timeout.ms";
    if !owner.aligned {
        return format!("secondary at {secondary} is not aligned yet: only the primary's messages are written");
    }
    if lines.own_behind_ms > 0 {
        let seconds = lines.own_behind_ms.div_ceil(1_000);
        return format!(
            "primary at {primary} is connected but has been behind the secondary for {seconds} s; nothing lost \
             (secondary active); {reconnected}"
        );
    }
    if lines.standby_behind_ms > 0 {
        let seconds = lines.standby_behind_ms.div_ceil(1_000);
        return format!(
            "secondary at {secondary} is connected but has been behind the primary for {seconds} s; nothing lost \
             (primary active); {reconnected}"
        );
    }
    if lines.unmatched_ms > 0 {
        return format!("primary at {primary} is not aligned yet: only the secondary's messages are written");
    }
    "aligned, redundant after the next commit; nothing lost".to_owned()
}

/// The state of a connector without an owner: the coordinator has not assigned it yet, or no node is eligible.
fn unassigned(snapshot: &ClusterSnapshot) -> (ConnectorState, String) {
    let nodes = snapshot.state.nodes();
    let up = nodes.values().filter(|node| snapshot.may_be_up(node.id));
    let (up, free) = up.fold((0, 0), |(up, free), node| (up + 1, free + usize::from(!node.draining)));
    if free > 0 && snapshot.raft.leader.is_some() {
        return (ConnectorState::Starting, "waiting to be assigned to a node".to_owned());
    }
    let text =
        format!("not assigned: {up} of {} nodes are up, {free} accept work; start or undrain a node", nodes.len());
    (ConnectorState::Unassigned, text)
}

fn reason(last_error: &str) -> String {
    if last_error.is_empty() { String::new() } else { format!(" ({last_error})") }
}

/// Returns every connector's state, for the leader's metrics.
pub fn states(raft: &RaftHandle, view: ClusterView) -> Vec<(String, StateLabel)> {
    let snapshot = ClusterSnapshot { state: raft.state().borrow().clone(), view, raft: raft.status().borrow().clone() };
    let label = |connector| match Condition::of(&snapshot, connector).state {
        ConnectorState::Running => StateLabel::Running,
        ConnectorState::Paused => StateLabel::Paused,
        ConnectorState::Stopped => StateLabel::Stopped,
        ConnectorState::Failed => StateLabel::Failed,
        ConnectorState::Unassigned => StateLabel::Unassigned,
        ConnectorState::Starting | ConnectorState::Unspecified => StateLabel::Starting,
    };
    snapshot.state.connectors().values().map(|connector| (connector.name.clone(), label(connector))).collect()
}

/// Returns one line per problem; empty when healthy.
pub(super) fn problems(snapshot: &ClusterSnapshot, is_shown: impl Fn(&str) -> bool) -> Vec<String> {
    let mut problems = cluster_problems(snapshot);
    for connector in snapshot.state.connectors().values().filter(|connector| is_shown(&connector.name)) {
        let condition = Condition::of(snapshot, connector);
        if !condition.message.is_empty() {
            problems.push(format!("{}: {}", connector.name, condition.message));
        }
    }
    problems
}

/// Returns the problems of the cluster itself, without those of its connectors.
pub(super) fn cluster_problems(snapshot: &ClusterSnapshot) -> Vec<String> {
    let mut problems = Vec::new();
    if snapshot.raft.leader.is_none() {
        problems.push(
            "no leader: running connectors continue, but nothing can be moved or changed until a quorum of nodes is up"
                .to_owned(),
        );
    }
    for (id, record) in snapshot.state.nodes() {
        if let Some(node) = snapshot.node(*id).filter(|node| !node.up) {
            problems.push(format!(
                "{name} is down, no contact for {seconds} s; restart it, or if its disk is lost: wsctl node remove \
                 {name}",
                name = record.name,
                seconds = node.last_contact_ms / 1_000,
            ));
        }
    }
    problems
}

#[cfg(test)]
#[path = "condition_test.rs"]
mod tests;
