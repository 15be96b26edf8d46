//! Gathers what Kafka says about the streams' completeness. Everything here blocks.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use tokio::runtime::Handle;
use twinfeed_kafka::{
    checkpoints,
    verdict::{Question, Scope, StreamEvidence, judge},
};
use twinfeed_runtime::clock::wall_ms;
use twinfeed_writer::history::{Intervals, TopicOffsets};

use super::{
    Args,
    catalog::CheckpointTopics,
    ranges::{self, Ranges},
    stream::Stream,
    topics::{Offsets, Topics},
};

const SEARCH_MAX: Duration = Duration::from_secs(600);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Evidence {
    pub(super) scope: Scope,
    pub(super) streams: Vec<Stream>,
    /// For each of those. It reaches until now, because a later gap's fill may concern the period.
    pub(super) of_streams: Vec<StreamEvidence>,
}

impl Evidence {
    /// Returns the evidence of the streams that have existed in a shorter period.
    pub(super) fn within(&self, period: &Range<u64>, args: &Args) -> Option<Self> {
        let scope = self.scope.clone().within(period, &args.symbols).ok()?;
        let of = |id: u64| self.of_streams.iter().find(|it| it.stream.id == id).cloned();
        let of_streams = scope.streams.iter().map(|it| of(it.id)).collect::<Option<_>>()?;
        Some(Self {
            streams: scope.streams.iter().map(|it| Stream::new(it.clone(), args)).collect(),
            scope,
            of_streams,
        })
    }

    /// Returns the offsets before `ends` at which each stream may have written rows of a period late.
    pub(super) fn late(&self, period: &Range<u64>, args: &Args, ends: &Offsets, now_ms: u64) -> Vec<Ranges> {
        let trusts_times = |it: &StreamEvidence| {
            let is_alike = it.stream.revisions.iter().all(|own| own.time_fields == it.stream.latest.time_fields);
            is_alike && args.time_field.is_none()
        };
        self.of_streams.iter().map(|it| ranges::late(it, period, trusts_times(it), ends, now_ms)).collect()
    }
}

/// Examines the streams from `since_ms` on. It waits for a while if the end of the period is too recent to be known.
pub(super) fn gather(
    args: &Args,
    topics: &Topics,
    checkpoint_topics: &mut CheckpointTopics,
    since_ms: u64,
    question: &Question,
) -> Result<Evidence> {
    let (began, period) = (Instant::now(), &question.window);
    loop {
        checkpoint_topics.update(topics, args.cluster.as_deref(), |_, _, _| {})?;
        let (scope, streams) = checkpoint_topics.select(args, period)?;
        let (catalog, window) = (&checkpoint_topics.catalog, (since_ms..u64::MAX, period.start));
        let deadline = Instant::now() + SEARCH_MAX;
        let examining = checkpoints::examine(&topics.options, catalog, &scope.streams, window, |_| false, deadline);
        let examined = Handle::current().block_on(topics.stop.run_until_cancelled(examining));
        topics.check_stop()?;
        let of_streams =
            examined.context("no result")?.with_context(|| format!("cannot examine {}", args.names.join(", ")))?;
        let verdict = judge(&scope, &of_streams, &Question { now_ms: wall_ms(), ..question.clone() });
        let mut kinds = args.kinds.iter().filter_map(|kind| verdict.kinds.get(kind));
        let is_pending =
            if args.kinds.is_empty() { verdict.overall.is_pending() } else { kinds.any(|it| it.is_pending()) };
        if !is_pending || period.end > question.now_ms || began.elapsed() >= args.wait {
            return Ok(Evidence { scope, streams, of_streams });
        }
        topics.sleep(RETRY_PAUSE)?;
    }
}

/// Returns the furthest that the clock of a stream's owner is known to have been behind.
pub(super) fn clock_behind_ms(evidence: &StreamEvidence) -> i64 {
    let checkpoints = evidence.coverage.history.checkpoints.values();
    checkpoints.filter_map(|it| it.clock_behind_ms_max).max().unwrap_or(0).cast_signed()
}

/// Returns the time for which the checkpoints say how far the venue's clock was ahead of the owner's. The rows are worse evidence
/// of that, because a standby dates its rows by its own clock.
pub(super) fn compared_with_venue(evidence: &StreamEvidence) -> Intervals {
    let checkpoints = evidence.coverage.history.checkpoints.values().filter(|it| it.revision.is_some());
    checkpoints.filter_map(|it| Some(it.complete.iter().next()?.start..it.through_ms?)).collect()
}

/// Returns why a stream's topics, which end at `ends`, may have lost records of the period other than by retention.
pub(super) fn loss(topics: &Topics, evidence: &StreamEvidence, period: &Range<u64>, ends: &Offsets) -> Option<String> {
    if topics.options.is_any_compacted(evidence.topics.iter().map(String::as_str)) {
        return Some("its topic is compacted, which removes records".to_owned());
    }
    replaced_topic(evidence, period, ends).map(|topic| format!("topic {topic} has been deleted or truncated"))
}

/// Returns a topic whose offsets have gone back since a checkpoint of the period.
fn replaced_topic<'a>(evidence: &'a StreamEvidence, period: &Range<u64>, ends: &Offsets) -> Option<&'a str> {
    let written = || evidence.coverage.history.checkpoints.values().filter(|it| it.part > 0);
    written().filter(|it| it.records > 0 && it.at_ms >= period.start).find_map(|checkpoint| {
        let is_lost = |topic: &String, partition: &i32, end: &i64| {
            let is_lower =
                |offsets: &TopicOffsets| offsets.get(topic).and_then(|it| it.get(partition)).is_some_and(|it| it < end);
            let is_written = checkpoint.start_offsets.get(topic).and_then(|it| it.get(partition)) != Some(end);
            let has_shrunk = written().any(|later| later.epoch > checkpoint.epoch && is_lower(&later.start_offsets));
            is_written && (has_shrunk || ends.get(&(topic.clone(), *partition)) < Some(end))
        };
        let mut own = checkpoint.end_offsets.iter().filter(|(topic, _)| evidence.topics.contains(*topic));
        Some(own.find(|(topic, ends)| ends.iter().any(|(partition, end)| is_lost(topic, partition, end)))?.0.as_str())
    })
}
