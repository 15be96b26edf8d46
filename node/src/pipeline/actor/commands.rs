//! Carries out the commands of a writer's handle: changes of its role, its streams and their options.

use std::time::Instant;

use twinfeed_model::{ids::StreamId, subscription_names::SubscriptionNames};
use twinfeed_writer::{AssignedRole, ConnectionSlot, WriterInput};

use super::{CLOCK_ORIGIN, DRAIN_MAX, WriterActor};
use crate::pipeline::{handle::WriterCommand, options::StreamDefinition, warm_up::WarmUp};

impl WriterActor {
    pub(super) fn handle_command(&mut self, command: WriterCommand) {
        match command {
            WriterCommand::Assume(role) => {
                self.stream_table.role = role;
                self.relay_send_at = None;
                self.step(WriterInput::Assume(role));
                self.stage_changed();
            }
            WriterCommand::Join(stream) => {
                if let Some(stream) = self.stream_table.arrives(*stream) {
                    self.join(stream);
                }
            }
            WriterCommand::Resumes { stream, since_ms } => {
                if self.stream_table.resumes(stream, since_ms) {
                    self.step(WriterInput::Resumes { stream, since_ms });
                }
            }
            WriterCommand::Resubscribes(stream) => self.step(WriterInput::Resubscribes(stream)),
            WriterCommand::NextNames(stream, names) => {
                if self.learn_added_names(stream, &names) {
                    self.step(WriterInput::Resubscribes(stream));
                }
            }
            WriterCommand::Configure(stream) => self.configure(*stream),
            WriterCommand::Convert(stream) => self.convert(*stream),
            WriterCommand::Leave(stream) => {
                self.connections.disconnect(stream);
                if self.stream_table.leaves(stream, Instant::now() + DRAIN_MAX) {
                    self.step(WriterInput::Leave { stream, at_once: false });
                }
            }
            WriterCommand::Discard(stream) => {
                self.stream_table.leaves(stream, Instant::now());
                self.step(WriterInput::Leave { stream, at_once: true });
            }
            WriterCommand::Hold { stream, settled } => self.hold(stream, settled),
            WriterCommand::SplitOff { stream, mut new, reply } => {
                self.split_off(stream, &mut new);
                drop(reply.send(new));
            }
            WriterCommand::Absorb(split) => self.absorb(*split),
            WriterCommand::Reach(kafka) => {
                self.stream_table.set_kafka_options(&kafka);
                self.options.kafka = *kafka;
                self.is_producer_outdated = true;
                if self.warm_up.clients.is_some() {
                    self.warm_up = WarmUp::begin(&self.options);
                }
            }
        }
        self.adjust_pace();
    }

    pub(super) fn join(&mut self, stream: StreamDefinition) {
        let id = stream.settings.stream;
        let settings = stream.settings.clone();
        self.stream_table.joined(stream);
        self.accept_backfills(id);
        self.connect(id, ConnectionSlot::Primary);
        self.step(WriterInput::Join(Box::new(settings)));
        if let Some(found) = self.spills.joined(id) {
            self.step(found);
        }
        self.stream_table.publish_one(id, &self.writer);
        self.update_warm_targets();
    }

    pub(super) fn connect(&mut self, stream: StreamId, slot: ConnectionSlot) {
        if let Some((connector, subscription, context)) = self.stream_table.session(stream, slot, &self.options.kafka) {
            self.connections.connect((stream, slot), connector, subscription, context, *CLOCK_ORIGIN);
        }
    }

    fn configure(&mut self, stream: StreamDefinition) {
        let Some(stream) = self.stream_table.reconfigured(stream) else { return };
        let id = stream.settings.stream;
        let settings = stream.settings.clone();
        if matches!(self.stream_table.role, AssignedRole::Owner { .. }) {
            self.learn_added_names(id, &SubscriptionNames::of(&stream.feed.spec));
        }
        self.stream_table.joined(stream);
        self.accept_backfills(id);
        self.connect(id, ConnectionSlot::Primary);
        self.step(WriterInput::Configure(Box::new(settings)));
        self.stream_table.publish_one(id, &self.writer);
    }

    /// Tells the writer which of the `next` names the stream's present subscription lacks. Returns false if none.
    fn learn_added_names(&mut self, stream: StreamId, next: &SubscriptionNames) -> bool {
        let Some((_, present)) = self.stream_table.feed(stream) else { return false };
        let names = next.added_since(&SubscriptionNames::of(&present.spec));
        if names.is_empty() {
            return false;
        }
        self.step(WriterInput::NamesAdded { stream, names });
        true
    }

    fn convert(&mut self, stream: StreamDefinition) {
        let Some(stream) = self.stream_table.reconfigured(stream) else { return };
        let id = stream.settings.stream;
        let settings = stream.settings.clone();
        self.stream_table.joined(stream);
        self.accept_backfills(id);
        self.step(WriterInput::Revise(Box::new(settings)));
        self.stream_table.publish_one(id, &self.writer);
    }
}
