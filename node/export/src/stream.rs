//! A stream that is exported, and how its records become rows.

use std::{borrow::Cow, collections::BTreeSet, ops::Deref};

use bytes::Bytes;
use rdkafka::{Message as _, message::BorrowedMessage};
use twinfeed_kafka::{
    kafka::{
        last_header,
        record::{Stamp, complete_through_ms},
    },
    records::key_and_headers::SNAPSHOT_HEADER,
    verdict::{MessageKind, RecordedStream},
};
use twinfeed_model::{event_time, message_match::Pointer, spec::SymbolReader};
use twinfeed_writer::history::Description;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{
    Args,
    row::{Kind, Row},
};

/// An event time that is further than this from the times at which the feed can have sent a message does not date it.
pub(super) const MARGIN_MS: u64 = 10 * 60 * 1_000;

pub(super) struct Stream {
    recorded: RecordedStream,
    pub(super) has_symbols: bool,
    is_keyed: bool,
    symbols: SymbolReader,
    times: Vec<Pointer>,
    number: Option<Pointer>,
    channel: Vec<Pointer>,
    update: Option<Pointer>,
    update_start: Option<(Pointer, u64)>,
    book_number: Option<Pointer>,
    /// Each of its sequences belongs to one symbol, and all its numbers are written.
    pub(super) has_dense_numbers: bool,
}

impl Deref for Stream {
    type Target = RecordedStream;

    fn deref(&self) -> &RecordedStream {
        &self.recorded
    }
}

/// A message's sequence, as a hash, and its number there.
pub(super) type Number = (u64, u64);

fn pointers<'a>(texts: impl IntoIterator<Item = &'a String>) -> Vec<Pointer> {
    let mut seen = BTreeSet::new();
    texts.into_iter().filter(|text| seen.insert(*text)).filter_map(|text| Pointer::parse(text).ok()).collect()
}

impl Stream {
    /// The fields of all revisions are tried, so a field that was configured later also applies to earlier records.
    pub(super) fn new(recorded: RecordedStream, args: &Args) -> Self {
        let RecordedStream { latest, revisions, .. } = &recorded;
        let fields = |given: &Option<Pointer>, of: fn(&Description) -> &Vec<String>| -> Vec<Pointer> {
            given.iter().cloned().chain(pointers(revisions.iter().rev().flat_map(|it| of(it)))).collect()
        };
        let channel = pointers(&latest.channel_fields);
        let mut symbol_fields = fields(&args.symbol_field, |it| &it.symbol_fields);
        if symbol_fields.is_empty() && channel.len() == 1 {
            symbol_fields.clone_from(&channel);
        }
        let is_dense = |it: &Description| it.counts_by_one && it.writes_all && it.number_field == latest.number_field;
        let is_by_symbol = symbol_fields.first().is_none_or(|field| channel.contains(field));
        let update_start =
            latest.update_start.as_ref().and_then(|(at, added)| Some((Pointer::parse(at).ok()?, *added)));
        Self {
            has_dense_numbers: is_by_symbol && revisions.iter().all(|it| is_dense(it)),
            update_start,
            book_number: pointers(&latest.book_number_field).pop(),
            has_symbols: !symbol_fields.is_empty(),
            is_keyed: args.symbol_field.is_none() && revisions.iter().all(|it| it.keyed),
            symbols: SymbolReader::new(symbol_fields, revisions.iter().flat_map(|it| &it.symbols)),
            times: fields(&args.time_field, |it| &it.time_fields),
            number: pointers(&latest.number_field).pop(),
            update: pointers(&latest.update_field).pop(),
            channel,
            recorded,
        }
    }

    /// Returns the symbol of a record, or an empty text.
    pub(super) fn symbol<'a>(&'a self, message: &'a BorrowedMessage<'_>) -> Cow<'a, str> {
        let key =
            || message.key().filter(|_| self.has_symbols).and_then(|key| str::from_utf8(key).ok()).map(Cow::Borrowed);
        // A transform may have moved the symbol from the value to the key.
        let symbol = self.is_keyed.then(key).flatten().or_else(|| self.symbols.read(message.payload()?)).or_else(key);
        symbol.unwrap_or_default()
    }

    pub(super) fn row(&self, message: &BorrowedMessage<'_>, stamp: &Stamp, header: &[u8]) -> Row {
        let kind = match last_header(message, SNAPSHOT_HEADER) {
            Some(_) => Kind::Snapshot,
            None if stamp.subscription == 0 => Kind::Filled,
            None => Kind::Live,
        };
        let received_ms = stamp.received_at_ns / 1_000_000;
        let event_us = self.times.iter().find_map(|field| event_time::us(&field.text(message.payload()?)?));
        // If a transform has removed the field, the record's timestamp still has it.
        let stamped_ms = || {
            message
                .timestamp()
                .to_millis()
                .filter(|ms| !self.times.is_empty() && (1..received_ms.cast_signed()).contains(ms))
        };
        let is_created = matches!(message.timestamp(), rdkafka::Timestamp::CreateTime(_));
        let event_us = event_us.or_else(|| stamped_ms().filter(|_| is_created).map(|ms| ms.cast_unsigned() * 1_000));
        let event_ms = event_us.map(|us| us / 1_000);
        let earliest_ms = match kind {
            Kind::Filled => 0,
            // A feed that replays from a cursor sends messages long after their time.
            Kind::Live => complete_through_ms(header).unwrap_or(received_ms).saturating_sub(MARGIN_MS),
            // Its own time is that of the book's last change.
            Kind::Snapshot => u64::MAX,
        };
        Row {
            kind,
            order: (stamp.epoch, stamp.sequence),
            fingerprint: stamp.fingerprint as u64,
            received_us: stamp.received_at_ns / 1_000,
            at_ms: event_ms.filter(|ms| (earliest_ms..received_ms + MARGIN_MS).contains(ms)).unwrap_or(received_ms),
            event_us,
            payload: message.payload().map(Bytes::copy_from_slice),
        }
    }

    pub(super) fn number(&self, row: &Row) -> Option<Number> {
        let number = self.number.as_ref()?.text(row.bytes())?.parse().ok()?;
        let values = self.channel.iter().map(|field| field.text(row.bytes()).unwrap_or_default());
        Some((values.fold(0, |seed, value| xxh3_64_with_seed(value.as_bytes(), seed)), number))
    }

    /// Returns the first and the last number of a book's update, if its books come by HTTP.
    pub(super) fn update_numbers(&self, row: &Row) -> Option<(u64, u64)> {
        let number = |field: &Pointer| field.text(row.bytes())?.parse::<u64>().ok();
        let (start, added) = self.update_start.as_ref()?;
        Some((number(start)?.checked_add(*added)?, number(self.update.as_ref()?)?))
    }

    /// Returns the number of the last update that a snapshot contains, if it has come by HTTP.
    pub(super) fn book_number(&self, snapshot: &Row) -> Option<u64> {
        self.book_number.as_ref()?.text(snapshot.bytes())?.parse().ok()
    }

    /// Returns whether a row is of a kind. Where nothing tells the kinds apart, a row is of both.
    pub(super) fn is_of(&self, row: &Row, kind: MessageKind) -> bool {
        let is_book = self.latest.has_snapshots && self.concerns_book(row);
        match kind {
            MessageKind::Books => is_book,
            MessageKind::Trades => !is_book || row.kind == Kind::Live && self.update.is_none() && self.has(kind),
        }
    }

    pub(super) fn is_wanted(&self, row: &Row, args: &Args) -> bool {
        args.kinds.is_empty() || args.kinds.iter().any(|kind| self.is_of(row, *kind))
    }

    /// Returns whether a row may be needed to rebuild a book.
    pub(super) fn concerns_book(&self, row: &Row) -> bool {
        match row.kind {
            Kind::Snapshot => true,
            Kind::Live => self.update.as_ref().is_none_or(|field| field.find(row.bytes()).is_some()),
            Kind::Filled => false,
        }
    }
}
