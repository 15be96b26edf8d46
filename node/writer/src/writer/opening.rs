//! Handles the result of a producer initialisation, and schedules retries.

use super::{Producer, Stage, Writer};
use crate::port::{Now, OpenError, Opened, Remedy};

impl Writer {
    pub(super) fn opened(&mut self, result: Result<Opened, OpenError>, now: Now) {
        match result {
            Ok(opened) => self.go_live(opened, now),
            Err(OpenError::NotOwner) => self.depose(now),
            Err(OpenError::Kafka(failure)) => {
                self.all(now, |stream, _| stream.account.cannot_write(&failure, now));
                // Always back off: an immediate retry would loop for ever, and there is no write whose outcome must be settled.
                let is_operators = failure.remedy == Remedy::Operator;
                self.lost(if is_operators { Remedy::Operator } else { Remedy::Wait }, now);
            }
            Err(OpenError::Unconfirmed(text)) => {
                self.all(now, |stream, _| stream.account.trouble(&text, now));
                self.lost(Remedy::Wait, now);
            }
        }
    }

    fn go_live(&mut self, opened: Opened, now: Now) {
        let (Stage::Opening(epoch) | Stage::Owning(epoch)) = self.stage else { return self.close() };
        self.stage = Stage::Owning(epoch);
        self.producer = Producer::Idle;
        self.next_cut_us = now.us;
        // A stream without a result stays excluded, and is looked up next.
        for (id, result) in opened.streams {
            self.take_up(id, result, now);
        }
    }

    /// Replaces a lost producer: immediately, or with backoff after repeated losses.
    pub(super) fn lost(&mut self, remedy: Remedy, now: Now) {
        let due_ms = self.pace.lost(remedy, now.ms(), self.entropy.unit());
        if due_ms <= now.ms() {
            self.reopen();
        } else {
            self.reopen_at_us = Some(due_ms * 1_000);
        }
    }

    pub(super) fn reopen(&mut self) {
        self.reopen_at_us = None;
        if self.is_draining {
            return;
        }
        if let Stage::Opening(epoch) | Stage::Owning(epoch) = self.stage {
            self.open(epoch, false, true);
        }
    }
}
