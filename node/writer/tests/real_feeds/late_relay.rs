//! A standby whose connection is older than its relay, so that its first frames reach the owner as a backlog. It shares only a few
//! messages with the subscription that has ended meanwhile, which are too few to align them.

use crate::{
    cluster::Cluster,
    examples::{await_redundant, finish, redundant},
    server::Feed,
};

/// Sends messages to both nodes while the relay is closed, ends the owner's connection, and opens the relay `late_ms` later.
fn relay_late(feed: &Feed, shared: usize, late_ms: u64) -> Cluster {
    let mut cluster = redundant(feed.clone(), 0);
    let publish = |cluster: &mut Cluster, messages: usize| {
        for _ in 0..messages {
            cluster.publish(1);
            cluster.run_ms(20);
        }
    };
    publish(&mut cluster, 10);
    cluster.run_ms(1_000);
    cluster.is_partitioned = true;
    cluster.restart_standby();
    cluster.run_ms(100);
    publish(&mut cluster, shared);
    cluster.refuse_connections(late_ms + 2_000);
    cluster.disconnect(0);
    cluster.run_ms(late_ms);
    cluster.is_partitioned = false;
    publish(&mut cluster, 50);
    await_redundant(&mut cluster);
    cluster
}

/// The second feed's standby has not finished subscribing when the relay opens.
fn feeds() -> [Feed; 3] {
    let plain = Feed::plain(0.0);
    [plain.clone(), Feed { requests: 2, pace_ms: 3_000, ..plain.clone() }, Feed { has_welcome: true, acks: 1, ..plain }]
}

#[test]
fn a_short_backlog_is_not_written_again() {
    for feed in feeds() {
        for shared in 1..=5 {
            for late_ms in [0, 300, 1_500] {
                let verdict = finish(&mut relay_late(&feed, shared, late_ms));
                let case = format!("{shared} messages, {late_ms} ms late: {verdict:?} of {feed:?}");
                assert_eq!((verdict.lost, verdict.duplicated, verdict.out_of_order), (0, 0, 0), "{case}");
            }
        }
    }
}

#[test]
fn an_old_backlog_duplicates_no_more_than_the_gap_reports() {
    for feed in feeds() {
        for shared in 1..=5 {
            for late_ms in [3_000, 8_000, 30_000] {
                let mut cluster = relay_late(&feed, shared, late_ms);
                let verdict = finish(&mut cluster);
                let gaps = cluster.events("gap");
                let stated = gaps.iter().filter_map(|gap| gap.attributes.get("duplicates_max"));
                let stated: usize = stated.map(|count| count.parse::<usize>().expect("a number")).sum();
                let case = format!("{shared} messages, {late_ms} ms late: {verdict:?} and {gaps:?} of {feed:?}");
                assert!(verdict.lost == 0 && verdict.duplicated <= stated, "{case}");
            }
        }
    }
}
