//! The released public Rust items. This file stops compiling if one is removed, or renamed without an alias.

#![allow(deprecated, unused_imports, reason = "the imports are the check")]

mod twinfeed_connectors {
    use ::twinfeed_connectors::{
        Advance, AllowedPaths, Class, Connector, Direction, Host, JsonObject, Key, KeyKind, KeyReader, Polled,
        Position, Rejected, Sink, SinkBatch, SinkRecord, SinkTask, Source, SourceOffset, SourceTask, TaskContext,
        TaskError, TopicPartition, Unreadable,
    };
}
mod twinfeed_connectors_file {
    use ::twinfeed_connectors::file::{SINK, SOURCE};
}
mod twinfeed_dedup {
    use ::twinfeed_dedup::{
        Ack, Alone, Before, Delivery, DiscardReason, Distinct, Dropped, Fields, Fingerprint, Frame, FrameCounts,
        FrameKind, Handover, HeldBytes, Identity, Ignored, Inspector, Merge, MergeOptions, MergeStatus,
        MessageIdentity, MessageShare, Notice, Numbered, Observed, Options, Place, PointerError, Predecessor, Ranges,
        ReconciledSpill, Record, RecordId, Resolved, Retention, SequenceFields, SequenceRange, Shape, Share, Side,
        Sieve, Sifted, SnapshotError, SpillReconciler, SubscriptionId, TailRecord, Takeover, TakeoverContinuity,
        TakeoverTimes, ToStandby, UnmatchedMessage, pointer_names,
    };
}
mod twinfeed_dedup_snapshot {
    use ::twinfeed_dedup::snapshot::{SnapshotError, decode, encode};
}
mod twinfeed_jdbc {
    use ::twinfeed_jdbc::{SINK, SOURCE, sqlite_file};
}
mod twinfeed_node_access {
    use ::twinfeed_node::access::{
        AdminMethod, Allowances, AuthMethod, Authenticator, CertificateRule, ClaimRule, Denial, Gate, Issuer,
        IssuerKeys, KnownBy, Method, Needs, PresentedCredentials, Principal, RateLimiter, RequiredPermission, Shown,
        hash_of, method,
    };
}
mod twinfeed_node_api {
    use ::twinfeed_node::api::{Admin, Guard, Limits, log_level_service, states};
}
mod twinfeed_node_api_connect {
    use ::twinfeed_node::api::connect::{AskClusterId, Connect, FetchClusterId};
}
mod twinfeed_node_api_http {
    use ::twinfeed_node::api::http::{Check, Checks, Options, serve};
}
mod twinfeed_node_aws {
    use ::twinfeed_node::aws::{
        Authorization, Credentials, Error, MskLogin, Options, ServiceUrl, Source, Token, parse_time, sign,
    };
}
mod twinfeed_node_clock {
    use ::twinfeed_node::clock::{wall_ms, wall_ns};
}
mod twinfeed_node_config {
    use ::twinfeed_node::config::{
        Access, Cluster, Command, ConfigError, EXIT_CODE, Feeds, IssuerAt, IssuerConfig, Kafka, Limits, Listen, Loaded,
        LoadedConfig, Member, MetricsAccess, MetricsFor, NodeConfig, PreparedConfig, Problem, Secrets, Tls, TlsMode,
        document, load, paths, run, variables,
    };
}
mod twinfeed_node_control {
    use ::twinfeed_node::control::{
        Liveness, NodeFacts, Placement, Reserve, RoleChange, RoleSpec, SecondStandbyChange, State, StateError,
        StreamSpec, Upgrade, WriterFacts, check_member, diff, even_out, reserves, role, second_standby_changes, solve,
        upgrade,
    };
}
mod twinfeed_node_coordinator {
    use ::twinfeed_node::coordinator::{
        Coordinator, CoordinatorHandle, Emit, Handle, Leaving, Local, PresenceClient, PresenceServer, Pulse,
        RuntimeWatchdog, coordinator, keep_present,
    };
}
mod twinfeed_node_events {
    use ::twinfeed_node::events::{EventLog, EvictedEvents, Forgotten, Journal, open};
}
mod twinfeed_node_faults {
    use ::twinfeed_node::faults::{Bug, Point, bug, pass, point, seeded};
}
mod twinfeed_node_feed {
    use ::twinfeed_node::feed::{
        DialLimiter, DialOptions, DialStage, Error, Hosts, Policy, Refusal, SecretSources, Session, SessionHandle,
        Stage, Subscription, TlsConfigs, Tokens, UpgradeRefusal, backfill, fetch, inbox,
    };
}
mod twinfeed_node_healthcheck {
    use ::twinfeed_node::healthcheck::{Args, run};
}
mod twinfeed_node_kafka {
    use ::twinfeed_node::kafka::{
        Accounts, Batch, Cause, Committed, Conversion, ConversionConfig, DeadLetters, Error, FencedProducer, InitCause,
        InitPermit, InitPermits, OAuthToken, Openings, Options, OutRecord, Overrides, Place, Recipe, Retry,
        SequenceCoverage, SharedTopicClients, Tail, TailReader, TailRecord, Target, TokenSource, TopicCreation,
        TopicInfo, Topics, Warm, WarmProducer, WriteError, check_property, default_value, dry_run, ensure_topics,
        existing_topics, overrides,
    };
}
mod twinfeed_node_kafka_record {
    use ::twinfeed_node::kafka::record::{HEADER_KEY, OutRecord, STAMP_BYTES, Stamp, cluster_tag, stream_id};
}
mod twinfeed_node_model_access {
    use ::twinfeed_node::model::access::{AccessRole, Pattern, Role, SecretHash, Token};
}
mod twinfeed_node_model_calendar {
    use ::twinfeed_node::model::calendar::{Calendar, TopicCalendar};
}
mod twinfeed_node_model_classes {
    use ::twinfeed_node::model::classes::{
        CLASSES, CONSUMER_OVERRIDE_PREFIX, DEAD_LETTER_HEADERS, DEAD_LETTER_REPLICAS, DEAD_LETTER_TOPIC, LOG_ENABLE,
        LOG_MESSAGES, NODE, OFFSETS_TOPIC, SINK_KEYS, SOURCE_KEYS, TASK_KEYS, TASKS_MAX, TOLERANCE, TOPICS,
        TOPICS_REGEX, class_named, class_of, keys_of,
    };
}
mod twinfeed_node_model_command {
    use ::twinfeed_node::model::command::{Command, Outcome, Proposal, asked, request_digest};
}
mod twinfeed_node_model_config_update {
    use ::twinfeed_node::model::config_update::{MergedConfig, merge, unresolved_markers};
}
mod twinfeed_node_model_connector {
    use ::twinfeed_node::model::connector::{
        Assignment, Config, Connector, Line, NodeRecord, Redundancy, TargetState, UrlSide, Writer,
    };
}
mod twinfeed_node_model_defaults {
    use ::twinfeed_node::model::defaults::{is_converter_key, with_defaults};
}
mod twinfeed_node_model_event {
    use ::twinfeed_node::model::event::{Event, EventId, EventWatermarks, Numbered, NumberedEvent, Through};
}
mod twinfeed_node_model_feed_keys {
    use ::twinfeed_node::model::feed_keys::{
        ACK_COUNT, ACK_MATCH, ACK_TIMEOUT_MS, AGE_MAX_MS, AUTH_PASSWORD, AUTH_USER, CLIENT_PEM, FEED_KEYS,
        IDLE_QUIET_HOURS, IGNORE_MATCH, IGNORE_RESETS_IDLE, MESSAGES_PER_SECOND, OAUTH2_CLIENT_AUTH, OAUTH2_CLIENT_ID,
        OAUTH2_CLIENT_SECRET, OAUTH2_PARAMETERS, OAUTH2_SCOPE, OAUTH2_TOKEN_URL, PAYLOAD_COMPRESSION, PING_MESSAGE,
        PING_MESSAGE_INTERVAL_MS, PONG_MATCH, PROXY_URL, RECEIVED_PER_SECOND_MAX, REDIRECTS_MAX, REJECT_MATCH,
        REPLY_MATCH, REPLY_MESSAGE, SUBPROTOCOLS, SUBSCRIBE_AFTER, SUBSCRIPTION_MESSAGES_MAX,
    };
}
mod twinfeed_node_model_feed_url {
    use ::twinfeed_node::model::feed_url::{Endpoint, FeedUrl, public_url};
}
mod twinfeed_node_model_foreign_keys {
    use ::twinfeed_node::model::foreign_keys::{FOREIGN_KEYS, Fate, ForeignKey, KeyHandling, foreign_key};
}
mod twinfeed_node_model_frame {
    use ::twinfeed_node::model::frame::{EndKind, FeedEvent, Frame, FrameKind};
}
mod twinfeed_node_model_ids {
    use ::twinfeed_node::model::ids::{ClusterId, Epoch, NodeId, StreamId, WriterId};
}
mod twinfeed_node_model_message_match {
    use ::twinfeed_node::model::message_match::{LANGUAGE, MessageMatch, Pointer};
}
mod twinfeed_node_model_network {
    use ::twinfeed_node::model::network::{LINK_LOCAL, LOOPBACK, METADATA, NO_HOST, Network, PRIVATE, TUNNELS, ports};
}
mod twinfeed_node_model_quiet_hours {
    use ::twinfeed_node::model::quiet_hours::QuietHours;
}
mod twinfeed_node_model_redaction {
    use ::twinfeed_node::model::redaction::{echoed_config, redacted_config, secrets_of_messages};
}
mod twinfeed_node_model_relay {
    use ::twinfeed_node::model::relay::{OwnerMessage, StandbyMessage};
}
mod twinfeed_node_model_reply {
    use ::twinfeed_node::model::reply::{Reply, ReplyTemplate};
}
mod twinfeed_node_model_report {
    use ::twinfeed_node::model::report::{
        ClusterView, Comparison, Lines, LocalSecondaryReport, NodeReport, NodeView, Role, StandIn, StreamReports,
        SubscriptionReport, SubscriptionStats, WriterReport,
    };
}
mod twinfeed_node_model_restore {
    use ::twinfeed_node::model::restore::{RestoreBatch, RunsOn, SavedConnector};
}
mod twinfeed_node_model_rule_keys {
    use ::twinfeed_node::model::rule_keys::{
        CHANNEL_ACK_ID, CHANNEL_ACK_NAMES, CHANNEL_FIELD, CURSOR_FIELD, CURSOR_INITIAL, CURSOR_PARAMETER,
        CURSOR_REWIND, DEDUP_FIELDS_PATTERN, FILTER_MATCH, OUTGOING_ENCODING, PAYLOAD_DICTIONARY, PERMESSAGE_DEFLATE,
        RENEW_MATCH, RENEW_RESUBSCRIBE, RENEW_URL_FIELD, REPLY_KEEP, RULE_KEYS, SNAPSHOT_INTERVAL_MS, SNAPSHOT_MATCH,
        SPLIT, SPLIT_ELEMENTS_MAX, SPLIT_FIELD, VARIABLE_PREFIX,
    };
}
mod twinfeed_node_model_secret {
    use ::twinfeed_node::model::secret::{HIDDEN, PROVIDERS_HINT, Secret, SecretPart, TOKEN_REFERENCE};
}
mod twinfeed_node_model_sensitive {
    use ::twinfeed_node::model::sensitive::{looks_like_token, sensitive};
}
mod twinfeed_node_model_spec {
    use ::twinfeed_node::model::spec::{
        BackfillSpec, CHANNEL, Compression, ConnectorSpec, ConversationSpec, FeedRules, FeedSpec, FieldError,
        HandshakeSpec, KeepAliveSpec, LoginSpec, OAuth2Spec, PartitionChoice, RecordPolicy, RecordSpec, TopicGroup,
        TopicSettings, TopicSpec, TopicsByValue, TransportSpec, Warning, WaySpec, check_connector_name,
        check_topic_name, public_url, redacted_config, spills,
    };
}
mod twinfeed_node_model_spec_keys {
    use ::twinfeed_node::model::spec_keys::{
        AUTH_TOKEN, BACKFILL_LIST, BACKFILL_MESSAGE, BACKFILL_URL, BEHIND_TIMEOUT_MS, BUFFER_BYTES_MAX, BUFFER_FULL,
        COMMIT_INTERVAL_MS, CONNECTION_TIMEOUT_MS, CONNECTOR_CLASS, CONNECTOR_CLASSES, CONNECTOR_KEYS,
        DEAD_LETTER_HEADERS, DEAD_LETTER_TOPIC, DEDUP_FIELDS_EXCLUDE, DEDUP_FIELDS_INCLUDE, DEDUP_HOLDBACK_MS,
        DEDUP_LOST_WAIT_MS, DEDUP_MODE, DEDUP_SEQUENCE_BY, DEDUP_SEQUENCE_FIELD, DEDUP_SEQUENCE_FIRST,
        DEDUP_SEQUENCE_PREVIOUS, DEDUP_SPAN_MS, ERRORS_LOG_MESSAGES, ERRORS_TOLERANCE, FRAMEWORK_KEYS, GAP_TOPIC,
        HEADERS, HEADERS_JSON, IDLE_TIMEOUT_MS, Importance, KAFKA_TOPIC, KeyDefinition, KeyType, Kind,
        MESSAGE_BYTES_LARGEST, MESSAGE_BYTES_MAX, MESSAGE_QUEUE_SIZE, OWN_PREFIX, OutOfRange, Outside, PARTITION,
        PING_INTERVAL_MS, PONG_TIMEOUT_MS, PRODUCER_OVERRIDE_PREFIX, RECONNECT_BACKOFF_MAX_MS, RECONNECT_ENABLED,
        RECONNECT_INTERVAL_MS, RECONNECT_MAX_ATTEMPTS, REDUNDANCY, SECONDARY_URL, SPILL_BYTES_MAX,
        SUBSCRIPTION_MESSAGE, SUBSCRIPTION_MESSAGES, TASKS_MAX, TIMESTAMP_FIELD, TLS_CA_FILE, TOPIC_CREATE,
        TOPIC_CREATION_PREFIX, TOPIC_FIELD, TOPIC_GROUPS, TOPIC_PARTITIONS, TOPIC_REPLICATION_FACTOR, TOPIC_VALUES,
        TRANSFORMS, TWINFEED_KEYS, UPGRADE_TIMEOUT_MS, VALUE_FORMAT, WEBSOCKET_URL, WRITER, all, definition,
    };
}
mod twinfeed_node_model_task {
    use ::twinfeed_node::model::task::{
        TaskAssignment, TaskId, TaskLayout, TaskPhase, TaskReport, TaskReports, TaskSet,
    };
}
mod twinfeed_node_model_version {
    use ::twinfeed_node::model::version::{
        SPEAKS, SUPPORTED_VERSIONS, Speaks, SupportedVersions, Unspoken, UnsupportedVersion,
    };
}
mod twinfeed_node_node {
    use ::twinfeed_node::node::{Args, complain, print_error, run};
}
mod twinfeed_node_node_recover {
    use ::twinfeed_node::node::recover::{Args, run};
}
mod twinfeed_node_node_standalone {
    use ::twinfeed_node::node::standalone::{Args, run};
}
mod twinfeed_node_pipeline {
    use ::twinfeed_node::pipeline::{
        Confirm, ConfirmError, Emit, EventSink, Options, Role, StreamOptions, StreamSetup, WriterHandle, WriterOptions,
        start, start_with_policies,
    };
}
mod twinfeed_node_queue {
    use ::twinfeed_node::queue::{Closed, Gauge, Receiver, Sender, TrySendError, Weight, channel};
}
mod twinfeed_node_raft {
    use ::twinfeed_node::raft::{
        Driver, Error, Options, Peers, ProbeResult, Probed, RaftHandle, RaftStatus, Recovery, RecoveryPlan, Seal,
        Started, is_message,
    };
}
mod twinfeed_node_records {
    use ::twinfeed_node::records::{Conversion, ConversionConfig, DeadLetters, SequenceCoverage, Target};
}
mod twinfeed_node_relay {
    use ::twinfeed_node::relay::{
        Accepts, EnvelopeCheck, LINK_WINDOW_BYTES, Links, OVERHEAD_BYTES_MAX, Owned, OwnedWriter, OwnerRegistry,
        Registry, RelayConnections, RelayServer, RelayTarget, SESSION_WINDOW_BYTES, Target, is_message, keep_connected,
    };
}
mod twinfeed_node_relay_session {
    use ::twinfeed_node::relay_session::{
        Of, Offer, OwnerSession, RelaySession, Session, SessionOffer, StandbySession, StreamMessage, WAITING_BYTES_MAX,
        Weigh, direction,
    };
}
mod twinfeed_node_spill {
    use ::twinfeed_node::spill::{Error, Spill, SpillHandle, SpillOpenError, SpillStore, Spills};
}
mod twinfeed_node_supervise {
    use ::twinfeed_node::supervise::{
        Ended, Lanes, Observer, OnCancel, OnError, Outcome, Runtimes, Spawner, StopReport, Supervisor, TaskError,
        TaskHandle, TaskKind,
    };
}
mod twinfeed_node_taps {
    use ::twinfeed_node::taps::{Read, Tap, TapBatch, Taps};
}
mod twinfeed_node_telemetry {
    use ::twinfeed_node::telemetry::{
        CompatNames, Dialect, Exposition, Facts, Metrics, RaftFacts, RelayFacts, StateLabel,
    };
}
mod twinfeed_node_telemetry_levels {
    use ::twinfeed_node::telemetry::levels::{Levels, Logger};
}
mod twinfeed_node_telemetry_logging {
    use ::twinfeed_node::telemetry::logging::{Error, Format, Options, check_filter, init, init_with};
}
mod twinfeed_node_telemetry_otlp {
    use ::twinfeed_node::telemetry::otlp::{Error, Export, Options};
}
mod twinfeed_node_telemetry_repeats {
    use ::twinfeed_node::telemetry::repeats::{keep, report_periodically};
}
mod twinfeed_node_telemetry_summary {
    use ::twinfeed_node::telemetry::summary::{keep, log_periodically};
}
mod twinfeed_node_telemetry_traces {
    use ::twinfeed_node::telemetry::traces::Span;
}
mod twinfeed_node_tools_book {
    use ::twinfeed_node::tools::book::{Snapshot, Update};
}
mod twinfeed_node_tools_compare {
    use ::twinfeed_node::tools::compare::{Args, Error, run};
}
mod twinfeed_node_tools_demo {
    use ::twinfeed_node::tools::demo::{Args, Error, run};
}
mod twinfeed_node_tools_feed {
    use ::twinfeed_node::tools::feed::{
        Args, ConnectionMessageArgs, Error, Faults, FeedServer, Ledger, Manners, RatePeriod, Refusal, Spell,
        SubscriberEntry, Tempo, Timetable, run,
    };
}
mod twinfeed_node_tools_own_message {
    use ::twinfeed_node::tools::own_message::{Ack, Occasion, OwnMessage, OwnMessageKind};
}
mod twinfeed_node_tools_pattern {
    use ::twinfeed_node::tools::pattern::{Identity, Pattern, PatternArgs, PatternError};
}
mod twinfeed_node_tools_shell {
    use ::twinfeed_node::tools::shell::{CompletionArgs, ManArgs, completion, man};
}
mod twinfeed_node_tools_tls {
    use ::twinfeed_node::tools::tls::{CertificateOutputArgs, Command, Error, Place, run};
}
mod twinfeed_node_tools_verify {
    use ::twinfeed_node::tools::verify::{
        Args, Error, Provenance, Record, Silence, Stream, Verdict, Verifier, run, verify,
    };
}
mod twinfeed_node_worker {
    use ::twinfeed_node::worker::{Settings, Worker};
}
mod twinfeed_proto {
    use ::twinfeed_proto::{BACKUP_BYTES_MAX, CLUSTER_VERSIONS, DESCRIPTOR_SET, admin, internal, long_version};
}
mod twinfeed_properties {
    use ::twinfeed_properties::{Entry, entries, read};
}
mod twinfeed_properties_encoding {
    use ::twinfeed_properties::encoding::{DecodeError, Decoded, decode};
}
mod twinfeed_transform {
    use ::twinfeed_transform::{
        Cause, Chain, ChainKind, ConnectRecord, Data, Encoded, Exception, Failure, Fate, Header, JavaRegex, KeyError,
        Message, PluginKind, Record, RegisteredSchema, SchemaError, SchemaFormat, SchemaQuery, SchemaRequest,
        SchemaSource, Stage, Warning, is_key, plugins, registry_connection_key,
    };
}
mod twinfeed_transform_data {
    use ::twinfeed_transform::data::{Decimal, Field, JavaMap, Logical, NotANumber, Schema, Struct, Type, Value};
}
mod twinfeed_wire {
    use ::twinfeed_wire::{
        Certificate, CertificateIdentity, ClientAuth, Clients, Connection, ConnectionPeer, Connector, Credentials,
        Dialer, EndpointConnector, Error, ExpectedNode, ExpectedPeer, Files, HolderKind, Identity, Kind, Listener,
        ListenerConfig, NamesAt, Node, Peer, Protection, Refusals, RejectionLog, Terms, TlsFiles, Traffic,
        TrafficCounters, Whom, WireConnection, is_name,
    };
}
mod twinfeed_wire_authority {
    use ::twinfeed_wire::authority::{Authority, Issued};
}
mod twinfeed_wire_ca {
    use ::twinfeed_wire::ca::{CertificateAndKey, ClusterCa};
}
mod twinfeed_wire_terminal {
    use ::twinfeed_wire::terminal::{is_control, write_escaped};
}
mod twinfeed_writer {
    use ::twinfeed_writer::{
        Assigned, AssignedRole, BATCH_RECORDS, BackfillRange, Committed, CommittedBatch, ConnectionSnapshot, Epoch,
        Failure, Histogram, InTopic, InitPlan, Input, KafkaNotice, LATENCY_SECONDS, LineSight, LookupPlan, Message,
        NodeId, Now, Numbers, Offsets, OpenError, Opened, OrderSettings, Output, Plan, ProducerInitError, RelayMessage,
        Remedy, Settings, Sight, SkippedMessages, SpillNews, SpillOrder, SpillRequest, SpillResult, StreamId,
        StreamPlan, StreamSettings, StreamTopicState, TailFrom, TickSnapshot, TopicLookups, Unwritten, WhenFull,
        Writer, WriterFailure,
    };
}
mod twinfeed_writer_comparison {
    use ::twinfeed_writer::comparison::{Chosen, Comparison, SampleSelection, compare};
}
mod twinfeed_writer_event {
    use ::twinfeed_writer::event::Event;
}
mod twinfeed_writer_frame {
    use ::twinfeed_writer::frame::{EndKind, FeedEvent, Frame, FrameKind};
}
mod twinfeed_writer_record {
    use ::twinfeed_writer::record::{Converted, OutRecord};
}
mod twinfeed_writer_relay {
    use ::twinfeed_writer::relay::{OwnerMessage, StandbyMessage};
}
mod twinfeed_writer_report {
    use ::twinfeed_writer::report::{
        Brought, ConnectionCounters, Discarded, DropReason, FailoverReason, Lines, LocalCounters, LocalSecondaryReport,
        OwnTally, Role, StandIn, StreamCounters, SubscriptionReport, SubscriptionStats, Takeover, TakeoverReport,
        Tally, WriterReport,
    };
}
