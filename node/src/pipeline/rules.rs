//! Builds the parts of a writer's settings that are functions: how it reads a connector's messages and archive, and what its
//! partitions are called.

use std::{panic::AssertUnwindSafe, sync::Arc};

use twinfeed_kafka::{kafka, records::event_time};
use twinfeed_model::{
    calendar::TopicCalendar,
    message_match::Pointer,
    spec::{ArchiveSpec, FeedRules},
};
use twinfeed_runtime::clock::wall_ms;
use twinfeed_writer::{feed_lag::EventTimeReader, fill::ArchiveRules, reader::PartitionNames};

use super::topic_change;

/// The time-based topics of this long before and after now are named in a checkpoint.
const DATED_AROUND_MS: u64 = 60 * 60 * 1_000;

/// Returns what the writer knows of an archive. `timestamp` dates its messages unless the archive has a field for that.
pub(crate) fn archive_rules(archive: &ArchiveSpec, feed: &FeedRules, timestamp: Option<&Pointer>) -> Arc<ArchiveRules> {
    let time = archive.time.as_ref().or(timestamp).cloned().map(time_reader);
    Arc::new(archive.rules(feed.cursor.as_ref(), time))
}

pub(crate) fn time_reader(field: Pointer) -> EventTimeReader {
    EventTimeReader::new(move |message| event_time::of_message(&field, message)?.try_into().ok())
}

pub(crate) fn partition_names(target: kafka::Target, calendar: Option<Arc<TopicCalendar>>) -> PartitionNames {
    let label = topic_change::hash(&target.topic);
    // Nothing changes either of them.
    let topics = AssertUnwindSafe((target, calendar));
    PartitionNames::new(move |number| {
        let (target, calendar) = &*topics;
        let at = match calendar {
            _ if !topic_change::is_partition(number) => None,
            Some(calendar) if number < 0 => {
                let dated = calendar.between(wall_ms() - DATED_AROUND_MS..=wall_ms() + DATED_AROUND_MS);
                kafka::Target { dated: Some(Arc::new(dated)), ..target.clone() }.at_partition(number)
            }
            _ => target.at_partition(number),
        };
        at.map(|at| (at.topic, at.partition))
    })
    .with_label(topic_change::LABEL, label)
}

#[cfg(test)]
mod tests {
    use twinfeed_model::{connector::Config, spec::ConnectorSettings};

    use super::*;

    /// Returns the rules of an archive that is asked by sequence number.
    fn rules(keys: &[(&str, &str)], timestamp: Option<&Pointer>) -> Arc<ArchiveRules> {
        let least = [
            ("websocket.url", "ws://127.0.0.1:1/feed"),
            ("kafka.topic", "t"),
            ("twinfeed.dedup.mode", "sequence"),
            ("twinfeed.dedup.sequence.field", "/t"),
            ("twinfeed.backfill.url", "http://127.0.0.1:1/{from}"),
        ];
        let config: Config = least.iter().chain(keys).map(|(key, it)| ((*key).to_owned(), (*it).to_owned())).collect();
        let (settings, _) = ConnectorSettings::parse("c", &config).unwrap();
        archive_rules(settings.options.archive.as_ref().unwrap(), &settings.spec.feed.rules, timestamp)
    }

    #[test]
    fn archived_messages_are_dated_by_their_own_field_or_by_that_of_the_timestamp() {
        assert!(rules(&[], None).time.is_none());
        assert!(rules(&[("twinfeed.backfill.time.field", "/T")], None).time.is_some());
        assert!(rules(&[], Some(&Pointer::parse("/E").unwrap())).time.is_some());
    }

    #[test]
    fn a_configured_archive_fills_more_than_holes() {
        assert!(!rules(&[], None).fills_only_holes);
    }
}
