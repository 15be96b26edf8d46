//! The JDBC sink, on real databases.
mod bad_records;
mod debezium;
mod fencing;
mod keys;
mod modes;
mod names;
mod obstacles;

mod schemaless;
mod site;
mod table_faults;
mod tables;
mod types;
mod unchanged;
