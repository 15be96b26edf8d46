//! A periodic summary of the node's streams in the log, for operators without metrics. Its size is bounded: one line for
//! all streams, and one each for a few of them, those with problems first.

pub use crate::deprecated::telemetry_summary::*;
use std::{
    collections::HashMap,
    fmt::{Display, Formatter},
    sync::Arc,
    time::Duration,
};

use tokio::time::MissedTickBehavior;
use twinfeed_writer::{
    Epoch,
    report::{Role, WriterReport},
};

use super::{facts::Risks, metrics::Metrics};

/// Maximum number of streams that get their own line.
const STREAMS_MAX: usize = 10;
/// A longer wait for Kafka is a stall: a commit normally takes milliseconds.
const STALLED_MS_MAX: u64 = 2_000;

/// A stream's problem, ordered from the most severe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum StreamProblem {
    Failed,
    Drops,
    Disconnected,
    Stalled,
    AtRisk,
    Reconnected,
    None,
}

impl Display for StreamProblem {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Failed => "failed",
            Self::Drops => "messages were dropped",
            Self::Disconnected => "not connected",
            Self::Stalled => "waiting for Kafka",
            Self::AtRisk => "a fault would lose messages",
            Self::Reconnected => "reconnected",
            Self::None => "healthy",
        })
    }
}

/// Counts of one stream, or of all.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Counts {
    received: u64,
    written: u64,
    dropped: u64,
    reconnects: u64,
}

impl Counts {
    fn of(report: &WriterReport) -> Self {
        let counters = &report.tally;
        Self {
            received: counters.received,
            written: report.records_committed,
            dropped: counters.dropped.iter().sum(),
            reconnects: counters.reconnects.iter().sum(),
        }
    }

    fn since(self, before: Self) -> Self {
        Self {
            received: self.received.saturating_sub(before.received),
            written: self.written.saturating_sub(before.written),
            dropped: self.dropped.saturating_sub(before.dropped),
            reconnects: self.reconnects.saturating_sub(before.reconnects),
        }
    }

    fn add(&mut self, other: Self) {
        self.received += other.received;
        self.written += other.written;
        self.dropped += other.dropped;
        self.reconnects += other.reconnects;
    }
}

/// One stream's activity since the last summary.
#[derive(Debug)]
struct StreamSummary {
    problem: StreamProblem,
    counts: Counts,
    report: Arc<WriterReport>,
}

/// The counts at the last summary, by connector.
#[derive(Debug, Default)]
struct Summary {
    before: HashMap<Arc<str>, (Tenure, Counts)>,
}

/// A stream's role and epoch. Counts restart when either changes.
type Tenure = (Role, Epoch);

impl Summary {
    /// Summarises all streams, the worst first.
    fn summarise(&mut self, streams: Vec<Arc<WriterReport>>, risks: &Risks) -> Vec<StreamSummary> {
        let mut now = HashMap::with_capacity(streams.len());
        let summary = |report: Arc<WriterReport>| {
            let connector = Arc::clone(&report.tally.connector);
            let tenure = (report.role, report.epoch);
            let counts = Counts::of(&report);
            let before = self.before.get(&connector).filter(|(before, _)| *before == tenure);
            let since = before.map_or(counts, |(_, before)| counts.since(*before));
            let is_at_risk = risks.get(&*connector).is_some_and(|risk| risk.at_risk);
            now.insert(connector, (tenure, counts));
            StreamSummary { problem: problem(&report, since, is_at_risk), counts: since, report }
        };
        let mut summaries: Vec<StreamSummary> = streams.into_iter().map(summary).collect();
        self.before = now;
        summaries.sort_by_key(|summary| summary.problem);
        summaries
    }
}

fn problem(report: &WriterReport, since: Counts, is_at_risk: bool) -> StreamProblem {
    let is_owner = report.role == Role::Owner;
    if report.failed.is_some() || report.subscription.gave_up.is_some() {
        StreamProblem::Failed
    } else if since.dropped > 0 {
        StreamProblem::Drops
    } else if !report.subscription.connected {
        StreamProblem::Disconnected
    } else if is_owner && report.stalled_ms > STALLED_MS_MAX {
        StreamProblem::Stalled
    } else if is_at_risk {
        StreamProblem::AtRisk
    } else if since.reconnects > 0 {
        StreamProblem::Reconnected
    } else {
        StreamProblem::None
    }
}

/// Selects the streams that get a line: those with problems and, if there are few streams, all owned ones.
fn selected(summaries: &[StreamSummary]) -> impl Iterator<Item = &StreamSummary> {
    let are_few = summaries.len() <= STREAMS_MAX;
    let is_reported = move |summary: &&StreamSummary| {
        summary.problem != StreamProblem::None || are_few && summary.report.role == Role::Owner
    };
    summaries.iter().filter(is_reported).take(STREAMS_MAX)
}

/// Logs a summary at the interval `every`, until it is dropped.
pub async fn log_periodically(metrics: Metrics, every: Duration) {
    let mut summary = Summary::default();
    let mut tick = tokio::time::interval(every);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // Skip the first tick, which fires immediately.
    tick.tick().await;
    loop {
        tick.tick().await;
        let summaries = summary.summarise(metrics.facts().streams, &metrics.risks());
        selected(&summaries).for_each(log);
        log_all(&summaries);
    }
}

fn log(summary: &StreamSummary) {
    let StreamSummary { problem, counts: Counts { received, written, dropped, reconnects }, report } = summary;
    let connector = &*report.tally.connector;
    let connected = report.subscription.connected;
    let role = if report.role == Role::Owner { "owner" } else { "standby" };
    let waiting = report.unacked_records + report.retained_frames;
    let buffer_percent = 100 * report.tally.held_bytes / report.tally.held_bytes_max.max(1);
    tracing::info!(
        event = "stream.summary",
        connector,
        role,
        connected,
        received,
        written,
        waiting,
        buffer_percent,
        dropped,
        reconnects,
        "{problem}"
    );
}

fn log_all(summaries: &[StreamSummary]) {
    let mut all = Counts::default();
    summaries.iter().for_each(|summary| all.add(summary.counts));
    let Counts { received, written, dropped, reconnects } = all;
    let streams = summaries.len();
    let owned = summaries.iter().filter(|summary| summary.report.role == Role::Owner).count();
    let with_problem = summaries.iter().filter(|summary| summary.problem != StreamProblem::None).count();
    let text = match summaries.first() {
        None => "no WebSocket streams on this node".to_owned(),
        Some(worst) if with_problem > 0 => {
            format!("{with_problem} of {streams} streams have problems; the worst: {}", worst.problem)
        }
        // A standby does not know whether its owner can write.
        Some(_) => "no stream has a problem on this node".to_owned(),
    };
    tracing::info!(
        event = "node.summary",
        streams,
        owned,
        in_trouble = with_problem,
        received,
        written,
        dropped,
        reconnects,
        "{text}"
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Facts, Risk, captured::Captured, logging::Format};

    fn stream(connector: &str, role: Role, change: fn(&mut WriterReport)) -> Arc<WriterReport> {
        let mut report = WriterReport { role, covered: true, ..WriterReport::default() };
        report.tally.connector = connector.into();
        report.subscription.connected = true;
        change(&mut report);
        Arc::new(report)
    }

    fn connectors(summaries: &[StreamSummary]) -> Vec<&str> {
        selected(summaries).map(|summary| &*summary.report.tally.connector).collect()
    }

    #[test]
    fn a_thousand_streams_have_ten_lines_at_most_the_worst_first() {
        let many = |change: fn(&mut WriterReport)| -> Vec<Arc<WriterReport>> {
            (0..1_000).map(|n| stream(&format!("c{n}"), Role::Owner, change)).collect()
        };
        assert!(connectors(&Summary::default().summarise(many(|_| ()), &Risks::new())).is_empty(), "all are healthy");
        let mut streams = many(|report| report.subscription.connected = false);
        streams.push(stream("failed", Role::Owner, |report| report.failed = Some("no topic".to_owned())));
        let summaries = Summary::default().summarise(streams, &Risks::new());
        assert_eq!((connectors(&summaries).len(), connectors(&summaries)[0]), (STREAMS_MAX, "failed"));
    }

    #[test]
    fn with_few_streams_owners_get_a_line_and_standbys_only_with_a_problem() {
        let summaries = Summary::default().summarise(
            vec![
                stream("well", Role::Owner, |_| ()),
                stream("kept", Role::Standby, |_| ()),
                stream("lost", Role::Standby, |report| report.subscription.connected = false),
                stream("alone", Role::Standby, |_| ()),
            ],
            &[("alone".to_owned(), Risk { at_risk: true, idle: false })].into(),
        );
        assert_eq!(connectors(&summaries), ["lost", "alone", "well"]);
    }

    #[test]
    fn counts_are_since_the_last_summary_and_restart_with_a_new_epoch() {
        let received = |change: fn(&mut WriterReport)| vec![stream("trades", Role::Owner, change)];
        let mut summary = Summary::default();
        let mut seen = |streams| summary.summarise(streams, &Risks::new())[0].counts.received;
        assert_eq!(seen(received(|report| report.tally.received = 5)), 5);
        assert_eq!(seen(received(|report| report.tally.received = 12)), 7);
        assert_eq!(seen(received(|report| (report.epoch, report.tally.received) = (Epoch(2), 20))), 20);
    }

    #[test]
    fn a_past_problem_is_not_reported_again() {
        let dropped = || vec![stream("trades", Role::Owner, |report| report.tally.dropped = [1, 0, 0])];
        let mut summary = Summary::default();
        assert_eq!(summary.summarise(dropped(), &Risks::new())[0].problem, StreamProblem::Drops);
        assert_eq!(summary.summarise(dropped(), &Risks::new())[0].problem, StreamProblem::None);
    }

    const EVERY: Duration = Duration::from_secs(30);

    #[tokio::test(start_paused = true)]
    async fn the_summary_is_logged_at_the_configured_interval() {
        let metrics = Metrics::new("n1", "0.0.0");
        metrics.derive_from(|| {
            let well = stream("trades", Role::Owner, |report| report.tally.received = 5);
            Facts { streams: vec![well, stream("quotes", Role::Standby, |_| ())], ..Facts::default() }
        });
        let (log, _here) = Captured::begin("info", Format::Json);
        let over = tokio::time::timeout(2 * EVERY + EVERY / 2, log_periodically(metrics, EVERY)).await;
        assert!(over.is_err(), "it does not end by itself");
        let text = log.text();
        let lines: Vec<serde_json::Value> = text.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
        let events: Vec<_> = lines.iter().filter_map(|line| line["event"].as_str()).collect();
        assert_eq!(events, ["stream.summary", "node.summary", "stream.summary", "node.summary"]);
        assert_eq!((lines[0]["connector"].as_str(), lines[0]["received"].as_u64()), (Some("trades"), Some(5)));
        assert_eq!((lines[1]["streams"].as_u64(), lines[1]["owned"].as_u64()), (Some(2), Some(1)));
        assert_eq!(lines[2]["received"], 0, "since the last summary");
    }
}
