//! Applies the cluster state to spills that no writer of this node holds.

use std::{cell::LazyCell, collections::BTreeMap, time::Duration};

use twinfeed_cluster::control::State;
use twinfeed_model::connector::TargetState;

use super::start::stream_id;
use crate::spill::SpillStore;

/// A spill is abandoned once its connector has run for this long without this node.
const ABANDONED_AFTER: Duration = Duration::from_secs(3_600);

/// Returns a function that gives the size of a connector's spill, by connector name.
pub(super) fn bytes(spills: &SpillStore, state: &State) -> impl Fn(&str) -> u64 {
    |name| state.connectors().get(name).map_or(0, |connector| spills.bytes(stream_id(state, connector)))
}

/// Removes abandoned spills: immediately for a deleted connector, never for a paused or stopped one.
pub(super) fn sweep(spills: &SpillStore, state: &State) {
    let targets = LazyCell::new(|| {
        let connectors = state.connectors().values();
        connectors.map(|connector| (stream_id(state, connector), connector.target)).collect::<BTreeMap<_, _>>()
    });
    spills.sweep(|stream| match targets.get(&stream) {
        None => Some(Duration::ZERO),
        Some(TargetState::Running) => Some(ABANDONED_AFTER),
        Some(_) => None,
    });
}
