//! What is known about the records that a topic accepts: from its configuration or, without the ACL to read that, from
//! the records that it has refused. Pure.

use std::time::{Duration, Instant};

use crate::kafka::record::OutRecord;

/// How long a refused size is remembered. Trying it again costs a producer.
const REFUSED_TTL: Duration = Duration::from_secs(10);
/// How long a refused age is remembered. Longer, as nothing is lost by it.
const TOO_OLD_TTL: Duration = Duration::from_secs(600);
/// A record ages until the broker checks it, at most by the delivery timeout.
const AGE_MARGIN_MS_MAX: i64 = 10_000;

/// A topic's configuration, as far as it concerns a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TopicRules {
    /// The largest batch of records, framing included: `max.message.bytes`.
    pub(crate) batch_bytes_max: usize,
    /// Records without a key are refused.
    pub(crate) compacted: bool,
    /// Retention deletes old records, even the last one of a key.
    pub(crate) expires: bool,
    /// The age of the oldest timestamp: `message.timestamp.before.max.ms`.
    pub(crate) age_ms_max: Option<i64>,
    pub(crate) in_sync_min: usize,
}

#[derive(Debug, Clone, Copy)]
struct RefusedRecord {
    bytes: usize,
    fingerprint: u128,
    at: Instant,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct TopicLimits {
    pub(crate) rules: Option<TopicRules>,
    asked_at: Option<Instant>,
    too_large: Vec<RefusedRecord>,
    too_old: Option<(i64, Instant)>,
}

impl TopicLimits {
    /// Notes the result of asking for the configuration. A new one replaces what was learned from refusals.
    pub(crate) fn described(&mut self, rules: Option<TopicRules>, now: Instant) {
        if rules.is_some() && rules != self.rules {
            *self = Self::default();
        }
        self.rules = rules;
        self.asked_at = Some(now);
    }

    pub(crate) fn is_newer_than(&self, age: Duration, now: Instant) -> bool {
        self.asked_at.is_some_and(|at| now - at < age)
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.rules.is_some_and(|rules| rules.compacted)
    }

    /// Notes that Kafka refused this record, by itself, as too large.
    pub(crate) fn refused_size(&mut self, record: &OutRecord, now: Instant) {
        self.too_large.retain(|refused| now - refused.at < REFUSED_TTL);
        self.too_large.push(RefusedRecord { bytes: record.bytes(), fingerprint: record.fingerprint, at: now });
    }

    /// Returns whether Kafka has just refused this record or, unless records are compressed, one that is no larger.
    pub(crate) fn has_refused(&self, record: &OutRecord, is_compressed: bool, now: Instant) -> bool {
        let mut recent = self.too_large.iter().filter(|refused| now - refused.at < REFUSED_TTL);
        recent.any(|it| record.bytes() >= it.bytes && (!is_compressed || record.fingerprint == it.fingerprint))
    }

    /// Returns the age of the oldest timestamp that may be sent, if there is a limit.
    pub(crate) fn age_ms_max(&self, now: Instant) -> Option<i64> {
        let described = self.rules.and_then(|rules| rules.age_ms_max).map(|ms| ms - (ms / 10).min(AGE_MARGIN_MS_MAX));
        let learned = self.too_old.filter(|(_, at)| now - *at < TOO_OLD_TTL).map(|(ms, _)| ms);
        described.into_iter().chain(learned).min()
    }

    /// Notes that Kafka refused a timestamp of this age. Returns false if its age cannot be the reason.
    pub(crate) fn refused_age(&mut self, age_ms: i64, now: Instant) -> bool {
        let is_old = match self.rules {
            // The clocks need not agree exactly.
            Some(rules) => rules.age_ms_max.is_some_and(|ms| age_ms > ms / 2),
            None => age_ms > AGE_MARGIN_MS_MAX,
        };
        if is_old && self.age_ms_max(now).is_none_or(|ms| age_ms <= ms + AGE_MARGIN_MS_MAX) {
            // The true limit is lower. Approaching it in steps of a tenth takes few refusals.
            self.too_old = Some((age_ms - age_ms / 10, now));
        }
        is_old
    }
}
