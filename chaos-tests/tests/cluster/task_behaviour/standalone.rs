//! `twinfeed standalone` with the files of Kafka's quick start.

use std::{fs, process::Command, time::Duration};

use twinfeed_chaos::{
    broker::Broker,
    harness::{Process, binary, wait_for},
};

#[test]
fn a_file_is_copied_through_a_topic_once_across_a_kill() {
    let (dir, topic) = (tempfile::tempdir().unwrap(), format!("standalone-{}", std::process::id()));
    let write = |file: &str, text: &str| fs::write(dir.path().join(file), text).unwrap();
    let (bootstrap, json) = (Broker::shared().bootstrap(), "org.apache.kafka.connect.json.JsonConverter");
    let converters = format!("key.converter={json}\nvalue.converter={json}\nvalue.converter.schemas.enable=true");
    let rest =
        "offset.storage.file.filename=connect.offsets\noffset.flush.interval.ms=10000\nlisteners=http://127.0.0.1:0";
    write("worker.properties", &format!("bootstrap.servers={bootstrap}\n{converters}\n{rest}\n"));
    write(
        "source.properties",
        &format!("name=source\nconnector.class=FileStreamSource\nfile=test.txt\ntopic={topic}\n"),
    );
    write(
        "sink.properties",
        &format!("name={topic}\nconnector.class=FileStreamSink\nfile=test.sink.txt\ntopics={topic}\n"),
    );
    for lines in ["foo\nbär\n", "foo\nbär\nbaz\n"] {
        write("test.txt", lines);
        let mut command = Command::new(binary("twinfeed").unwrap());
        command.current_dir(dir.path()).args(["standalone", "--exit-with-stdin"]);
        command.args(["worker.properties", "source.properties", "sink.properties"]);
        for listener in ["INTERNAL", "ADMIN", "HTTP"] {
            command.env(format!("TWINFEED_LISTEN__{listener}"), "127.0.0.1:0");
        }
        let mut worker = Process::start("standalone", dir.path(), &mut command).unwrap();
        let copied =
            || fs::read_to_string(dir.path().join("test.sink.txt")).ok().filter(|text| text.len() >= lines.len());
        let copied = wait_for("the lines in the sink's file", Duration::from_secs(60), copied);
        assert_eq!(copied.ok().as_deref(), Some(lines), "{}", worker.log_tail());
        worker.kill().unwrap();
    }
}
