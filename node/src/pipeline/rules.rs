//! Tells the writer how to read a connector's messages, and what its archive and its order books are like. Pure.

use std::sync::Arc;

use twinfeed_kafka::{kafka, records::event_time};
use twinfeed_model::{
    message_match::Pointer,
    spec::{ArchiveSpec, BookSpec, CursorSpec, FeedOptions},
};
use twinfeed_websocket::Subscription;
use twinfeed_writer::{StreamConfig, feed_lag::EventTimeReader, fill::ArchiveRules};

/// Sets the parts of a stream's configuration that depend on the form of its messages.
pub(crate) fn apply(
    config: &mut StreamConfig,
    feed: &Subscription,
    options: &FeedOptions,
    conversion: Option<&kafka::ConversionConfig>,
) {
    let timestamp = conversion.and_then(|conversion| conversion.timestamp.as_ref());
    config.symbols = options.symbols.names.iter().map(|name| name.as_str().into()).collect();
    config.symbol = options.symbols.field.clone().map(Pointer::into_reader);
    config.event_times = timestamp.cloned().map(time_reader);
    config.cursor = feed.spec.rules.cursor.clone().map(CursorSpec::into_reader);
    config.archive = archive_rules(feed, options, timestamp).map(Arc::new);
    config.read_delay_ms = options.connection.read_interval_ms + options.connection.collect_ms;
    config.books = options.books.as_ref().map(BookSpec::rules);
    config.refresh = feed.spec.rules.refresh();
}

/// Returns how the stream's archive is asked, if it has one.
pub(crate) fn archive_spec(feed: &Subscription, options: &FeedOptions) -> Option<ArchiveSpec> {
    options.archive.clone().or_else(|| feed.spec.backfill.as_ref().map(ArchiveSpec::from))
}

fn archive_rules(feed: &Subscription, options: &FeedOptions, timestamp: Option<&Pointer>) -> Option<ArchiveRules> {
    let Some(archive) = &options.archive else {
        // The released options of a stream have the archive only in the feed's settings.
        let rules = ArchiveRules { fills_only_holes: true, ..ArchiveRules::by_numbers() };
        return feed.spec.backfill.is_some().then_some(rules);
    };
    let time = archive.time.as_ref().or(timestamp).cloned().map(time_reader);
    Some(archive.rules(feed.spec.rules.cursor.as_ref(), time))
}

fn time_reader(field: Pointer) -> EventTimeReader {
    EventTimeReader::new(move |message| event_time::of_message(&field, message)?.try_into().ok())
}

#[cfg(test)]
mod tests {
    use twinfeed_model::{connector::Config, spec::ConnectorSpec};
    use twinfeed_websocket::DialOptions;

    use super::*;

    /// Returns a feed whose archive is asked by sequence number.
    fn configured(keys: &[(&str, &str)]) -> (Subscription, FeedOptions) {
        let least = [
            ("websocket.url", "ws://127.0.0.1:1/feed"),
            ("kafka.topic", "t"),
            ("twinfeed.dedup.mode", "sequence"),
            ("twinfeed.dedup.sequence.field", "/t"),
            ("twinfeed.backfill.url", "http://127.0.0.1:1/{from}"),
        ];
        let config: Config = least.iter().chain(keys).map(|(key, it)| ((*key).to_owned(), (*it).to_owned())).collect();
        let (spec, _) = ConnectorSpec::parse("c", &config).unwrap();
        (Subscription::new(spec.feed, false, DialOptions::default()), FeedOptions::of(&config))
    }

    #[test]
    fn archived_messages_are_dated_by_their_own_field_or_by_that_of_the_timestamp() {
        let is_dated = |keys: &[(&str, &str)], timestamp: Option<&Pointer>| {
            let (feed, options) = configured(keys);
            archive_rules(&feed, &options, timestamp).unwrap().time.is_some()
        };
        assert!(!is_dated(&[], None));
        assert!(is_dated(&[("twinfeed.backfill.time.field", "/T")], None));
        assert!(is_dated(&[], Some(&Pointer::parse("/E").unwrap())));
    }

    #[test]
    fn an_archive_that_only_the_released_settings_name_fills_only_holes() {
        let (feed, options) = configured(&[]);
        assert!(!archive_rules(&feed, &options, None).unwrap().fills_only_holes);
        assert!(archive_rules(&feed, &FeedOptions::default(), None).unwrap().fills_only_holes);
        assert!(archive_spec(&feed, &FeedOptions::default()).unwrap().is_by_number);
    }
}
