//! The adaptive interval between a writer's transactions, used when none of its streams configures one. Pure.
//!
//! On unloaded brokers the shortest interval that is worth its cost is best. On busy brokers, mostly busy with other
//! writers' transactions, each extra transaction slows down all of them. So a writer whose transactions take much longer than the unloaded
//! baseline makes fewer and larger ones until they are fast again. One stream then gets the lowest latency that Kafka
//! allows, and a thousand stay within its capacity.

/// A shorter interval would not lower latency: a transaction starts only just after the previous one's markers anyway.
const SHORTEST_US: u64 = 2_000;
/// Many slow streams together always have something to write, and would saturate Kafka with tiny transactions.
const SHORTEST_US_PER_STREAM: u64 = 750;
const SHORTEST_US_FOR_STREAMS_MAX: u64 = 50_000;
/// Each topic of a transaction is a request of its own, whatever the number of its records.
const SHORTEST_US_PER_FURTHER_TOPIC: u64 = 5_000;
const SHORTEST_US_MAX: u64 = 100_000;
/// A fast stream competes with its transactions for the processor: each costs as much as five hundred records.
const SHORTEST_US_PER_RECORD_AND_SECOND: f64 = 0.15;
const SHORTEST_US_FOR_RECORDS_MAX: u64 = 12_000;
const LONGEST_US: u64 = 1_000_000;
/// Multiple of the baseline above which Kafka counts as congested. On a shared machine a transaction takes twice the
/// best time, and sometimes three times, without congestion.
const CONGESTION_FACTOR: f64 = 4.0;
/// Maximum interval, as a multiple of the transaction time. Otherwise one very fast transaction could make records wait
/// a second where Kafka takes 20 ms; and a writer that is idle half of the time leaves enough for the others.
const PAUSE_MAX: f64 = 2.0;
const GROWTH: f64 = 1.5;
const SHRINKAGE: f64 = 0.85;
/// The baseline is relearned within twice this period: brokers move, and networks change.
const BASELINE_PERIOD_US: u64 = 300_000_000;
/// Weight of the latest transaction in the moving average, and its cap as a multiple of that average, so that one
/// outlier has little effect, even from a process that was frozen for seconds.
const AVERAGE_WEIGHT: f64 = 0.25;
const OUTLIER: f64 = 8.0;
/// A transaction's fixed cost, each partition, and this many records each cost about one unit of load.
const RECORDS_PER_UNIT: f64 = 500.0;

/// The size of a committed transaction.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TransactionLoad {
    /// Number of the writer's streams that have messages every second, whether or not in this transaction.
    pub(crate) streams: usize,
    /// The number of their topics.
    pub(crate) topics: usize,
    /// The total rate of those streams.
    pub(crate) records_per_second: f64,
    pub(crate) partitions: usize,
    pub(crate) records: usize,
}

impl TransactionLoad {
    /// Returns the interval below which the gain in latency is not worth the transactions.
    fn shortest_us(&self) -> u64 {
        let for_streams = SHORTEST_US_FOR_STREAMS_MAX.min(SHORTEST_US_PER_STREAM * self.streams as u64);
        let for_topics = SHORTEST_US_PER_FURTHER_TOPIC * self.topics.saturating_sub(1) as u64;
        let for_records = (SHORTEST_US_PER_RECORD_AND_SECOND * self.records_per_second) as u64;
        for_streams
            .max(for_topics)
            .max(for_records.min(SHORTEST_US_FOR_RECORDS_MAX))
            .clamp(SHORTEST_US, SHORTEST_US_MAX)
    }
}

/// The interval of one writer, and its estimates of Kafka's commit time.
#[derive(Debug, Clone)]
pub(crate) struct CommitInterval {
    us: u64,
    /// Moving average of the transaction time, in microseconds.
    took: f64,
    /// Time per unit of load: the moving average, and the minimum in this period and the previous one.
    usual: f64,
    best: [f64; 2],
    period_began_us: u64,
}

impl Default for CommitInterval {
    fn default() -> Self {
        Self { us: SHORTEST_US, took: 0.0, usual: 0.0, best: [f64::MAX; 2], period_began_us: 0 }
    }
}

impl CommitInterval {
    pub(crate) fn us(&self) -> u64 {
        self.us
    }

    /// Adapts the interval to a transaction that took `took_us` from its begin until consumers could see it.
    pub(crate) fn committed(&mut self, load: TransactionLoad, took_us: u64, now_us: u64) {
        let unit = took_us as f64 / (1.0 + load.partitions as f64 + load.records as f64 / RECORDS_PER_UNIT);
        if now_us.saturating_sub(self.period_began_us) >= BASELINE_PERIOD_US {
            self.best = [f64::MAX, self.best[0]];
            self.period_began_us = now_us;
        }
        self.best[0] = self.best[0].min(unit);
        let learn = |usual: &mut f64, now: f64| {
            *usual += if *usual == 0.0 { now } else { AVERAGE_WEIGHT * (now.min(OUTLIER * *usual) - *usual) };
        };
        learn(&mut self.usual, unit);
        learn(&mut self.took, took_us as f64);
        let is_crowded = self.usual > CONGESTION_FACTOR * self.best[0].min(self.best[1]);
        let next = self.us as f64 * if is_crowded { GROWTH } else { SHRINKAGE };
        self.us = (next.min(PAUSE_MAX * self.took) as u64).clamp(load.shortest_us(), LONGEST_US);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: TransactionLoad =
        TransactionLoad { streams: 1, topics: 1, records_per_second: 5_000.0, partitions: 1, records: 10 };

    /// Returns the interval after `times` transactions of `took_us` each.
    fn after(
        interval: &mut CommitInterval,
        load: TransactionLoad,
        took_us: u64,
        times: usize,
        now_us: &mut u64,
    ) -> u64 {
        for _ in 0..times {
            *now_us += interval.us() + took_us;
            interval.committed(load, took_us, *now_us);
        }
        interval.us()
    }

    #[test]
    fn without_congestion_the_interval_is_the_shortest_at_any_size() {
        let mut interval = CommitInterval::default();
        let mut now_us = 0;
        assert_eq!(after(&mut interval, ONE, 5_000, 100, &mut now_us), SHORTEST_US);
        let many = TransactionLoad { partitions: 40, records: 400, ..ONE };
        assert_eq!(
            after(&mut interval, many, 120_000, 100, &mut now_us),
            SHORTEST_US,
            "slow only because they are large"
        );
        let full = TransactionLoad { records: 10_000, ..ONE };
        assert_eq!(after(&mut interval, full, 60_000, 100, &mut now_us), SHORTEST_US);
    }

    #[test]
    fn the_interval_grows_with_streams_topics_and_rate_up_to_a_limit() {
        let unloaded = |load| after(&mut CommitInterval::default(), load, 5_000, 10, &mut 0);
        let streams = |streams| unloaded(TransactionLoad { streams, ..ONE });
        assert_eq!([2, 40, 4_000].map(streams), [SHORTEST_US, 30_000, SHORTEST_US_FOR_STREAMS_MAX]);
        let topics = |topics| unloaded(TransactionLoad { streams: topics, topics, ..ONE });
        assert_eq!([1, 17, 400].map(topics), [SHORTEST_US, 80_000, SHORTEST_US_MAX]);
        let rate = |records_per_second| unloaded(TransactionLoad { records_per_second, ..ONE });
        assert_eq!([1e4, 4e4, 1e6].map(rate), [SHORTEST_US, 6_000, SHORTEST_US_FOR_RECORDS_MAX]);
    }

    #[test]
    fn an_outlier_is_soon_forgotten_and_congestion_lengthens_the_interval_until_it_ends() {
        let mut interval = CommitInterval::default();
        let mut now_us = 0;
        after(&mut interval, ONE, 5_000, 10, &mut now_us);
        assert!(after(&mut interval, ONE, 60_000, 1, &mut now_us) <= 2 * SHORTEST_US);
        assert_eq!(after(&mut interval, ONE, 5_000, 20, &mut now_us), SHORTEST_US);
        assert_eq!(after(&mut interval, ONE, 600_000, 30, &mut now_us), LONGEST_US);
        assert_eq!(after(&mut interval, ONE, 6_000, 60, &mut now_us), SHORTEST_US);
    }

    #[test]
    fn the_interval_is_capped_by_the_transaction_time() {
        let mut interval = CommitInterval::default();
        let mut now_us = 0;
        after(&mut interval, ONE, 3_000, 10, &mut now_us);
        assert!(after(&mut interval, ONE, 20_000, 60, &mut now_us).abs_diff(40_000) < 10);
        // The process was frozen during one transaction.
        after(&mut interval, ONE, 3_000_000, 1, &mut now_us);
        let thawed_us = now_us;
        after(&mut interval, ONE, 3_000, 40, &mut now_us);
        assert!(interval.us() == SHORTEST_US && now_us - thawed_us < 2_000_000, "{}", now_us - thawed_us);
    }

    #[test]
    fn a_permanently_slower_network_becomes_the_new_baseline() {
        let mut interval = CommitInterval::default();
        let mut now_us = 0;
        after(&mut interval, ONE, 5_000, 10, &mut now_us);
        assert!(after(&mut interval, ONE, 50_000, 30, &mut now_us) > 90_000);
        assert_eq!(after(&mut interval, ONE, 50_000, 8_000, &mut now_us), SHORTEST_US);
    }
}
