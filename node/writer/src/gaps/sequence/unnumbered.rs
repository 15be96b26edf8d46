//! Notices when a feed's sequence numbers cannot be read, so that missing messages would go unreported. Pure.

use serde_json::Value;

/// Messages without a number after which a feed that has never had one is reported. Fewer may be a greeting.
const FIRST_MESSAGES_MIN: u64 = 3;
/// The same for a feed that has had numbers, and may send only heartbeats for a while.
const LATER_MESSAGES_MIN: u64 = 1_000;
/// Time for which those messages must have lacked a number, since a subscription begins with acknowledgements.
const UNNUMBERED_MS_MIN: u64 = 5_000;
/// Length of 2^64 in decimal digits.
const OVERSIZE_DIGITS_MIN: usize = 20;

/// The reason why messages have no usable number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unnumbered {
    /// A number is 2^64 or more.
    TooLarge,
    /// This many messages in a row have none.
    NotFound { messages: u64 },
}

/// Watches the messages of one subscription. Each reason is reported once.
#[derive(Debug, Default)]
pub(super) struct UnnumberedWatch {
    has_seen_number: bool,
    /// The messages since the last one with a number, and when the first of them arrived.
    messages: u64,
    since_ms: u64,
    has_seen_oversize: bool,
    reported: Option<Unnumbered>,
}

impl UnnumberedWatch {
    pub(super) fn numbered(&mut self) {
        self.has_seen_number = true;
        self.messages = 0;
    }

    /// Notes a message in which no number was found at `pointer`.
    pub(super) fn unnumbered(&mut self, payload: &[u8], pointer: &str, now_ms: u64) {
        if self.messages == 0 {
            self.since_ms = now_ms;
        }
        self.messages += 1;
        self.has_seen_oversize = self.has_seen_oversize || is_oversize(payload, pointer);
    }

    /// Returns whether the latest messages lack a number that they should have.
    pub(super) fn is_lasting(&self, now_ms: u64) -> bool {
        let is_usual = self.has_seen_number && !self.has_seen_oversize;
        let messages_min = if is_usual { LATER_MESSAGES_MIN } else { FIRST_MESSAGES_MIN };
        self.messages >= messages_min && now_ms.saturating_sub(self.since_ms) >= UNNUMBERED_MS_MIN
    }

    pub(super) fn due_report(&mut self, now_ms: u64) -> Option<Unnumbered> {
        let due = match self.reported {
            Some(Unnumbered::TooLarge) => return None,
            _ if self.has_seen_oversize => Unnumbered::TooLarge,
            None if self.is_lasting(now_ms) => Unnumbered::NotFound { messages: self.messages },
            _ => return None,
        };
        self.reported = Some(due);
        Some(due)
    }
}

/// Returns whether the value at `pointer` is a number of 2^64 or more, or a string of its digits.
fn is_oversize(payload: &[u8], pointer: &str) -> bool {
    // Most messages without a number need not be parsed again.
    if !payload.split(|byte| !byte.is_ascii_digit()).any(|digits| digits.len() >= OVERSIZE_DIGITS_MIN) {
        return false;
    }
    let Ok(message) = serde_json::from_slice::<Value>(payload) else { return false };
    let value = match message.pointer(pointer) {
        Some(Value::Number(number)) => number.as_f64(),
        Some(Value::String(text)) if text.bytes().all(|byte| byte.is_ascii_digit()) => text.parse().ok(),
        _ => None,
    };
    // The parser may round the value down a little. A number that fits would have been found.
    value.is_some_and(|value| value > 1e19)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_number_in_another_field_is_not_a_sequence_number() {
        assert!(is_oversize(br#"{"a":{"n":18446744073709551616}}"#, "/a/n"));
        assert!(!is_oversize(br#"{"id":18446744073709551616,"a":{"n":-1}}"#, "/a/n"));
    }

    #[test]
    fn acknowledgements_and_heartbeats_are_not_reported_but_a_feed_that_loses_its_numbers_is() {
        let mut watch = UnnumberedWatch::default();
        for _ in 0..60 {
            watch.unnumbered(b"ack", "/n", 0);
        }
        assert_eq!(watch.due_report(UNNUMBERED_MS_MIN - 1), None);
        watch.numbered();
        for _ in 1..LATER_MESSAGES_MIN {
            watch.unnumbered(b"heartbeat", "/n", 0);
        }
        assert_eq!(watch.due_report(UNNUMBERED_MS_MIN), None);
        watch.unnumbered(b"heartbeat", "/n", 0);
        assert_eq!(watch.due_report(UNNUMBERED_MS_MIN), Some(Unnumbered::NotFound { messages: LATER_MESSAGES_MIN }));
        assert_eq!(watch.due_report(UNNUMBERED_MS_MIN), None);
    }
}
