//! Rate-limits repeated log lines per call site. `logging` installs the filter, and the node logs the suppressed counts.
//!
//! Events always pass, because the log is their record and they are limited at their source. So do lines below `info`,
//! which an operator has asked for explicitly.

pub use crate::deprecated::telemetry_repeats::*;
use std::{
    collections::HashMap,
    sync::{LazyLock, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tracing::{Level, Metadata, callsite::Identifier};

use super::targets::public_name;

/// Maximum lines per call site and period: enough for every writer of a node to log the same line a few times.
const LINES_MAX: u32 = 100;
const PERIOD: Duration = Duration::from_secs(10);

/// Global, because a process has one log. Bounded by the number of call sites.
static CALL_SITES: LazyLock<Mutex<HashMap<Identifier, CallSiteQuota>>> = LazyLock::new(Mutex::default);

struct CallSiteQuota {
    target: String,
    since: Instant,
    lines: u32,
    left_out: u64,
}

/// Decides whether a line is written; called once per line. It is not a layer filter, because one that rejects in
/// `event_enabled` trips an assertion on the filter state (tracing-subscriber 0.3.23).
pub(super) fn passes(line: &Metadata<'_>) -> bool {
    if *line.level() > Level::INFO || line.fields().field("event").is_some() {
        return true;
    }
    let mut sites = call_sites();
    let now = Instant::now();
    let first = || CallSiteQuota { target: public_name(line.target()).into_owned(), since: now, lines: 0, left_out: 0 };
    let site = sites.entry(line.callsite()).or_insert_with(first);
    if now - site.since >= PERIOD {
        site.since = now;
        site.lines = 0;
    }
    site.lines = site.lines.saturating_add(1);
    site.left_out += u64::from(site.lines > LINES_MAX);
    site.lines <= LINES_MAX
}

/// Periodically logs how many lines were suppressed since the last report.
pub async fn report_periodically(every: Duration) {
    loop {
        tokio::time::sleep(every).await;
        log_suppressed();
    }
}

fn log_suppressed() {
    let left_out: Vec<_> =
        call_sites().values_mut().map(|site| (site.target.clone(), std::mem::take(&mut site.left_out))).collect();
    for (of, lines) in left_out.into_iter().filter(|(_, lines)| *lines > 0) {
        tracing::warn!(event = "log.repeats", of, lines, "{lines} further lines from {of} were suppressed");
    }
}

fn call_sites() -> MutexGuard<'static, HashMap<Identifier, CallSiteQuota>> {
    // Nothing in here can panic half-way through a change.
    CALL_SITES.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::{
        super::{captured::Captured, logging::Format},
        *,
    };

    #[test]
    fn a_flood_is_limited_and_counted_and_events_pass() {
        let (log, _here) = Captured::begin("debug", Format::Json);
        for _ in 0..150 {
            tracing::warn!("flood");
            tracing::info!(event = "gap", "lost");
            tracing::debug!("wanted");
        }
        log_suppressed();
        assert_eq!(
            ["flood", "lost", "wanted", "50 further"].map(|word| log.text().matches(word).count()),
            [100, 150, 150, 1]
        );
    }
}
