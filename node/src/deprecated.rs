//! Released public items that have since been renamed or replaced. The daemon uses none of them.
//!
//! A type alias cannot stand for a trait, a function, a constructor or an imported variant, so such items are re-exported.

use twinfeed_writer::SpillRequest;

pub(crate) mod api {
    use twinfeed_cluster::{health::Condition, raft::RaftHandle};
    use twinfeed_model::report::ClusterView;
    use twinfeed_telemetry::StateLabel;

    #[deprecated(note = "the node's metrics and the admin API report the states")]
    pub fn states(raft: &RaftHandle, view: ClusterView) -> Vec<(String, StateLabel)> {
        let snapshot = crate::admin::snapshot(raft, view, Default::default);
        Condition::all(&snapshot).map(|condition| (condition.connector.name.clone(), condition.state)).collect()
    }
}

pub(crate) mod api_connect {
    #[deprecated(note = "renamed to `FetchClusterId`")]
    pub type AskClusterId = crate::api::connect::FetchClusterId;
}

pub(crate) mod node {
    #[deprecated(note = "renamed to `print_error`")]
    pub use crate::node::print_error as complain;
}

#[allow(deprecated, reason = "the released items refer to each other")]
pub(crate) mod pipeline {
    use std::{ops::Deref, sync::Arc};

    use tokio::sync::watch;
    use twinfeed_kafka::kafka;
    use twinfeed_model::{
        calendar::TopicCalendar,
        ids::Epoch,
        message_match::Pointer,
        report::WriterReport,
        spec::{BookSpec, CursorSpec, FeedOptions, RecordPolicy},
    };
    use twinfeed_writer::{StreamConfig, fill::ArchiveRules};

    use crate::pipeline::{Role, StreamDefinition, WriterHandle, WriterOptions, rules, start_writer};

    /// Options of one stream.
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub struct StreamOptions {
        /// Settings for the pure writer.
        pub settings: twinfeed_writer::StreamSettings,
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
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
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
            let policy = RecordPolicy::default();
            Self { options, policy, feed_options: Arc::default(), location: None, first_epoch: None }
        }
    }

    impl Deref for StreamSetup {
        type Target = StreamOptions;

        fn deref(&self) -> &StreamOptions {
            &self.options
        }
    }

    impl<T: Into<StreamSetup>> From<T> for StreamDefinition {
        fn from(setup: T) -> Self {
            let StreamSetup { options, policy, mut feed_options, location, first_epoch } = setup.into();
            let StreamOptions { settings, feed, target, calendar, creation, recipe, report } = options;
            let timestamp = recipe.as_ref().and_then(|conversion| conversion.timestamp.as_ref());
            let archive = match (&feed_options.archive, &feed.spec.backfill) {
                (Some(archive), _) => Some(rules::archive_rules(archive, &feed.spec.rules, timestamp)),
                // `StreamOptions` has the archive only in the feed's settings.
                (None, Some(backfill)) => {
                    Arc::make_mut(&mut feed_options).archive = Some(backfill.into());
                    Some(Arc::new(ArchiveRules { fills_only_holes: true, ..ArchiveRules::by_numbers() }))
                }
                (None, None) => None,
            };
            let settings = StreamConfig {
                read_delay_ms: feed_options.connection.read_delay_ms(),
                has_history: location.is_some(),
                partitions: Some(rules::partition_names(target.clone(), calendar.clone())),
                symbols: feed_options.symbols.names.iter().map(|name| name.as_str().into()).collect(),
                symbol: feed_options.symbols.field.clone().map(Pointer::into_reader),
                event_times: timestamp.cloned().map(rules::time_reader),
                cursor: feed.spec.rules.cursor.clone().map(CursorSpec::into_reader),
                archive,
                books: feed_options.books.as_ref().map(BookSpec::rules),
                refresh: feed.spec.rules.refresh(&feed_options.symbols),
                ..settings.into()
            };
            Self {
                settings,
                feed,
                feed_options,
                target,
                calendar,
                creation,
                recipe,
                policy,
                location,
                first_epoch,
                report,
                provider: Default::default(),
            }
        }
    }

    /// Creates a writer with a role and its first streams. The returned future runs it and belongs in a supervised job.
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn start(
        options: WriterOptions,
        role: Role,
        streams: Vec<StreamOptions>,
    ) -> (WriterHandle, impl Future<Output = ()> + Send) {
        start_writer(options, role, streams.into_iter().map(Into::into).collect())
    }

    /// Like [`start`], with a policy for the records of each stream.
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn start_with_policies(
        options: WriterOptions,
        role: Role,
        streams: Vec<StreamSetup>,
    ) -> (WriterHandle, impl Future<Output = ()> + Send) {
        start_writer(options, role, streams.into_iter().map(Into::into).collect())
    }

    #[deprecated(note = "renamed to `WriterOptions`")]
    pub type Options = crate::pipeline::WriterOptions;
    #[deprecated(note = "renamed to `EventSink`")]
    pub type Emit = crate::pipeline::EventSink;
}

pub(crate) mod spill {
    #[deprecated(note = "renamed to `SpillOpenError`")]
    pub type Error = crate::spill::SpillOpenError;
    #[deprecated(note = "renamed to `SpillHandle`")]
    pub type Spill = crate::spill::SpillHandle;
    #[deprecated(note = "renamed to `SpillStore`")]
    pub type Spills = crate::spill::SpillStore;
}

pub(crate) mod taps {
    #[deprecated(note = "renamed to `TapBatch`")]
    pub type Read = crate::taps::TapBatch;
}

impl crate::api::Admin {
    #[deprecated(note = "renamed to `with_authenticator`")]
    pub fn behind(self, gate: twinfeed_cluster::access::Authenticator) -> Self {
        self.with_authenticator(gate)
    }
}

impl crate::taps::Taps {
    #[deprecated(note = "renamed to `publish`")]
    pub fn show(&self, connector: &str, frames: &[twinfeed_model::frame::Frame], is_stand_in: bool) {
        self.publish(connector, frames, is_stand_in)
    }
}

impl crate::pipeline::WriterHandle {
    #[deprecated(note = "renamed to `set_kafka_options`")]
    pub async fn reach(&self, kafka: twinfeed_kafka::kafka::Options) {
        self.set_kafka_options(kafka).await
    }
}

impl crate::spill::SpillStore {
    #[deprecated(note = "renamed to `sync`")]
    pub async fn settled(&self) {
        self.sync().await
    }
}

impl crate::spill::SpillHandle {
    #[deprecated(note = "renamed to `submit`")]
    pub fn order(&self, order: SpillRequest) {
        self.submit(order)
    }
}

#[cfg(test)]
#[allow(deprecated, reason = "it tests the released options")]
mod tests {
    use twinfeed_kafka::kafka::{Target, TopicCreation};
    use twinfeed_model::{
        connector::Config,
        ids::{Epoch, StreamId},
        spec::ConnectorSettings,
    };
    use twinfeed_websocket::{DialOptions, Subscription};
    use twinfeed_writer::{OrderSettings, StreamSettings};

    use super::pipeline::{StreamOptions, StreamSetup};
    use crate::pipeline::StreamDefinition;

    #[test]
    fn an_archive_that_only_the_released_settings_name_fills_only_holes() {
        let keys = [
            ("websocket.url", "ws://127.0.0.1:1/feed"),
            ("kafka.topic", "t"),
            ("twinfeed.dedup.mode", "sequence"),
            ("twinfeed.dedup.sequence.field", "/t"),
            ("twinfeed.backfill.url", "http://127.0.0.1:1/{from}"),
        ];
        let config = Config::from(keys.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let (ConnectorSettings { spec, options, .. }, _) = ConnectorSettings::parse("c", &config).unwrap();
        let released = || StreamOptions {
            settings: StreamSettings {
                connector: spec.name.clone(),
                topic: spec.topic.name.clone(),
                stream: StreamId(1),
                since: Epoch(0),
                feeds: 2,
                node: "n".to_owned(),
                revision: 1,
                identity: spec.identity.clone(),
                merge: twinfeed_dedup::MergeOptions::default(),
                commit_interval_us: None,
                order: OrderSettings::default(),
                behind_ms_max: 0,
                age_ms_max: 0,
                buffer_bytes_max: 1 << 20,
                when_full: spec.when_full,
                tells_gaps: false,
            },
            feed: Subscription::new(spec.feed.clone(), false, DialOptions::default()),
            target: Target::new("t", 1),
            calendar: None,
            creation: TopicCreation::of(&spec.topic, "t", 0),
            recipe: None,
            report: Default::default(),
        };
        let stream = StreamDefinition::from(released());
        assert!(stream.settings.archive.unwrap().fills_only_holes);
        assert!(stream.feed_options.archive.as_ref().unwrap().is_by_number);
        let stream = StreamDefinition::from(StreamSetup { feed_options: options, ..released().into() });
        assert!(!stream.settings.archive.unwrap().fills_only_holes);
    }
}
