//! A WebSocket server on loopback that does what a test's script says. One thread serves all its connections.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard},
    thread,
    time::Duration,
};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::oneshot,
    time::{MissedTickBehavior, interval},
};
use tokio_tungstenite::tungstenite::handshake::server::{Request, Response};

use super::connection::Connection;

/// The behaviour of a server. Its methods must not block.
pub trait Script: Send + 'static {
    const TICK: Duration = Duration::from_millis(20);

    /// Accepts a connection, or refuses it with an HTTP status. The client gets the answer afterwards, so it misses no message
    /// once it counts as connected.
    fn open(&mut self, connection: Connection) -> Result<(), u16>;

    fn receive(&mut self, _connection: &Connection, _text: &str) {}

    /// Learns that an accepted connection has ended.
    fn close(&mut self, connection: &Connection);

    fn tick(&mut self) {}
}

/// A running server. Dropping it closes its connections.
#[derive(Debug)]
pub struct ScriptedServer<S> {
    pub address: SocketAddr,
    script: Arc<Mutex<S>>,
    _running: oneshot::Sender<()>,
}

impl<S: Script> ScriptedServer<S> {
    pub fn start(script: S) -> Self {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        listener.set_nonblocking(true).expect("the socket is new");
        let (running, stopped) = oneshot::channel();
        let address = listener.local_addr().expect("the socket is bound");
        let server = Self { address, script: Arc::new(Mutex::new(script)), _running: running };
        let script = Arc::clone(&server.script);
        thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.block_on(run(listener, &script, stopped));
        });
        server
    }

    pub fn url(&self, path: &str) -> String {
        format!("ws://{}/{path}", self.address)
    }

    /// Locks the script. The server stands still until the guard is dropped.
    pub fn script(&self) -> MutexGuard<'_, S> {
        lock(&self.script)
    }
}

async fn run<S: Script>(listener: std::net::TcpListener, script: &Mutex<S>, mut stopped: oneshot::Receiver<()>) {
    let listener = TcpListener::from_std(listener).expect("the runtime has a reactor");
    let mut connections = FuturesUnordered::new();
    let mut ticks = interval(S::TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        tokio::select! {
            _ = &mut stopped => return,
            _ = ticks.tick() => lock(script).tick(),
            Ok((stream, _)) = listener.accept() => connections.push(serve(stream, script)),
            Some(()) = connections.next() => {}
        }
    }
}

async fn serve(stream: TcpStream, script: &Mutex<impl Script>) {
    // A socket that is already closed fails in the handshake.
    let _ = stream.set_nodelay(true);
    let mut accepted = None;
    let admit = |request: &Request, response: Response| {
        let connection = Connection::new(request.uri().to_string());
        let refusal = |status| Response::builder().status(status).body(None).expect("an HTTP status");
        lock(script).open(connection.clone()).map_err(refusal)?;
        accepted = Some(connection);
        Ok(response)
    };
    let socket = tokio_tungstenite::accept_hdr_async(stream, admit).await;
    let Some(connection) = accepted else { return };
    if let Ok(socket) = socket {
        // A connection that fails has ended like any other.
        let _ = connection.run(socket, |text| lock(script).receive(&connection, text)).await;
    }
    lock(script).close(&connection);
}

fn lock<S>(script: &Mutex<S>) -> MutexGuard<'_, S> {
    script.lock().expect("the script has not panicked")
}

/// The script that sends the test's messages to all open connections.
#[derive(Debug, Default)]
pub struct Broadcast {
    pub connections: Vec<Connection>,
    /// New connections get status 503.
    pub is_refusing: bool,
}

impl Broadcast {
    pub fn send(&self, texts: impl IntoIterator<Item = String>) {
        for text in texts {
            self.connections.iter().for_each(|connection| connection.send(text.as_str()));
        }
    }
}

impl Script for Broadcast {
    fn open(&mut self, connection: Connection) -> Result<(), u16> {
        if self.is_refusing {
            return Err(503);
        }
        self.connections.push(connection);
        Ok(())
    }

    fn close(&mut self, connection: &Connection) {
        self.connections.retain(|open| open != connection);
    }
}
