//! `twinfeed feed`: a WebSocket test server with deterministic messages. It sends one numbered sequence on several
//! paths, each delayed by its skew, and keeps a ledger of what it sent to each subscriber. The same port serves the
//! ledger to the verifier over HTTP, and accepts commands that inject faults. The demo runs the feed in-process. It is
//! independent of Twinfeed's nodes.

mod archive;
mod command;
mod ledger;
mod market;
mod own_messages;
mod path_state;
mod request;
mod schedule;
mod server;
mod subscriber;
mod tempo;

use std::{net::SocketAddr, time::Duration};

pub use command::Command;
pub use ledger::{Ledger, Refusal, SubscriberEntry};
pub use server::FeedServer;
pub use tempo::{RatePeriod, Tempo, Timetable};
use twinfeed_runtime::supervise::Supervisor;

use super::pattern::{Pattern, PatternArgs, PatternError};
pub use crate::deprecated::tools_feed::*;

/// An error that prevents the feed from running.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot listen on {address}")]
    Bind {
        address: SocketAddr,
        #[source]
        source: std::io::Error,
    },
    #[error(transparent)]
    Pattern(#[from] PatternError),
    #[error("--{name} must be {bounds}")]
    OutOfBounds { name: &'static str, bounds: &'static str },
}

const EXAMPLES: &str = "\
Control the running feed with POST requests to its address:
  /close/PATH, /reset/PATH             end the path's connections, gracefully or with a TCP reset
  /down/PATH, /up/PATH                 reject new connections (503), or accept them again
  /refuse/PATH/SECONDS                 respond 429 with Retry-After for SECONDS
  /mute/PATH                           stop sending on the path's current connections
  /silence/PATH, /silence/PATH/CHANNEL stop sending all messages, or those of one channel
  /drip/PATH/N, /lack/PATH/N           send only one in N messages, or omit one in N
  /speak/PATH                          send all messages again
  /delay/PATH/MS                       set --subscribe-delay-ms for the path's future connections
  /token/TOKEN                         require this bearer token from now on (401 otherwise)
  /pause, /resume                      pause the whole feed, or continue where it stopped
  /surge/N                             run the whole feed at N times its rate, until /resume
  /start                               start the schedule without waiting for subscribers
  /finish                              end the schedule
Pings are always answered. GET /ledger returns what was sent to each subscriber. GET /archive?from=N&to=M returns the messages with
these numbers, at most 1000, which then count as sent.

A connection receives, in this order: --welcome; after --subscribe-delay-ms the --acks, the --book snapshot and the --backfill; then
the live messages.

Examples:
  twinfeed feed --listen 10.0.0.9:9001 --seconds 10 --repeats 0.3 --wait-subscribers 2 &
  wsctl connector create numbers --url ws://10.0.0.9:9001/a --secondary-url ws://10.0.0.9:9001/b --topic numbers --wait";

/// Arguments of `twinfeed feed`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct Args {
    /// Address to listen on; port 0 picks a free port and prints it.
    #[arg(long, default_value = "127.0.0.1:0")]
    pub listen: SocketAddr,
    /// Comma-separated URL paths; the first has no skew.
    #[arg(long, value_delimiter = ',', default_value = "a,b")]
    pub paths: Vec<String>,
    /// Messages per second on every path. May be a fraction: 0.033 is one message every 30 s.
    #[arg(long, default_value_t = 1000.0)]
    pub rate: f64,
    #[command(flatten)]
    pub pattern: PatternArgs,
    /// Number of messages after which the feed ends.
    #[arg(long, conflicts_with = "seconds")]
    pub count: Option<u64>,
    /// Number of seconds after which the feed ends.
    #[arg(long)]
    pub seconds: Option<f64>,
    /// Delay of each path relative to the previous one, in milliseconds.
    #[arg(long, default_value_t = 20)]
    pub skew_ms: u64,
    /// Maximum additional, continually varying delay, in milliseconds.
    #[arg(long, default_value_t = 0)]
    pub jitter_ms: u64,
    /// Window in which messages are shuffled, differently on each path, in milliseconds.
    #[arg(long, default_value_t = 0)]
    pub reorder_ms: u64,
    /// Shuffle only on this path.
    #[arg(long, value_name = "PATH", requires = "reorder_ms")]
    pub reorder_path: Option<String>,
    /// Number of recent messages sent first to each new subscriber.
    #[arg(long, default_value_t = 0)]
    pub backfill: u64,
    /// Bearer token that subscribers must present (401 otherwise).
    #[arg(long)]
    pub token: Option<String>,
    /// Number of subscribers to wait for before starting.
    #[arg(long, default_value_t = 1)]
    pub wait_subscribers: usize,
    #[command(flatten)]
    pub faults: Faults,
}

/// Faults that the server injects. Times are measured from the start of each connection.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Faults {
    /// Close each connection gracefully (1001) after this many milliseconds.
    #[arg(long)]
    pub close_every_ms: Option<u64>,
    /// Reset each connection after this many milliseconds.
    #[arg(long)]
    pub drop_every_ms: Option<u64>,
    /// Stop sending and reading after this many milliseconds, without closing the connection.
    #[arg(long)]
    pub hang_after_ms: Option<u64>,
    /// Close each connection (1001) on which nothing was sent for this many milliseconds.
    #[arg(long)]
    pub close_idle_ms: Option<u64>,
    /// Send no messages, but answer pings, until a POST to /speak/PATH.
    #[arg(long)]
    pub silent: bool,
    /// Like --silent, for this channel only.
    #[arg(long)]
    pub silent_channel: Option<u32>,
    /// Send only one in this many messages.
    #[arg(long)]
    pub drip: Option<u64>,
    /// Omit one in this many messages.
    #[arg(long)]
    pub lack: Option<u64>,
    /// Inject connection and message faults only on this path.
    #[arg(long)]
    pub fault_path: Option<String>,
    /// Pause the whole feed after every period of this many milliseconds, up to 1000 times. Heartbeats continue.
    #[arg(long, requires = "silence_for_ms")]
    pub silence_every_ms: Option<u64>,
    /// Length of each such pause in milliseconds.
    #[arg(long, requires = "silence_every_ms")]
    pub silence_for_ms: Option<u64>,
    #[command(flatten)]
    pub manners: ConnectionMessageArgs,
}

impl Faults {
    /// Returns the faults that apply to `path`: none if `--fault-path` names another path.
    fn on(&self, path: &str) -> Self {
        let here = self.fault_path.as_ref().is_none_or(|only| only == path);
        if here { self.clone() } else { Self { manners: self.manners.clone(), ..Self::default() } }
    }
}

/// Options for per-connection messages, such as greetings and heartbeats, on every path. The verifier counts these
/// messages separately and does not require them in the topic.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct ConnectionMessageArgs {
    /// Start each connection with a greeting that contains the connection number.
    #[arg(long, conflicts_with = "greet_after_ms")]
    pub welcome: bool,
    /// Confirm each subscription with this many acknowledgements, identical on every connection.
    #[arg(long, default_value_t = 0)]
    pub acks: u16,
    /// Delay before a subscription starts, in milliseconds from the connect or, with --await-subscription, from the
    /// subscriber's text message.
    #[arg(long, default_value_t = 0)]
    pub subscribe_delay_ms: u32,
    /// Send a greeting with the connection number after this many milliseconds.
    #[arg(long)]
    pub greet_after_ms: Option<u64>,
    /// Reply to each text message from a subscriber, such as a subscription request, with the connection number.
    #[arg(long)]
    pub answer: bool,
    /// Send no feed messages until the subscriber has sent a text message; one sent before the greeting is ignored.
    #[arg(long)]
    pub await_subscription: bool,
    /// Interval between heartbeats, which contain the connection number, in milliseconds.
    #[arg(long)]
    pub heartbeat_every_ms: Option<u64>,
    /// Interval between empty text messages, in milliseconds.
    #[arg(long)]
    pub keep_alive_every_ms: Option<u64>,
}

impl Args {
    fn checked(&self) -> Result<(), Error> {
        if !(self.rate > 0.0 && self.rate <= 10_000_000.0) {
            return Err(Error::OutOfBounds { name: "rate", bounds: "above 0 and at most 10000000" });
        }
        if self.paths.is_empty() || self.paths.len() > 64 {
            return Err(Error::OutOfBounds { name: "paths", bounds: "1 to 64 names" });
        }
        if self.seconds.is_some_and(|seconds| !(0.0..=31_536_000.0).contains(&seconds)) {
            return Err(Error::OutOfBounds { name: "seconds", bounds: "between 0 and 31536000" });
        }
        if self.pattern.book.is_some() && self.reorder_ms > 0 {
            return Err(Error::OutOfBounds {
                name: "reorder-ms",
                bounds: "0 with --book: updates depend on their order",
            });
        }
        if self.faults.silence_every_ms == Some(0) {
            return Err(Error::OutOfBounds { name: "silence-every-ms", bounds: "at least 1" });
        }
        let Faults { silent_channel, drip, lack, .. } = self.faults;
        if silent_channel.is_some_and(|channel| channel >= self.pattern.channels) {
            return Err(Error::OutOfBounds { name: "silent-channel", bounds: "below the number of --channels" });
        }
        for (name, many) in [("drip", drip), ("lack", lack)] {
            if many.is_some_and(|many| many < 2) {
                return Err(Error::OutOfBounds { name, bounds: "at least 2" });
            }
        }
        Ok(())
    }

    /// Returns the number of messages after which the feed ends by itself.
    fn end(&self) -> Option<u64> {
        self.count.or_else(|| self.seconds.map(|seconds| (seconds * self.rate) as u64))
    }

    fn schedule(&self, path: usize) -> schedule::Schedule {
        let shuffled = self.reorder_path.as_ref().is_none_or(|only| self.paths.get(path) == Some(only));
        let reorder_ms = if shuffled { self.reorder_ms } else { 0 };
        schedule::Schedule {
            messages_per_second: self.rate,
            skew: Duration::from_millis(self.skew_ms.saturating_mul(path as u64)),
            jitter: Duration::from_millis(self.jitter_ms),
            block: ((self.rate * reorder_ms as f64 / 1000.0) as u64).max(1),
            seed: super::pattern::mix(self.pattern.seed ^ (path as u64 + 1)),
        }
    }
}

/// Runs `twinfeed feed` until it is interrupted. Prints `listening <address>`, and `finished <count>` once the last
/// message has been sent to all subscribers. The ledger remains readable until the interrupt.
///
/// # Errors
/// Invalid arguments, an unusable capture, or an address that cannot be bound.
pub async fn run(args: Args) -> Result<(), Error> {
    let supervisor = Supervisor::default();
    let server = FeedServer::start(args, &supervisor.spawner()).await?;
    println!("listening {}", server.address());
    tokio::select! {
        () = server.finished() => println!("finished {}", server.ledger().sent()),
        _ = tokio::signal::ctrl_c() => {
            supervisor.stop(Duration::from_secs(1)).await;
            return Ok(());
        }
    }
    // Shut down whether the signal arrived or the handler could not be installed: there is nothing left to do.
    let _ = tokio::signal::ctrl_c().await;
    supervisor.stop(Duration::from_secs(1)).await;
    Ok(())
}

fn pattern(args: &Args) -> Result<Pattern, Error> {
    args.checked()?;
    Ok(Pattern::new(args.pattern.clone())?)
}
