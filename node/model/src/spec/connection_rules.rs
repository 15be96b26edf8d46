//! The rules for a feed's connections that [`FeedRules`](super::FeedRules) does not hold.

use super::ConfigReader;

/// Further rules for a feed's connections. The default has none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct ConnectionRules {}

impl ConnectionRules {
    /// Returns whether a connection under `next` turns the feed's frames into the same messages.
    pub(super) fn yields_same_messages(&self, _next: &Self) -> bool {
        true
    }
}

impl ConfigReader<'_> {
    pub(super) fn connection_rules(&mut self) -> ConnectionRules {
        ConnectionRules {}
    }
}
