//! Runs the tasks of file and database connectors (`task`), and supplies the converters of tasks and streams with their
//! schemas (`registry`).

pub mod registry;
pub mod task;

use twinfeed_cluster::{control, raft};
use twinfeed_kafka::{kafka, records};
use twinfeed_model as model;
use twinfeed_net as net;
use twinfeed_runtime::{clock, supervise};
