//! Maps every connector and node key to the test that shows its effect. Fails if a key has no test, if the test no
//! longer exists, or if it does not mention the key.

use std::{collections::BTreeSet, fs, path::Path};

use twinfeed_node::{config, model::classes::WEBSOCKET_CLASS};

/// Key, `file::test` relative to the crate, and a text that the test must contain.
type KeyTest = (&'static str, &'static str, &'static str);

const CARRIES: &str = "websocket/tests/feed/session.rs::every_connection_carries_headers_and_subscription_and_a_new_id";
const NUMBERS: &str = "model/src/spec_test.rs::numbers_of_messages_are_asked_for_as_a_whole";
const BACKFILL: &str =
    "websocket/tests/feed/backfill.rs::missing_numbers_are_fetched_from_the_archive_and_become_feed_messages";
const DIALS: &str = "../chaos-tests/tests/exports/distance.rs::an_outage_leaves_room_within_the_limit_on_connections";
const FILL_RULES: &str = "websocket/tests/feed/pages.rs::the_settings_of_an_archive_become_the_rules_of_its_fills";
const CHOSEN: &str =
    "kafka/src/records/conversion.rs::a_message_selects_its_topic_and_timestamp_and_notices_go_to_the_gap_topic";
const WRITER: &str = "src/worker/start.rs::every_key_of_a_stream_reaches_its_writer";
const TOPIC: &str = "src/worker/start.rs::what_is_not_said_about_a_topic_is_the_brokers_default";
const RECORDS: &str = "model/src/spec_test.rs::transforms_and_converters_are_checked_with_everything_else";
const RAFT: &str = "src/node/options.rs::every_key_of_the_cluster_reaches_raft";
const WRITERS: &str = "src/node/options.rs::every_key_of_kafka_and_the_feeds_reaches_the_writers";
const FOR_CONNECTORS: &str =
    "../chaos-tests/tests/cluster/task_behaviour/operations.rs::a_node_supplies_defaults_and_limits_the_files";
const TEAMS: &str =
    "../chaos-tests/tests/cluster/task_behaviour/teams.rs::a_limit_holds_for_stored_connectors_patterns_and_tables";
const LISTENER: &str = "src/node/listeners.rs::a_listener_that_cannot_be_bound_names_its_key";
const TLS: &str = "src/node/listeners.rs::each_listener_uses_tls_as_configured";
const GATE: &str = "src/node/authenticator.rs::the_configured_credentials_authenticate";
const OPENING: &str = "settings/src/config_test.rs::an_unprotected_internal_listener_needs_an_explicit_opt_in";
const AWS: &str = "settings/src/aws_login_test.rs::the_keys_select_the_region_and_oauthbearer_over_tls";
const WAITS: &str = "websocket/tests/feed/session.rs::stops_promptly_in_the_middle_of_a_dial_and_of_a_wait";
const PACE: &str = "websocket/tests/feed/conversation.rs::subscription_messages_respect_the_rate_limit";
const GREETING: &str = "websocket/tests/feed/conversation.rs::subscribing_waits_for_the_server_greeting";
const ACK: &str = "websocket/tests/feed/conversation.rs::each_message_waits_for_the_acknowledgement_of_the_one_before";
const REJECTION: &str = "websocket/tests/feed/conversation.rs::a_rejected_subscription_is_the_reason_and_no_data";
const NO_ANSWER: &str = "websocket/tests/feed/conversation.rs::a_missing_response_ends_the_attempt";
const TEXT_PING: &str = "websocket/tests/feed/keep_alive.rs::a_text_ping_is_sent_until_it_is_not_answered";
const REPLY: &str = "websocket/tests/feed/keep_alive.rs::a_server_ping_is_answered_with_its_value";
const HEARTBEATS: &str =
    "websocket/tests/feed/keep_alive.rs::heartbeats_are_not_data_and_reset_the_idle_timeout_only_if_configured";
const QUIET_HOURS: &str = "websocket/tests/feed/keep_alive.rs::silence_is_not_a_fault_in_quiet_hours";
const BASIC: &str =
    "websocket/tests/feed/session.rs::credentials_are_taken_from_the_source_with_the_highest_precedence";

const TOKEN: &str = "websocket/tests/feed/token.rs::a_token_is_requested_once_and_sent_on_every_connection_of_the_node";
const CURSOR: &str = "websocket/tests/feed/renewal.rs::a_connection_asks_for_the_initial_cursor_and_then_for_one_before_the_last_message";
const RENEWAL: &str =
    "websocket/tests/feed/renewal.rs::an_announced_url_is_used_once_without_credentials_or_a_new_subscription";
const SPLIT: &str =
    "websocket/tests/feed/messages.rs::a_list_becomes_its_elements_byte_for_byte_and_matches_apply_to_each";
const CHANNELS: &str = "websocket/tests/feed/messages.rs::channel_numbers_are_replaced_by_names_before_the_filter";
const SNAPSHOTS: &str = "../chaos-tests/tests/venues/snapshots.rs::a_consumer_can_start_at_any_snapshot";

const SIGNED: &str = "websocket/tests/feed/archive.rs::a_period_is_posted_with_a_signature_over_its_placeholders";
const PAGES: &str = "websocket/tests/feed/pages.rs::a_page_says_where_it_began_and_where_the_next_one_does";
const BOOK: &str = "websocket/tests/feed/archive.rs::a_book_is_fetched_with_its_number_and_wrapped_with_its_symbol";
const BOOK_RULES: &str =
    "websocket/tests/feed/archive.rs::the_settings_of_books_become_their_rules_and_each_changes_the_digest";

const WEIGHTS: &str =
    "websocket/tests/feed/limits.rs::books_and_fills_of_two_connectors_wait_for_the_weights_before_them";
const KEYED: &str =
    "../chaos-tests/tests/exports/files.rs::every_format_has_the_messages_unchanged_and_a_symbol_stays_data";

const DELISTED: &str = "websocket/tests/feed/symbols.rs::the_other_symbols_go_on_when_one_is_delisted_and_it_returns_when_it_is_listed_again";
const SILENT: &str =
    "websocket/tests/feed/symbols.rs::a_silent_symbol_is_named_and_subscribed_again_on_the_same_connection";

const OF_A_CONNECTOR: &[KeyTest] = &[
    ("websocket.url", CARRIES, "/feed?q=1"),
    ("websocket.subscription.message", CARRIES, "websocket.subscription.message"),
    ("twinfeed.websocket.subscription.messages", CARRIES, "twinfeed.websocket.subscription.messages"),
    ("websocket.headers", CARRIES, "websocket.headers"),
    ("twinfeed.websocket.headers", CARRIES, "twinfeed.websocket.headers"),
    ("websocket.auth.token", CARRIES, "websocket.auth.token"),
    ("kafka.topic", WRITER, "kafka.topic"),
    ("twinfeed.websocket.secondary.url", WRITER, "twinfeed.websocket.secondary.url"),
    ("twinfeed.redundancy", WRITER, "twinfeed.redundancy"),
    ("twinfeed.commit.interval.ms", WRITER, "twinfeed.commit.interval.ms"),
    ("twinfeed.buffer.bytes.max", WRITER, "twinfeed.buffer.bytes.max"),
    ("twinfeed.spill.bytes.max", WRITER, "twinfeed.spill.bytes.max"),
    ("twinfeed.buffer.full", WRITER, "twinfeed.buffer.full"),
    ("twinfeed.dedup.span.ms", WRITER, "twinfeed.dedup.span.ms"),
    ("twinfeed.dedup.mode", WRITER, "twinfeed.dedup.mode"),
    (
        "twinfeed.dedup.fields.exclude",
        "model/src/spec_test.rs::copies_are_recognised_by_all_bytes_or_by_fields",
        "twinfeed.dedup.fields.exclude",
    ),
    ("twinfeed.dedup.holdback.ms", WRITER, "holdback_ms"),
    ("twinfeed.dedup.lost.wait.ms", WRITER, "lost_wait_ms"),
    ("twinfeed.dedup.sequence.field", NUMBERS, "/data/u"),
    ("twinfeed.dedup.sequence.by", NUMBERS, "sequence.by"),
    ("twinfeed.dedup.sequence.previous", NUMBERS, "sequence.previous"),
    ("twinfeed.dedup.sequence.first", NUMBERS, "sequence.first"),
    ("twinfeed.backfill.url", BACKFILL, "GET /v1/BTC"),
    ("twinfeed.backfill.list", BACKFILL, "twinfeed.backfill.list"),
    ("twinfeed.backfill.message", BACKFILL, "twinfeed.backfill.message"),
    ("twinfeed.host.weight.per.minute", WEIGHTS, "twinfeed.host.weight.per.minute"),
    ("twinfeed.host.connections.max", DIALS, "twinfeed.host.connections.max"),
    ("twinfeed.host.connections.window.ms", DIALS, "twinfeed.host.connections.window.ms"),
    (
        "twinfeed.symbols.unanswered.max",
        "websocket/src/subscribing_test.rs::messages_in_flight_do_not_wait_for_each_other_and_a_rejection_still_finds_its_symbol",
        "twinfeed.symbols.unanswered.max",
    ),
    ("twinfeed.snapshot.weight", WEIGHTS, "twinfeed.snapshot.weight"),
    ("twinfeed.backfill.weight", WEIGHTS, "twinfeed.backfill.weight"),
    ("twinfeed.backfill.latest.url", WEIGHTS, "twinfeed.backfill.latest.url"),
    (
        "twinfeed.gap.numbers.per.symbol",
        "../chaos-tests/tests/exports/markets.rs::a_small_binance_is_exported_whole_within_its_weights",
        "tf.gap.all",
    ),
    ("twinfeed.symbol.key", KEYED, "twinfeed.symbol.key"),
    ("twinfeed.symbols", DELISTED, "KEYS"),
    ("twinfeed.symbols.subscribe", DELISTED, "KEYS"),
    ("twinfeed.symbols.items", DELISTED, "KEYS"),
    ("twinfeed.symbols.per.message", DELISTED, "KEYS"),
    ("twinfeed.websocket.subscription.reject.action", DELISTED, "twinfeed.websocket.subscription.reject.action"),
    ("twinfeed.symbol.field", SILENT, "twinfeed.symbol.field"),
    ("twinfeed.symbols.silence.ms", SILENT, "twinfeed.symbols.silence.ms"),
    ("twinfeed.symbols.unsubscribe", SILENT, "twinfeed.symbols.unsubscribe"),
    (
        "twinfeed.split.delimiter",
        "websocket/tests/feed/messages.rs::a_delimiter_ends_each_message_wherever_the_frames_end",
        "twinfeed.split.delimiter",
    ),
    (
        "twinfeed.websocket.read.interval.ms",
        "websocket/tests/feed/moderation.rs::a_read_interval_makes_reads_rare",
        "twinfeed.websocket.read.interval.ms",
    ),
    (
        "twinfeed.websocket.close.fatal.codes",
        "websocket/tests/feed/conversation.rs::a_fatal_close_code_ends_the_session_and_another_code_does_not",
        "twinfeed.websocket.close.fatal.codes",
    ),
    (
        "twinfeed.websocket.renew.overlap",
        "websocket/tests/feed/renewal.rs::without_an_overlap_the_owner_closes_after_the_standby_has_reconnected_and_then_uses_the_announced_url",
        "twinfeed.websocket.renew.overlap",
    ),
    (
        "twinfeed.cursor.override",
        "websocket/tests/feed/cursors.rs::an_operators_cursor_applies_only_until_another_record_is_written",
        "twinfeed.cursor.override",
    ),
    ("twinfeed.backfill.method", SIGNED, "twinfeed.backfill.method"),
    ("twinfeed.backfill.headers", SIGNED, "twinfeed.backfill.headers"),
    ("twinfeed.backfill.body", SIGNED, "twinfeed.backfill.body"),
    ("twinfeed.backfill.page.first", PAGES, "twinfeed.backfill.page.first"),
    ("twinfeed.backfill.page.field", PAGES, "twinfeed.backfill.page.field"),
    ("twinfeed.backfill.page.size", FILL_RULES, "twinfeed.backfill.page.size"),
    ("twinfeed.backfill.page.message.field", PAGES, "twinfeed.backfill.page.message.field"),
    (
        "twinfeed.backfill.cursor.field",
        "websocket/tests/feed/pages.rs::a_range_of_cursors_without_a_known_end_has_the_configured_one",
        "twinfeed.backfill.cursor.field",
    ),
    ("twinfeed.backfill.requests.per.minute", FILL_RULES, "twinfeed.backfill.requests.per.minute"),
    ("twinfeed.backfill.period.max.ms", FILL_RULES, "twinfeed.backfill.period.max.ms"),
    (
        "twinfeed.backfill.margin.ms",
        "../chaos-tests/tests/providers/archives.rs::an_outage_is_filled_by_the_next_owner_and_any_period_on_request",
        "twinfeed.backfill.margin.ms",
    ),
    ("twinfeed.backfill.age.max.ms", FILL_RULES, "twinfeed.backfill.age.max.ms"),
    ("twinfeed.backfill.match", FILL_RULES, "twinfeed.backfill.match"),
    ("twinfeed.backfill.compacted", FILL_RULES, "twinfeed.backfill.compacted"),
    (
        "twinfeed.backfill.cursor.end",
        "websocket/tests/feed/pages.rs::a_range_of_cursors_without_a_known_end_has_the_configured_one",
        "twinfeed.backfill.cursor.end",
    ),
    (
        "twinfeed.backfill.success.match",
        "websocket/tests/feed/pages.rs::an_answer_that_does_not_match_success_is_an_error_although_it_has_a_list",
        "twinfeed.backfill.success.match",
    ),
    (
        "twinfeed.backfill.time.field",
        "src/pipeline/rules.rs::archived_messages_are_dated_by_their_own_field_or_by_that_of_the_timestamp",
        "twinfeed.backfill.time.field",
    ),
    ("twinfeed.backfill.bytes.max", FILL_RULES, "twinfeed.backfill.bytes.max"),
    ("twinfeed.snapshot.url", BOOK, "POST /book?symbol="),
    ("twinfeed.snapshot.method", BOOK, "twinfeed.snapshot.method"),
    ("twinfeed.snapshot.headers", BOOK, "twinfeed.snapshot.headers"),
    ("twinfeed.snapshot.body", BOOK, "twinfeed.snapshot.body"),
    ("twinfeed.snapshot.message", BOOK, "twinfeed.snapshot.message"),
    ("twinfeed.snapshot.sequence.field", BOOK, "twinfeed.snapshot.sequence.field"),
    ("twinfeed.snapshot.requests.per.minute", BOOK_RULES, "twinfeed.snapshot.requests.per.minute"),
    ("twinfeed.snapshot.update.sequence.field", BOOK, "update.last"),
    ("twinfeed.snapshot.update.first.field", BOOK_RULES, "twinfeed.snapshot.update.first.field"),
    ("twinfeed.snapshot.update.previous.field", BOOK, "twinfeed.snapshot.update.previous.field"),
    ("twinfeed.snapshot.update.match", BOOK, "twinfeed.snapshot.update.match"),
    ("twinfeed.gap.topic.name", CHOSEN, "t-gaps"),
    (
        "twinfeed.gap.heartbeat.interval.ms",
        "../chaos-tests/tests/cluster/coverage.rs::an_idle_stream_says_that_it_is_complete",
        "twinfeed.gap.heartbeat.interval.ms",
    ),
    ("twinfeed.topic.field", CHOSEN, "\"/s\""),
    ("twinfeed.topic.values", CHOSEN, "TopicsByValue"),
    (
        "twinfeed.partition",
        "tests/kafka/placement.rs::records_without_a_key_go_where_the_connector_says_and_the_default_is_reported",
        "twinfeed.partition",
    ),
    ("twinfeed.timestamp.field", CHOSEN, "\"/at\""),
    (
        "twinfeed.dedup.fields.include",
        "model/src/spec_test.rs::copies_are_recognised_by_all_bytes_or_by_fields",
        "twinfeed.dedup.fields.include",
    ),
    ("websocket.reconnect.interval.ms", WAITS, "websocket.reconnect.interval.ms"),
    ("websocket.reconnect.backoff.max.ms", WAITS, "websocket.reconnect.backoff.max.ms"),
    (
        "websocket.reconnect.enabled",
        "websocket/tests/feed/session.rs::without_reconnect_the_first_end_is_final",
        "websocket.reconnect.enabled",
    ),
    (
        "websocket.reconnect.max.attempts",
        "websocket/tests/feed/session.rs::a_refused_connection_is_retried_and_gives_up_when_told_to",
        "websocket.reconnect.max.attempts",
    ),
    (
        "websocket.message.queue.size",
        "model/src/spec_test.rs::numbers_the_original_accepts_are_clamped_with_a_warning",
        "websocket.message.queue.size",
    ),
    (
        "twinfeed.websocket.behind.timeout.ms",
        "model/src/spec_test.rs::a_lagging_subscription_has_a_limit_that_can_be_set",
        "twinfeed.websocket.behind.timeout.ms",
    ),
    (
        "websocket.connection.timeout.ms",
        "websocket/tests/feed/hostile.rs::a_connect_that_nobody_answers_is_left",
        "websocket.connection.timeout.ms",
    ),
    (
        "twinfeed.websocket.idle.timeout.ms",
        "websocket/tests/feed/session.rs::pongs_keep_a_quiet_feed_open_and_the_idle_limit_ends_it",
        "twinfeed.websocket.idle.timeout.ms",
    ),
    (
        "twinfeed.websocket.ping.interval.ms",
        "websocket/tests/feed/hostile.rs::a_peer_that_goes_silent_is_found_by_its_missing_pong",
        "twinfeed.websocket.ping.interval.ms",
    ),
    (
        "twinfeed.websocket.pong.timeout.ms",
        "websocket/tests/feed/hostile.rs::a_peer_that_goes_silent_is_found_by_its_missing_pong",
        "twinfeed.websocket.pong.timeout.ms",
    ),
    (
        "twinfeed.websocket.message.bytes.max",
        "websocket/tests/feed/hostile.rs::a_giant_frame_is_refused_by_its_header",
        "twinfeed.websocket.message.bytes.max",
    ),
    (
        "twinfeed.websocket.upgrade.timeout.ms",
        "websocket/tests/feed/hostile.rs::a_server_that_hangs_in_the_upgrade_is_left",
        "SHORT_UPGRADE",
    ),
    (
        "twinfeed.tls.ca.file",
        "websocket/tests/feed/tls.rs::a_private_ca_is_trusted_when_configured",
        "twinfeed.tls.ca.file",
    ),
    ("twinfeed.value.format", RECORDS, "twinfeed.value.format"),
    ("errors.tolerance", RECORDS, "errors.tolerance"),
    ("errors.deadletterqueue.topic.name", RECORDS, "errors.deadletterqueue.topic.name"),
    (
        "errors.deadletterqueue.context.headers.enable",
        "kafka/src/records/conversion.rs::a_dead_letter_is_the_message_as_it_came_with_what_was_wrong",
        "__connect.errors.stage",
    ),
    ("errors.log.include.messages", RECORDS, "errors.log.include.messages"),
    ("twinfeed.websocket.messages.per.second", PACE, "twinfeed.websocket.messages.per.second"),
    ("twinfeed.websocket.subscribe.after.match", GREETING, "twinfeed.websocket.subscribe.after.match"),
    ("twinfeed.websocket.subscription.ack.match", ACK, "twinfeed.websocket.subscription.ack.match"),
    ("twinfeed.websocket.subscription.ack.count", ACK, "twinfeed.websocket.subscription.ack.count"),
    ("twinfeed.websocket.subscription.reject.match", REJECTION, "twinfeed.websocket.subscription.reject.match"),
    ("twinfeed.websocket.subscription.ack.timeout.ms", NO_ANSWER, "twinfeed.websocket.subscription.ack.timeout.ms"),
    ("twinfeed.websocket.ping.message", TEXT_PING, "twinfeed.websocket.ping.message"),
    ("twinfeed.websocket.ping.message.interval.ms", TEXT_PING, "twinfeed.websocket.ping.message.interval.ms"),
    ("twinfeed.websocket.pong.match", TEXT_PING, "twinfeed.websocket.pong.match"),
    ("twinfeed.websocket.reply.match", REPLY, "twinfeed.websocket.reply.match"),
    ("twinfeed.websocket.reply.message", REPLY, "twinfeed.websocket.reply.message"),
    ("twinfeed.websocket.ignore.match", HEARTBEATS, "twinfeed.websocket.ignore.match"),
    ("twinfeed.websocket.ignore.resets.idle", HEARTBEATS, "twinfeed.websocket.ignore.resets.idle"),
    ("twinfeed.websocket.idle.quiet.hours", QUIET_HOURS, "twinfeed.websocket.idle.quiet.hours"),
    ("twinfeed.websocket.idle.quiet.zone", QUIET_HOURS, "twinfeed.websocket.idle.quiet.zone"),
    (
        "twinfeed.websocket.subprotocols",
        "websocket/tests/feed/session.rs::of_several_subprotocols_any_may_be_chosen_or_none",
        "twinfeed.websocket.subprotocols",
    ),
    ("twinfeed.websocket.auth.user", BASIC, "twinfeed.websocket.auth.user"),
    ("twinfeed.websocket.auth.password", BASIC, "twinfeed.websocket.auth.password"),
    ("twinfeed.websocket.oauth2.token.url", TOKEN, "post /oauth2/token"),
    ("twinfeed.websocket.oauth2.client.id", TOKEN, "me%2Byou"),
    ("twinfeed.websocket.oauth2.client.secret", TOKEN, "canary%2Fs"),
    ("twinfeed.websocket.oauth2.scope", TOKEN, "twinfeed.websocket.oauth2.scope"),
    ("twinfeed.websocket.oauth2.token.parameters", TOKEN, "twinfeed.websocket.oauth2.token.parameters"),
    (
        "twinfeed.websocket.oauth2.client.auth.method",
        "websocket/tests/feed/token.rs::an_expired_token_is_replaced_and_its_connection_stays_open",
        "twinfeed.websocket.oauth2.client.auth.method",
    ),
    (
        "twinfeed.websocket.payload.compression",
        "websocket/tests/feed/compressed.rs::compressed_messages_are_decompressed_before_matching",
        "twinfeed.websocket.payload.compression",
    ),
    (
        "twinfeed.websocket.received.per.second.max",
        "websocket/tests/feed/hostile.rs::a_flood_of_messages_is_read_as_fast_as_its_connector_allows",
        "twinfeed.websocket.received.per.second.max",
    ),
    ("twinfeed.websocket.age.max.ms", WRITER, "twinfeed.websocket.age.max.ms"),
    (
        "twinfeed.websocket.proxy.url",
        "websocket/tests/feed/route.rs::a_feed_is_reached_through_a_proxy",
        "twinfeed.websocket.proxy.url",
    ),
    (
        "twinfeed.websocket.redirects.max",
        "websocket/tests/feed/route.rs::redirects_are_followed_up_to_the_limit_and_credentials_stay_with_the_origin",
        "twinfeed.websocket.redirects.max",
    ),
    (
        "twinfeed.tls.client.pem",
        "websocket/tests/feed/tls.rs::a_server_that_asks_for_a_certificate_gets_it",
        "twinfeed.tls.client.pem",
    ),
    ("twinfeed.cursor.field", CURSOR, "twinfeed.cursor.field"),
    ("twinfeed.cursor.parameter", CURSOR, "twinfeed.cursor.parameter"),
    ("twinfeed.cursor.initial", CURSOR, "twinfeed.cursor.initial"),
    ("twinfeed.cursor.rewind", CURSOR, "twinfeed.cursor.rewind"),
    ("twinfeed.split", SPLIT, "twinfeed.split"),
    ("twinfeed.split.field", SPLIT, "twinfeed.split.field"),
    (
        "twinfeed.split.elements.max",
        "websocket/tests/feed/messages.rs::a_list_above_the_limit_closes_the_connection_and_one_at_the_limit_is_delivered",
        "twinfeed.split.elements.max",
    ),
    ("twinfeed.channel.field", CHANNELS, "twinfeed.channel.field"),
    ("twinfeed.channel.ack.id.field", CHANNELS, "twinfeed.channel.ack.id.field"),
    ("twinfeed.channel.ack.name.fields", CHANNELS, "twinfeed.channel.ack.name.fields"),
    ("twinfeed.filter.match", CHANNELS, "twinfeed.filter.match"),
    ("twinfeed.snapshot.match", SNAPSHOTS, "twinfeed.snapshot.match"),
    ("twinfeed.snapshot.interval.ms", SNAPSHOTS, "twinfeed.snapshot.interval.ms"),
    (
        "twinfeed.websocket.reply.keep",
        "websocket/tests/feed/messages.rs::with_keep_every_message_of_a_burst_is_answered_and_written",
        "twinfeed.websocket.reply.keep",
    ),
    ("twinfeed.websocket.renew.match", RENEWAL, "twinfeed.websocket.renew.match"),
    ("twinfeed.websocket.renew.url.field", RENEWAL, "twinfeed.websocket.renew.url.field"),
    ("twinfeed.websocket.renew.resubscribe", RENEWAL, "twinfeed.websocket.renew.resubscribe"),
    (
        "twinfeed.websocket.outgoing.encoding",
        "websocket/tests/feed/framing.rs::an_mqtt_session_is_opened_with_binary_messages",
        "twinfeed.websocket.outgoing.encoding",
    ),
    (
        "twinfeed.websocket.payload.dictionary.file",
        "websocket/tests/feed/framing.rs::zstd_messages_are_read_with_a_dictionary_and_within_the_limit",
        "twinfeed.websocket.payload.dictionary.file",
    ),
    (
        "twinfeed.websocket.permessage.deflate",
        "websocket/tests/feed/framing.rs::deflated_messages_share_their_context_across_fragments_and_ignored_messages",
        "twinfeed.websocket.permessage.deflate",
    ),
    (
        "twinfeed.dedup.fields.pattern",
        "../dedup/tests/delivery.rs::a_pattern_selects_the_compared_part_of_a_message",
        ".within(",
    ),
    ("twinfeed.topic.create", TOPIC, "twinfeed.topic.create"),
    (
        "twinfeed.writer",
        "tests/control/state.rs::connectors_share_writers_evenly_once_there_are_a_few_per_node",
        "twinfeed.writer",
    ),
    (
        "topic.creation.groups",
        "src/worker/start.rs::every_topic_is_made_as_the_first_group_says_that_it_is_in",
        "topic.creation.groups",
    ),
    ("topic.creation.default.partitions", TOPIC, "topic.creation.default.partitions"),
    ("topic.creation.default.replication.factor", TOPIC, "topic.creation.default.replication.factor"),
    ("name", "model/src/spec_test.rs::the_framework_s_own_keys_are_checked", "(\"name\""),
    ("connector.class", "model/src/spec_test.rs::the_framework_s_own_keys_are_checked", "connector.class"),
    ("tasks.max", "model/src/spec_test.rs::the_framework_s_own_keys_are_checked", "tasks.max"),
];

const OF_A_NODE: &[KeyTest] = &[
    ("name", RAFT, "raft.name"),
    ("data_dir", RAFT, "raft.data_dir"),
    ("zone", RAFT, "raft.zone"),
    ("cluster.name", RAFT, "raft.cluster_name"),
    ("cluster.members", RAFT, "raft.initial_members"),
    ("cluster.heartbeat", RAFT, "raft.heartbeat_ms"),
    ("cluster.election_min", RAFT, "raft.election_ms"),
    ("cluster.election_max", RAFT, "raft.election_ms"),
    ("cluster.epoch_floor", RAFT, "raft.epoch_floor"),
    (
        "cluster.dead_after",
        "cluster/src/coordinator/failure_detector.rs::silence_counts_even_while_the_process_answers_probes",
        "SILENT_MAX_MS",
    ),
    (
        "cluster.rebalance",
        "cluster/src/coordinator/balance.rs::nothing_is_moved_when_rebalancing_is_off",
        "Balance::new(false)",
    ),
    ("listen.internal", LISTENER, "internal"),
    ("listen.admin", LISTENER, "admin"),
    ("listen.http", LISTENER, "http"),
    ("listen.connect", LISTENER, "connect"),
    ("listen.advertise_internal", RAFT, "raft.internal_address"),
    ("listen.advertise_admin", RAFT, "raft.admin_address"),
    ("listen.allow_unprotected", OPENING, "listen.allow_unprotected = true"),
    ("tls.directory", TLS, "tls.directory"),
    ("tls.certificate", "settings/src/config_test.rs::tls_without_its_files_names_them", "tls.certificate"),
    ("tls.key", "settings/src/config_test.rs::tls_without_its_files_names_them", "tls.key"),
    ("tls.authority", "settings/src/config_test.rs::tls_without_its_files_names_them", "authority = "),
    ("tls.internal", TLS, "tls.internal"),
    ("tls.admin", TLS, "tls.admin"),
    ("tls.http", TLS, "tls.http"),
    ("access.root_token", GATE, "access.root_token"),
    ("access.certificates", GATE, "access.certificates"),
    ("access.issuer", GATE, "access.issuer ="),
    (
        "access.issuer_keys",
        "settings/src/config_test.rs::signed_tokens_need_all_issuer_keys_to_be_set",
        "access.issuer_keys",
    ),
    (
        "access.issuer_authority",
        "settings/src/config_test.rs::signed_tokens_need_all_issuer_keys_to_be_set",
        "issuer_authority",
    ),
    ("access.audience", GATE, "access.audience"),
    ("access.claims", GATE, "access.claims"),
    ("access.metrics", "tests/api/access.rs::metrics_require_the_read_role_and_probes_are_public", "/metrics"),
    ("kafka.bootstrap", WRITERS, "settings.bootstrap"),
    ("kafka.properties", WRITERS, "settings.kafka_properties"),
    ("kafka.aws_credentials", AWS, "kafka.aws_credentials"),
    ("kafka.aws_region", AWS, "kafka.aws_region"),
    ("feeds.allow", WRITERS, "allow.as_slice()"),
    ("feeds.deny", WRITERS, "deny[0]"),
    ("feeds.ports", WRITERS, "ports.as_slice()"),
    ("feeds.schemes", WRITERS, "*plain"),
    ("secrets.env_prefix", WRITERS, "settings.dial.secrets.env_prefix"),
    ("secrets.file_root", WRITERS, "settings.dial.secrets.file_root"),
    (
        "secrets.scopes",
        "settings/src/own_secrets_test.rs::a_scoped_secret_is_readable_only_by_the_connectors_of_its_rules",
        "secrets.scopes",
    ),
    ("secrets.store_key", RAFT, "raft.seal"),
    ("log.filter", "telemetry/src/logging.rs::filter_and_format_decide_what_is_written", "logged(\"warn\""),
    ("log.format", "telemetry/src/logging.rs::filter_and_format_decide_what_is_written", "Format::Text"),
    (
        "log.summary",
        "telemetry/src/summary.rs::the_summary_is_logged_at_the_configured_interval",
        "log_periodically(metrics, EVERY)",
    ),
    (
        "metrics.compat",
        "telemetry/src/compat.rs::only_the_configured_compatibility_names_are_exposed",
        "names(&[\"strimzi\"])",
    ),
    ("connector_defaults", FOR_CONNECTORS, "TWINFEED_CONNECTOR_DEFAULTS"),
    ("files.allow", FOR_CONNECTORS, "files.allow"),
    ("topics.read", TEAMS, "topics.read"),
    ("topics.write", TEAMS, "topics.write"),
    ("limits.internal_message_bytes_max", RAFT, "raft.message_bytes_max"),
    (
        "limits.admin_message_bytes_max",
        "tests/api/listener.rs::a_request_beyond_the_limit_is_refused_and_one_below_it_is_read",
        "message_bytes_max",
    ),
    ("limits.http_connections_max", "tests/http.rs::a_new_client_evicts_a_silent_connection", "Server::start(1)"),
    (
        "limits.rollout_wait",
        "../chaos-tests/tests/cluster/membership.rs::the_rollout_gate_waits_for_the_streams_but_only_so_long_and_only_once",
        "ROLLOUT_WAIT",
    ),
    (
        "secrets.backup_key",
        "../chaos-tests/tests/cluster/task_behaviour/backup.rs::a_restore_that_would_go_wrong_is_refused_and_changes_nothing",
        "secrets.backup_key",
    ),
    (
        "limits.shutdown_grace",
        "runtime/src/supervise_test.rs::stop_reports_jobs_that_outlive_the_grace_period",
        "stop(",
    ),
];

#[test]
fn every_key_of_a_connector_has_a_test_of_its_effect() {
    let known: BTreeSet<String> = WEBSOCKET_CLASS.keys().map(|key| key.name.to_owned()).collect();
    check(&known, OF_A_CONNECTOR);
}

#[test]
fn every_key_of_a_node_has_a_test_of_its_effect() {
    let known: BTreeSet<String> = config::paths().map(str::to_owned).collect();
    check(&known, OF_A_NODE);
}

#[test]
fn the_helm_chart_accepts_exactly_the_keys_of_a_node_that_it_does_not_set_itself() {
    const SET_BY_THE_CHART: [&str; 14] = [
        "name",
        "data_dir",
        "zone",
        "listen.",
        "tls.",
        "cluster.name",
        "cluster.members",
        "access.root_token",
        "access.metrics",
        "kafka.bootstrap",
        "kafka.properties",
        "secrets.env_prefix",
        "secrets.file_root",
        "secrets.store_key",
    ];
    let schema: serde_json::Value =
        serde_json::from_str(include_str!("../../deploy/helm/twinfeed/values.schema.json")).unwrap();
    let mut accepted = BTreeSet::new();
    for (table, rules) in schema["properties"]["config"]["properties"].as_object().unwrap() {
        match rules["propertyNames"]["enum"].as_array() {
            Some(keys) => accepted.extend(keys.iter().map(|key| format!("{table}.{}", key.as_str().unwrap()))),
            None => drop(accepted.insert(table.clone())),
        }
    }
    let free = config::paths().filter(|path| !SET_BY_THE_CHART.iter().any(|set| path.starts_with(set)));
    assert_eq!(accepted, free.map(str::to_owned).collect());
}

fn check(known: &BTreeSet<String>, shown: &[KeyTest]) {
    let named: BTreeSet<String> = shown.iter().map(|(key, ..)| (*key).to_owned()).collect();
    assert_eq!(named.len(), shown.len(), "a key is listed twice");
    let missing: Vec<_> = known.difference(&named).collect();
    assert!(missing.is_empty(), "no test shows the effect of {missing:?}: write it and name it here");
    let gone: Vec<_> = named.difference(known).collect();
    assert!(gone.is_empty(), "{gone:?} are no longer keys");
    for (key, test, expected) in shown {
        let body = body(test);
        assert!(body.contains(expected), "{test} does not mention {key}: it should contain {expected:?}");
    }
}

/// Returns the source of a test.
fn body(test: &str) -> String {
    let (file, name) = test.split_once("::").unwrap();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{test}: {error}"));
    let head = format!("fn {name}(");
    let mut lines = text.lines().skip_while(|line| !line.contains(&head)).peekable();
    let first = *lines.peek().unwrap_or_else(|| panic!("{test} does not exist"));
    let end = format!("{}}}", &first[..first.len() - first.trim_start().len()]);
    lines.take_while(|line| *line != end).collect::<Vec<_>>().join("\n")
}
