//! What file and database connectors do, driven through Kafka Connect's REST API and its configuration files.

mod backup;
mod bad_records;
mod environment;
mod examples;
mod faults;
mod fixture;
mod offsets;
mod operations;
mod originals;
mod registry;
mod standalone;
mod workers;
