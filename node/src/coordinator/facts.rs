//! From cluster state and the nodes' reports to what placement is told. Pure.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    control::{Liveness, NodeFacts, State, WriterFacts},
    model::{
        connector::{Assignment, Connector, TargetState, Writer},
        ids::{Epoch, NodeId, WriterId},
        report::{NodeReport, Role, WriterReport},
    },
};

/// An owner that lives but has not committed what waits for this long is replaced by a standby that reaches Kafka and
/// holds everything. A slow commit takes 0.4 s, a takeover of an open transaction 1 s, a broker's pause about as much:
/// longer than these, and far below the 20 s after which the broker itself would end the transaction. A standby that does
/// not hold everything never replaces it: that would lose messages, and waiting loses none.
pub(super) const STALLED_MS_MAX: u64 = 1_800;
/// The same of one whose usual record has taken long lately: so many times as long as it, and at most this. The slowest say nothing: for a
/// minute they are those that a takeover kept waiting.
const SLOW: f64 = 10.0;
const STALLED_SLOWLY_MS_MAX: u64 = 7_200;
/// When Kafka comes back for everybody, the standby may see it first, as an owner tries in growing intervals. So it must
/// have reached Kafka for a part of the owner's wait, which gives the owner the time to come back by itself.
const REACHED_SHARE: u64 = 3;
/// The largest such time: above the owner's longest pause and one opening.
const REACHED_MS_MAX: u64 = 10_000;
/// A stream whose two lines could not be matched for so long keeps the others of its writer no longer where they are. Alone it
/// stays: a move would cost it messages, and nobody else gains.
const UNMATCHED_MS_MAX: u64 = 15_000;

/// The last report of every node that has one.
pub(super) type Reports = BTreeMap<NodeId, Arc<NodeReport>>;

/// `me` leads: nobody else asks.
pub(super) fn nodes(
    state: &State,
    reports: &Reports,
    me: NodeId,
    liveness: impl Fn(NodeId) -> Liveness,
) -> Vec<NodeFacts> {
    let leaving = |id: &NodeId| reports.get(id).is_some_and(|report| report.leaving);
    state
        .nodes()
        .values()
        .map(|node| NodeFacts {
            id: node.id,
            zone: node.zone.clone(),
            liveness: liveness(node.id),
            draining: node.draining || leaving(&node.id),
            leads: node.id == me,
        })
        .collect()
}

/// A running connector with what the two nodes of its writer say of it under its present epoch.
pub(super) struct Pair<'a> {
    pub(super) connector: &'a Connector,
    pub(super) assignment: &'a Assignment,
    pub(super) owner: Option<&'a WriterReport>,
    pub(super) standby: Option<&'a WriterReport>,
    pub(super) reserve: Option<&'a WriterReport>,
}

impl<'a> Pair<'a> {
    fn of(reports: &'a Reports, connector: &'a Connector, assignment: &'a Assignment) -> Self {
        let epoch = connector.epoch(assignment);
        let report = |node: NodeId, role| {
            let report: &WriterReport = reports.get(&node)?.streams.get(&connector.name)?;
            report.is_of(role, epoch).then_some(report)
        };
        let owner = report(assignment.owner, Role::Owner);
        let standby = assignment.standby.and_then(|standby| report(standby, Role::Standby));
        let reserve = assignment.reserve.and_then(|reserve| report(reserve, Role::Standby));
        Self { connector, assignment, owner, standby, reserve }
    }

    /// The owner goes on with an older revision than the stored one: another configuration, or a restart, waits.
    pub(super) fn is_outdated(&self) -> bool {
        self.owner.is_some_and(|owner| !owner.needs_epoch && owner.is_older_than(self.connector.revision))
    }

    /// The standby under the stored revision: one that is about to begin anew has nothing to offer.
    pub(super) fn present_standby(&self) -> Option<&'a WriterReport> {
        self.standby.filter(|standby| !standby.is_older_than(self.connector.revision))
    }

    /// The standby could take over now without loss, as both see it: either alone may not have noticed yet that the
    /// standby began anew. What the owner had with a former standby says nothing about the present one.
    pub(super) fn is_redundant(&self) -> bool {
        let (Some(owner), Some(standby)) = (self.owner, self.present_standby()) else { return false };
        owner.redundant && owner.standby == self.assignment.standby && standby.redundant
    }

    /// Redundant, and the owner's own subscription keeps up too: either one can be closed or lost.
    pub(super) fn is_covered(&self) -> bool {
        self.is_redundant() && self.owner.is_some_and(|owner| owner.covered)
    }

    /// It could take over without a pause as well: what would make one is that its producer has yet to connect. While the owner
    /// writes nothing, or the feed is silent, there is nothing that a move would interrupt.
    fn is_at_hand(&self) -> bool {
        !self.delivers() || self.is_idle() || self.is_quiet() || self.standby.is_some_and(is_warm)
    }

    pub(super) fn delivers(&self) -> bool {
        self.owner.is_some_and(|owner| owner.delivering && !stalls(owner))
    }

    /// Nothing has come yet on either line, and both are up: there is nothing that a move or a fault could lose. It may stay so for
    /// days, and must not keep a node from being drained.
    pub(super) fn is_idle(&self) -> bool {
        self.present_standby().is_some()
            && self.owner.is_some_and(|owner| owner.lines.idle && owner.standby == self.assignment.standby)
    }

    /// Neither line brings anything, and nothing waits: there is nothing that a move could lose.
    pub(super) fn is_quiet(&self) -> bool {
        let is_quiet = |report: &WriterReport| {
            !report.subscription.connected && report.unacked_records + report.retained_frames == 0
        };
        self.owner.is_some_and(is_quiet) && self.standby.is_none_or(is_quiet)
    }

    fn is_unmatchable(&self) -> bool {
        self.owner.is_some_and(|owner| owner.lines.unmatched_ms >= UNMATCHED_MS_MAX)
    }
}

/// Whether a standby has reached Kafka, or has had no reason to try: it connects when it receives its first message.
pub(super) fn is_warm(standby: &WriterReport) -> bool {
    standby.kafka_connected || standby.frames_received == 0
}

/// Every running connector that is assigned.
pub(super) fn pairs<'a>(state: &'a State, reports: &'a Reports) -> impl Iterator<Item = Pair<'a>> {
    state.writers().values().flat_map(|writer| pairs_of(state, reports, writer))
}

pub(super) fn pairs_of<'a>(
    state: &'a State,
    reports: &'a Reports,
    writer: &'a Writer,
) -> impl Iterator<Item = Pair<'a>> {
    let connectors = writer.connectors.iter().filter_map(|name| state.connectors().get(name));
    let running = connectors.filter(|connector| connector.target == TargetState::Running);
    let assigned = running.zip(std::iter::repeat(writer.assignment.as_ref()));
    assigned.filter_map(|(connector, assignment)| Some(Pair::of(reports, connector, assignment?)))
}

/// `held` says which writers stay with a living owner for now, whether it delivers or not.
pub(super) fn writers(state: &State, reports: &Reports, held: impl Fn(&WriterId) -> bool) -> Vec<WriterFacts> {
    let of = |(id, writer)| {
        let facts = writer_facts(state, reports, (id, writer));
        WriterFacts { hold: facts.hold && held(id), ..facts }
    };
    state.writers().iter().map(of).collect()
}

/// A writer moves as a whole: it can where none of its streams would lose anything by it.
fn writer_facts(state: &State, reports: &Reports, (id, writer): (&WriterId, &Writer)) -> WriterFacts {
    let targets = writer.connectors.iter().filter_map(|name| state.connectors().get(name)).map(|c| c.target);
    let pairs: Vec<Pair<'_>> = pairs_of(state, reports, writer).collect();
    let owners = || pairs.iter().filter_map(|pair| pair.owner);
    // What only the owner reads is interrupted by any move, and keeps nobody from it.
    let twice = || pairs.iter().filter(|pair| state.is_read_at_standby(writer, pair.connector));
    let holds = |pair: &Pair<'_>| pair.is_idle() || pair.present_standby().is_some_and(|standby| standby.redundant);
    let needs_epoch = owners().any(|owner| owner.needs_epoch);
    let is_safe = |pair: &Pair<'_>| pair.is_redundant() || pair.is_idle() || pair.is_quiet();
    WriterFacts {
        id: id.clone(),
        running: targets.into_iter().any(|target| target != TargetState::Stopped),
        redundancy: state.reads(writer),
        assignment: writer.assignment.clone(),
        wanted_owner: writer.wanted_owner,
        // Paused connectors read nothing, so there is nothing that a move could lose.
        redundant: twice().all(|pair| is_safe(pair) || (pairs.len() > 1 && pair.is_unmatchable()))
            && twice().all(Pair::is_at_hand),
        standby_holds: pairs.iter().any(|pair| pair.standby.is_some()).then(|| twice().all(holds)),
        reserve_holds: pairs
            .iter()
            .any(|pair| pair.reserve.is_some())
            .then(|| twice().all(|pair| pair.is_quiet() || pair.reserve.is_some_and(|reserve| reserve.redundant))),
        waited_enough: false,
        owner_has_backlog: false,
        owner_forgot: needs_epoch,
        owner_delivers: owners().next().map(|_| !needs_epoch && !owners().any(stalls)),
        standby_ready: if needs_epoch {
            // An owner that lost its memory holds nothing: its standby is the better one even while Kafka is away.
            pairs.iter().any(|pair| pair.standby.is_some_and(|standby| standby.subscription.connected))
        } else {
            let mut waiting = pairs.iter().filter(|pair| pair.owner.is_some_and(stalls));
            twice().all(|pair| holds(pair) || pair.is_quiet()) && waiting.all(could_deliver)
        },
        // A crash is never held.
        hold: owners().next().is_some() && !needs_epoch,
        harmless: twice().count() == pairs.len()
            && pairs.iter().all(|pair| (pair.is_covered() || pair.is_quiet()) && pair.delivers() && pair.is_at_hand()),
        at_risk: twice().any(|pair| !(pair.is_covered() || pair.is_idle() || pair.is_quiet())),
    }
}

/// Whether the owner writes nothing, rather than slowly: where Kafka has much to do, another owner would be as slow, and would have to
/// open its producer first.
pub(super) fn stalls(owner: &WriterReport) -> bool {
    let slow_ms = (owner.latency_p50_ms * SLOW) as u64;
    owner.stalled_ms >= slow_ms.clamp(STALLED_MS_MAX, STALLED_SLOWLY_MS_MAX)
}

/// Whether the standby could deliver what the owner waits with.
fn could_deliver(pair: &Pair<'_>) -> bool {
    pair.owner.zip(pair.present_standby()).is_some_and(|(owner, standby)| {
        let reached_ms = (owner.stalled_ms / REACHED_SHARE).clamp(1, REACHED_MS_MAX);
        standby.subscription.connected && standby.kafka_reached_ms >= reached_ms
    })
}

/// Writers whose owner has lost its memory, waits for a new epoch, and has no standby that could take over.
pub(super) fn restarted_owners(
    state: &State,
    reports: &Reports,
    liveness: impl Fn(NodeId) -> Liveness,
) -> Vec<(WriterId, Epoch)> {
    let waits = |writer: &Writer| {
        let pairs: Vec<Pair<'_>> = pairs_of(state, reports, writer).collect();
        // Placement moves the writer to a standby that speaks; one that does not yet may hold the only copy.
        let speaks = pairs.iter().any(|pair| pair.standby.is_some());
        let may_speak = |now: &Assignment| {
            [now.standby, now.reserve].into_iter().flatten().any(|id| liveness(id) != Liveness::Dead)
        };
        let needs_epoch = pairs.iter().any(|pair| pair.owner.is_some_and(|owner| owner.needs_epoch));
        let now = writer.assignment.as_ref().filter(|now| needs_epoch && (speaks || !may_speak(now)))?;
        Some(now.epoch)
    };
    state.writers().iter().filter_map(|(id, writer)| Some((id.clone(), waits(writer)?))).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::model::{
        command::{Command, Proposal},
        connector::{Config, NodeRecord},
        ids::ClusterId,
        report::SubscriptionReport,
    };

    const OWNER: NodeId = 1;
    const STANDBY: NodeId = 2;
    /// The revision of the connector's present configuration: its log index. The owner was never told to take it up.
    pub(in crate::coordinator) const NEWEST: u64 = 6;

    /// One running connector owned by node 1 with node 2 as standby, both connected to their feed.
    pub(in crate::coordinator) fn scene(change: impl Fn(&mut WriterReport, &mut WriterReport)) -> (State, Reports) {
        let mut state = State::default();
        let node = |id: NodeId| NodeRecord { id, name: format!("n{id}"), ..NodeRecord::default() };
        let config = [("websocket.url", "ws://feed"), ("kafka.topic", "t")];
        let config: Config = config.into_iter().map(|(k, v)| (k.to_owned(), v.to_owned())).collect();
        let target = TargetState::Running;
        let mut commands = vec![
            Command::found(ClusterId("c".to_owned()), "c".to_owned(), Epoch::default()),
            Command::PutNode { node: node(OWNER) },
            Command::PutNode { node: node(STANDBY) },
            Command::CreateConnector { name: "prices".to_owned(), config, target },
        ];
        let mut index = 0;
        let mut apply = |state: &mut State, command| {
            index += 1;
            state.apply(index, &Proposal { request_id: index.to_string(), asked: 0, proposed_at_ms: 0, command });
        };
        commands.drain(..).for_each(|command| apply(&mut state, command));
        let writer = state.writers().keys().next().unwrap().clone();
        let command = Command::Assign {
            writer: writer.clone(),
            expected_epoch: Epoch::default(),
            expected_standby: None,
            owner: Some(OWNER),
            standby: Some(STANDBY),
        };
        apply(&mut state, command);
        let mut config = state.connectors()["prices"].config.clone();
        config.insert("twinfeed.commit.interval.ms".to_owned(), "20".to_owned());
        let (name, rolls_from) = ("prices".to_owned(), 4);
        apply(
            &mut state,
            Command::UpdateConnector { name, config, expected_revision: 0, rolls_from, keeps_lines: false },
        );
        let epoch = state.writers()[&writer].assignment.as_ref().unwrap().epoch;
        let report = |role| {
            let subscription = SubscriptionReport { connected: true, ..SubscriptionReport::default() };
            WriterReport { role, epoch, subscription, ..WriterReport::default() }
        };
        let (mut owner, mut standby) = (report(Role::Owner), report(Role::Standby));
        change(&mut owner, &mut standby);
        let node = |id, report| NodeReport {
            id,
            make_before_break: true,
            streams: [("prices".to_owned(), Arc::new(report))].into(),
            ..NodeReport::default()
        };
        (state, [(OWNER, node(OWNER, owner).into()), (STANDBY, node(STANDBY, standby).into())].into())
    }

    fn owner_after(held: bool, change: impl Fn(&mut WriterReport, &mut WriterReport)) -> Option<NodeId> {
        let (state, reports) = scene(change);
        next_owner(&state, &reports, held, |_| Liveness::Up)
    }

    fn next_owner(
        state: &State,
        reports: &Reports,
        held: bool,
        liveness: impl Fn(NodeId) -> Liveness,
    ) -> Option<NodeId> {
        let facts = writers(state, reports, |_| held);
        let placed = crate::control::solve(&nodes(state, reports, OWNER, liveness), &facts);
        placed.first().unwrap().owner
    }

    /// The standby has taken over a configuration that the owner has not, and both call it redundant.
    pub(in crate::coordinator) fn outdated(owner: &mut WriterReport, standby: &mut WriterReport) {
        (owner.revision, owner.standby, owner.redundant) = (1, Some(STANDBY), true);
        (standby.revision, standby.redundant, standby.kafka_connected) = (NEWEST, true, true);
        (owner.covered, standby.frames_received) = (true, 1_000);
    }

    #[test]
    fn a_silent_owner_is_waited_for_until_its_standby_says_that_it_holds_everything() {
        let after = |state: &State, reports: &Reports| {
            next_owner(state, reports, false, |id| if id == OWNER { Liveness::Silent } else { Liveness::Up })
        };
        let (state, mut reports) = scene(|_, standby| standby.redundant = true);
        assert_eq!(after(&state, &reports), Some(STANDBY));
        reports.remove(&STANDBY);
        assert_eq!(after(&state, &reports), Some(OWNER), "a new leader has not heard it yet");
        let (state, reports) = scene(|owner, _| (owner.redundant, owner.standby) = (true, Some(STANDBY)));
        assert_eq!(after(&state, &reports), Some(OWNER), "what the owner said before proves nothing now");
    }

    #[test]
    fn an_owner_without_memory_begins_anew_only_when_no_standby_may_hold_the_copy() {
        let (state, mut reports) = scene(|owner, _| owner.needs_epoch = true);
        let begins = |reports: &Reports, liveness| restarted_owners(&state, reports, |_| liveness).len();
        assert_eq!(begins(&reports, Liveness::Up), 1, "placement has left it where it is");
        reports.remove(&STANDBY);
        assert_eq!(begins(&reports, Liveness::Up), 0, "it will say in a moment");
        assert_eq!(begins(&reports, Liveness::Silent), 0, "it may be back");
        assert_eq!(begins(&reports, Liveness::Dead), 1);
    }

    #[test]
    fn nothing_is_moved_to_a_standby_that_is_about_to_begin_anew() {
        let stale = |owner: &mut WriterReport, standby: &mut WriterReport| {
            outdated(owner, standby);
            (owner.stalled_ms, standby.kafka_reached_ms, standby.revision) = (STALLED_MS_MAX, STALLED_MS_MAX, 1);
        };
        assert_eq!(owner_after(false, stale), Some(OWNER));
        let (state, reports) = scene(|owner, standby| {
            outdated(owner, standby);
            standby.revision = 1;
        });
        assert!(writers(&state, &reports, |_| false).iter().all(|facts| !facts.redundant), "a planned move waits, too");
    }

    #[test]
    fn a_planned_move_waits_for_a_producer_that_still_connects() {
        let moves = |change: fn(&mut WriterReport, &mut WriterReport)| {
            let (state, reports) = scene(|owner, standby| {
                outdated(owner, standby);
                owner.delivering = true;
                change(owner, standby);
            });
            writers(&state, &reports, |_| false)[0].redundant
        };
        assert!(moves(|_, _| {}));
        assert!(!moves(|_, standby| standby.kafka_connected = false), "it would be a silence");
        assert!(
            moves(|owner, standby| (owner.lines.idle, standby.kafka_connected) = (true, false)),
            "of a silent feed"
        );
        assert!(
            moves(|owner, standby| (owner.stalled_ms, standby.kafka_connected) = (STALLED_MS_MAX, false)),
            "Kafka is away for all"
        );
    }

    #[test]
    fn balance_moves_what_would_not_notice_and_then_waits_for_it() {
        let facts = |change: fn(&mut WriterReport, &mut WriterReport)| {
            let (state, reports) = scene(|owner, standby| {
                outdated(owner, standby);
                owner.delivering = true;
                change(owner, standby);
            });
            let facts = writers(&state, &reports, |_| false).remove(0);
            (facts.harmless, facts.at_risk)
        };
        assert_eq!(facts(|_, _| {}), (true, false));
        assert_eq!(facts(|owner, _| owner.delivering = false), (false, false), "it has trouble enough");
        assert_eq!(facts(|owner, _| owner.stalled_ms = STALLED_MS_MAX), (false, false), "Kafka is away");
        assert_eq!(facts(|_, standby| standby.kafka_connected = false), (false, false), "it would be a silence");
        assert_eq!(facts(|owner, _| owner.standby = Some(3)), (false, true), "it has a new standby");
        let never_spoke = |owner: &mut WriterReport, _: &mut WriterReport| {
            (owner.redundant, owner.lines.idle) = (false, true);
        };
        assert_eq!(facts(never_spoke), (false, false), "a move before it is redundant would report a gap");
        assert_eq!(facts(|owner, _| owner.covered = false), (false, true), "only the standby's subscription delivers");
    }

    #[test]
    fn a_feed_that_never_spoke_keeps_nobody_where_it_is() {
        let idle = |owner: &mut WriterReport, standby: &mut WriterReport| {
            outdated(owner, standby);
            (owner.delivering, owner.redundant, owner.lines.idle) = (true, false, true);
            (owner.subscription.connected, standby.subscription.connected) = (true, true);
            standby.redundant = false;
        };
        let (state, reports) = scene(idle);
        let facts = writers(&state, &reports, |_| false).remove(0);
        assert!(facts.redundant, "its owner can be drained");
        assert_eq!(facts.standby_holds, Some(true), "and replaced");
        let (state, reports) = scene(|owner, standby| {
            idle(owner, standby);
            owner.standby = Some(3);
        });
        assert!(!writers(&state, &reports, |_| false)[0].redundant, "the present standby has yet to join");
    }

    #[test]
    fn an_owner_that_waits_for_kafka_is_replaced_by_a_standby_that_reaches_it() {
        let stalled = |owner: &mut WriterReport, standby: &mut WriterReport| {
            owner.stalled_ms = STALLED_MS_MAX;
            standby.redundant = true;
            standby.kafka_reached_ms = STALLED_MS_MAX / REACHED_SHARE;
        };
        assert_eq!(owner_after(false, stalled), Some(STANDBY));
        assert_eq!(owner_after(true, stalled), Some(OWNER), "it was moved a moment ago");
        let but = |more: fn(&mut WriterReport, &mut WriterReport)| {
            owner_after(false, |owner, standby| {
                stalled(owner, standby);
                more(owner, standby);
            })
        };
        assert_eq!(but(|owner, _| owner.stalled_ms -= 1), Some(OWNER), "not yet");
        assert_eq!(but(|_, standby| standby.kafka_reached_ms = 0), Some(OWNER), "Kafka is down for all");
        assert_eq!(but(|_, standby| standby.subscription.connected = false), Some(OWNER), "the standby has no feed");
        assert_eq!(but(|_, standby| standby.redundant = false), Some(OWNER), "the owner alone holds some messages");
    }

    #[test]
    fn an_owner_that_is_slow_is_not_replaced_as_one_that_stalls() {
        let replaced = |latency_p50_ms| {
            let next = owner_after(false, |owner, standby| {
                outdated(owner, standby);
                (owner.revision, owner.stalled_ms, owner.latency_p50_ms) = (NEWEST, 2 * STALLED_MS_MAX, latency_p50_ms);
                (standby.subscription.connected, standby.kafka_reached_ms) = (true, STALLED_MS_MAX);
            });
            next == Some(STANDBY)
        };
        assert!(replaced(30.0));
        assert!(!replaced(500.0), "all writers are as slow");
    }

    #[test]
    fn when_kafka_comes_back_for_all_the_owner_gets_time_to_go_on() {
        let reached = |kafka_reached_ms| {
            owner_after(false, |owner, standby| {
                owner.stalled_ms = 60_000;
                standby.redundant = true;
                standby.kafka_reached_ms = kafka_reached_ms;
            })
        };
        assert_eq!(reached(REACHED_MS_MAX - 1), Some(OWNER));
        assert_eq!(reached(REACHED_MS_MAX), Some(STANDBY), "it is back for the standby only");
    }

    #[test]
    fn a_restarted_owner_is_replaced_even_while_kafka_is_away_or_the_stream_is_held() {
        assert_eq!(owner_after(true, |owner, _| owner.needs_epoch = true), Some(STANDBY));
    }
}
