//! The spills of a writer's streams, and what is heard of them. A stream has its files only from when it needs them: most never do.

use std::collections::BTreeMap;

use futures_util::StreamExt as _;
use tokio::sync::mpsc;
use tokio_stream::{StreamMap, wrappers::UnboundedReceiverStream};
use twinfeed_writer::{Input, SpillNews, SpillOrder};

use crate::{
    model::ids::StreamId,
    spill::{Spill, Spills},
};

pub(super) struct Spilled {
    spills: Spills,
    taken: BTreeMap<StreamId, Spill>,
    /// A channel for each time that a stream is here: it hears nothing that was meant for a former one.
    news: StreamMap<StreamId, UnboundedReceiverStream<SpillNews>>,
}

impl Spilled {
    pub(super) fn new(spills: Spills) -> Self {
        Self { spills, taken: BTreeMap::new(), news: StreamMap::new() }
    }

    /// What a stream that has just joined is to be told.
    pub(super) fn joined(&mut self, stream: StreamId) -> Option<Input> {
        (self.spills.bytes(stream) > 0).then(|| Input::Spilled { stream, news: self.take(stream) })
    }

    pub(super) fn left(&mut self, stream: StreamId) {
        self.taken.remove(&stream);
        self.news.remove(&stream);
    }

    pub(super) fn order(&mut self, stream: StreamId, order: SpillOrder) {
        if !self.taken.contains_key(&stream) {
            self.take(stream);
        }
        self.taken[&stream].order(order);
    }

    /// `None` while no stream has files. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Input> {
        self.news.next().await.map(|(stream, news)| Input::Spilled { stream, news })
    }

    fn take(&mut self, stream: StreamId) -> SpillNews {
        let (tell, news) = mpsc::unbounded_channel();
        let (spill, found) = self.spills.take(stream, tell);
        self.taken.insert(stream, spill);
        self.news.insert(stream, news.into());
        found
    }
}
