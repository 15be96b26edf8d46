//! The file source and sink.

use crate::{Class, Direction};

pub static SOURCE: Class = Class {
    names: &["org.apache.kafka.connect.file.FileStreamSourceConnector"],
    direction: Direction::Source,
    keys: &[],
    prefixes: &[],
    parse: |_| None,
};
pub static SINK: Class = Class {
    names: &["org.apache.kafka.connect.file.FileStreamSinkConnector"],
    direction: Direction::Sink,
    keys: &[],
    prefixes: &[],
    parse: |_| None,
};
