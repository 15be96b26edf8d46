//! Real nodes that may use the files of an environment.

use std::ops::Deref;

use serde_json::Value;
use twinfeed_chaos::{
    broker::Broker,
    harness::http::{self, HttpResponse, Request},
    testing::{TestCluster, unique},
};
use twinfeed_proto::admin::ConnectorStatus;

use super::environment::Environment;

pub(super) struct Fixture {
    pub(super) cluster: TestCluster,
    environment: Environment,
}

impl Deref for Fixture {
    type Target = Environment;

    fn deref(&self) -> &Environment {
        &self.environment
    }
}

impl Fixture {
    pub(super) fn start(nodes: usize) -> Self {
        Self::start_with(nodes, &[])
    }

    pub(super) fn start_with(nodes: usize, variables: &[(&str, &str)]) -> Self {
        Self::start_on(Broker::shared().bootstrap(), nodes, variables)
    }

    /// Starts nodes that use another Kafka than the environment's.
    pub(super) fn start_on(bootstrap: &str, nodes: usize, variables: &[(&str, &str)]) -> Self {
        let environment = Environment::new();
        let allowed = environment.files.path().display().to_string();
        // The name selects the topic of offsets, in which another test's open transaction would block the sources.
        let name = unique("tasks");
        let own = [("TWINFEED_FILES__ALLOW", allowed.as_str()), ("TWINFEED_CLUSTER__NAME", &name)];
        Self { cluster: TestCluster::start_on(bootstrap, nodes, &[variables, &own].concat()), environment }
    }

    pub(super) fn status(&self, connector: &str) -> ConnectorStatus {
        self.cluster.admin.connector(&self.name(connector)).unwrap().status.unwrap()
    }

    /// Sends a request below `/connectors/NAME`.
    pub(super) fn rest(&self, method: &str, (connector, path): (&str, &str), body: Option<&Value>) -> HttpResponse {
        let path = format!("/connectors/{}{path}", self.name(connector));
        let request = Request { method, body: body.map(Value::to_string), ..Request::get(&path) };
        http::send(&self.cluster.nodes[0].connect, &request).unwrap()
    }

    pub(super) fn put(&self, connector: &str, config: &Value) {
        let response = self.rest("PUT", (connector, "/config"), Some(config));
        assert!(response.status < 300, "{response:?}");
    }

    /// Pauses, stops or resumes a connector.
    pub(super) fn set(&self, connector: &str, verb: &str) {
        let response = self.rest("PUT", (connector, &format!("/{verb}")), None);
        assert!(response.status < 300, "{response:?}");
    }

    /// Waits until the connector's status message or note contains `text`.
    pub(super) fn wait_message(&self, connector: &str, text: &str) {
        self.wait_equal(&text, || {
            let status = self.status(connector);
            let message = status.message + &status.note;
            if message.contains(text) { text.to_owned() } else { message }
        });
    }

    /// Waits for an event of this kind, and returns its text.
    pub(super) fn event(&self, kind: &str) -> String {
        let find = || self.cluster.admin.events().unwrap().into_iter().find(|event| event.kind == kind);
        self.wait_equal(&true, || find().is_some());
        find().unwrap().message
    }
}
