//! The feed's archive endpoint, from which clients fetch missed messages by number.

use super::server::Shared;

/// Maximum number of messages per response. Real archives have such a limit.
const MESSAGES_MAX: u64 = 1_000;

impl Shared {
    /// Returns a JSON list of the messages selected by a query such as `from=5&to=9`, up to the last one that is due.
    /// They count as sent.
    pub(super) fn archive(&self, query: &str) -> String {
        let number = |name: &str| {
            let values = query.split('&').filter_map(|pair| pair.split_once('='));
            values.filter(|(key, _)| *key == name).find_map(|(_, value)| value.parse::<u64>().ok())
        };
        let from = number("from").unwrap_or(0);
        let due = self.due(&self.schedule(0));
        let end = number("to").unwrap_or(u64::MAX).saturating_add(1).min(due).min(from.saturating_add(MESSAGES_MAX));
        let payloads = (from..end).map(|n| String::from_utf8_lossy(&self.pattern.payload(n)).into_owned());
        let list = payloads.collect::<Vec<_>>().join(",");
        self.ledger().given(from, end);
        format!("[{list}]")
    }
}
