//! Runs a job for each owned stream that has an archive, and serves its requests.

use std::collections::BTreeMap;

use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::{CancellationToken, DropGuard};
use twinfeed_model::ids::StreamId;
use twinfeed_runtime::{
    clock::{wall_ms, wall_ns},
    supervise::JobKind,
};
use twinfeed_websocket::Archive;
use twinfeed_writer::{Epoch, Fact};

use super::WriterActor;
use crate::pipeline::archive::{FillJob, OpenGaps, StreamRequest, Topics};

/// The running jobs. Removing one stops it.
pub(super) type ArchiveJobs = BTreeMap<StreamId, ArchiveJob>;

pub(super) struct ArchiveJob {
    /// The epoch and the revision that the job was started under.
    version: (Epoch, u64),
    pub(super) archive: Archive,
    gaps: watch::Sender<OpenGaps>,
    /// The job waits for each answer, so at most a few requests are queued.
    requests: mpsc::UnboundedReceiver<StreamRequest>,
    waiting: Option<(Condition, oneshot::Sender<bool>)>,
    _stop: DropGuard,
}

/// What the answer to a request waits for.
enum Condition {
    CompleteThrough(u64),
    /// The commit of the archived messages. The number is that of the stream's dropped messages before they were added.
    Written(u64),
}

impl WriterActor {
    /// Starts, stops or serves a stream's job. Called whenever the stream is checked.
    pub(super) fn tick_archive(&mut self, stream: StreamId) {
        let Some(setup) = self.stream_table.setup(stream) else { return };
        if setup.feed_options.archive.is_none() && self.archives.is_empty() {
            return;
        }
        let is_wanted = setup.feed_options.archive.is_some() && self.writer.merge_status(stream).is_some();
        let version = self.writer.report(stream).filter(|_| is_wanted).map(|it| (it.epoch, setup.settings.revision));
        let running = self.archives.remove(&stream).filter(|job| Some(job.version) == version);
        let Some(mut job) = running.or_else(|| self.start_archive_job(stream, version?)) else { return };
        self.serve(stream, &mut job);
        if job.waiting.is_some() {
            self.stream_table.touched(stream);
        }
        self.archives.insert(stream, job);
    }

    /// Tells a stream's job about the gaps that the write which has just been ordered carries.
    pub(super) fn archive_notes_write(&self, stream: StreamId) {
        let Some((job, batch)) = self.archives.get(&stream).zip(self.writer.batch_completeness(stream)) else { return };
        job.gaps.send_if_modified(|gaps| {
            gaps.written(batch);
            gaps.set_unsent(self.writer.unsent_gaps(stream)) || !batch.new_gaps.is_empty()
        });
    }

    fn start_archive_job(&self, stream: StreamId, version: (Epoch, u64)) -> Option<ArchiveJob> {
        let setup = self.stream_table.setup(stream)?;
        let archive = Archive::new(setup.feed.clone(), setup.feed_options.archive.clone()?);
        let taps = self.options.taps.clone();
        let connector = &setup.settings.connector;
        let gaps = watch::Sender::new(OpenGaps::default());
        let (sender, requests) = mpsc::unbounded_channel();
        let job = FillJob {
            archive: archive.clone(),
            symbols: setup.feed_options.symbols.names.clone(),
            identity: setup.settings.identity.clone(),
            distinct: setup.settings.merge.distinct,
            topics: Topics { kafka: self.options.kafka.clone(), location: setup.location.clone()?, taps: taps.clone() },
            gaps: gaps.clone(),
            stream: sender,
        };
        let of_operator = taps.backfills().accept(connector);
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        self.options.spawner.spawn(JobKind::FeedSession, format!("backfill of {connector}"), |shutdown| async move {
            shutdown.run_until_cancelled(stopped.run_until_cancelled(job.run(of_operator))).await;
            Ok(())
        });
        Some(ArchiveJob { version, archive, gaps, requests, waiting: None, _stop: stop.drop_guard() })
    }

    fn serve(&mut self, stream: StreamId, job: &mut ArchiveJob) {
        loop {
            // The job must know of a withdrawal before it gets the answer.
            job.gaps.send_if_modified(|gaps| gaps.set_unsent(self.writer.unsent_gaps(stream)));
            if let Some((condition, reply)) = job.waiting.take() {
                let Some(answer) = self.answer(stream, &condition) else {
                    return job.waiting = Some((condition, reply));
                };
                // The job may have been stopped by the node.
                let _ = reply.send(answer);
            }
            match job.requests.try_recv() {
                Err(_) => return,
                Ok(StreamRequest::CompleteThrough { at_ms, reply }) => {
                    job.waiting = Some((Condition::CompleteThrough(at_ms), reply));
                }
                Ok(StreamRequest::Write { mut frames, filled, reply }) => {
                    // Records are searched by their receive times, so those must rise along the topic.
                    let now_ns = wall_ns();
                    frames.iter_mut().for_each(|frame| frame.received_at_ns = now_ns);
                    job.waiting = Some((Condition::Written(self.dropped_messages(stream)), reply));
                    self.learn(Fact::Archived { stream, frames, filled });
                }
                Ok(StreamRequest::ReportFilled { from_ms, to_ms, written, message }) => {
                    self.learn(Fact::Backfilled { stream, from_ms, to_ms, written, message });
                }
                Ok(StreamRequest::ReportFailure { from_ms, to_ms, why }) => {
                    let message = format!("could not fetch missing messages from twinfeed.backfill.url: {why}");
                    let attributes = [("from_ms", from_ms.to_string()), ("to_ms", to_ms.to_string())];
                    self.emit(stream, "backfill.failed", message, &attributes);
                }
            }
        }
    }

    /// Returns the answer to a request, or `None` if it has to wait.
    fn answer(&self, stream: StreamId, condition: &Condition) -> Option<bool> {
        // A new connection may begin with recent messages, which must be in the topic before it is compared.
        let is_read = || self.writer.merge_status(stream).is_some_and(|it| it.own_aligned || it.standby_aligned);
        match *condition {
            Condition::CompleteThrough(at_ms)
                if self.writer.complete_through_ms(stream) >= Some(at_ms) && is_read() =>
            {
                Some(true)
            }
            Condition::CompleteThrough(at_ms) => {
                if wall_ms() >= at_ms {
                    self.connections.request_pings(stream);
                }
                None
            }
            Condition::Written(dropped) => {
                self.writer.has_written_archived(stream).then(|| self.dropped_messages(stream) == dropped)
            }
        }
    }

    fn dropped_messages(&self, stream: StreamId) -> u64 {
        self.writer.report(stream).map_or(0, |report| report.tally.dropped.iter().sum())
    }
}
