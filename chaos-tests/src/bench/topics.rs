//! Temporary topics for one measurement.

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Result;

use crate::harness::{create_topics, delete_topics};

/// By default Kafka keeps a deleted topic's data for a minute, and a run could fill the disk.
const SETTINGS: [(&str, &str); 1] = [("file.delete.delay.ms", "1000")];

/// Topics with one partition each, whose names are unique on the shared broker. Dropping it deletes them.
pub(super) struct Topics<'a> {
    bootstrap: &'a str,
    pub(super) names: Vec<String>,
}

impl<'a> Topics<'a> {
    pub(super) fn create(bootstrap: &'a str, count: usize) -> Result<Self> {
        static CREATED: AtomicUsize = AtomicUsize::new(0);
        let name = |_| format!("t-bench-{}-{}", std::process::id(), CREATED.fetch_add(1, Ordering::Relaxed));
        let topics = Self { bootstrap, names: (0..count).map(name).collect() };
        create_topics(bootstrap, &topics.borrowed(), &SETTINGS)?;
        Ok(topics)
    }

    fn borrowed(&self) -> Vec<&str> {
        self.names.iter().map(String::as_str).collect()
    }
}

impl Drop for Topics<'_> {
    fn drop(&mut self) {
        if let Err(error) = delete_topics(self.bootstrap, &self.borrowed()) {
            eprintln!("cannot delete the topics of a measurement: {error:#}");
        }
    }
}
