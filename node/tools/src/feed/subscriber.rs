//! One connection of the test feed. Sends the messages due on its path, several frames per write, and its per-connection
//! messages; answers pings and closes; and injects the configured faults. A slow subscriber does not delay the others.

use std::{sync::Arc, time::Duration};

use futures_util::{SinkExt, StreamExt};
use tokio::{
    net::TcpStream,
    sync::broadcast,
    time::{Instant, sleep_until},
};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        self, Message, Utf8Bytes,
        protocol::{CloseFrame, Role, WebSocketConfig, frame::coding::CloseCode},
    },
};
use twinfeed_runtime::clock::wall_ms;

use super::{
    ConnectionMessageArgs, Faults,
    own_messages::OwnMessageSource,
    path_state::{Admission, ConnectionCommand},
    schedule::Schedule,
    server::Shared,
};
use crate::book::Snapshot;

/// Maximum number of messages between ledger updates, so that a dropped connection is not credited with many more.
const BATCH_MESSAGES_MAX: u64 = 512;
/// The same limit in bytes, because large messages take longer to send.
const BATCH_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Size of the buffer in which frames are collected before a write, in bytes.
const WRITE_BUFFER_BYTES: usize = 64 * 1024;
/// A duration long enough to mean never.
const NEVER: Duration = Duration::from_secs(86_400 * 365);

/// A connected subscriber of one path.
pub(super) struct Subscriber {
    shared: Arc<Shared>,
    path: usize,
}

/// A connection fault to inject.
#[derive(Debug, Clone, Copy)]
enum Fault {
    Close,
    Drop,
    Hang,
}

/// The state of one connection.
#[derive(Debug)]
struct Connection {
    id: u64,
    position: u64,
    /// True if the subscription starts after the connect. Its position is then chosen when it starts.
    is_delayed: bool,
    /// True after a `mute` command: no more feed messages are sent.
    muted: bool,
    own_messages: OwnMessageSource,
    /// Time of the last non-empty message sent.
    sent_at: Instant,
    /// Time of the next schedule check.
    next: Instant,
}

type Socket = WebSocketStream<TcpStream>;

impl Subscriber {
    pub(super) fn new(shared: Arc<Shared>, path: usize) -> Self {
        Self { shared, path }
    }

    /// Serves the connection until it ends. `rest` holds the bytes read after the upgrade request.
    pub(super) async fn run(self, stream: TcpStream, rest: Vec<u8>) {
        let config = WebSocketConfig::default()
            .read_buffer_size(4 * 1024)
            .write_buffer_size(WRITE_BUFFER_BYTES)
            .max_message_size(Some(1024 * 1024));
        let mut socket = WebSocketStream::from_partially_read(stream, rest, Role::Server, Some(config)).await;
        let name = &self.shared.args.paths[self.path];
        let connected_at_ms = wall_ms();
        let mut commands = self.shared.commands();
        if self.shared.admission(self.path) != Admission::Welcome {
            return;
        }
        let position = self.shared.position(&self.shared.schedule(self.path));
        let id = self.shared.opened(name, position, connected_at_ms);
        let now = Instant::now();
        let args = &self.shared.args;
        let message_args = ConnectionMessageArgs {
            subscribe_delay_ms: self.shared.subscribe_delay_ms(self.path),
            ..args.faults.manners.clone()
        };
        let own_messages = OwnMessageSource::new(id, args.pattern.seed, &message_args, now);
        let is_delayed = message_args.await_subscription || message_args.subscribe_delay_ms > 0;
        let connection = Connection { id, position, is_delayed, muted: false, own_messages, sent_at: now, next: now };
        let why = match self.serve(&mut socket, &mut commands, connection).await {
            Ok(why) => why.to_owned(),
            Err(error) => error.to_string(),
        };
        self.shared.ended(id, &why);
    }

    async fn serve(
        &self,
        socket: &mut Socket,
        commands: &mut broadcast::Receiver<(usize, ConnectionCommand)>,
        mut connection: Connection,
    ) -> Result<&'static str, tungstenite::Error> {
        let schedule = self.shared.schedule(self.path);
        let faults = self.shared.args.faults.on(&self.shared.args.paths[self.path]);
        let (fault, fault_at) = first_fault(&faults);
        let idle_max = faults.close_idle_ms.map_or(NEVER, Duration::from_millis);
        let mut is_started = false;
        let welcome = faults.manners.welcome.then(|| connection.own_messages.welcome());
        send_own_message(socket, &mut connection, welcome).await?;
        loop {
            self.subscribe(socket, &schedule, &mut connection).await?;
            let own_message_at = connection.own_messages.due();
            tokio::select! {
                biased;
                () = self.shared.stopped() => return Ok("the feed stopped"),
                () = sleep_until(fault_at) => return self.inject(fault, socket).await,
                () = sleep_until(connection.sent_at + idle_max) => return self.inject(Fault::Close, socket).await,
                command = Shared::command(commands, self.path) => match command {
                    ConnectionCommand::Close => return self.inject(Fault::Close, socket).await,
                    ConnectionCommand::Reset => return self.inject(Fault::Drop, socket).await,
                    ConnectionCommand::Mute => connection.muted = true,
                },
                () = sleep_until(own_message_at.unwrap_or(fault_at)), if own_message_at.is_some() => {
                    let own_message = connection.own_messages.take(Instant::now());
                    send_own_message(socket, &mut connection, own_message).await?;
                }
                _ = self.shared.started(), if !is_started => is_started = true,
                () = sleep_until(connection.next), if is_started => {
                    connection.next = Instant::now() + schedule.pause();
                    self.send_due(socket, &schedule, &mut connection).await?;
                }
                message = socket.next() => match message {
                    None => return Ok("closed by the subscriber"),
                    Some(Ok(Message::Text(_))) => {
                        let answer = connection.own_messages.on_text(Instant::now());
                        send_own_message(socket, &mut connection, answer).await?;
                    }
                    Some(Ok(_)) => {}
                    Some(Err(error)) => return Err(error),
                },
            }
        }
    }

    /// Starts the subscription if it is due: sends the acknowledgements and the snapshot that precede its first message.
    async fn subscribe(
        &self,
        socket: &mut Socket,
        schedule: &Schedule,
        connection: &mut Connection,
    ) -> Result<(), tungstenite::Error> {
        let Some(acks) = connection.own_messages.subscribe(Instant::now()) else { return Ok(()) };
        if connection.is_delayed {
            connection.position = self.shared.position(schedule);
            self.shared.ledger().subscribed(connection.id, connection.position);
        }
        let snapshot = Snapshot::at(&self.shared.pattern, connection.position);
        for text in acks.into_iter().chain(snapshot.as_ref().map(Snapshot::payload)) {
            send_own_message(socket, connection, Some(text)).await?;
        }
        Ok(())
    }

    /// Sends the messages that are due and not withheld, and records them in the ledger.
    async fn send_due(
        &self,
        socket: &mut Socket,
        schedule: &Schedule,
        connection: &mut Connection,
    ) -> Result<(), tungstenite::Error> {
        let pattern = &self.shared.pattern;
        let end = self.shared.end();
        let batch = ((BATCH_BYTES_MAX / pattern.args().size.max(1)) as u64).clamp(1, BATCH_MESSAGES_MAX);
        let due = self.shared.due(schedule);
        let withheld = self.shared.withheld(self.path);
        let may_send = !connection.muted && connection.own_messages.is_subscribed();
        while connection.position < due {
            let until = due.min(connection.position + batch);
            let messages = (connection.position..until).map(|position| schedule.message(position, end));
            let sent: Vec<u64> = messages.filter(|n| may_send && !withheld.holds(*n, pattern.channel(*n))).collect();
            for n in &sent {
                let text = Utf8Bytes::try_from(pattern.payload_on(*n, connection.id))
                    .map_err(|error| tungstenite::Error::Utf8(error.to_string()))?;
                socket.feed(Message::Text(text)).await?;
            }
            if !sent.is_empty() {
                socket.flush().await?;
                connection.sent_at = Instant::now();
            }
            connection.position = until;
            self.shared.sent(connection.id, until, sent);
        }
        Ok(())
    }

    async fn inject(&self, fault: Fault, socket: &mut Socket) -> Result<&'static str, tungstenite::Error> {
        match fault {
            Fault::Close => {
                let frame = CloseFrame { code: CloseCode::Away, reason: "the feed restarts".into() };
                socket.send(Message::Close(Some(frame))).await?;
                while let Some(Ok(_)) = socket.next().await {}
                Ok("fault: closed")
            }
            Fault::Drop => {
                // With zero linger, the kernel sends a reset and discards unsent data.
                socket.get_ref().set_zero_linger()?;
                Ok("fault: reset")
            }
            Fault::Hang => {
                self.shared.stopped().await;
                Ok("fault: hung until the feed stopped")
            }
        }
    }
}

/// Returns the first fault of a connection that starts now, and its time.
fn first_fault(faults: &Faults) -> (Fault, Instant) {
    let all = [
        (Fault::Close, faults.close_every_ms),
        (Fault::Drop, faults.drop_every_ms),
        (Fault::Hang, faults.hang_after_ms),
    ];
    let due = all.into_iter().filter_map(|(fault, ms)| Some((fault, ms?)));
    let (fault, after) = match due.min_by_key(|(_, ms)| *ms) {
        Some((fault, ms)) => (fault, Duration::from_millis(ms)),
        None => (Fault::Hang, NEVER),
    };
    (fault, Instant::now() + after)
}

/// Sends a per-connection message, if there is one.
async fn send_own_message(
    socket: &mut Socket,
    connection: &mut Connection,
    own_message: Option<String>,
) -> Result<(), tungstenite::Error> {
    let Some(text) = own_message else { return Ok(()) };
    if !text.is_empty() {
        connection.sent_at = Instant::now();
    }
    socket.send(Message::text(text)).await
}
