//! Options of a writer's actor: set once for the writer, and for each stream when it joins or is reconfigured.

use std::sync::Arc;

use tokio::sync::watch;
use twinfeed_writer::Settings;

use super::opening::Confirm;
use crate::{
    feed, kafka,
    model::{calendar::Calendar, event::Event, ids::WriterId, report::WriterReport},
    spill::Spills,
    supervise::Spawner,
    taps::Taps,
};

/// Sink for the cluster's event log.
pub type Emit = Arc<dyn Fn(Event) + Send + Sync>;

/// Options shared by all streams of a writer.
#[derive(Clone)]
pub struct Options {
    pub id: WriterId,
    pub kafka: kafka::Options,
    pub transactional_id: String,
    pub openings: kafka::Openings,
    pub confirm: Confirm,
    pub emit: Emit,
    pub spawner: Spawner,
    /// Observers that receive copies of incoming frames.
    pub taps: Taps,
    pub spills: Spills,
}

/// Options of one stream.
pub struct StreamOptions {
    /// Settings for the pure writer.
    pub settings: Settings,
    pub feed: feed::Subscription,
    pub target: kafka::Target,
    /// Set if the stream's topic names are time-based.
    pub calendar: Option<Arc<Calendar>>,
    pub creation: kafka::TopicCreation,
    /// Transforms and converters that turn messages into records. `None`: messages are written unchanged.
    pub recipe: Option<Arc<kafka::Recipe>>,
    /// Channel on which the stream's status is published.
    pub report: watch::Sender<Arc<WriterReport>>,
}
