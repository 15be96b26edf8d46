//! Reloads the node's certificates when their files change, and warns before their chain expires. New files apply to
//! new connections. Invalid files are ignored and reported once.

use std::{collections::BTreeMap, time::Duration};

use twinfeed_cluster::{coordinator::Emit, raft::RaftHandle};
use twinfeed_model::event::Event;
use twinfeed_runtime::clock::wall_ms;
use twinfeed_wire::{Credentials, expiry::Expiry};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A near expiry is reported once a day.
const DAY_S: u64 = 24 * 60 * 60;

/// Runs until it is dropped.
pub(super) async fn watch(credentials: Credentials, raft: RaftHandle, node: String, emit: Emit) {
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
        let now_s = wall_ms() / 1_000;
        let expiry = credentials.expiries().into_iter().filter(|expiry| expiry.is_near(now_s)).min();
        raft.set_certificate_expiry(expiry);
        if let Some(warning) = expiry.and_then(|expiry| notices.expiry_warning(expiry, now_s)) {
            event("certificate.expires", warning);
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
    /// When the next warning about the expiry is due, in seconds since 1970.
    expiry_due_s: u64,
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

    /// Returns a warning if one is due.
    fn expiry_warning(&mut self, expiry: Expiry, now_s: u64) -> Option<String> {
        let warning = expiry.problem("this node", now_s).filter(|_| now_s >= self.expiry_due_s)?;
        self.expiry_due_s = now_s + DAY_S;
        Some(warning)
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
    fn expiry_is_reported_daily_once_it_is_near() {
        let mut notices = Notices::default();
        let expiry = Expiry { at_s: 100 * DAY_S, is_of_ca: false, warning_s: 86 * DAY_S };
        let times_s = [80 * DAY_S, 90 * DAY_S, 90 * DAY_S + 1, 91 * DAY_S, 101 * DAY_S];
        let has_expired = times_s.map(|at_s| notices.expiry_warning(expiry, at_s).map(|it| it.contains("expired at")));
        assert_eq!(has_expired, [None, Some(false), None, Some(false), Some(true)]);
    }
}
