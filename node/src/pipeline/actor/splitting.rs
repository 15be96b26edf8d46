//! Moves one stream, with its connections, spill and pending work, to the actor of another writer.

use tokio::sync::oneshot;
use twinfeed_model::ids::StreamId;
use twinfeed_writer::Input;

use super::WriterActor;
use crate::pipeline::pending::take_all;

impl WriterActor {
    /// Stops writing a stream, and sends on `settled` once it may be split off. Without `settled`, writes it again.
    pub(super) fn hold(&mut self, stream: StreamId, settled: Option<oneshot::Sender<()>>) {
        self.step(Input::Hold { stream, is_held: settled.is_some() });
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
        new.stream_table = self.stream_table.split_off(stream);
        new.connections = self.connections.split_off(stream);
        new.spills = self.spills.split_off(stream);
        new.backfilling.extend(self.backfilling.remove(&stream).map(|request| (stream, request)));
        new.books.streams.extend(self.books.streams.remove_entry(&stream));
        self.archives.remove(&stream);
        self.update_warm_targets();
    }

    /// Takes over what [`Self::split_off`] has moved to `split`, which never runs.
    pub(super) fn absorb(&mut self, mut split: Self) {
        self.stream_table.absorb(split.stream_table);
        self.connections.absorb(split.connections);
        self.spills.absorb(split.spills);
        self.backfilling.extend(take_all(&mut split.backfilling));
        self.books.streams.append(&mut split.books.streams);
        self.update_warm_targets();
        let outputs = self.writer.absorb(split.writer, self.now());
        outputs.into_iter().for_each(|output| self.execute(output));
    }
}
