//! The size and the length of a run.

use std::time::Duration;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Size {
    pub(crate) symbols: usize,
    pub(crate) per_connection: usize,
    /// The time between two messages of one symbol.
    pub(crate) interval_ms: usize,
    /// The shortest time for which the market is recorded.
    pub(crate) length: Duration,
    pub(crate) outage: Duration,
    /// The number of kills and changes of the list, which alternate, before the first outage. Two fewer follow it.
    pub(crate) changes: usize,
    /// The number of trades in one response of the archive. It is small, so that a fill needs several pages.
    pub(crate) page_size: usize,
    /// Each connector's rate of requests, for snapshots and for the archive.
    pub(crate) requests_per_minute: usize,
    /// The time by which a fill reaches beyond its gap, and therefore waits.
    pub(crate) margin_ms: usize,
}

impl Size {
    pub(crate) const SMALL: Self = Self {
        symbols: 30,
        per_connection: 12,
        interval_ms: 200,
        length: Duration::ZERO,
        outage: Duration::from_secs(1),
        changes: 2,
        page_size: 4,
        requests_per_minute: 3_000,
        margin_ms: 300,
    };

    pub(crate) fn from_environment() -> Self {
        let variable = |name: &str, default: usize| {
            let name = format!("TWINFEED_MARKET_{name}");
            std::env::var(&name).map_or(default, |text| text.parse().expect(&name))
        };
        let seconds = variable("SECONDS", 1_800);
        Self {
            symbols: variable("SYMBOLS", 1_000),
            per_connection: variable("PER_CONNECTION", 200),
            interval_ms: variable("INTERVAL_MS", 3_000),
            length: Duration::from_secs(seconds as u64),
            outage: Duration::from_secs(variable("OUTAGE_SECONDS", 30) as u64),
            changes: 2 + seconds / 300,
            page_size: variable("PAGE_SIZE", 5),
            requests_per_minute: variable("REQUESTS_PER_MINUTE", 600),
            margin_ms: 2_000,
        }
    }

    /// Each connection needs four subscription messages.
    pub(crate) fn per_message(&self) -> usize {
        self.per_connection.div_ceil(4)
    }

    /// Returns the venue's limit. It is a little less than the connectors use together, so that some requests get 429.
    pub(crate) fn venue_requests_per_second(&self) -> usize {
        (self.symbols.div_ceil(self.per_connection) * self.requests_per_minute / 60 * 9 / 10).max(1)
    }

    /// Returns the time after which a wait fails. It is several times what a fill needs.
    pub(crate) fn patience(&self) -> Duration {
        let pages = 2 + self.outage.as_millis() as usize / (2 * self.interval_ms * self.page_size);
        Duration::from_secs((120 + 4 * self.per_connection * pages * 60 / self.requests_per_minute) as u64)
    }
}
