//! Describes a connector for the checkpoint topic, from which `twinfeed export` learns how to read its records.

use twinfeed_dedup::MessageIdentity;
use twinfeed_writer::history::Description;

use super::ConnectorSettings;
use crate::{connector::Connector, ids::ClusterId, market::Market};

pub fn describe(
    cluster: &ClusterId,
    connector: &Connector,
    market: Option<&Market>,
    settings: &ConnectorSettings,
) -> Description {
    let ConnectorSettings { spec, options, policy } = settings;
    let gap_topic = spec.records.gap_topic.clone();
    let dead_letter_topic = spec.records.dead_letters.as_ref().map(|letters| letters.topic.clone());
    let has_messages = |topic: &&String| ![gap_topic.as_ref(), dead_letter_topic.as_ref()].contains(&Some(*topic));
    let archive_time = options.archive.as_ref().and_then(|archive| archive.time.as_ref());
    let numbers = if let MessageIdentity::Numbered(fields) = &spec.identity { Some(fields) } else { None };
    let records = &spec.records;
    let may_filter = records.conversion.contains_key(crate::spec_keys::TRANSFORMS) || records.tolerates_failures;
    let book_fields = options.books.as_ref().map(|books| books.fields());
    Description {
        due_since_ms: market.map(|market| market.since_ms),
        due_ms: market.map(|market| market.due_ms(connector)).unwrap_or_default(),
        archive_age_ms: options.archive.as_ref().map(|archive| archive.age_ms_max),
        writes_all: !may_filter && records.topics.is_none() && gap_topic.is_none() && dead_letter_topic.is_none(),
        counts_by_one: numbers.is_some_and(|fields| fields.counts_by_one()),
        update_start: book_fields.clone().and_then(|(start, _)| start),
        book_number_field: book_fields.map(|(_, number)| number),
        cluster: cluster.0.clone(),
        connector: connector.name.clone(),
        market: connector.market().map(str::to_owned),
        created_ms: connector.created_at_ms,
        revision: connector.revision,
        since_ms: connector.updated_at_ms,
        deleted: false,
        topics: [&spec.topic.name]
            .into_iter()
            .chain(&spec.records.other_topics)
            .filter(has_messages)
            .cloned()
            .collect(),
        gap_topic,
        dead_letter_topic,
        symbols: options.symbols.names.clone(),
        keyed: policy.keys_by_symbol,
        symbol_fields: options.symbol_fields().iter().map(ToString::to_string).collect(),
        time_fields: spec.records.timestamp.iter().chain(archive_time).map(ToString::to_string).collect(),
        number_field: numbers.map(|fields| fields.number().to_owned()),
        channel_fields: numbers.map(|fields| fields.by().to_vec()).unwrap_or_default(),
        has_snapshots: options.books.is_some() || spec.feed.rules.snapshot.is_some(),
        update_field: options.books.as_ref().map(|books| books.update_last.to_string()),
    }
}
