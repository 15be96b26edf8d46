//! How java runs Kafka here. What the first broker of a machine has loaded and formatted is kept for all that come later: they start in
//! half the time, and the suite starts more than a hundred on two cores.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::{Error, process};
use crate::jars;

const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qk";
/// Heap and collector as Kafka's own scripts set them.
const LONG_LIVED: [&str; 4] = ["-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"];
/// Without the optimising compiler: it would be busy for as long as most brokers live here, at the cost of what is tested.
const SHORT_LIVED: [&str; 4] = ["-Xms64m", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"];
/// Which features a cluster begins with.
const FEATURES: &str = "bootstrap.checkpoint";
/// Classes as java has checked them. Another java than the one that wrote it leaves it aside, and is as slow as the first.
const CLASSES: &str = "classes.jsa";

/// Kafka's jars, and what an earlier broker has left.
#[derive(Debug, Clone)]
pub(super) struct Software {
    jars: PathBuf,
    classes: Option<String>,
    features: Option<PathBuf>,
    long_lived: bool,
}

impl Software {
    /// As it is on a machine that has never run it.
    pub(super) fn new() -> Result<Self, Error> {
        Ok(Self { jars: jars::directory()?, classes: None, features: None, long_lived: false })
    }

    /// The same, to leave behind what it loads until it ends by itself.
    pub(super) fn remembering(&self, directory: &Path) -> Self {
        Self {
            classes: Some(format!("-XX:ArchiveClassesAtExit={}", directory.join(CLASSES).display())),
            ..self.clone()
        }
    }

    /// The same with what another has left there.
    pub(super) fn with_remembered(self, directory: &Path) -> Self {
        let classes = Some(format!("-XX:SharedArchiveFile={}", directory.join(CLASSES).display()));
        Self { classes, features: Some(directory.join(FEATURES)), ..self }
    }

    /// The same for a broker that lives for minutes, or for one that does not.
    pub(super) fn long_lived(self, long_lived: bool) -> Self {
        Self { long_lived, ..self }
    }

    /// Keeps what formatting has made of the storage in `data`.
    pub(super) fn remember_storage(data: &Path, directory: &Path) -> std::io::Result<()> {
        fs::copy(data.join(FEATURES), directory.join(FEATURES)).map(drop)
    }

    /// The command line of a class of Kafka's.
    pub(super) fn java(&self, class: &str) -> Vec<String> {
        let options = if self.long_lived { LONG_LIVED } else { SHORT_LIVED };
        let options = options.into_iter().map(str::to_owned).chain(self.classes.clone());
        let class = ["-cp".to_owned(), self.jars.join("*").display().to_string(), class.to_owned()];
        ["java".to_owned()].into_iter().chain(options).chain(class).collect()
    }

    /// Formats the storage of a node. `credentials` are of users that log in by SCRAM.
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
        let said = String::from_utf8_lossy(&output.stderr);
        Err(Error::NoKafka {
            why: format!("kafka.tools.StorageTool failed: {}", said.lines().last().unwrap_or("silently")),
        })
    }
}
