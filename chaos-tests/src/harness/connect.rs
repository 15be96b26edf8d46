//! A real Kafka Connect worker in distributed mode, from Maven's jars. Its only plugin is the stub in `connect/stand-in`.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};

use super::{
    Process,
    http::{self, Request},
    wait_for,
};
use crate::{maven, port::Port};

pub const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/connect");
pub const CONNECTOR: &str = "io.conduktor.connect.websocket.WebSocketSourceConnector";
/// The worker runs for seconds, so the optimising compiler would only cost time. The log level is that of the recording.
const JAVA: [&str; 4] = ["-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dlog4j2.level=WARN"];
/// The options of Kafka's `connect-distributed.sh`, for measurements.
const JAVA_AS_SHIPPED: [&str; 5] =
    ["-Xms256m", "-Xmx2g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-Dlog4j2.level=WARN"];
/// Start-up takes about five seconds on an idle machine.
const START_MAX: Duration = Duration::from_secs(120);

pub struct Worker {
    pub address: String,
    process: Process,
    _port: Port,
    _dir: tempfile::TempDir,
}

impl Worker {
    pub fn start(bootstrap: &str) -> Result<Self> {
        Self::start_with(bootstrap, &JAVA, "")
    }

    /// Starts a worker whose source tasks write in transactions, on a JVM that is configured for production.
    pub fn start_exactly_once(bootstrap: &str) -> Result<Self> {
        Self::start_with(bootstrap, &JAVA_AS_SHIPPED, "exactly.once.source.support=enabled\n")
    }

    fn start_with(bootstrap: &str, options: &[&str], more_properties: &str) -> Result<Self> {
        let jars = jars()?;
        let dir = tempfile::tempdir()?;
        compile_stub(&jars, &dir.path().join("classes"))?;
        let port = Port::reserve()?;
        let address = port.on_loopback().to_string();
        fs::write(dir.path().join("worker.properties"), properties(bootstrap, &address) + more_properties)?;
        let mut java = java_with(options, &format!("{}:classes", jars.display()), "ConnectDistributed");
        let mut process = Process::start("connect", dir.path(), java.arg("worker.properties").current_dir(dir.path()))?;
        let is_healthy = || http::send(&address, &Request::get("/health")).is_ok_and(|answer| answer.status == 200);
        let started = wait_for("the worker", START_MAX, || match process.ended() {
            Some(_) => Some(false),
            None => is_healthy().then_some(true),
        });
        ensure!(matches!(started, Ok(true)), "the worker did not start; its log ends with:\n{}", process.log_tail());
        Ok(Self { address, process, _port: port, _dir: dir })
    }

    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    pub fn log_tail(&self) -> String {
        self.process.log_tail()
    }
}

/// Returns the class path of Kafka Connect.
pub fn jars() -> Result<PathBuf> {
    let copy = ["-f", &format!("{SOURCES}/pom.xml"), "dependency:copy-dependencies", "-DincludeScope=runtime"];
    Ok(maven::fetched("connect-4.3.0", &copy)?.join("*"))
}

/// Returns the command that runs one of Connect's main classes.
pub fn java(class_path: &str, class: &str) -> Command {
    java_with(&JAVA, class_path, class)
}

fn java_with(options: &[&str], class_path: &str, class: &str) -> Command {
    // Redirect its log from standard output, which is an unread pipe.
    let mut java = Command::new("sh");
    java.args(["-c", r#"exec java "$@" >&2"#, "worker"]).args(options);
    java.args(["-cp", class_path, &format!("org.apache.kafka.connect.cli.{class}")]);
    java
}

fn compile_stub(jars: &Path, classes: &Path) -> Result<()> {
    let services = classes.join("META-INF/services");
    fs::create_dir_all(&services)?;
    fs::write(services.join("org.apache.kafka.connect.source.SourceConnector"), CONNECTOR)?;
    let mut javac = Command::new("javac");
    javac.args(["--release", "25", "-proc:none", "-cp"]).arg(jars).arg("-d").arg(classes);
    javac.args(["Connector", "Task"].map(|class| format!("{SOURCES}/stand-in/WebSocketSource{class}.java")));
    let output = javac.output().context("cannot run javac of JDK 25 or later")?;
    ensure!(output.status.success(), "javac: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

fn properties(bootstrap: &str, address: &str) -> String {
    // Use a unique group: a broker that outlives the test keeps a group's connectors.
    let group = format!("connect-{}", rand::random::<u64>());
    let topics = ["config", "offset", "status"]
        .map(|kind| format!("{kind}.storage.topic={group}-{kind}\n{kind}.storage.replication.factor=1\n"));
    format!(
        "bootstrap.servers={bootstrap}\n\
         group.id={group}\n\
         listeners=http://{address}\n\
         key.converter=org.apache.kafka.connect.storage.StringConverter\n\
         value.converter=org.apache.kafka.connect.storage.StringConverter\n\
         plugin.discovery=service_load\n\
         offset.storage.partitions=1\n\
         status.storage.partitions=1\n{}",
        topics.concat()
    )
}
