//! Fetches messages that no connection delivered from the feed provider's HTTP archive. Called by `pipeline`, which
//! decides which of the messages to write.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::time::{Instant, sleep_until};
use twinfeed_model::{
    archive_keys::BACKFILL_BYTES_MAX,
    frame::{Frame, FrameKind},
    reply::ReplyTemplate,
    spec::{ArchiveSpec, CHANNEL},
};
use twinfeed_net::Redactor;
use twinfeed_runtime::clock::wall_ns;
use twinfeed_writer::{BackfillRange, Backoff};

use super::{
    archive_pages::{Pages, without},
    escaping::Place,
    http_request::{Placeholders, RequestError, in_json_string, send},
    session::Subscription,
};

const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The pauses of all requests while the archive is overloaded or cannot be reached, unless it asks for longer ones.
const OUTAGE_BACKOFF: Backoff = Backoff::from_millis(500, 30_000);

/// The delay before a gap that is too large is fetched again. A changed configuration is tried at once.
const TOO_LARGE_RETRY: Duration = Duration::from_secs(24 * 60 * 60);

/// What to ask an archive for.
#[derive(Debug, Clone)]
pub struct ArchiveQuery {
    values: Placeholders,
    /// The first and the last Unix millisecond, unless the query is for sequence numbers.
    period_ms: Option<(u64, u64)>,
}

impl ArchiveQuery {
    /// Asks for a range of sequence numbers.
    pub fn numbers(range: &BackfillRange) -> Self {
        let mut values = Placeholders::default();
        values.set("{from}", range.from);
        values.set("{to}", range.to);
        values.set("{count}", (range.to - range.from).saturating_add(1));
        values.set(CHANNEL, &range.channel);
        Self { values, period_ms: None }
    }

    /// Asks for a period in Unix milliseconds, of one symbol or of the whole feed.
    pub fn period(from_ms: u64, to_ms: u64, symbol: Option<&str>, cursor: Option<&str>) -> Self {
        let mut values = symbol.map(Placeholders::of_symbol).unwrap_or_default();
        values.set("{cursor}", cursor.unwrap_or_default());
        Self { values, period_ms: Some((from_ms, to_ms)) }
    }

    /// Returns the values for each part of the query. Neighbours share a bound, because an archive may exclude either one.
    fn parts(&self, period_ms_max: Option<u64>) -> impl Iterator<Item = Placeholders> {
        let (from_ms, to_ms) = self.period_ms.unwrap_or_default();
        let end_of = move |start_ms: u64| start_ms.saturating_add(period_ms_max.unwrap_or(u64::MAX)).min(to_ms);
        let starts = std::iter::successors(Some(from_ms), move |start_ms| {
            Some(end_of(*start_ms)).filter(|end_ms| *end_ms < to_ms)
        });
        starts.map(move |start_ms| {
            let mut values = self.values.clone();
            if self.period_ms.is_some() {
                set_period(&mut values, start_ms, end_of(start_ms));
            }
            values
        })
    }
}

fn set_period(values: &mut Placeholders, from_ms: u64, to_ms: u64) {
    let iso = |at_ms: u64| {
        let time = i64::try_from(at_ms).ok().and_then(|at_ms| jiff::Timestamp::from_millisecond(at_ms).ok());
        format!("{:.3}", time.unwrap_or(jiff::Timestamp::MAX))
    };
    values.set("{from_ms}", from_ms);
    values.set("{to_ms}", to_ms);
    values.set("{from_s}", from_ms / 1_000);
    values.set("{to_s}", to_ms.div_ceil(1_000));
    values.set("{from_iso}", iso(from_ms));
    values.set("{to_iso}", iso(to_ms));
}

/// A feed's archive. Clones share the limit on requests.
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
        for values in query.parts(self.spec.period_ms_max) {
            let part = self.fetch_pages(values, attempts, &mut bytes_left).await?;
            let part = without(part, &frames[last_part..], |frame| &frame.payload);
            last_part = frames.len();
            frames.extend(part);
        }
        Ok(frames)
    }

    async fn fetch_pages(
        &self,
        mut values: Placeholders,
        attempts: u32,
        bytes_left: &mut usize,
    ) -> Result<Vec<Frame>, RequestError> {
        let template = self.message_template(&values).await?;
        let first = self.spec.paging.as_ref().map(|paging| values.fill(&paging.first, Place::Verbatim));
        let mut pages = Pages::new(&self.spec, first.unwrap_or_default());
        let mut frames = Vec::new();
        while let Some(page) = pages.next() {
            values.set("{page}", page);
            let body = self.request(&values, attempts).await?;
            let items = pages.read(&body);
            for item in items.map_err(|why| RequestError::new(format!("{} {why}", self.spec.request.public_url)))? {
                let text = template.as_ref().map(|template| template.to(item.as_bytes())).unwrap_or(item);
                if self.feed.spec.rules.messages.filter.as_ref().is_none_or(|filter| filter.is(text.as_bytes())) {
                    *bytes_left = bytes_left.checked_sub(text.len()).ok_or_else(|| self.too_large())?;
                    frames.push(Frame { kind: FrameKind::Text, payload: text.into(), received_at_ns: wall_ns() });
                }
            }
        }
        Ok(frames)
    }

    fn too_large(&self) -> RequestError {
        let reason = format!("the messages have more than {} bytes; raise {BACKFILL_BYTES_MAX}", self.spec.bytes_max);
        RequestError { reason, concerns_all: true, retry_after: Some(TOO_LARGE_RETRY) }
    }

    async fn request(&self, values: &Placeholders, attempts: u32) -> Result<bytes::Bytes, RequestError> {
        let interval = Duration::from_secs_f64(60.0 / self.spec.requests_per_minute as f64);
        let mut pause = OUTAGE_BACKOFF.first();
        let mut attempt = 1;
        loop {
            // Another caller may postpone the turn meanwhile.
            while let Some(at) = self.take_turn(interval) {
                sleep_until(at).await;
            }
            let error = match send(&self.feed, &self.spec.request, values, RESPONSE_BYTES_MAX).await {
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

    /// Returns the template of a message, with its references resolved and its placeholders filled in.
    async fn message_template(&self, values: &Placeholders) -> Result<Option<ReplyTemplate<String>>, RequestError> {
        let Some(template) = &self.spec.message else { return Ok(None) };
        let mut texts = Vec::new();
        for text in template.texts() {
            let resolved = self.feed.dial.secret_reader().resolve(text, &mut Redactor::default()).await?;
            let parts = values.parts(&resolved).into_iter();
            texts.push(
                parts
                    .flat_map(|(literal, value)| [literal.to_owned(), value.map(in_json_string).unwrap_or_default()])
                    .collect(),
            );
        }
        Ok(Some(template.with_texts(texts)))
    }
}

/// Fetches the archived messages for a range of sequence numbers, with one GET. The result may include other messages.
///
/// # Errors
/// The reason why the request failed, without any secret.
pub async fn backfill(feed: &Subscription, numbers: &BackfillRange) -> Result<Vec<Frame>, String> {
    let spec = feed.spec.backfill.as_ref().ok_or("no backfill URL is configured")?;
    let archive = Archive::new(feed.clone(), spec.into());
    archive.fetch(&ArchiveQuery::numbers(numbers), 1, usize::MAX).await.map_err(|error| error.reason)
}
