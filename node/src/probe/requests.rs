//! Sends the few HTTP requests with which a probe checks a venue's books and its archive. They keep to the host's budget.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use tokio::time::{sleep, timeout};
use twinfeed_dedup::{FrameKind, MessageIdentity};
use twinfeed_model::{frame::Frame, spec::ConnectorSettings};
use twinfeed_runtime::clock::wall_ms;
use twinfeed_websocket::{DialOptions, Provider, Subscription};
use twinfeed_writer::fill::{ArchiveRange, ArchiveRequest, Window};

use super::observation::Observation;

const BOOKS_MAX: usize = 3;
const COMPARED_MAX: usize = 5;
/// An archive may be a moment late, so it is asked this often.
const ATTEMPTS: usize = 3;
const ATTEMPT_PAUSE: Duration = Duration::from_secs(2);
/// This includes the wait for the host's budget.
const REQUEST_MAX: Duration = Duration::from_secs(10);
const NO_ANSWER: &str = "there was no answer in time";

/// The answer to a request for a book.
pub(super) struct Book {
    pub(super) symbol: String,
    /// The number of its last update, and the Unix time at which it arrived.
    pub(super) result: Result<(u64, u64), String>,
}

/// Some live messages of one symbol, and what the archive has answered for them.
pub(super) struct ArchiveSample {
    pub(super) live: Vec<Bytes>,
    pub(super) result: Result<Vec<Bytes>, String>,
}

fn provider(settings: &ConnectorSettings, dial: &DialOptions) -> Provider {
    Provider::new(Subscription::new(settings.spec.feed.clone(), false, dial.clone()), &settings.options)
}

/// Fetches the books of the first symbols, once the connections have had time to subscribe.
pub(super) async fn books(settings: &ConnectorSettings, dial: &DialOptions, after: Duration) -> Vec<Book> {
    let (Some(spec), provider) = (&settings.options.books, provider(settings, dial)) else { return Vec::new() };
    sleep(after).await;
    let fetch = async |symbol: &String| {
        let fetching = async {
            provider.book_turn(spec, true).await?;
            provider.book(spec, symbol).await
        };
        let result = timeout(REQUEST_MAX, fetching).await.map_err(|_| NO_ANSWER.to_owned());
        let result = result.and_then(|result| result.map(|(number, _)| (number, wall_ms())).map_err(|it| it.reason));
        Book { symbol: symbol.clone(), result }
    };
    futures_util::future::join_all(settings.options.symbols.names.iter().take(BOOKS_MAX).map(fetch)).await
}

/// Returns the first messages of the busiest symbol that the archive should have, and the request for them. Pure.
fn sample<'a>(settings: &ConnectorSettings, seen: &'a Observation) -> Option<(Vec<&'a Frame>, ArchiveRequest)> {
    let (spec, symbols) = (settings.options.archive.as_ref()?, &settings.options.symbols);
    let fields = if let MessageIdentity::Numbered(fields) = &settings.spec.identity { Some(fields) } else { None };
    let range = |frame: &Frame| fields?.range(&frame.payload);
    let mut by_symbol: BTreeMap<String, Vec<&Frame>> = BTreeMap::new();
    for frame in seen.frames().filter(|frame| spec.archived.as_ref().is_none_or(|it| it.is(&frame.payload))) {
        let symbol = symbols.field.as_ref().and_then(|field| field.text(&frame.payload));
        if range(frame).is_some() || !spec.is_by_number {
            by_symbol.entry(symbol.unwrap_or_default().into_owned()).or_default().push(frame);
        }
    }
    let (symbol, mut frames) = by_symbol.into_iter().max_by_key(|(_, frames)| frames.len())?;
    frames.truncate(COMPARED_MAX);
    let (first, last) = (*frames.first()?, *frames.last()?);
    let range = if spec.is_by_number {
        ArchiveRange::Numbers(range(first)?.from, range(last)?.to)
    } else {
        let [from_ms, to_ms] = [first, last].map(|frame| frame.received_at_ns / 1_000_000);
        let [cursor, to_cursor] = [first, last].map(|frame| {
            Some(settings.spec.feed.rules.cursor.as_ref().or(spec.cursor.as_ref())?.of(&frame.payload)?.into_owned())
        });
        let from_ms = from_ms.saturating_sub(spec.margin_ms);
        ArchiveRange::Window(Window { from_ms, to_ms: to_ms + spec.margin_ms, cursor, to_cursor })
    };
    Some((frames, ArchiveRequest { symbol: symbol.into(), range, page: None }))
}

/// Asks the archive for some of the messages that a connection has delivered. Returns `None` if there are none.
pub(super) async fn archive(
    settings: &ConnectorSettings,
    dial: &DialOptions,
    seen: &Observation,
) -> Option<ArchiveSample> {
    let (spec, (frames, request)) = (settings.options.archive.as_ref()?, sample(settings, seen)?);
    let (provider, live) = (provider(settings, dial), Vec::from_iter(frames.iter().map(|it| it.payload.clone())));
    let fingerprint = |message: &Bytes| settings.spec.identity.of(FrameKind::Text, message);
    let mut result = Ok(Vec::new());
    for attempt in 0..ATTEMPTS {
        sleep(ATTEMPT_PAUSE * u32::from(attempt > 0)).await;
        let page = timeout(REQUEST_MAX, provider.page(spec, &request)).await.map_err(|_| NO_ANSWER.to_owned());
        let page = page.and_then(|page| page.map_err(|error| error.reason));
        result = page.map(|page| Vec::from_iter(page.items.into_iter().filter_map(|item| item.message)));
        let has_all =
            |items: &Vec<Bytes>| live.iter().all(|it| items.iter().any(|item| fingerprint(item) == fingerprint(it)));
        if result.as_ref().map_or(true, has_all) {
            break;
        }
    }
    Some(ArchiveSample { live, result })
}
