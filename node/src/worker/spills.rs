//! What the cluster's state means for the spills that no writer of this node has.

use std::{cell::LazyCell, collections::BTreeMap, time::Duration};

use super::start::stream_id;
use crate::{control::State, model::connector::TargetState, spill::Spills};

/// A connector that has run for so long without this node has gone on without its spill.
const ABANDONED_AFTER: Duration = Duration::from_secs(3_600);

/// By the name of a connector.
pub(super) fn bytes(spills: &Spills, state: &State) -> impl Fn(&str) -> u64 {
    |name| state.connectors().get(name).map_or(0, |connector| spills.bytes(stream_id(state, connector)))
}

/// That of a deleted connector goes at once; that of one which is paused or stopped stays.
pub(super) fn sweep(spills: &Spills, state: &State) {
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
