//! One WebSocket connection of the test venue: it answers subscription messages and sends what is due.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::{SinkExt as _, StreamExt as _};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{
    net::TcpStream,
    time::{MissedTickBehavior, interval},
};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Error, Message,
        protocol::{CloseFrame, Role, WebSocketConfig, frame::coding::CloseCode},
    },
};

use super::{
    MarketArgs,
    symbol::Channel,
    venue::{Allowance, State, Venue},
};

/// The longest delay of a message. A shorter one would cost more CPU time than the messages do.
const TICK: Duration = Duration::from_millis(25);
/// Enough to name ten thousand symbols.
const REQUEST_BYTES_MAX: usize = 1024 * 1024;
/// The library clears this buffer before each read, so its default of 128 KiB is slow.
const READ_BUFFER_BYTES: usize = 4 * 1024;

#[derive(Deserialize)]
struct SubscriptionRequest {
    method: Method,
    params: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Method {
    Subscribe,
    Unsubscribe,
}

/// What one connection has subscribed to. A symbol is named by its position.
#[derive(Default)]
struct Subscriptions {
    channels: BTreeMap<usize, BTreeSet<Channel>>,
    /// The next message of each symbol, as its time, the symbol and its number. All connections send in this order.
    upcoming: BTreeSet<(u64, usize, u64)>,
}

/// Serves the connection until it ends or the next outage begins. `rest` holds the bytes read after the upgrade request.
pub(super) async fn serve(venue: &Venue, outages: u64, stream: TcpStream, rest: Vec<u8>) -> Result<(), Error> {
    let config =
        WebSocketConfig::default().read_buffer_size(READ_BUFFER_BYTES).max_message_size(Some(REQUEST_BYTES_MAX));
    let mut socket = WebSocketStream::from_partially_read(stream, rest, Role::Server, Some(config)).await;
    let mut subscriptions = Subscriptions::default();
    let mut allowance = Allowance::new(venue.args.messages_per_second);
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        let request = tokio::select! {
            _ = ticks.tick() => None,
            received = socket.next() => match received.transpose()? {
                Some(Message::Text(text)) => Some(text),
                Some(_) => None,
                None => return Ok(()),
            },
        };
        let outgoing = {
            let state = &mut *venue.state();
            let now_ms = venue.now_ms();
            if state.outages_unless_down() != Some(outages) {
                return Ok(());
            }
            if request.is_some() && !allowance.take(now_ms) {
                state.statistics.exceeded_limits += 1;
                None
            } else {
                let mut texts = subscriptions.due(state, now_ms);
                texts.extend(request.map(|text| subscriptions.answer(&text, &venue.args, state, now_ms)));
                Some(texts)
            }
        };
        let Some(texts) = outgoing else {
            let frame = CloseFrame { code: CloseCode::Policy, reason: "too many messages per second".into() };
            return socket.close(Some(frame)).await;
        };
        for text in texts {
            socket.feed(Message::text(text)).await?;
        }
        socket.flush().await?;
    }
}

impl Subscriptions {
    /// Returns the messages that have become due.
    fn due(&mut self, state: &State, now_ms: u64) -> Vec<String> {
        let mut texts = Vec::new();
        while let Some(&(at_ms, position, number)) = self.upcoming.first()
            && at_ms <= now_ms
        {
            self.upcoming.pop_first();
            let symbol = &state.symbols[position];
            let is_wanted = self.channels.get(&position).is_some_and(|it| it.contains(&Channel::of(number)));
            // Trading may have ended since this message was scheduled.
            if is_wanted && symbol.time_ms(number).is_some() {
                texts.push(symbol.message(number));
            }
            self.upcoming.extend(symbol.time_ms(number + 1).map(|at_ms| (at_ms, position, number + 1)));
        }
        texts
    }

    /// Carries out a client's message, entirely or not at all, and returns the answer. Nothing may be due at `now_ms`.
    fn answer(&mut self, text: &str, args: &MarketArgs, state: &mut State, now_ms: u64) -> String {
        let message: Value = serde_json::from_str(text).unwrap_or_default();
        let request = SubscriptionRequest::deserialize(&message).map_err(|error| format!("invalid request: {error}"));
        match request.and_then(|request| self.change(&request, args, state, now_ms)) {
            Ok(()) => json!({ "result": null, "id": message["id"] }).to_string(),
            Err(why) => json!({ "error": why, "id": message["id"] }).to_string(),
        }
    }

    fn change(
        &mut self,
        request: &SubscriptionRequest,
        args: &MarketArgs,
        state: &mut State,
        now_ms: u64,
    ) -> Result<(), String> {
        let mut named: BTreeMap<usize, BTreeSet<Channel>> = BTreeMap::new();
        for stream in &request.params {
            let (name, channel) = match stream.split_once('@') {
                Some((name, "trade")) => (name, Channel::Trade),
                Some((name, "depth")) => (name, Channel::Depth),
                _ => return Err(format!("{stream} must end with @trade or @depth")),
            };
            let is_known = |at: &usize| state.symbols[*at].is_listed || matches!(request.method, Method::Unsubscribe);
            let Some(position) = state.position(name).filter(is_known) else {
                state.statistics.unknown_symbols += 1;
                return Err(format!("unknown symbol {name}"));
            };
            named.entry(position).or_default().insert(channel);
        }
        let new = named.keys().filter(|position| !self.channels.contains_key(position)).count();
        let exceeded = match request.method {
            _ if named.len() > args.symbols_per_message as usize => Some((args.symbols_per_message, "message")),
            Method::Subscribe if self.channels.len() + new > args.symbols_per_connection as usize => {
                Some((args.symbols_per_connection, "connection"))
            }
            Method::Subscribe | Method::Unsubscribe => None,
        };
        if let Some((limit, unit)) = exceeded {
            state.statistics.exceeded_limits += 1;
            return Err(format!("the limit is {limit} symbols per {unit}"));
        }
        for (position, channels) in named {
            let subscribed = self.channels.entry(position).or_default();
            *subscribed = match request.method {
                Method::Subscribe => &*subscribed | &channels,
                Method::Unsubscribe => &*subscribed - &channels,
            };
            // A symbol that was subscribed already has exactly this entry.
            let next = state.symbols[position].count_through(now_ms);
            self.upcoming.extend(state.symbols[position].time_ms(next).map(|at_ms| (at_ms, position, next)));
        }
        self.channels.retain(|_, channels| !channels.is_empty());
        self.upcoming.retain(|(_, position, _)| self.channels.contains_key(position));
        Ok(())
    }
}
