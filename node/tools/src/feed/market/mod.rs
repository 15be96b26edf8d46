//! `twinfeed feed market`: a test venue with many symbols. `symbol` computes each symbol's messages from the seed and the
//! time, so trading goes on while no client is connected. `venue` holds the listings and the limits, `endpoints` answers
//! HTTP requests, and `connection` serves a WebSocket.

mod connection;
mod endpoints;
mod symbol;
mod venue;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use tokio::{
    net::{TcpListener, TcpStream},
    time::timeout,
};
use tracing::debug;
use twinfeed_runtime::supervise::{JobKind, Supervisor};

use self::venue::Venue;
use super::{
    Error,
    request::{Request, answer, upgrade},
    server::{ACCEPT_PAUSE, REQUEST_MAX},
};

const EXAMPLES: &str = "\
The symbols are S0001, S0002 and so on. Connect to /ws and send, for example:
  {\"method\":\"SUBSCRIBE\",\"params\":[\"s0001@trade\",\"s0001@depth\"],\"id\":1}
The answer is {\"result\":null,\"id\":1}, or has the member error if a symbol is not listed or a limit is exceeded. A rejected message
changes nothing. The method UNSUBSCRIBE ends subscriptions. A book update has its first number in U and its last in u.

GET requests to the same address:
  /symbols                            all symbols, with the status TRADING or DELISTED
  /depth?symbol=S                     the symbol's book, as of the update number lastUpdateId
  /trades?symbol=S&from=MS&to=MS      the trades in this period, including both ends; repeat with &page=N while next is a number
  /history?symbol=S&page=N            all messages of the symbol, in pages of 10000, without a rate limit and during outages
  /statistics                         the numbers of requests, refusals and rejected subscriptions
POST requests that control the venue:
  /list/S, /delist/S                  start trading in a new symbol, or end it for good
  /down, /up                          close all connections and answer 503 while trading goes on, or end that outage
  /finish                             end trading in all symbols, which stay listed

Examples:
  twinfeed feed market --listen 10.0.0.9:9002 --symbols 1000 &";

/// Arguments of `twinfeed feed market`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct MarketArgs {
    /// Address to listen on; port 0 picks a free port and prints it.
    #[arg(long, default_value = "127.0.0.1:0")]
    listen: SocketAddr,
    /// Number of symbols at the start, at most 100000.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=venue::SYMBOLS_MAX as i64))]
    symbols: u32,
    /// Time between two messages of one symbol, in milliseconds. Book updates and trades alternate.
    #[arg(long, default_value_t = 1000, value_parser = at_least_one())]
    interval_ms: u32,
    /// Seed for prices, quantities and update numbers.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Unix time in milliseconds at which trading began. With the same time, a restarted venue has the same messages. Default: now.
    #[arg(long)]
    since_ms: Option<u64>,
    /// Maximum number of symbols in one subscription message.
    #[arg(long, default_value_t = 50, value_parser = at_least_one())]
    symbols_per_message: u32,
    /// Maximum number of symbols on one connection.
    #[arg(long, default_value_t = 200, value_parser = at_least_one())]
    symbols_per_connection: u32,
    /// Maximum rate of text messages from one connection. A connection that exceeds it is closed (1008).
    #[arg(long, default_value_t = 10, value_parser = at_least_one())]
    messages_per_second: u32,
    /// Maximum rate of requests from all clients, for /depth and for /trades. Others get 429 with Retry-After.
    #[arg(long, default_value_t = 50, value_parser = at_least_one())]
    requests_per_second: u32,
    /// Maximum number of trades in one response of /trades.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    page_size: u32,
}

fn at_least_one() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..)
}

/// Runs the venue until it is interrupted. Prints `listening <address>`.
pub(super) async fn run(args: MarketArgs) -> Result<(), Error> {
    let bind = |source| Error::Bind { address: args.listen, source };
    let listener = TcpListener::bind(args.listen).await.map_err(bind)?;
    println!("listening {}", listener.local_addr().map_err(bind)?);
    let venue = Arc::new(Venue::new(args));
    let supervisor = Supervisor::default();
    let accepting = async {
        loop {
            let Ok((stream, _)) = listener.accept().await else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let venue = Arc::clone(&venue);
            supervisor.spawner().spawn(JobKind::Tool, "market-connection", |stop| async move {
                if let Some(Err(error)) = stop.run_until_cancelled(serve(&venue, stream)).await {
                    debug!(%error, "connection to the market ended");
                }
                Ok(())
            });
        }
    };
    tokio::select! {
        () = accepting => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    supervisor.stop(Duration::from_secs(1)).await;
    Ok(())
}

async fn serve(venue: &Venue, mut stream: TcpStream) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let Ok(request) = timeout(REQUEST_MAX, Request::read(&mut stream)).await else { return Ok(()) };
    let Some(request) = request? else { return Ok(()) };
    let outages = venue.state().outages_unless_down();
    if let (Some(key), "/ws", Some(outages)) = (&request.websocket_key, request.path.as_str(), outages) {
        upgrade(&mut stream, key).await?;
        return connection::serve(venue, outages, stream, request.rest).await.map_err(std::io::Error::other);
    }
    let (status, body) = endpoints::respond(venue, &request);
    answer(&mut stream, status, &body).await
}
