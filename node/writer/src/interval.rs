//! How long a writer waits between two transactions where none of its streams asks for a time. Pure.
//!
//! At ease the shortest interval is the best one. Where brokers are busy, mostly with the transactions of other writers, each
//! further one makes all of them slower. So a writer whose transactions take much longer than they do at ease makes fewer and
//! larger ones until they are quick again: one stream is as quick as Kafka allows, and a thousand cost what Kafka has.

/// Anything shorter would not save a reader time: a next transaction begins a moment after the last one's markers anyway.
const SHORTEST_US: u64 = 2_000;
/// Many slow streams always have something between them, and would keep Kafka as busy as it can be with a few records each time.
const SHORTEST_US_PER_STREAM: u64 = 750;
const SHORTEST_US_MAX: u64 = 50_000;
const LONGEST_US: u64 = 1_000_000;
/// Beyond so many times what it takes at ease, a transaction has mostly waited for others. On a machine that does other things as well
/// one takes twice as long as the best, and sometimes three times.
const CROWDED: f64 = 4.0;
/// No interval is longer than so many transactions take. Whoever has seen Kafka at its best for a moment would otherwise make records wait a
/// second where Kafka takes 20 ms; and a writer that writes half of the time leaves the others enough.
const PAUSE_MAX: f64 = 2.0;
const GROWTH: f64 = 1.5;
const SHRINKAGE: f64 = 0.85;
/// What a transaction takes at ease is learned anew within twice this time: brokers move, and networks change.
const EASE_US: u64 = 300_000_000;
/// The latest transaction's part in the average, and how many times the average it may count as, so that one hiccup decides nothing: not even
/// that of a process which was frozen for seconds.
const SHARE: f64 = 0.25;
const OUTLIER: f64 = 8.0;
/// A transaction costs about the same for itself, for each partition, and for so many records.
const RECORDS_PER_UNIT: f64 = 500.0;

/// What a committed transaction had to carry.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Load {
    /// Those of the writer that have something each second, in this transaction or not.
    pub(crate) streams: usize,
    pub(crate) partitions: usize,
    pub(crate) records: usize,
}

/// The interval of one writer, and what it has learned of Kafka.
#[derive(Debug, Clone)]
pub(crate) struct Interval {
    us: u64,
    /// Microseconds that a transaction takes usually.
    took: f64,
    /// The same of a unit of load: usually, and at the best in this period and the one before.
    usual: f64,
    best: [f64; 2],
    period_began_us: u64,
}

impl Default for Interval {
    fn default() -> Self {
        Self { us: SHORTEST_US, took: 0.0, usual: 0.0, best: [f64::MAX; 2], period_began_us: 0 }
    }
}

impl Interval {
    pub(crate) fn us(&self) -> u64 {
        self.us
    }

    /// A transaction took so long, from its begin until readers could see it.
    pub(crate) fn committed(&mut self, load: Load, took_us: u64, now_us: u64) {
        let unit = took_us as f64 / (1.0 + load.partitions as f64 + load.records as f64 / RECORDS_PER_UNIT);
        if now_us.saturating_sub(self.period_began_us) >= EASE_US {
            (self.best, self.period_began_us) = ([f64::MAX, self.best[0]], now_us);
        }
        self.best[0] = self.best[0].min(unit);
        let learn = |usual: &mut f64, now: f64| {
            *usual += if *usual == 0.0 { now } else { SHARE * (now.min(OUTLIER * *usual) - *usual) };
        };
        learn(&mut self.usual, unit);
        learn(&mut self.took, took_us as f64);
        let is_crowded = self.usual > CROWDED * self.best[0].min(self.best[1]);
        let next = self.us as f64 * if is_crowded { GROWTH } else { SHRINKAGE };
        let shortest_us = (SHORTEST_US_PER_STREAM * load.streams as u64).clamp(SHORTEST_US, SHORTEST_US_MAX);
        self.us = (next.min(PAUSE_MAX * self.took) as u64).clamp(shortest_us, LONGEST_US);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: Load = Load { streams: 1, partitions: 1, records: 10 };

    /// The interval after so many transactions that took so long.
    fn after(interval: &mut Interval, load: Load, took_us: u64, times: usize, now_us: &mut u64) -> u64 {
        for _ in 0..times {
            *now_us += interval.us() + took_us;
            interval.committed(load, took_us, *now_us);
        }
        interval.us()
    }

    #[test]
    fn at_ease_it_is_the_shortest_whatever_the_load() {
        let (mut interval, mut now_us) = (Interval::default(), 0);
        assert_eq!(after(&mut interval, ONE, 5_000, 100, &mut now_us), SHORTEST_US);
        let many = Load { partitions: 40, records: 400, ..ONE };
        assert_eq!(after(&mut interval, many, 120_000, 100, &mut now_us), SHORTEST_US, "they take their time");
        let full = Load { records: 10_000, ..ONE };
        assert_eq!(after(&mut interval, full, 60_000, 100, &mut now_us), SHORTEST_US);
    }

    #[test]
    fn many_streams_are_written_less_often_but_never_seldom() {
        let at_ease = |streams| after(&mut Interval::default(), Load { streams, ..ONE }, 5_000, 10, &mut 0);
        assert_eq!([2, 40, 4_000].map(at_ease), [SHORTEST_US, 30_000, SHORTEST_US_MAX]);
    }

    #[test]
    fn a_hiccup_is_forgotten_soon_and_a_crowd_is_given_room_until_it_is_gone() {
        let (mut interval, mut now_us) = (Interval::default(), 0);
        after(&mut interval, ONE, 5_000, 10, &mut now_us);
        assert!(after(&mut interval, ONE, 60_000, 1, &mut now_us) <= 2 * SHORTEST_US);
        assert_eq!(after(&mut interval, ONE, 5_000, 20, &mut now_us), SHORTEST_US);
        assert_eq!(after(&mut interval, ONE, 600_000, 30, &mut now_us), LONGEST_US);
        assert_eq!(after(&mut interval, ONE, 6_000, 60, &mut now_us), SHORTEST_US);
    }

    #[test]
    fn records_wait_no_longer_than_some_transactions_take() {
        let (mut interval, mut now_us) = (Interval::default(), 0);
        after(&mut interval, ONE, 3_000, 10, &mut now_us);
        assert!(after(&mut interval, ONE, 20_000, 60, &mut now_us).abs_diff(40_000) < 10);
        // The process was frozen within one.
        after(&mut interval, ONE, 3_000_000, 1, &mut now_us);
        let thawed_us = now_us;
        after(&mut interval, ONE, 3_000, 40, &mut now_us);
        assert!(interval.us() == SHORTEST_US && now_us - thawed_us < 2_000_000, "{}", now_us - thawed_us);
    }

    #[test]
    fn a_network_that_has_become_slower_for_good_is_the_new_ease() {
        let (mut interval, mut now_us) = (Interval::default(), 0);
        after(&mut interval, ONE, 5_000, 10, &mut now_us);
        assert!(after(&mut interval, ONE, 50_000, 30, &mut now_us) > 90_000);
        assert_eq!(after(&mut interval, ONE, 50_000, 8_000, &mut now_us), SHORTEST_US);
    }
}
