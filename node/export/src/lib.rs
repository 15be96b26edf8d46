//! `twinfeed export`: writes the recording of some streams to a file or a dataset, from Kafka alone (docs/export.md).
//!
//! | subject | files |
//! |---|---|
//! | reading Kafka; finding the streams; turning records into rows | `topics.rs`; `catalog.rs`; `stream.rs`, `row.rs` |
//! | `--output`; `--follow`; `--into` | `file.rs`; `follow.rs`; `dataset/`, `layout.rs`, `tables.rs` |
//! | the steps of an export; which offsets it reads | `period.rs`; `start.rs`, `ranges.rs` |
//! | which rows belong to the period; their order | `selection.rs`; `spool.rs`, `order.rs`, `merge.rs` |
//! | the evidence, and the verdict's words; the check of the records themselves | `evidence.rs`, `report.rs`; `checks.rs` |
//! | valid books; the manifest; the files | `gaps.rs`; `manifest.rs`; `output.rs`, `columns.rs` |

#![doc(hidden)]
#![forbid(unsafe_code)]

mod args;
mod catalog;
mod checks;
mod columns;
mod dataset;
mod evidence;
mod file;
mod follow;
mod gaps;
mod layout;
mod manifest;
mod merge;
mod order;
mod output;
mod period;
mod pipe;
mod progress;
mod ranges;
mod report;
mod row;
mod selection;
mod spool;
mod start;
mod stream;
mod tables;
mod topics;

use anyhow::{Result, ensure};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use twinfeed_kafka::kafka::Options;

use self::topics::Topics;
pub use self::{args::Args, dataset::fuzzing::day_of_part};

/// Why there is no export.
#[derive(Debug, thiserror::Error)]
#[error("{0:#}")]
pub struct Error(anyhow::Error);

/// Returns whether the period or the dataset is complete.
///
/// # Errors
/// If no file was written, or the dataset could not be brought up to date.
pub async fn run(args: Args) -> Result<bool, Error> {
    run_until_signal(args).await.map_err(Error)
}

async fn run_until_signal(args: Args) -> Result<bool> {
    if let Some(directory) = args.into.as_ref().filter(|_| args.verify) {
        return dataset::verify(&args, directory);
    }
    let options = kafka_options(&args).await?;
    let stop = CancellationToken::new();
    let topics = Topics::open(options, stop.clone())?;
    let follows = args.follow;
    let mut work = tokio::task::spawn_blocking(move || match (&args.output, &args.into) {
        (Some(path), _) => file::export(&args, path, &topics),
        (_, Some(directory)) => dataset::export(&args, directory, &topics),
        (None, None) => follow::follow(&args, &topics).map(|()| true),
    });
    // It leaves nothing to clean up, so a signal may end it at once.
    if follows {
        return work.await?;
    }
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        result = &mut work => return result?,
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    stop.cancel();
    work.await?
}

async fn kafka_options(args: &Args) -> Result<Options> {
    let mut options = Options::new(Default::default(), "127.0.0.1:9092");
    if let Some(path) = &args.config {
        let node = twinfeed_settings::load(Some(path))?.prepare().await?;
        ensure!(node.aws.is_none(), "an export cannot log in with IAM; give it another login with -X");
        (options.bootstrap, options.properties) = (node.config.kafka.bootstrap, node.config.kafka.properties);
    }
    options.bootstrap = args.bootstrap.clone().unwrap_or(options.bootstrap);
    options.properties.extend(args.properties.iter().cloned());
    options.check()?;
    Ok(options)
}
