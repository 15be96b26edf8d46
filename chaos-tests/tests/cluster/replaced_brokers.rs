//! All brokers get new addresses, and only the bootstrap name leads to them, as when Kubernetes replaces their pods.

use std::{fs, io::Write as _, net::Ipv4Addr, time::Duration};

use twinfeed_chaos::{
    broker::{BrokerCluster, BrokerClusterOptions},
    harness::{Feed, FeedOptions, Verifier, proxy::Proxy},
    port::Port,
    testing::TestCluster,
};

const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_stream_a_source_and_a_sink_follow_their_bootstrap_name_to_new_brokers() {
    let mut brokers = BrokerCluster::start(&BrokerClusterOptions::default()).unwrap();
    let port = Port::reserve().unwrap();
    let lead_to = |brokers: &BrokerCluster| {
        Proxy::start(port.on_loopback(), brokers.bootstrap().split(',').next().unwrap().parse().unwrap()).unwrap()
    };
    let old_target = lead_to(&brokers);
    let files = tempfile::tempdir().unwrap();
    let path = |name| files.path().join(name).display().to_string();
    let cluster =
        TestCluster::start_on(&format!("localhost:{}", port.number()), 3, &[("TWINFEED_FILES__ALLOW", &path(""))]);
    let options = FeedOptions { rate: Some(100), ..FeedOptions::default() };
    let feed = Feed::start(cluster.dir(), Ipv4Addr::LOCALHOST.into(), &options).unwrap();
    cluster.create("feed", &feed.connector("feed"));
    let mut input = fs::File::create(path("in")).unwrap();
    for (class, file, topic_key) in [("FileStreamSource", "in", "topic"), ("FileStreamSink", "out", "topics")] {
        let keys = [("connector.class", class), ("file", &path(file)), (topic_key, "lines"), ("twinfeed.node", "n1")];
        cluster.admin.create(file, &keys.map(|(key, value)| (key, value.to_owned()))).unwrap();
    }
    let is_copied = || fs::read(path("out")).ok() == fs::read(path("in")).ok();
    writeln!(input, "before").unwrap();
    cluster.wait_until("the first line", is_copied);
    cluster.wait_redundant("feed").unwrap();

    drop(old_target);
    writeln!(input, "during").unwrap();
    brokers.replace_all().unwrap();
    let _new_target = lead_to(&brokers);
    writeln!(input, "after").unwrap();

    cluster.wait_until("each line once", is_copied);
    cluster.wait_redundant("feed").unwrap();
    // The clients that the standby has kept ready must have followed too.
    cluster.admin.failover("feed", "").unwrap();
    let verifier = Verifier::start(cluster.dir(), brokers.bootstrap(), "feed", &feed, TIMEOUT).unwrap();
    feed.finish().unwrap();
    let report = verifier.verdict(2 * TIMEOUT).unwrap();
    println!("{} messages", report.sent);
    assert!(report.sent > 0 && (report.lost, report.duplicated, report.reordered) == (0, 0, 0), "{report:?}");
    assert!(cluster.events("feed", "gap").is_empty());
}
