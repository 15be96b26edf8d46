//! The keys that say how a server wants to be spoken to, beside those of `spec_keys`, which lists them all. They mean the same to
//! both subscriptions of a connector.

use super::spec_keys::{DAY_MS, KeyDefinition, Kind, key};

pub const MESSAGES_PER_SECOND: &str = "twinfeed.websocket.messages.per.second";
pub const SUBSCRIBE_AFTER: &str = "twinfeed.websocket.subscribe.after.match";
pub const ACK_MATCH: &str = "twinfeed.websocket.subscription.ack.match";
pub const ACK_COUNT: &str = "twinfeed.websocket.subscription.ack.count";
pub const ACK_TIMEOUT_MS: &str = "twinfeed.websocket.subscription.ack.timeout.ms";
pub const REJECT_MATCH: &str = "twinfeed.websocket.subscription.reject.match";
pub const PING_MESSAGE: &str = "twinfeed.websocket.ping.message";
pub const PING_MESSAGE_INTERVAL_MS: &str = "twinfeed.websocket.ping.message.interval.ms";
pub const PONG_MATCH: &str = "twinfeed.websocket.pong.match";
pub const REPLY_MATCH: &str = "twinfeed.websocket.reply.match";
pub const REPLY_MESSAGE: &str = "twinfeed.websocket.reply.message";
pub const IGNORE_MATCH: &str = "twinfeed.websocket.ignore.match";
pub const IGNORE_RESETS_IDLE: &str = "twinfeed.websocket.ignore.resets.idle";
pub const IDLE_QUIET_HOURS: &str = "twinfeed.websocket.idle.quiet.hours";
pub const SUBPROTOCOLS: &str = "twinfeed.websocket.subprotocols";
pub const AUTH_USER: &str = "twinfeed.websocket.auth.user";
pub const AUTH_PASSWORD: &str = "twinfeed.websocket.auth.password";
pub const OAUTH2_TOKEN_URL: &str = "twinfeed.websocket.oauth2.token.url";
pub const OAUTH2_CLIENT_ID: &str = "twinfeed.websocket.oauth2.client.id";
pub const OAUTH2_CLIENT_SECRET: &str = "twinfeed.websocket.oauth2.client.secret";
pub const OAUTH2_CLIENT_AUTH: &str = "twinfeed.websocket.oauth2.client.auth.method";
pub const OAUTH2_SCOPE: &str = "twinfeed.websocket.oauth2.scope";
pub const OAUTH2_PARAMETERS: &str = "twinfeed.websocket.oauth2.token.parameters";
pub const RECEIVED_PER_SECOND_MAX: &str = "twinfeed.websocket.received.per.second.max";
pub const PAYLOAD_COMPRESSION: &str = "twinfeed.websocket.payload.compression";
pub const AGE_MAX_MS: &str = "twinfeed.websocket.age.max.ms";
pub const PROXY_URL: &str = "twinfeed.websocket.proxy.url";
pub const REDIRECTS_MAX: &str = "twinfeed.websocket.redirects.max";
pub const CLIENT_PEM: &str = "twinfeed.tls.client.pem";

/// Frames a subscription may send, at most.
pub const SUBSCRIPTION_MESSAGES_MAX: usize = 1024;

/// The table.
pub const FEED_KEYS: &[KeyDefinition] = &[
    key(
        SUBPROTOCOLS,
        Kind::Text,
        None,
        "Subprotocols to ask for, the best first: v2.json, v1.json. The server may choose one of them, or none. May contain references.",
    ),
    key(
        AUTH_USER,
        Kind::Password,
        None,
        "Name for basic authentication. It goes before user info in the URL, which is sent the same way. May contain references.",
    ),
    key(AUTH_PASSWORD, Kind::Password, None, "The password. Give ${env:…} or ${file:…}, not the password."),
    key(
        OAUTH2_TOKEN_URL,
        Kind::Text,
        None,
        "Token endpoint of an OAuth 2.0 server, https://, that is asked for a token with the client's credentials. The token is the bearer \
         token of the upgrade, or stands where ${oauth2:token} is written. May contain references.",
    ),
    key(OAUTH2_CLIENT_ID, Kind::Text, None, "Id of the client. May contain references."),
    key(OAUTH2_CLIENT_SECRET, Kind::Password, None, "Its secret. Give ${env:…} or ${file:…}, not the secret."),
    key(
        OAUTH2_CLIENT_AUTH,
        Kind::Choice(&["client_secret_basic", "client_secret_post"]),
        Some("client_secret_basic"),
        "How both are sent to the token endpoint: as basic authentication, or in the body of the request.",
    ),
    key(OAUTH2_SCOPE, Kind::Text, None, "Scopes to ask for, with blanks between them."),
    key(
        OAUTH2_PARAMETERS,
        Kind::Text,
        None,
        "What else the token endpoint wants to be told, as a JSON object of texts: {\"audience\":\"https://api.example.org\"}. May contain \
         references.",
    )
    .low(),
    key(
        MESSAGES_PER_SECOND,
        Kind::Int { min: 1, max: 1000 },
        None,
        "What the server allows on one connection, in messages a second: subscription messages and pings are spread evenly below it, \
         and a pong has room. Without it they are sent at once.",
    ),
    key(
        SUBSCRIBE_AFTER,
        Kind::Text,
        None,
        "The message for which the server is waited for before the first subscription message is sent; * is any. It is no record. \
         How a match is written: docs/feeds.md.",
    ),
    key(
        ACK_MATCH,
        Kind::Text,
        None,
        "The answer to a subscription message that was accepted. The next one is sent after it, and the subscription stands with the \
         last. Such answers are no records, whenever they come.",
    ),
    key(
        ACK_COUNT,
        Kind::Int { min: 1, max: SUBSCRIPTION_MESSAGES_MAX as i64 },
        None,
        "How many subscription messages are answered, from the first on, where the server does not answer all: 1 for a login whose \
         subscriptions are not acknowledged. Without it all are.",
    ),
    key(
        REJECT_MATCH,
        Kind::Text,
        None,
        "The answer of a server that refuses. It ends the connection, whenever it comes, is shown as the reason, and is no record.",
    ),
    key(
        ACK_TIMEOUT_MS,
        Kind::Long { min: 100, max: 600_000 },
        Some("10000"),
        "Limit of the wait for the server's first message, and for each acknowledgement, in milliseconds. Then the connection is made \
         anew.",
    ),
    key(
        PING_MESSAGE,
        Kind::Text,
        None,
        "Text that is sent again and again to servers that want to hear one besides WebSocket pings. May contain references.",
    ),
    key(
        PING_MESSAGE_INTERVAL_MS,
        Kind::Long { min: 100, max: 3_600_000 },
        Some("20000"),
        "Interval of that text, in milliseconds.",
    ),
    key(
        PONG_MATCH,
        Kind::Text,
        None,
        "The answer to that text. It is no record; where it is missing for twinfeed.websocket.pong.timeout.ms, the connection is made anew.",
    ),
    key(
        REPLY_MATCH,
        Kind::Text,
        None,
        "Messages that ask for twinfeed.websocket.reply.message, such as a ping in JSON. They are no records.",
    ),
    key(
        REPLY_MESSAGE,
        Kind::Text,
        None,
        "The answer to them: {\"pong\":{{/ping}}} takes the member ping over from the message, as it is written there. May contain \
         references.",
    ),
    key(
        IGNORE_MATCH,
        Kind::Text,
        None,
        "Messages that are no records, such as heartbeats, and no message for twinfeed.websocket.idle.timeout.ms.",
    ),
    key(
        IGNORE_RESETS_IDLE,
        Kind::Flag,
        Some("false"),
        "Whether they are one for that timeout after all: where heartbeats stop with the feed.",
    ),
    key(
        IDLE_QUIET_HOURS,
        Kind::Text,
        None,
        "When twinfeed.websocket.idle.timeout.ms rests, in UTC: Mon-Fri 21:00-13:30, Sat, Sun. Hours that end before they begin end on \
         the next day.",
    ),
    key(
        PAYLOAD_COMPRESSION,
        Kind::Choice(&["none", "gzip", "zlib", "deflate"]),
        Some("none"),
        "How the server compresses messages inside binary frames. They are written uncompressed, as text where they are UTF-8, and \
         twinfeed.websocket.message.bytes.max bounds what they hold. deflate has no header, zlib has one.",
    ),
    key(
        RECEIVED_PER_SECOND_MAX,
        Kind::Int { min: 10, max: 10_000_000 },
        Some("250000"),
        "How many messages of a connection are read in a second, pings included. What a server sends beyond that waits in its socket and slows it \
         down. The default is about what a stream carries on two cores; less keeps a feed that is not trusted from taking the time of others.",
    ),
    key(
        AGE_MAX_MS,
        Kind::Long { min: 0, max: 30 * DAY_MS },
        Some("0"),
        "Age in milliseconds from which a connection is made anew, one of the two within the next minute and only while its twin carries \
         the stream; 0 never. For servers that end connections of a day: 82800000, which is 23 hours.",
    ),
    key(
        PROXY_URL,
        Kind::Text,
        None,
        "HTTP proxy through which the feed is reached, by CONNECT: http://user:password@host:port. May contain references.",
    ),
    key(
        REDIRECTS_MAX,
        Kind::Int { min: 0, max: 10 },
        Some("0"),
        "How many redirects are followed at the upgrade. None leads from wss to ws, and another host gets no credentials: no token, cookie, \
         key or certificate, only the subscription messages.",
    ),
    key(
        CLIENT_PEM,
        Kind::Password,
        None,
        "Certificate and private key that the client shows in TLS, in PEM: ${file:/path} of a file that holds both.",
    ),
];
