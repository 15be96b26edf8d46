//! Apicurio Registry, in memory, and Confluent's Python client.

use std::{fs, path::Path, process::Command};

use serde_json::{Value, json};
use twinfeed_chaos::{
    broker::Broker,
    cache,
    harness::{
        Process,
        http::{self, Request},
        wait_for,
    },
    maven,
    port::Port,
};

use super::super::environment::TIMEOUT;

pub(super) const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/task_behaviour/registry");
const VERSION: &str = "3.3.3";
const API: &str = "/apis/ccompat/v7";

pub(super) struct Registry {
    port: Port,
    process: Option<Process>,
}

impl Registry {
    /// Reserves an address, at which connections are refused until `start`.
    pub(super) fn down() -> Self {
        Self { port: Port::reserve().unwrap(), process: None }
    }

    pub(super) fn start(&mut self, logs: &Path) {
        let artifact = format!("-Dartifact=io.apicurio:apicurio-registry-app:{VERSION}:tar.gz:all");
        let unpacked = maven::fetched(&format!("apicurio-{VERSION}"), &["dependency:unpack", &artifact]);
        // It logs to standard output, which is an unread pipe.
        let mut java = Command::new("sh");
        java.args([
            "-c",
            r#"exec java -Xmx512m -XX:TieredStopAtLevel=1 -Dquarkus.http.host=127.0.0.1 "$@" >&2"#,
            "java",
        ]);
        java.args(["-Dquarkus.management.host=127.0.0.1", "-Dquarkus.management.port=0"]);
        java.arg(format!("-Dquarkus.http.port={}", self.port.number())).arg("-jar");
        java.arg(unpacked.unwrap().join("quarkus-run.jar"));
        self.process = Some(Process::start("registry", logs, &mut java).unwrap());
        let subjects = || http::send(&self.address(), &Request::get(&format!("{API}/subjects"))).ok();
        // The port opens before the server has initialised itself.
        let has_started =
            || fs::read_to_string(logs.join("registry.log")).is_ok_and(|log| log.contains("Listening on"));
        let started = wait_for("the registry", TIMEOUT, || has_started().then(subjects)?.filter(|it| it.status == 200));
        assert!(started.is_ok(), "{}", self.process.as_ref().unwrap().log_tail());
    }

    pub(super) fn kill(&mut self) {
        self.process = None;
    }

    fn address(&self) -> String {
        self.port.on_loopback().to_string()
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}{API}", self.address())
    }

    pub(super) fn register_avro(&self, subject: &str, schema: &Value) {
        let path = format!("{API}/subjects/{subject}/versions");
        let body = json!({ "schema": schema.to_string() });
        let request = Request { method: "POST", body: Some(body.to_string()), ..Request::get(&path) };
        assert_eq!(http::send(&self.address(), &request).unwrap().status, 200);
    }

    /// Runs `client.py`, and returns what it prints.
    pub(super) fn python(&self, verb: &str, arguments: &[&str]) -> Value {
        run_python("client.py", &[&[verb, &self.url(), Broker::shared().bootstrap()], arguments].concat())
    }
}

/// Runs a script with Confluent's client installed, and returns the JSON that it prints.
pub(super) fn run_python(script: &str, arguments: &[&str]) -> Value {
    let libraries = cache::python_packages(include_str!("requirements.txt"));
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", libraries.unwrap()).arg(format!("{HERE}/{script}"));
    let output = python.args(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}
