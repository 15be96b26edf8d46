//! Per-key rate limiting with token buckets: a burst, then a steady rate. Memory is bounded for any number of keys.

use std::{collections::BTreeMap, time::Duration};

/// One token bucket per key.
#[derive(Debug)]
pub struct RateLimiter {
    at_once: f64,
    per_second: f64,
    keys_max: usize,
    buckets: BTreeMap<String, TokenBucket>,
}

#[derive(Debug, Clone, Copy)]
struct TokenBucket {
    left: f64,
    at_ms: u64,
    /// Requests refused since the last one that was granted.
    refused: u64,
}

impl RateLimiter {
    /// Tracks up to `keys_max` keys; further keys share one bucket.
    pub fn new(at_once: u32, per_second: f64, keys_max: usize) -> Self {
        Self { at_once: f64::from(at_once), per_second, keys_max, buckets: BTreeMap::new() }
    }

    /// Takes one permit, and returns the number of requests refused since the last one that was granted.
    ///
    /// # Errors
    /// The time to wait for the next permit.
    pub fn take(&mut self, key: &str, now_ms: u64) -> Result<u64, Duration> {
        let at_once = self.at_once;
        let per_second = self.per_second;
        let refilled = |bucket: &TokenBucket| {
            let waited_ms = now_ms.saturating_sub(bucket.at_ms);
            (bucket.left + waited_ms as f64 / 1e3 * per_second).min(at_once)
        };
        if !self.buckets.contains_key(key) && self.buckets.len() >= self.keys_max {
            // A full bucket is the same as no bucket.
            self.buckets.retain(|_, bucket| refilled(bucket) < at_once);
        }
        let shared = !self.buckets.contains_key(key) && self.buckets.len() >= self.keys_max;
        let key = if shared { "" } else { key };
        let bucket =
            self.buckets.entry(key.to_owned()).or_insert(TokenBucket { left: at_once, at_ms: now_ms, refused: 0 });
        bucket.left = refilled(bucket);
        bucket.at_ms = bucket.at_ms.max(now_ms);
        if bucket.left < 1.0 {
            bucket.refused += 1;
            return Err(Duration::from_secs_f64((1.0 - bucket.left) / per_second));
        }
        bucket.left -= 1.0;
        Ok(std::mem::take(&mut bucket.refused))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_allowed_then_a_rate_and_what_was_refused_is_counted() {
        let mut calls = RateLimiter::new(3, 2.0, 10);
        assert!((0..3).all(|_| calls.take("a", 1_000) == Ok(0)));
        assert_eq!(calls.take("a", 1_000), Err(Duration::from_millis(500)));
        assert_eq!(calls.take("a", 1_250), Err(Duration::from_millis(250)));
        assert_eq!(calls.take("b", 1_250), Ok(0), "each key has its own bucket");
        assert_eq!(calls.take("a", 1_500), Ok(2));
        assert!(calls.take("a", 900).is_err(), "a clock that steps back refills nothing");
    }

    #[test]
    fn keys_beyond_the_limit_share_one_bucket() {
        let mut calls = RateLimiter::new(2, 1.0, 10);
        let granted = (0..10_000).filter(|n| calls.take(&n.to_string(), 5).is_ok()).count();
        assert_eq!((granted, calls.buckets.len()), (12, 11));
        assert!(calls.take("late", 60_000).is_ok(), "full buckets were evicted");
    }
}
