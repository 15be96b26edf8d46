//! What happens with every message for as long as it lasts: the first time is told at once, what follows as a sum. `account` makes
//! events of it.

/// Drops of this long make one event.
pub(crate) const SUMMED_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(crate) struct Summed {
    untold: u64,
    told_at_ms: Option<u64>,
    /// When the first and the last of the untold messages were read, milliseconds since 1970.
    read_ms: Option<(u64, u64)>,
    /// What was said of the first untold one.
    pub(crate) first: String,
}

impl Summed {
    pub(crate) fn add_one(&mut self, received_at_ns: u64) {
        let at_ms = received_at_ns / 1_000_000;
        self.add(1, (at_ms, at_ms), "");
    }

    /// Messages that were read between these two, with what there is to say of the first.
    pub(crate) fn add(&mut self, messages: u64, (first_ms, last_ms): (u64, u64), why: &str) {
        if self.read_ms.is_none() {
            why.clone_into(&mut self.first);
        }
        let (from_ms, to_ms) = self.read_ms.unwrap_or((first_ms, last_ms));
        self.read_ms = Some((from_ms.min(first_ms), to_ms.max(last_ms)));
        self.untold += messages;
    }

    /// How many, and between which moments they were read, if it is time to tell.
    pub(crate) fn due(&mut self, now_ms: u64) -> Option<(u64, u64, u64)> {
        let rested = self.told_at_ms.is_none_or(|at_ms| now_ms.saturating_sub(at_ms) >= SUMMED_MS);
        let (from_ms, to_ms) = self.read_ms.filter(|_| rested)?;
        self.told_at_ms = Some(now_ms);
        self.read_ms = None;
        Some((std::mem::take(&mut self.untold), from_ms, to_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_is_told_at_once_and_what_follows_as_a_sum() {
        let mut summed = Summed::default();
        summed.add(2, (5, 7), "a field is missing");
        assert_eq!((summed.due(0), summed.first.as_str()), (Some((2, 5, 7)), "a field is missing"));
        summed.add_one(9_000_000);
        summed.add(3, (8, 30), "another");
        assert_eq!(summed.due(SUMMED_MS - 1), None);
        assert_eq!(summed.due(SUMMED_MS), Some((4, 8, 30)));
        assert_eq!(summed.due(9 * SUMMED_MS), None, "nothing has happened since");
    }
}
