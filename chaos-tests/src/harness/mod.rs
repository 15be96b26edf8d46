//! Real processes on loopback: nodes, feed and verifier, as a user would start them. It drives binaries and the public
//! admin API, never internals; it waits on conditions with deadlines, and every child ends with it.

mod admin;
mod audience;
mod cluster;
mod contents;
mod crowd;
mod disk;
mod faults;
pub mod firewall;
mod gate;
mod history;
pub mod http;
mod kafka;
pub mod kafka_proxy;
mod keys;
mod ledger;
mod life;
pub mod network;
mod process;
pub mod proxy;
mod scrape;
mod shim;
mod streams;
mod tools;
mod topics;
mod writes;

pub use admin::{Admin, EventLine};
pub use audience::{Audience, Heard};
pub use cluster::{Cluster, ClusterOptions, Node, PATIENCE};
pub use contents::{Content, Streams, contents};
pub use crowd::{Crowd, Manner};
pub use disk::Disk;
pub use faults::{Action, Armed, build_faulty_node};
pub use history::Recorder;
pub use kafka::{Kafka, KafkaOptions};
pub use keys::{Keys, Tls};
pub use ledger::{Connection, Ledger, Refusal};
pub use life::{Gap, NodeLife};
pub use process::{Process, binary, let_pass, wait_for};
pub use scrape::{Distribution, exposition, metric, values};
pub use shim::build_shim;
pub use streams::StreamId;
pub use tools::{Feed, FeedOptions, Missing, ReaderBooks, Silence, Verifier};
pub use topics::{create_topic, delete_topic};
pub use writes::Writes;
