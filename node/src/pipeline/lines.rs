//! The feed connections of a writer's streams: one per stream, plus a local secondary where the writer requests it.
//! Each has its own bounded inbox and they are polled in turn, so a faster feed only fills its own inbox.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::{
    StreamExt,
    stream::{self, BoxStream, SelectAll},
};
use tokio::sync::watch;
use twinfeed_writer::LineSight;

use crate::{
    feed,
    model::{frame::FeedEvent, ids::StreamId, report::SubscriptionReport},
    queue,
    supervise::{Spawner, TaskHandle, TaskKind},
};

/// Identifies one of a stream's two connections on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    Own,
    StandIn,
}

/// An event and the connection that it came from.
struct Brought {
    id: (StreamId, Place),
    /// The connection's [`Line::number`].
    number: u64,
    event: FeedEvent,
}

pub(super) struct Lines {
    lines: BTreeMap<(StreamId, Place), Line>,
    brought: SelectAll<BoxStream<'static, Brought>>,
    made: u64,
    /// Streams whose feeds are not being read.
    blocked: watch::Sender<BTreeSet<StreamId>>,
    spawner: Spawner,
}

struct Line {
    /// Distinguishes this connection from the stream's earlier ones, whose remaining events are discarded.
    number: u64,
    handle: feed::SessionHandle,
    session: TaskHandle,
    status: watch::Receiver<SubscriptionReport>,
    inbox: queue::Gauge,
}

impl Line {
    fn sight(&self) -> LineSight {
        LineSight { subscription: self.status.borrow().clone(), waiting: self.inbox.waiting() as u64, stand_in: None }
    }
}

impl Lines {
    pub(super) fn new(spawner: Spawner) -> Self {
        Self { lines: BTreeMap::new(), brought: SelectAll::new(), made: 0, blocked: watch::Sender::default(), spawner }
    }

    /// Opens a connection, replacing any earlier one with the same `id`.
    pub(super) fn connect(&mut self, id: (StreamId, Place), connector: &str, subscription: feed::Subscription) {
        self.made += 1;
        let number = self.made;
        let (feed_in, inbox) = feed::inbox(&subscription.spec);
        let gauge = inbox.gauge();
        let (session, handle) = feed::Session::new(subscription, feed_in);
        let session = self.spawner.spawn(TaskKind::FeedSession, format!("feed of {connector}"), |_| async move {
            session.run().await;
            Ok(())
        });
        let waits = (inbox, self.blocked.subscribe());
        let brought = stream::unfold(waits, move |(mut inbox, mut blocked)| async move {
            // An error means that `Lines` was dropped, and then nothing polls this stream.
            let _ = blocked.wait_for(|blocked| !blocked.contains(&id.0)).await;
            let event = inbox.recv().await?;
            Some((Brought { id, number, event }, (inbox, blocked)))
        });
        self.brought.push(brought.boxed());
        let status = handle.status();
        // Dropping a replaced handle ends its session.
        self.lines.insert(id, Line { number, handle, session, status, inbox: gauge });
    }

    pub(super) fn disconnect(&mut self, stream: StreamId) {
        self.lines.remove(&(stream, Place::Own));
        self.disconnect_stand_in(stream);
        self.block(stream, false);
    }

    /// Pauses or resumes reading a stream. While it is paused, its connections fill their inboxes and then stop reading.
    pub(super) fn block(&self, stream: StreamId, is_blocked: bool) {
        self.blocked
            .send_if_modified(|blocked| if is_blocked { blocked.insert(stream) } else { blocked.remove(&stream) });
    }

    pub(super) fn disconnect_stand_in(&mut self, stream: StreamId) {
        self.lines.remove(&(stream, Place::StandIn));
    }

    pub(super) fn reconnect(&self, stream: StreamId, reason: &str) {
        if let Some(line) = self.lines.get(&(stream, Place::Own)) {
            line.handle.reconnect(reason);
        }
    }

    pub(super) fn stay_away(&self, stream: StreamId, wait: Duration) {
        if let Some(line) = self.lines.get(&(stream, Place::Own)) {
            line.handle.stay_away(wait);
        }
    }

    /// Returns the next event of any stream, or `None` while there is no connection. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<((StreamId, Place), FeedEvent)> {
        loop {
            let Brought { id, number, event } = self.brought.next().await?;
            if self.lines.get(&id).is_some_and(|line| line.number == number) {
                return Some((id, event));
            }
        }
    }

    /// Returns a snapshot of a stream's connections.
    pub(super) fn sight(&self, stream: StreamId) -> Option<LineSight> {
        let stand_in = self.lines.get(&(stream, Place::StandIn)).map(|line| Box::new(line.sight()));
        Some(LineSight { stand_in, ..self.lines.get(&(stream, Place::Own))?.sight() })
    }

    /// Closes all connections and waits for their sockets to close. A close handshake takes as long as its server needs.
    pub(super) async fn stop(self) {
        let farewells = self.lines.into_values().map(|line| async move {
            line.handle.stop().await;
            line.session.ended().await;
        });
        futures_util::future::join_all(farewells).await;
    }
}
