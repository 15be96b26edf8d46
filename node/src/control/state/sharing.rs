//! Which writer a new connector joins (docs/adr/0013). Every replica must come to the same one, also when it replays its log: another rule
//! needs another version of the cluster.

use super::State;
use crate::{
    control::limits::{
        CROWD_FOR_TOPIC, FILLED_FOR_TOPIC, LATEST_LOOKED_AT, SHARED_WRITERS_PER_NODE, WRITERS_FOR_TOPIC_MIN,
    },
    model::{
        connector::{Config, Writer},
        ids::WriterId,
    },
};

impl State {
    /// None: it gets a new one.
    pub(super) fn shared_writer(&self, config: &Config) -> Option<&WriterId> {
        if config.wants_own_writer() || self.is_format_0 {
            return None;
        }
        let (redundancy, topic, nodes) = (config.redundancy(), config.topic(), self.nodes.len().max(1));
        // The first speaks for all, so that a creation takes no longer where there are thousands.
        let is_alike =
            |writer: &Writer| self.members(writer).next().is_some_and(|first| first.config.redundancy() == redundancy);
        let writes_there = |writer: &Writer| {
            let mut latest = self.members(writer).rev().take(LATEST_LOOKED_AT);
            topic.is_some() && latest.any(|connector| connector.config.topic() == topic)
        };
        let size = |(_, writer): &(&WriterId, &Writer)| writer.connectors.len();
        let mut pool: Vec<_> = self.writers.iter().filter(|(_, writer)| writer.shared && is_alike(writer)).collect();
        pool.sort_by_key(size);
        let mut beside = pool.iter().filter(|(_, writer)| writes_there(writer));
        let smallest = beside.next();
        let joined = if pool.len() < SHARED_WRITERS_PER_NODE * nodes {
            // Readers of a topic wait for every open transaction: more writers than nodes make it slower, and spread nothing.
            smallest.filter(|writer| {
                size(writer) < FILLED_FOR_TOPIC && 1 + beside.count() >= nodes.max(WRITERS_FOR_TOPIC_MIN)
            })
        } else {
            let mean = pool.iter().map(size).sum::<usize>() / pool.len();
            smallest.filter(|writer| size(writer) <= 2 * mean + CROWD_FOR_TOPIC).or(pool.first())
        };
        joined.map(|(id, _)| *id)
    }
}
