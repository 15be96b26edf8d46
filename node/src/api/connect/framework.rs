//! The keys of the Connect framework, as Connect 4.3.0 describes them: UIs build their forms from group, order and width.
//! A key's effect in Twinfeed is documented in `model`, or in its `doc` here.

/// One framework key. `kind` is Kafka's name for its type.
pub(super) struct FrameworkKey {
    pub(super) name: &'static str,
    pub(super) kind: &'static str,
    pub(super) default: Option<&'static str>,
    pub(super) importance: &'static str,
    pub(super) group: &'static str,
    pub(super) order: i32,
    pub(super) width: &'static str,
    pub(super) display_name: &'static str,
    /// Empty if `model` documents the key.
    pub(super) doc: &'static str,
}

/// The position and appearance of a key in a UI's form.
#[derive(Clone, Copy)]
struct FormField {
    group: &'static str,
    order: i32,
    width: &'static str,
    display_name: &'static str,
}

const fn field(group: &'static str, order: i32, width: &'static str, display_name: &'static str) -> FormField {
    FormField { group, order, width, display_name }
}

const fn key(
    name: &'static str,
    kind: &'static str,
    default: Option<&'static str>,
    field: FormField,
    doc: &'static str,
) -> FrameworkKey {
    let FormField { group, order, width, display_name } = field;
    FrameworkKey { name, kind, default, importance: "LOW", group, order, width, display_name, doc }
}

const fn important(importance: &'static str, key: FrameworkKey) -> FrameworkKey {
    FrameworkKey { importance, ..key }
}

const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";
const HEADER_CONVERTER: &str = "org.apache.kafka.connect.storage.SimpleHeaderConverter";
const COMMON: &str = "Common";
const ERRORS: &str = "Error Handling";
const EXACTLY_ONCE: &str = "Exactly Once Support";

/// In Connect's order.
pub(super) const FRAMEWORK_KEYS: [FrameworkKey; 20] = [
    important(
        "HIGH",
        key("name", "STRING", None, field(COMMON, 1, "MEDIUM", "Connector name"), "Name of the connector."),
    ),
    important("HIGH", key("connector.class", "STRING", None, field(COMMON, 2, "LONG", "Connector class"), "")),
    important("HIGH", key("tasks.max", "INT", Some("1"), field(COMMON, 4, "SHORT", "Tasks max"), "")),
    key("tasks.max.enforce", "BOOLEAN", Some("true"), field(COMMON, 5, "SHORT", "Enforce tasks max"), ""),
    key(
        "key.converter",
        "CLASS",
        Some(STRING_CONVERTER),
        field(COMMON, 6, "SHORT", "Key converter class"),
        "Converter that serialises record keys.",
    ),
    key(
        "value.converter",
        "CLASS",
        Some(STRING_CONVERTER),
        field(COMMON, 8, "SHORT", "Value converter class"),
        "Converter that serialises record values.",
    ),
    key(
        "header.converter",
        "CLASS",
        Some(HEADER_CONVERTER),
        field(COMMON, 10, "SHORT", "Header converter class"),
        "Converter that serialises record headers.",
    ),
    key(
        "transforms",
        "LIST",
        Some(""),
        field("Transforms", 12, "LONG", "Transforms"),
        "Aliases of the transforms, in the order in which they are applied.",
    ),
    key(
        "predicates",
        "LIST",
        Some(""),
        field("Predicates", 13, "LONG", "Predicates"),
        "Aliases of the predicates that transforms refer to.",
    ),
    key("config.action.reload", "STRING", Some("restart"), field(COMMON, 14, "MEDIUM", "Reload Action"), ""),
    important(
        "MEDIUM",
        key("errors.retry.timeout", "LONG", Some("0"), field(ERRORS, 1, "MEDIUM", "Retry Timeout for Errors"), ""),
    ),
    important(
        "MEDIUM",
        key(
            "errors.retry.delay.max.ms",
            "LONG",
            Some("60000"),
            field(ERRORS, 2, "MEDIUM", "Maximum Delay Between Retries for Errors"),
            "",
        ),
    ),
    important(
        "MEDIUM",
        key("errors.tolerance", "STRING", Some("none"), field(ERRORS, 3, "SHORT", "Error Tolerance"), ""),
    ),
    important(
        "MEDIUM",
        key("errors.log.enable", "BOOLEAN", Some("false"), field(ERRORS, 4, "SHORT", "Log Errors"), ""),
    ),
    important(
        "MEDIUM",
        key(
            "errors.log.include.messages",
            "BOOLEAN",
            Some("false"),
            field(ERRORS, 5, "SHORT", "Log Error Details"),
            "",
        ),
    ),
    key("topic.creation.groups", "LIST", Some(""), field("Topic Creation", 1, "LONG", "Topic Creation Groups"), ""),
    important(
        "MEDIUM",
        key(
            "exactly.once.support",
            "STRING",
            Some("requested"),
            field(EXACTLY_ONCE, 2, "SHORT", "Exactly once support"),
            "",
        ),
    ),
    important(
        "MEDIUM",
        key(
            "transaction.boundary",
            "STRING",
            Some("poll"),
            field(EXACTLY_ONCE, 3, "SHORT", "Transaction Boundary"),
            "",
        ),
    ),
    key(
        "transaction.boundary.interval.ms",
        "LONG",
        None,
        field(EXACTLY_ONCE, 4, "SHORT", "Transaction boundary interval"),
        "",
    ),
    key("offsets.storage.topic", "STRING", None, field("offsets.topic", 1, "LONG", "Offsets topic"), ""),
];

/// Connect's group names, in its order.
pub(super) const GROUPS: [&str; 7] =
    [COMMON, "Transforms", "Predicates", ERRORS, "Topic Creation", EXACTLY_ONCE, "offsets.topic"];
