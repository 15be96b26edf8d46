//! The JDBC source and sink.

use twinfeed_connectors::{Class, Direction};

pub static SOURCE: Class = Class {
    names: &["io.confluent.connect.jdbc.JdbcSourceConnector"],
    direction: Direction::Source,
    keys: &[],
    prefixes: &[],
    parse: |_| None,
};
pub static SINK: Class = Class {
    names: &["io.confluent.connect.jdbc.JdbcSinkConnector"],
    direction: Direction::Sink,
    keys: &[],
    prefixes: &[],
    parse: |_| None,
};
