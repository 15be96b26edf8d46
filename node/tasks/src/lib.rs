//! Runs the tasks of file and database connectors (`task`), and supplies the converters of tasks and streams with their
//! schemas (`registry`).
//!
//! | subject | files |
//! |---|---|
//! | starting a task; retrying it | `task/worker.rs`; `task/runner.rs` |
//! | moving records between a class and Kafka | `task/source.rs`, `task/sink.rs` |
//! | `errors.*` and dead letters | `task/bad_records.rs` |

pub mod registry;
pub mod task;
