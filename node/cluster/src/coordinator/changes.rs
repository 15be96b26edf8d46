//! Deltas of node reports and cluster views. Nodes send only what changed since the last message, so ten thousand
//! quiet streams cost nothing. Pure; `chunks` splits the result into messages.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};
use twinfeed_model::{
    ids::NodeId,
    report::{ClusterView, NodeReport, NodeView, WriterReport},
    task::TaskReports,
};

use crate::health::differ_in_state;

/// Maximum streams per node whose samples of differing messages are sent, at about 8 KiB each. The others send only
/// the result of the comparison.
const SAMPLED_STREAMS_MAX: usize = 500;

/// Minimum interval between sending counters, which change with every message and affect no decision. It grows with the
/// number of streams, to at most 250 streams a second per receiver, but never beyond `COUNTS_LATEST`.
const COUNTS_EVERY: Duration = Duration::from_millis(500);
const COUNTS_PER_STREAM: Duration = Duration::from_millis(4);
const COUNTS_LATEST: Duration = Duration::from_secs(10);

/// The time at which counters were last sent.
#[derive(Debug, Default)]
pub(super) struct CountsPace(Option<Instant>);

impl CountsPace {
    /// Returns whether the counters of this many streams are due, and if so records them as sent.
    pub(super) fn is_due(&mut self, streams: usize) -> bool {
        let every = COUNTS_PER_STREAM * u32::try_from(streams).unwrap_or(u32::MAX);
        let is_due = self.0.is_none_or(|at| at.elapsed() >= every.clamp(COUNTS_EVERY, COUNTS_LATEST));
        self.0 = if is_due { Some(Instant::now()) } else { self.0 };
        is_due
    }
}

/// The delta between two consecutive reports of a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct ReportChange {
    /// This is a full report, which replaces all earlier ones.
    whole: bool,
    /// The report, with only the streams that have changed.
    node: NodeReport,
    /// Streams that no longer run on the node.
    gone: BTreeSet<String>,
    /// Streams whose comparison is unchanged and therefore omitted: it is the larger part of a report.
    #[serde(default)]
    compared_as_before: BTreeSet<String>,
    /// Tasks that no longer run on the node.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    tasks_gone: BTreeSet<String>,
}

impl ReportChange {
    /// Returns the id of the reporting node.
    pub(super) fn node_id(&self) -> NodeId {
        self.node.id
    }

    /// Applies the delta to the known report. Returns None if it needs a base report and there is none.
    pub(super) fn apply(self, known: Option<NodeReport>) -> Option<NodeReport> {
        if self.whole {
            return Some(self.node);
        }
        let NodeReport { mut streams, mut tasks, .. } = known?;
        tasks.retain(|id, _| !self.tasks_gone.contains(id));
        tasks.extend(self.node.tasks);
        streams.retain(|id, _| !self.gone.contains(id));
        for (id, mut report) in self.node.streams {
            if self.compared_as_before.contains(&id) {
                let comparison = streams.get(&id).and_then(|known| known.comparison.clone());
                Arc::make_mut(&mut report).comparison = comparison;
            }
            streams.insert(id, report);
        }
        Some(NodeReport { streams, tasks, ..self.node })
    }

    /// Like `apply`, for a shared report. Returns the same `Arc` if nothing has changed.
    pub(super) fn apply_shared(self, known: Option<Arc<NodeReport>>) -> Option<Arc<NodeReport>> {
        let unchanged = known.as_ref().is_some_and(|known| {
            let streams = BTreeMap::new();
            let tasks = BTreeMap::new();
            let name = known.name.clone();
            let version = known.version.clone();
            let page = known.page.clone();
            !self.whole
                && self.gone.is_empty()
                && self.tasks_gone.is_empty()
                && self.node == NodeReport { name, version, page, streams, tasks, ..**known }
        });
        if unchanged {
            return known;
        }
        self.apply(known.map(Arc::unwrap_or_clone)).map(Arc::new)
    }
}

/// One node's report as last sent to one receiver.
#[derive(Debug, Default)]
pub(super) struct ReportDeltaEncoder {
    /// `None` before the first message.
    streams: Option<Streams>,
    tasks: TaskReports,
    /// The rest of the report.
    head: NodeReport,
    /// The last delta has changed something. One that has not need not be sent.
    pub(super) has_news: bool,
    /// The last shared report from which a delta was made.
    compared: Weak<NodeReport>,
}

impl ReportDeltaEncoder {
    /// Like [`Self::next_delta`], but does not compare the streams of the same report again.
    fn next_shared_delta(&mut self, current: &Arc<NodeReport>, counts: bool) -> ReportChange {
        let compared = std::mem::replace(&mut self.compared, Arc::downgrade(current));
        if counts || !compared.ptr_eq(&self.compared) {
            return self.next_delta(current, counts);
        }
        self.has_news = false;
        let [gone, compared_as_before, tasks_gone] = Default::default();
        ReportChange { whole: false, node: self.head.clone(), gone, compared_as_before, tasks_gone }
    }
    /// Returns the next delta. Streams in which only counters changed are included only if `counts` is set.
    pub(super) fn next_delta(&mut self, current: &NodeReport, counts: bool) -> ReportChange {
        let whole = self.streams.is_none();
        let reported = self.streams.get_or_insert_default();
        let (mut streams, gone) = diff_streams(reported, &current.streams, counts);
        gone.iter().for_each(|id| drop(reported.remove(id)));
        let before: Vec<_> = streams.iter().map(|(id, report)| reported.insert(id.clone(), report.clone())).collect();
        let mut compared_as_before = BTreeSet::new();
        for ((id, report), before) in streams.iter_mut().zip(before) {
            if report.comparison.is_some() && before.is_some_and(|before| before.comparison == report.comparison) {
                Arc::make_mut(report).comparison = None;
                compared_as_before.insert(id.clone());
            }
        }
        let compared = current.streams.iter().filter(|(_, report)| report.comparison.is_some());
        for (id, _) in compared.skip(SAMPLED_STREAMS_MAX) {
            let report = streams.get_mut(id).filter(|report| report.comparison.is_some()).map(Arc::make_mut);
            if let Some(comparison) = report.and_then(|report| report.comparison.as_mut()) {
                *comparison = Arc::new(comparison.without_samples());
            }
        }
        let name = current.name.clone();
        let version = current.version.clone();
        let page = current.page.clone();
        let changed = current.tasks.iter().filter(|(id, report)| self.tasks.get(*id) != Some(report));
        let tasks: TaskReports = changed.map(|(id, report)| (id.clone(), report.clone())).collect();
        let before = std::mem::replace(&mut self.tasks, current.tasks.clone());
        let tasks_gone: BTreeSet<String> = before.into_keys().filter(|id| !current.tasks.contains_key(id)).collect();
        let head = NodeReport { name, version, page, streams: Streams::new(), tasks: TaskReports::new(), ..*current };
        let has_same_parts = streams.is_empty() && gone.is_empty() && tasks.is_empty() && tasks_gone.is_empty();
        self.has_news = whole || !has_same_parts || head != self.head;
        self.head.clone_from(&head);
        let node = NodeReport { streams, tasks, ..head };
        ReportChange { whole, node, gone, compared_as_before, tasks_gone }
    }
}

type Streams = BTreeMap<String, Arc<WriterReport>>;

/// Returns the changed and the removed streams. Both maps are sorted, so they are walked in step: lookups would cost
/// several times as much, with thousands of streams and many calls a second.
fn diff_streams(reported: &Streams, current: &Streams, counts: bool) -> (Streams, BTreeSet<String>) {
    let mut news = Streams::new();
    let mut gone = BTreeSet::new();
    let mut reported = reported.iter().peekable();
    for (id, report) in current {
        gone.extend(std::iter::from_fn(|| reported.next_if(|(known, _)| *known < id)).map(|(id, _)| id.clone()));
        let is_known = reported.next_if(|(known, _)| *known == id).is_some_and(|(_, known)| {
            Arc::ptr_eq(known, report) || if counts { known == report } else { !differ_in_state(known, report) }
        });
        if !is_known {
            news.insert(id.clone(), report.clone());
        }
    }
    gone.extend(reported.map(|(id, _)| id.clone()));
    (news, gone)
}

/// The delta between two consecutive cluster views.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct ViewChange {
    pub(super) leader: NodeId,
    /// Every member.
    nodes: BTreeMap<NodeId, NodeChange>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct NodeChange {
    up: bool,
    last_contact_ms: u64,
    report: ReportChange,
}

impl ViewChange {
    /// Applies the delta to the known view. Returns false if a base report is missing.
    pub(super) fn apply(self, view: &mut ClusterView) -> bool {
        let mut known = std::mem::take(&mut view.nodes);
        view.leader = self.leader;
        for (id, change) in self.nodes {
            let NodeChange { up, last_contact_ms, report } = change;
            let known = known.remove(&id).map(|node| Arc::unwrap_or_clone(node.report));
            let Some(report) = report.apply(known).map(Arc::new) else { return false };
            view.nodes.insert(id, NodeView { report, up, last_contact_ms });
        }
        true
    }
}

/// The cluster view as last sent to one receiver.
#[derive(Debug, Default)]
pub(super) struct ViewDeltaEncoder {
    nodes: BTreeMap<NodeId, ReportDeltaEncoder>,
    pace: CountsPace,
    /// The leader, and whether each member is up.
    liveness: (NodeId, Vec<(NodeId, bool)>),
    /// The last delta has changed more than the times since the last contacts.
    pub(super) has_news: bool,
}

impl ViewDeltaEncoder {
    /// Returns the next delta.
    pub(super) fn next_delta(&mut self, current: &ClusterView) -> ViewChange {
        self.nodes.retain(|id, _| current.nodes.contains_key(id));
        let counts = self.pace.is_due(current.nodes.values().map(|node| node.report.streams.len()).sum());
        let change = |(id, node): (&NodeId, &NodeView)| {
            let report = self.nodes.entry(*id).or_default().next_shared_delta(&node.report, counts);
            (*id, NodeChange { up: node.up, last_contact_ms: node.last_contact_ms, report })
        };
        let nodes = current.nodes.iter().map(change).collect();
        let liveness = (current.leader, current.nodes.iter().map(|(id, node)| (*id, node.up)).collect());
        self.has_news = liveness != self.liveness || self.nodes.values().any(|node| node.has_news);
        self.liveness = liveness;
        ViewChange { leader: current.leader, nodes }
    }
}

#[cfg(test)]
mod tests {
    use twinfeed_model::report::Comparison;

    use super::*;

    fn report(streams: &[(&str, u64, bool)]) -> NodeReport {
        let stream = |(name, committed, delivering): &(&str, u64, bool)| {
            let report = WriterReport { records_committed: *committed, delivering: *delivering, ..Default::default() };
            ((*name).to_owned(), Arc::new(report))
        };
        NodeReport { id: 1, streams: streams.iter().map(stream).collect(), ..NodeReport::default() }
    }

    fn of<'a>(report: &'a mut NodeReport, stream: &str) -> &'a mut WriterReport {
        Arc::make_mut(report.streams.get_mut(stream).expect("there is one"))
    }

    fn reported(change: &ReportChange) -> Vec<&str> {
        change.node.streams.keys().map(String::as_str).collect()
    }

    #[test]
    fn only_changes_are_sent_and_counters_at_their_own_pace() {
        let mut teller = ReportDeltaEncoder::default();
        let first = teller.next_delta(&report(&[("a", 1, true), ("b", 1, true)]), false);
        assert_eq!(reported(&first), ["a", "b"]);
        let mut known = first.apply(None);
        for (now, counts, expected) in [
            (report(&[("a", 2, true), ("b", 2, false)]), false, vec!["b"]),
            (report(&[("a", 3, true), ("b", 2, false)]), true, vec!["a"]),
            (report(&[("b", 2, false), ("c", 0, false)]), false, vec!["c"]),
            (report(&[("b", 2, false), ("c", 0, false)]), true, vec![]),
        ] {
            let change = teller.next_delta(&now, counts);
            assert_eq!(reported(&change), expected);
            known = change.apply(known);
            if counts || !expected.contains(&"b") {
                assert_eq!(known.as_ref(), Some(&now));
            }
        }
    }

    /// The largest possible cluster, all on one node. `chunks` carries a full report of any size; the deltas, sent ten
    /// times a second, must stay small.
    #[test]
    fn a_report_of_ten_thousand_writers_is_sent_once_and_later_deltas_are_small() {
        let bytes = |change: &ReportChange| serde_json::to_vec(change).expect("plain data").len();
        let names: Vec<String> = (0..10_000).map(|i| format!("exchange-{i}-trades")).collect();
        let mut now = report(&names.iter().map(|name| (name.as_str(), 1, true)).collect::<Vec<_>>());
        for report in now.streams.values_mut().map(Arc::make_mut) {
            report.subscription.url = "wss://stream.example.com:9443/ws/btcusdt@trade".to_owned();
            report.subscription.last_error = "the server closed the connection: 1001 going away".to_owned();
        }
        let mut teller = ReportDeltaEncoder::default();
        let whole = bytes(&teller.next_delta(&now, true));
        assert!((5_000_000..10_000_000).contains(&whole), "{whole} bytes: above tonic's own limit of 4 MiB");
        assert!(bytes(&teller.next_delta(&now, true)) < 300, "nothing happened");
        now.streams.values_mut().map(Arc::make_mut).for_each(|report| report.records_committed += 100);
        assert!(bytes(&teller.next_delta(&now, false)) < 300, "counters are not due");
        now.streams.values_mut().take(10).map(Arc::make_mut).for_each(|report| report.redundant = true);
        let ten = bytes(&teller.next_delta(&now, false));
        assert!((1_000..20_000).contains(&ten), "{ten} bytes for ten that changed");
    }

    #[test]
    fn a_comparison_is_sent_once_with_the_counters_and_is_kept() {
        let compared = |committed, advice: &str| {
            let mut report = report(&[("a", committed, true)]);
            let comparison = Comparison { advice: advice.to_owned(), ..Comparison::default() };
            of(&mut report, "a").comparison = Some(Arc::new(comparison));
            report
        };
        let mut teller = ReportDeltaEncoder::default();
        let mut known = teller.next_delta(&report(&[("a", 1, true)]), true).apply(None);
        assert_eq!(
            reported(&teller.next_delta(&compared(1, "x"), false)),
            Vec::<&str>::new(),
            "it affects no decision"
        );
        for (now, is_reported) in [
            (compared(2, "x"), true),
            (compared(3, "x"), false),
            (compared(4, "y"), true),
            (report(&[("a", 5, true)]), false),
            (compared(6, "y"), true),
        ] {
            let change = teller.next_delta(&now, true);
            assert_eq!(change.node.streams["a"].comparison.is_some(), is_reported);
            known = change.apply(known);
            assert_eq!(known.as_ref(), Some(&now));
        }
        assert_eq!(teller.next_delta(&compared(7, "y"), true).apply(None), None, "the base report is missing");
    }

    #[test]
    fn samples_of_ten_thousand_writers_do_not_swell_a_report() {
        let names: Vec<String> = (0..10_000).map(|i| format!("exchange-{i}-trades")).collect();
        let mut now = report(&names.iter().map(|name| (name.as_str(), 1, true)).collect::<Vec<_>>());
        let pairs = vec![("x".repeat(400), "y".repeat(400)); 5];
        let comparison = Comparison { pairs, advice: "z".repeat(400), ..Comparison::default() };
        now.streams
            .values_mut()
            .map(Arc::make_mut)
            .for_each(|report| report.comparison = Some(Arc::new(comparison.clone())));
        let change = ReportDeltaEncoder::default().next_delta(&now, true);
        let with_samples =
            |report: &&Arc<WriterReport>| report.comparison.as_ref().is_some_and(|c| !c.pairs.is_empty());
        assert_eq!(change.node.streams.values().filter(with_samples).count(), SAMPLED_STREAMS_MAX);
        assert!(change.node.streams.values().all(|report| report.comparison.is_some()));
        let bytes = serde_json::to_vec(&change).expect("plain data").len();
        assert!(bytes < 20_000_000, "{bytes} bytes");
    }

    #[test]
    fn pending_records_are_reported_at_once() {
        let mut teller = ReportDeltaEncoder::default();
        let waiting = |unacked_records, stalled_ms, connected| {
            let mut report = report(&[("a", 0, true)]);
            let stream = of(&mut report, "a");
            stream.unacked_records = unacked_records;
            stream.stalled_ms = stalled_ms;
            stream.subscription.connected = connected;
            report
        };
        teller.next_delta(&waiting(0, 0, false), false);
        for (now, is_reported) in [
            (waiting(5, 0, false), true),
            (waiting(6, 0, false), false),
            (waiting(0, 0, false), true),
            (waiting(0, 0, true), true),
            (waiting(5, 40, true), false),
            (waiting(5, 500, true), true),
            (waiting(0, 0, true), true),
        ] {
            assert_eq!(!reported(&teller.next_delta(&now, false)).is_empty(), is_reported, "{now:?}");
        }
    }

    #[test]
    fn a_view_is_the_same_after_its_changes_and_a_missed_one_is_noticed() {
        let node = |report| NodeView { report: Arc::new(report), up: true, last_contact_ms: 7 };
        let first = ClusterView { leader: 1, nodes: [(1, node(report(&[("a", 1, true)])))].into() };
        let second =
            ClusterView { leader: 1, nodes: [(1, node(report(&[]))), (2, node(report(&[("b", 0, true)])))].into() };
        let third = ClusterView { leader: 1, nodes: [(2, node(report(&[("b", 0, false)])))].into() };
        let mut teller = ViewDeltaEncoder::default();
        let mut known = ClusterView::default();
        for now in [first, second, third.clone()] {
            assert!(teller.next_delta(&now).apply(&mut known));
            assert_eq!(known, now);
        }
        assert!(!teller.next_delta(&third).apply(&mut ClusterView::default()));
    }
}
