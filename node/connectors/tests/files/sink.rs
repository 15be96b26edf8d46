//! The file sink.

use std::{fs, path::Path, process::Command, sync::Arc};

use rustix::process::{Resource, Rlimit, Signal, setrlimit};
use tokio::signal::unix::{SignalKind, signal};
use twinfeed_transform::data::Value;

use crate::site::{FILE, STATE, Site, assert_blocked, lines};

#[tokio::test]
async fn values_are_appended_in_javas_notation_after_existing_content() {
    let site = Site::new();
    site.write(FILE, "existing");
    let mut writer = site.writer("sink").await.unwrap();
    let bytes = Value::Bytes(Arc::new("hi".into()));
    let list = Value::Array(Arc::new(vec![Value::Float64(1e10), bytes.clone()]));
    writer.put(vec![Value::string("rolled back")]).await;
    writer.put(vec![Value::Null, Value::string("a\nb"), bytes, list]).await;
    writer.task.commit().await.unwrap();
    assert_eq!(site.text(FILE), "existing\nnull\na\nb\nhi\n[1.0E10, 0x6869]\n");
}

#[tokio::test]
async fn recovery_never_cuts_what_another_program_appended() {
    let cases = [
        (0, "record 0\nforeign\nrecord 1\nrecord 2\n"),
        (12, "record 0\nrecord 1\nrecforeign\nrecord 2\n"),
        (18, "record 0\nrecord 1\nrecord 2\nforeign\n"),
    ];
    for (kept, expected) in cases {
        let site = Site::new();
        let mut writer = site.writer("sink").await.unwrap();
        writer.write_to(1).await.unwrap();
        writer.crash_in_commit(&site, 3, kept).await;
        site.append(FILE, "foreign\n");
        site.writer("sink").await.unwrap().write_to(3).await.unwrap();
        assert_eq!(site.text(FILE), expected);
    }
}

#[tokio::test]
async fn blocks_that_a_power_loss_left_unwritten_are_cut() {
    let site = Site::new();
    site.writer("sink").await.unwrap().crash_in_commit(&site, 3, 12).await;
    site.append(FILE, [0; 10]);
    assert_eq!((site.writer("sink").await.unwrap().next(), site.text(FILE)), (0, String::new()));
}

#[tokio::test]
async fn a_deleted_or_replaced_file_is_followed_by_name() {
    let site = Site::new();
    let mut writer = site.writer("sink").await.unwrap();
    writer.write_to(1).await.unwrap();
    fs::remove_file(site.path(FILE)).unwrap();
    writer.write_to(2).await.unwrap();
    assert_eq!(site.text(FILE), lines(1..2));
    writer.crash_in_commit(&site, 3, 0).await;
    site.write("other", "a replacement that is longer\n");
    fs::rename(site.path("other"), site.path(FILE)).unwrap();
    site.writer("sink").await.unwrap().write_to(3).await.unwrap();
    assert_eq!(site.text(FILE), "a replacement that is longer\nrecord 2\n");
}

#[tokio::test]
async fn a_second_connector_waits_and_has_its_own_positions() {
    let site = Site::new();
    let mut first = site.writer("first").await.unwrap();
    first.write_to(2).await.unwrap();
    site.rotate(false);
    assert_blocked(site.writer("second").await, "locked by the connector first");
    drop(first);
    site.writer("second").await.unwrap().write_to(1).await.unwrap();
    assert_eq!(site.writer("first").await.unwrap().next(), 2);
    assert_eq!(site.history(), lines(0..2) + &lines(0..1));
}

#[tokio::test]
async fn a_damaged_state_blocks_the_sink_and_leaves_the_file() {
    let site = Site::new();
    site.writer("sink").await.unwrap().write_to(2).await.unwrap();
    let state = site.text(STATE);
    let body = "{\"sequence\":1,\"writer\":\"sink\",\"positions\":{\"sink\":{\"t\":{\"3\":[2,-2]}}}}\n";
    let hash = xxhash_rust::xxh3::xxh3_64(body.as_bytes());
    assert_eq!(state, format!("twinfeed-file-sink-1 {} {hash:016x}\n{body}", body.len()));
    for damaged in ["", &state[..40], &state.replace("[2,", "[1,")] {
        site.write(STATE, damaged);
        assert_blocked(site.writer("sink").await, "is damaged");
    }
    fs::remove_file(site.path(STATE)).unwrap();
    assert_eq!((site.writer("sink").await.unwrap().next(), site.text(FILE)), (0, lines(0..2)));
}

#[tokio::test]
#[ignore = "the child process of `a_write_that_does_not_fit_commits_nothing`"]
async fn child_with_a_limit_on_file_sizes() {
    let site = Site::at(&std::env::current_dir().unwrap());
    let Ok(mode) = fs::read_to_string(site.path("mode")) else { return };
    let _handler = (mode == "survive").then(|| signal(SignalKind::from_raw(Signal::XFSZ.as_raw())).unwrap());
    let mut writer = site.writer("sink").await.unwrap();
    for (resource, bytes) in [(Resource::Core, 0), (Resource::Fsize, site.text("limit").parse().unwrap())] {
        setrlimit(resource, Rlimit { current: Some(bytes), maximum: Some(bytes) }).unwrap();
    }
    assert_blocked(writer.write_to(250).await, "raise the limit on file sizes");
}

#[tokio::test]
async fn a_write_that_does_not_fit_commits_nothing() {
    // The limits are reached in the state, the journal and the output.
    for (limit, mode) in [50, 500, 2000].into_iter().flat_map(|limit| [(limit, "survive"), (limit, "die")]) {
        let length = lines(0..150).len().max(if mode == "die" { limit } else { 0 });
        let site = Site::new();
        site.write("mode", mode);
        site.write("limit", limit.to_string());
        site.writer("sink").await.unwrap().write_to(150).await.unwrap();
        let mut child = Command::new(std::env::current_exe().unwrap());
        let output = child.args(["--ignored", "child_with_a_limit"]).current_dir(&site.root).output().unwrap();
        assert_eq!((output.status.success(), site.text(FILE).len()), (mode == "survive", length), "{output:?}");
        let mut writer = site.writer("sink").await.unwrap();
        assert_eq!((writer.next(), site.text(FILE)), (150, lines(0..150)));
        writer.write_to(250).await.unwrap();
        assert_eq!(site.text(FILE), lines(0..250));
    }
}

struct Mounted<'a>(&'a Path);

impl Drop for Mounted<'_> {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg(self.0).status();
    }
}

#[tokio::test]
#[ignore = "needs root, to mount a small tmpfs"]
async fn a_full_disk_blocks_the_sink_and_commits_nothing() {
    let site = Site::new();
    let mount = Command::new("mount").args(["-t", "tmpfs", "-o", "size=128k", "tmpfs"]).arg(&site.root).status();
    assert!(mount.unwrap().success());
    let _mounted = Mounted(&site.root);
    site.write("ballast", vec![1; 80 << 10]);
    let mut writer = site.writer("sink").await.unwrap();
    let mut result = Ok(());
    while result.is_ok() && writer.next() < 20_000 {
        result = writer.write_to(writer.next() + 500).await;
    }
    assert_blocked(result, "the disk is full");
    let committed = writer.next();
    drop(writer);
    assert_eq!(site.text(FILE), lines(0..committed));
    fs::remove_file(site.path("ballast")).unwrap();
    site.writer("sink").await.unwrap().write_to(committed + 500).await.unwrap();
    assert_eq!(site.text(FILE), lines(0..committed + 500));
}
