//! Events: one-line records of what happened, for operators.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Maximum bytes of a message or an attribute value. A few sample messages fit, and a thousand such events take a few
/// megabytes.
const TEXT_BYTES_MAX: usize = 8 * 1024;
/// Maximum number of attributes of one event.
const ATTRIBUTES_MAX: usize = 32;

/// Event kinds that report actual or possible message loss. They are kept longest, and across restarts.
const LOSSES: [&str; 4] = ["gap", "record.rejected", "subscription.gave_up", "writer.failed"];

/// An event, with a stable dotted `kind` such as `takeover.started`, `gap` or `at_risk`. Persisted: never rename a
/// field.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub at_ms: u64,
    pub kind: String,
    pub node: String,
    pub connector: String,
    pub epoch: u64,
    pub message: String,
    pub attributes: BTreeMap<String, String>,
}

impl Event {
    /// Returns whether the event reports actual or possible message loss.
    pub fn reports_loss(&self) -> bool {
        LOSSES.contains(&self.kind.as_str())
    }

    /// Returns whether the event concerns consumers of the topic: messages are missing, or have arrived late.
    pub fn concerns_consumers(&self) -> bool {
        self.reports_loss() || self.kind == "gap.filled"
    }

    /// Truncates the texts and the attributes to their limits.
    pub fn bounded(mut self) -> Self {
        truncate(&mut self.message);
        self.attributes.values_mut().for_each(truncate);
        while self.attributes.len() > ATTRIBUTES_MAX {
            self.attributes.pop_last();
        }
        self
    }

    /// Returns the approximate size in memory and on disk.
    pub fn bytes(&self) -> usize {
        let attributes: usize = self.attributes.iter().map(|(name, value)| name.len() + value.len() + 8).sum();
        128 + self.kind.len() + self.node.len() + self.connector.len() + self.message.len() + attributes
    }
}

fn truncate(text: &mut String) {
    if text.len() > TEXT_BYTES_MAX {
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        text.push('…');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_oversized_text_is_truncated_at_a_character_boundary() {
        let mut event = Event {
            at_ms: 1,
            kind: "gap".into(),
            node: "n1".into(),
            connector: "btc".into(),
            epoch: 1,
            message: "é".repeat(TEXT_BYTES_MAX),
            attributes: (0..100).map(|i| (format!("a{i}"), "x".repeat(2 * TEXT_BYTES_MAX))).collect(),
        };
        event.message.insert(0, 'x');
        let event = event.bounded();
        assert!(event.message.len() <= TEXT_BYTES_MAX + 3 && event.message.ends_with('…'));
        assert!(event.bytes() < (ATTRIBUTES_MAX + 2) * (TEXT_BYTES_MAX + 16));
    }
}
