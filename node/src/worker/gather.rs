//! Batches the start of connectors that are created together. Started one by one, each would cost a reconciliation of
//! all roles, a report and a round of Kafka metadata requests, and take CPU time from creating the rest.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use crate::control::State;

/// Maximum interval between two connectors of the same deployment.
const NEXT_WITHIN: Duration = Duration::from_millis(50);
const GATHER_MAX: Duration = Duration::from_secs(2);

/// Waits until no more connectors are being created. Returns at once if an assignment changed: a takeover must not
/// wait.
pub(super) async fn creations(state: &mut watch::Receiver<Arc<State>>, mut before: Arc<State>) {
    let until = Instant::now() + GATHER_MAX;
    while Instant::now() < until {
        let now = state.borrow_and_update().clone();
        let [was, is] = [&before, &now].map(|state| state.writers().values().map(|writer| &writer.assignment));
        let has_only_grown = now.connectors().len() > before.connectors().len() && was.eq(is);
        if !has_only_grown || !matches!(timeout_at(Instant::now() + NEXT_WITHIN, state.changed()).await, Ok(Ok(()))) {
            return;
        }
        before = now;
    }
}
