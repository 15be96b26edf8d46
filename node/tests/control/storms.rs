//! Placement under failure storms, at three sizes up to 1,000 nodes in three zones and 100,000 streams. Nodes die,
//! return, flap, restart, drain and join. The production `solve` and `State` decide and apply, and the whole cluster is
//! checked after every decision. Each storm prints a table row, which `--nocapture` shows.

use std::collections::{BTreeMap, BTreeSet};

use rand::{SeedableRng as _, rngs::StdRng, seq::IteratorRandom as _};
use serde_json::{Value, json};
use twinfeed_node::{
    control::{Liveness, NodeFacts, Placement, State, WriterFacts, even_out, solve},
    model::{
        command::{Command, Outcome, Proposal},
        connector::{Assignment, Config, NodeRecord, Redundancy, TargetState, Writer},
        ids::{NodeId, WriterId},
    },
};

const ZONES: [&str; 3] = ["a", "b", "c"];
const SEED: u64 = 7;
/// Maximum size of a cluster. Each balancing step scans all writers, and larger sizes have thousands of both.
const BALANCED_NODES_MAX: u64 = 64;
/// The node's own proposals carry a UUID.
const REQUEST_ID_BYTES: usize = 36;

struct Cluster {
    state: State,
    log_index: u64,
    nodes: BTreeMap<NodeId, NodeFacts>,
    /// Writers whose owner and standby have had no time to align since they were chosen.
    new_pairs: BTreeSet<WriterId>,
    /// Log entries and bytes written during the current storm.
    entries: usize,
    bytes: usize,
}

/// Load of the busiest node relative to the mean.
struct Evenness {
    owned: f64,
    all: f64,
    idle: usize,
}

fn proposal(command: Command) -> Proposal {
    Proposal { request_id: String::new(), asked: 0, proposed_at_ms: 1_700_000_000_000, command }
}

fn is_fit(node: &NodeFacts) -> bool {
    node.liveness == Liveness::Up && !node.draining
}

fn record(id: NodeId) -> NodeRecord {
    let name = format!("n{id}");
    let zone = ZONES[id as usize % ZONES.len()].to_owned();
    NodeRecord { id, name, zone, ..NodeRecord::default() }
}

/// Returns the number of shared writers that the product creates per node.
fn writers_per_node() -> usize {
    let mut state = State::default();
    state.apply(1, &proposal(Command::PutNode { node: record(1) }));
    for index in 2..100 {
        let name = format!("c{index}");
        let config = Config::new();
        state.apply(index, &proposal(Command::CreateConnector { name, config, target: TargetState::Running }));
    }
    state.writers().len()
}

impl Cluster {
    fn new(nodes: u64, streams: usize) -> Self {
        let nodes_by_id = BTreeMap::new();
        let new_pairs = BTreeSet::new();
        let mut cluster =
            Self { state: State::default(), log_index: 0, nodes: nodes_by_id, new_pairs, entries: 0, bytes: 0 };
        cluster.join(&(1..=nodes).collect::<Vec<_>>());
        cluster.create(nodes as usize, streams);
        cluster
    }

    /// Edits the serialised state, because commands would be refused at the cluster's limits.
    fn edit(&mut self, change: impl FnOnce(&mut Value)) {
        let mut stored = serde_json::from_slice(&self.state.to_json()).unwrap();
        change(&mut stored);
        self.state = State::from_json(&serde_json::to_vec(&stored).unwrap()).unwrap();
    }

    fn join(&mut self, ids: &[NodeId]) {
        let records: Vec<NodeRecord> = ids.iter().copied().map(record).collect();
        for NodeRecord { id, zone, .. } in records.iter().cloned() {
            self.nodes.insert(id, NodeFacts { id, zone, liveness: Liveness::Up, draining: false, leads: id == 1 });
        }
        self.edit(|stored| records.iter().for_each(|record| stored["nodes"][record.id.to_string()] = json!(record)));
    }

    /// Creates `streams` streams on the number of new writers that `nodes` nodes would get.
    fn create(&mut self, nodes: usize, streams: usize) {
        let known = self.state.writers().len();
        let writers = nodes * writers_per_node();
        self.edit(|stored| {
            for n in 0..writers {
                let name = format!("exchange-{}", known + n);
                let connectors = (n..streams).step_by(writers).map(|stream| format!("{name}-{stream}")).collect();
                let writer = Writer { connectors, shared: true, assignment: None, wanted_owner: None };
                stored["writers"][name] = json!(writer);
            }
        });
    }

    fn fit(&self) -> impl Iterator<Item = &NodeFacts> {
        self.nodes.values().filter(|node| is_fit(node))
    }

    fn facts(&self) -> Vec<WriterFacts> {
        let facts = |(id, writer): (&WriterId, &Writer)| {
            let aligned = writer.assignment.is_some() && !self.new_pairs.contains(id);
            WriterFacts {
                id: id.clone(),
                running: true,
                redundancy: Redundancy::Dual,
                assignment: writer.assignment.clone(),
                wanted_owner: None,
                redundant: aligned,
                standby_holds: aligned.then_some(true),
                reserve_holds: None,
                waited_enough: false,
                owner_has_backlog: false,
                owner_forgot: false,
                owner_delivers: Some(true),
                standby_ready: aligned,
                hold: false,
                harmless: aligned,
                at_risk: !aligned,
            }
        };
        self.state.writers().iter().map(facts).collect()
    }

    /// Acts as the leader does when a fact changes: one log entry for each writer that has to move.
    fn decide(&mut self) -> usize {
        let nodes: Vec<NodeFacts> = self.nodes.values().cloned().collect();
        let writers = self.facts();
        let before = self.entries;
        for (writer, placement) in writers.iter().zip(solve(&nodes, &writers)) {
            let now = writer.assignment.as_ref();
            let owner = now.map(|now| now.owner);
            let standby = now.and_then(|now| now.standby);
            if (owner, standby) == (placement.owner, placement.standby) {
                continue;
            }
            self.judge_change(now, &placement);
            self.assign(now, placement);
        }
        self.judge();
        self.entries - before
    }

    fn assign(&mut self, now: Option<&Assignment>, placement: Placement) {
        let command = Command::Assign {
            writer: placement.writer.clone(),
            expected_epoch: now.map(|now| now.epoch).unwrap_or_default(),
            expected_standby: now.and_then(|now| now.standby),
            owner: placement.owner,
            standby: placement.standby,
        };
        let proposal = proposal(command);
        self.log_index += 1;
        let outcome = self.state.apply(self.log_index, &proposal);
        assert_eq!(outcome, Outcome::Done { revision: self.log_index });
        self.entries += 1;
        self.bytes += serde_json::to_vec(&proposal).unwrap().len() + REQUEST_ID_BYTES;
        self.new_pairs.insert(placement.writer);
    }

    /// Balances as the leader of a healthy cluster does: one move at a time, each after the previous one is redundant.
    fn even_out(&mut self) {
        let nodes: Vec<NodeFacts> = self.nodes.values().cloned().collect();
        while let Some(step) = even_out(&nodes, &self.facts()) {
            let now = self.state.writers()[&step.writer].assignment.clone();
            self.assign(now.as_ref(), step);
            assert_eq!(self.decide(), 0, "placement and balancing disagree");
            self.new_pairs.clear();
        }
    }

    fn judge_change(&self, before: Option<&Assignment>, now: &Placement) {
        let is_fit = |id: NodeId| is_fit(&self.nodes[&id]);
        if let Some(before) = before {
            assert!(
                !is_fit(before.owner) || !before.standby.is_some_and(is_fit),
                "{before:?} was healthy, but moved: {now:?}"
            );
        }
        let Some(owner) = now.owner.filter(|owner| is_fit(*owner)) else { return };
        let zone = |id: NodeId| &self.nodes[&id].zone;
        if self.fit().any(|node| node.zone != *zone(owner)) {
            assert!(now.standby.is_some_and(|standby| zone(standby) != zone(owner)), "both in one zone: {now:?}");
        }
    }

    fn judge(&self) {
        let fit = self.fit().count();
        for (id, writer) in self.state.writers() {
            let now = writer.assignment.as_ref().unwrap();
            assert!(fit == 0 || self.nodes[&now.owner].liveness != Liveness::Dead, "{id} has no live owner: {now:?}");
            assert_ne!(Some(now.owner), now.standby, "{id}");
            assert!(fit < 2 || now.standby.is_some(), "{id} has no standby");
        }
    }

    /// Decides until nothing changes. Live pairs become redundant between two decisions.
    fn settle(&mut self) {
        while self.decide() > 0 {
            let nodes = &self.nodes;
            let writers = self.state.writers();
            self.new_pairs.retain(|id| {
                let now = writers[id].assignment.as_ref().unwrap();
                [Some(now.owner), now.standby].into_iter().flatten().any(|id| nodes[&id].liveness != Liveness::Up)
            });
        }
    }

    fn set(&mut self, hit: &[NodeId], change: impl Fn(&mut NodeFacts)) {
        for id in hit {
            change(self.nodes.get_mut(id).unwrap());
        }
        self.settle();
    }

    /// Fails nodes as the leader sees it when no connection is refused: first silent, then dead.
    fn fail(&mut self, hit: &[NodeId]) {
        self.set(hit, |node| node.liveness = Liveness::Silent);
        self.set(hit, |node| node.liveness = Liveness::Dead);
    }

    fn come_back(&mut self, hit: &[NodeId]) {
        self.set(hit, |node| (node.liveness, node.draining) = (Liveness::Up, false));
    }

    /// Restarts nodes gracefully: each is drained, and has no roles left when it stops.
    fn restart(&mut self, hit: &[NodeId]) {
        self.set(hit, |node| node.draining = true);
        self.fail(hit);
        self.come_back(hit);
    }

    fn roles_of(&self, hit: &[NodeId]) -> usize {
        let hit: BTreeSet<NodeId> = hit.iter().copied().collect();
        let assignments = self.state.writers().values().filter_map(|writer| writer.assignment.as_ref());
        assignments.flat_map(|now| [Some(now.owner), now.standby]).flatten().filter(|id| hit.contains(id)).count()
    }

    fn evenness(&self) -> Evenness {
        let mut streams: BTreeMap<NodeId, (usize, usize)> = self.fit().map(|node| (node.id, (0, 0))).collect();
        for writer in self.state.writers().values() {
            let now = writer.assignment.as_ref().unwrap();
            streams.entry(now.owner).or_default().0 += writer.connectors.len();
            for id in [Some(now.owner), now.standby].into_iter().flatten() {
                streams.entry(id).or_default().1 += writer.connectors.len();
            }
        }
        let unevenness = |of: fn(&(usize, usize)) -> usize| {
            let most = streams.values().map(of).max().unwrap();
            let sum = streams.values().map(of).sum::<usize>();
            most as f64 * streams.len() as f64 / sum as f64
        };
        let idle = streams.values().filter(|(_, all)| *all == 0).count();
        Evenness { owned: unevenness(|(owned, _)| *owned), all: unevenness(|(_, all)| *all), idle }
    }

    /// Runs a storm over `hit`. It may cost at most one log entry per role of these nodes.
    fn storm(&mut self, name: &str, hit: &[NodeId], play: impl Fn(&mut Self, &[NodeId])) -> Evenness {
        let roles = self.roles_of(hit);
        self.entries = 0;
        self.bytes = 0;
        play(self, hit);
        assert!(self.entries <= roles, "{name}: {} entries for {roles} roles", self.entries);
        self.print_row(name, hit.len(), roles)
    }

    /// Rebalances after a storm.
    fn balance(&mut self) {
        if self.nodes.len() as u64 > BALANCED_NODES_MAX {
            return;
        }
        self.entries = 0;
        self.bytes = 0;
        self.even_out();
        let even = self.print_row("evened out", 0, 0);
        assert!(even.owned < 1.15 && even.all < 1.15 && even.idle == 0);
    }

    fn print_row(&self, name: &str, nodes: usize, roles: usize) -> Evenness {
        let kib = self.bytes.div_ceil(1024);
        let even = self.evenness();
        let entries = self.entries;
        let Evenness { owned, all, idle } = &even;
        println!("| {name} | {nodes} | {roles} | {entries} | {kib} KiB | {owned:.2} | {all:.2} | {idle} |");
        even
    }
}

fn storms(nodes: u64, streams: usize) {
    let mut cluster = Cluster::new(nodes, streams);
    let share = |part: u64| (nodes / part).max(1);
    let mut random = StdRng::seed_from_u64(SEED);
    let mut some = |count: u64| (1..=nodes).sample(&mut random, count as usize);

    println!("{nodes} nodes, {streams} streams, {} writers", cluster.state.writers().len());
    println!("| storm | nodes | their roles | entries | log | owned: max/mean | all: max/mean | idle nodes |");
    cluster.settle();
    let even = cluster.print_row("all are placed", 0, 0);
    assert!(even.owned < 1.15 && even.all < 1.15);

    let even = cluster.storm("a node dies", &[2], Cluster::fail);
    assert!(even.owned < 1.3, "one node has taken over all that the dead one owned");
    cluster.storm("it comes back", &[2], Cluster::come_back);

    let zone: Vec<NodeId> = cluster.nodes.values().filter(|node| node.zone == ZONES[0]).map(|node| node.id).collect();
    let even = cluster.storm("a zone dies", &zone, Cluster::fail);
    assert!(even.all < 1.15);
    cluster.storm("it comes back", &zone, Cluster::come_back);
    cluster.balance();

    let all_nodes: Vec<NodeId> = (1..=nodes).collect();
    for (n, wave) in all_nodes.chunks(share(4) as usize).enumerate() {
        cluster.storm(&format!("rolling restart, wave {}", n + 1), wave, Cluster::restart);
    }
    cluster.balance();
    let even = cluster.storm("a node dies", &[2], Cluster::fail);
    assert!(even.owned < 1.3 || nodes > BALANCED_NODES_MAX, "one node has taken over all that the dead one owned");
    cluster.storm("it comes back", &[2], Cluster::come_back);
    let flapping = some(share(50));
    for n in 1..=3 {
        cluster.storm(&format!("flapping, time {n}"), &flapping, |cluster, hit| {
            cluster.fail(hit);
            cluster.come_back(hit);
        });
    }
    let drained = some(share(5));
    cluster.storm("drained at once", &drained, |cluster, hit| cluster.set(hit, |node| node.draining = true));
    cluster.storm("taken back", &drained, Cluster::come_back);

    let joining: Vec<NodeId> = (nodes + 1..=nodes + share(10)).collect();
    let before = cluster.storm("joining", &joining, |cluster, joining| {
        cluster.join(joining);
        cluster.settle();
    });
    cluster.create(joining.len(), streams / 10);
    cluster.entries = 0;
    cluster.bytes = 0;
    cluster.settle();
    let after = cluster.print_row("a tenth more streams", 0, 0);
    assert!(after.idle < before.idle, "new streams go to the least loaded nodes");
}

#[test]
fn three_nodes() {
    storms(3, 100);
}

#[test]
fn maximum_cluster_size() {
    storms(64, 10_000);
}

#[test]
fn a_thousand_nodes_and_a_hundred_thousand_streams() {
    storms(1_000, 100_000);
}
