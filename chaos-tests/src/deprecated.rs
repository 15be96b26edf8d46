//! Released names of public items that have since been renamed. Nothing in this workspace uses them.
//!
//! A type alias cannot stand for a trait, a function, a constructor or an imported variant, so such items are re-exported.

use std::{net::SocketAddr, time::Instant};

use anyhow::Result;
use twinfeed_proto::admin::Connector;

pub(crate) mod broker {
    #[deprecated(note = "renamed to `BrokerClusterOptions`")]
    pub type ClusterOptions = crate::broker::BrokerClusterOptions;
}

pub(crate) mod broker_modules {
    #[deprecated(note = "renamed to `acls`")]
    pub mod rights {
        pub use crate::broker::acls::*;

        #[deprecated(note = "renamed to `OPTIONAL_ACLS`")]
        pub const FURTHER: &[Acl] = crate::broker::acls::OPTIONAL_ACLS;
        #[deprecated(note = "renamed to `REQUIRED_ACLS`")]
        pub const LEAST: &[Acl] = crate::broker::acls::REQUIRED_ACLS;
        #[deprecated(note = "renamed to `SecureAccess`")]
        pub type Guard = crate::broker::acls::SecureAccess;
        #[deprecated(note = "renamed to `Acl`")]
        pub type Right = crate::broker::acls::Acl;
    }
}

pub(crate) mod harness {
    #[deprecated(note = "renamed to `RAFT_TIMEOUTS`")]
    pub const PATIENCE: &[(&str, &str)] = crate::harness::RAFT_TIMEOUTS;
    #[deprecated(note = "renamed to `ClientBehaviour`")]
    pub use crate::harness::ClientBehaviour as Manner;
    #[deprecated(note = "renamed to `FailpointAction`")]
    pub use crate::harness::FailpointAction as Action;
    #[deprecated(note = "renamed to `sleep_for`")]
    pub use crate::harness::sleep_for as let_pass;
    #[deprecated(note = "renamed to `ArmedFailpoint`")]
    pub type Armed = crate::harness::ArmedFailpoint;
    #[deprecated(note = "renamed to `LiveConsumer`")]
    pub type Audience = crate::harness::LiveConsumer;
    #[deprecated(note = "renamed to `BadClients`")]
    pub type Crowd = crate::harness::BadClients;
    #[deprecated(note = "renamed to `ClusterEvent`")]
    pub type EventLine = crate::harness::ClusterEvent;
    #[deprecated(note = "renamed to `ConsumerMeasurements`")]
    pub type Heard = crate::harness::ConsumerMeasurements;
    #[deprecated(note = "renamed to `ClusterCertificates`")]
    pub type Keys = crate::harness::ClusterCertificates;
    #[deprecated(note = "renamed to `MissingRange`")]
    pub type Missing = crate::harness::MissingRange;
    #[deprecated(note = "renamed to `NodeHistory`")]
    pub type NodeLife = crate::harness::NodeHistory;
    #[deprecated(note = "renamed to `VerifierReport`")]
    pub type ReaderBooks = crate::harness::VerifierReport;
}

pub(crate) mod harness_firewall {
    #[deprecated(note = "renamed to `DropRule`")]
    pub type Cut = crate::harness::firewall::DropRule;
}

pub(crate) mod harness_http {
    #[deprecated(note = "renamed to `send`")]
    pub use crate::harness::http::send as ask;
    #[deprecated(note = "renamed to `HttpResponse`")]
    pub type Answer = crate::harness::http::HttpResponse;
}

pub(crate) mod harness_kafka_proxy {
    #[deprecated(note = "renamed to `RequestFault`")]
    pub use crate::harness::kafka_proxy::RequestFault as Action;
}

pub(crate) mod observation {
    #[deprecated(note = "renamed to `RedundancyPoll`")]
    pub type Look = crate::observation::RedundancyPoll;
    #[deprecated(note = "renamed to `SilentSubscription`")]
    pub type SilentLine = crate::observation::SilentSubscription;
}

pub(crate) mod reference {
    #[deprecated(note = "renamed to `check_page`")]
    pub use crate::reference::check_page as hold_against;
}

#[deprecated(note = "renamed to `fixture`")]
pub mod stage {
    pub use crate::fixture::*;

    #[deprecated(note = "renamed to `VERIFIER_TIMEOUT`")]
    pub const PATIENCE: std::time::Duration = crate::fixture::VERIFIER_TIMEOUT;
    #[deprecated(note = "renamed to `SILENT_PATHS`")]
    pub const QUIET: [&str; 2] = crate::fixture::SILENT_PATHS;
    #[deprecated(note = "renamed to `further_connector_name`")]
    pub use crate::fixture::further_connector_name as sharer;
    #[deprecated(note = "renamed to `Fixture`")]
    pub type Stage = crate::fixture::Fixture;
    #[deprecated(note = "renamed to `FixtureOptions`")]
    pub type StageOptions = crate::fixture::FixtureOptions;
}

#[deprecated(note = "renamed to `scenario`")]
pub mod story {
    pub use crate::scenario::*;

    #[deprecated(note = "renamed to `ScenarioInfo`")]
    pub type Facts = crate::scenario::ScenarioInfo;
    #[deprecated(note = "renamed to `Scenario`")]
    pub use crate::scenario::Scenario as Story;
}

pub(crate) mod tier {
    #[deprecated(note = "renamed to `MissingRequirement`")]
    pub use crate::tier::MissingRequirement as Missing;
}

impl crate::fixture::Fixture {
    #[deprecated(note = "renamed to `start`")]
    pub fn set(options: &crate::fixture::FixtureOptions) -> Result<Self> {
        Self::start(options)
    }

    #[deprecated(note = "renamed to `add_finding`")]
    pub fn found(&mut self, what: String) {
        self.add_finding(what)
    }

    #[deprecated(note = "renamed to `poll_redundancy`")]
    pub fn look(&self, line: &mut crate::observation::SilentSubscription, since: Instant) {
        self.poll_redundancy(line, since)
    }

    #[deprecated(note = "renamed to `wait_progress`")]
    pub fn wait_going_on(&self) -> Result<()> {
        self.wait_progress()
    }

    #[deprecated(note = "renamed to `start_consumer`")]
    pub fn audience(&self) -> Result<crate::harness::LiveConsumer> {
        self.start_consumer()
    }
}

impl crate::harness::Admin {
    #[deprecated(note = "renamed to `only_at`")]
    pub fn alone_at(&self, address: &str) -> Result<Self> {
        self.only_at(address)
    }

    #[deprecated(note = "renamed to `try_last`")]
    pub fn ask_last(&mut self, address: &str) {
        self.try_last(address)
    }
}

impl crate::harness::LiveConsumer {
    #[deprecated(note = "renamed to `start`")]
    pub fn seat<'a>(bootstrap: &str, topics: impl IntoIterator<Item = &'a String>, streams: usize) -> Result<Self> {
        Self::start(bootstrap, topics, streams)
    }

    #[deprecated(note = "renamed to `stop`")]
    pub fn leave(self) -> Result<crate::harness::ConsumerMeasurements> {
        self.stop()
    }
}

impl crate::harness::Cluster {
    #[deprecated(note = "renamed to `shows_redundant`")]
    pub fn says_redundant(connector: &Connector) -> bool {
        Self::shows_redundant(connector)
    }

    #[deprecated(note = "renamed to `sample_nodes`")]
    pub fn look_at_nodes(&mut self) {
        self.sample_nodes()
    }

    #[deprecated(note = "renamed to `node_histories`")]
    pub fn lives(&self) -> Vec<crate::harness::NodeHistory> {
        self.node_histories()
    }
}

impl crate::harness::BadClients {
    #[deprecated(note = "renamed to `start`")]
    pub fn gather(clients: usize, addresses: &[&str], manner: crate::harness::ClientBehaviour) -> Result<Self> {
        Self::start(clients, addresses, manner)
    }

    #[deprecated(note = "renamed to `connected`")]
    pub fn came(&self) -> usize {
        self.connected()
    }
}

impl crate::harness::Disk {
    #[deprecated(note = "renamed to `lose_power`")]
    pub fn cut(&self) -> Result<()> {
        self.lose_power()
    }

    #[deprecated(note = "renamed to `move_data_back`")]
    pub fn give_back(self) -> Result<()> {
        self.move_data_back()
    }

    #[deprecated(note = "renamed to `free_space`")]
    pub fn make_room(&self) -> Result<()> {
        self.free_space()
    }
}

impl crate::harness::kafka_proxy::KafkaProxy {
    #[deprecated(note = "renamed to `set_target`")]
    pub fn lead_to(&self, target: SocketAddr) {
        self.set_target(target)
    }
}

impl crate::harness::network::Host {
    #[deprecated(note = "renamed to `partition`")]
    pub fn cut(&self, cut: crate::harness::firewall::DropRule) -> Result<(), crate::harness::network::Error> {
        self.partition(cut)
    }
}

impl crate::harness::Feed {
    #[deprecated(note = "renamed to `unsilence`")]
    pub fn speak(&self, path: &str) -> Result<()> {
        self.unsilence(path)
    }

    #[deprecated(note = "renamed to `omit`")]
    pub fn lack(&self, path: &str, one_of: u64) -> Result<()> {
        self.omit(path, one_of)
    }

    #[deprecated(note = "renamed to `require_token`")]
    pub fn ask_for_token(&self, token: &str) -> Result<()> {
        self.require_token(token)
    }
}
