//! Options of a writer's actor: set once for the writer, and for each stream when it joins or is reconfigured.

use std::{
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock},
};

use tokio::sync::watch;
use twinfeed_kafka::kafka;
use twinfeed_model::{
    calendar::TopicCalendar,
    event::Event,
    ids::{Epoch, WriterId},
    report::WriterReport,
    spec::{FeedOptions, RecordPolicy},
};
use twinfeed_runtime::{clock::wall_ms, supervise::Spawner};
use twinfeed_websocket::Provider;
use twinfeed_writer::{StreamConfig, reader::PartitionNames};

use super::{producer_init::Confirm, rules, topic_change};
use crate::{spill::SpillStore, taps::Taps};

/// The time-based topics of this long before and after now are named in a checkpoint.
const DATED_AROUND_MS: u64 = 60 * 60 * 1_000;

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
    /// Settings for the pure writer. [`Self::with_rules`] completes them.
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
        Arc::clone(self.provider.get_or_init(|| Arc::new(Provider::new(self.feed.clone(), self.feed_options.weights))))
    }

    /// Completes the writer's settings with those that follow from the other fields.
    pub(crate) fn with_rules(mut self) -> Self {
        rules::apply(&mut self.settings, &self.feed, &self.feed_options, self.recipe.as_deref());
        self.settings.has_history = self.location.is_some();
        self.settings.partitions = Some(partition_names(self.target.clone(), self.calendar.clone()));
        self
    }
}

fn partition_names(target: kafka::Target, calendar: Option<Arc<TopicCalendar>>) -> PartitionNames {
    // Nothing changes either of them.
    let topics = AssertUnwindSafe((target, calendar));
    PartitionNames::new(move |number| {
        let (target, calendar) = &*topics;
        let at = match calendar {
            _ if !topic_change::is_partition(number) => None,
            Some(calendar) if number < 0 => {
                let dated = calendar.between(wall_ms() - DATED_AROUND_MS..=wall_ms() + DATED_AROUND_MS);
                kafka::Target { dated: Some(Arc::new(dated)), ..target.clone() }.at_partition(number)
            }
            _ => target.at_partition(number),
        };
        at.map(|at| (at.topic, at.partition))
    })
}
