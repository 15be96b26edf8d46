//! Fetches fresh snapshots for a stream over a further connection (`twinfeed.snapshot.interval.ms`).
//!
//! The stream's traffic is withheld from the writer meanwhile, because a snapshot is older than the updates that arrive
//! while it is fetched. The owner's own frames are then passed on first, with the snapshots between them. A writer fetches
//! for one stream at a time. Anything that changes the stream's state cancels the fetch and releases the traffic unchanged.

use std::{
    collections::BTreeMap,
    future::pending,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::{FutureExt, future::BoxFuture};
use twinfeed_model::{
    frame::{FeedEvent, Frame},
    ids::StreamId,
};
use twinfeed_runtime::queue;
use twinfeed_writer::{ConnectionSnapshot, Input};

use super::WriterActor;
use crate::pipeline::{
    connections::ConnectionSlot, relay_end::RelayEvent, scheduler::Traffic, snapshot_places::places,
};

const FETCH_MAX: Duration = Duration::from_secs(5);
const WITHHELD_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The snapshots of a connection are taken as complete when none has arrived for this long.
const COMPLETE_AFTER: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct SnapshotFetches {
    /// When each stream last began a fetch or became eligible for one, and whether that fetch failed.
    last: BTreeMap<StreamId, (Instant, bool)>,
    running: Option<Box<Fetch>>,
}

struct Fetch {
    stream: StreamId,
    began: Instant,
    session: BoxFuture<'static, ()>,
    events: queue::Receiver<FeedEvent>,
    handle: twinfeed_websocket::SessionHandle,
    further: Vec<Frame>,
    last_snapshot_at: Instant,
    own: Vec<(u64, Vec<Frame>)>,
    /// Released after `own`. It includes the marks of the own connection, which thus still follow their frames.
    others: Vec<Traffic>,
    bytes: usize,
}

impl Fetch {
    /// Returns the number of events in `others` that came from this connection.
    fn others_from(&self, wanted: ConnectionSlot) -> u64 {
        let is_from_slot = |traffic: &&Traffic| match traffic {
            Traffic::Fed((_, slot), _) | Traffic::Marked { slot, .. } => *slot == wanted,
            Traffic::Relayed(_) => false,
        };
        self.others.iter().filter(is_from_slot).count() as u64
    }
}

impl SnapshotFetches {
    /// Returns the next event of the further connection. Cancel safe.
    pub(super) async fn next(&mut self) -> FeedEvent {
        let Some(fetch) = &mut self.running else { return pending().await };
        tokio::select! {
            Some(event) = fetch.events.recv() => event,
            () = &mut fetch.session => pending().await,
        }
    }

    /// Counts the withheld events of a stream as waiting, so that its connections are not taken for silent.
    pub(super) fn with_withheld(&self, stream: StreamId, mut connection: ConnectionSnapshot) -> ConnectionSnapshot {
        if let Some(fetch) = self.running.as_ref().filter(|fetch| fetch.stream == stream) {
            connection.waiting += fetch.own.len() as u64 + fetch.others_from(ConnectionSlot::Primary);
            if let Some(secondary) = &mut connection.stand_in {
                secondary.waiting += fetch.others_from(ConnectionSlot::LocalSecondary);
            }
        }
        connection
    }

    /// Drops the withheld messages of a relay session that the writer has ended.
    pub(super) fn forget_relayed(&mut self) {
        if let Some(fetch) = &mut self.running {
            fetch.others.retain(|it| !matches!(it, Traffic::Relayed(_)));
        }
    }
}

impl WriterActor {
    /// Keeps traffic of the stream that a fetch runs for, and returns any other.
    #[inline]
    pub(super) fn withhold(&mut self, traffic: Traffic) -> Option<Traffic> {
        let Some(fetch) = &mut self.snapshots.running else { return Some(traffic) };
        match traffic {
            Traffic::Fed((stream, ConnectionSlot::Primary), FeedEvent::Frames { subscription, frames })
                if stream == fetch.stream =>
            {
                fetch.bytes += frames.iter().map(Frame::bytes).sum::<usize>();
                fetch.own.push((subscription, frames));
            }
            Traffic::Fed((stream, ConnectionSlot::LocalSecondary), FeedEvent::Frames { .. })
                if stream == fetch.stream =>
            {
                fetch.others.push(traffic);
            }
            Traffic::Relayed(RelayEvent::FromStandby(ref relayed)) if relayed.stream == fetch.stream => {
                fetch.others.push(traffic)
            }
            Traffic::Marked { stream, .. } | Traffic::Relayed(RelayEvent::Ledger(stream, _)) => {
                if stream != fetch.stream {
                    return Some(traffic);
                }
                fetch.others.push(traffic);
            }
            Traffic::Fed((stream, _), _) if stream != fetch.stream => return Some(traffic),
            Traffic::Relayed(RelayEvent::FromStandby(_) | RelayEvent::Writable) => return Some(traffic),
            other => {
                self.cancel_snapshot_fetch();
                return Some(other);
            }
        }
        None
    }

    pub(super) fn snapshot_event(&mut self, event: FeedEvent) {
        let Some(fetch) = &mut self.snapshots.running else { return };
        let spec = self.stream_table.feed(fetch.stream).and_then(|(_, feed)| feed.spec.rules.snapshot.as_ref());
        match event {
            FeedEvent::Frames { frames, .. } => {
                if frames.iter().any(|frame| spec.is_some_and(|spec| spec.is_snapshot.is(&frame.payload))) {
                    fetch.last_snapshot_at = Instant::now();
                }
                fetch.bytes += frames.iter().map(Frame::bytes).sum::<usize>();
                fetch.further.extend(frames);
            }
            FeedEvent::Opened { .. } => fetch.last_snapshot_at = Instant::now(),
            FeedEvent::Closed { reason, .. }
            | FeedEvent::ConnectFailed { reason, .. }
            | FeedEvent::GaveUp { reason } => {
                self.end_snapshot_fetch(Err(reason));
            }
        }
    }

    /// Begins a fetch that is due, or ends the running one if its snapshots have a place or its time is up.
    pub(super) fn tick_snapshots(&mut self) {
        let Some(fetch) = &self.snapshots.running else { return self.begin_snapshot_fetch() };
        let is_overdue = fetch.began.elapsed() >= FETCH_MAX || fetch.bytes >= WITHHELD_BYTES_MAX;
        if !is_overdue && fetch.last_snapshot_at.elapsed() < COMPLETE_AFTER {
            return;
        }
        let Some(setup) = self.stream_table.setup(fetch.stream) else { return self.cancel_snapshot_fetch() };
        let Some(spec) = &setup.feed.spec.rules.snapshot else { return self.cancel_snapshot_fetch() };
        let own: Vec<&Frame> = fetch.own.iter().flat_map(|(_, frames)| frames).collect();
        let placed = match fetch.handle.status().borrow().connected {
            true => {
                places(&fetch.further, &own, &spec.is_snapshot, &setup.settings.identity).map_err(|why| why.to_string())
            }
            false => Err(format!("the connection was not subscribed within {} s", FETCH_MAX.as_secs())),
        };
        if placed.is_ok() || is_overdue {
            self.end_snapshot_fetch(placed);
        }
    }

    fn begin_snapshot_fetch(&mut self) {
        let now = Instant::now();
        let writer = &self.writer;
        let last = &mut self.snapshots.last;
        last.retain(|stream, _| writer.report(*stream).is_some());
        let due = self.stream_table.with_fresh_snapshots().find(|(stream, interval, _)| {
            let is_leading =
                || writer.merge_status(*stream).is_some_and(|it| it.own_aligned && it.own_behind_since_ms.is_none());
            now.duration_since(last.entry(*stream).or_insert((now, false)).0) >= *interval && is_leading()
        });
        let Some((stream, _, subscription)) = due else { return };
        let options = self.stream_table.setup(stream).map(|setup| Arc::clone(&setup.feed_options)).unwrap_or_default();
        let (out, events) = twinfeed_websocket::inbox(&subscription.spec);
        let (session, handle) = twinfeed_websocket::Session::new(subscription.clone(), out);
        let session = session.with_context(twinfeed_websocket::StreamContext {
            options,
            ..twinfeed_websocket::StreamContext::default()
        });
        let session = session.run().then(|()| pending()).boxed();
        let (further, own, others) = Default::default();
        let fetch = Fetch {
            stream,
            began: now,
            session,
            events,
            handle,
            further,
            last_snapshot_at: now,
            own,
            others,
            bytes: 0,
        };
        self.snapshots.running = Some(Box::new(fetch));
    }

    pub(super) fn cancel_snapshot_fetch(&mut self) {
        self.end_snapshot_fetch(Ok(Vec::new()));
    }

    /// Releases the withheld traffic, with each snapshot before the own frame at its position.
    fn end_snapshot_fetch(&mut self, placed: Result<Vec<(usize, Frame)>, String>) {
        let Some(fetch) = self.snapshots.running.take() else { return };
        let Fetch { stream, own, others, .. } = *fetch;
        let is_cancelled = placed.as_ref().is_ok_and(Vec::is_empty);
        let mut failure = placed.as_ref().err().cloned();
        let mut passed = 0;
        let mut snapshots = placed.unwrap_or_default().into_iter().peekable();
        for (subscription, mut frames) in own {
            while let Some((position, snapshot)) = snapshots.next_if(|(position, _)| *position < passed + frames.len())
            {
                let before: Vec<Frame> = frames.drain(..position - passed).collect();
                passed = position;
                if !self.writer.insert(stream, (subscription, before), snapshot, self.now()) {
                    failure = Some("the subscriptions were being aligned".to_owned());
                }
            }
            passed += frames.len();
            self.step(Input::Fed { stream, event: FeedEvent::Frames { subscription, frames } });
        }
        for traffic in others {
            // One of the messages may make the writer end the relay session.
            if self.relay.is_some() || !matches!(traffic, Traffic::Relayed(_)) {
                self.deliver(traffic);
            }
        }
        self.stream_table.touched(stream);
        if is_cancelled {
            // It is still due.
            return;
        }
        let had_failed =
            self.snapshots.last.insert(stream, (Instant::now(), failure.is_some())).is_some_and(|last| last.1);
        if let Some(why) = failure.filter(|_| !had_failed) {
            self.emit(stream, "snapshot.failed", format!("a fresh snapshot was not written: {why}"), &[]);
        }
    }
}
