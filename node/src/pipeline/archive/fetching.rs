//! Asks the archive for the messages of one period: by time, from a cursor, or by the numbers that the topic lacks.

use std::{sync::Arc, time::Duration};

use twinfeed_dedup::SequenceFields;
use twinfeed_kafka::kafka::{ScanRange, ScannedRecord};
use twinfeed_model::frame::Frame;
use twinfeed_websocket::{Archive, ArchiveQuery, RequestError};
use twinfeed_writer::BackfillRange;

use super::{
    Period, Topics,
    numbers::{Channel, TopicNumbers},
};

/// How often a request is tried during an outage of the archive, before what has been fetched so far is written.
const ATTEMPTS: u32 = 5;
/// The numbers of offsets before a period that are searched for the last cursor, in turn.
const CURSOR_LOOK_BACKS: [i64; 3] = [256, 16_384, 1_000_000];
/// The number of offsets before a period that are searched for the last number of each channel.
const NUMBERS_LOOK_BACK: i64 = 100_000;
/// Archives typically return a thousand messages at once.
const NUMBERS_PER_REQUEST: u64 = 1_000;

/// The messages that have been fetched for a period.
pub(super) struct Fetched {
    pub(super) frames: Vec<Frame>,
    /// The earliest time at which the feed may have sent one of them.
    pub(super) from_ms: u64,
    /// The first reason why they are not all, and how many requests have failed.
    pub(super) failure: Option<(String, u64)>,
    /// The least time before another attempt is worth making.
    pub(super) retry_after: Duration,
    bytes_left: usize,
}

impl Fetched {
    fn new(archive: &Archive, from_ms: u64) -> Self {
        Self {
            frames: Vec::new(),
            from_ms,
            failure: None,
            retry_after: Duration::ZERO,
            bytes_left: archive.spec().bytes_max,
        }
    }

    fn add(&mut self, frames: Vec<Frame>) {
        self.bytes_left = self.bytes_left.saturating_sub(frames.iter().map(|frame| frame.payload.len()).sum());
        self.frames.extend(frames);
    }

    /// Notes a failure for one symbol or channel, and returns whether the others can still be asked for.
    fn fail(&mut self, name: &str, error: &RequestError) -> bool {
        let why = if name.is_empty() { error.reason.clone() } else { format!("{name}: {error}") };
        self.failure.get_or_insert((why, 0)).1 += 1;
        self.retry_after = self.retry_after.max(error.retry_after.unwrap_or_default());
        !error.concerns_all
    }
}

/// Fetches a period by its times or from its cursor.
pub(super) async fn by_period(
    archive: &Archive,
    symbols: &[String],
    topics: &Topics,
    period: &Period,
) -> Result<Fetched, String> {
    let spec = archive.spec();
    let cursor = if spec.uses_cursor { Some(cursor_before(topics, period).await?) } else { None };
    let from_ms = cursor.as_ref().map_or(*period.start(), |(received_ms, _)| *received_ms.min(period.start()));
    let mut fetched = Fetched::new(archive, from_ms);
    let symbols: Vec<Option<&str>> =
        if spec.is_per_symbol { symbols.iter().map(|it| Some(it.as_str())).collect() } else { vec![None] };
    for symbol in symbols {
        let cursor = cursor.as_ref().map(|(_, cursor)| cursor.as_str());
        let query = ArchiveQuery::period(*period.start(), *period.end(), symbol, cursor);
        match archive.fetch(&query, ATTEMPTS, fetched.bytes_left).await {
            Ok(frames) => fetched.add(frames),
            Err(error) if fetched.fail(symbol.unwrap_or_default(), &error) => {}
            Err(_) => break,
        }
    }
    Ok(fetched)
}

/// Returns the receive time and the cursor of the last record before the period. A gap begins at the last answered ping, so
/// a young stream may have none. Its first record serves instead, if that was written before any gap.
async fn cursor_before(topics: &Topics, period: &Period) -> Result<(u64, String), String> {
    #[derive(Default)]
    struct Found {
        before: Option<(u64, String)>,
        /// The cursor is `None` if the record may follow a gap.
        first: Option<(u64, Option<String>)>,
    }
    let start_ms = *period.start();
    let note = move |found: &mut Found, record: ScannedRecord<'_>| {
        let Some(cursor) = record.cursor else { return };
        let at_ms = record.received_ms;
        if at_ms < start_ms && found.before.as_ref().is_none_or(|(known_ms, _)| *known_ms <= at_ms) {
            found.before = Some((at_ms, cursor.to_owned()));
        }
        if found.first.as_ref().is_none_or(|(known_ms, _)| at_ms < *known_ms) {
            found.first = Some((at_ms, (!record.may_follow_gap).then(|| cursor.to_owned())));
        }
    };
    let mut first = None;
    for look_back in CURSOR_LOOK_BACKS {
        let range = ScanRange { from_ms: start_ms, look_back, until_ms: *period.end() };
        let found = topics.scan(range, Found::default(), note).await?;
        if let Some(before) = found.before {
            return Ok(before);
        }
        first = found.first.and_then(|(at_ms, cursor)| Some((at_ms, cursor?)));
    }
    first.ok_or_else(|| "no record before the gap has a cursor".to_owned())
}

/// Fetches the sequence numbers of a period that the topic lacks. `may_lack_end` says that the last messages of a channel
/// may be missing too, which no later number shows if the channel has been quiet since.
pub(super) async fn by_numbers(
    archive: &Archive,
    fields: &Arc<SequenceFields>,
    topics: &Topics,
    period: &Period,
    may_lack_end: bool,
) -> Result<Fetched, String> {
    let range = ScanRange { from_ms: *period.start(), look_back: NUMBERS_LOOK_BACK, until_ms: u64::MAX };
    let numbers = topics.scan(range, TopicNumbers::new(Arc::clone(fields), period.clone()), TopicNumbers::note).await?;
    let mut fetched = Fetched::new(archive, *period.start());
    for (id, mut channel) in numbers.into_channels()? {
        let result = fetch_channel(archive, fields, (id, &mut channel), may_lack_end, &mut fetched).await;
        if result.is_err_and(|error| !fetched.fail(&channel.name, &error)) {
            break;
        }
    }
    Ok(fetched)
}

async fn fetch_channel(
    archive: &Archive,
    fields: &SequenceFields,
    (id, channel): (u128, &mut Channel),
    may_lack_end: bool,
    fetched: &mut Fetched,
) -> Result<(), RequestError> {
    let Some((mut low, after)) = channel.bounds() else { return Ok(()) };
    if after.is_some_and(|after| after < low) {
        return Err(RequestError::new(
            "the numbers have started again, so it is not known which are missing".to_owned(),
        ));
    }
    let required = after.unwrap_or_else(|| channel.highest());
    let high = if after.is_none() && may_lack_end { u64::MAX } else { required };
    let mut lacking = None;
    while let Some((from, hole_end)) = channel.first_hole(low, high) {
        let to = hole_end.min(from.saturating_add(NUMBERS_PER_REQUEST - 1));
        let query = ArchiveQuery::numbers(&BackfillRange { channel: Arc::clone(&channel.name), from, to });
        let mut frames = archive.fetch(&query, ATTEMPTS, fetched.bytes_left).await?;
        let mut ranges = Vec::new();
        frames.retain(|frame| {
            let range = fields.range(&frame.payload).filter(|range| range.channel == id);
            let range = range.filter(|range| channel.first_hole(range.from.max(low), range.to.min(high)).is_some());
            ranges.extend(range);
            range.is_some()
        });
        ranges.iter().for_each(|range| channel.add(range.from, range.to));
        fetched.add(frames);
        if ranges.is_empty() && from > required {
            break;
        }
        if ranges.is_empty() {
            lacking.get_or_insert((from, hole_end));
            low = hole_end.saturating_add(1);
        }
    }
    lacking.map_or(Ok(()), |(from, to)| Err(RequestError::new(format!("the archive lacks the numbers {from} to {to}"))))
}
