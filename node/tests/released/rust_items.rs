//! The released public Rust items. This file stops compiling if one is removed, or renamed without an alias.

#![allow(deprecated, unused_imports, reason = "the imports are the check")]

mod twinfeed_dedup {
    use ::twinfeed_dedup::{
        Ack, Alone, Before, DiscardReason, Distinct, Dropped, Fields, Fingerprint, Frame, FrameCounts, FrameKind,
        Handover, HeldBytes, Identity, Ignored, Inspector, Merge, MergeStatus, Notice, Numbered, Observed, Options,
        Place, PointerError, Ranges, Record, RecordId, Resolved, Retention, Shape, Share, Side, Sieve, Sifted,
        SnapshotError, SubscriptionId, TailRecord, Takeover, ToStandby, pointer_names,
    };
}
mod twinfeed_dedup_snapshot {
    use ::twinfeed_dedup::snapshot::{SnapshotError, decode, encode};
}
mod twinfeed_node_access {
    use ::twinfeed_node::access::{
        Allowances, CertificateRule, ClaimRule, Denial, Gate, Issuer, IssuerKeys, KnownBy, Method, Needs, Principal,
        Shown, hash_of, method,
    };
}
mod twinfeed_node_api {
    use ::twinfeed_node::api::{Admin, Guard, Limits, log_level_service, states};
}
mod twinfeed_node_api_connect {
    use ::twinfeed_node::api::connect::{AskClusterId, Connect};
}
mod twinfeed_node_api_http {
    use ::twinfeed_node::api::http::{Check, Checks, Options, serve};
}
mod twinfeed_node_clock {
    use ::twinfeed_node::clock::{wall_ms, wall_ns};
}
mod twinfeed_node_config {
    use ::twinfeed_node::config::{
        Access, Cluster, Command, ConfigError, EXIT_CODE, Feeds, IssuerAt, Kafka, Limits, Listen, Loaded, Member,
        MetricsFor, NodeConfig, Problem, Secrets, Tls, TlsMode, document, load, paths, run, variables,
    };
}
mod twinfeed_node_control {
    use ::twinfeed_node::control::{
        Liveness, NodeFacts, Placement, Reserve, RoleChange, RoleSpec, State, StateError, StreamSpec, Upgrade,
        WriterFacts, check_member, diff, even_out, reserves, role, solve, upgrade,
    };
}
mod twinfeed_node_coordinator {
    use ::twinfeed_node::coordinator::{
        Coordinator, Emit, Handle, Leaving, Local, PresenceServer, Pulse, coordinator, keep_present,
    };
}
mod twinfeed_node_events {
    use ::twinfeed_node::events::{EventLog, Forgotten, Journal, open};
}
mod twinfeed_node_faults {
    use ::twinfeed_node::faults::{Bug, Point, bug, pass, point, seeded};
}
mod twinfeed_node_feed {
    use ::twinfeed_node::feed::{
        DialOptions, Error, Hosts, Policy, Refusal, SecretSources, Session, SessionHandle, Stage, Subscription,
        TlsConfigs, Tokens, backfill, fetch, inbox,
    };
}
mod twinfeed_node_healthcheck {
    use ::twinfeed_node::healthcheck::{Args, run};
}
mod twinfeed_node_kafka {
    use ::twinfeed_node::kafka::{
        Accounts, Batch, Cause, Committed, Conversion, DeadLetters, Error, FencedProducer, Openings, Options,
        OutRecord, Overrides, Place, Recipe, Retry, Tail, TailReader, TailRecord, Target, TopicCreation, TopicInfo,
        Topics, Warm, WriteError, check_property, ensure_topics, existing_topics, overrides,
    };
}
mod twinfeed_node_kafka_record {
    use ::twinfeed_node::kafka::record::{HEADER_KEY, OutRecord, STAMP_BYTES, Stamp, cluster_tag, stream_id};
}
mod twinfeed_node_model_access {
    use ::twinfeed_node::model::access::{Pattern, Role, SecretHash, Token};
}
mod twinfeed_node_model_calendar {
    use ::twinfeed_node::model::calendar::Calendar;
}
mod twinfeed_node_model_command {
    use ::twinfeed_node::model::command::{Command, Outcome, Proposal, asked};
}
mod twinfeed_node_model_connector {
    use ::twinfeed_node::model::connector::{
        Assignment, Config, Connector, Line, NodeRecord, Redundancy, TargetState, Writer,
    };
}
mod twinfeed_node_model_event {
    use ::twinfeed_node::model::event::{Event, EventId, Numbered, Through};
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
    use ::twinfeed_node::model::foreign_keys::{FOREIGN_KEYS, Fate, ForeignKey, foreign_key};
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
    use ::twinfeed_node::model::reply::Reply;
}
mod twinfeed_node_model_report {
    use ::twinfeed_node::model::report::{
        ClusterView, Comparison, Lines, NodeReport, NodeView, Role, StandIn, StreamReports, SubscriptionReport,
        WriterReport,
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
        BackfillSpec, CHANNEL, Compression, ConnectorSpec, ConversationSpec, FeedSpec, FieldError, KeepAliveSpec,
        LoginSpec, OAuth2Spec, RecordSpec, TopicGroup, TopicSettings, TopicSpec, TopicsByValue, Warning, WaySpec,
        check_connector_name, check_topic_name, public_url, redacted_config, spills,
    };
}
mod twinfeed_node_model_spec_keys {
    use ::twinfeed_node::model::spec_keys::{
        AUTH_TOKEN, BACKFILL_LIST, BACKFILL_MESSAGE, BACKFILL_URL, BEHIND_TIMEOUT_MS, BUFFER_BYTES_MAX, BUFFER_FULL,
        COMMIT_INTERVAL_MS, CONNECTION_TIMEOUT_MS, CONNECTOR_CLASS, CONNECTOR_CLASSES, CONNECTOR_KEYS,
        DEAD_LETTER_HEADERS, DEAD_LETTER_TOPIC, DEDUP_FIELDS_EXCLUDE, DEDUP_FIELDS_INCLUDE, DEDUP_HOLDBACK_MS,
        DEDUP_LOST_WAIT_MS, DEDUP_MODE, DEDUP_SEQUENCE_BY, DEDUP_SEQUENCE_FIELD, DEDUP_SEQUENCE_FIRST,
        DEDUP_SEQUENCE_PREVIOUS, DEDUP_SPAN_MS, ERRORS_LOG_MESSAGES, ERRORS_TOLERANCE, FRAMEWORK_KEYS, GAP_TOPIC,
        HEADERS, HEADERS_JSON, IDLE_TIMEOUT_MS, Importance, KAFKA_TOPIC, KeyDefinition, Kind, MESSAGE_BYTES_LARGEST,
        MESSAGE_BYTES_MAX, MESSAGE_QUEUE_SIZE, OWN_PREFIX, Outside, PING_INTERVAL_MS, PONG_TIMEOUT_MS,
        PRODUCER_OVERRIDE_PREFIX, RECONNECT_BACKOFF_MAX_MS, RECONNECT_ENABLED, RECONNECT_INTERVAL_MS,
        RECONNECT_MAX_ATTEMPTS, REDUNDANCY, SECONDARY_URL, SPILL_BYTES_MAX, SUBSCRIPTION_MESSAGE,
        SUBSCRIPTION_MESSAGES, TASKS_MAX, TIMESTAMP_FIELD, TLS_CA_FILE, TOPIC_CREATE, TOPIC_CREATION_PREFIX,
        TOPIC_FIELD, TOPIC_GROUPS, TOPIC_PARTITIONS, TOPIC_REPLICATION_FACTOR, TOPIC_VALUES, TRANSFORMS, TWINFEED_KEYS,
        UPGRADE_TIMEOUT_MS, VALUE_FORMAT, WEBSOCKET_URL, WRITER, all, definition,
    };
}
mod twinfeed_node_model_version {
    use ::twinfeed_node::model::version::{SPEAKS, Speaks, Unspoken};
}
mod twinfeed_node_node {
    use ::twinfeed_node::node::{Args, complain, run};
}
mod twinfeed_node_pipeline {
    use ::twinfeed_node::pipeline::{Confirm, ConfirmError, Emit, Options, Role, StreamOptions, WriterHandle, start};
}
mod twinfeed_node_queue {
    use ::twinfeed_node::queue::{Closed, Gauge, Receiver, Sender, TrySendError, Weight, channel};
}
mod twinfeed_node_raft {
    use ::twinfeed_node::raft::{Driver, Error, Options, Peers, Probed, RaftHandle, RaftStatus, Seal, Started};
}
mod twinfeed_node_relay {
    use ::twinfeed_node::relay::{
        Accepts, LINK_WINDOW_BYTES, Links, OVERHEAD_BYTES_MAX, Owned, Registry, RelayServer, SESSION_WINDOW_BYTES,
        Target, keep_connected,
    };
}
mod twinfeed_node_relay_session {
    use ::twinfeed_node::relay_session::{
        Of, Offer, OwnerSession, Session, StandbySession, WAITING_BYTES_MAX, Weigh, direction,
    };
}
mod twinfeed_node_spill {
    use ::twinfeed_node::spill::{Error, Spill, Spills};
}
mod twinfeed_node_supervise {
    use ::twinfeed_node::supervise::{
        Ended, Lanes, Observer, OnCancel, OnError, Outcome, Spawner, StopReport, Supervisor, TaskError, TaskHandle,
        TaskKind,
    };
}
mod twinfeed_node_taps {
    use ::twinfeed_node::taps::{Read, Tap, Taps};
}
mod twinfeed_node_telemetry {
    use ::twinfeed_node::telemetry::{Dialect, Exposition, Facts, Metrics, RaftFacts, RelayFacts, StateLabel};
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
    use ::twinfeed_node::telemetry::repeats::keep;
}
mod twinfeed_node_telemetry_summary {
    use ::twinfeed_node::telemetry::summary::keep;
}
mod twinfeed_node_telemetry_traces {
    use ::twinfeed_node::telemetry::traces::Span;
}
mod twinfeed_node_tools_book {
    use ::twinfeed_node::tools::book::{Snapshot, Update};
}
mod twinfeed_node_tools_demo {
    use ::twinfeed_node::tools::demo::{Args, Error, run};
}
mod twinfeed_node_tools_feed {
    use ::twinfeed_node::tools::feed::{
        Args, Error, Faults, FeedServer, Ledger, Manners, Refusal, Spell, SubscriberEntry, Tempo, Timetable, run,
    };
}
mod twinfeed_node_tools_own_message {
    use ::twinfeed_node::tools::own_message::{Ack, Occasion, OwnMessage};
}
mod twinfeed_node_tools_pattern {
    use ::twinfeed_node::tools::pattern::{Identity, Pattern, PatternArgs, PatternError};
}
mod twinfeed_node_tools_tls {
    use ::twinfeed_node::tools::tls::{Command, Error, Place, run};
}
mod twinfeed_node_tools_verify {
    use ::twinfeed_node::tools::verify::{
        Args, Error, Provenance, Record, Silence, Stream, Verdict, Verifier, run, verify,
    };
}
mod twinfeed_node_worker {
    use ::twinfeed_node::worker::{Settings, Worker};
}
mod twinfeed_properties {
    use ::twinfeed_properties::read;
}
mod twinfeed_transform {
    use ::twinfeed_transform::{
        Chain, Failure, Fate, JavaRegex, KeyError, Message, PluginKind, Record, Stage, Warning, is_key, plugins,
    };
}
mod twinfeed_wire {
    use ::twinfeed_wire::{
        Certificate, Clients, Connection, Connector, Credentials, Dialer, Error, Files, Identity, Kind, Listener,
        NamesAt, Node, Peer, Protection, Refusals, Terms, Traffic, Whom, is_name,
    };
}
mod twinfeed_wire_authority {
    use ::twinfeed_wire::authority::{Authority, Issued};
}
mod twinfeed_writer {
    use ::twinfeed_writer::{
        Assigned, BATCH_RECORDS, Committed, Epoch, Failure, Histogram, InTopic, Input, LATENCY_SECONDS, LineSight,
        Message, NodeId, Now, Numbers, Offsets, OpenError, Opened, OrderSettings, Output, Plan, Remedy, Settings,
        Sight, SpillNews, SpillOrder, StreamId, StreamPlan, TailFrom, Unwritten, WhenFull, Writer,
    };
}
mod twinfeed_writer_comparison {
    use ::twinfeed_writer::comparison::{Chosen, Comparison, compare};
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
        Brought, Discarded, DropReason, FailoverReason, Lines, OwnTally, Role, StandIn, SubscriptionReport, Takeover,
        Tally, WriterReport,
    };
}
