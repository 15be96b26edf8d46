//! The released client of an archive, which follows the pages of a query, paces its requests and repeats them.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::time::{Instant, sleep_until};
use twinfeed_model::{
    archive_keys::BACKFILL_BYTES_MAX,
    frame::{Frame, FrameKind},
    spec::ArchiveSpec,
};
use twinfeed_runtime::clock::wall_ns;
use twinfeed_writer::{
    BackfillRange, Backoff,
    fill::{ArchivePage, ArchiveRange, ArchiveRequest, Window},
};

use super::pages::{Pages, without};
use crate::{RequestError, Subscription, archive::request_page, http_request::RequestContext};

/// The pauses of all requests while the archive is overloaded or cannot be reached, unless it asks for longer ones.
const OUTAGE_BACKOFF: Backoff = Backoff::from_millis(500, 30_000);

/// The delay before a gap that is too large is fetched again. A changed configuration is tried at once.
const TOO_LARGE_RETRY: Duration = Duration::from_secs(24 * 60 * 60);

/// What to ask an archive for.
#[deprecated(note = "the daemon no longer uses it; it keeps working")]
#[derive(Debug, Clone)]
pub struct ArchiveQuery(ArchiveRequest);

impl ArchiveQuery {
    /// Asks for a range of sequence numbers.
    pub fn numbers(range: &BackfillRange) -> Self {
        let symbol = Arc::clone(&range.channel);
        Self(ArchiveRequest { symbol, range: ArchiveRange::Numbers(range.from, range.to), page: None })
    }

    /// Asks for a period in Unix milliseconds, of one symbol or of the whole feed.
    pub fn period(from_ms: u64, to_ms: u64, symbol: Option<&str>, cursor: Option<&str>) -> Self {
        let window = Window { from_ms, to_ms, cursor: cursor.map(str::to_owned), to_cursor: None };
        Self(ArchiveRequest {
            symbol: symbol.unwrap_or_default().into(),
            range: ArchiveRange::Window(window),
            page: None,
        })
    }

    /// Returns the first request of each part of the query. Neighbours share a bound, because an archive may exclude either one.
    fn parts(&self, period_ms_max: Option<u64>) -> impl Iterator<Item = ArchiveRequest> {
        let (from_ms, to_ms) = match &self.0.range {
            ArchiveRange::Window(window) => (window.from_ms, window.to_ms),
            ArchiveRange::Numbers(..) | ArchiveRange::Latest => (0, 0),
        };
        let end_of = move |start_ms: u64| start_ms.saturating_add(period_ms_max.unwrap_or(u64::MAX)).min(to_ms);
        let starts = std::iter::successors(Some(from_ms), move |start_ms| {
            Some(end_of(*start_ms)).filter(|end_ms| *end_ms < to_ms)
        });
        starts.map(move |start_ms| {
            let mut request = self.0.clone();
            if let ArchiveRange::Window(window) = &mut request.range {
                window.from_ms = start_ms;
                window.to_ms = end_of(start_ms);
            }
            request
        })
    }
}

/// A feed's archive. Clones share the limit on requests.
#[deprecated(note = "the daemon no longer uses it; it keeps working")]
#[derive(Debug, Clone)]
pub struct Archive {
    feed: Subscription,
    spec: Arc<ArchiveSpec>,
    next_request_at: Arc<Mutex<Instant>>,
}

impl Archive {
    pub fn new(feed: Subscription, spec: ArchiveSpec) -> Self {
        Self { feed, spec: Arc::new(spec), next_request_at: Arc::new(Mutex::new(Instant::now())) }
    }

    pub fn spec(&self) -> &ArchiveSpec {
        &self.spec
    }

    /// Fetches all pages of a query. The result may include other messages than those asked for. During an outage, each
    /// request is tried up to `attempts` times.
    ///
    /// # Errors
    /// A request has failed, a response cannot be read, or the messages have more than `bytes_max` bytes.
    pub async fn fetch(
        &self,
        query: &ArchiveQuery,
        attempts: u32,
        bytes_max: usize,
    ) -> Result<Vec<Frame>, RequestError> {
        let mut frames: Vec<Frame> = Vec::new();
        let mut last_part = 0;
        let mut bytes_left = bytes_max;
        for request in query.parts(self.spec.period_ms_max) {
            let part = self.fetch_pages(request, attempts, &mut bytes_left).await?;
            let part = without(part, &frames[last_part..], |frame| frame.payload.clone());
            last_part = frames.len();
            frames.extend(part);
        }
        Ok(frames)
    }

    async fn fetch_pages(
        &self,
        mut request: ArchiveRequest,
        attempts: u32,
        bytes_left: &mut usize,
    ) -> Result<Vec<Frame>, RequestError> {
        let mut pages = Pages::new(&self.spec);
        let mut frames = Vec::new();
        loop {
            let items = pages.read(self.request(&request, attempts).await?);
            let items = items.map_err(|why| RequestError::new(format!("{} {why}", self.spec.request.public_url)))?;
            for payload in items.into_iter().filter_map(|item| item.message) {
                *bytes_left = bytes_left.checked_sub(payload.len()).ok_or_else(|| self.too_large())?;
                frames.push(Frame { kind: FrameKind::Text, payload, received_at_ns: wall_ns() });
            }
            request.page = pages.next.take();
            if request.page.is_none() {
                return Ok(frames);
            }
        }
    }

    fn too_large(&self) -> RequestError {
        let reason = format!("the messages have more than {} bytes; raise {BACKFILL_BYTES_MAX}", self.spec.bytes_max);
        RequestError { reason, concerns_all: true, retry_after: Some(TOO_LARGE_RETRY), status: None }
    }

    async fn request(&self, request: &ArchiveRequest, attempts: u32) -> Result<ArchivePage, RequestError> {
        let interval = Duration::from_secs_f64(60.0 / self.spec.requests_per_minute as f64);
        let mut pause = OUTAGE_BACKOFF.first();
        let mut attempt = 1;
        loop {
            // Another caller may postpone the turn meanwhile.
            while let Some(at) = self.take_turn(interval) {
                sleep_until(at).await;
            }
            let context = RequestContext::new(&self.feed, &Default::default());
            let error = match request_page(&self.feed, &context, &self.spec, request).await {
                Err(error) if error.concerns_all => error,
                result => return result,
            };
            self.postpone(pause.max(error.retry_after.unwrap_or_default()));
            if attempt >= attempts {
                return Err(error);
            }
            pause = OUTAGE_BACKOFF.after(pause);
            attempt += 1;
        }
    }

    /// Takes the next turn if it is due, and otherwise returns when it will be.
    fn take_turn(&self, interval: Duration) -> Option<Instant> {
        let mut next = self.next_request_at.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        if *next > now {
            return Some(*next);
        }
        *next = now + interval;
        None
    }

    fn postpone(&self, pause: Duration) {
        let mut next = self.next_request_at.lock().unwrap_or_else(PoisonError::into_inner);
        *next = (*next).max(Instant::now() + pause);
    }
}

/// Fetches the archived messages for a range of sequence numbers, with one GET. The result may include other messages.
///
/// # Errors
/// The reason why the request failed, without any secret.
#[deprecated(note = "the daemon no longer uses it; it keeps working")]
pub async fn backfill(feed: &Subscription, numbers: &BackfillRange) -> Result<Vec<Frame>, String> {
    let spec = feed.spec.backfill.as_ref().ok_or("no backfill URL is configured")?;
    let archive = Archive::new(feed.clone(), spec.into());
    archive.fetch(&ArchiveQuery::numbers(numbers), 1, usize::MAX).await.map_err(|error| error.reason)
}
