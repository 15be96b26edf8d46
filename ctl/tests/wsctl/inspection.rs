//! Inspection commands: `tap`, `check`, `top`, `history`, `plugin`, `drill`, shell completion and manual pages.

use std::{
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
};

use serde_json::Value;
use tonic::{Code, Status};
use twinfeed_proto::admin::{ConnectorState, Event};

use crate::cluster::{Cluster, refusal, running, wsctl, wsctl_with};

#[test]
fn a_tap_shows_messages_with_the_nodes_that_read_them() {
    let cluster = Cluster::start();
    let mut single = running("btc");
    single.status.as_mut().expect("set").subscriptions.truncate(1);
    cluster.add(single);
    let tapped = cluster.wsctl(&["connector", "tap", "btc", "-n", "2"]);
    let expected = "2023-11-14T22:13:20.000Z  n2  {\"n\":1}\n2023-11-14T22:13:20.000Z  n2  AQI=\n";
    assert_eq!((tapped.code, tapped.stdout.as_str(), tapped.stderr.as_str()), (0, expected, ""));
    let json = cluster.wsctl(&["connector", "tap", "btc", "-n", "1", "-o", "jsonl"]).stdout;
    let json: Value = serde_json::from_str(&json).expect("one line");
    assert_eq!((&json["text"], &json["nodes"][0]), (&"{\"n\":1}".into(), &"n2".into()));
    assert_eq!(cluster.wsctl(&["connector", "tap", "nobody"]).code, 3);
}

#[test]
fn a_check_always_prints_one_line_and_returns_a_plugin_exit_code() {
    let cluster = Cluster::start();
    cluster.add(running("btc"));
    let fine = cluster.wsctl(&["check", "connector/btc"]);
    assert_eq!(fine.code, 0, "{fine:?}");
    assert!(fine.stdout.starts_with("OK - btc RUNNING on n2, redundant, last message "), "{fine:?}");
    assert!(fine.stdout.contains(" | waiting=17 rate=12431.0 written=1234567c "), "{fine:?}");
    let silent = cluster.wsctl(&["check", "connector/btc", "--silence", "1m,1h"]);
    assert_eq!((silent.code, silent.stdout.split(' ').next()), (2, Some("CRITICAL")));
    assert_eq!(
        cluster.wsctl(&["check"]).stdout,
        "OK - 3/3 nodes up, leader n2, 1 connectors | nodes_up=3 connectors=1 problems=0\n"
    );
    cluster.facts().problems.push("btc: at risk".into());
    assert_eq!(cluster.wsctl(&["check"]).code, 1);
    let unknown = cluster.wsctl(&["check", "connector/nobody"]);
    assert_eq!((unknown.code, unknown.stderr.as_str()), (3, ""), "{unknown:?}");
    let gone = wsctl("127.0.0.1:1", &["check"]);
    assert_eq!((gone.code, gone.stdout.as_str()), (2, "CRITICAL - no endpoint of the cluster is reachable\n"));
}

#[test]
fn without_a_terminal_top_prints_one_table_per_refresh() {
    let cluster = Cluster::start();
    cluster.add(running("btc"));
    let mut failed = running("eth");
    failed.status.as_mut().expect("set").state = ConnectorState::Failed.into();
    cluster.add(failed);
    let mut top = Command::new(env!("CARGO_BIN_EXE_wsctl"))
        .args(["top", "--interval", "100ms"])
        .env("WSCTL_ENDPOINTS", cluster.address.to_string())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the binary runs");
    let lines = BufReader::new(top.stdout.take().expect("piped")).lines().map(|line| line.expect("UTF-8"));
    let lines: Vec<String> = lines.take(7).collect();
    top.kill().and_then(|()| top.wait()).expect("ended");
    assert!(lines[0].contains("2 of 2 connectors") && lines[5] == lines[0], "{lines:?}");
    assert!(lines[2].starts_with("eth") && lines[3].starts_with("btc"), "failed connectors come first: {lines:?}");
}

#[test]
fn history_shows_who_changed_what() {
    let cluster = Cluster::start();
    cluster.add(running("btc"));
    let nothing = cluster.wsctl(&["connector", "history", "btc"]);
    assert!(nothing.code == 0 && nothing.stderr.contains("no changes recorded"), "{nothing:?}");
    let reported =
        [("who", "ada"), ("method", "UpdateConnector"), ("before", "a=1"), ("after", "a=2"), ("outcome", "done")];
    let attributes = reported.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let event = Event { kind: "audit.change".into(), connector: "btc".into(), attributes, ..Event::default() };
    cluster.facts().events.extend([event, Event { kind: "gap".into(), connector: "btc".into(), ..Event::default() }]);
    let shown = cluster.wsctl(&["connector", "history", "btc", "--no-headers"]).stdout;
    assert_eq!(shown, "-  ada  UpdateConnector  done  a=1  a=2\n");
}

#[test]
fn keys_are_found_by_a_word() {
    let cluster = Cluster::start();
    assert!(cluster.wsctl(&["plugin", "ls"]).stdout.contains("transformation  a.Mask$Value\n"));
    let keys = cluster.wsctl(&["plugin", "describe", "topic", "--no-headers"]).stdout;
    assert_eq!(keys, "kafka.topic  STRING  required  Where to.\n");
    let none = cluster.wsctl(&["plugin", "describe", "nothing"]);
    assert!(none.code == 2 && none.stderr.contains("see all"), "{none:?}");
}

#[test]
fn a_drill_moves_there_and_back_and_reports_gaps() {
    let cluster = Cluster::start();
    cluster.add(running("btc"));
    let old = Event { kind: "gap".into(), connector: "btc".into(), epoch: 3, ..Event::default() };
    cluster.facts().events.push(old);
    let drilled = cluster.wsctl(&["drill", "btc"]);
    let expected = "connector/btc moved 2 times, the longest took 87 ms; no message was reported missing\n";
    assert_eq!((drilled.code, drilled.stdout.as_str()), (0, expected), "{drilled:?}");
    let failovers = cluster.facts().calls.iter().filter(|(method, _)| method == "failover").count();
    assert_eq!(failovers, 2);
    cluster.refuse(refusal(Code::Unavailable, "NO_LEADER", "no leader"));
    assert_eq!(cluster.wsctl(&["drill", "btc"]).code, 7);
}

#[test]
fn shells_complete_names_of_the_cluster() {
    let cluster = Cluster::start();
    ["btc", "btc-usd", "eth"].iter().for_each(|name| cluster.add(running(name)));
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = cluster.wsctl(&["completion", shell]);
        assert!(script.code == 0 && script.stdout.contains("WSCTL_COMPLETE"), "{script:?}");
    }
    assert_eq!(cluster.wsctl(&["completion", "dos"]).code, 2);
    let asked = [("WSCTL_COMPLETE", "fish")];
    let complete = |words: &[&str]| {
        let words: Vec<&str> = ["--", "wsctl"].into_iter().chain(words.iter().copied()).collect();
        wsctl_with(&cluster.address.to_string(), &words, &asked).stdout
    };
    assert_eq!(complete(&["connector", "get", "b"]), "btc\nbtc-usd\n");
    assert_eq!(complete(&["wait", "connector/e"]), "connector/eth\n");
    assert_eq!(complete(&["node", "drain", "n"]), "n1\nn2\nn3\n");
    cluster.refuse(Status::unavailable("away"));
    assert_eq!(complete(&["connector", "get", "b"]), "", "a cluster that does not answer completes nothing");
}

#[test]
fn every_command_has_a_manual_page() {
    let directory = tempfile::tempdir().expect("a directory");
    let pages = directory.path().join("man1");
    let written = wsctl("127.0.0.1:1", &["man", "--dir", pages.to_str().expect("UTF-8")]);
    assert_eq!(written.code, 0, "{written:?}");
    for page in ["wsctl.1", "wsctl-connector-tap.1"] {
        assert!(std::fs::read_to_string(pages.join(page)).expect("there").starts_with(".ie"), "{page}");
    }
    assert!(wsctl("127.0.0.1:1", &["man"]).stdout.contains(".TH wsctl 1"));
}

#[test]
fn log_levels_are_read_and_set_on_each_node() {
    let cluster = Cluster::start();
    let shown = cluster.wsctl(&["node", "loglevel", "--node", "n2", "--no-headers"]);
    assert_eq!((shown.code, shown.stdout.as_str()), (0, "n2  root  info  -\n"), "{shown:?}");
    let set = cluster.wsctl(&["node", "loglevel", "root=debug", "--node", "n2", "--no-headers"]);
    assert_eq!((set.code, set.stdout.as_str()), (0, "n2  root  debug  -\n"), "{set:?}");
    cluster.refuse(refusal(Code::PermissionDenied, "ROLE_NEEDED", "for admins"));
    let refused = cluster.wsctl(&["node", "loglevel", "root=debug", "--node", "n2"]);
    assert_eq!(refused.code, 6, "{refused:?}");
}

#[test]
fn a_backfill_takes_times_with_a_zone_or_durations_before_now() {
    let cluster = Cluster::start();
    cluster.add(running("btc"));
    let backfill = |more: &[&str]| cluster.wsctl(&[&["connector", "backfill", "btc"], more].concat());
    let period = || cluster.facts().calls.pop().expect("a call").1;

    let ended = backfill(&["--from", "1970-01-01T00:01:00Z", "--to", "1970-01-01T01:02:00+01:00", "-o", "jsonl"]);
    assert_eq!((ended.stdout.as_str(), period().as_str()), ("{\"fetched\":\"3\",\"written\":\"0\"}\n", "60 120"));
    let ended = backfill(&["--from", "90m"]);
    assert_eq!(ended.stdout, "connector/btc backfilled: 3 messages fetched, 0 written\n");
    let seconds: Vec<u64> = period().split(' ').map(|seconds| seconds.parse().expect("a number")).collect();
    assert!((5_400..6_000).contains(&(seconds[1] - seconds[0])), "{seconds:?}");

    for bad in [&["--from", "2026-01-05T14:00:00"][..], &["--from", "1h", "--to", "2h"], &["--from", "900years"]] {
        assert_eq!(backfill(bad).code, 2, "{bad:?}");
    }
}
