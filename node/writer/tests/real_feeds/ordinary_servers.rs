//! Named inputs from ordinary servers that start symbols late, acknowledge early, fall behind or ask for a new connection.

use twinfeed_writer::report::FeedObservations;

use crate::{
    cluster::Cluster,
    examples::{assert_exact, assert_loss_is_reported, await_redundant, finish, redundant},
    oracle::Verdict,
    server::{Content, Feed, Heartbeats},
};

const FAULTS: [fn(&mut Cluster); 3] =
    [Cluster::kill_owner, |cluster| cluster.disconnect(0), |cluster| cluster.disconnect(1)];

fn books(symbols: usize, per_second: f64) -> Feed {
    Feed { content: Content::Book, symbols, ..Feed::plain(per_second) }
}

fn stamped(per_second: f64) -> Feed {
    Feed { has_timestamps: true, ..Feed::plain(per_second) }
}

fn observed(cluster: &Cluster) -> FeedObservations {
    cluster.report(cluster.owner).expect("a report").tally.feed
}

/// Injects each fault as soon as the stream is redundant, at first and after a reconnect.
#[track_caller]
fn assert_exact_after_each_fault(feed: &Feed) {
    for (first, second) in FAULTS.iter().flat_map(|first| FAULTS.iter().map(move |second| (first, second))) {
        let mut cluster = redundant(feed.clone(), 0);
        first(&mut cluster);
        await_redundant(&mut cluster);
        second(&mut cluster);
        assert_exact(&mut cluster);
    }
}

#[test]
fn symbols_that_start_one_after_another_stay_exact() {
    assert_exact_after_each_fault(&Feed { stagger_ms: 3_500, ..books(40, 120.0) });
}

#[test]
fn an_early_acknowledgement_does_not_make_a_subscription_count() {
    let early = |feed| Feed { is_acknowledged: true, acknowledges_early: true, subscribe_ms: 1_300, ..feed };
    assert_exact_after_each_fault(&early(books(1, 2.0)));
    let mut cluster = redundant(early(Feed::plain(50.0)), 0);
    cluster.outage(1_000);
    assert_loss_is_reported(&mut cluster);
}

#[test]
fn a_rare_message_that_the_primary_omits_is_written_from_a_young_standby() {
    for per_second in [2.0, 50.0] {
        for pause_ms in [0, 1_000, 4_000] {
            let mut cluster = redundant(Feed { rare: 0.0, ..Feed::plain(per_second) }, 0);
            cluster.send(r#"{"type":"halt","id":0}"#);
            cluster.restart_standby();
            await_redundant(&mut cluster);
            cluster.run_ms(pause_ms);
            cluster.omit_rare_message(0);
            let verdict = finish(&mut cluster);
            assert_eq!(Verdict { out_of_order: 0, ..verdict }, Verdict::default(), "{per_second}/s, {pause_ms} ms");
        }
    }
}

#[test]
fn a_gap_contains_the_backlog_that_an_overloaded_server_drops() {
    let drops: [fn(&mut Cluster); 3] = [
        |cluster| cluster.outage(10),
        |cluster| cluster.restart_all(1_000),
        |cluster| {
            cluster.disconnect(1);
            cluster.kill_owner();
        },
    ];
    for (growth, clock_ahead_ms) in [(0.5, 0), (4.0, 0), (1_000.0, 0), (1.0, 7_000), (1.0, -2_000)] {
        for (drop, lasts_ms) in drops.into_iter().flat_map(|drop| [(drop, 15_000), (drop, 60_000)]) {
            let mut cluster = redundant(Feed { clock_ahead_ms, ..stamped(10.0) }, 0);
            (0..2).for_each(|node| cluster.overload(node, growth, 20_000, 600_000));
            cluster.run_ms(lasts_ms);
            drop(&mut cluster);
            let verdict = finish(&mut cluster);
            assert!(verdict.lost > 40, "{verdict:?}");
            assert_eq!(
                (verdict.unreported, verdict.called_complete),
                (0, 0),
                "{growth} for {lasts_ms} ms: {verdict:?}"
            );
        }
    }
}

#[test]
fn the_report_has_a_lag_while_it_lasts() {
    let mut cluster = redundant(stamped(10.0), 0);
    let lag_ms = |cluster: &Cluster| observed(cluster).lag_ms.expect("a lag");
    cluster.run_ms(1_000);
    assert!(lag_ms(&cluster) < 100);
    (0..2).for_each(|node| cluster.overload(node, 1.0, 20_000, 50_000));
    cluster.run_ms(50_000);
    assert!((19_500..20_500).contains(&lag_ms(&cluster)), "{}", lag_ms(&cluster));
    cluster.run_ms(30_000);
    assert!(lag_ms(&cluster) < 100);
    assert_exact(&mut cluster);
}

#[test]
fn a_connection_that_lags_alone_causes_no_duplicate() {
    for (has_timestamps, node) in [(true, 0), (true, 1), (false, 0), (false, 1)] {
        for growth in [0.3, 1.0, 4.0, 1_000.0] {
            let mut cluster = redundant(Feed { has_timestamps, ..Feed::plain(10.0) }, 0);
            cluster.overload(node, growth, 20_000, 600_000);
            cluster.run_ms(120_000);
            cluster.disconnect(node);
            assert_eq!(finish(&mut cluster), Verdict::default(), "{has_timestamps}, n{node}, {growth}");
        }
    }
}

#[test]
fn snapshots_that_resemble_updates_cause_no_gap() {
    for (symbols, stagger_ms) in [(1, 0), (10, 0), (10, 3_500)] {
        assert_exact_after_each_fault(&Feed { has_similar_snapshots: true, stagger_ms, ..books(symbols, 20.0) });
    }
}

#[test]
fn identical_acknowledgements_before_a_silence_cause_no_gap() {
    for (lead_ms, quiet_ms) in [-100, 0, 100].into_iter().flat_map(|lead_ms| [(lead_ms, 1_500), (lead_ms, 20_000)]) {
        let mut cluster = Cluster::new(Feed::plain(0.0), 1);
        let acks = [("trades", 1), ("books", 10), ("candles", 3)];
        let acks = acks.map(|(channel, times)| vec![(false, format!(r#"{{"subscribed":"{channel}"}}"#)); times]);
        cluster.server.captured_preamble = acks.concat();
        cluster.create(lead_ms);
        cluster.run_ms(quiet_ms);
        for _ in 0..50 {
            cluster.publish(1);
            cluster.run_ms(130);
        }
        assert_exact(&mut cluster);
    }
}

#[test]
fn an_owner_that_renews_its_only_connection_reports_no_gap() {
    for per_second in [0.0, 0.2, 1.0, 20.0, 500.0] {
        for (seed, feed) in (1..).zip([books(1, per_second), Feed { acks: 2, ..Feed::plain(per_second) }]) {
            let heartbeats = Heartbeats::Equal { every_ms: 30_000 };
            let mut cluster = Cluster::new(Feed { has_welcome: true, subscribe_ms: 300, heartbeats, ..feed }, seed);
            cluster.feeds = 1;
            cluster.start(0);
            for _ in 0..3 {
                cluster.run_ms(7_300);
                cluster.renew(0);
            }
            assert_eq!(finish(&mut cluster), Verdict::default(), "{per_second} a second");
        }
    }
}

#[test]
fn the_report_has_repeated_data_missing_pongs_and_unreadable_numbers_while_they_last() {
    let feed = Feed { heartbeats: Heartbeats::Equal { every_ms: 1_000 }, acks: 4, ..Feed::plain(20.0) };
    let mut cluster = redundant(feed, 0);
    cluster.run_ms(20_000);
    assert_eq!(observed(&cluster), FeedObservations::default(), "heartbeats may repeat");
    cluster.server.feed.content = Content::Trades { repeats: 0.3 };
    cluster.run_ms(20_000);
    assert!(observed(&cluster).repeats_data);
    cluster.server.feed.content = Content::Trades { repeats: 0.0 };
    cluster.run_ms(700_000);
    assert_eq!(observed(&cluster), FeedObservations::default());

    let mut cluster = redundant(Feed { answers_pings: false, ..Feed::plain(20.0) }, 0);
    cluster.run_ms(10_000);
    assert!(observed(&cluster).ignores_pings);
    cluster.server.feed.answers_pings = true;
    cluster.run_ms(11_000);
    assert_eq!(observed(&cluster), FeedObservations::default());

    let numbered = Content::Numbered { reset_after: u64::MAX, tickers: false };
    let mut cluster = Cluster::new(Feed { content: numbered, ..Feed::plain(20.0) }, 1);
    cluster.create(0);
    cluster.server.feed.content = Content::Trades { repeats: 0.0 };
    for _ in 0..2 {
        cluster.run_ms(30_000);
        assert!(observed(&cluster).lacks_numbers);
        cluster.fail_over();
    }
    cluster.server.feed.content = numbered;
    cluster.run_ms(1_000);
    assert_eq!(observed(&cluster), FeedObservations::default());
}
