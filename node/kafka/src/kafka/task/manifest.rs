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

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the part in those partitions for which `keeps` holds.
    pub(super) fn only(mut self, keeps: impl Fn(&str, i32) -> bool) -> Self {
        self.0.retain(|topic, partitions| {
            partitions.retain(|number, _| keeps(topic, *number));
            !partitions.is_empty()
        });
        self
    }

    /// Adds another manifest, whose runs replace those in the same partitions.
    pub(super) fn update(&mut self, other: Self) {
        other.0.into_iter().for_each(|(topic, partitions)| self.0.entry(topic).or_default().extend(partitions));
    }

    /// Returns the first run of each partition.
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
