//! Makes the number of a node's shared writers follow their load (docs/adr/0048): slow writers merge, and the busiest
//! stream of a fast writer gets its own. `moves` carries the steps out. Pure: time is an argument.

use std::{collections::BTreeMap, sync::Arc};

use twinfeed_cluster::control::{RoleSpec, SLOW_WRITER_CONNECTORS_MAX, State, WriterMerge};
use twinfeed_model::{ids::WriterId, report::WriterReport};

/// Load is measured in messages a second. This many bytes count as one more message.
const BYTES_PER_MESSAGE: u64 = 1_000;
/// Two writers below this load may merge. Most of such a writer's cost is its transactions.
const SLOW_LOAD: u64 = 5_000;
/// A third of what one writer can carry. Above it, its busiest stream gets its own writer.
const FAST_LOAD: u64 = 50_000;
/// A slower stream is not worth a writer. Among those that were placed together for being slow, a fast writer has one like this.
const SEPARATED_LOAD_MIN: u64 = FAST_LOAD / SLOW_WRITER_CONNECTORS_MAX as u64;
/// How long a writer must have been slow and unchanged. It exceeds the time in which a stream that has left may still
/// be written.
const SLOW_MS_MIN: u64 = 10_000;
const FAST_MS_MIN: u64 = 3_000;
/// Merging leaves this many writers for each node, so that the work of a lost node can be split between two others.
const WRITERS_PER_NODE_MIN: usize = 2;

/// A writer that this node owns, with the reports of its streams by connector.
pub(super) struct OwnedWriter<'a> {
    pub(super) id: &'a WriterId,
    pub(super) spec: &'a RoleSpec,
    pub(super) reports: Vec<(String, Arc<WriterReport>)>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Merge(WriterMerge),
    /// This connector gets its own writer.
    Separate(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Activity {
    Slow,
    Fast,
    /// Neither, or not measured yet, or some stream is not being written.
    Other,
}

/// The last observation of one writer.
struct Observation {
    spec: RoleSpec,
    at_ms: u64,
    /// What each stream had received by then, in the unit of load.
    received: BTreeMap<String, u64>,
    /// The stream with the highest load, unless all are slow.
    busiest: Option<String>,
    activity: Activity,
    /// Since when the activity and the role have been as they are.
    since_ms: u64,
}

impl Observation {
    fn of(writer: &OwnedWriter<'_>, before: Option<Self>, now_ms: u64) -> Self {
        let total = |report: &WriterReport| report.tally.received + report.tally.received_bytes / BYTES_PER_MESSAGE;
        let received: BTreeMap<_, _> =
            writer.reports.iter().map(|(name, report)| (name.clone(), total(report))).collect();
        let spec = writer.spec.clone();
        let first = Self { spec, at_ms: now_ms, received, busiest: None, activity: Activity::Other, since_ms: now_ms };
        let is_written = writer.reports.iter().all(|(_, report)| report.delivering && report.failed.is_none());
        let Some(before) = before.filter(|before| is_written && before.spec == first.spec) else { return first };
        let load = |name: &String, now: u64| {
            let added = now.saturating_sub(before.received.get(name).copied().unwrap_or(now));
            added * 1_000 / now_ms.saturating_sub(before.at_ms).max(1)
        };
        let loads = || first.received.iter().map(|(name, now)| (load(name, *now), name));
        // A shared writer does not wait for an absent owner's spill.
        let may_spill = writer.reports.iter().any(|(_, report)| report.tally.spilled_bytes_max > 0);
        // Attempts to align cost time that the rate does not show.
        let is_aligning = writer.reports.iter().any(|(_, report)| report.standby.is_some() && !report.aligned);
        let activity = match loads().map(|(load, _)| load).sum() {
            0..SLOW_LOAD if !may_spill && !is_aligning => Activity::Slow,
            FAST_LOAD.. => Activity::Fast,
            _ => Activity::Other,
        };
        let busiest = loads().max().filter(|(load, _)| *load >= SEPARATED_LOAD_MIN).map(|(_, name)| name.clone());
        let since_ms = if activity == before.activity { before.since_ms } else { before.at_ms };
        Self { busiest, activity, since_ms, ..first }
    }

    fn has_been(&self, activity: Activity, for_ms: u64) -> bool {
        self.activity == activity && self.at_ms - self.since_ms >= for_ms
    }
}

/// The observations of the shared writers that this node owns.
#[derive(Default)]
pub(super) struct Regrouping(BTreeMap<WriterId, Observation>);

impl Regrouping {
    /// Observes the writers, and returns the step that is due. To be called about once a second.
    pub(super) fn next(&mut self, state: &State, owned: &[OwnedWriter<'_>], now_ms: u64) -> Option<Step> {
        let mut before = std::mem::take(&mut self.0);
        for writer in owned.iter().filter(|writer| state.writers().get(writer.id).is_some_and(|it| it.shared)) {
            self.0.insert(writer.id.clone(), Observation::of(writer, before.remove(writer.id), now_ms));
        }
        self.separation().map(Step::Separate).or_else(|| self.merge(state).map(Step::Merge))
    }

    fn separation(&self) -> Option<String> {
        let crowded = self.0.values().filter(|it| it.received.len() > 1 && it.has_been(Activity::Fast, FAST_MS_MIN));
        crowded.filter_map(|writer| writer.busiest.clone()).next()
    }

    /// Returns the merge that leaves the smallest writer, so that the writers stay about equal.
    fn merge(&self, state: &State) -> Option<WriterMerge> {
        if self.0.len() <= WRITERS_PER_NODE_MIN {
            return None;
        }
        let slow =
            self.0.iter().filter(|(_, it)| it.has_been(Activity::Slow, SLOW_MS_MIN) && is_current(state, &it.spec));
        let slow: Vec<&WriterId> = slow.map(|(id, _)| id).filter(|id| state.has_spare_writers_like(id)).collect();
        let pairs =
            slow.iter().enumerate().flat_map(|(at, first)| slow[..at].iter().map(move |second| [*first, *second]));
        let merges = pairs.filter_map(|pair| Some((merged_size(state, pair)?, state.merge_of(pair[0], pair[1])?)));
        merges.min_by_key(|(size, _)| *size).map(|(_, merge)| merge)
    }
}

/// Returns whether the owner runs the stored revision of each stream, so that no rolling update is under way.
fn is_current(state: &State, spec: &RoleSpec) -> bool {
    spec.streams.iter().all(|(name, runs)| state.connectors().get(name).is_some_and(|it| it.revision == runs.revision))
}

/// Returns the number of connectors of both writers, unless one writer would be too small for them.
fn merged_size(state: &State, pair: [&WriterId; 2]) -> Option<usize> {
    let size = pair.into_iter().filter_map(|id| state.writers().get(id)).map(|writer| writer.connectors.len()).sum();
    (size <= SLOW_WRITER_CONNECTORS_MAX).then_some(size)
}

#[cfg(test)]
#[path = "regrouping_test.rs"]
mod tests;
