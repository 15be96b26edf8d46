//! Moves one stream, with its connections, spill and pending work, to the actor of another writer.

use tokio::sync::oneshot;
use twinfeed_model::ids::StreamId;
use twinfeed_writer::{ConnectionSlot, WriterInput};

use super::WriterActor;

impl WriterActor {
    /// Stops writing a stream, and sends on `settled` once it may be split off. Without `settled`, writes it again.
    pub(super) fn hold(&mut self, stream: StreamId, settled: Option<oneshot::Sender<()>>) {
        self.step(WriterInput::Hold { stream, is_held: settled.is_some() });
        self.settling.remove(&stream);
        self.settling.extend(settled.map(|settled| (stream, settled)));
    }

    pub(super) fn report_settled(&mut self) {
        for (_, settled) in self.settling.extract_if(.., |stream, _| self.writer.is_settled(*stream)) {
            // The worker may have stopped waiting.
            let _ = settled.send(());
        }
    }

    /// Moves a stream to `new`, which has not run yet.
    pub(super) fn split_off(&mut self, stream: StreamId, new: &mut Self) {
        new.writer = self.writer.split_off(stream, self.now()).with_marks();
        new.stream_table = self.stream_table.split_off(stream, new.stream_table.role);
        new.connections = self.connections.split_off(stream);
        new.spills = self.spills.split_off(stream);
        new.requests = self.requests.split_off(stream);
        new.backfill_replies.extend(self.backfill_replies.extract_if(.., |(of, _), _| *of == stream));
        new.accept_backfills(stream);
        new.connections.disconnect_slot(stream, ConnectionSlot::Snapshots);
        self.update_warm_targets();
    }

    /// Takes over what [`Self::split_off`] has moved to `split`, which never runs.
    pub(super) fn absorb(&mut self, mut split: Self) {
        let streams: Vec<StreamId> = split.stream_table.definitions().map(|it| it.settings.stream).collect();
        self.stream_table.absorb(split.stream_table);
        streams.into_iter().for_each(|stream| self.accept_backfills(stream));
        self.connections.absorb(split.connections);
        self.spills.absorb(split.spills);
        self.requests.absorb(split.requests);
        self.backfill_replies.append(&mut split.backfill_replies);
        self.update_warm_targets();
        let outputs = self.writer.take_over(split.writer, self.now());
        outputs.into_iter().for_each(|output| self.execute(output));
    }
}
