//! Named inputs that break a merge which assumes that every connection is a slice of one shared sequence.

use crate::{
    cluster::Cluster,
    oracle::{Verdict, judge},
    server::{Content, Feed, Health, Heartbeats},
};

/// Creates a stream on a running feed, and waits until it is redundant.
pub(crate) fn redundant(feed: Feed, standby_lead_ms: i64) -> Cluster {
    let mut cluster = Cluster::new(feed, 1);
    cluster.run_ms(1_000);
    cluster.create(standby_lead_ms);
    await_redundant(&mut cluster);
    cluster
}

#[track_caller]
pub(crate) fn await_redundant(cluster: &mut Cluster) {
    assert!(cluster.await_redundant(120_000), "not redundant: {:?}", cluster.events.last());
}

pub(crate) fn finish(cluster: &mut Cluster) -> Verdict {
    cluster.run_ms(3_000);
    cluster.finish();
    judge(cluster)
}

#[track_caller]
pub(crate) fn assert_exact(cluster: &mut Cluster) {
    assert_eq!(finish(cluster), Verdict::default());
}

#[track_caller]
pub(crate) fn assert_loss_is_reported(cluster: &mut Cluster) {
    let verdict = finish(cluster);
    assert!(verdict.lost > 0 && verdict.unreported == 0 && verdict.duplicated == 0, "{verdict:?}");
}

fn records(cluster: &Cluster, text: &str) -> usize {
    cluster
        .topic
        .iter()
        .filter(|record| str::from_utf8(&record.payload).is_ok_and(|payload| payload.contains(text)))
        .count()
}

fn numbered(per_second: f64, reset_after: u64, tickers: bool) -> Feed {
    Feed { content: Content::Numbered { reset_after, tickers }, ..Feed::plain(per_second) }
}

#[test]
fn a_book_has_one_snapshot_whichever_node_subscribes_first() {
    for standby_lead_ms in [-50, 50] {
        let mut cluster = redundant(Feed { content: Content::Book, ..Feed::plain(100.0) }, standby_lead_ms);
        assert_exact(&mut cluster);
        assert_eq!(records(&cluster, "snapshot"), 1);
    }
}

#[test]
fn messages_that_the_standby_got_first_are_not_written_late() {
    let mut cluster = redundant(Feed::plain(100.0), 50);
    assert_eq!(cluster.report(0).map(|report| report.discarded.preamble), Some(5));
    cluster.kill_owner();
    assert_exact(&mut cluster);
}

#[test]
fn a_takeover_after_a_sequence_reset_loses_nothing() {
    for change in [Cluster::kill_owner, Cluster::fail_over] {
        let mut cluster = redundant(numbered(2_000.0, 10_000, false), 0);
        while cluster.server.sent.len() < 10_300 {
            cluster.run_ms(10);
        }
        change(&mut cluster);
        cluster.run_ms(3_000);
        assert_exact(&mut cluster);
    }
}

#[test]
fn numbers_that_restart_after_a_silence_are_new_messages_even_with_equal_content() {
    let mut cluster = Cluster::new(numbered(0.0, 30, false), 1);
    cluster.create(0);
    for messages in [30, 40] {
        cluster.run_ms(30_000);
        for number in 1..=messages {
            cluster.send(&format!(r#"{{"n":{number}}}"#));
            cluster.run_ms(100);
        }
    }
    assert_exact(&mut cluster);
}

#[test]
fn old_numbers_expire_also_while_the_standby_keeps_reconnecting() {
    let mut cluster = Cluster::new(numbered(0.0, 30, false), 1);
    cluster.create(0);
    for _ in 0..2 {
        for _ in 0..4 {
            cluster.run_ms(6_000);
            cluster.restart_standby();
        }
        (1..=30).for_each(|number| cluster.send(&format!(r#"{{"n":{number}}}"#)));
    }
    assert_exact(&mut cluster);
}

#[test]
fn an_equal_ack_does_not_determine_the_position() {
    let mut cluster = Cluster::new(Feed { acks: 1, ..Feed::plain(0.0) }, 1);
    cluster.create(0);
    cluster.run_ms(100);
    for _ in 0..20 {
        cluster.send("recurring");
        cluster.publish(1);
        cluster.run_ms(200);
    }
    cluster.disconnect(1);
    cluster.run_ms(300);
    await_redundant(&mut cluster);
    cluster.kill_owner();
    for _ in 0..5 {
        cluster.send("recurring");
        cluster.run_ms(200);
    }
    assert_exact(&mut cluster);
    assert_eq!(cluster.events("subscription.lost").len(), 1, "a healthy connection was dropped");
}

#[test]
fn equal_acks_do_not_hide_an_outage() {
    let mut cluster = redundant(Feed { acks: 4, ..Feed::plain(1.0) }, 0);
    cluster.outage(5_000);
    await_redundant(&mut cluster);
    assert_loss_is_reported(&mut cluster);
}

#[test]
fn a_gap_is_reported_in_full_before_the_stream_is_redundant_again() {
    let mut cluster = redundant(Feed { acks: 4, ..Feed::plain(2.0) }, 0);
    cluster.outage(5_000);
    await_redundant(&mut cluster);
    let gaps = cluster.events("gap").len();
    assert_loss_is_reported(&mut cluster);
    assert_eq!(cluster.events("gap").len(), gaps);
}

#[test]
fn an_empty_topic_does_not_hide_a_restart_or_an_outage() {
    let mut cluster = redundant(Feed::plain(50.0), 0);
    cluster.log_start = cluster.topic.len();
    (0..2).for_each(|node| cluster.kill(node));
    cluster.restart_all(2_000);
    assert_loss_is_reported(&mut cluster);

    let mut cluster = Cluster::new(Feed::plain(0.0), 1);
    cluster.create(0);
    cluster.run_ms(1_000);
    cluster.outage(1_000);
    cluster.publish(10);
    cluster.run_ms(500);
    cluster.publish(1);
    assert_loss_is_reported(&mut cluster);
}

#[test]
fn a_gap_does_not_end_at_a_welcome() {
    for fault in [Cluster::outage, Cluster::restart_all] {
        let mut cluster = redundant(Feed { has_welcome: true, subscribe_ms: 2_000, ..Feed::plain(50.0) }, 0);
        fault(&mut cluster, 1_000);
        cluster.run_ms(3_000);
        assert_loss_is_reported(&mut cluster);
    }
}

#[test]
fn a_sequence_hole_just_before_a_kill_is_reported() {
    let mut cluster = redundant(numbered(50.0, u64::MAX, false), 0);
    let last = cluster.server.number;
    cluster.server.number += 3;
    cluster.run_ms(1_000);
    cluster.kill_owner();
    cluster.finish();
    let numbers: Vec<_> = cluster.events("gap").iter().map(|gap| gap.attributes["numbers"].clone()).collect();
    assert_eq!(numbers, [format!("{} to {}", last + 1, last + 3)]);
}

#[test]
fn a_hole_that_the_owner_has_filled_is_not_reported_after_a_kill() {
    let mut cluster = redundant(numbered(50.0, u64::MAX, false), 0);
    cluster.omit(1, Health::Silent);
    cluster.run_ms(50);
    cluster.omit(1, Health::Good);
    cluster.run_ms(500);
    cluster.kill_owner();
    assert_exact(&mut cluster);
}

#[test]
fn a_late_replay_in_a_quiet_market_is_not_written_again() {
    let faults: [fn(&mut Cluster); 3] =
        [Cluster::kill_owner, |cluster| cluster.disconnect(0), |cluster| cluster.disconnect(1)];
    for fault in faults {
        let mut cluster =
            Cluster::new(Feed { has_welcome: true, replay: 30, subscribe_ms: 2_500, ..Feed::plain(0.0) }, 1);
        cluster.create(0);
        cluster.run_ms(3_000);
        for _ in 0..100 {
            cluster.publish(1);
            cluster.run_ms(20);
        }
        cluster.run_ms(20_000);
        fault(&mut cluster);
        cluster.run_ms(10_000);
        assert!(cluster.is_redundant());
        cluster.publish(5);
        assert_exact(&mut cluster);
    }
}

#[test]
fn heartbeats_of_each_connection_do_not_prevent_redundancy() {
    let feed = Feed { has_welcome: true, heartbeats: Heartbeats::Unique { every_ms: 5_000 }, ..Feed::plain(10.0) };
    let mut cluster = Cluster::new(feed, 1);
    cluster.create(-700);
    for node in [0, 1, 0] {
        assert!(cluster.await_redundant(5_000));
        cluster.run_ms(12_000);
        cluster.disconnect(node);
    }
    assert_exact(&mut cluster);
}

#[test]
fn a_feed_that_cannot_be_aligned_duplicates_no_more_than_the_event_reports() {
    let faults: [fn(&mut Cluster); 2] = [Cluster::kill_owner, |cluster| cluster.disconnect(0)];
    for fault in faults {
        let mut cluster = Cluster::new(Feed { content: Content::Cycle, ..Feed::plain(50.0) }, 1);
        cluster.create(-100);
        cluster.run_ms(27_000);
        assert!(!cluster.is_redundant());
        fault(&mut cluster);
        let verdict = finish(&mut cluster);
        assert!(verdict.lost == 0 && verdict.duplicated <= 26, "half a second at 50 a second: {verdict:?}");
        let [gap] = cluster.events("gap")[..] else { panic!("{:?}", cluster.events("gap")) };
        let stated: usize = gap.attributes["duplicates_max"].parse().expect("a number");
        assert!((verdict.duplicated..=52).contains(&stated), "{gap:?}");
    }
}

#[test]
fn a_connection_that_repeats_its_last_message_is_replaced() {
    for node in 0..2 {
        let mut cluster = redundant(Feed::plain(50.0), 0);
        cluster.run_ms(12_000);
        cluster.omit(node, Health::Stuck(cluster.server.sent.len() - 1));
        cluster.run_ms(3_000);
        assert!(!cluster.is_redundant());
        cluster.run_ms(2_500);
        assert_eq!(cluster.events("subscription.lost").len(), 1);
        await_redundant(&mut cluster);
        assert_exact(&mut cluster);
    }
}

#[test]
fn a_ticker_with_the_number_of_its_trade_is_written() {
    let mut cluster = redundant(numbered(50.0, u64::MAX, true), -100);
    cluster.kill_owner();
    assert_exact(&mut cluster);
    assert_eq!(records(&cluster, "ticker"), records(&cluster, "trade"));
}

#[test]
fn a_slow_feed_raises_no_false_alarm() {
    let mut cluster = Cluster::new(Feed::plain(0.125), 1);
    cluster.create(-500);
    assert!(cluster.await_redundant(5_000));
    cluster.run_ms(90_000);
    assert_eq!((cluster.events("lines.differ_at").len(), cluster.events("at_risk").len()), (0, 0));
    assert_exact(&mut cluster);
}

#[test]
fn an_idle_stream_moves_without_a_gap() {
    for heartbeats in [Heartbeats::None, Heartbeats::Equal { every_ms: 1_000 }, Heartbeats::Unique { every_ms: 5_000 }]
    {
        let mut cluster = redundant(Feed { acks: 1, heartbeats, ..Feed::plain(0.0) }, -700);
        cluster.publish(3);
        for change in [Cluster::fail_over, Cluster::restart_standby, Cluster::fail_over, Cluster::kill_owner] {
            cluster.run_ms(20_000);
            assert!(cluster.is_redundant(), "{heartbeats:?}");
            change(&mut cluster);
        }
        cluster.publish(3);
        assert_exact(&mut cluster);
    }
}

#[test]
fn a_symbol_that_one_subscription_adds_starts_with_its_snapshot() {
    for removes_one in [false, true] {
        let mut cluster = redundant(Feed { content: Content::Book, ..Feed::plain(50.0) }, -100);
        cluster.run_ms(12_000);
        cluster.disconnect(1);
        cluster.run_ms(210);
        cluster.send_to(1, r#"{"type":"snapshot","symbol":"ETH","id":0}"#);
        for id in 1..=200 {
            cluster.run_ms(40);
            cluster.send_to(1, &format!(r#"{{"type":"update","symbol":"ETH","id":{id}}}"#));
            if removes_one {
                cluster.send_to(0, &format!(r#"{{"type":"update","symbol":"SOL","id":{id}}}"#));
            }
        }
        assert!(cluster.report(0).is_some_and(|report| report.aligned));
        cluster.disconnect(0);
        let verdict = finish(&mut cluster);
        assert_eq!(Verdict { gaps: 0, ..verdict }, Verdict::default());
        let added = cluster
            .topic
            .iter()
            .filter_map(|record| str::from_utf8(&record.payload).ok()?.split_once(r#""ETH","id":"#));
        let ids: Vec<_> = added.map(|(_, id)| id.trim_end_matches('}').parse::<u32>().expect("a number")).collect();
        assert_eq!(ids, (0..=200).collect::<Vec<_>>(), "{removes_one}");
    }
}
