//! Rate limiting for conditions that affect every message while they last: the first occurrence is reported
//! immediately, later ones as a sum. `reporting` turns the sums into events.

/// Period summed into one event.
pub(crate) const SUMMED_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(crate) struct EventSummary {
    unreported: u64,
    reported_at_ms: Option<u64>,
    /// Receive times of the first and the last unreported message, in Unix ms.
    read_ms: Option<(u64, u64)>,
    /// The reason given for the first unreported message.
    pub(crate) first: String,
}

impl EventSummary {
    pub(crate) fn add_one(&mut self, received_at_ns: u64) {
        let at_ms = received_at_ns / 1_000_000;
        self.add(1, at_ms, at_ms, "");
    }

    /// Adds messages received between the two times, with the reason for the first.
    pub(crate) fn add(&mut self, messages: u64, first_ms: u64, last_ms: u64, why: &str) {
        if self.read_ms.is_none() {
            why.clone_into(&mut self.first);
        }
        let (from_ms, to_ms) = self.read_ms.unwrap_or((first_ms, last_ms));
        self.read_ms = Some((from_ms.min(first_ms), to_ms.max(last_ms)));
        self.unreported += messages;
    }

    /// Returns the receive time of the first unreported message.
    pub(crate) fn pending_from_ms(&self) -> Option<u64> {
        self.read_ms.map(|(from_ms, _)| from_ms)
    }

    /// Returns the count and the range of receive times, if a report is due.
    pub(crate) fn due(&mut self, now_ms: u64) -> Option<(u64, u64, u64)> {
        let rested = self.reported_at_ms.is_none_or(|at_ms| now_ms.saturating_sub(at_ms) >= SUMMED_MS);
        let (from_ms, to_ms) = self.read_ms.filter(|_| rested)?;
        self.reported_at_ms = Some(now_ms);
        self.read_ms = None;
        Some((std::mem::take(&mut self.unreported), from_ms, to_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_occurrence_is_reported_immediately_and_later_ones_as_a_sum() {
        let mut summed = EventSummary::default();
        summed.add(2, 5, 7, "a field is missing");
        assert_eq!((summed.due(0), summed.first.as_str()), (Some((2, 5, 7)), "a field is missing"));
        summed.add_one(9_000_000);
        summed.add(3, 8, 30, "another");
        assert_eq!(summed.due(SUMMED_MS - 1), None);
        assert_eq!(summed.due(SUMMED_MS), Some((4, 8, 30)));
        assert_eq!(summed.due(9 * SUMMED_MS), None, "nothing has happened since");
    }
}
