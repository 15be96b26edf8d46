//! The JDBC source.

use twinfeed_connectors::{Class, Direction};

pub static SOURCE: Class = Class {
    names: &["io.confluent.connect.jdbc.JdbcSourceConnector"],
    direction: Direction::Source,
    keys: &[],
    prefixes: &[],
    parse: |_| None,
};
