//! `twinfeed demo`: demonstrates the delivery guarantee in one terminal. It runs a numbered A/B feed in this process,
//! three real nodes as child processes, Kafka (librdkafka's in-process mock, or a real cluster) and a connector. It then
//! kills the owner repeatedly with SIGKILL while an independent verifier reads the topic. Nothing outlives the demo.

mod children;
mod kafka;
mod scenario;
mod screen;

use std::{path::PathBuf, time::Duration};

use super::{feed, verify};

/// Arguments of `twinfeed demo`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = "Examples:\n  twinfeed demo --kills 1 --calm 3 --bootstrap 10.0.0.11:9092")]
pub struct Args {
    /// Number of times to kill the owner
    #[arg(long, default_value_t = 3)]
    pub kills: u32,
    /// Feed rate, in messages per second
    #[arg(long, default_value_t = 5_000.0)]
    pub rate: f64,
    /// Fraction of messages that repeat an earlier one byte for byte
    #[arg(long, default_value_t = 0.3)]
    pub repeats: f64,
    /// Replay a capture (one message per line: unix_time TAB payload) instead of the numbered feed
    #[arg(long, value_name = "FILE")]
    pub replay: Option<PathBuf>,
    /// Address of a real Kafka broker. Default: an in-process mock, which does not fence producers
    #[arg(long, value_name = "HOST:PORT")]
    pub bootstrap: Option<String>,
    /// Seconds of undisturbed traffic before each kill
    #[arg(long, default_value_t = 10)]
    pub calm: u64,
}

/// An error that prevents the demo from running.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{what}")]
    Io {
        what: String,
        #[source]
        source: std::io::Error,
    },
    #[error("the mock Kafka did not start; use --bootstrap with a real Kafka")]
    Mock(#[source] rdkafka::error::KafkaError),
    #[error(transparent)]
    Feed(#[from] feed::Error),
    #[error(transparent)]
    Verify(#[from] verify::Error),
    #[error("admin API request failed: {0}")]
    Admin(String),
    #[error("{what} did not happen within {} s; the nodes' logs are in {}", waited.as_secs(), logs.display())]
    Waited { what: &'static str, waited: Duration, logs: PathBuf },
    #[error("interrupted")]
    Interrupted,
}

/// Runs the demo. Returns true if nothing was lost, duplicated or reordered.
///
/// # Errors
/// Fails if the demo cannot run to its end. The child processes are stopped in every case.
pub async fn run(args: Args) -> Result<bool, Error> {
    let interrupted = async {
        if tokio::signal::ctrl_c().await.is_err() {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        outcome = scenario::run(args) => outcome,
        () = interrupted => Err(Error::Interrupted),
    }
}
