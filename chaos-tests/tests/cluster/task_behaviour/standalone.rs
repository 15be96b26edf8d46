//! `twinfeed standalone` with the files of Kafka's quick start.

use std::fs;

use serde_json::json;

use super::{
    environment::Environment,
    workers::{self, Program},
};

#[test]
fn a_file_is_copied_through_a_topic_once_across_a_kill() {
    let environment = Environment::new();
    let topic = environment.name("connect-test");
    let connectors = [
        ("source", json!({ "connector.class": "FileStreamSource", "file": "test.txt", "topic": topic })),
        ("sink", json!({ "connector.class": "FileStreamSink", "file": "test.sink.txt", "topics": topic })),
    ];
    for lines in ["foo\nbär\n", "foo\nbär\nbaz\n"] {
        fs::write(environment.path("test.txt"), lines).unwrap();
        let mut worker = workers::start(Program::Twinfeed, &environment, &connectors);
        environment.wait_file("test.sink.txt", lines);
        worker.kill().unwrap();
    }
}
