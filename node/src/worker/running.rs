//! One writer on this node with its streams, or the reason why it is not running.

use std::{collections::BTreeMap, sync::Arc};

use tokio::sync::{mpsc, watch};
use twinfeed_cluster::{
    control::{RoleSpec, StreamSpec},
    relay,
    relay_session::SessionOffer,
};
use twinfeed_kafka::kafka;
use twinfeed_model::{
    connector::Connector,
    ids::{Epoch, NodeId, StreamId, WriterId},
    report::{Role, WriterReport},
};
use twinfeed_runtime::supervise::{JobHandle, JobKind, Spawner};

use super::{history::History, start::StartError};
use crate::pipeline::{self, SplitStream, StreamDefinition, WriterHandle};

/// A role of this node, and the jobs that carry it out.
pub(super) struct RunningWriter {
    pub(super) spec: RoleSpec,
    run_state: WriterRunState,
    streams: BTreeMap<String, Stream>,
    relay: Option<JobHandle>,
}

enum WriterRunState {
    Writer { handle: WriterHandle, job: JobHandle, kafka: Box<kafka::Options> },
    Idle(Idle),
}

impl WriterRunState {
    fn spawn(
        spawner: &Spawner,
        name: String,
        handle: WriterHandle,
        actor: impl Future<Output = ()> + Send + 'static,
        kafka: Box<kafka::Options>,
    ) -> Self {
        let stopper = handle.clone();
        let job = spawner.spawn(JobKind::Writer, name, move |stop| async move {
            tokio::pin!(actor);
            tokio::select! {
                () = &mut actor => return Ok(()),
                () = stop.cancelled() => stopper.stop(),
            }
            actor.await;
            Ok(())
        });
        Self::Writer { handle, job, kafka }
    }
}

/// The reason why the writer is not running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Idle {
    /// The owner has lost its state, and may start only under a new epoch from the coordinator.
    AwaitsEpoch,
    /// Its job ended unexpectedly, and it restarts after the backoff.
    BackingOff,
    Failed,
}

/// A stream of the writer.
enum Stream {
    Runs {
        id: StreamId,
        report: watch::Receiver<Arc<WriterReport>>,
    },
    /// The stream is not running; the report says why.
    Idle(watch::Sender<Arc<WriterReport>>),
}

/// A running stream that has left its writer for another one on this node.
pub(super) struct MovedStream {
    /// The role of a writer with only this stream.
    spec: RoleSpec,
    streams: BTreeMap<String, Stream>,
    split: SplitStream,
    name: String,
    kafka: Box<kafka::Options>,
}

/// The options of a stream, or why it cannot run here.
pub(super) type StreamOptionsResult = Result<StreamDefinition, StartError>;

impl Stream {
    fn of(name: &str, role: &RoleSpec, spec: &StreamSpec, built: &StreamOptionsResult) -> Self {
        match built {
            Ok(options) => Self::Runs { id: options.settings.stream, report: options.report.subscribe() },
            Err(why) => {
                tracing::error!(connector = name, revision = spec.revision, %why, "worker.failed");
                let report = WriterReport { failed: Some(why.to_string()), ..blank(role, spec) };
                Self::Idle(watch::Sender::new(Arc::new(report)))
            }
        }
    }
}

impl RunningWriter {
    /// Starts the writer with all its streams.
    pub(super) fn start(
        options: pipeline::WriterOptions,
        spec: RoleSpec,
        make: impl Fn(&str, &StreamSpec) -> StreamOptionsResult,
        spawner: &Spawner,
    ) -> Self {
        let name = format!("writer {}", options.id);
        let kafka = Box::new(options.kafka.clone());
        let mut streams = BTreeMap::new();
        let mut first = Vec::new();
        for (name, stream) in &spec.streams {
            let built = make(name, stream);
            streams.insert(name.clone(), Stream::of(name, &spec, stream, &built));
            first.extend(built);
        }
        let (handle, actor) = pipeline::start_writer(options, role(&spec), first);
        Self { spec, run_state: WriterRunState::spawn(spawner, name, handle, actor, kafka), streams, relay: None }
    }

    /// Takes out a connector that now belongs to a writer with these options and this epoch. Without `options`, the
    /// stream is discarded. If it does not continue, returns the role that it would have had.
    pub(super) async fn split_off(
        &mut self,
        connector: &Connector,
        options: Option<pipeline::WriterOptions>,
        epoch: Epoch,
    ) -> Result<MovedStream, RoleSpec> {
        let name = &connector.name;
        let running = self.stream(name);
        let mut streams: BTreeMap<_, _> = self.spec.streams.remove_entry(name).into_iter().collect();
        // A merge records the epoch that the stream already has, which is no reason to restart it.
        for stream in streams.values_mut().filter(|_| connector.reopened <= self.spec.epoch) {
            stream.since = connector.reopened;
        }
        let spec = RoleSpec { streams, epoch: epoch.min(self.spec.epoch), ..self.spec.clone() };
        let streams = self.streams.remove_entry(name).into_iter().collect();
        let Some((handle, id)) = running else { return Err(spec) };
        let Some(options) = options else {
            handle.discard(id).await;
            return Err(spec);
        };
        let name = format!("writer {}", options.id);
        let kafka = Box::new(options.kafka.clone());
        let Some(split) = handle.split_off(id, options, role(&spec)).await else { return Err(spec) };
        Ok(MovedStream { spec, streams, split, name, kafka })
    }

    /// Starts a writer for a stream that has left another one.
    pub(super) fn start_moved(
        MovedStream { spec, streams, split, name, kafka }: MovedStream,
        spawner: &Spawner,
    ) -> Self {
        let (handle, actor) = split.start();
        Self { spec, run_state: WriterRunState::spawn(spawner, name, handle, actor, kafka), streams, relay: None }
    }

    /// Adds a stream that has left another writer with the same role. A writer that is not running discards it: an owner
    /// then waits for a new epoch anyway.
    pub(super) async fn absorb(&mut self, mut moved: MovedStream) {
        if let WriterRunState::Writer { handle, .. } = &self.run_state {
            self.spec.streams.append(&mut moved.spec.streams);
            self.streams.append(&mut moved.streams);
            handle.absorb(moved.split).await;
        }
    }

    /// Returns the writer's handle and the id of a connector's stream, if that runs.
    pub(super) fn stream(&self, name: &str) -> Option<(WriterHandle, StreamId)> {
        match (&self.run_state, self.streams.get(name)?) {
            (WriterRunState::Writer { handle, .. }, Stream::Runs { id, .. }) => Some((handle.clone(), *id)),
            _ => None,
        }
    }

    pub(super) fn waiting_for_epoch(spec: RoleSpec, spilled_bytes: impl Fn(&str) -> u64) -> Self {
        Self::idle(spec, Idle::AwaitsEpoch, |name, report| {
            report.needs_epoch = true;
            report.spilled_bytes = spilled_bytes(name);
        })
    }

    /// Records that the writer cannot run on this node.
    pub(super) fn failed(writer: &WriterId, spec: RoleSpec, error: &StartError) -> Self {
        tracing::error!(%writer, epoch = %spec.epoch, why = %error, "worker.failed");
        Self::idle(spec, Idle::Failed, |_, report| report.failed = Some(error.to_string()))
    }

    pub(super) fn backing_off(spec: RoleSpec) -> Self {
        Self::idle(spec, Idle::BackingOff, |_, report| {
            report.trouble =
                Some("the writer task ended unexpectedly and restarts within a minute; see the node's log".to_owned());
        })
    }

    fn idle(spec: RoleSpec, reason: Idle, fill_in: impl Fn(&str, &mut WriterReport)) -> Self {
        let stream = |(name, stream): (&String, &StreamSpec)| {
            let mut report = blank(&spec, stream);
            fill_in(name, &mut report);
            (name.clone(), Stream::Idle(watch::Sender::new(Arc::new(report))))
        };
        let streams = spec.streams.iter().map(stream).collect();
        Self { spec, run_state: WriterRunState::Idle(reason), streams, relay: None }
    }

    /// Returns whether the writer is waiting to be restarted.
    pub(super) fn is_backing_off(&self) -> bool {
        matches!(self.run_state, WriterRunState::Idle(Idle::BackingOff))
    }

    /// Returns whether, under `spec`, this is still an owner that has lost its state. Sequences are dense within an
    /// epoch, and it does not know how far they got in this one.
    pub(super) fn awaits_epoch(&self, spec: &RoleSpec) -> bool {
        matches!(self.run_state, WriterRunState::Idle(Idle::AwaitsEpoch))
            && spec.role == Role::Owner
            && spec.epoch == self.spec.epoch
    }

    // --- changes ---------------------------------------------------------------------------------------------------

    /// Applies a new role, epoch, peer or set of streams. Returns false if the writer is not running and must be
    /// started.
    pub(super) async fn change(
        &mut self,
        to: RoleSpec,
        make: impl Fn(&str, &StreamSpec) -> StreamOptionsResult,
        history: &History,
    ) -> bool {
        let WriterRunState::Writer { handle, .. } = &self.run_state else { return false };
        let handle = handle.clone();
        let from = std::mem::replace(&mut self.spec, to.clone());
        let keeps_connection =
            |before: &StreamSpec, now: &StreamSpec| (before.since, before.lines) == (now.since, now.lines);
        // Apply these first: a takeover must know the topic that the former owner may have switched to. All else can
        // follow.
        for (name, stream) in &to.streams {
            if from.streams.get(name).is_some_and(|before| before != stream && keeps_connection(before, stream)) {
                self.configure(name, stream, make(name, stream), true).await;
            }
        }
        if role(&from) != role(&to) {
            self.resume_all(history).await;
            handle.assume(role(&to)).await;
        }
        for name in from.streams.keys().filter(|name| !to.streams.contains_key(*name)) {
            self.leave(name).await;
        }
        for (name, stream) in &to.streams {
            match from.streams.get(name) {
                Some(before) if before == stream => continue,
                Some(before) if keeps_connection(before, stream) => {}
                Some(before) if before.since == stream.since => {
                    self.configure(name, stream, make(name, stream), false).await;
                }
                _ => {
                    self.leave(name).await;
                    self.join(name, stream, make(name, stream)).await;
                }
            }
            self.resume(name, history).await;
        }
        true
    }

    /// Notifies the writer which of its streams have run before.
    pub(super) async fn resume_all(&self, history: &History) {
        for name in self.streams.keys() {
            self.resume(name, history).await;
        }
    }

    /// Notifies an owner which of its streams use older subscription messages or URLs than their standby, and which
    /// names the newer ones have. Idempotent.
    pub(super) async fn announce_resubscriptions(&self, history: &History) {
        let (Role::Owner, WriterRunState::Writer { handle, .. }) = (self.spec.role, &self.run_state) else { return };
        for (name, spec) in &self.spec.streams {
            let Some(Stream::Runs { id, .. }) = self.streams.get(name) else { continue };
            if let Some(names) = history.changed_names(name, spec.revision) {
                handle.announce_names(*id, names).await;
            }
            if history.has_resubscribed(name, spec.revision) {
                handle.resubscribes(*id).await;
            }
        }
    }

    async fn resume(&self, name: &str, history: &History) {
        if let (Some(Stream::Runs { id, .. }), WriterRunState::Writer { handle, .. }) =
            (self.streams.get(name), &self.run_state)
            && let Some(stream) = self.spec.streams.get(name)
            && let Some(since_ms) = history.read_since_ms(name, self.spec.epoch.max(stream.since))
        {
            handle.resumes(*id, since_ms).await;
        }
    }

    async fn join(&mut self, name: &str, spec: &StreamSpec, built: StreamOptionsResult) {
        let WriterRunState::Writer { handle, .. } = &self.run_state else { return };
        self.streams.insert(name.to_owned(), Stream::of(name, &self.spec, spec, &built));
        if let Ok(options) = built {
            handle.join(options).await;
        }
    }

    async fn leave(&mut self, name: &str) {
        if let (Some(Stream::Runs { id, .. }), WriterRunState::Writer { handle, .. }) =
            (self.streams.remove(name), &self.run_state)
        {
            handle.leave(id).await;
        }
    }

    /// Moves a stream to another revision, keeping its connection if `keeps_connection`. An owner that cannot apply the
    /// revision continues unchanged, and keeps reporting the old one.
    async fn configure(&mut self, name: &str, spec: &StreamSpec, built: StreamOptionsResult, keeps_connection: bool) {
        let WriterRunState::Writer { handle, .. } = &self.run_state else { return };
        match (self.streams.get(name), built) {
            (Some(Stream::Runs { id, .. }), Ok(options)) => {
                let id = *id;
                let report = options.report.subscribe();
                if keeps_connection {
                    handle.convert(options).await
                } else {
                    handle.configure(options).await
                }
                self.streams.insert(name.to_owned(), Stream::Runs { id, report });
            }
            (Some(Stream::Runs { .. }), Err(why)) if self.spec.role == Role::Owner => {
                tracing::error!(connector = name, revision = spec.revision, %why, "worker.not_taken_up");
            }
            (_, built) => {
                self.leave(name).await;
                self.join(name, spec, built).await;
            }
        }
    }

    /// Tells the writer the cluster version. Idempotent.
    pub(super) fn set_cluster_version(&self, version: u32) {
        if let WriterRunState::Writer { handle, .. } = &self.run_state {
            handle.set_cluster_version(version);
        }
    }

    /// Switches the writer to new Kafka options if their properties differ.
    pub(super) async fn set_kafka_options(&mut self, next: kafka::Options) {
        let WriterRunState::Writer { handle, kafka, .. } = &mut self.run_state else { return };
        if kafka.properties != next.properties {
            **kafka = next.clone();
            handle.set_kafka_options(next).await;
        }
    }

    // --- relay -----------------------------------------------------------------------------------------------------

    pub(super) fn offers(&self) -> Option<mpsc::Sender<SessionOffer>> {
        match &self.run_state {
            WriterRunState::Writer { handle, .. } => Some(handle.offers()),
            WriterRunState::Idle(_) => None,
        }
    }

    /// Maintains a relay session to the owner, in place of any earlier one.
    pub(super) fn dial(
        &mut self,
        spawner: &Spawner,
        target: relay::RelayTarget,
        offers: mpsc::Sender<SessionOffer>,
        lost: impl Fn(NodeId) + Send + Sync + 'static,
    ) {
        let name = format!("relay of {} to its owner", target.writer);
        self.relay = Some(spawner.spawn(JobKind::Relay, name, move |stop| async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = relay::keep_connected(target, offers, lost) => {}
            }
            Ok(())
        }));
    }

    pub(super) fn disconnect(&mut self) {
        if let Some(relay) = self.relay.take() {
            relay.cancel();
        }
    }

    // --- reports ---------------------------------------------------------------------------------------------------

    /// Returns the report of each stream, by connector name.
    pub(super) fn reports(&self) -> impl Iterator<Item = (String, watch::Receiver<Arc<WriterReport>>)> + '_ {
        self.streams.iter().map(|(name, stream)| {
            let report = match stream {
                Stream::Runs { report, .. } => report.clone(),
                Stream::Idle(report) => report.subscribe(),
            };
            (name.clone(), report)
        })
    }

    /// Returns whether the writer's job has ended unexpectedly.
    pub(super) fn has_ended(&self) -> bool {
        matches!(&self.run_state, WriterRunState::Writer { job, .. } if job.is_ended())
    }

    /// Asks the writer to drain. Returns the job to wait for before another with the same `transactional.id` may
    /// start.
    pub(super) fn stop(mut self) -> Option<JobHandle> {
        self.disconnect();
        match self.run_state {
            WriterRunState::Writer { handle, job, .. } => {
                handle.stop();
                Some(job)
            }
            WriterRunState::Idle(_) => None,
        }
    }
}

#[cfg(test)]
impl RunningWriter {
    /// Replaces the writer's job with another.
    pub(super) fn replace_task(&mut self, by: JobHandle) {
        let WriterRunState::Writer { job, .. } = &mut self.run_state else { panic!("nothing runs") };
        std::mem::replace(job, by).cancel();
    }
}

/// Returns the report of a stream that has not started.
pub(super) fn blank(role: &RoleSpec, stream: &StreamSpec) -> WriterReport {
    let epoch = role.epoch.max(stream.since);
    WriterReport { role: role.role, epoch, revision: stream.revision, ..WriterReport::default() }
}

fn role(spec: &RoleSpec) -> pipeline::Role {
    match spec.role {
        Role::Owner => pipeline::Role::Owner { epoch: spec.epoch },
        Role::Standby => pipeline::Role::Standby { epoch: spec.epoch },
    }
}
