//! What file and database connectors do, driven through Kafka Connect's REST API and its configuration files.

mod backup;
mod bad_records;
mod brokers;
mod debezium;
mod environment;
mod examples;
mod faults;
mod fixture;
mod incidents;
mod offsets;
mod operations;
mod originals;
mod real_configurations;
mod registry;
mod secrets;
mod standalone;
mod teams;
mod threads;
mod topic_policy;
mod transactions;
mod workers;
