//! AWS credentials, and the text form of their expiry. Pure.

use std::time::{Duration, UNIX_EPOCH};

use twinfeed_model::secret::Secret;

/// The last second of the year 9999, beyond which RFC 3339 has no form.
const TIME_S_MAX: u64 = 253_402_300_799;

/// An access key, permanent or temporary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credentials {
    pub access_key_id: String,
    pub secret_access_key: Secret,
    /// Only temporary credentials have one.
    pub session_token: Option<Secret>,
    /// Milliseconds since 1970; `None` if no expiry is known.
    pub expires_at_ms: Option<u64>,
}

/// Parses an RFC 3339 time in UTC into milliseconds since 1970.
pub fn parse_time(text: &str) -> Option<u64> {
    let since = humantime::parse_rfc3339(text).ok()?.duration_since(UNIX_EPOCH).ok()?;
    u64::try_from(since.as_millis()).ok()
}

/// Formats milliseconds since 1970 as `2026-01-02T03:04:05Z`.
pub(super) fn format_time(ms: u64) -> String {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs((ms / 1_000).min(TIME_S_MAX))).to_string()
}
