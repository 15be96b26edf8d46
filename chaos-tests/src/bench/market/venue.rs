//! Serves a market over `wss`, and its symbols and books over HTTP, on one thread. It has no limits and no faults.

use std::{
    collections::{HashMap, HashSet},
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant, UNIX_EPOCH},
};

use anyhow::Result;
use axum::{Router, extract::Query, routing::get};
use futures_util::{SinkExt as _, StreamExt as _, stream::FuturesUnordered};
use rand::{SeedableRng as _, rngs::StdRng};
use serde_json::{Value, json};
use tokio::{
    net::{TcpListener, TcpStream},
    runtime::Runtime,
    sync::broadcast,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{ServerConfig, crypto::aws_lc_rs, pki_types::PrivateKeyDer},
};
use tokio_tungstenite::tungstenite::{
    Message,
    handshake::server::{Request, Response},
};

use super::messages::{self, Event, Market};

const TICK: Duration = Duration::from_millis(1);
/// A subscriber that is this many ticks behind is disconnected.
const BACKLOG_TICKS: usize = 65_536;

/// A running venue. Dropping it closes all connections.
pub(super) struct Venue {
    pub(super) websocket: SocketAddr,
    pub(super) http: SocketAddr,
    pub(super) certificate_pem: String,
    _runtime: Runtime,
}

type Events = broadcast::Sender<Arc<[Event]>>;

fn lock(market: &Mutex<Market>) -> MutexGuard<'_, Market> {
    market.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Venue {
    pub(super) fn start(market: Market, per_second: u64) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let bind = || runtime.block_on(TcpListener::bind("127.0.0.1:0"));
        let (sockets, requests) = (bind()?, bind()?);
        let (websocket, http) = (sockets.local_addr()?, requests.local_addr()?);
        let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        let key = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
        let config = ServerConfig::builder_with_provider(aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![identity.cert.der().clone()], key)?;
        let tls = TlsAcceptor::from(Arc::new(config));
        let market = Arc::new(Mutex::new(market));
        let events = Events::new(BACKLOG_TICKS);
        runtime.spawn(publish(Arc::clone(&market), per_second, events.clone()));
        runtime.spawn(async move {
            let mut connections = FuturesUnordered::new();
            loop {
                tokio::select! {
                    Ok((connection, _)) = sockets.accept() => connections.push(serve(connection, tls.clone(), events.clone())),
                    Some(_ended) = connections.next() => {}
                }
            }
        });
        let book = move |Query(query): Query<HashMap<String, String>>| {
            let symbol = query.get("symbol").and_then(|name| messages::symbol_index(name));
            std::future::ready(symbol.map(|symbol| lock(&market).book(symbol)).unwrap_or_default())
        };
        let routes =
            Router::new().route("/api/v3/exchangeInfo", get(messages::symbol_list())).route("/api/v3/depth", get(book));
        runtime.spawn(async { axum::serve(requests, routes).await });
        Ok(Self { websocket, http, certificate_pem: identity.cert.pem(), _runtime: runtime })
    }
}

async fn publish(market: Arc<Mutex<Market>>, per_second: u64, events: Events) {
    let mut random = StdRng::seed_from_u64(1);
    let began = Instant::now();
    let mut sent = 0;
    loop {
        tokio::time::sleep(TICK).await;
        let due = (began.elapsed().as_secs_f64() * per_second as f64) as u64;
        let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        let mut market = lock(&market);
        // The market goes on without subscribers.
        let _ = events.send((sent..due).map(|_| market.next(&mut random, now_ms)).collect());
        sent = due;
    }
}

/// A client subscribes with messages, or to a combined stream in its URL.
async fn serve(connection: TcpStream, tls: TlsAcceptor, events: Events) -> Result<()> {
    connection.set_nodelay(true)?;
    let mut channels = HashSet::new();
    let read_url = |request: &Request, response: Response| {
        channels
            .extend(request.uri().query().unwrap_or_default().split(['=', '/']).filter_map(messages::channel_index));
        Ok(response)
    };
    let mut socket = tokio_tungstenite::accept_hdr_async(tls.accept(connection).await?, read_url).await?;
    let is_combined = !channels.is_empty();
    let mut events = events.subscribe();
    loop {
        tokio::select! {
            // A pong must not overtake earlier messages.
            biased;
            batch = events.recv() => {
                for event in batch?.iter().filter(|event| channels.contains(&event.channel)) {
                    socket.feed(Message::text(if is_combined { messages::combined(event) } else { event.text.clone() })).await?;
                }
            }
            message = socket.next() => match message.transpose()? {
                None => return Ok(()),
                Some(Message::Text(text)) => {
                    let request: Value = serde_json::from_str(&text)?;
                    let names = request["params"].as_array().into_iter().flatten();
                    channels.extend(names.filter_map(|name| messages::channel_index(name.as_str()?)));
                    socket.feed(Message::text(json!({"result": null, "id": request["id"]}).to_string())).await?;
                }
                Some(_) => {}
            },
        }
        socket.flush().await?;
    }
}
