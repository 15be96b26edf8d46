//! Standalone workers that run the same files: `twinfeed standalone` and Kafka Connect.

use std::{fs, process::Command};

use serde_json::Value;
use twinfeed_chaos::{
    broker::Broker,
    harness::{
        Process, binary,
        connect::{SOURCES, jars, java},
    },
    maven,
};

use super::environment::Environment;

/// The settings of Kafka's `connect-standalone.properties`, with a free port and frequent flushes.
const WORKER: &str = "key.converter=org.apache.kafka.connect.json.JsonConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
key.converter.schemas.enable=true
value.converter.schemas.enable=true
offset.storage.file.filename=connect.offsets
offset.flush.interval.ms=200
listeners=http://127.0.0.1:0
plugin.discovery=service_load
";

#[derive(Clone, Copy)]
pub(super) enum Program {
    Twinfeed,
    /// With its file connectors and Debezium's JDBC sink and its sources for PostgreSQL and MySQL.
    Connect,
    /// Kafka Connect 3.9, with its file connectors.
    FormerConnect,
}

/// Writes the files of a worker and its connectors to the environment's directory, and starts the worker there.
pub(super) fn start(program: Program, environment: &Environment, connectors: &[(&str, Value)]) -> Process {
    let mut command = match program {
        Program::Twinfeed => twinfeed(),
        Program::Connect => connect(),
        Program::FormerConnect => former_connect(),
    };
    let mut add = |name: &str, text: String| {
        let path = environment.path(&format!("{name}.properties"));
        fs::write(&path, text).unwrap();
        command.arg(path);
    };
    add("worker", format!("bootstrap.servers={}\n{WORKER}", Broker::shared().bootstrap()));
    for (name, config) in connectors {
        let lines =
            config.as_object().unwrap().iter().map(|(key, value)| [key, "=", value.as_str().unwrap(), "\n"].concat());
        add(name, format!("name={}\n{}", environment.name(name), lines.collect::<String>()));
    }
    Process::start("worker", environment.files.path(), command.current_dir(&environment.files)).unwrap()
}

fn twinfeed() -> Command {
    let mut command = Command::new(binary("twinfeed").unwrap());
    command.args(["standalone", "--exit-with-stdin"]);
    command.envs(["INTERNAL", "ADMIN", "HTTP"].map(|listener| (format!("TWINFEED_LISTEN__{listener}"), "127.0.0.1:0")));
    command
}

fn connect() -> Command {
    let pom = format!("{SOURCES}/originals/pom.xml");
    let plugins = maven::fetched(
        "originals-4.3.0-debezium-3.4",
        &["-f", &pom, "dependency:copy-dependencies", "-DincludeScope=runtime"],
    );
    let class_path = format!("{}:{}/*", jars().unwrap().display(), plugins.unwrap().display());
    java(&class_path, "ConnectStandalone")
}

fn former_connect() -> Command {
    let pom = format!("{SOURCES}/3.9/pom.xml");
    let jars = maven::fetched("connect-3.9.1", &["-f", &pom, "dependency:copy-dependencies", "-DincludeScope=runtime"]);
    java(&format!("{}/*", jars.unwrap().display()), "ConnectStandalone")
}
