//! Golden tests of the presence messages, which nodes of different releases exchange during an upgrade.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::collections::BTreeMap;

use twinfeed_model::{
    event::EventId,
    ids::Epoch,
    report::{
        ClusterView, Comparison, LocalSecondaryReport, NodeReport, NodeView, Role, SubscriptionReport,
        SubscriptionStats, WriterReport,
    },
};

use super::{
    changes::{ReportDeltaEncoder, ViewDeltaEncoder},
    *,
};

/// A node's report, then the leader's update.
const GOLDEN: &str = include_str!("../../../tests/presence.golden");

/// No field holds its default, so that none can be left out unnoticed.
fn stream() -> WriterReport {
    let text = |text: &str| text.to_owned();
    let subscription = SubscriptionReport {
        connected: true,
        connected_since_ms: 1,
        reconnects: 2,
        last_error: text("closed"),
        url: text("ws://feed"),
        last_message_ms: 3,
        keep_alives: 4,
        gave_up: Some(text("refused")),
    };
    let lines = SubscriptionStats {
        idle: true,
        own_behind_ms: 1,
        standby_behind_ms: 2,
        own_alone: 3,
        standby_alone: 4,
        of: 5,
        unmatched_ms: 6,
        skew_ms: 7,
    };
    let comparison = Comparison {
        differs: true,
        pointers: vec![text("/p")],
        pairs: vec![(text("a"), text("b"))],
        advice: text("advice"),
    };
    WriterReport {
        role: Role::Owner,
        epoch: Epoch(5),
        revision: 6,
        stand_in: Some(LocalSecondaryReport { subscription: subscription.clone(), aligned: true, covers: true }),
        subscription,
        delivering: true,
        standby: Some(7),
        aligned: true,
        redundant: true,
        covered: true,
        lines,
        comparison: Some(Arc::new(comparison)),
        stalled_ms: 8,
        kafka_reached_ms: 9,
        kafka_connected: true,
        needs_epoch: true,
        failed: Some(text("failed")),
        trouble: Some(text("trouble")),
        frames_received: 10,
        frames_deduplicated: 11,
        discarded: Default::default(),
        records_committed: 12,
        records_per_second: 13.5,
        unacked_records: 14,
        retained_frames: 15,
        spilled_bytes: 0,
        latency_p50_ms: 1.5,
        latency_p99_ms: 2.5,
        tally: Default::default(),
    }
}

#[test]
fn report_and_bulletin_are_golden() {
    let report = NodeReport {
        id: 1,
        name: "n1".to_owned(),
        version: "0.1.0".to_owned(),
        page: "http://127.0.0.1:8083/ui/".to_owned(),
        tasks: Default::default(),
        leaving: true,
        make_before_break: false,
        term: 2,
        last_log_index: 3,
        applied_index: 4,
        streams: [("c".to_owned(), Arc::new(stream()))].into(),
    };
    let id = EventId { node: 1, life: 2, number: 3 };
    let event = Event {
        at_ms: 1,
        kind: "gap".to_owned(),
        node: "n1".to_owned(),
        connector: "c".to_owned(),
        epoch: 5,
        message: "text".to_owned(),
        attributes: BTreeMap::from([("k".to_owned(), "v".to_owned())]),
    };
    let events = || vec![NumberedEvent { id, event: event.clone() }];
    let mut through = EventWatermarks::default();
    through.note(id);
    let reported = PresenceMessage {
        report: ReportDeltaEncoder::default().next_delta(&report, true),
        suspects: vec![2],
        through: through.clone(),
        events: events(),
        sent_at_ms: None,
        expiry: None,
    };
    let node = NodeView { report: Arc::new(report), up: true, last_contact_ms: 6 };
    let view = ClusterView { leader: 1, nodes: [(1, node)].into() };
    let update = LeaderUpdate {
        view: ViewDeltaEncoder::default().next_delta(&view),
        through,
        events: events(),
        report_pause_ms: None,
        clocks_ahead_ms: ClockOffsets::new(),
        expiries: BTreeMap::new(),
    };
    let written = [serde_json::to_string(&reported).unwrap(), serde_json::to_string(&update).unwrap()];
    let golden: Vec<&str> = GOLDEN.lines().collect();
    assert_eq!(written.each_ref().map(String::as_str), golden[..]);

    // Decoding and encoding again gives the same bytes.
    let reported: PresenceMessage = serde_json::from_str(golden[0]).unwrap();
    let update: LeaderUpdate = serde_json::from_str(golden[1]).unwrap();
    assert_eq!([serde_json::to_string(&reported).unwrap(), serde_json::to_string(&update).unwrap()], written);
}

#[test]
fn make_before_break_is_sent_under_its_name_and_is_false_when_absent() {
    let report = NodeReport { make_before_break: true, ..NodeReport::default() };
    let mut sent = serde_json::to_value(&report).unwrap();
    assert_eq!(sent.as_object_mut().unwrap().remove("make_before_break"), Some(true.into()));
    assert_eq!(serde_json::from_value::<NodeReport>(sent).unwrap(), NodeReport::default());
}

#[test]
fn only_a_change_is_news_and_the_time_since_the_last_contact_is_none() {
    let mut node = NodeView { report: Arc::default(), up: true, last_contact_ms: 0 };
    let mut encoder = ViewDeltaEncoder::default();
    let mut is_news = |node: &NodeView| {
        encoder.next_delta(&ClusterView { leader: 1, nodes: [(1, node.clone())].into() });
        encoder.has_news
    };
    let changes: [fn(&mut NodeView); 6] = [
        |_| {},
        |node| node.up = false,
        |node| Arc::make_mut(&mut node.report).leaving = true,
        |node| Arc::make_mut(&mut node.report).applied_index = 9,
        |node| Arc::make_mut(&mut node.report).streams = [("c".to_owned(), Arc::new(stream()))].into(),
        |node| Arc::make_mut(&mut node.report).streams.clear(),
    ];
    for change in changes {
        change(&mut node);
        assert!(is_news(&node));
        node.last_contact_ms += 100;
        assert!(!is_news(&node));
    }
}
