//! Chooses the writer that a new connector joins (docs/adr/0013). Every replica must choose the same one, also when it
//! replays its log, so changing the rule needs a new cluster version.

use twinfeed_model::{
    connector::{Config, Writer},
    ids::WriterId,
};

use super::State;
use crate::control::limits::{
    RECENT_CONNECTORS_CHECKED, SHARED_WRITERS_PER_NODE, TOPIC_AFFINITY_SLACK, TOPIC_WRITER_CONNECTORS_MAX,
    WRITERS_FOR_TOPIC_MIN,
};

impl State {
    /// Returns the shared writer to join, or None if the connector gets a new writer.
    pub(super) fn shared_writer(&self, config: &Config) -> Option<&WriterId> {
        if config.wants_own_writer() || self.is_format_0 {
            return None;
        }
        let redundancy = config.redundancy();
        let topic = config.topic();
        let nodes = self.nodes.len().max(1);
        // Only the first connector is checked, so that creation stays fast with thousands of them.
        let is_alike =
            |writer: &Writer| self.members(writer).next().is_some_and(|first| first.config.redundancy() == redundancy);
        let writes_there = |writer: &Writer| {
            let mut latest = self.members(writer).rev().take(RECENT_CONNECTORS_CHECKED);
            topic.is_some() && latest.any(|connector| connector.config.topic() == topic)
        };
        let size = |(_, writer): &(&WriterId, &Writer)| writer.connectors.len();
        let mut pool: Vec<_> = self.writers.iter().filter(|(_, writer)| writer.shared && is_alike(writer)).collect();
        pool.sort_by_key(size);
        let mut beside = pool.iter().filter(|(_, writer)| writes_there(writer));
        let smallest = beside.next();
        let joined = if pool.len() < SHARED_WRITERS_PER_NODE * nodes {
            // Consumers wait for every open transaction: more writers than nodes add latency and spread no load.
            smallest.filter(|writer| {
                size(writer) < TOPIC_WRITER_CONNECTORS_MAX && 1 + beside.count() >= nodes.max(WRITERS_FOR_TOPIC_MIN)
            })
        } else {
            let mean = pool.iter().map(size).sum::<usize>() / pool.len();
            smallest.filter(|writer| size(writer) <= 2 * mean + TOPIC_AFFINITY_SLACK).or(pool.first())
        };
        joined.map(|(id, _)| *id)
    }
}
