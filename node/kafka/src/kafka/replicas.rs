//! Explains a request that hangs or fails because too few replicas are in sync. librdkafka retries Kafka's refusal until
//! its timeout and then reports only the timeout, and a new leader without enough replicas refuses offset queries. So
//! the cause is read from the metadata.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use super::{error::Error, metadata::METADATA_TTL, options::Options, partition::KafkaPartition};

/// Timeout of each lookup: the caller already has an error to report.
const LOOKUP_MAX: Duration = Duration::from_millis(200);

/// Returns an error for each partition of these topics that has too few replicas in sync, among those for which
/// `is_used` holds. Empty if Kafka does not answer.
pub(super) fn shortages<'a>(
    options: &Options,
    topics: impl IntoIterator<Item = &'a str>,
    is_used: impl Fn(&KafkaPartition) -> bool,
) -> BTreeMap<KafkaPartition, Error> {
    let topics = BTreeSet::from_iter(topics);
    let deadline = || Instant::now() + LOOKUP_MAX;
    let Ok(lookup) = options.lookup() else { return BTreeMap::new() };
    let response = lookup.readable.topics(topics.iter().copied(), METADATA_TTL, deadline()).unwrap_or_default();
    let mut reduced = Vec::new();
    for topic in topics.into_iter().filter_map(|topic| response.topic(topic)) {
        for found in topic.partitions().iter().filter(|it| it.leader() >= 0 && it.isr().len() < it.replicas().len()) {
            let partition = KafkaPartition { topic: topic.name().to_owned(), number: found.id() };
            if is_used(&partition) {
                reduced.push((partition, found.isr().len(), found.replicas().len()));
            }
        }
    }
    let names: BTreeSet<&str> = reduced.iter().map(|(partition, ..)| partition.topic.as_str()).collect();
    let rules = lookup.rules(&Vec::from_iter(names), deadline());
    let shortage = |(partition, in_sync, replicas): (KafkaPartition, usize, usize)| {
        let rules = rules.iter().find(|(topic, _)| *topic == partition.topic);
        let why = describe(&partition, in_sync, replicas, rules.map(|(_, rules)| rules.in_sync_min))?;
        Some((partition, Error::Aborted { why }))
    };
    reduced.into_iter().filter_map(shortage).collect()
}

/// Returns the first shortage that blocks a transaction: that of its `log`, or else one of [`shortages`].
pub(super) fn of_transaction<'a>(
    options: &Options,
    log: Option<KafkaPartition>,
    topics: impl IntoIterator<Item = &'a str>,
    is_used: impl Fn(&KafkaPartition) -> bool,
) -> Option<Error> {
    let of_log = log.and_then(|log| shortages(options, [log.topic.as_str()], |it| *it == log).pop_first());
    of_log.or_else(|| shortages(options, topics, is_used).pop_first()).map(|(_, error)| error)
}

/// `in_sync_min` is unknown without the ACL to describe the topic; a majority is the usual setting.
fn describe(partition: &KafkaPartition, in_sync: usize, replicas: usize, in_sync_min: Option<usize>) -> Option<String> {
    let verdict = match in_sync_min {
        Some(min) if in_sync < min => format!("fewer than min.insync.replicas={min}"),
        None if in_sync <= replicas / 2 => "probably fewer than min.insync.replicas".to_owned(),
        Some(_) | None => return None,
    };
    Some(format!("{partition} has {in_sync} of {replicas} replicas in sync, {verdict}; restore the missing brokers"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_is_certain_only_if_the_setting_is_known() {
        let partition = KafkaPartition { topic: "t".to_owned(), number: 0 };
        let text = |in_sync, min| describe(&partition, in_sync, 3, min).unwrap_or_default();
        assert!(text(2, Some(3)).contains("2 of 3 replicas in sync, fewer than min.insync.replicas=3"));
        assert!(text(1, None).contains("probably fewer than min.insync.replicas"));
        assert_eq!([text(1, Some(1)), text(2, Some(2)), text(2, None)], [""; 3]);
    }
}
