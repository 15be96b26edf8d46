//! The form of the Connect framework's keys, as Connect 4.3.0 describes it: user interfaces lay out their forms by group,
//! order and width. A key without documentation here has no effect, and `model::foreign_keys` says why.

use twinfeed_config::{
    Importance::{High, Low},
    Key, KeyKind,
};
use twinfeed_model::framework_keys as framework;

/// A key with its position and appearance in a form.
pub(super) struct FormField {
    pub(super) key: Key,
    pub(super) group: &'static str,
    pub(super) order: i32,
    pub(super) width: &'static str,
    pub(super) display_name: &'static str,
}

const fn field(
    key: Key,
    group: &'static str,
    order: i32,
    width: &'static str,
    display_name: &'static str,
) -> FormField {
    FormField { key, group, order, width, display_name }
}

const fn converter(name: &'static str, default: &'static str, doc: &'static str) -> Key {
    Key::new(name, KeyKind::Text, doc).typed("CLASS").or(default).low()
}

const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";
const SIMPLE_HEADER_CONVERTER: &str = "org.apache.kafka.connect.storage.SimpleHeaderConverter";
const ANY_LONG: KeyKind = KeyKind::Number { min: i64::MIN, max: i64::MAX };

const KEY_CONVERTER: Key = converter("key.converter", STRING_CONVERTER, "Converter that serialises record keys.");
const VALUE_CONVERTER: Key = converter("value.converter", STRING_CONVERTER, "Converter that serialises record values.");
const HEADER_CONVERTER: Key =
    converter("header.converter", SIMPLE_HEADER_CONVERTER, "Converter that serialises record headers.");
const TRANSFORMS: Key =
    Key::new("transforms", KeyKind::List, "Aliases of the transforms, in the order in which they are applied.")
        .or("")
        .low();
const PREDICATES: Key =
    Key::new("predicates", KeyKind::List, "Aliases of the predicates that transforms refer to.").or("").low();
const ENFORCE_TASKS_MAX: Key = Key::new("tasks.max.enforce", KeyKind::Flag, "").or("true").low();
const RELOAD: Key = Key::new("config.action.reload", KeyKind::Text, "").or("restart").low();
const RETRY_TIMEOUT: Key = Key::new("errors.retry.timeout", ANY_LONG, "").or("0");
const RETRY_DELAY: Key = Key::new("errors.retry.delay.max.ms", ANY_LONG, "").or("60000");
const EXACTLY_ONCE_SUPPORT: Key = Key::new("exactly.once.support", KeyKind::Text, "").or("requested");
const BOUNDARY: Key = Key::new("transaction.boundary", KeyKind::Text, "").or("poll");
const BOUNDARY_INTERVAL: Key = Key::new("transaction.boundary.interval.ms", ANY_LONG, "").low();

const COMMON: &str = "Common";
const ERRORS: &str = "Error Handling";
const EXACTLY_ONCE: &str = "Exactly Once Support";

/// In Connect's order.
pub(super) const FRAMEWORK_FORM: &[FormField] = &[
    field(framework::NAME, COMMON, 1, "MEDIUM", "Connector name"),
    field(framework::CLASS, COMMON, 2, "LONG", "Connector class"),
    field(framework::TASKS_MAX.importance(High), COMMON, 4, "SHORT", "Tasks max"),
    field(ENFORCE_TASKS_MAX, COMMON, 5, "SHORT", "Enforce tasks max"),
    field(KEY_CONVERTER, COMMON, 6, "SHORT", "Key converter class"),
    field(VALUE_CONVERTER, COMMON, 8, "SHORT", "Value converter class"),
    field(HEADER_CONVERTER, COMMON, 10, "SHORT", "Header converter class"),
    field(TRANSFORMS, "Transforms", 12, "LONG", "Transforms"),
    field(PREDICATES, "Predicates", 13, "LONG", "Predicates"),
    field(RELOAD, COMMON, 14, "MEDIUM", "Reload Action"),
    field(RETRY_TIMEOUT, ERRORS, 1, "MEDIUM", "Retry Timeout for Errors"),
    field(RETRY_DELAY, ERRORS, 2, "MEDIUM", "Maximum Delay Between Retries for Errors"),
    field(framework::TOLERANCE, ERRORS, 3, "SHORT", "Error Tolerance"),
    field(framework::LOG_ENABLE, ERRORS, 4, "SHORT", "Log Errors"),
    field(framework::LOG_MESSAGES, ERRORS, 5, "SHORT", "Log Error Details"),
    field(framework::TOPIC_GROUPS.typed("LIST").or(""), "Topic Creation", 1, "LONG", "Topic Creation Groups"),
    field(EXACTLY_ONCE_SUPPORT, EXACTLY_ONCE, 2, "SHORT", "Exactly once support"),
    field(BOUNDARY, EXACTLY_ONCE, 3, "SHORT", "Transaction Boundary"),
    field(BOUNDARY_INTERVAL, EXACTLY_ONCE, 4, "SHORT", "Transaction boundary interval"),
    field(framework::OFFSETS_TOPIC.importance(Low), "offsets.topic", 1, "LONG", "Offsets topic"),
];

/// Connect's group names, in its order.
pub(super) const GROUPS: [&str; 7] =
    [COMMON, "Transforms", "Predicates", ERRORS, "Topic Creation", EXACTLY_ONCE, "offsets.topic"];
