//! What file and database connectors do, driven through Kafka Connect's REST API.

mod examples;
mod faults;
mod fixture;
mod offsets;
mod operations;
mod standalone;
