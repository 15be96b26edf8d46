//! Kafka clients for the tasks of file and database connectors. Their input can be read again, so after any error the
//! caller drops the client and starts over from the stored offsets. All calls block: see [`blocking`].

mod client;
mod consumer;
mod log_reader;
mod manifest;
mod offset_expiry;
mod overrides;
mod own_records;
mod producer;
mod repair;
mod source_offsets;

pub use self::{
    client::{blocking, task_error},
    consumer::{Consumed, Fetcher, GroupOffset, SinkGroup, keeps_every_record},
    overrides::{ConsumerSettings, consumer_settings},
    producer::{TaskProducer, TaskRecord},
    repair::{Repair, Repaired, fence},
    source_offsets::{ProducerIdentity, SourceOffsets, StoredOffsets},
};
