//! Tapping the messages that a node reads.

use bytes::Bytes;
use tonic::Code;
use twinfeed_node::model::frame::{Frame, FrameKind};
use twinfeed_proto::admin::TapConnectorRequest;

use crate::api::kit::{Node, refused};

fn frame(payload: impl Into<Bytes>) -> Frame {
    Frame { kind: FrameKind::Text, payload: payload.into(), received_at_ns: 1_700_000_000_000_000_007 }
}

#[tokio::test]
async fn a_tap_shows_what_a_node_reads_for_as_long_as_it_does() {
    let node = Node::start().await;
    let me = node.raft.node_id();
    let mut api = node.connectors();
    let tap = || TapConnectorRequest { name: "btc".into() };
    refused(api.tap_connector(tap()).await, Code::NotFound, "NOT_FOUND");
    node.create("btc").await;
    refused(api.tap_connector(tap()).await, Code::FailedPrecondition, "READ_ELSEWHERE");
    node.add_member(2, "n2").await;
    node.assign("btc", me, Some(2)).await;

    let mut shown = api.tap_connector(tap()).await.unwrap().into_inner();
    node.taps.publish("btc", &[frame("a"), frame(vec![b'x'; 100_000])], false);
    let answer = shown.message().await.unwrap().unwrap();
    let [first, second] = answer.messages.as_slice() else { panic!("{answer:?}") };
    assert_eq!((first.payload.as_slice(), first.receive_time.unwrap().nanos), (&b"a"[..], 7));
    assert_eq!((second.payload.len(), second.bytes), (64 * 1024, 100_000), "a prefix and the full length");

    // More than fits in one response.
    let many: Vec<Frame> = (0..100).map(|_| frame(vec![b'x'; 60_000])).collect();
    node.taps.publish("btc", &many, false);
    let mut received = 0;
    while received < many.len() {
        let answer = shown.message().await.unwrap().unwrap();
        assert_eq!(answer.missed, 0);
        received += answer.messages.len();
    }

    node.assign("btc", 2, None).await;
    assert_eq!(shown.message().await.unwrap(), None, "the tap ends when the node stops reading");
    let elsewhere = api.tap_connector(tap()).await.expect_err("read elsewhere");
    assert_eq!(elsewhere.message(), "n1 does not read btc; it is read by n2");
}
