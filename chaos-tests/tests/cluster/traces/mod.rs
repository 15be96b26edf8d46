//! Traces as a collector sees them: the spans that real nodes send by OTLP, the absence of secrets, and tolerance of collector faults.

mod collector;

use std::{
    net::{IpAddr, Ipv4Addr},
    process::Command,
    time::Instant,
};

use collector::{Collector, KEY, TIMEOUT, attribute};
use serde_json::json;
use twinfeed_chaos::{
    harness::{
        Cluster, Feed, FeedOptions, Process, binary,
        http::{self, Request},
        wait_for,
    },
    testing::TestCluster,
};
use twinfeed_wire::{Credentials, Protection, TlsFiles};

const SECRET: &str = "canary-of-a-connector";

fn cluster(nodes: usize, collector: &Collector, more: &[(&str, &str)]) -> TestCluster {
    let endpoint = format!("http://{}", collector.address);
    let headers = format!("x-key={KEY}");
    let usual = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint.as_str()),
        ("OTEL_EXPORTER_OTLP_HEADERS", headers.as_str()),
        ("OTEL_BSP_SCHEDULE_DELAY", "100"),
    ];
    TestCluster::start_with(nodes, &[&usual, more].concat())
}

/// Starts a feed and a connector with a secret, which writes to a topic of the same name.
fn stream(cluster: &Cluster, name: &str) -> Feed {
    let options = FeedOptions { rate: Some(500), ..FeedOptions::default() };
    let feed = Feed::start(cluster.dir(), IpAddr::V4(Ipv4Addr::LOCALHOST), &options).unwrap();
    let config = [feed.connector(name), vec![("websocket.auth.token", SECRET.to_owned())]].concat();
    cluster.admin.create(name, &config).unwrap();
    feed
}

#[test]
fn calls_batches_and_takeovers_are_traced_without_secrets() {
    let collector = Collector::start(0, Protection::Off);
    let mut cluster = cluster(3, &collector, &[]);
    let _feed = stream(&cluster, "traced");
    let before = cluster.wait_redundant("traced").unwrap().status.unwrap();

    let created = collector.span("/CreateConnector", |span| attribute(span, "twinfeed.connector") == "traced");
    assert_eq!(
        ["twinfeed.api", "service.name", "error.type"].map(|key| attribute(&created, key)),
        ["grpc", "twinfeed", ""]
    );
    let parent = format!("00-{}-{}-01", "ab".repeat(16), "cd".repeat(8));
    let body = Some(json!({"connector.class": SECRET}).to_string());
    let headers = [("traceparent", parent.as_str()), ("tracestate", "a=canary")];
    let request = Request { method: "PUT", body, headers: &headers, ..Request::get("/connectors/traced/config") };
    assert!(http::send(&cluster.nodes[0].connect, &request).unwrap().body.to_string().contains(SECRET));
    let refused =
        collector.span("/UpdateConnector", |span| span.trace_id == [0xab; 16] && span.parent_span_id == [0xcd; 8]);
    assert_eq!(["twinfeed.api", "error.type"].map(|key| attribute(&refused, key)), ["rest", "refused"]);

    let batch = collector.span("send", |span| attribute(span, "messaging.destination.name") == "traced");
    assert!(attribute(&batch, "messaging.batch.message_count").parse::<u64>().unwrap() > 0);
    let commits = || cluster.total("twinfeed_commit_duration_seconds_count").ok();
    wait_for("many batches", TIMEOUT, || commits().filter(|commits| *commits > 100.0)).unwrap();

    cluster.kill(&before.owner).unwrap();
    let takeover = collector.span("takeover", |span| {
        attribute(span, "twinfeed.epoch").parse::<u64>().unwrap() > before.epoch
            && attribute(span, "error.type").is_empty()
    });
    assert_eq!(attribute(&takeover, "service.instance.id"), before.standby);
    let mut moments = vec![takeover.start_time_unix_nano];
    for name in ["fence", "confirm", "tails"] {
        let step = collector.span(name, |span| span.parent_span_id == takeover.span_id);
        assert_eq!(attribute(&step, "error.type"), "", "{name}");
        moments.extend([step.start_time_unix_nano, step.end_time_unix_nano]);
    }
    moments.push(takeover.end_time_unix_nano);
    assert!(moments.is_sorted(), "{moments:?}");

    let spans = collector.spans();
    let owners =
        spans.iter().filter(|span| span.name == "send" && attribute(span, "service.instance.id") == before.owner);
    let begins: Vec<u64> = owners.map(|span| span.start_time_unix_nano).collect();
    // The rate limit allows ten at the end of one second and ten at the start of the next, but no more.
    assert!(begins.windows(21).all(|run| run[20] - run[0] > 900_000_000), "{begins:?}");
    assert!(!format!("{spans:?}").contains("canary"));
}

#[test]
fn a_flood_of_reads_creates_few_spans_and_hides_no_change() {
    let collector = Collector::start(0, Protection::Off);
    let cluster = cluster(1, &collector, &[]);
    let began = Instant::now();
    for _ in 0..300 {
        assert_eq!(http::send(&cluster.nodes[0].connect, &Request::get("/admin/loggers")).unwrap().status, 200);
    }
    let seconds = began.elapsed().as_secs() as usize + 2;
    cluster.admin.create_stopped("after", 1).unwrap();
    collector.span("/CreateConnector", |_| true);
    let reads = collector.spans().iter().filter(|span| attribute(span, "twinfeed.api") == "rest").count();
    assert!(reads <= 10 * seconds, "{reads} spans in {seconds} s");
}

#[test]
fn a_collector_that_is_down_or_hangs_does_no_harm() {
    let collector = Collector::start(0, Protection::Off);
    let port = collector.address.port();
    // The queue fills at once, and the export timeout is longer than the test's timeout for the node.
    let more = [("OTEL_BSP_MAX_QUEUE_SIZE", "4"), ("OTEL_EXPORTER_OTLP_TIMEOUT", "600000")];
    let mut cluster = cluster(1, &collector, &more);
    drop(collector);
    let _feed = stream(&cluster, "unharmed");
    let goes_on = || {
        let written = || Some(cluster.admin.connector("unharmed").ok()?.status?.records_committed);
        let before = written().unwrap();
        wait_for("two seconds of records", TIMEOUT, || written().filter(|now| *now > before + 1_000)).unwrap();
    };
    let log_count = |what: &str| std::fs::read_to_string(cluster.dir().join("n1.log")).unwrap().matches(what).count();
    goes_on();
    wait_for("a warning", TIMEOUT, || (log_count("traces.not_sent") > 0).then_some(())).unwrap();

    let collector = Collector::start(port, Protection::Off);
    wait_for("the all-clear", TIMEOUT, || (log_count("traces.sent_again") > 0).then_some(())).unwrap();
    collector.hang();
    goes_on();
    assert_eq!((log_count("traces.not_sent"), log_count(KEY)), (1, 0));
    assert_eq!(cluster.terminate("n1").unwrap(), 0);
    assert!(cluster.log_tail("n1").contains("traces.not_flushed"));
}

#[test]
fn pending_spans_are_sent_over_tls_at_shutdown() {
    let keys = tempfile::tempdir().unwrap();
    let init = ["tls", "init", "--cluster", "traces", "collector=127.0.0.1", "n1=127.0.0.1", "--out"];
    assert!(Command::new(binary("twinfeed").unwrap()).args(init).arg(keys.path()).output().unwrap().status.success());
    let files =
        |of: &str| ["certificate", "key", "authority"].map(|file| format!("{}/{of}/{file}.pem", keys.path().display()));
    let [certificate, key, authority] = files("collector").map(Into::into);
    let credentials =
        Credentials::load(TlsFiles { own: Some((certificate, key)), authority: Some(authority) }).unwrap();
    let collector = Collector::start(0, Protection::Required(credentials));
    let [certificate, key, authority] = files("n1");
    let endpoint = format!("https://{}", collector.address);
    let more = [
        ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", endpoint.as_str()),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", &authority),
        ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", &certificate),
        ("OTEL_EXPORTER_OTLP_CLIENT_KEY", &key),
        ("OTEL_SERVICE_NAME", "feeds"),
        ("OTEL_BSP_SCHEDULE_DELAY", "600000"),
    ];
    let mut cluster = cluster(1, &collector, &more);
    cluster.admin.create_stopped("late", 1).unwrap();
    assert!(collector.spans().is_empty());
    assert_eq!(cluster.terminate("n1").unwrap(), 0);
    collector.span("/CreateConnector", |span| attribute(span, "service.name") == "feeds");
}

#[test]
fn a_node_does_not_start_with_unusable_settings() {
    for (name, value, expected) in [
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json", "OTEL_EXPORTER_OTLP_PROTOCOL: must be grpc"),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", "missing.pem", "missing.pem"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new(binary("twinfeed").unwrap());
        command.arg("node").current_dir(dir.path()).env("OTEL_EXPORTER_OTLP_ENDPOINT", "https://localhost:4317");
        let mut node = Process::start("node", dir.path(), command.env(name, value)).unwrap();
        assert_eq!(node.wait(TIMEOUT).unwrap(), 78);
        assert!(node.log_tail().contains(expected), "{}", node.log_tail());
    }
}
