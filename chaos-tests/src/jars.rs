//! Downloads the jars of the test broker. Used only by `broker`.

use std::path::PathBuf;

use crate::{broker::Error, maven};

/// Kafka's version; the same as in `chaos-tests/pom.xml`.
pub const KAFKA_VERSION: &str = "4.3.0";
const POM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/pom.xml");

/// Returns the directory with Kafka's jars, downloading them on the first call on a machine.
pub fn directory() -> Result<PathBuf, Error> {
    let copy = ["-f", POM, "dependency:copy-dependencies", "-DincludeScope=runtime"];
    maven::fetched(&format!("kafka-{KAFKA_VERSION}"), &copy)
        .map_err(|error| Error::NoKafka { why: format!("{error:#}") })
}
