//! Options of a writer's actor: set once for the writer, and for each stream when it joins or is reconfigured.

use std::sync::{Arc, OnceLock};

use tokio::sync::watch;
use twinfeed_kafka::kafka;
use twinfeed_model::{
    calendar::TopicCalendar,
    event::Event,
    ids::{Epoch, WriterId},
    report::WriterReport,
    spec::{FeedOptions, RecordPolicy},
};
use twinfeed_runtime::supervise::Spawner;
use twinfeed_websocket::Provider;
use twinfeed_writer::StreamConfig;

use super::producer_init::Confirm;
use crate::{spill::SpillStore, taps::Taps};

/// Sink for the cluster's event log.
pub type EventSink = Arc<dyn Fn(Event) + Send + Sync>;

/// Options shared by all streams of a writer.
#[derive(Clone)]
pub struct WriterOptions {
    pub id: WriterId,
    pub kafka: kafka::Options,
    pub transactional_id: String,
    pub openings: kafka::InitPermits,
    pub confirm: Confirm,
    pub emit: EventSink,
    pub spawner: Spawner,
    /// Observers that receive copies of incoming frames.
    pub taps: Taps,
    pub spills: SpillStore,
}

/// Everything that one stream runs with.
#[doc(hidden)]
pub struct StreamDefinition {
    /// Settings for the pure writer.
    pub(crate) settings: StreamConfig,
    pub(crate) feed: twinfeed_websocket::Subscription,
    pub(crate) feed_options: Arc<FeedOptions>,
    pub(crate) target: kafka::Target,
    /// Set if the stream's topic names are time-based.
    pub(crate) calendar: Option<Arc<TopicCalendar>>,
    pub(crate) creation: kafka::TopicCreation,
    /// Transforms and converters that turn messages into records. `None`: messages are written unchanged.
    pub(crate) recipe: Option<Arc<kafka::ConversionConfig>>,
    pub(crate) policy: RecordPolicy,
    /// Where its records are. Without it, the stream has no checkpoints.
    pub(crate) location: Option<Arc<kafka::StreamLocation>>,
    /// The epoch in which the stream starts for the first time, if this node knows it.
    pub(crate) first_epoch: Option<Epoch>,
    /// Channel on which the stream's status is published.
    pub(crate) report: watch::Sender<Arc<WriterReport>>,
    /// Created for the first request for a book or to the archive.
    pub(crate) provider: OnceLock<Arc<Provider>>,
}

impl StreamDefinition {
    pub(super) fn provider(&self) -> Arc<Provider> {
        Arc::clone(self.provider.get_or_init(|| Arc::new(Provider::new(self.feed.clone(), &self.feed_options))))
    }
}
