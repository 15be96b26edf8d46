//! Commits that take long, behind a proxy that delays them.

use std::time::Duration;

use twinfeed_chaos::harness::kafka_proxy::{Api, RequestFault};
use twinfeed_node::kafka::{Error, Options, Target};

use crate::kafka::{
    nodes::{Nodes, message, numbers, run},
    recovery::proxied,
    single::FencedProducer,
    support::{STREAM, creation, ensure_topic, records, wait_and_read},
};

#[test]
fn commits_that_are_always_slow_keep_their_producer() {
    let (proxy, _broker, options) = proxied();
    let nodes = Nodes::start(1, &options.bootstrap);
    nodes.connect("c", "slow", &[]);
    proxy.set(Api::EndTxn, RequestFault::Hold(Duration::from_millis(450)), u32::MAX);
    let inits = [0..4, 4..9].map(|numbers| {
        for number in numbers {
            nodes.feed.script().send([message(number, 1)]);
            nodes.committed("c", number + 1);
        }
        proxy.seen(Api::InitProducerId)
    });
    assert_eq!(inits[0], inits[1], "producers were initialised after the first four commits");
    assert_eq!(numbers(&nodes.read("slow", 0)), Vec::from_iter(0..9));
}

/// The successor's abort closes the records just as a commit would, so only the coordinator's answer tells them apart.
#[test]
fn a_commit_that_is_overtaken_by_a_successor_is_no_success() {
    let (proxy, broker, options) = proxied();
    let target = Target::new("overtaken", STREAM);
    let direct = Options::new(options.cluster.clone(), broker.bootstrap());
    let open = async |options| FencedProducer::warm(options, "writer", &target).unwrap().open().await.unwrap();
    let outcome = run(async {
        ensure_topic(&direct, &target.topic, &creation(true)).await.unwrap();
        let mut first = open(&options).await;
        proxy.set(Api::EndTxn, RequestFault::HoldUntilReleased, 1);
        let overtake = async {
            while proxy.held() == 0 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            open(&direct).await;
            proxy.release();
        };
        let both = async { tokio::join!(first.write(records(1, 1, 3)), overtake).0 };
        tokio::time::timeout(Duration::from_secs(30), both).await.unwrap()
    });
    assert!(matches!(outcome, Err(Error::Fenced { .. } | Error::OutcomeUnknown { .. })), "{outcome:?}");
    assert!(wait_and_read(broker.bootstrap(), &target.topic).is_empty());
}
