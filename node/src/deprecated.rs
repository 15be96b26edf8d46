//! Released names of public items that have since been renamed. Nothing in this workspace uses them.
//!
//! A type alias cannot stand for a trait, a function, a constructor or an imported variant, so such items are re-exported.

use twinfeed_writer::SpillRequest;

pub(crate) mod api {
    use twinfeed_cluster::{health::Condition, raft::RaftHandle};
    use twinfeed_model::report::ClusterView;
    use twinfeed_telemetry::StateLabel;

    #[deprecated(note = "the node's metrics and the admin API report the states")]
    pub fn states(raft: &RaftHandle, view: ClusterView) -> Vec<(String, StateLabel)> {
        let snapshot = crate::admin::snapshot(raft, view, Default::default);
        Condition::all(&snapshot).map(|condition| (condition.connector.name.clone(), condition.state)).collect()
    }
}

pub(crate) mod api_connect {
    #[deprecated(note = "renamed to `FetchClusterId`")]
    pub type AskClusterId = crate::api::connect::FetchClusterId;
}

pub(crate) mod node {
    #[deprecated(note = "renamed to `print_error`")]
    pub use crate::node::print_error as complain;
}

pub(crate) mod pipeline {
    #[deprecated(note = "renamed to `WriterOptions`")]
    pub type Options = crate::pipeline::WriterOptions;
    #[deprecated(note = "renamed to `EventSink`")]
    pub type Emit = crate::pipeline::EventSink;
}

pub(crate) mod spill {
    #[deprecated(note = "renamed to `SpillOpenError`")]
    pub type Error = crate::spill::SpillOpenError;
    #[deprecated(note = "renamed to `SpillHandle`")]
    pub type Spill = crate::spill::SpillHandle;
    #[deprecated(note = "renamed to `SpillStore`")]
    pub type Spills = crate::spill::SpillStore;
}

pub(crate) mod taps {
    #[deprecated(note = "renamed to `TapBatch`")]
    pub type Read = crate::taps::TapBatch;
}

impl crate::api::Admin {
    #[deprecated(note = "renamed to `with_authenticator`")]
    pub fn behind(self, gate: twinfeed_cluster::access::Authenticator) -> Self {
        self.with_authenticator(gate)
    }
}

impl crate::taps::Taps {
    #[deprecated(note = "renamed to `publish`")]
    pub fn show(&self, connector: &str, frames: &[twinfeed_model::frame::Frame], is_stand_in: bool) {
        self.publish(connector, frames, is_stand_in)
    }
}

impl crate::pipeline::WriterHandle {
    #[deprecated(note = "renamed to `set_kafka_options`")]
    pub async fn reach(&self, kafka: twinfeed_kafka::kafka::Options) {
        self.set_kafka_options(kafka).await
    }
}

impl crate::spill::SpillStore {
    #[deprecated(note = "renamed to `sync`")]
    pub async fn settled(&self) {
        self.sync().await
    }
}

impl crate::spill::SpillHandle {
    #[deprecated(note = "renamed to `submit`")]
    pub fn order(&self, order: SpillRequest) {
        self.submit(order)
    }
}
