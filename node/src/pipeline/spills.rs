//! The spills of a writer's streams, and their results. A stream's spill is opened on first use; most never need one.

use std::collections::BTreeMap;

use futures_util::StreamExt as _;
use tokio::sync::mpsc;
use tokio_stream::{StreamMap, wrappers::UnboundedReceiverStream};
use twinfeed_model::ids::StreamId;
use twinfeed_writer::{SpillRequest, SpillResult, WriterInput};

use super::pending::take_all;
use crate::spill::{SpillHandle, SpillStore};

pub(super) struct WriterSpills {
    spills: SpillStore,
    handles: BTreeMap<StreamId, SpillHandle>,
    /// One channel each time a stream joins, so that it receives no results meant for an earlier stream with its id.
    results: StreamMap<StreamId, UnboundedReceiverStream<SpillResult>>,
}

impl WriterSpills {
    pub(super) fn new(spills: SpillStore) -> Self {
        Self { spills, handles: BTreeMap::new(), results: StreamMap::new() }
    }

    /// Returns the input that reports existing segments to a stream that has just joined, if there are any.
    pub(super) fn joined(&mut self, stream: StreamId) -> Option<WriterInput> {
        (self.spills.bytes(stream) > 0).then(|| WriterInput::Spilled { stream, news: self.take(stream) })
    }

    pub(super) fn left(&mut self, stream: StreamId) {
        self.handles.remove(&stream);
        self.results.remove(&stream);
    }

    pub(super) fn split_off(&mut self, stream: StreamId) -> Self {
        Self {
            spills: self.spills.clone(),
            handles: self.handles.remove_entry(&stream).into_iter().collect(),
            results: self.results.remove(&stream).map(|results| (stream, results)).into_iter().collect(),
        }
    }

    pub(super) fn absorb(&mut self, mut split: Self) {
        self.handles.append(&mut split.handles);
        self.results.extend(take_all(&mut split.results));
    }

    pub(super) fn submit(&mut self, stream: StreamId, request: SpillRequest) {
        if !self.handles.contains_key(&stream) {
            self.take(stream);
        }
        self.handles[&stream].submit(request);
    }

    /// Returns the next result, or `None` while no spill is open. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<WriterInput> {
        self.results.next().await.map(|(stream, result)| WriterInput::Spilled { stream, news: result })
    }

    fn take(&mut self, stream: StreamId) -> SpillResult {
        let (sender, results) = mpsc::unbounded_channel();
        let (spill, found) = self.spills.take(stream, sender);
        self.handles.insert(stream, spill);
        self.results.insert(stream, results.into());
        found
    }
}
