//! Errors that prevent or end a connection. They appear in status, events and logs, so none may contain a header, a
//! query, user info, or unescaped bytes from the server.

use std::{fmt, io, time::Duration};

use twinfeed_model::{feed_url::FeedUrl, frame::EndKind};
use twinfeed_runtime::cause;

/// Upper bound on `Retry-After`. A wrong value, or a day-long ban, must not keep a subscription down long after the
/// server's operator has fixed the cause.
pub(crate) const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);
/// Maximum length of a reason, in characters.
const REASON_CHARS_MAX: usize = 300;

/// The stage of a dial that timed out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DialStage {
    Connect,
    Proxy,
    Token,
    Tls,
    Upgrade,
    Subscribe,
    Greeting,
    Acknowledgement,
}

impl DialStage {
    const fn name(self) -> &'static str {
        match self {
            Self::Connect => "the TCP connect",
            Self::Proxy => "the proxy's response",
            Self::Token => "the token server's response",
            Self::Tls => "the TLS handshake",
            Self::Upgrade => "the websocket upgrade",
            Self::Subscribe => "sending the subscription",
            Self::Greeting => "the wait for the server's first message",
            Self::Acknowledgement => "the acknowledgement of the subscription",
        }
    }

    const fn key(self) -> &'static str {
        match self {
            Self::Connect => "websocket.connection.timeout.ms",
            Self::Proxy | Self::Token | Self::Tls | Self::Upgrade | Self::Subscribe => {
                "twinfeed.websocket.upgrade.timeout.ms"
            }
            // A wrong pattern is a more common cause than a short timeout.
            Self::Greeting => "twinfeed.websocket.subscribe.after.match",
            Self::Acknowledgement => "twinfeed.websocket.subscription.ack.match",
        }
    }
}

/// Explains the status 451.
pub(crate) const COUNTRY_REFUSED: &str =
    " (the provider does not serve this node's country: see docs/venues.md#countries)";

/// A response that refuses the WebSocket upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpgradeRefusal {
    pub status: u16,
    /// `Retry-After` as received, without the cap.
    pub retry_after: Option<Duration>,
    /// An excerpt of the body, safe to display, with the values that we sent redacted. May be empty.
    pub body: String,
}

impl fmt::Display for UpgradeRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { status, retry_after, body } = self;
        write!(f, "the server answered {status}{}", advice(*status))?;
        match retry_after {
            None if *status == 429 => f.write_str("; raise websocket.reconnect.interval.ms")?,
            None => {}
            Some(asked) if *asked <= RETRY_AFTER_MAX => write!(f, "; Retry-After is {} s", asked.as_secs())?,
            Some(asked) => {
                let asked = asked.as_secs();
                let max = RETRY_AFTER_MAX.as_secs();
                write!(f, "; Retry-After is {asked} s, capped at {max} s")?;
            }
        }
        if body.is_empty() { Ok(()) } else { write!(f, "; response body: {body}") }
    }
}

/// The reason why a connection ended or an attempt to connect failed. A `host` includes the port.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration, a reference in it, or a local file is unusable.
    #[error("cannot connect: {0}")]
    Unusable(String),
    /// The host resolves only to addresses that the node must not connect to.
    #[error("refused to connect to {host}: {why}")]
    Refused { host: String, why: String },
    /// The host name did not resolve, or the TCP connect failed.
    #[error("cannot connect to {host}")]
    Unreachable {
        host: String,
        #[source]
        source: io::Error,
    },
    #[error("{} took longer than {limit_ms} ms; see {}", stage.name(), stage.key())]
    TimedOut { stage: DialStage, limit_ms: u64 },
    /// The TLS handshake failed, usually because of an unknown CA or a certificate for another host.
    #[error("TLS handshake with {host} failed")]
    Tls {
        host: String,
        #[source]
        source: io::Error,
    },
    /// The server answered the upgrade with a status other than 101.
    #[error("{0}")]
    NotUpgraded(UpgradeRefusal),
    /// The peer closed the connection, cleanly or not, violated the protocol, or went silent.
    #[error("{why}")]
    Ended { kind: EndKind, why: String },
}

impl Error {
    pub fn ended(kind: EndKind, why: impl Into<String>) -> Self {
        Self::Ended { kind, why: why.into() }
    }

    /// The resolved URL may hold secrets, so neither it nor the parse error is shown.
    pub fn invalid_url(url: &FeedUrl) -> Self {
        Self::Unusable(format!("{} is not a valid URL once its references are resolved", url.public))
    }

    /// Returns the category under which the error is counted.
    pub fn kind(&self) -> EndKind {
        match self {
            Self::Unusable(_) | Self::Refused { .. } | Self::Unreachable { .. } | Self::Tls { .. } => EndKind::Connect,
            Self::TimedOut { stage: DialStage::Connect | DialStage::Proxy | DialStage::Tls, .. } => EndKind::Connect,
            Self::TimedOut { stage: DialStage::Acknowledgement, .. } => EndKind::Rejected,
            Self::TimedOut { .. } | Self::NotUpgraded(_) => EndKind::Handshake,
            Self::Ended { kind, .. } => *kind,
        }
    }

    /// Returns the server's `Retry-After`, capped at `RETRY_AFTER_MAX`.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::NotUpgraded(refusal) => refusal.retry_after.map(|asked| asked.min(RETRY_AFTER_MAX)),
            _ => None,
        }
    }

    /// Returns true if the server answered 401.
    pub fn is_unauthorized(&self) -> bool {
        matches!(self, Self::NotUpgraded(refusal) if refusal.status == 401)
    }

    /// Formats the error and its causes as one displayable line: no control characters, at most 300 characters.
    pub fn reason(&self) -> String {
        let reason = match self {
            Self::TimedOut { .. } => self.to_string(),
            Self::Tls { source, .. } if is_unknown_ca(source) => {
                format!("{}; see twinfeed.tls.ca.file", self.reason_without_key())
            }
            _ => self.reason_without_key(),
        };
        printable(&reason, REASON_CHARS_MAX)
    }

    /// Like `reason`, but a timeout or a TLS failure names no connector key. For requests that the node makes for itself.
    pub(crate) fn reason_without_key(&self) -> String {
        let reason = match self {
            Self::TimedOut { stage, limit_ms } => format!("{} took longer than {limit_ms} ms", stage.name()),
            Self::Unreachable { source, .. } => format!("{self}: {}", cause::describe(source)),
            Self::Tls { source, .. } => format!("{self}: {}", tls_cause(source)),
            Self::Unusable(_) | Self::Refused { .. } | Self::NotUpgraded(_) | Self::Ended { .. } => self.to_string(),
        };
        printable(&reason, REASON_CHARS_MAX)
    }
}

fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

fn is_unknown_ca(error: &io::Error) -> bool {
    matches!(tls_error(error), Some(rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer)))
}

/// Describes why a TLS handshake failed. A server without TLS either closes the connection or answers in plain text.
fn tls_cause(error: &io::Error) -> String {
    const CHECK: &str = "check the scheme and port of the URL";
    if is_unknown_ca(error) {
        "the server's certificate is signed by an unknown CA".to_owned()
    } else if matches!(tls_error(error), Some(rustls::Error::InvalidMessage(_))) {
        format!("the server's response is not valid TLS; {CHECK}")
    } else if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) {
        format!("the server closed the connection and may not use TLS; {CHECK}")
    } else {
        cause::describe(error)
    }
}

const fn advice(status: u16) -> &'static str {
    match status {
        300..=399 => " (redirect not followed: configure the final URL, or see twinfeed.websocket.redirects.max)",
        401 => " (check websocket.auth.token and websocket.headers)",
        403 => {
            " (check websocket.auth.token and websocket.headers, and whether the provider serves this node's country)"
        }
        404 => " (check the path of websocket.url)",
        429 => " (too many connections or requests)",
        451 => COUNTRY_REFUSED,
        _ => " instead of 101",
    }
}

/// Makes remote text safe for one log line: escapes control characters and caps the length. `…` marks a cut.
pub fn printable(text: &str, chars_max: usize) -> String {
    let mut escaped = text.chars().flat_map(|c| {
        let escape = if c.is_control() { Some(c.escape_default()) } else { None };
        let plain = if c.is_control() { None } else { Some(c) };
        escape.into_iter().flatten().chain(plain)
    });
    let mut shown: String = escaped.by_ref().take(chars_max).collect();
    if escaped.next().is_some() {
        shown.pop();
        shown.push('…');
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remote_text_cannot_forge_a_log_line() {
        assert_eq!(printable("a\n{\"level\"\x1b[0m", 300), "a\\n{\"level\"\\u{1b}[0m");
        assert_eq!(printable(&"x".repeat(500), 300).chars().count(), 300);
    }

    #[test]
    fn a_cut_is_marked() {
        assert_eq!(printable("abc", 3), "abc");
        assert_eq!(printable("abcd", 3), "ab…");
    }

    #[test]
    fn a_tls_handshake_that_ends_early_suggests_a_wrong_scheme() {
        let source = io::Error::new(io::ErrorKind::UnexpectedEof, "tls handshake eof");
        let reason = Error::Tls { host: "h".into(), source }.reason();
        assert!(reason.starts_with("TLS handshake with h failed: the server closed the connection"), "{reason}");
        assert!(reason.ends_with("check the scheme and port of the URL"), "{reason}");
    }

    #[test]
    fn reasons_name_the_key_to_change() {
        let timed_out = Error::TimedOut { stage: DialStage::Upgrade, limit_ms: 5 };
        assert!(timed_out.reason().contains("twinfeed.websocket.upgrade.timeout.ms"));
        assert_eq!(timed_out.reason_without_key(), "the websocket upgrade took longer than 5 ms");
    }

    #[test]
    fn retry_after_is_capped_and_reported() {
        let refused = |seconds: Option<u64>, body: &str| {
            let retry_after = seconds.map(Duration::from_secs);
            Error::NotUpgraded(UpgradeRefusal { status: 429, retry_after, body: body.into() })
        };
        let common = "the server answered 429 (too many connections or requests)";
        for (error, reason, wait) in [
            (refused(Some(20), "slow down"), "; Retry-After is 20 s; response body: slow down", Some(20)),
            (refused(Some(7200), ""), "; Retry-After is 7200 s, capped at 600 s", Some(600)),
            (refused(None, ""), "; raise websocket.reconnect.interval.ms", None),
        ] {
            assert_eq!(error.reason(), format!("{common}{reason}"));
            assert_eq!(error.retry_after(), wait.map(Duration::from_secs));
        }
    }
}
