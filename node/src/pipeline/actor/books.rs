//! Fetches order books by HTTP for the streams that this node owns, and applies the decisions of `books` to their traffic.
//!
//! Only the owner's connection is sorted by symbol. The stream's other traffic, which is the marks and the other
//! subscription, is deferred until the holds that began before it have ended. So a mark never passes a held update, and
//! the other subscription cannot supply one before its book is written.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture, stream::FuturesUnordered};
use twinfeed_model::{
    frame::{FeedEvent, Frame},
    ids::StreamId,
};
use twinfeed_websocket::RequestError;
use twinfeed_writer::{Epoch, Input};

use super::WriterActor;
use crate::pipeline::{
    books::{BookSink, Books, FetchFailure},
    connections::ConnectionSlot,
    relay_end::RelayEvent,
    scheduler::Traffic,
};

/// With more deferred events than this, all holds of the stream end.
const DEFERRED_MAX: usize = 10_000;
/// The pause of all requests after the provider has failed without asking for one.
const OUTAGE_PAUSE: Duration = Duration::from_secs(2);
/// Failures are summarised in one event for this time.
const REPORT_INTERVAL_MS: u64 = 30_000;

/// The stream, the hold and the result of a request.
pub(super) type BookResult = (StreamId, u64, Result<(u64, Frame), RequestError>);

#[derive(Default)]
pub(super) struct BookStreams {
    pub(super) streams: BTreeMap<StreamId, Box<BookStream>>,
    pub(super) requests: FuturesUnordered<BoxFuture<'static, BookResult>>,
}

pub(super) struct BookStream {
    books: Books,
    /// The id of the owner's connection.
    subscription: u64,
    /// Each event with the first hold that it does not wait for.
    deferred: VecDeque<(u64, Traffic)>,
    /// While this node owns the stream: its epoch, and the number of its gaps so far.
    owned: Option<(Epoch, u64)>,
    /// The first failure that has not been reported, and the number of them.
    unreported: Option<(String, u64)>,
    report_at_ms: u64,
}

struct WriterSink<'a> {
    actor: &'a mut WriterActor,
    stream: StreamId,
    subscription: u64,
}

impl BookSink for WriterSink<'_> {
    fn pass(&mut self, frames: Vec<Frame>) {
        let event = FeedEvent::Frames { subscription: self.subscription, frames };
        self.actor.deliver(Traffic::Fed((self.stream, ConnectionSlot::Primary), event));
    }

    fn has(&self, update: &Frame) -> bool {
        self.actor.writer.knows(self.stream, update)
    }

    fn insert(&mut self, book: Frame) -> bool {
        let now = self.actor.now();
        let is_written = self.actor.writer.insert(self.stream, (self.subscription, Vec::new()), book, now);
        // This step returns the outputs of the insertion.
        self.actor.step(Input::Fed {
            stream: self.stream,
            event: FeedEvent::Frames { subscription: self.subscription, frames: Vec::new() },
        });
        is_written
    }
}

impl WriterActor {
    /// Applies a stream's options, while none of its symbols is held.
    pub(super) fn configure_books(&mut self, stream: StreamId) {
        let options = self.stream_table.setup(stream).map(|setup| &setup.feed_options);
        let known = self.books.streams.remove(&stream);
        let Some((spec, names)) = options.and_then(|it| Some((it.books.as_ref()?, &it.symbols.names))) else { return };
        let entry = match known {
            Some(mut entry) => {
                entry.books.configure(Arc::new(spec.clone()), names);
                entry
            }
            None => Box::new(BookStream {
                books: Books::new(Arc::new(spec.clone()), names),
                subscription: 0,
                deferred: VecDeque::new(),
                owned: None,
                unreported: None,
                report_at_ms: 0,
            }),
        };
        self.books.streams.insert(stream, entry);
    }

    /// Handles the traffic of a stream with books, and returns any other.
    #[inline]
    pub(super) fn sort_by_book(&mut self, traffic: Traffic) -> Option<Traffic> {
        if self.books.streams.is_empty() {
            return Some(traffic);
        }
        let stream = match &traffic {
            Traffic::Fed((stream, _), _)
            | Traffic::Marked { stream, .. }
            | Traffic::Relayed(RelayEvent::Ledger(stream, _)) => *stream,
            Traffic::Relayed(RelayEvent::FromStandby(relayed)) => relayed.stream,
            Traffic::Relayed(RelayEvent::Ended) => {
                self.release_books();
                return Some(traffic);
            }
            Traffic::Relayed(RelayEvent::FromOwner(_) | RelayEvent::Writable) => return Some(traffic),
        };
        let Some(mut entry) = self.books.streams.remove(&stream) else { return Some(traffic) };
        match traffic {
            Traffic::Fed((_, ConnectionSlot::Primary), FeedEvent::Frames { subscription, mut frames }) => {
                entry.subscription = subscription;
                if entry.owned.is_some() {
                    frames = entry.books.take(frames, self.now_ms());
                }
                WriterSink { actor: self, stream, subscription }.pass(frames);
            }
            Traffic::Fed((_, ConnectionSlot::Primary), ref event) => {
                self.release_stream(stream, &mut entry);
                entry.books.connection_changed();
                if let FeedEvent::Opened { subscription, .. } = event {
                    entry.subscription = *subscription;
                }
                self.deliver(traffic);
            }
            _ => {
                if let Traffic::Marked { slot: ConnectionSlot::Primary, mark, .. } = traffic {
                    entry.books.mark(mark);
                }
                entry.deferred.push_back((entry.books.next_hold(), traffic));
            }
        }
        self.advance_books(stream, entry);
        None
    }

    pub(super) fn book_fetched(&mut self, (stream, hold, result): BookResult) {
        let Some(mut entry) = self.books.streams.remove(&stream) else { return };
        let failure = |error: RequestError| FetchFailure {
            pause: error.concerns_all.then(|| error.retry_after.unwrap_or(OUTAGE_PAUSE)),
            why: error.reason,
        };
        entry.books.answered(hold, result.map_err(failure), self.now_ms());
        self.advance_books(stream, entry);
    }

    /// Requests the books that are due, and reports failures.
    pub(super) fn tick_books(&mut self) {
        let now_ms = self.now_ms();
        for (stream, mut entry) in std::mem::take(&mut self.books.streams) {
            let status = self.writer.merge_status(stream);
            let report = self.writer.report(stream).filter(|_| status.is_some());
            let owned = report.map(|report| (report.epoch, report.tally.gap_events));
            // A new owner does not know which books the former one had still to fetch.
            if std::mem::replace(&mut entry.owned, owned) != owned {
                entry.books.want_all();
            }
            let is_leading = status.is_some_and(|it| it.own_aligned && it.own_behind_since_ms.is_none());
            while let Some((_, feed)) = self.stream_table.feed(stream).filter(|_| is_leading)
                && let Some((hold, symbol)) = entry.books.next_request(now_ms)
            {
                let feed = feed.clone();
                let spec = Arc::clone(entry.books.spec());
                let request =
                    async move { (stream, hold, twinfeed_websocket::fetch_book(&feed, &spec, &symbol).await) };
                self.books.requests.push(request.boxed());
            }
            if entry.books.wants_ping() {
                self.connections.request_ping(stream, entry.subscription);
            }
            for why in entry.books.take_failures() {
                entry.unreported.get_or_insert((why, 0)).1 += 1;
            }
            if let Some((why, count)) = entry.unreported.take_if(|_| now_ms >= entry.report_at_ms) {
                entry.report_at_ms = now_ms + REPORT_INTERVAL_MS;
                let others =
                    if count > 1 { format!("; {} more attempts have failed", count - 1) } else { String::new() };
                self.emit(
                    stream,
                    "snapshot.failed",
                    format!("a book was not written, and will be fetched again: {why}{others}"),
                    &[],
                );
            }
            self.advance_books(stream, entry);
        }
    }

    /// Ends all holds of all streams, and passes their traffic on.
    pub(super) fn release_books(&mut self) {
        for (stream, mut entry) in std::mem::take(&mut self.books.streams) {
            self.release_stream(stream, &mut entry);
            self.put_back(stream, entry);
        }
    }

    fn release_stream(&mut self, stream: StreamId, entry: &mut BookStream) {
        let now_ms = self.now_ms();
        entry.books.release(&mut WriterSink { actor: self, stream, subscription: entry.subscription }, now_ms);
        self.deliver_deferred(entry);
    }

    fn advance_books(&mut self, stream: StreamId, mut entry: Box<BookStream>) {
        if entry.deferred.len() > DEFERRED_MAX {
            self.release_stream(stream, &mut entry);
        }
        let now_ms = self.now_ms();
        entry.books.advance(&mut WriterSink { actor: self, stream, subscription: entry.subscription }, now_ms);
        self.deliver_deferred(&mut entry);
        self.put_back(stream, entry);
    }

    /// Returns the time on the clock of the marks.
    fn now_ms(&self) -> u64 {
        self.now().us / 1_000
    }

    /// Keeps a stream's state, unless the stream has left meanwhile.
    fn put_back(&mut self, stream: StreamId, entry: Box<BookStream>) {
        if self.stream_table.setup(stream).is_some() {
            self.books.streams.entry(stream).or_insert(entry);
        }
    }

    fn deliver_deferred(&mut self, entry: &mut BookStream) {
        let oldest_hold = entry.books.oldest_hold();
        while let Some((_, traffic)) = entry.deferred.pop_front_if(|(hold, _)| *hold <= oldest_hold) {
            // The writer may have ended the relay session. A new one begins only after all holds have ended.
            if self.relay.is_some() || !matches!(traffic, Traffic::Relayed(_)) {
                self.deliver(traffic);
            }
        }
    }
}
