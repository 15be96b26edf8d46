//! Keeps a line that is logged again and again from drowning the others. `logging` sets it up, the node has it tell what was left out.
//!
//! Events always pass, as the log is their record and they are damped where they arise. So does what is below `info`: somebody has
//! asked for it.

use std::{
    collections::HashMap,
    sync::{LazyLock, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tracing::{Level, Metadata, callsite::Identifier};

/// Of one place in the code, in each period: enough for every writer of a node to say the same a few times.
const LINES_MAX: u32 = 100;
const PERIOD: Duration = Duration::from_secs(10);

/// A process has one log. Bounded by the places in the code that log.
static PLACES: LazyLock<Mutex<HashMap<Identifier, Place>>> = LazyLock::new(Mutex::default);

struct Place {
    target: String,
    since: Instant,
    lines: u32,
    left_out: u64,
}

/// Whether a line is written; asked once for each. Not by a layer's filter: one that refuses in `event_enabled` trips an assertion on the
/// state of filters (tracing-subscriber 0.3.23).
pub(super) fn passes(line: &Metadata<'_>) -> bool {
    if *line.level() > Level::INFO || line.fields().field("event").is_some() {
        return true;
    }
    let (mut places, now) = (places(), Instant::now());
    let first = || Place { target: line.target().to_owned(), since: now, lines: 0, left_out: 0 };
    let place = places.entry(line.callsite()).or_insert_with(first);
    if now - place.since >= PERIOD {
        (place.since, place.lines) = (now, 0);
    }
    place.lines = place.lines.saturating_add(1);
    place.left_out += u64::from(place.lines > LINES_MAX);
    place.lines <= LINES_MAX
}

/// Logs again and again how many lines were left out since the last time.
pub async fn keep(every: Duration) {
    loop {
        tokio::time::sleep(every).await;
        tell();
    }
}

fn tell() {
    let left_out: Vec<_> =
        places().values_mut().map(|place| (place.target.clone(), std::mem::take(&mut place.left_out))).collect();
    for (of, lines) in left_out.into_iter().filter(|(_, lines)| *lines > 0) {
        tracing::warn!(event = "log.repeats", of, lines, "{lines} further lines of {of} were left out");
    }
}

fn places() -> MutexGuard<'static, HashMap<Identifier, Place>> {
    // Nothing in here can panic half-way through a change.
    PLACES.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::{
        super::{captured::Captured, logging::Format},
        *,
    };

    #[test]
    fn a_flood_is_cut_and_counted_and_events_pass() {
        let (log, _here) = Captured::begin("debug", Format::Json);
        for _ in 0..150 {
            tracing::warn!("flood");
            tracing::info!(event = "gap", "lost");
            tracing::debug!("wanted");
        }
        tell();
        assert_eq!(
            ["flood", "lost", "wanted", "50 further"].map(|word| log.text().matches(word).count()),
            [100, 150, 150, 1]
        );
    }
}
