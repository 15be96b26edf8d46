//! The verifier's accounting: compares every record read with every message sent. Pure: it takes records with their
//! arrival times and the ledger's sent ranges, and produces the verdict. It trusts nothing from a node except order and
//! epochs, which only the records' stamps provide.

use std::{
    collections::{HashMap, HashSet},
    num::NonZeroU64,
};

use serde::{Serialize, Serializer};

use super::{
    book::BookCheck,
    feed_order::FeedOrder,
    order::{Disorder, OrderCheck, Provenance, Stream},
};
use crate::{
    book::Snapshot,
    own_message::{Ack, OwnMessage, OwnMessageKind},
    pattern::{Identity, Pattern},
};

/// Minimum length of a listed silence, in milliseconds. A healthy stream commits about every 10 ms.
const SILENCE_LISTED_MS_MIN: u64 = 25;
/// Maximum number of silences listed. The longest are kept.
const SILENCES_MAX: usize = 100;
/// Maximum number of runs of missing messages listed.
const MISSING_MAX: usize = 1_000;
/// Maximum number of findings listed.
const FINDINGS_MAX: usize = 20;
/// Number of messages per chunk of the table of seen messages.
const CHUNK: u64 = 4096;

/// The index of a topic among those being read, and a partition number.
pub(super) type Partition = (usize, i32);

/// A record as read.
#[derive(Debug, Clone, Copy)]
pub struct Record<'a> {
    pub partition: Partition,
    pub offset: i64,
    pub payload: &'a [u8],
    /// None if the record was not written by Twinfeed, or by a version with a different stamp format.
    pub provenance: Option<Provenance>,
    /// Time at which the reader received it, in milliseconds since 1970.
    pub arrived_at_ms: u64,
}

/// A period without any record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Silence {
    /// Arrival time of the preceding record, in milliseconds since 1970.
    pub from_ms: u64,
    pub ms: u64,
    /// Offset of the record that ended it.
    pub offset: i64,
}

/// The result of a verification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Verdict {
    /// Messages sent to at least one subscriber.
    pub sent: u64,
    /// Records read that carry a payload of the feed.
    pub written: u64,
    pub lost: u64,
    pub duplicated: u64,
    /// Records that follow a later record of the same subscription or, with `--in-order`, of the feed.
    pub reordered: u64,
    /// Records of an older epoch that follow records of a newer epoch in the same stream.
    pub zombies: u64,
    /// Holes and repetitions in the sequence of a stream within an epoch.
    pub sequence_breaks: u64,
    /// Records that are not messages of this feed, or whose message was never sent.
    pub foreign: u64,
    /// Records of per-connection messages. These never count as lost, but one written twice is a duplicate.
    pub own: u64,
    /// The greetings among them.
    pub greetings: u64,
    /// Records of acknowledgements, which are equal on every connection.
    pub acks: u64,
    /// Records of order-book snapshots.
    pub snapshots: u64,
    /// Records after which a consumer's order book differs from the server's.
    pub book_errors: u64,
    /// Position in the feed of the first snapshot or numbered record.
    pub first_n: Option<u64>,
    /// Empty records: keep-alives that were treated as messages.
    pub empty: u64,
    /// Additional records of a message from another connection, if the feed marks connections. Their bytes differ, so
    /// they are not duplicates.
    pub copies: u64,
    /// 0 if it was not measured, which is a dash in [`Verdict::line`] and `null` in JSON.
    #[serde(serialize_with = "null_if_zero")]
    pub longest_silence_ms: u64,
    /// Sorted by length, longest first.
    pub silences: Vec<Silence>,
    /// Epochs seen, in order of their first record, grouped by stream if there are several.
    pub epochs: Vec<u64>,
    /// Streams seen, in order of their first record. Connectors that share a topic have one each.
    pub streams: Vec<Stream>,
    /// Records skipped because they do not belong to the stream selected with `--stream`.
    pub left_aside: u64,
    /// The runs of messages missing from the topic, in order.
    pub missing: Vec<Missing>,
    /// Lost repeats outside those runs. It is impossible to determine which of several equal messages is missing.
    pub missing_elsewhere: u64,
    /// Descriptions of the first problems found.
    pub findings: Vec<String>,
}

fn null_if_zero<S: Serializer>(ms: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    NonZeroU64::new(*ms).serialize(serializer)
}

/// Consecutive messages missing from the topic: lost, or never sent because no subscriber was connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Missing {
    pub first: u64,
    pub last: u64,
    /// Time at which the feed sent them, in milliseconds since 1970; 0 if unknown.
    pub from_ms: u64,
    pub to_ms: u64,
}

impl Verdict {
    /// Returns true if nothing was lost, duplicated, reordered, written by a zombie, or out of sequence.
    pub fn holds(&self) -> bool {
        self.lost == 0 && self.is_orderly()
    }

    /// Like `holds`, but ignores losses. Also false if a rebuilt order book was wrong.
    pub fn is_orderly(&self) -> bool {
        self.duplicated + self.reordered + self.zombies + self.sequence_breaks + self.book_errors == 0
    }

    /// Formats the counts as one line.
    pub fn line(&self) -> String {
        let Self { sent, written, lost, duplicated, reordered, longest_silence_ms, .. } = self;
        let longest_silence_ms = if *longest_silence_ms == 0 { "-".to_owned() } else { longest_silence_ms.to_string() };
        let mut line = format!(
            "sent={sent} written={written} lost={lost} duplicated={duplicated} reordered={reordered} \
             longest_silence_ms={longest_silence_ms}"
        );
        if let Some(longest) = self.silences.first() {
            line.push_str(&format!(" before_offset={}", longest.offset));
        }
        line.push_str(&format!(
            " zombies={} sequence_breaks={} foreign={} epochs={}",
            self.zombies,
            self.sequence_breaks,
            self.foreign,
            self.epochs.len()
        ));
        if self.snapshots + self.book_errors > 0 {
            line.push_str(&format!(" snapshots={} book_errors={}", self.snapshots, self.book_errors));
        }
        if self.streams.len() > 1 {
            line.push_str(&format!(" streams={}", self.streams.len()));
        }
        line
    }
}

/// The number of times a message was seen, and where it was first seen.
#[derive(Debug, Clone, Copy, Default)]
struct MessageOccurrences {
    times: u32,
    /// Low 32 bits of the first record's offset. Used only as context in findings.
    offset: u32,
}

/// The accounting state of one verification.
#[derive(Debug)]
pub struct Verifier {
    pattern: Pattern,
    /// Keyed by message number / CHUNK, so that a foreign record with a huge number costs only one chunk of memory.
    unique: HashMap<u64, Vec<MessageOccurrences>>,
    shared: Vec<u64>,
    written: u64,
    foreign: u64,
    empty: u64,
    /// By connection and number.
    own: HashSet<(u64, u64)>,
    own_duplicated: u64,
    greetings: u64,
    acks: u64,
    snapshots: u64,
    book_errors: u64,
    /// By stream.
    order_books: HashMap<Option<u64>, BookCheck>,
    /// By stream and partition; None unless the order of the feed is required.
    feed_orders: Option<HashMap<(Option<u64>, Partition), FeedOrder>>,
    first_n: Option<u64>,
    /// If true, messages before `first_n` are not required.
    since_first_record: bool,
    /// By connection and message.
    marked: HashSet<(u64, u64)>,
    copies: u64,
    reordered: u64,
    zombies: u64,
    sequence_breaks: u64,
    /// The only stream to verify, if one is selected.
    only: Option<u64>,
    left_aside: u64,
    order: OrderCheck,
    /// Last message number by partition, for records without provenance.
    last_n: HashMap<Partition, u64>,
    last_arrival_ms: Option<u64>,
    silences: Vec<Silence>,
    /// Includes silences too short to be listed.
    longest_silence_ms: u64,
    findings: Vec<String>,
}

impl Verifier {
    pub fn new(pattern: Pattern) -> Self {
        Self {
            shared: vec![0; pattern.shared_count()],
            pattern,
            unique: HashMap::new(),
            written: 0,
            foreign: 0,
            empty: 0,
            own: HashSet::new(),
            own_duplicated: 0,
            greetings: 0,
            acks: 0,
            snapshots: 0,
            book_errors: 0,
            order_books: HashMap::new(),
            feed_orders: None,
            first_n: None,
            since_first_record: false,
            marked: HashSet::new(),
            copies: 0,
            reordered: 0,
            zombies: 0,
            sequence_breaks: 0,
            only: None,
            left_aside: 0,
            order: OrderCheck::default(),
            last_n: HashMap::new(),
            last_arrival_ms: None,
            silences: Vec::new(),
            longest_silence_ms: 0,
            findings: Vec::new(),
        }
    }

    /// Verifies only this stream, ignoring all other records in the topic.
    pub fn only(self, stream: Option<u64>) -> Self {
        Self { only: stream, ..self }
    }

    /// Sets whether the feed's order is required across subscriptions.
    pub fn in_order(self, required: bool) -> Self {
        Self { feed_orders: required.then(HashMap::new), ..self }
    }

    /// Sets whether only messages from the first snapshot or numbered record onwards are required.
    pub fn since_first_record(self, since_first_record: bool) -> Self {
        Self { since_first_record, ..self }
    }

    /// Returns the part of `ranges` that must be in the topic.
    fn expected(&self, ranges: &[(u64, u64)]) -> Vec<(u64, u64)> {
        let start = self.first_n.filter(|_| self.since_first_record).unwrap_or(0);
        ranges.iter().map(|&(from, to)| (from.max(start), to)).filter(|(from, to)| from < to).collect()
    }

    pub(super) fn expected_count(&self, ranges: &[(u64, u64)]) -> u64 {
        self.expected(ranges).iter().map(|(from, to)| to - from).sum()
    }

    /// Returns the number of records read so far that carry a payload of the feed.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Accounts for a record. The records of a partition must arrive in offset order.
    pub fn record(&mut self, record: &Record<'_>) {
        if self.only.is_some() && record.provenance.map(|provenance| provenance.stream) != self.only {
            self.left_aside += 1;
            return;
        }
        self.track_silence(record);
        let Some(identity) = self.pattern.recognise(record.payload) else {
            self.record_other(record);
            return;
        };
        match identity {
            Identity::Shared(index) => self.shared[index] += 1,
            Identity::Unique(n) if self.is_copy(n, record.payload) => self.copies += 1,
            Identity::Unique(n) => self.record_occurrence(n, record.offset),
        }
        self.written += 1;
        let reordered = self.reordered;
        match record.provenance {
            Some(provenance) => self.check_provenance(record, provenance),
            None => self.check_number(record, identity),
        }
        // A record that fails both order checks counts once.
        if !self.is_in_feed_order(record, identity) && self.reordered == reordered {
            self.reordered += 1;
            find(&mut self.findings, || {
                format!("offset {}: {identity:?} follows a later message of the feed", record.offset)
            });
        }
        if let Identity::Unique(n) = identity {
            self.first_n.get_or_insert(n);
            self.check_book(record, |book, pattern| book.update(pattern, n));
        }
    }

    fn is_in_feed_order(&mut self, record: &Record<'_>, identity: Identity) -> bool {
        let Some(orders) = &mut self.feed_orders else { return true };
        let stream = record.provenance.map(|provenance| provenance.stream);
        orders.entry((stream, record.partition)).or_default().record(&self.pattern, identity)
    }

    /// Checks the order book. `apply` applies the record to its stream's book and returns whether that equals the server's.
    fn check_book(&mut self, record: &Record<'_>, apply: impl FnOnce(&mut BookCheck, &Pattern) -> bool) {
        if self.pattern.args().book.is_none() {
            return;
        }
        let book = self.order_books.entry(record.provenance.map(|provenance| provenance.stream)).or_default();
        if !apply(book, &self.pattern) {
            self.book_errors += 1;
            if self.book_errors == 1 {
                find(&mut self.findings, || {
                    format!("offset {}: the rebuilt book differs from the server's", record.offset)
                });
            }
        }
    }

    /// Accounts for a record that is not a message of the pattern.
    fn record_other(&mut self, record: &Record<'_>) {
        if record.payload.is_empty() {
            self.empty += 1;
        } else if let Some(own) = OwnMessage::recognise(record.payload, self.pattern.args().seed) {
            self.greetings += u64::from(own.own == OwnMessageKind::Greeting);
            if !self.own.insert((own.connection, own.number)) {
                self.own_duplicated += 1;
                let OwnMessage { connection, number, .. } = own;
                let text =
                    || format!("offset {}: own message {number} of connection {connection} again", record.offset);
                find(&mut self.findings, text);
            }
        } else if Ack::recognise(record.payload, self.pattern.args().seed).is_some() {
            self.acks += 1;
        } else if let Some(snapshot) = Snapshot::recognise(record.payload, &self.pattern) {
            self.snapshots += 1;
            self.first_n.get_or_insert(snapshot.position);
            self.check_book(record, |book, pattern| book.snapshot(pattern, snapshot));
        } else {
            self.foreign += 1;
            return;
        }
        // Such a record still has a position in its stream's sequence.
        if let Some(provenance) = record.provenance {
            self.check_provenance(record, provenance);
        }
    }

    /// Returns true if message `n` was already seen from another connection, but not yet from this payload's connection.
    fn is_copy(&mut self, n: u64, payload: &[u8]) -> bool {
        let Some(connection) = self.pattern.connection(payload) else { return false };
        self.marked.insert((connection, n)) && self.occurrences(n).times > 0
    }

    /// Returns the number of messages in these ranges that have not arrived.
    pub fn lost(&self, expected: &[(u64, u64)]) -> u64 {
        let expected = &self.expected(expected);
        self.unseen(expected).count() as u64 + self.unseen_repeats(expected)
    }

    fn unseen(&self, ranges: &[(u64, u64)]) -> impl Iterator<Item = u64> {
        let is_unseen =
            |n: &u64| matches!(self.pattern.identity(*n), Identity::Unique(n) if self.occurrences(n).times == 0);
        numbers(ranges).filter(is_unseen)
    }

    fn unseen_repeats(&self, ranges: &[(u64, u64)]) -> u64 {
        self.repeats(ranges).into_iter().zip(&self.shared).map(|(least, seen)| least.saturating_sub(*seen)).sum()
    }

    /// Computes the verdict. Messages in the `[from, to)` ranges of `expected_ranges` must be present, and those in
    /// `sent` may be. The two are equal unless the feed continued while the last records were read.
    pub fn verdict(&self, expected_ranges: &[(u64, u64)], sent: &[(u64, u64)]) -> Verdict {
        let expected_ranges = &self.expected(expected_ranges);
        let mut findings = self.findings.clone();
        let lost_repeats = self.unseen_repeats(expected_ranges);
        let mut lost = lost_repeats;
        let mut duplicated = self.own_duplicated;
        let mut met = self.copies;
        for n in self.unseen(expected_ranges) {
            lost += 1;
            find(&mut findings, || self.describe_lost(n));
        }
        for n in numbers(sent) {
            if let Identity::Unique(n) = self.pattern.identity(n) {
                let times = u64::from(self.occurrences(n).times);
                duplicated += times.saturating_sub(1);
                met += times;
            }
        }
        let least = self.repeats(expected_ranges);
        let most = self.repeats(sent);
        for (index, (&seen, (&least, &most))) in self.shared.iter().zip(least.iter().zip(&most)).enumerate() {
            duplicated += seen.saturating_sub(most);
            met += seen;
            if seen < least || seen > most {
                let expected = if seen < least { least } else { most };
                find(&mut findings, || {
                    format!("repeated payload {index}: sent {expected} times, written {seen} times")
                });
            }
        }
        let silences = self.silences.clone();
        let (missing, repeats_within) = self.missing(expected_ranges);
        let streams = self.order.streams();
        Verdict {
            sent: numbers(expected_ranges).count() as u64,
            written: self.written,
            lost,
            duplicated,
            reordered: self.reordered + self.misplaced_at_end(sent),
            zombies: self.zombies,
            sequence_breaks: self.sequence_breaks,
            // Written records that match no sent message belong to another run.
            foreign: self.foreign + (self.written - met),
            own: self.own.len() as u64,
            greetings: self.greetings,
            acks: self.acks,
            snapshots: self.snapshots,
            book_errors: self.book_errors,
            first_n: self.first_n,
            empty: self.empty,
            copies: self.copies,
            longest_silence_ms: self.longest_silence_ms,
            silences,
            epochs: streams.iter().flat_map(|stream| stream.epochs.iter().copied()).collect(),
            streams,
            left_aside: self.left_aside,
            missing,
            missing_elsewhere: lost_repeats.saturating_sub(repeats_within),
            findings,
        }
    }

    /// Counts the streams whose trailing repeated payloads cannot be in feed order.
    fn misplaced_at_end(&self, sent: &[(u64, u64)]) -> u64 {
        let end = sent.last().map_or(0, |range| range.1);
        self.feed_orders.iter().flat_map(HashMap::values).filter(|order| !order.fits_before(end)).count() as u64
    }

    /// Counts the occurrences of each repeated payload in `ranges`.
    fn repeats(&self, ranges: &[(u64, u64)]) -> Vec<u64> {
        let mut times = vec![0; self.shared.len()];
        for n in numbers(ranges) {
            if let Identity::Shared(index) = self.pattern.identity(n) {
                times[index] += 1;
            }
        }
        times
    }

    /// Returns the runs of messages missing from the topic, and the number of covered repeats within them. A repeat
    /// between two missing messages belongs to the run, because its presence cannot be determined.
    fn missing(&self, covered: &[(u64, u64)]) -> (Vec<Missing>, u64) {
        let mut runs: Vec<Missing> = Vec::new();
        let mut repeats: u64 = 0;
        let mut open = false;
        let mut pending = 0;
        let mut next = covered.first().map_or(0, |range| range.0);
        let mut add = |first: u64, last: u64, open: &mut bool| {
            if *open && let Some(run) = runs.last_mut() {
                run.last = last;
            } else if runs.len() < MISSING_MAX {
                runs.push(Missing { first, last, from_ms: 0, to_ms: 0 });
            }
            *open = true;
        };
        for &(from, to) in covered {
            if next < from {
                add(next, from - 1, &mut open);
                repeats += std::mem::take(&mut pending);
            }
            for n in from..to {
                match self.pattern.identity(n) {
                    Identity::Shared(_) => pending += u64::from(open),
                    Identity::Unique(n) if self.occurrences(n).times == 0 => {
                        add(n, n, &mut open);
                        repeats += std::mem::take(&mut pending);
                    }
                    Identity::Unique(_) => {
                        // Repeats at the edge of a run may be missing with it.
                        repeats += std::mem::take(&mut pending);
                        open = false;
                    }
                }
            }
            next = to;
        }
        (runs, repeats)
    }

    fn track_silence(&mut self, record: &Record<'_>) {
        let now = record.arrived_at_ms;
        let before = self.last_arrival_ms.replace(now);
        let Some((from_ms, ms)) = before.map(|before| (before, now.saturating_sub(before))) else { return };
        self.longest_silence_ms = self.longest_silence_ms.max(ms);
        if ms < SILENCE_LISTED_MS_MIN {
            return;
        }
        let at = self.silences.partition_point(|silence| silence.ms >= ms);
        self.silences.insert(at, Silence { from_ms, ms, offset: record.offset });
        self.silences.truncate(SILENCES_MAX);
    }

    fn record_occurrence(&mut self, n: u64, offset: i64) {
        let chunk = self.unique.entry(n / CHUNK).or_insert_with(|| vec![MessageOccurrences::default(); CHUNK as usize]);
        let seen_at = &mut chunk[(n % CHUNK) as usize];
        if seen_at.times == 0 {
            seen_at.offset = offset as u32;
        } else {
            let first = seen_at.offset;
            find(&mut self.findings, || format!("message {n} is written again at offset {offset}, first at {first}"));
        }
        seen_at.times = seen_at.times.saturating_add(1);
    }

    fn occurrences(&self, n: u64) -> MessageOccurrences {
        self.unique.get(&(n / CHUNK)).map_or(MessageOccurrences::default(), |chunk| chunk[(n % CHUNK) as usize])
    }

    fn describe_lost(&self, n: u64) -> String {
        let describe = |n: Option<u64>| match n.map(|n| (n, self.pattern.identity(n), self.occurrences(n))) {
            Some((n, Identity::Unique(_), MessageOccurrences { times: 0, .. })) => format!("{n} is lost too"),
            Some((n, Identity::Unique(_), seen_at)) => format!("{n} is at offset {}", seen_at.offset),
            Some((n, Identity::Shared(_), _)) => format!("{n} is a repeat"),
            None => "it is the first".to_owned(),
        };
        format!("message {n} is lost; {}; {}", describe(n.checked_sub(1)), describe(n.checked_add(1)))
    }

    fn check_provenance(&mut self, record: &Record<'_>, provenance: Provenance) {
        let Record { partition, offset, .. } = *record;
        let Provenance { epoch, sequence, subscription, index, .. } = provenance;
        for disorder in self.order.record(partition, provenance) {
            let text = match disorder {
                Disorder::Sequence { last } => {
                    self.sequence_breaks += 1;
                    format!("sequence {sequence} of epoch {epoch} follows {last}")
                }
                Disorder::Frame { last } => {
                    self.reordered += 1;
                    format!("frame {index} of subscription {subscription:x} follows frame {last}")
                }
                Disorder::Zombie { newest } => {
                    self.zombies += 1;
                    format!("epoch {epoch} follows epoch {newest}")
                }
            };
            find(&mut self.findings, || format!("offset {offset}: {text}"));
        }
    }

    /// Checks the order by message number, for records without provenance. Valid for one subscription, or two in step.
    fn check_number(&mut self, record: &Record<'_>, identity: Identity) {
        let Identity::Unique(n) = identity else { return };
        let last = self.last_n.entry(record.partition).or_insert(n);
        if n < *last {
            self.reordered += 1;
            let offset = record.offset;
            let last = *last;
            find(&mut self.findings, || format!("offset {offset}: message {n} follows message {last}"));
        } else {
            *last = n;
        }
    }
}

fn numbers(ranges: &[(u64, u64)]) -> impl Iterator<Item = u64> {
    ranges.iter().flat_map(|(from, to)| *from..*to)
}

fn find(findings: &mut Vec<String>, text: impl FnOnce() -> String) {
    if findings.len() < FINDINGS_MAX {
        findings.push(text());
    }
}

#[cfg(test)]
#[path = "account_test.rs"]
mod tests;
