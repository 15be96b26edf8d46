//! Deduplication of repeated commands: request id -> digest of the request and its first outcome, oldest first.
//! Owned by `state`. Age is measured by the proposers' timestamps, never by this node's clock.

use std::{collections::VecDeque, sync::Arc};

use serde::{Deserialize, Serialize};
use twinfeed_model::command::{Outcome, Proposal};

use super::limits::{REQUEST_AGE_MS_MAX, REQUESTS_KEPT_MIN, REQUESTS_MAX};

/// One remembered outcome. Persisted in snapshots: never rename a field.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct RequestOutcome {
    request_id: String,
    proposed_at_ms: u64,
    #[serde(default)]
    asked: u64,
    outcome: Outcome,
}

/// Remembered outcomes in log order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Requests(VecDeque<Arc<RequestOutcome>>);

impl Requests {
    /// Returns the first outcome for this request id, or `RequestReused` if the id belongs to a different request.
    /// An empty id is never remembered.
    pub(super) fn recall(&self, proposal: &Proposal) -> Option<Outcome> {
        let Proposal { request_id, asked, .. } = proposal;
        if request_id.is_empty() {
            return None;
        }
        // Retries follow soon after the original, so search the newest first.
        let known = self.0.iter().rev().find(|r| r.request_id == *request_id)?;
        let same = known.asked == *asked;
        Some(if same { known.outcome.clone() } else { Outcome::RequestReused { request_id: request_id.clone() } })
    }

    /// Remembers an outcome and drops those beyond the limits.
    pub(super) fn remember(&mut self, proposal: &Proposal, outcome: &Outcome) {
        let Proposal { request_id, asked, proposed_at_ms, .. } = proposal;
        let asked = *asked;
        let proposed_at_ms = *proposed_at_ms;
        let oldest_ms = proposed_at_ms.saturating_sub(REQUEST_AGE_MS_MAX);
        while self.0.len() >= REQUESTS_MAX
            || (self.0.len() >= REQUESTS_KEPT_MIN && self.0.front().is_some_and(|r| r.proposed_at_ms < oldest_ms))
        {
            self.0.pop_front();
        }
        if !request_id.is_empty() {
            let request_id = request_id.clone();
            let outcome = outcome.clone();
            self.0.push_back(Arc::new(RequestOutcome { request_id, proposed_at_ms, asked, outcome }));
        }
    }
}

#[cfg(test)]
mod tests {
    use twinfeed_model::command::Command;

    use super::*;

    fn outcome(revision: u64) -> Outcome {
        Outcome::Done { revision }
    }

    fn proposal(request_id: &str, proposed_at_ms: u64) -> Proposal {
        let command = Command::Restart { name: "c".to_owned(), rolls: false };
        Proposal { request_id: request_id.to_owned(), asked: 7, proposed_at_ms, command }
    }

    #[test]
    fn remembered_outcomes_are_bounded_and_the_oldest_is_dropped_first() {
        let mut requests = Requests::default();
        for i in 0..REQUESTS_MAX as u64 + 10 {
            requests.remember(&proposal(&format!("r{i}"), 1_000), &outcome(i));
        }
        assert_eq!(requests.0.len(), REQUESTS_MAX);
        assert_eq!(requests.recall(&proposal("r9", 0)), None);
        assert_eq!(requests.recall(&proposal("r10", 0)), Some(outcome(10)));
    }

    #[test]
    fn a_day_old_outcome_is_forgotten() {
        let mut requests = Requests::default();
        for i in 0..2 * REQUESTS_KEPT_MIN {
            requests.remember(&proposal(&format!("r{i}"), 1_000), &outcome(1));
        }
        requests.remember(&proposal("late", 1_001 + REQUEST_AGE_MS_MAX), &outcome(2));
        assert_eq!(requests.recall(&proposal("r0", 0)), None);
        assert_eq!(requests.0.len(), REQUESTS_KEPT_MIN);
    }

    #[test]
    fn a_clock_far_ahead_does_not_erase_recent_outcomes() {
        let mut requests = Requests::default();
        requests.remember(&proposal("a", 1_000), &outcome(1));
        requests.remember(&proposal("b", u64::MAX), &outcome(2));
        assert_eq!(requests.recall(&proposal("a", 0)), Some(outcome(1)));
        assert_eq!(requests.recall(&proposal("", 0)), None);
    }
}
