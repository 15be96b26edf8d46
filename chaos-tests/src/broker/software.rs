//! The Java command line for Kafka. The classes and formatted storage of a machine's first broker are cached. This
//! halves the start time of later brokers, of which the suite starts more than a hundred on two cores.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::{Error, process};
use crate::{cache, jars};

const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qk";
/// Heap and collector as Kafka's own scripts set them.
const LONG_LIVED: [&str; 4] = ["-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"];
/// Disables the optimising compiler, which would compete with the code under test for most of a broker's short life.
const SHORT_LIVED: [&str; 4] = ["-Xms64m", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"];
/// Logs warnings, and the controller's decisions, such as fencing a broker. Times have the format of the nodes' logs.
const LOGGING: [&str; 4] = [
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
    "-Dorg.slf4j.simpleLogger.log.org.apache.kafka.controller=info",
    "-Dorg.slf4j.simpleLogger.showDateTime=true",
    "-Dorg.slf4j.simpleLogger.dateTimeFormat=yyyy-MM-dd'T'HH:mm:ss.SSSXXX",
];
/// The file with a cluster's initial features.
const FEATURES: &str = "bootstrap.checkpoint";
/// Archive of verified classes. A different Java version ignores it and starts as slowly as without it.
const CLASSES: &str = "classes.jsa";

/// Kafka's jars and the start-up cache.
#[derive(Debug, Clone)]
pub(super) struct KafkaInstall {
    jars: PathBuf,
    classes: Option<String>,
    features: Option<PathBuf>,
    long_lived: bool,
    /// A directory with further classes, and further lines for `server.properties`.
    plugins: Option<PathBuf>,
    pub(super) properties: String,
}

impl KafkaInstall {
    /// Returns Kafka without a start-up cache.
    pub(super) fn new() -> Result<Self, Error> {
        Ok(Self {
            jars: jars::directory()?,
            classes: None,
            features: None,
            long_lived: false,
            plugins: None,
            properties: String::new(),
        })
    }

    /// Returns a copy that archives its loaded classes in `directory` on a clean exit.
    pub(super) fn writing_cache(&self, directory: &Path) -> Self {
        Self {
            classes: Some(format!("-XX:ArchiveClassesAtExit={}", directory.join(CLASSES).display())),
            ..self.clone()
        }
    }

    /// Uses the start-up cache in `directory`.
    pub(super) fn with_cache(self, directory: &Path) -> Self {
        let classes = Some(format!("-XX:SharedArchiveFile={}", directory.join(CLASSES).display()));
        Self { classes, features: Some(directory.join(FEATURES)), ..self }
    }

    /// Selects the JVM options for a broker that runs for minutes, or for a short-lived one.
    pub(super) fn long_lived(self, long_lived: bool) -> Self {
        Self { long_lived, ..self }
    }

    /// Caches the formatted storage of `data` in `directory`.
    pub(super) fn cache_storage(data: &Path, directory: &Path) -> std::io::Result<()> {
        fs::copy(data.join(FEATURES), directory.join(FEATURES)).map(drop)
    }

    /// Returns the command line that runs a Kafka class.
    pub(super) fn java(&self, class: &str) -> Vec<String> {
        let options = if self.long_lived { LONG_LIVED } else { SHORT_LIVED };
        let options = options.into_iter().chain(LOGGING).map(str::to_owned).chain(self.classes.clone());
        let plugins = self.plugins.as_ref().map(|directory| format!(":{}", directory.display())).unwrap_or_default();
        let class = ["-cp".to_owned(), format!("{}/*{plugins}", self.jars.display()), class.to_owned()];
        ["java".to_owned()].into_iter().chain(options).chain(class).collect()
    }

    /// Compiles a plugin into its own directory, and puts that on the class path.
    pub(super) fn add_plugin(&mut self, source: &Path) -> Result<(), Error> {
        let mut javac = Command::new("javac");
        javac.args(["-Xlint:all,-path", "-Werror", "-proc:none", "-cp"]).arg(self.jars.join("*")).arg(source);
        self.plugins = source.parent().map(Path::to_owned);
        cache::run(&mut javac).map_err(|error| Error::NoKafka { why: format!("{error:#}") })
    }

    /// Formats a node's storage. `credentials` are SCRAM users.
    pub(super) fn format(&self, directory: &Path, node: usize, credentials: &[String]) -> Result<(), Error> {
        if let Some(features) = self.features.as_ref().filter(|_| credentials.is_empty()) {
            let data = directory.join("data");
            let properties = format!("version=1\ncluster.id={CLUSTER_ID}\nnode.id={node}\n");
            return fs::create_dir(&data)
                .and_then(|()| fs::write(data.join("meta.properties"), properties))
                .and_then(|()| fs::copy(features, data.join(FEATURES)))
                .map(drop)
                .map_err(process("format"));
        }
        let java = Self { classes: None, ..self.clone() }.java("kafka.tools.StorageTool");
        let output = Command::new(&java[0])
            .args(&java[1..])
            .args(["format", "-t", CLUSTER_ID, "-c", "server.properties"])
            .args(credentials.iter().flat_map(|credentials| ["--add-scram", credentials]))
            .current_dir(directory)
            .output()
            .map_err(|e| Error::NoKafka { why: format!("cannot run java: {e}") })?;
        if output.status.success() {
            return Ok(());
        }
        let stderr = String::from_utf8_lossy(&output.stderr);
        Err(Error::NoKafka {
            why: format!("kafka.tools.StorageTool failed: {}", stderr.lines().last().unwrap_or("no output")),
        })
    }
}
