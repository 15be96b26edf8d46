//! What Kafka knows about topics: leaders, offsets and configuration, and the clients that a node's writers share to
//! ask for them. Everything here blocks.

mod client;
mod creation;
mod history;
mod limits;
mod marker_latency;
mod reader_pool;
mod shared;
mod topic_client;

pub(crate) use client::{METADATA_TTL, MetadataClient};
pub(crate) use creation::PendingCreations;
pub use creation::TopicCreation;
pub(crate) use history::Tuning;
pub(crate) use limits::{TopicLimits, TopicRules};
pub use shared::SharedTopicClients;
pub(crate) use topic_client::TopicClient;
