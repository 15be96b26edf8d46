//! Tests of the exposition: names against the golden file, and series that exist exactly as long as their role.

use std::{
    collections::BTreeSet,
    path::Path,
    sync::{Arc, Mutex},
};

use twinfeed_chaos::reference;
use twinfeed_writer::{
    BATCH_RECORDS, Epoch, Histogram, LATENCY_SECONDS,
    frame::EndKind,
    report::{
        Discarded, FailoverReason, LocalCounters, LocalSecondaryReport, Role, StreamCounters, SubscriptionReport,
        SubscriptionStats, TakeoverReport, WriterReport,
    },
};

use super::*;
use crate::{RaftFacts, RelayFacts, Risk, StateLabel, TaskFacts};

fn report(connector: &str, role: Role) -> WriterReport {
    let tally = StreamCounters {
        connector: connector.into(),
        topic: "topic-a".into(),
        feeds: 2,
        received: 2,
        last_received_at_ns: 1_700_000_000_500_000_000,
        last_gap_at_ms: 1_700_000_001_000,
        takeover: Some(TakeoverReport { reason: FailoverReason::OwnerDead, seconds: 0.04 }),
        spilled_bytes_max: 1 << 30,
        ..StreamCounters::default()
    };
    let connected_since_ms = 1_700_000_000_000;
    let subscription = SubscriptionReport { connected: true, connected_since_ms, ..SubscriptionReport::default() };
    let discarded = Discarded { preamble: u64::from(role == Role::Owner), ..Discarded::default() };
    let mut tally = LocalCounters::from(tally);
    tally.set_complete_through_ms(1_700_000_000_250);
    tally.feed.lag_ms = Some(20_500);
    WriterReport { role, epoch: Epoch(9), subscription, discarded, tally, ..WriterReport::default() }
}

/// Returns an owner's report with open gaps, a stuck fill, failing checkpoints and a wrong clock.
fn troubled(connector: &str) -> WriterReport {
    let healthy = report(connector, Role::Owner);
    let history = serde_json::json!({ "history": {
        "open_gaps": 3,
        "fillable_gaps": 2,
        "fill": { "symbols_done": 1, "symbols": 4, "is_stuck": true },
        "checkpoint_problem": "no ACL",
        "clock_ahead_ms": -60_000,
    }});
    let mut tally: LocalCounters = serde_json::from_value(history).expect("a report");
    *tally = StreamCounters::clone(&healthy.tally);
    tally.feed = healthy.tally.feed;
    tally.set_complete_through_ms(healthy.tally.complete_through_ms());
    WriterReport { tally, ..healthy }
}

/// Metrics over facts that a test can change.
fn metrics(facts: Facts) -> (Metrics, Arc<Mutex<Facts>>) {
    let metrics = Metrics::new("n1", "0.0.0");
    let facts = Arc::new(Mutex::new(facts));
    let source = Arc::clone(&facts);
    metrics.derive_from(move || source.lock().expect("the lock is not poisoned").clone());
    let risks = [("trades", true, false), ("quiet", false, true)];
    metrics
        .derive_risks_from(move || risks.map(|(name, at_risk, idle)| (name.to_owned(), Risk { at_risk, idle })).into());
    let task = TaskFacts {
        connector: "sink".into(),
        lag: Some(3),
        last_commit_ms: 1,
        last_gap_ms: 1,
        waiting_since_ms: 1,
        ..TaskFacts::default()
    };
    metrics.derive_tasks_from(move || vec![task.clone()]);
    metrics.derive_certificate_warning_from(|| Some(1_799_000_000));
    (metrics, facts)
}

/// Returns facts that give every family at least one series.
fn filled() -> Facts {
    Facts {
        streams: vec![troubled("trades").into(), report("quotes", Role::Standby).into()],
        states: vec![("trades".to_owned(), StateLabel::Running), ("idle".to_owned(), StateLabel::Paused)],
        raft: RaftFacts { term: 7, ..RaftFacts::default() },
        peers: vec![("n2".to_owned(), 1.5)],
        relay: RelayFacts { sent: 900, received: 40 },
        certificate_ends_s: Some(1_800_000_000.0),
    }
}

#[test]
fn names_and_types_are_the_golden_ones() {
    let (metrics, _) = metrics(filled());
    metrics.http_handled("/metrics", 200);
    metrics.task_ended("writer", "exit");
    let text = metrics.render(Exposition::Prometheus);
    let golden: BTreeSet<&str> = include_str!("../../tests/metrics.golden").lines().collect();
    let names: BTreeSet<&str> = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")).collect();
    let added: Vec<_> = names.difference(&golden).collect();
    let gone: Vec<_> = golden.difference(&names).collect();
    assert!(added.is_empty() && gone.is_empty(), "metric names are API; added {added:#?}, gone {gone:#?}");
    let silent = |name: &&&str| {
        let name = name.split(' ').next().unwrap_or_default();
        !text.lines().any(|line| line.starts_with(&format!("{name}{{")) || line.starts_with(&format!("{name} ")))
            && !text.contains(&format!("{name}_count"))
    };
    let silent: Vec<_> = names.iter().filter(silent).collect();
    assert!(silent.is_empty(), "families without a series: {silent:?}");
}

/// The beginning of docs/metrics.md.
const PREFACE: &str = "\
# Metrics

<!-- Written by `just docs` from the help texts of the metrics. Do not edit. -->

Every node serves these metrics at `/metrics`. [operations.md](operations.md#metrics) shows how to scrape and read them.

| metric | type | labels | meaning |
|---|---|---|---|
";

/// Renders a table row from the exposition of one family, which starts after `# HELP `.
fn table_row(family: &str) -> String {
    let mut lines = family.lines();
    let (name, help) = lines.next().and_then(|line| line.split_once(' ')).expect("a family has a help text");
    let kind = lines.next().and_then(|line| line.rsplit(' ').next()).expect("a family has a type");
    let first_sample = lines.next().expect("the facts give every family a series");
    let pairs = first_sample.split(['{', ',']).filter_map(|pair| pair.split_once('='));
    let labels: Vec<String> = pairs.map(|(label, _)| format!("`{label}`")).collect();
    format!("| `{name}` | {kind} | {} | {help} |\n", labels.join(", "))
}

/// Under `just docs`, this test regenerates the page instead of comparing it.
#[test]
fn the_document_has_not_drifted() {
    let (metrics, _) = metrics(filled());
    metrics.http_handled("/metrics", 200);
    metrics.task_ended("writer", "exit");
    let text = metrics.render(Exposition::Prometheus);
    let rows: String = text.split("# HELP ").skip(1).map(table_row).collect();
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/metrics.md");
    reference::check_page(&file, &format!("{PREFACE}{rows}")).unwrap();
}

#[test]
fn only_a_troubled_stream_has_series_about_gaps_fills_checkpoints_and_clocks() {
    let streams = vec![troubled("trades").into(), report("well", Role::Owner).into()];
    let text = metrics(Facts { streams, ..filled() }).0.render(Exposition::Prometheus);
    for (name, value) in [
        ("open_gaps", "3.0"),
        ("fillable_gaps", "2.0"),
        ("fill_stuck", "1.0"),
        ("fill_progress_ratio", "0.25"),
        ("checkpoints_failing", "1.0"),
        ("clock_ahead_seconds", "-60.0"),
    ] {
        let series: Vec<_> = text.lines().filter(|line| line.starts_with(&format!("twinfeed_{name}{{"))).collect();
        assert_eq!(series, [format!("twinfeed_{name}{{connector=\"trades\"}} {value}")]);
    }
}

#[test]
fn series_carry_labels_and_values() {
    let (metrics, _) = metrics(filled());
    let text = metrics.render(Exposition::OpenMetrics);
    for line in [
        r#"twinfeed_build_info{version="0.0.0"} 1"#,
        r#"twinfeed_messages_received_total{connector="trades",feed="primary"} 2"#,
        r#"twinfeed_messages_received_total{connector="quotes",feed="secondary"} 2"#,
        r#"twinfeed_feed_last_message_timestamp_seconds{connector="trades",feed="primary"} 1700000000.5"#,
        r#"twinfeed_feed_lag_seconds{connector="trades"} 20.5"#,
        r#"twinfeed_messages_dropped_total{connector="trades",feed="primary",reason="oversize"} 0"#,
        r#"twinfeed_connector_state{connector="idle",state="PAUSED"} 1.0"#,
        r#"twinfeed_connector_state{connector="idle",state="RUNNING"} 0.0"#,
        r#"twinfeed_raft_peer_last_contact_seconds{peer="n2"} 1.5"#,
        r#"twinfeed_stream_owner{connector="trades",node="n1"} 1.0"#,
        r#"twinfeed_failovers_total{connector="trades",reason="owner_dead"} 1"#,
        r#"twinfeed_failover_duration_seconds_bucket{le="0.05",connector="trades"} 1"#,
        r#"twinfeed_failover_duration_seconds_bucket{le="0.025",connector="trades"} 0"#,
        // Quantiles cannot be computed without the +Inf bucket.
        r#"twinfeed_failover_duration_seconds_bucket{le="+Inf",connector="trades"} 1"#,
        r#"twinfeed_end_to_end_latency_seconds_bucket{le="+Inf",connector="trades"} 0"#,
        r#"twinfeed_at_risk{connector="trades"} 1.0"#,
        r#"twinfeed_at_risk{connector="quiet"} 0.0"#,
        r#"twinfeed_idle{connector="trades"} 0.0"#,
        r#"twinfeed_idle{connector="quiet"} 1.0"#,
        "twinfeed_raft_term 7.0",
        r#"twinfeed_relay_bytes_total{direction="sent"} 900"#,
    ] {
        assert!(text.lines().any(|have| have == line), "{line} is missing in\n{text}");
    }
    assert!(!text.contains(r#"twinfeed_at_risk{connector="quotes"}"#), "only the health model judges a stream");
    assert!(text.ends_with("# EOF\n"));
}

fn change_first(facts: &Mutex<Facts>, change: fn(&mut WriterReport)) {
    change(Arc::make_mut(&mut facts.lock().expect("the lock is not poisoned").streams[0]));
}

#[test]
fn the_owner_counts_discarded_frames_by_reason() {
    let (metrics, facts) = metrics(filled());
    change_first(&facts, |report| (report.discarded.preamble, report.discarded.passive) = (4, 90));
    let text = metrics.render(Exposition::OpenMetrics);
    let series: Vec<_> =
        text.lines().filter_map(|line| line.strip_prefix("twinfeed_messages_discarded_total")).collect();
    let expected = [("preamble", 4), ("passive", 90)];
    assert_eq!(
        series,
        expected.map(|(reason, frames)| format!(r#"{{connector="trades",reason="{reason}"}} {frames}"#))
    );
}

#[test]
fn the_owner_reports_the_state_of_both_subscriptions() {
    let (metrics, facts) = metrics(filled());
    let exposes = |series: &str| metrics.render(Exposition::OpenMetrics).lines().any(|line| line == series);
    let change = |change: fn(&mut WriterReport)| change_first(&facts, change);
    change(|owner| {
        owner.redundant = true;
        owner.lines =
            SubscriptionStats { own_behind_ms: 2_500, standby_alone: 3, of: 12, ..SubscriptionStats::default() };
    });
    for series in [
        r#"twinfeed_line_behind_seconds{connector="trades",feed="primary"} 2.5"#,
        r#"twinfeed_line_behind_seconds{connector="trades",feed="secondary"} 0.0"#,
        r#"twinfeed_feed_alone_ratio{connector="trades",feed="primary"} 0.0"#,
        r#"twinfeed_feed_alone_ratio{connector="trades",feed="secondary"} 0.25"#,
    ] {
        assert!(exposes(series), "{series} is missing in\n{}", metrics.render(Exposition::OpenMetrics));
    }
    change(|owner| owner.tally.feeds = 1);
    let text = metrics.render(Exposition::OpenMetrics);
    for name in ["aligned", "line_behind_seconds", "feed_alone_ratio"] {
        assert!(!text.contains(&format!("twinfeed_{name}{{")), "a single stream has no {name}");
    }
}

#[test]
fn an_owner_with_a_local_secondary_reports_it() {
    let (metrics, facts) = metrics(filled());
    let second = r#"connector="trades",feed="secondary""#;
    assert!(!metrics.render(Exposition::OpenMetrics).contains(&format!("twinfeed_feed_connected{{{second}}}")));
    change_first(&facts, |owner| {
        let subscription =
            SubscriptionReport { connected: true, last_message_ms: 1_500, ..SubscriptionReport::default() };
        owner.stand_in = Some(LocalSecondaryReport { subscription, aligned: true, covers: true });
        owner.tally.stand_in.received = 7;
        owner.tally.stand_in.reconnects[EndKind::Idle as usize] = 2;
    });
    let text = metrics.render(Exposition::OpenMetrics);
    for series in [
        format!("twinfeed_feed_connected{{{second}}} 1.0"),
        format!("twinfeed_messages_received_total{{{second}}} 7"),
        format!("twinfeed_feed_last_message_timestamp_seconds{{{second}}} 1.5"),
        format!(r#"twinfeed_feed_reconnects_total{{{second},reason="idle"}} 2"#),
    ] {
        assert!(text.lines().any(|line| line == series), "{series} is missing in\n{text}");
    }
    let never = format!("twinfeed_feed_connected_since_timestamp_seconds{{{second}}}");
    assert!(!text.contains(&never), "an unset timestamp has no series");
}

#[test]
fn a_role_change_keeps_the_time_of_the_last_message() {
    let (metrics, facts) = metrics(filled());
    change_first(&facts, |report| {
        report.tally.last_received_at_ns = 0;
        report.subscription.last_message_ms = 1_600_000_000_000;
    });
    let text = metrics.render(Exposition::OpenMetrics);
    let series = r#"twinfeed_feed_last_message_timestamp_seconds{connector="trades",feed="primary"} 1600000000.0"#;
    assert!(text.lines().any(|line| line == series), "{text}");
    change_first(&facts, |report| report.tally.last_received_at_ns = 1_500_000_000_000_000_000);
    let text = metrics.render(Exposition::OpenMetrics);
    assert!(text.contains(&series.replace("16", "15")), "the clock was set back: {text}");
}

#[test]
fn a_series_ends_with_its_role() {
    let (metrics, facts) = metrics(filled());
    let owners = [r#"twinfeed_aligned{connector="trades"}"#, r#"twinfeed_stream_owner{connector="trades""#];
    assert!(owners.iter().all(|series| metrics.render(Exposition::OpenMetrics).contains(series)));
    facts.lock().expect("the lock is not poisoned").streams = vec![report("trades", Role::Standby).into()];
    let text = metrics.render(Exposition::OpenMetrics);
    assert!(!owners.iter().any(|series| text.contains(series)), "{text}");
    assert!(!text.contains(r#"connector="quotes""#), "{text}");
    facts.lock().expect("the lock is not poisoned").streams.clear();
    assert!(!metrics.render(Exposition::OpenMetrics).contains(r#"feed="#));
}

/// Returns the report of a long-running stream, whose values have many digits.
fn busy(connector: &str, role: Role) -> Arc<WriterReport> {
    const MANY: u64 = 1_234_567_890;
    let mut busy = report(connector, role);
    busy.subscription.url = "wss://feed.example/prices".to_owned();
    busy.records_committed = MANY;
    busy.unacked_records = 1_234;
    busy.latency_p50_ms = 12.345_678;
    let tally = &mut busy.tally;
    tally.feed.lag_ms = None;
    tally.received = MANY;
    tally.received_bytes = 800 * MANY;
    tally.accepted = MANY;
    tally.deduplicated = [MANY; 2];
    let histogram = |bounds: &[f64]| Histogram { counts: vec![MANY; bounds.len() + 1], sum: 1_234_567.891 };
    tally.latency = histogram(&LATENCY_SECONDS);
    tally.commit = histogram(&LATENCY_SECONDS);
    tally.batch_records = histogram(&BATCH_RECORDS);
    busy.into()
}

/// The leader of three nodes that share a thousand connectors. Compatibility metrics and the feed's lag are
/// opt-in and not counted.
#[test]
fn a_scrape_of_a_thousand_connectors_stays_below_4_mb() {
    let name = |n: usize| format!("prices-{n:04}");
    let role = |n: usize| [Some(Role::Owner), Some(Role::Standby), None][n % 3];
    let facts = Facts {
        streams: (0..1_000).filter_map(|n| Some(busy(&name(n), role(n)?))).collect(),
        states: (0..1_000).map(|n| (name(n), StateLabel::Running)).collect(),
        raft: RaftFacts { is_leader: true, ..RaftFacts::default() },
        ..filled()
    };
    let metrics = Metrics::new("n1", "0.0.0");
    metrics.derive_from(move || facts.clone());
    let owned = move || (0..1_000).filter(move |n| role(*n) == Some(Role::Owner));
    metrics.derive_risks_from(move || owned().map(|n| (name(n), Risk { at_risk: false, idle: false })).collect());
    let bytes = metrics.render(Exposition::OpenMetrics).len();
    assert!((2_000_000..4_000_000).contains(&bytes), "{bytes} B");
}
