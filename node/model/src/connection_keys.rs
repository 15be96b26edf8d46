//! The configuration keys of a feed's [`ConnectionRules`](super::spec::ConnectionRules).

use twinfeed_config::{Key, KeyKind};

pub const REJECT_ACTION: &str = "twinfeed.websocket.subscription.reject.action";
pub const SPLIT_DELIMITER: &str = "twinfeed.split.delimiter";
pub const FATAL_CLOSE_CODES: &str = "twinfeed.websocket.close.fatal.codes";
pub const RENEW_OVERLAP: &str = "twinfeed.websocket.renew.overlap";
pub const CURSOR_OVERRIDE: &str = "twinfeed.cursor.override";
pub(crate) const READ_INTERVAL_MS: &str = "twinfeed.websocket.read.interval.ms";
pub(crate) const HOST_CONNECTIONS_MAX: &str = "twinfeed.host.connections.max";
pub(crate) const HOST_CONNECTIONS_WINDOW_MS: &str = "twinfeed.host.connections.window.ms";

/// The definitions of these keys.
pub(super) const CONNECTION_TABLE: &[Key] = &[
    Key::new(
        REJECT_ACTION,
        KeyKind::Choice(&["close", "skip"]),
        "What a rejected subscription does: close the connection, or skip the rejected symbols or message, name them in the status and \
         try them again later. skip needs twinfeed.websocket.subscription.ack.match. A rejected login always closes the connection.",
    )
    .or("close")
    .low(),
    Key::new(
        SPLIT_DELIMITER,
        KeyKind::Text,
        "Text that ends each message, for servers that put several messages into one frame or one message into several. It may have the \
         escapes \\r, \\n, \\t, \\\\ and \\xNN. It is not written to Kafka.",
    )
    .low(),
    Key::new(
        FATAL_CLOSE_CODES,
        KeyKind::Text,
        "Close codes after which the subscription does not reconnect, such as 4004,4010-4014. The connector then fails until it is \
         restarted.",
    )
    .low(),
    Key::new(
        RENEW_OVERLAP,
        KeyKind::Flag,
        "Whether a subscription opens its new connection before it closes the one whose end was announced. With false, the subscriptions \
         close and reconnect in turn, for accounts that allow only two connections. That also happens if the server refuses the new one.",
    )
    .or("true")
    .low(),
    Key::new(
        READ_INTERVAL_MS,
        KeyKind::Number { min: 2, max: 50 },
        "Time between two reads of a busy connection in milliseconds. A higher value saves CPU time, and a record's receive time is late \
         by up to that much. If unset: 2 ms.",
    )
    .low(),
    Key::new(
        HOST_CONNECTIONS_MAX,
        KeyKind::Number { min: 1, max: 10_000 },
        "The provider's limit on attempts to connect from one address within twinfeed.host.connections.window.ms. All connectors that \
         have this key keep to it together, on all nodes. If unset, there is no limit.",
    )
    .low(),
    Key::new(
        HOST_CONNECTIONS_WINDOW_MS,
        KeyKind::Number { min: 100, max: 86_400_000 },
        "Time in milliseconds within which the provider counts attempts to connect.",
    )
    .or("1000")
    .low(),
    Key::new(
        CURSOR_OVERRIDE,
        KeyKind::Text,
        "Cursor to resume from instead of the last record's, as {\"last\":\"100\",\"use\":\"250\"}. It applies only while the last record \
         has the cursor \"last\". wsctl connector offsets sets this key.",
    )
    .low(),
];
