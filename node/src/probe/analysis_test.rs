//! The advice for feeds with known traits.

use super::*;
use crate::model::frame::Frame;

/// Returns two connections, of which the second starts at event 20. `messages` gets the connection and the event.
fn observed(messages: impl Fn(u64, u64) -> Vec<String>) -> [Observation; 2] {
    [0, 1].map(|connection| {
        let mut seen = Observation::default();
        seen.is_opened = true;
        for n in 20 * connection..120 {
            let received_at_ns = (1_000 + 50 * n + 7 * connection) * 1_000_000;
            let frame = |text: String| Frame { kind: FrameKind::Text, payload: text.into(), received_at_ns };
            messages(connection, n).into_iter().for_each(|text| seen.push(frame(text)));
        }
        seen
    })
}

fn report(observed: &[Observation; 2]) -> Report {
    let config = Config::from([("websocket.url", "ws://h/"), ("kafka.topic", "t")].map(|(k, v)| (k.into(), v.into())));
    let mut sent = Redactor::default();
    sent.note("canary");
    analyse(&ConnectorSpec::parse("c", &config).expect("valid").0, &config, observed, &sent)
}

fn keys(report: &Report) -> String {
    report.keys.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
}

fn finding<'a>(report: &'a Report, subject: &str) -> &'a str {
    &report.findings.iter().find(|(known, _)| *known == subject).expect(subject).1
}

#[test]
fn a_counter_of_the_connection_is_excluded_and_heartbeats_are_ignored() {
    let report = report(&observed(|connection, n| {
        let mut messages =
            vec![format!(r#"{{"type":"trade","id":{n},"price":{},"seq":{}}}"#, 7 * n, n - 20 * connection)];
        messages.extend((n == 20 * connection).then(|| format!(r#"{{"type":"welcome","you":{connection}}}"#)));
        messages.extend((n % 20 == 5 + connection).then(|| r#"{"type":"heartbeat"}"#.to_owned()));
        messages
    }));
    let expected =
        "twinfeed.dedup.fields.exclude=/seq twinfeed.dedup.mode=fields twinfeed.websocket.ignore.match=/type=heartbeat";
    assert_eq!((report.verdict, keys(&report).as_str()), (Verdict::Redundant, expected));
    assert_eq!([finding(&report, "preamble"), finding(&report, "skew")], ["1 message with /type=welcome", "7 ms"]);
    assert!(finding(&report, "sequence numbers").starts_with("/id;"), "{report:?}");
}

#[test]
fn lists_that_are_packed_differently_are_split() {
    for (before, after, expected) in
        [("", "", "twinfeed.split=true"), (r#"{"data":"#, "}", "twinfeed.split=true twinfeed.split.field=/data")]
    {
        let report = report(&observed(|connection, n| {
            let size = 2 + connection;
            let list: Vec<String> = (n..n + size).map(|id| format!(r#"{{"id":{id}}}"#)).collect();
            (n % size == 0).then(|| format!("{before}[{}]{after}", list.join(","))).into_iter().collect()
        }));
        assert_eq!((report.verdict, keys(&report).as_str()), (Verdict::Redundant, expected));
    }
}

#[test]
fn different_messages_are_not_made_equal_by_excluding_all_that_varies() {
    let shares =
        |connection, n| (n % 2 == connection).then(|| format!(r#"{{"type":"event","id":{n}}}"#)).into_iter().collect();
    let report = report(&observed(shares));
    assert_eq!((report.verdict, keys(&report).as_str()), (Verdict::Differs, ""));
    assert!(report.summary.contains("twinfeed.dedup.mode=none"), "{report:?}");
}

#[test]
fn a_feed_without_data_is_explained_without_its_secrets() {
    for (said, verdict, expected) in [
        (r#"{"error":"bad signature of canary"}"#, Verdict::NeedsLogin, "by a signed message"),
        (r#"{"type":"auth_required","token":"hunter2"}"#, Verdict::NeedsLogin, "auth_required"),
        (r#"{"error":"no such channel"}"#, Verdict::NoData, "no such channel"),
    ] {
        let report =
            report(&observed(|connection, n| (n == 20 * connection).then(|| said.to_owned()).into_iter().collect()));
        assert!(report.verdict == verdict && report.summary.contains(expected), "{report:?}");
        assert!(!["canary", "hunter2"].iter().any(|secret| format!("{report:?}").contains(secret)), "{report:?}");
    }
}
