//! What a writer's actor is told: once of the writer, and of each stream when it comes or is configured anew.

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

/// Takes events for the cluster's event log.
pub type Emit = Arc<dyn Fn(Event) + Send + Sync>;

/// Everything that the streams of a writer have in common.
#[derive(Clone)]
pub struct Options {
    pub id: WriterId,
    pub kafka: kafka::Options,
    pub transactional_id: String,
    pub openings: kafka::Openings,
    pub confirm: Confirm,
    pub emit: Emit,
    pub spawner: Spawner,
    /// Who is shown what the lines bring.
    pub taps: Taps,
    pub spills: Spills,
}

/// A stream of a writer.
pub struct StreamOptions {
    /// What its decisions depend on.
    pub settings: Settings,
    pub feed: feed::Subscription,
    pub target: kafka::Target,
    /// Where its topics follow the time.
    pub calendar: Option<Arc<Calendar>>,
    pub creation: kafka::TopicCreation,
    /// How its messages become records; None: as they are.
    pub recipe: Option<Arc<kafka::Recipe>>,
    /// Where it says how it fares.
    pub report: watch::Sender<Arc<WriterReport>>,
}
