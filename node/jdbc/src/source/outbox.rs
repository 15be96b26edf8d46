//! Turns a loop that sends batches into a task that is polled for them, so that a statement can stay open between polls.

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use tokio::sync::{mpsc, watch};
use twinfeed_connectors::{Polled, SourceTask, TaskError};

pub(super) struct Outbox {
    batches: mpsc::Sender<Polled>,
    /// The topics of the task's tables.
    pub(super) topics: watch::Sender<Vec<String>>,
}

impl Outbox {
    /// Ends the current poll with a batch, and returns when the next poll starts.
    pub(super) async fn send(&self, polled: Polled) {
        // The receiver lives as long as the loop does.
        let _ = self.batches.send(polled).await;
        let _ = self.batches.reserve().await;
    }
}

struct Driven {
    work: Result<BoxFuture<'static, TaskError>, TaskError>,
    batches: mpsc::Receiver<Polled>,
    topics: watch::Sender<Vec<String>>,
}

/// Returns a task that runs `work` only during its polls.
pub(super) fn drive<F>(work: impl FnOnce(Outbox) -> F) -> Box<dyn SourceTask>
where
    F: Future<Output = TaskError> + Send + 'static,
{
    let (sender, batches) = mpsc::channel(1);
    let outbox = Outbox { batches: sender, topics: watch::Sender::default() };
    Box::new(Driven { topics: outbox.topics.clone(), work: Ok(Box::pin(work(outbox))), batches })
}

#[async_trait]
impl SourceTask for Driven {
    async fn poll(&mut self) -> Result<Polled, TaskError> {
        let work = self.work.as_mut().map_err(|error| error.clone())?;
        let error = tokio::select! {
            biased;
            Some(polled) = self.batches.recv() => return Ok(polled),
            error = work => error,
        };
        self.work = Err(error.clone());
        Err(error)
    }

    fn topics(&self) -> Vec<String> {
        self.topics.borrow().clone()
    }
}
