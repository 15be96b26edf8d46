//! One page of the stream list. Searching and sorting happen on the node, because ten thousand streams are too many to
//! send to a browser every second, or to display. Pure.

use std::{cmp::Ordering, collections::BTreeSet};

use serde::{Deserialize, Serialize};
use twinfeed_cluster::{
    access::Principal,
    health::{ClusterSnapshot, Condition, ConnectorState, cluster_problems},
};
use twinfeed_model::symbol_keys::SYMBOLS;
use twinfeed_writer::report::HistoryStatus;

use super::responses::{PageHeader, Stream};

const PAGE_ROWS: usize = 50;
const GAP_ROWS: usize = 5;
/// The severity of a stream that runs without a problem.
const SOUND: u8 = 5;

/// The requested filter, order and page.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct StreamsQuery {
    /// Part of the name or topic, or the full name of an assigned node. Case-insensitive.
    search: String,
    show: Show,
    sort: Sort,
    /// Reverses the order.
    reverse: bool,
    /// Zero-based.
    page: usize,
    /// Whether file and database connectors are listed in `tasks` instead of `streams`.
    tasks_apart: bool,
    task_page: usize,
    /// Whether the connectors of markets are summed up in `markets`, unless there is a search or a filter.
    markets_apart: bool,
    /// The market whose connectors are listed too.
    market: String,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Show {
    #[default]
    All,
    /// Streams that have a problem message.
    Trouble,
    Running,
    Paused,
    Stopped,
}

/// The sort key. Numeric keys sort in descending order.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Sort {
    /// The worst first.
    #[default]
    State,
    Name,
    Rate,
    Copies,
    Skew,
    Waiting,
    Silence,
}

/// The data of the overview page.
#[derive(Debug, Serialize)]
pub(super) struct Overview {
    head: PageHeader,
    /// Problems of the cluster itself.
    problems: Vec<String>,
    totals: Totals,
    streams: Vec<Stream>,
    /// The number of matching streams on all pages.
    found: usize,
    page: usize,
    pages: usize,
    tasks: Page,
    markets: Vec<Market>,
    /// The streams with the oldest open gaps.
    gaps: Vec<OpenGaps>,
}

#[derive(Debug, Serialize)]
struct OpenGaps {
    name: String,
    count: u64,
    oldest_ms: u64,
    is_filling: bool,
}

/// The connectors of a market, as one row.
#[derive(Debug, Serialize)]
struct Market {
    name: String,
    symbols: usize,
    missing_books: u64,
    totals: Totals,
    worst: Stream,
    /// The number of connectors that have the state of the worst one.
    alike: usize,
    members: Vec<Stream>,
}

impl Market {
    /// Removes the connectors of the first market among `streams`, and sums them up.
    fn take(streams: &mut Vec<StreamRow<'_>>, expanded: &str) -> Option<Self> {
        let name = streams.iter().find_map(|row| row.condition.connector.market())?.to_owned();
        let rows: Vec<_> = streams.extract_if(.., |row| row.condition.connector.market() == Some(&name)).collect();
        // A paused connector sorts after the running ones, but a market that has one is not whole.
        let worst = rows.iter().min_by_key(|row| (row.severity() == SOUND, row.severity()))?;
        let lists = rows.iter().filter_map(|row| row.condition.connector.config.get(SYMBOLS));
        Some(Self {
            symbols: lists.flat_map(|list| list.split(',')).collect::<BTreeSet<_>>().len(),
            missing_books: rows.iter().filter_map(StreamRow::history).map(|history| history.books.missing).sum(),
            totals: totals(&rows),
            worst: Stream::of(&worst.condition),
            alike: rows.iter().filter(|row| row.condition.state == worst.condition.state).count(),
            members: if name == expanded { Page::of(&rows, 0).rows } else { Vec::new() },
            name,
        })
    }
}

/// One page of a list.
#[derive(Debug, Serialize)]
struct Page {
    rows: Vec<Stream>,
    found: usize,
    page: usize,
    pages: usize,
}

impl Page {
    fn of(all: &[StreamRow<'_>], wanted: usize) -> Self {
        let pages = all.len().div_ceil(PAGE_ROWS).max(1);
        let page = wanted.min(pages - 1);
        let rows = all.iter().skip(page * PAGE_ROWS).take(PAGE_ROWS).map(|row| Stream::of(&row.condition)).collect();
        Self { rows, found: all.len(), page, pages }
    }
}

/// Totals over all streams that the caller may see.
#[derive(Debug, Default, Serialize)]
struct Totals {
    streams: usize,
    /// Those of them that are file or database connectors.
    tasks: usize,
    troubled: usize,
    open_gaps: u64,
    rate: f64,
    waiting: u64,
}

/// A stream with the data needed to filter and sort it.
struct StreamRow<'a> {
    condition: Condition<'a>,
    /// It has a problem message.
    is_troubled: bool,
}

impl StreamRow<'_> {
    fn history(&self) -> Option<&HistoryStatus> {
        Some(self.condition.owner()?.tally.history())
    }

    /// Returns the gaps that an archive can still fill. Nobody can act on the others, so the banner leaves them out.
    fn open_gaps(&self) -> Option<OpenGaps> {
        let history = self.history()?;
        Some(OpenGaps {
            oldest_ms: history.oldest_fillable_ms.or(history.oldest_gap_ms)?,
            name: self.condition.connector.name.clone(),
            count: Some(history.fillable_gaps.saturating_sub(history.delisted_gaps)).filter(|count| *count > 0)?,
            is_filling: history.fill.as_ref().is_some_and(|fill| !fill.is_stuck),
        })
    }

    fn severity(&self) -> u8 {
        match self.condition.state {
            _ if self.condition.not_recording_since_ms().is_some() => 0,
            ConnectorState::Failed => 0,
            ConnectorState::Unassigned | ConnectorState::Unknown => 1,
            ConnectorState::Starting => 2,
            ConnectorState::Running if self.condition.at_risk => 3,
            ConnectorState::Running if self.is_troubled => 4,
            ConnectorState::Running => SOUND,
            ConnectorState::Paused => 6,
            ConnectorState::Stopped => 7,
        }
    }

    /// Returns the numeric sort key from the owner's report, or 0 if there is no report.
    fn number(&self, sort: Sort) -> f64 {
        let rate = self.condition.throughput().1;
        let Some(owner) = self.condition.owner() else { return if matches!(sort, Sort::Rate) { rate } else { 0.0 } };
        match sort {
            Sort::State | Sort::Name => 0.0,
            Sort::Rate => rate,
            Sort::Copies => owner.frames_deduplicated as f64 / owner.frames_received.max(1) as f64,
            Sort::Skew => owner.lines.skew_ms as f64,
            Sort::Waiting => owner.unacked_records as f64,
            // Negated: an older last message means a longer silence.
            Sort::Silence => -(self.last_message_ms() as f64),
        }
    }

    fn last_message_ms(&self) -> u64 {
        let reports = [self.condition.owner(), self.condition.standby()].into_iter().flatten();
        reports.map(|report| report.subscription.last_message_ms).max().unwrap_or(0)
    }

    fn matches(&self, snapshot: &ClusterSnapshot, query: &StreamsQuery, search: &str) -> bool {
        let is_shown = match query.show {
            Show::All => true,
            Show::Trouble => self.is_troubled,
            Show::Running => self.condition.state == ConnectorState::Running,
            Show::Paused => self.condition.state == ConnectorState::Paused,
            Show::Stopped => self.condition.state == ConnectorState::Stopped,
        };
        let has = |text: &str| text.to_lowercase().contains(search);
        is_shown
            && (search.is_empty()
                || has(&self.condition.connector.name)
                || has(&self.condition.topic())
                || self
                    .condition
                    .nodes()
                    .into_iter()
                    .chain(self.condition.tasks.iter().map(|task| task.node))
                    .flatten()
                    .any(|id| snapshot.node_name(id).to_lowercase() == search))
    }

    fn order(&self, other: &Self, sort: Sort) -> Ordering {
        match sort {
            Sort::State => self.severity().cmp(&other.severity()),
            Sort::Name => Ordering::Equal,
            _ => other.number(sort).total_cmp(&self.number(sort)),
        }
    }
}

impl Overview {
    pub(super) fn of(snapshot: &ClusterSnapshot, head: PageHeader, caller: &Principal, query: &StreamsQuery) -> Self {
        let reached = Condition::all(snapshot).filter(|condition| caller.can_access(&condition.connector.name));
        let is_troubled = |it: &Condition<'_>| !it.message().is_empty() || it.feed_warning().is_some();
        // Connectors come in name order, which the stable sort keeps for ties.
        let mut streams: Vec<StreamRow<'_>> =
            reached.map(|condition| StreamRow { is_troubled: is_troubled(&condition), condition }).collect();
        let totals = totals(&streams);
        let mut gaps: Vec<OpenGaps> = streams.iter().filter_map(StreamRow::open_gaps).collect();
        gaps.sort_by_key(|it| it.oldest_ms);
        gaps.truncate(GAP_ROWS);
        let search = query.search.trim().to_lowercase();
        streams.retain(|stream| stream.matches(snapshot, query, &search));
        streams.sort_by(|a, b| a.order(b, query.sort));
        if query.reverse {
            streams.reverse();
        }
        let markets_max =
            if query.markets_apart && search.is_empty() && query.show == Show::All { PAGE_ROWS } else { 0 };
        let markets = std::iter::from_fn(|| Market::take(&mut streams, &query.market)).take(markets_max).collect();
        let (tasks, streams): (Vec<_>, Vec<_>) =
            streams.into_iter().partition(|row| query.tasks_apart && !row.condition.tasks.is_empty());
        let Page { rows: streams, found, page, pages } = Page::of(&streams, query.page);
        let tasks = Page::of(&tasks, query.task_page);
        Self { head, problems: cluster_problems(snapshot), totals, streams, found, page, pages, tasks, markets, gaps }
    }
}

fn totals(streams: &[StreamRow<'_>]) -> Totals {
    let mut totals = Totals { streams: streams.len(), ..Totals::default() };
    for stream in streams {
        totals.tasks += usize::from(!stream.condition.tasks.is_empty());
        totals.troubled += usize::from(stream.is_troubled);
        totals.open_gaps += stream.open_gaps().map_or(0, |gaps| gaps.count);
        totals.rate += stream.condition.throughput().1;
        totals.waiting += stream.condition.owner().map_or(0, |owner| owner.unacked_records);
    }
    totals
}
