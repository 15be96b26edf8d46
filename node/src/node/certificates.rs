//! Reloads the node's certificates when their files change, and warns before the certificate expires. New files apply to
//! new connections. Invalid files are ignored and reported once.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use twinfeed_cluster::coordinator::Emit;
use twinfeed_model::event::Event;
use twinfeed_runtime::clock::wall_ms;
use twinfeed_wire::Credentials;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Expiry is reported once a day from this long before it. The `CertificateExpires` alert has the same threshold.
const WARN_BEFORE: Duration = Duration::from_secs(14 * 24 * 60 * 60);

/// Runs until it is dropped.
pub(super) async fn watch(credentials: Credentials, node: String, emit: Emit) {
    let event = |kind: &str, message: String| {
        let kind = kind.to_owned();
        let node = node.clone();
        let attributes = BTreeMap::new();
        emit(Event { at_ms: wall_ms(), kind, node, connector: String::new(), epoch: 0, message, attributes });
    };
    let mut notices = Notices::default();
    let mut tick = tokio::time::interval(POLL_INTERVAL);
    loop {
        tick.tick().await;
        let reading = credentials.clone();
        let read = tokio::task::spawn_blocking(move || reading.refresh().map_err(|error| chain(&error))).await;
        match read.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(false) => notices.refused = None,
            Ok(true) => {
                notices = Notices::default();
                let now = credentials.certificate().map(|certificate| certificate.to_string()).unwrap_or_default();
                event("certificate.taken", format!("certificates reloaded for new connections; this node is {now}"));
            }
            Err(why) => {
                if notices.is_new(&why) {
                    event("certificate.refused", format!("{why}; the previous certificates stay in use"));
                }
            }
        }
        let ends = credentials.certificate().map(|certificate| certificate.not_after);
        if let Some(left) = ends.and_then(|ends| notices.expiry_warning(ends, SystemTime::now())) {
            let days = left.as_secs() / DAY.as_secs();
            let what = "renew it with `twinfeed tls renew`, or other nodes will refuse new connections";
            event("certificate.expires", format!("this node's certificate expires in {days} days: {what}"));
        }
    }
}

fn chain(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}

/// The warnings that have already been reported.
#[derive(Debug, Default)]
struct Notices {
    /// The last reload error, and whether it was reported.
    refused: Option<(String, bool)>,
    expiry_reported_at: Option<SystemTime>,
}

impl Notices {
    /// Whether to report this error: once per reason, and only on its second occurrence, because certificate and key
    /// do not match between the two writes of a rotation.
    fn is_new(&mut self, why: &str) -> bool {
        match &mut self.refused {
            Some((before, reported)) if before == why => !std::mem::replace(reported, true),
            refused => {
                *refused = Some((why.to_owned(), false));
                false
            }
        }
    }

    /// Returns the remaining validity if an expiry warning is due.
    fn expiry_warning(&mut self, ends: SystemTime, now: SystemTime) -> Option<Duration> {
        let left = ends.duration_since(now).unwrap_or_default();
        let reported = self.expiry_reported_at.is_some_and(|at| now.duration_since(at).unwrap_or_default() < DAY);
        if left > WARN_BEFORE || reported {
            return None;
        }
        self.expiry_reported_at = Some(now);
        Some(left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reload_error_is_reported_once_and_not_between_two_writes() {
        let mut notices = Notices::default();
        let reported = ["a", "a", "a", "b", "a", "a"].map(|why| notices.is_new(why));
        assert_eq!(reported, [false, true, false, false, false, true]);
    }

    #[test]
    fn expiry_is_reported_daily_in_the_last_two_weeks() {
        let mut notices = Notices::default();
        let ends = SystemTime::UNIX_EPOCH + 100 * DAY;
        let mut reported = |at: Duration| notices.expiry_warning(ends, SystemTime::UNIX_EPOCH + at);
        assert_eq!(reported(80 * DAY), None);
        assert_eq!(reported(90 * DAY), Some(10 * DAY));
        assert_eq!(reported(90 * DAY + POLL_INTERVAL), None);
        assert_eq!(reported(91 * DAY), Some(9 * DAY));
        assert_eq!(reported(101 * DAY), Some(Duration::ZERO), "also after expiry");
    }
}
