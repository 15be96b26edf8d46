//! Default settings and inputs for the single-stream tests.

use twinfeed_dedup::{MergeOptions, MessageIdentity};
use twinfeed_writer::{
    CommittedBatch, ConnectionSnapshot, Epoch, Input, NodeId, OrderSettings, StreamId, StreamSettings,
    StreamTopicState, TickSnapshot, TopicLookups,
    frame::FeedEvent,
    relay::{OwnerMessage, StandbyMessage},
};

pub(crate) const STREAM: StreamId = StreamId(1);

/// Returns settings with two subscriptions, one partition, and a commit every ten milliseconds.
pub(crate) fn settings() -> StreamSettings {
    StreamSettings {
        connector: "c".to_owned(),
        topic: "t".to_owned(),
        feeds: 2,
        stream: STREAM,
        since: Epoch(0),
        node: "n1".to_owned(),
        revision: 1,
        identity: MessageIdentity::Content,
        merge: MergeOptions::default(),
        commit_interval_us: Some(10_000),
        order: OrderSettings::default(),
        behind_ms_max: 5_000,
        age_ms_max: 0,
        buffer_bytes_max: 1 << 20,
        when_full: twinfeed_writer::WhenFull::DropOldest,
        tells_gaps: false,
    }
}

pub(crate) fn fed(event: FeedEvent) -> Input {
    Input::Fed { stream: STREAM, event }
}

pub(crate) fn from_standby(message: StandbyMessage) -> Input {
    Input::FromStandby { stream: STREAM, message }
}

pub(crate) fn from_owner(message: OwnerMessage) -> Input {
    Input::FromOwner { stream: STREAM, message }
}

/// Returns the inputs of a new relay session: the connect, and the standby's `Hello`.
pub(crate) fn standby_connected(node: NodeId, incarnation: u64) -> [Input; 2] {
    [Input::StandbyConnected { node }, from_standby(StandbyMessage::Hello { incarnation })]
}

pub(crate) fn tick() -> Input {
    Input::Look(TickSnapshot { kafka_connected: false, lines: vec![(STREAM, ConnectionSnapshot::default())] })
}

pub(crate) fn opened(found: StreamTopicState) -> Input {
    Input::Opened(Ok(TopicLookups { streams: vec![(STREAM, Ok(found))] }))
}

/// Returns the input for a committed batch.
pub(crate) fn written(timestamp_ms_max: i64) -> Input {
    Input::Written(Ok(committed(timestamp_ms_max)))
}

pub(crate) fn committed(timestamp_ms_max: i64) -> CommittedBatch {
    CommittedBatch {
        next_offsets: vec![(STREAM, vec![(0, 1)])],
        timestamp_ms_max,
        took_us: 1,
        settled_us: 0,
        recycle: false,
        unwritten: Vec::new(),
    }
}
