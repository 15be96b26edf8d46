//! Gathers what Kafka says about a stream's completeness, and finds the reasons why an export may lack messages.

use std::{
    collections::BTreeSet,
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::{runtime::Handle, task::spawn_blocking};
use twinfeed_kafka::{
    checkpoints::{self, Coverage, CoverageRequest, CoverageRow, UnknownReason},
    coverage::PeriodState,
    kafka::{Options, StreamLocation},
};
use twinfeed_model::ids::ClusterId;
use twinfeed_runtime::clock::wall_ms;
use twinfeed_writer::history::{Checkpoint, TopicOffsets};

use super::{
    Args,
    gaps::{concerns, is_gap},
    row::Time,
    stream::Stream,
    topics::{Offsets, Topics},
};

const SEARCH_MAX: Duration = Duration::from_secs(600);
const SEARCHES_AT_ONCE: usize = 4;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Evidence {
    pub(super) topics: BTreeSet<String>,
    /// The gaps until now, also those after the period.
    pub(super) gaps: Vec<CoverageRow>,
    coverage: Coverage,
    checkpoints: Vec<Checkpoint>,
    is_compacted: bool,
}

/// Runs a step for each stream, and ends at a signal.
fn for_each<T>(
    topics: &Topics,
    streams: &[Stream],
    step: impl AsyncFn(&Stream, Options) -> Result<T>,
) -> Result<Vec<T>> {
    let options =
        |stream: &Stream| Options { cluster: ClusterId(stream.latest.cluster.clone()), ..topics.options.clone() };
    let all = stream::iter(streams).map(|it| step(it, options(it))).buffered(SEARCHES_AT_ONCE).try_collect();
    let results = Handle::current().block_on(topics.stop.run_until_cancelled(all));
    topics.check_stop()?;
    results.context("no result")?
}

/// Returns the topics that can have the streams' messages from this time on.
pub(super) fn topics_since(topics: &Topics, streams: &[Stream], from_ms: u64) -> Result<BTreeSet<String>> {
    let names = for_each(topics, streams, async |stream, options| {
        Ok(stream.topics_since(from_ms, checkpoints::read(&options, stream.id).await?.checkpoints.values()))
    })?;
    Ok(names.into_iter().flatten().collect())
}

/// Examines the streams from `since_ms` on. It waits for a while if the end of the period is too recent to be known.
pub(super) fn gather(
    topics: &Topics,
    streams: &[Stream],
    since_ms: u64,
    period: &Range<u64>,
    wait: Duration,
) -> Result<Vec<Evidence>> {
    let (began, has_ended) = (Instant::now(), period.end <= wall_ms());
    for_each(topics, streams, async |stream, options| {
        loop {
            let evidence = Evidence::of(stream, options.clone(), since_ms, period.start).await;
            let evidence = evidence.with_context(|| format!("cannot examine {}", stream.latest.connector))?;
            let is_pending = evidence.within(period).any(|it| it.unknown == Some(UnknownReason::NotRecordedYet));
            if !is_pending || !has_ended || stream.end_ms.is_some() || began.elapsed() >= wait {
                return Ok(evidence);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    })
}

impl Evidence {
    async fn of(stream: &Stream, options: Options, since_ms: u64, from_ms: u64) -> Result<Self> {
        let checkpoints: Vec<Checkpoint> =
            checkpoints::read(&options, stream.id).await?.checkpoints.into_values().collect();
        let topics = stream.topics_since(from_ms, &checkpoints);
        let location = StreamLocation::described(&stream.latest, stream.id, &Vec::from_iter(topics.clone()));
        let now_ms = wall_ms();
        let request = CoverageRequest {
            location: Arc::new(location.context("its description names no topic")?),
            window: since_ms.max(1)..now_ms,
            now_ms,
            created_at_ms: stream.latest.created_ms,
            is_halted: stream.end_ms.is_some(),
            has_gap_topic: stream.latest.gap_topic.is_some(),
        };
        let coverage = checkpoints::coverage(options.clone(), request, Instant::now() + SEARCH_MAX).await?;
        let names = topics.clone();
        let is_compacted = spawn_blocking(move || options.is_any_compacted(names.iter().map(String::as_str))).await?;
        let gaps = coverage.rows.iter().filter(|it| is_gap(it)).cloned().collect();
        Ok(Self { topics, gaps, coverage, checkpoints, is_compacted })
    }

    pub(super) fn within(&self, period: &Range<u64>) -> impl Iterator<Item = &CoverageRow> {
        self.coverage.rows.iter().filter(|it| it.from_ms < period.end && period.start < it.to_ms)
    }

    /// Returns why the topics, which end at `ends`, may lack messages of the period. With `is_from_start`, the user has asked for
    /// whatever was recorded.
    pub(super) fn problems(
        &self,
        args: &Args,
        period: &Range<u64>,
        is_from_start: bool,
        ends: &Offsets,
    ) -> Vec<String> {
        let of_row = |it: &CoverageRow| {
            let is_wanted = args.symbols.is_empty() || args.symbols.iter().any(|symbol| concerns(it, symbol));
            let what = match (it.state, it.unknown) {
                (PeriodState::Gap { cause, is_filled: false }, _) if is_wanted => {
                    format!("it has a gap ({})", cause.name())
                }
                (_, Some(UnknownReason::NotStarted)) if is_from_start && it.to_ms < period.end => return None,
                (_, Some(UnknownReason::NotStarted)) => "it had not started".to_owned(),
                (PeriodState::Unknown, _) => "nothing shows that it is complete".to_owned(),
                _ => return None,
            };
            Some(format!(
                "{what} from {} to {}",
                Time::ms(it.from_ms.max(period.start)),
                Time::ms(it.to_ms.min(period.end))
            ))
        };
        let mut problems: Vec<String> = self.within(period).filter_map(of_row).collect();
        if self.coverage.retained_ms > period.start {
            problems.push(format!("retention has removed records from before {}", Time::ms(self.coverage.retained_ms)));
        }
        problems.extend(self.is_compacted.then(|| "its topic is compacted, which removes records".to_owned()));
        problems.extend(
            self.replaced_topic(period, ends).map(|topic| format!("topic {topic} has been deleted or truncated")),
        );
        problems
    }

    /// Returns a topic whose offsets have gone back since a checkpoint of the period.
    fn replaced_topic(&self, period: &Range<u64>, ends: &Offsets) -> Option<&str> {
        let written = || self.checkpoints.iter().filter(|it| it.part > 0);
        written().filter(|it| it.records > 0 && it.at_ms >= period.start).find_map(|checkpoint| {
            let is_lost = |topic: &String, partition: &i32, end: &i64| {
                let is_lower = |offsets: &TopicOffsets| {
                    offsets.get(topic).and_then(|it| it.get(partition)).is_some_and(|it| it < end)
                };
                let is_written = checkpoint.start_offsets.get(topic).and_then(|it| it.get(partition)) != Some(end);
                let has_shrunk =
                    written().any(|later| later.epoch > checkpoint.epoch && is_lower(&later.start_offsets));
                is_written && (has_shrunk || ends.get(&(topic.clone(), *partition)) < Some(end))
            };
            let mut own = checkpoint.end_offsets.iter().filter(|(topic, _)| self.topics.contains(*topic));
            Some(
                own.find(|(topic, ends)| ends.iter().any(|(partition, end)| is_lost(topic, partition, end)))?
                    .0
                    .as_str(),
            )
        })
    }
}
