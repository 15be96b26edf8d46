//! Partitions, and spans of offsets in them. Pure.

use std::{collections::BTreeSet, fmt, ops::Range};

use crate::records::Target;

/// A partition of a topic, independent of any stream.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct KafkaPartition {
    pub(crate) topic: String,
    pub(crate) number: i32,
}

impl KafkaPartition {
    pub(crate) fn of(target: &Target) -> Self {
        Self { topic: target.topic.clone(), number: target.partition }
    }
}

impl fmt::Display for KafkaPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "partition {} of {}", self.number, self.topic)
    }
}

/// Returns the distinct partitions of these targets.
pub(crate) fn partitions_of<'a>(targets: impl IntoIterator<Item = &'a Target>) -> Vec<KafkaPartition> {
    targets.into_iter().map(KafkaPartition::of).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Extends the span of a transaction's records in a partition to include `offset`. A span without records is empty.
pub(crate) fn widen(span: &mut Range<i64>, offset: i64) {
    *span = if span.is_empty() { offset..offset + 1 } else { span.start.min(offset)..span.end.max(offset + 1) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_holds_all_offsets_in_whatever_order_they_are_reported() {
        let mut span = 0..0;
        [7, 5, 6].into_iter().for_each(|offset| widen(&mut span, offset));
        assert_eq!(span, 5..8);
    }
}
