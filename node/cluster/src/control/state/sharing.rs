//! Chooses the writer that a new connector joins (docs/adr/0013). Every replica must choose the same one, also when it
//! replays its log, so changing the rule needs a new cluster version.

use twinfeed_model::{
    connector::{Config, Redundancy, Writer},
    ids::WriterId,
    spec_keys::{BUFFER_FULL, COMMIT_INTERVAL_MS},
};

use super::State;
use crate::control::limits::{
    RECENT_CONNECTORS_CHECKED, SHARED_WRITERS_PER_NODE, SLOW_WRITER_CONNECTORS_MAX, SLOW_WRITERS_PER_NODE,
    TOPIC_AFFINITY_SLACK, TOPIC_WRITER_CONNECTORS_MAX, WRITERS_FOR_TOPIC_MIN,
};

/// The first cluster version in which a new connector is taken to be slow. Before it, each gets a new writer until the pool is full.
const SLOW_START_VERSION: u32 = 4;

type SharedWriter<'a> = (&'a WriterId, &'a Writer);

/// What connectors have in common if they share a writer before the pool is full.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Kind<'a> {
    redundancy: Redundancy,
    /// A writer uses the shortest interval that any of its connectors has set.
    commit_interval: Option<&'a str>,
    /// A writer with several connectors does not wait for an absent owner's spill.
    spills: bool,
}

impl<'a> Kind<'a> {
    fn of(config: &'a Config) -> Self {
        let value = |key| config.get(key).map(|value| value.trim());
        let spills = value(BUFFER_FULL).is_some_and(|value| value.eq_ignore_ascii_case("spill"));
        Self { redundancy: config.redundancy(), commit_interval: value(COMMIT_INTERVAL_MS), spills }
    }
}

impl State {
    /// Returns the shared writer to join, or None if the connector gets a new writer.
    pub(super) fn shared_writer(&self, config: &Config) -> Option<&WriterId> {
        if config.wants_own_writer() || self.is_format_0 {
            return None;
        }
        let kind = Kind::of(config);
        let nodes = self.nodes.len().max(1);
        let mut pool = self.shared_writers(|other| other.redundancy == kind.redundancy);
        let is_full = pool.len() >= SHARED_WRITERS_PER_NODE * nodes;
        let starts_slow = self.cluster_version >= SLOW_START_VERSION && !is_full && !kind.spills;
        if starts_slow {
            pool.retain(|(_, writer)| self.kind_of(writer) == Some(kind));
        }
        let topic = config.topic();
        let writes_there = |writer: &Writer| {
            let mut latest = self.members(writer).rev().take(RECENT_CONNECTORS_CHECKED);
            topic.is_some() && latest.any(|connector| connector.config.topic() == topic)
        };
        let size = |(_, writer): &SharedWriter<'_>| writer.connectors.len();
        pool.sort_by_key(size);
        let mut beside = pool.iter().filter(|(_, writer)| writes_there(writer));
        let smallest = beside.next();
        let unless_much_fuller = || {
            let mean = pool.iter().map(size).sum::<usize>() / pool.len();
            smallest.filter(|writer| size(writer) <= 2 * mean + TOPIC_AFFINITY_SLACK)
        };
        if is_full {
            return unless_much_fuller().or(pool.first()).map(|(id, _)| *id);
        }
        // Consumers wait for every open transaction: more writers than nodes add latency and spread no load.
        let mut joined = smallest.filter(|writer| {
            size(writer) < TOPIC_WRITER_CONNECTORS_MAX && 1 + beside.count() >= nodes.max(WRITERS_FOR_TOPIC_MIN)
        });
        if starts_slow && pool.len() >= self.slow_writers_min() {
            // Beyond that many connectors, a topic whose writers are full gets a new one, because each topic costs a request.
            let may_mix = smallest.is_none() || self.fit_slow_writers(&pool);
            joined = joined
                .or(unless_much_fuller().filter(|writer| size(writer) < TOPIC_WRITER_CONNECTORS_MAX))
                .or(pool.first().filter(|writer| may_mix && size(writer) < SLOW_WRITER_CONNECTORS_MAX));
        }
        joined.map(|(id, _)| *id)
    }

    /// Returns whether there are more writers like this one than its connectors would start with, so that a merge undoes no placement.
    #[doc(hidden)]
    pub fn has_spare_writers_like(&self, id: &WriterId) -> bool {
        let kind = self.writers.get(id).and_then(|writer| self.kind_of(writer));
        let pool = self.shared_writers(|other| Some(other) == kind);
        pool.len() > self.slow_writers_min()
            && (self.cluster_version < SLOW_START_VERSION || self.fit_slow_writers(&pool))
    }

    /// Returns whether the minimum number of writers has space for these writers' connectors and one more.
    fn fit_slow_writers(&self, pool: &[SharedWriter<'_>]) -> bool {
        let connectors: usize = pool.iter().map(|(_, writer)| writer.connectors.len()).sum();
        connectors < self.slow_writers_min() * SLOW_WRITER_CONNECTORS_MAX
    }

    /// A small cluster may grow, and writers are not split then.
    fn slow_writers_min(&self) -> usize {
        SLOW_WRITERS_PER_NODE * self.nodes.len().max(WRITERS_FOR_TOPIC_MIN)
    }

    fn shared_writers(&self, is_wanted: impl Fn(Kind<'_>) -> bool) -> Vec<SharedWriter<'_>> {
        self.writers
            .iter()
            .filter(|(_, writer)| writer.shared && self.kind_of(writer).is_some_and(&is_wanted))
            .collect()
    }

    /// Only the first connector is checked, so that creation stays fast with thousands of them.
    fn kind_of<'a>(&'a self, writer: &'a Writer) -> Option<Kind<'a>> {
        self.members(writer).next().map(|first| Kind::of(&first.config))
    }
}

#[cfg(test)]
#[path = "sharing_test.rs"]
mod tests;
