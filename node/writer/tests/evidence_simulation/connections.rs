//! The nodes' connections to a server that keeps the contract of docs/guarantee.md.

use bytes::Bytes;
use twinfeed_writer::{
    ConnectionSlot, WriterInput,
    frame::{EndKind, Frame, FrameKind, SubscriptionEvent},
    marks::{Confirmation, MarkSource},
};

use crate::{
    cluster::{Cluster, NodeStep, START_MS, STREAM, Step},
    venue::NAMES,
};

const RECONNECT_MS: u64 = 200;
const PING_INTERVAL_MS: u64 = 10_000;
/// The mean time between two updates of a book, for the first symbol and for the others.
const UPDATE_INTERVALS_MS: [f64; 2] = [1_000.0, 10_000.0];

#[derive(Debug, Default)]
pub(crate) struct Connection {
    id: u64,
    marks: MarkSource,
    pinged_ms: u64,
    last_arrival_ms: u64,
    refused: Option<(usize, u64)>,
}

#[derive(Debug)]
pub(crate) enum Packet {
    Data(Bytes),
    Pong(u64),
    Acknowledgement,
    Refused(Option<usize>),
}

impl Cluster {
    pub(crate) fn connect(&mut self, node: usize) {
        if self.now_ms < self.away_until_ms {
            return self.after(node, RECONNECT_MS, NodeStep::Connect);
        }
        let id = self.prng.next() >> 20 | 1;
        let refused = self.venue.refused.filter(|(_, until_ms)| self.now_ms < *until_ms);
        self.nodes[node].connection = Some(Connection { id, pinged_ms: self.now_ms, refused, ..Connection::default() });
        self.feed(node, SubscriptionEvent::Opened { subscription: id, connect_ms: 1 });
        if let Some((symbol, _)) = refused {
            self.transmit(node, Packet::Refused(Some(symbol)));
        }
        self.transmit(node, Packet::Acknowledgement);
        for symbol in (0..self.plan.symbols.len()).filter(|it| refused.is_none_or(|(refused, _)| refused != *it)) {
            let trades = self.venue.messages.iter().filter(|it| it.symbol == symbol && it.is_trade && !it.is_omitted);
            let greeting: Vec<Bytes> =
                trades.rev().take(self.plan.greeted_trades).map(|it| it.payload.clone()).collect();
            greeting.into_iter().rev().for_each(|payload| self.transmit(node, Packet::Data(payload)));
        }
    }

    pub(crate) fn disconnect(&mut self, node: usize) {
        let Some(connection) = self.nodes[node].connection.take() else { return };
        self.note(|| format!("n{node} is disconnected"));
        let (subscription, reason) = (connection.id, "closed".to_owned());
        self.feed(node, SubscriptionEvent::Closed { subscription, kind: EndKind::Closed, reason });
        self.after(node, RECONNECT_MS, NodeStep::Connect);
    }

    /// Closes all connections and refuses new ones, while the venue goes on.
    pub(crate) fn outage(&mut self, ms: u64) {
        self.away_until_ms = self.now_ms + ms;
        (0..2).for_each(|node| self.disconnect(node));
        self.run_ms(ms);
    }

    /// Plans a symbol's next trade or update.
    pub(crate) fn plan_message(&mut self, symbol: usize, is_trade: bool) {
        let plan = self.plan.symbols[symbol];
        let mean_ms = if is_trade { plan.interval_ms as f64 } else { UPDATE_INTERVALS_MS[symbol.min(1)] };
        let at_ms = self.now_ms.max(plan.listed_ms) + 1 + self.prng.exponential_ms(mean_ms) / 1_000;
        self.agenda.enter(at_ms, Step::Publish { symbol, is_trade });
    }

    /// Sends a message, or several trades with one timestamp.
    pub(crate) fn publish(&mut self, symbol: usize, is_trade: bool) {
        let count = if is_trade && self.prng.chance(0.1) { 2 + self.prng.below(self.plan.run_max - 1) } else { 1 };
        for _ in 0..count {
            let message = self.venue.publish(symbol, is_trade, START_MS + self.now_ms);
            for node in (0..2).filter(|_| !message.is_omitted) {
                let Some(connection) = &self.nodes[node].connection else { continue };
                if connection.refused.is_some_and(|(refused, _)| refused == symbol) {
                    self.oracle.refused.insert((node, self.venue.by_payload[&message.payload]));
                } else {
                    self.transmit(node, Packet::Data(message.payload.clone()));
                }
            }
        }
        self.plan_message(symbol, is_trade);
    }

    fn transmit(&mut self, node: usize, packet: Packet) {
        let Some(connection) = &mut self.nodes[node].connection else { return };
        let arrival_ms = self.now_ms + self.plan.latency_ms[node] + self.prng.between_ms(0.0, 4.0) / 1_000;
        connection.last_arrival_ms = connection.last_arrival_ms.max(arrival_ms);
        let (id, after_ms) = (connection.id, connection.last_arrival_ms - self.now_ms);
        self.after(node, after_ms, NodeStep::Arrive(id, packet));
    }

    pub(crate) fn arrive(&mut self, node: usize, subscription: u64, packet: Packet) {
        let now = self.now(node);
        let now_ms = now.us / 1_000;
        let Some(Connection { marks, .. }) = self.nodes[node].connection.as_mut().filter(|it| it.id == subscription)
        else {
            return;
        };
        marks.data_received(now_ms);
        marks.socket_emptied();
        let mut events = Vec::new();
        match packet {
            Packet::Pong(number) => marks.pong_received(number, now_ms),
            Packet::Acknowledgement => marks.requests_sent(Confirmation::Acknowledged, now_ms),
            Packet::Refused(symbol) => {
                events
                    .push(SubscriptionEvent::Refused { symbols: symbol.iter().map(|it| NAMES[*it].into()).collect() });
            }
            Packet::Data(payload) => {
                let frames = vec![Frame { kind: FrameKind::Text, payload, received_at_ns: now.wall_ns }];
                events.push(SubscriptionEvent::Frames { subscription, frames });
            }
        }
        events.extend(
            std::iter::from_fn(|| marks.next_mark()).map(|mark| SubscriptionEvent::Marked { subscription, mark }),
        );
        events.into_iter().for_each(|event| self.feed(node, event));
    }

    pub(crate) fn request_ping(&mut self, node: usize) {
        self.nodes[node].connection.iter_mut().for_each(|it| it.marks.request_ping());
    }

    /// Runs the timers of a node's connection.
    pub(crate) fn tick_connection(&mut self, node: usize) {
        let steady_ms = self.now(node).us / 1_000;
        let Some(connection) = &mut self.nodes[node].connection else { return };
        let is_accepted = connection.refused.take_if(|(_, until_ms)| *until_ms <= self.now_ms).is_some();
        let is_due = connection.marks.ping_due_ms().is_some_and(|due_ms| due_ms <= steady_ms);
        if is_due || self.now_ms >= connection.pinged_ms + PING_INTERVAL_MS {
            connection.pinged_ms = self.now_ms;
            let number = connection.marks.ping_sent(steady_ms);
            connection.marks.expect_answer(steady_ms);
            self.transmit(node, Packet::Pong(number));
        }
        if is_accepted {
            self.transmit(node, Packet::Refused(None));
        }
    }

    fn feed(&mut self, node: usize, event: SubscriptionEvent) {
        self.give(node, WriterInput::Fed { stream: STREAM, slot: ConnectionSlot::Primary, event });
    }
}
