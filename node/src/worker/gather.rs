//! Batches the start of connectors that are created together. Started one by one, each would cost a reconciliation of
//! all roles, a report and a round of Kafka metadata requests, and take CPU time from creating the rest.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};
use twinfeed_cluster::control::State;

/// Maximum wait for the next connector: short after a single one, and longer within a deployment.
const NEXT_WITHIN: Duration = Duration::from_millis(50);
const NEXT_OF_DEPLOYMENT_WITHIN: Duration = Duration::from_millis(500);
/// This many connectors, created within this many milliseconds, are a deployment.
const DEPLOYMENT_CONNECTORS_MIN: usize = 16;
const DEPLOYMENT_MS: u64 = 2_000;
const GATHER_MAX: Duration = Duration::from_secs(20);

/// Waits until no more connectors are being created. Returns at once if anything else changed: a takeover must not wait.
pub(super) async fn creations(state: &mut watch::Receiver<Arc<State>>, mut before: Arc<State>) {
    let until = Instant::now() + GATHER_MAX;
    while Instant::now() < until {
        let now = state.borrow_and_update().clone();
        let Some(wait) = wait_for_next(&before, &now) else { return };
        if !matches!(timeout_at(Instant::now() + wait, state.changed()).await, Ok(Ok(()))) {
            return;
        }
        before = now;
    }
}

/// Returns how long to wait for another connector, or `None` unless connectors were added and nothing else changed.
fn wait_for_next(before: &State, current: &State) -> Option<Duration> {
    let [was, is] = [before, current].map(|state| state.writers().values().map(|writer| &writer.assignment));
    let is_unchanged = |(name, was)| current.connectors().get::<String>(name).is_some_and(|is| Arc::ptr_eq(was, is));
    let has_grown = current.connectors().len() > before.connectors().len();
    if !has_grown || !was.eq(is) || !before.connectors().iter().all(is_unchanged) {
        return None;
    }
    let created = || current.connectors().values().map(|connector| connector.created_at_ms);
    let since_ms = created().max()?.saturating_sub(DEPLOYMENT_MS);
    let is_deployment = created().filter(|at_ms| *at_ms >= since_ms).count() >= DEPLOYMENT_CONNECTORS_MIN;
    Some(if is_deployment { NEXT_OF_DEPLOYMENT_WITHIN } else { NEXT_WITHIN })
}

#[cfg(test)]
mod tests {
    use twinfeed_model::{
        command::{Command, Proposal},
        connector::{Config, TargetState},
    };

    use super::*;

    fn after(before: &State, at_ms: u64, command: Command) -> State {
        let mut state = before.clone();
        state.apply(at_ms, &Proposal { request_id: String::new(), asked: 0, proposed_at_ms: at_ms, command });
        state
    }

    fn created(before: &State, at_ms: u64) -> State {
        let name = format!("c{at_ms}");
        let config = Config::new();
        let target = TargetState::Running;
        after(before, at_ms, Command::CreateConnector { name, config, target })
    }

    #[test]
    fn only_a_deployment_is_awaited_for_long_and_no_other_change_waits_for_it() {
        let many = (1..=20).fold(State::default(), |state, at_ms| created(&state, at_ms));
        assert_eq!(wait_for_next(&many, &created(&many, 21)), Some(NEXT_OF_DEPLOYMENT_WITHIN));
        assert_eq!(wait_for_next(&many, &created(&many, 9_000)), Some(NEXT_WITHIN));
        let paused = after(&many, 21, Command::SetTarget { name: "c1".to_owned(), target: TargetState::Paused });
        assert_eq!(wait_for_next(&many, &created(&paused, 22)), None);
    }
}
