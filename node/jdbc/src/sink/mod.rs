//! The JDBC sink.

use twinfeed_connectors::{Class, Direction};

pub static SINK: Class = Class {
    names: &["io.confluent.connect.jdbc.JdbcSinkConnector"],
    direction: Direction::Sink,
    keys: &[],
    prefixes: &[],
    parse: |_| None,
};
