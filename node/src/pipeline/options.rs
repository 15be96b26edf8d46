//! Options of a writer's actor: set once for the writer, and for each stream when it joins or is reconfigured.

use std::{ops::Deref, sync::Arc};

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
use twinfeed_writer::StreamSettings;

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

/// Options of one stream.
pub struct StreamOptions {
    /// Settings for the pure writer.
    pub settings: StreamSettings,
    pub feed: twinfeed_websocket::Subscription,
    pub target: kafka::Target,
    /// Set if the stream's topic names are time-based.
    pub calendar: Option<Arc<TopicCalendar>>,
    pub creation: kafka::TopicCreation,
    /// Transforms and converters that turn messages into records. `None`: messages are written unchanged.
    pub recipe: Option<Arc<kafka::ConversionConfig>>,
    /// Channel on which the stream's status is published.
    pub report: watch::Sender<Arc<WriterReport>>,
}

/// The options of a stream and the policy for its records.
#[non_exhaustive]
pub struct StreamSetup {
    pub options: StreamOptions,
    pub policy: RecordPolicy,
    pub feed_options: Arc<FeedOptions>,
    /// Where its records are, if it has an archive.
    pub location: Option<Arc<kafka::StreamLocation>>,
    /// The epoch in which the stream starts for the first time, if this node knows it.
    pub first_epoch: Option<Epoch>,
}

impl From<StreamOptions> for StreamSetup {
    fn from(options: StreamOptions) -> Self {
        Self {
            options,
            policy: RecordPolicy::default(),
            feed_options: Arc::default(),
            location: None,
            first_epoch: None,
        }
    }
}

impl Deref for StreamSetup {
    type Target = StreamOptions;

    fn deref(&self) -> &StreamOptions {
        &self.options
    }
}
