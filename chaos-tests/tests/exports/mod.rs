//! From a recipe to a file: markets are recorded on real nodes, exported, and read by DuckDB and pyarrow. `exchange/` has imitations
//! of five exchanges, which enforce their limits and compare a file with what they have sent.

mod books;
mod captures;
mod datasets;
mod distance;
mod exchange;
mod files;
mod lists;
mod markets;
mod operations;
mod probes;
pub(crate) mod readers;
mod record;
mod replicas;
mod schedule;
mod tampering;
mod upgrade;
mod watcher;
mod windows;
