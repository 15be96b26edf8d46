//! Where the records of a transaction are. Pure.

use std::{collections::BTreeMap, ops::Range};

use serde::{Deserialize, Serialize};

use crate::kafka::{partition::KafkaPartition, producer::PartitionSpan};

/// The runs of consecutive offsets, by topic and partition. Other producers' records may lie between two runs. Persisted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest(BTreeMap<String, BTreeMap<i32, Vec<Range<i64>>>>);

impl Manifest {
    /// Adds a record. Those of a partition must be added in order.
    pub(super) fn add(&mut self, topic: &str, partition: i32, offset: i64) {
        let partitions = match self.0.get_mut(topic) {
            Some(partitions) => partitions,
            None => self.0.entry(topic.to_owned()).or_default(),
        };
        let runs = partitions.entry(partition).or_default();
        match runs.last_mut() {
            Some(run) if run.end == offset => run.end += 1,
            _ => runs.push(offset..offset + 1),
        }
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = (KafkaPartition, &[Range<i64>])> {
        self.0.iter().flat_map(|(topic, partitions)| {
            partitions
                .iter()
                .map(|(number, runs)| (KafkaPartition { topic: topic.clone(), number: *number }, &runs[..]))
        })
    }

    /// Returns the first run of each partition. One marker ends all its runs, so the first shows whether that is written.
    pub(super) fn first_runs(&self) -> Vec<PartitionSpan> {
        self.partitions().filter_map(|(partition, runs)| Some((partition, runs.first()?.clone()))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_lists_runs_of_offsets() {
        let mut manifest = Manifest::default();
        for (partition, offset) in [(0, 4), (1, 0), (0, 5), (0, 9)] {
            manifest.add("t", partition, offset);
        }
        let stored = r#"{"t":{"0":[{"start":4,"end":6},{"start":9,"end":10}],"1":[{"start":0,"end":1}]}}"#;
        assert_eq!(serde_json::to_string(&manifest).unwrap(), stored);
        assert_eq!(serde_json::from_str::<Manifest>(stored).unwrap(), manifest);
    }
}
