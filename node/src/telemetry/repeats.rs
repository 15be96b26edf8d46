//! Keeps a line that is logged again and again from drowning the others. `logging` sets it up, the node has it tell what was left out.
//!
//! Events always pass, as the log is their record and they are damped where they arise. So does what is below `info`: somebody has
//! asked for it.

use std::{
    collections::HashMap,
    sync::{LazyLock, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tracing::{Event, Level, Metadata, callsite::Identifier, subscriber::Interest};
use tracing_subscriber::layer::{Context, Filter};

/// Of one place in the code, in each period: enough for every writer of a node to say the same a few times.
const LINES_MAX: u32 = 100;
const PERIOD: Duration = Duration::from_secs(10);

/// A process has one log. Bounded by the places in the code that log.
static PLACES: LazyLock<Mutex<HashMap<Identifier, Place>>> = LazyLock::new(Mutex::default);

pub(super) struct Repeats;

struct Place {
    metadata: &'static Metadata<'static>,
    since: Instant,
    lines: u32,
    left_out: u64,
}

impl<S> Filter<S> for Repeats {
    fn enabled(&self, _: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        true
    }

    fn callsite_enabled(&self, _: &'static Metadata<'static>) -> Interest {
        Interest::always()
    }

    fn max_level_hint(&self) -> Option<tracing::level_filters::LevelFilter> {
        Some(Level::TRACE.into())
    }

    fn event_enabled(&self, event: &Event<'_>, _: &Context<'_, S>) -> bool {
        let (metadata, now) = (event.metadata(), Instant::now());
        if *metadata.level() > Level::INFO || metadata.fields().field("event").is_some() {
            return true;
        }
        let mut places = places();
        let place = places.entry(metadata.callsite()).or_insert(Place { metadata, since: now, lines: 0, left_out: 0 });
        if now - place.since >= PERIOD {
            (place.since, place.lines) = (now, 0);
        }
        place.lines = place.lines.saturating_add(1);
        place.left_out += u64::from(place.lines > LINES_MAX);
        place.lines <= LINES_MAX
    }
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
        places().values_mut().map(|place| (place.metadata, std::mem::take(&mut place.left_out))).collect();
    for (of, lines) in left_out.into_iter().filter(|(_, lines)| *lines > 0) {
        tracing::warn!(
            event = "log.repeats",
            of = of.target(),
            lines,
            "{lines} further lines of {} were left out",
            of.target()
        );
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
