//! Writes a stream's records to the checkpoint topic, and reads its history.

use std::time::Instant;

use twinfeed_kafka::checkpoints;
use twinfeed_writer::{
    Epoch, RecallPlan, StreamId, WriterInput,
    history::{HistoryEntry, KafkaTime, Receipt},
};

use super::{CLOCK_ORIGIN, WriterActor};
use crate::pipeline::requests::RequestKind;

impl WriterActor {
    pub(super) fn record(&mut self, stream: StreamId, epoch: Epoch, entries: Vec<HistoryEntry>) {
        let topic = self.stream_table.setup(stream).map(|setup| setup.target.topic.clone());
        let written = checkpoints::record_beside(&self.options.kafka, topic, stream.0, entries);
        self.requests.start(stream, RequestKind::Record, async move {
            WriterInput::Recorded { stream, epoch, result: written.await.map(receipt) }
        });
    }

    pub(super) fn recall(&mut self, stream: StreamId, plan: RecallPlan) {
        let Some(location) = self.stream_table.setup(stream).and_then(|setup| setup.location.clone()) else { return };
        let history = checkpoints::recall(self.options.kafka.clone(), location, plan);
        self.requests.start(stream, RequestKind::Recall, async move {
            WriterInput::Recalled { stream, epoch: plan.epoch, result: history.await }
        });
    }
}

fn receipt(written: checkpoints::Written) -> Receipt {
    let us = |at: Instant| at.saturating_duration_since(*CLOCK_ORIGIN).as_micros() as u64;
    let time = |(unix_ms, sent, answered)| KafkaTime { unix_ms, sent_us: us(sent), answered_us: us(answered) };
    let replicas = written.shortage.map(|shortage| [shortage.checkpoints, shortage.data]);
    Receipt { offset: written.offset, time: written.time.map(time), too_few_replicas: replicas }
}
