//! Connectors that are created in one go are started in one go. One by one, each would cost a comparison of all roles, a report and a
//! round of questions to Kafka, and the creation of the rest would wait for the processor.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use crate::control::State;

/// The next one of a deployment comes within so long.
const NEXT_WITHIN: Duration = Duration::from_millis(50);
const GATHER_MAX: Duration = Duration::from_secs(2);

/// Returns when no further connector comes; at once where anybody has another role than `before`, as a takeover waits for nothing.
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
