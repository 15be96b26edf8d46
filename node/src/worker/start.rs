//! Builds the options of a writer from a connector's configuration and a role.

use std::{sync::Arc, time::Duration};

use tokio::sync::watch;
use twinfeed_cluster::{
    control::{RoleSpec, State, StreamSpec},
    raft::RaftHandle,
    relay,
};
use twinfeed_kafka::{kafka, records::key_and_headers::KeyAndHeaderRules};
use twinfeed_model::{
    connector::{Config, Connector, Redundancy, UrlSide},
    ids::{Epoch, StreamId, WriterId},
    message_match::Pointer,
    spec::{BookSpec, ConnectorSettings, ConnectorSpec, CursorSpec, FieldError, describe},
    spec_keys::MESSAGE_BYTES_LARGEST,
};
use twinfeed_runtime::{
    clock::wall_ms,
    faults::{self, Bug},
    supervise::Spawner,
};
use twinfeed_transform::Chain;

use super::{
    history::History,
    running::{StreamOptionsResult, blank},
};
use crate::{
    pipeline::{self, Confirm, ConfirmError, EventSink, StreamDefinition, rules},
    spill::SpillStore,
    taps::Taps,
};

/// Settings that all writers of this node share.
#[derive(Clone)]
pub struct Settings {
    pub node: String,
    /// `host:port`, comma-separated, and librdkafka properties for all writers, references resolved.
    pub bootstrap: String,
    pub kafka_properties: Config,
    /// Largest message between nodes.
    pub message_bytes_max: usize,
    /// The Kafka metadata clients that all writers share.
    pub topics: kafka::SharedTopicClients,
    /// This node's permits for producer initialisation.
    pub openings: kafka::InitPermits,
    pub dial: twinfeed_websocket::DialOptions,
    pub emit: EventSink,
    pub taps: Taps,
    pub spills: SpillStore,
}

/// Timeout for resolving references: a file may be on an unresponsive network file system.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why a writer or one of its streams cannot run on this node.
#[derive(Debug, thiserror::Error)]
pub(super) enum StartError {
    #[error("there is no connector `{name}`")]
    NoConnector { name: String },
    #[error(
        "the stored configuration is not valid for this version: {}",
        list(.errors, |error| format!("{}: {}", error.key, error.message))
    )]
    InvalidConfig { errors: Vec<FieldError> },
    #[error(
        "twinfeed.websocket.message.bytes.max is {feed_bytes_max}, but messages between nodes are limited to \
         {relay_bytes_max} bytes, including {} for framing; lower it, or raise limits.internal_message_bytes_max on \
         every node",
        relay::OVERHEAD_BYTES_MAX
    )]
    TooLargeForRelay { feed_bytes_max: usize, relay_bytes_max: usize },
    /// A reference in a producer override cannot be resolved; `why` names the property.
    #[error("producer.override.*: {why}")]
    UnresolvedOverride { why: String },
    #[error("producer.override.*: timed out resolving references")]
    ResolveTimeout,
    #[error("{}", list(.errors, |error| format!("{} ({})", error.message, error.hint)))]
    Refused { errors: Vec<FieldError> },
    #[error(transparent)]
    KafkaOptions(#[from] kafka::Error),
}

fn list(errors: &[FieldError], describe: impl Fn(&FieldError) -> String) -> String {
    errors.iter().map(describe).collect::<Vec<_>>().join("; ")
}

/// Builds the options of a writer. The error says why it cannot run on this node.
pub(super) async fn writer(
    settings: &Settings,
    raft: &RaftHandle,
    spawner: &Spawner,
    state: &State,
    writer: &WriterId,
) -> Result<pipeline::WriterOptions, StartError> {
    let kafka = kafka(settings, state, writer).await?;
    kafka.check()?;
    Ok(pipeline::WriterOptions {
        id: writer.clone(),
        kafka,
        transactional_id: transactional_id(settings, state, writer),
        openings: settings.openings.clone(),
        confirm: confirm(raft.clone()),
        emit: settings.emit.clone(),
        spawner: spawner.clone(),
        taps: settings.taps.clone(),
        spills: settings.spills.clone(),
    })
}

/// Returns a function that builds the options of a stream under this role.
pub(super) fn streams(
    settings: &Settings,
    state: &State,
    role: &RoleSpec,
    history: &History,
) -> impl Fn(&str, &StreamSpec) -> StreamOptionsResult {
    let role = role.clone();
    move |name, member| stream(settings, state, &role, name, member, history.first_epoch(name))
}

fn stream(
    node: &Settings,
    state: &State,
    role: &RoleSpec,
    name: &str,
    member: &StreamSpec,
    first_epoch: Option<Epoch>,
) -> StreamOptionsResult {
    let connector = state.connectors().get(name).ok_or_else(|| StartError::NoConnector { name: name.to_owned() })?;
    let settings = parsed(connector)?;
    check_relay(node, &settings.spec)?;
    let errors = node.topics.access().stream_errors(&settings.spec, wall_ms());
    if !errors.is_empty() {
        return Err(StartError::Refused { errors });
    }
    let stream = stream_id(state, connector);
    let calendar = settings.spec.records.calendar().map(Arc::new);
    let target =
        kafka::Target { dated: calendar.is_some().then(Arc::default), ..kafka::Target::of(&settings, stream.0) };
    let mut description = describe(state.cluster_id(), connector, state.market_of(connector), &settings);
    description.revision = state.recorded_revision(connector);
    let recipe = conversion_config_of(&settings);
    let ConnectorSettings { spec, options, policy } = settings;
    let location = kafka::StreamLocation::of(&spec, policy, stream.0, connector.created_at_ms);
    let creation = kafka::TopicCreation::of(&spec.topic, &spec.topic.name, spec.feed.message_bytes_max);
    let timestamp = spec.records.timestamp.as_ref();
    let feed = Arc::new(spec.feed);
    let url = match (role.line, &feed.secondary_url) {
        (UrlSide::Secondary, Some(url)) => url.clone(),
        (UrlSide::Primary | UrlSide::Secondary, _) => feed.primary_url.clone(),
    };
    Ok(StreamDefinition {
        settings: twinfeed_writer::StreamConfig {
            connector: connector.name.clone(),
            topic: spec.topic.name,
            feeds: spec.redundancy.feeds(),
            stream,
            since: member.since,
            node: node.node.clone(),
            revision: member.revision,
            identity: spec.identity,
            merge: faults::seeded(twinfeed_dedup::MergeOptions {
                span_ms: spec.dedup_span_ms,
                distinct: spec.distinct,
                delivery: feed.rules.delivery(),
                ..Default::default()
            }),
            order: twinfeed_writer::SequenceWaits { holdback_ms: spec.holdback_ms, lost_wait_ms: spec.lost_wait_ms },
            commit_interval_us: spec.commit_interval_ms.map(|ms| ms * 1_000),
            read_delay_ms: options.connection.read_delay_ms(),
            behind_ms_max: feed.behind_timeout_ms,
            age_ms_max: feed.keep_alive.age_ms_max,
            buffer_bytes_max: usize::try_from(spec.buffer_bytes_max).unwrap_or(usize::MAX),
            when_full: spec.when_full,
            tells_gaps: spec.records.gap_topic.is_some(),
            symbol_gaps: policy.symbol_gaps,
            has_history: true,
            partitions: Some(rules::partition_names(target.clone(), calendar.clone())),
            description: Some(Arc::new(description)),
            symbols: options.symbols.names.iter().map(|name| name.as_str().into()).collect(),
            symbol: options.symbols.field.clone().map(Pointer::into_reader),
            event_times: timestamp.cloned().map(rules::time_reader),
            cursor: feed.rules.cursor.clone().map(CursorSpec::into_reader),
            archive: options.archive.as_ref().map(|archive| rules::archive_rules(archive, &feed.rules, timestamp)),
            books: options.books.as_ref().map(BookSpec::rules),
            refresh: feed.rules.refresh(&options.symbols),
        },
        feed: twinfeed_websocket::Subscription { url, spec: feed, dial: node.dial.for_connector(name) },
        target,
        calendar,
        creation,
        recipe,
        report: watch::Sender::new(Arc::new(blank(role, member))),
        policy,
        feed_options: options,
        location: Some(Arc::new(location)),
        first_epoch,
        provider: Default::default(),
    })
}

pub(super) fn stream_id(state: &State, connector: &Connector) -> StreamId {
    StreamId(kafka::record::stream_id(state.cluster_id(), &connector.name, connector.created))
}

fn parsed(connector: &Connector) -> Result<ConnectorSettings, StartError> {
    connector.settings().map_err(|errors| StartError::InvalidConfig { errors })
}

/// Returns the `transactional.id`. It is the same on every node and in every epoch, which is what makes fencing work.
fn transactional_id(settings: &Settings, state: &State, writer: &WriterId) -> String {
    let id = writer.transactional_id(state.cluster_id());
    if faults::bug(Bug::NoFencing) { format!("{id}.{}", settings.node) } else { id }
}

/// Builds a writer's Kafka options.
pub(super) async fn kafka(settings: &Settings, state: &State, writer: &WriterId) -> Result<kafka::Options, StartError> {
    let own = state.writers().get(writer).filter(|writer| !writer.shared);
    kafka_of(settings, state, own.and_then(|writer| writer.connectors.first())).await
}

/// Builds Kafka options from the node's settings. The overrides of a writer's sole connector take precedence, with their
/// references resolved on this node now.
pub(super) async fn kafka_of(
    settings: &Settings,
    state: &State,
    sole_connector: Option<&String>,
) -> Result<kafka::Options, StartError> {
    let mut options = kafka::Options::new(state.cluster_id().clone(), &settings.bootstrap);
    options.topics = settings.topics.clone();
    options.message_bytes_max = MESSAGE_BYTES_LARGEST;
    options.properties.clone_from(&settings.kafka_properties);
    let Some(connector) = sole_connector.and_then(|name| state.connectors().get(name)) else { return Ok(options) };
    let spec = parsed(connector)?.spec;
    let dial = settings.dial.for_connector(&connector.name);
    let resolved = dial.secret_reader().resolve_all(&spec.producer_overrides);
    let resolved = tokio::time::timeout(RESOLVE_TIMEOUT, resolved).await.map_err(|_| StartError::ResolveTimeout)?;
    let given = resolved.map_err(|error| StartError::UnresolvedOverride { why: error.to_string() })?;
    let accepted =
        kafka::overrides(&given, spec.feed.message_bytes_max).map_err(|errors| StartError::Refused { errors })?;
    options.properties.extend(accepted.properties);
    Ok(options)
}

/// Refuses a message limit that the relay cannot carry: such a frame would end the relay session repeatedly.
fn check_relay(settings: &Settings, spec: &ConnectorSpec) -> Result<(), StartError> {
    let bytes_max = settings.message_bytes_max;
    if spec.redundancy == Redundancy::Single || spec.feed.message_bytes_max + relay::OVERHEAD_BYTES_MAX <= bytes_max {
        return Ok(());
    }
    Err(StartError::TooLargeForRelay { feed_bytes_max: spec.feed.message_bytes_max, relay_bytes_max: bytes_max })
}

fn conversion_config_of(settings: &ConnectorSettings) -> Option<Arc<kafka::ConversionConfig>> {
    let ConnectorSettings { spec, options, policy } = settings;
    let records = &spec.records;
    // Unchanged messages need one too if they go to another partition, may become dead letters, or get headers.
    let is_placed = policy.other_partitions().is_some()
        || records.dead_letters.is_some()
        || KeyAndHeaderRules::new(&spec.feed.rules, options, *policy).is_some();
    Some(Arc::new(kafka::ConversionConfig {
        chain: if is_placed { Chain::compile(&records.conversion).ok() } else { records.chain() }?,
        connector: spec.name.as_str().into(),
        topic: records.input_topic.as_str().into(),
        chosen: records.topics.clone(),
        timestamp: records.timestamp.clone(),
        gap_topic: records.gap_topic.as_deref().map(Into::into),
        topics: spec.topic.clone(),
        message_bytes_max: spec.feed.message_bytes_max,
        dead_letters: records.dead_letters.as_ref().map(|letters| kafka::DeadLetters {
            topic: letters.topic.as_str().into(),
            has_context: letters.has_context,
        }),
        tolerates_failures: records.tolerates_failures,
        quotes_messages: records.quotes_messages,
    }))
}

fn confirm(raft: RaftHandle) -> Confirm {
    Arc::new(move |writer, epoch| {
        let raft = raft.clone();
        Box::pin(async move {
            if faults::bug(Bug::SelfPromotion) {
                return Ok(true);
            }
            let me = raft.status().borrow().node_id;
            raft.confirm_assignment(&writer, epoch, me).await.map_err(|error| ConfirmError(error.to_string()))
        })
    })
}

#[cfg(test)]
mod tests {
    use twinfeed_model::{
        command::{Command, Proposal},
        connector::{NodeRecord, TargetState},
        ids::{ClusterId, NodeId},
        report::Role,
        spec_keys::TIMESTAMP_FIELD,
    };

    use super::*;

    fn spec(pairs: &[(&str, &str)]) -> ConnectorSpec {
        let least = [("websocket.url", "ws://h/x"), ("kafka.topic", "t")];
        let pairs = least.iter().chain(pairs);
        let config: Config = pairs.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        ConnectorSettings::parse("c", &config).expect("valid").0.spec
    }

    fn settings() -> Settings {
        Settings {
            node: "n".to_owned(),
            bootstrap: "127.0.0.1:1".to_owned(),
            kafka_properties: Config::from([("client.id".to_owned(), "node".to_owned())]),
            topics: kafka::SharedTopicClients::default(),
            openings: kafka::InitPermits::default(),
            message_bytes_max: 16 << 20,
            dial: twinfeed_websocket::DialOptions {
                secrets: twinfeed_websocket::SecretSources {
                    env_prefix: "CARGO_PKG_N".to_owned(),
                    ..Default::default()
                },
                ..Default::default()
            },
            emit: Arc::new(drop),
            taps: Taps::default(),
            spills: SpillStore::open(tempfile::tempdir().expect("a directory").path()).expect("empty"),
        }
    }

    async fn properties(pairs: &[(&str, &str)]) -> Result<Config, String> {
        let least = [("websocket.url", "ws://h/x"), ("kafka.topic", "t")];
        let pairs: Vec<_> = least.iter().chain(pairs).copied().collect();
        let options = kafka(&settings(), &state(1, &pairs), &WriterId("c".to_owned())).await;
        options.map(|options| options.properties).map_err(|error| error.to_string())
    }

    /// Returns the state of a single-node cluster that runs the connector `c`.
    fn state(node: NodeId, pairs: &[(&str, &str)]) -> State {
        let mut state = State::default();
        let node = NodeRecord { id: node, name: "n".to_owned(), ..NodeRecord::default() };
        let config = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let commands = [
            Command::bootstrap(ClusterId("k".to_owned()), "k".to_owned(), Epoch::default()),
            Command::PutNode { node },
            Command::CreateConnector { name: "c".to_owned(), config, target: TargetState::Running },
        ];
        for (index, command) in (1..).zip(commands) {
            let proposal = Proposal { request_id: String::new(), proposed_at_ms: 0, asked: 0, command };
            state.apply(index, &proposal);
        }
        state
    }

    #[test]
    fn every_key_of_a_stream_reaches_its_writer() {
        let pairs = [
            ("websocket.url", "ws://one/x"),
            ("twinfeed.websocket.secondary.url", "ws://two/x"),
            ("kafka.topic", "ticks"),
            ("twinfeed.redundancy", "dual"),
            ("twinfeed.commit.interval.ms", "7"),
            ("twinfeed.buffer.bytes.max", "2097152"),
            ("twinfeed.buffer.full", "spill"),
            ("twinfeed.spill.bytes.max", "33554432"),
            ("twinfeed.dedup.span.ms", "12345"),
            ("twinfeed.dedup.mode", "sequence"),
            ("twinfeed.dedup.sequence.field", "/n"),
            ("twinfeed.dedup.holdback.ms", "50"),
            ("twinfeed.dedup.lost.wait.ms", "700"),
            ("twinfeed.backfill.url", "https://archive/{from}"),
            ("twinfeed.websocket.age.max.ms", "82800000"),
        ];
        let state = state(1, &pairs);
        let made = |line| {
            let spec = StreamSpec { since: Epoch(3), revision: 3, lines: 3 };
            let streams_of = [("c".to_owned(), spec)].into();
            let role =
                RoleSpec { role: Role::Standby, epoch: Epoch(4), peer: None, reserve: None, line, streams: streams_of };
            streams(&settings(), &state, &role, &History::default())("c", &spec)
        };
        let first = made(UrlSide::Primary).expect("valid");
        assert_eq!((first.feed.url.public.as_str(), first.target.topic.as_str()), ("ws://one/x", "ticks"));
        assert_eq!((first.settings.commit_interval_us, first.settings.buffer_bytes_max), (Some(7_000), 2 << 20));
        assert_eq!((first.settings.merge.span_ms, first.settings.feeds), (12_345, 2));
        assert_eq!(
            (first.settings.identity.compares_field("/connection"), first.settings.merge.distinct),
            (false, twinfeed_dedup::Distinct::Numbered)
        );
        let order = twinfeed_writer::SequenceWaits { holdback_ms: 50, lost_wait_ms: 700 };
        assert_eq!(first.settings.order, order);
        assert!(first.settings.has_history && first.settings.archive.is_some());
        assert_eq!(
            (first.settings.age_ms_max, first.settings.when_full),
            (82_800_000, twinfeed_writer::WhenFull::Spill { bytes_max: 32 << 20 })
        );
        assert_eq!((first.settings.since, first.report.borrow().epoch), (Epoch(3), Epoch(4)));
        let second = made(UrlSide::Secondary).expect("valid");
        assert_eq!(second.feed.url.public, "ws://two/x");
    }

    #[test]
    fn a_writer_gets_the_rules_for_reading_messages_only_from_their_keys() {
        let rules = |keys: &[(&str, &str)]| {
            let state = state(1, &[&[("websocket.url", "ws://h/x"), ("kafka.topic", "t")], keys].concat());
            let member = StreamSpec { since: Epoch(3), revision: 3, lines: 3 };
            let role = RoleSpec {
                role: Role::Owner,
                epoch: Epoch(4),
                peer: None,
                reserve: None,
                line: UrlSide::Primary,
                streams: [("c".to_owned(), member)].into(),
            };
            let config = stream(&settings(), &state, &role, "c", &member, None).expect("valid").settings;
            assert!(config.partitions.is_some() && config.description.is_some());
            let readers = [config.symbol.is_some(), config.event_times.is_some(), config.cursor.is_some()];
            (config.symbols.len(), readers, config.read_delay_ms)
        };
        assert_eq!(rules(&[]), (0, [false; 3], 0));
        let keys = [
            ("twinfeed.symbols", "A,B"),
            ("twinfeed.symbols.subscribe", "+{symbol}"),
            ("twinfeed.symbol.field", "/s"),
            (TIMESTAMP_FIELD, "/E"),
            ("twinfeed.cursor.field", "/c"),
            ("twinfeed.cursor.parameter", "c"),
            ("twinfeed.websocket.read.interval.ms", "20"),
        ];
        assert_eq!(rules(&keys), (2, [true; 3], 20));
    }

    #[test]
    fn what_is_not_said_about_a_topic_is_the_brokers_default() {
        let creation = |pairs: &[(&str, &str)]| kafka::TopicCreation::of(&spec(pairs).topic, "t", 4 << 20);
        let made = creation(&[]);
        assert_eq!((made.partitions, made.replication_factor), (-1, -1));
        let pairs = [("topic.creation.default.partitions", "3"), ("topic.creation.default.replication.factor", "2")];
        let made = creation(&pairs);
        assert_eq!((made.partitions, made.replication_factor, made.create), (3, 2, true));
        assert_eq!(made.properties["max.message.bytes"], "4259840");
        assert!(!creation(&[("twinfeed.topic.create", "false")]).create);
    }

    #[test]
    fn every_topic_is_made_as_the_first_group_says_that_it_is_in() {
        let pairs = [
            ("topic.creation.groups", "dead, default, old"),
            ("topic.creation.default.partitions", "6"),
            ("topic.creation.default.replication.factor", "3"),
            ("topic.creation.default.retention.ms", "1"),
            ("topic.creation.dead.include", "dead, .*-dead"),
            ("topic.creation.dead.partitions", "1"),
            ("topic.creation.dead.retention.bytes", "2"),
            ("topic.creation.old.include", "t-.*, ol"),
            ("topic.creation.old.exclude", "ol, t-o"),
            ("topic.creation.old.replication.factor", "-1"),
        ];
        let spec = spec(&pairs);
        let made = ["t", "t-dead", "t-old"].map(|topic| {
            let made = kafka::TopicCreation::of(&spec.topic, topic, 0);
            let retention = made.properties.iter().filter(|(name, _)| name.starts_with("retention"));
            let retention = retention.map(|(name, value)| format!("{name}={value}")).collect::<String>();
            (topic, made.partitions, made.replication_factor, retention)
        });
        let expected = [
            ("t", 6, 3, "retention.ms=1".to_owned()),
            ("t-dead", 1, 3, "retention.bytes=2".to_owned()),
            ("t-old", 6, -1, String::new()),
        ];
        assert_eq!(made, expected);
    }

    #[tokio::test]
    async fn overrides_are_resolved_and_take_precedence_and_ignored_ones_are_omitted() {
        let pairs = [
            ("producer.override.client.id", "x-${env:CARGO_PKG_NAME}"),
            ("producer.override.buffer.memory", "67108864"),
            ("producer.override.linger.ms", "10"),
        ];
        let found = properties(&pairs).await.expect("all are accepted");
        assert_eq!(found["client.id"], "x-twinfeed-node");
        assert_eq!(found["queue.buffering.max.kbytes"], "65536");
        assert_eq!(found.get("linger.ms"), None);
        let missing = properties(&[("producer.override.client.id", "${env:CARGO_PKG_NONE}")]).await;
        assert!(missing.expect_err("unset").contains("is not set on this node"));
    }

    #[tokio::test]
    async fn a_stored_override_that_is_now_refused_fails_with_the_reason_but_not_the_value() {
        let why =
            properties(&[("producer.override.ssl.key.pem", "hunter2")]).await.expect_err("only the node may set it");
        assert!(why.contains("node.toml under [kafka.properties]") && !why.contains("hunter2"), "{why}");
    }

    #[test]
    fn messages_that_the_relay_cannot_carry_are_refused_unless_nothing_is_relayed() {
        let large = ("twinfeed.websocket.message.bytes.max", "16777216");
        let error = check_relay(&settings(), &spec(&[large])).expect_err("too large");
        assert!(error.to_string().contains("limits.internal"));
        assert!(check_relay(&settings(), &spec(&[large, ("twinfeed.redundancy", "single")])).is_ok());
        assert!(check_relay(&settings(), &spec(&[])).is_ok());
    }
}
