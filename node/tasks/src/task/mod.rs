//! Runs the tasks of file and database connectors. Independent of `pipeline`: their input can be read again, so they
//! need no standby, merge or relay (docs/adr/0037).
//!
//! `worker` starts and stops this node's tasks. `runner` repeats a task's attempts, each of which is one run of `source`
//! or `sink` from the stored offsets. `status` holds its report, and `bad_records` applies `errors.*`.

mod bad_records;
mod host;
mod lost_offsets;
mod runner;
mod sink;
mod sink_batch;
mod sink_start;
mod source;
mod source_start;
mod status;
mod topics;
mod worker;

pub use runner::TaskSettings;
pub use worker::TaskWorker;
