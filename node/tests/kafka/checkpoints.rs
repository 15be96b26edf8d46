//! The checkpoint topic: writing and reading it for many streams, and what happens when it is deleted.

use futures_util::future::join_all;
use twinfeed_kafka::checkpoints::{last_checkpoint, record, topic_name};
use twinfeed_node::{kafka::Options, model::ids::ClusterId};
use twinfeed_writer::history::{Checkpoint, HistoryEntry, HistoryRecord};

use super::support::{delete, options, unique};

fn new_cluster() -> Options {
    Options { cluster: ClusterId(unique("cluster")), ..options() }
}

fn checkpoint(epoch: u64, through_ms: u64) -> HistoryEntry {
    let checkpoint = Checkpoint { epoch, part: 1, through_ms: Some(through_ms), ..Checkpoint::default() };
    HistoryEntry { key: format!("checkpoint/{epoch}/1"), value: Some(HistoryRecord::Checkpoint(Box::new(checkpoint))) }
}

async fn through_ms(options: &Options, stream: u64) -> Option<u64> {
    last_checkpoint(options.clone(), stream).await?.through_ms
}

#[tokio::test(flavor = "multi_thread")]
async fn each_stream_reads_its_own_last_checkpoint() {
    let options = new_cluster();
    assert_eq!(through_ms(&options, 1).await, None, "the topic does not exist");
    for stream in 0..100 {
        drop(record(&options, stream, vec![checkpoint(1, 5), checkpoint(2, 6)]));
    }
    let removal = || HistoryEntry { value: None, ..checkpoint(2, 0) };
    let writes = (0..100).map(|stream| record(&options, stream, vec![checkpoint(1, 1_000 + stream), removal()]));
    for written in join_all(writes).await {
        assert!(written.expect("written").time.is_some(), "Kafka stamps the records");
    }
    let found = join_all((0..100).map(|stream| through_ms(&options, stream))).await;
    assert_eq!(found, (1_000..1_100).map(Some).collect::<Vec<_>>());
    assert_eq!(through_ms(&options, 100).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topic_is_created_again_and_the_offset_shows_it() {
    let options = new_cluster();
    let before = record(&options, 7, vec![checkpoint(1, 10), checkpoint(2, 20)]).await.expect("written");
    assert_eq!(through_ms(&options, 7).await, Some(20));
    delete(&[&topic_name(&options.cluster)]).await;
    assert_eq!(through_ms(&options, 7).await, None);
    let after = record(&options, 7, vec![checkpoint(1, 15)]).await.expect("written to a new topic");
    assert_eq!((before.offset, after.offset), (1, 0));
    assert_eq!(through_ms(&options, 7).await, Some(15));
}
