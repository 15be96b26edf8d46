//! The feed connections of a writer's streams: one per stream, plus those that the writer requests.
//! Each has its own bounded inbox and they are polled in turn, so a faster feed only fills its own inbox.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use futures_util::{
    Stream, StreamExt,
    stream::{self, BoxStream, SelectAll},
};
use tokio::sync::watch;
use twinfeed_model::{frame::SubscriptionEvent, ids::StreamId, report::SubscriptionReport};
use twinfeed_runtime::{
    queue,
    supervise::{JobHandle, JobKind, Spawner},
};
use twinfeed_writer::{ConnectionSlot, ConnectionSnapshot};

/// An event and the connection that it came from.
struct ConnectionEvent {
    id: (StreamId, ConnectionSlot),
    /// The connection's [`FeedConnection::number`].
    number: u64,
    event: SubscriptionEvent,
}

/// The events of one connection.
struct Inbox {
    stream: StreamId,
    events: BoxStream<'static, ConnectionEvent>,
}

impl Stream for Inbox {
    type Item = ConnectionEvent;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.events.poll_next_unpin(context)
    }
}

pub(super) struct FeedConnections {
    connections: BTreeMap<(StreamId, ConnectionSlot), FeedConnection>,
    events: SelectAll<Inbox>,
    opened: u64,
    /// Streams whose feeds are not being read.
    blocked: BTreeSet<StreamId>,
    read_period: Duration,
    spawner: Spawner,
}

struct FeedConnection {
    /// Distinguishes this connection from the stream's earlier ones, whose remaining events are discarded.
    number: u64,
    /// The id in the last `Opened` event that has left the inbox.
    subscription: Option<u64>,
    handle: twinfeed_websocket::SessionHandle,
    session: JobHandle,
    status: watch::Receiver<SubscriptionReport>,
    inbox: queue::Gauge,
    is_blocked: watch::Sender<bool>,
    read_period: twinfeed_websocket::ReadPeriod,
}

impl FeedConnection {
    fn snapshot(&self) -> ConnectionSnapshot {
        ConnectionSnapshot {
            subscription: self.status.borrow().clone(),
            waiting: self.inbox.waiting() as u64,
            stand_in: None,
        }
    }
}

impl FeedConnections {
    pub(super) fn new(spawner: Spawner) -> Self {
        Self {
            connections: BTreeMap::new(),
            events: SelectAll::new(),
            opened: 0,
            blocked: BTreeSet::new(),
            read_period: twinfeed_websocket::READ_PERIOD,
            spawner,
        }
    }

    /// Opens a connection, replacing any earlier one with the same `id`. The times of its marks count from `origin`.
    pub(super) fn connect(
        &mut self,
        id: (StreamId, ConnectionSlot),
        connector: &str,
        subscription: twinfeed_websocket::Subscription,
        context: twinfeed_websocket::StreamContext,
        origin: Instant,
    ) {
        self.opened += 1;
        let number = self.opened;
        let read_period = context.read_period.clone();
        read_period.set(self.read_period);
        let (session, handle, inbox) = twinfeed_websocket::Session::subscribe(subscription, origin.into());
        let session = if id.1 == ConnectionSlot::Snapshots { session.with_symbols_on_request() } else { session };
        let gauge = inbox.gauge();
        let session = self.spawner.spawn(JobKind::FeedSession, format!("feed of {connector}"), |_| async move {
            session.with_context(context).run().await;
            Ok(())
        });
        let (is_blocked, blocked) = watch::channel(self.blocked.contains(&id.0));
        let events = stream::unfold((inbox, blocked), move |(mut inbox, mut blocked)| async move {
            // An error means that the connection was closed, and then its events are discarded.
            let _ = blocked.wait_for(|is_blocked| !is_blocked).await;
            let event = inbox.recv().await?;
            Some((ConnectionEvent { id, number, event }, (inbox, blocked)))
        });
        self.events.push(Inbox { stream: id.0, events: events.boxed() });
        let status = handle.status();
        // Dropping a replaced handle ends its session.
        self.connections.insert(
            id,
            FeedConnection {
                number,
                subscription: None,
                handle,
                session,
                status,
                inbox: gauge,
                is_blocked,
                read_period,
            },
        );
    }

    /// Moves a stream's connections, which stay open, to a new set.
    pub(super) fn split_off(&mut self, stream: StreamId) -> Self {
        let (moved, kept): (Vec<_>, _) =
            std::mem::take(&mut self.events).into_iter().partition(|it| it.stream == stream);
        self.events = stream::select_all(kept);
        Self {
            connections: self.connections.extract_if(slots(stream), |_, _| true).collect(),
            events: stream::select_all(moved),
            opened: self.opened,
            blocked: self.blocked.take(&stream).into_iter().collect(),
            read_period: self.read_period,
            spawner: self.spawner.clone(),
        }
    }

    /// Takes over the connections that [`Self::split_off`] has returned.
    pub(super) fn absorb(&mut self, mut split: Self) {
        split.set_read_period(self.read_period);
        self.connections.append(&mut split.connections);
        self.events.extend(split.events);
        self.opened = self.opened.max(split.opened);
        self.blocked.append(&mut split.blocked);
    }

    pub(super) fn set_read_period(&mut self, period: Duration) {
        if std::mem::replace(&mut self.read_period, period) != period {
            self.connections.values().for_each(|connection| connection.read_period.set(period));
        }
    }

    pub(super) fn disconnect(&mut self, stream: StreamId) {
        self.connections.extract_if(slots(stream), |_, _| true).for_each(drop);
        self.block(stream, false);
    }

    /// Pauses or resumes reading a stream. While it is paused, its connections fill their inboxes and then stop reading.
    pub(super) fn block(&mut self, stream: StreamId, is_blocked: bool) {
        let has_changed = if is_blocked { self.blocked.insert(stream) } else { self.blocked.remove(&stream) };
        for (_, connection) in self.connections.range(slots(stream)).filter(|_| has_changed) {
            connection.is_blocked.send_replace(is_blocked);
        }
    }

    pub(super) fn disconnect_slot(&mut self, stream: StreamId, slot: ConnectionSlot) {
        self.connections.remove(&(stream, slot));
    }

    pub(super) fn reconnect(&self, stream: StreamId, reason: &str) {
        if let Some(connection) = self.connections.get(&(stream, ConnectionSlot::Primary)) {
            connection.handle.reconnect(reason);
        }
    }

    pub(super) fn suspend_reconnects(&self, stream: StreamId, wait: Duration) {
        if let Some(connection) = self.connections.get(&(stream, ConnectionSlot::Primary)) {
            connection.handle.delay_dials(wait);
        }
    }

    pub(super) fn request_snapshots(&self, stream: StreamId, symbols: Vec<Arc<str>>) {
        if let Some(connection) = self.connections.get(&(stream, ConnectionSlot::Snapshots)) {
            connection.handle.request_symbols(symbols);
        }
    }

    /// Asks the connection that has this subscription for a ping.
    pub(super) fn request_ping(&self, stream: StreamId, subscription: u64) {
        for (_, connection) in self.connections.range(slots(stream)) {
            if connection.subscription == Some(subscription) {
                connection.handle.request_ping();
            }
        }
    }

    /// Returns the next event of any stream, or `None` while there is no connection. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<((StreamId, ConnectionSlot), SubscriptionEvent)> {
        loop {
            let ConnectionEvent { id, number, event } = self.events.next().await?;
            let Some(connection) = self.connections.get_mut(&id).filter(|connection| connection.number == number)
            else {
                continue;
            };
            if let SubscriptionEvent::Opened { subscription, .. } = event {
                connection.subscription = Some(subscription);
            }
            return Some((id, event));
        }
    }

    /// Returns a snapshot of a stream's connections.
    pub(super) fn snapshot(&self, stream: StreamId) -> Option<ConnectionSnapshot> {
        let stand_in = self
            .connections
            .get(&(stream, ConnectionSlot::LocalSecondary))
            .map(|connection| Box::new(connection.snapshot()));
        Some(ConnectionSnapshot { stand_in, ..self.connections.get(&(stream, ConnectionSlot::Primary))?.snapshot() })
    }

    /// Closes all connections and waits for their sockets to close. A close handshake takes as long as its server needs.
    pub(super) async fn stop(self) {
        let closing = self.connections.into_values().map(|connection| async move {
            connection.handle.stop().await;
            connection.session.ended().await;
        });
        futures_util::future::join_all(closing).await;
    }
}

/// Returns the ids of a stream's connections.
fn slots(stream: StreamId) -> RangeInclusive<(StreamId, ConnectionSlot)> {
    (stream, ConnectionSlot::Primary)..=(stream, ConnectionSlot::Snapshots)
}
