//! A process can end while other threads still create and destroy its Kafka clients.

use std::{env, process::Command, sync::mpsc, thread};

use twinfeed_kafka::kafka::{Options, dry_run};
use twinfeed_model::ids::ClusterId;

/// The body of the next test's processes.
#[test]
#[ignore = "started by a_process_does_not_crash_when_it_exits_beside_busy_clients"]
fn child_with_busy_clients() {
    let mut options = Options::new(ClusterId("test".to_owned()), "127.0.0.1:1");
    options.properties.insert("security.protocol".to_owned(), "ssl".to_owned());
    let (results, received) = mpsc::channel();
    for _ in 0..4 {
        let (options, results) = (options.clone(), results.clone());
        thread::spawn(move || while results.send(dry_run(&options)).is_ok() {});
    }
    assert_eq!(received.recv(), Ok(Ok(())));
}

#[test]
fn a_process_does_not_crash_when_it_exits_beside_busy_clients() {
    for _ in 0..10 {
        let mut child = Command::new(env::current_exe().unwrap());
        let output = child.args(["--ignored", "--exact", "kafka::exit::child_with_busy_clients"]).output().unwrap();
        assert!(output.status.success() && String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{output:?}");
    }
}
