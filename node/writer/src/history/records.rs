//! The records of the checkpoint topic (docs/contributing/checkpoints.md). All are persisted: never rename a field, and add only fields
//! that may be ignored. Times are Unix milliseconds.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use super::{Description, DueList, ListPeriods, MarketRevisions};
use crate::{
    completeness::{GapCause, ReportedGap},
    intervals::Intervals,
};

/// Offsets by topic and partition.
pub type TopicOffsets = BTreeMap<String, BTreeMap<i32, i64>>;
/// The epoch and the sequence of a record. They order a stream's records, whatever the clocks said.
pub type RecordOrder = (u64, u64);
/// A symbol as the archive is asked for it, or the channel of a sequence. It is empty for the whole feed.
pub type Symbol = Arc<str>;

/// The value of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HistoryRecord {
    Checkpoint(Box<Checkpoint>),
    Gap(Box<GapRecord>),
    Positions(Arc<Positions>),
    Description(Arc<Description>),
    Due(Arc<DueList>),
    Revisions(Arc<MarketRevisions>),
}

/// A record to write. Its key is unique within the stream, and without a value it removes that key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryEntry {
    pub key: String,
    pub value: Option<HistoryRecord>,
}

pub(crate) const POSITIONS_KEY: &str = "positions";

impl HistoryRecord {
    /// Parses a value. Returns `None` for a kind of record that this release does not know.
    pub fn parse(key: &str, value: &[u8]) -> Option<Result<Self, serde_json::Error>> {
        Some(match key.split('/').next()? {
            "checkpoint" => serde_json::from_slice(value).map(Self::Checkpoint),
            "gap" => serde_json::from_slice(value).map(Self::Gap),
            POSITIONS_KEY => serde_json::from_slice(value).map(Self::Positions),
            "description" => serde_json::from_slice(value).map(Self::Description),
            "due" => serde_json::from_slice(value).map(Self::Due),
            "revisions" => serde_json::from_slice(value).map(Self::Revisions),
            _ => return None,
        })
    }

    pub fn to_json(&self) -> Vec<u8> {
        match self {
            Self::Checkpoint(checkpoint) => serde_json::to_vec(checkpoint),
            Self::Gap(gap) => serde_json::to_vec(gap),
            Self::Positions(positions) => serde_json::to_vec(positions),
            Self::Description(description) => serde_json::to_vec(description),
            Self::Due(list) => serde_json::to_vec(list),
            Self::Revisions(revisions) => serde_json::to_vec(revisions),
        }
        .expect("a record holds only numbers and texts")
    }
}

/// What one epoch has shown about a part of its time, which is at most about a day.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Checkpoint {
    pub connector: String,
    pub epoch: u64,
    /// Counts from 1. Part 0 has what this epoch has found in the headers of earlier ones.
    pub part: u32,
    pub at_ms: u64,
    /// How far the writer's clock was ahead of Kafka's, if that is known. The other times then hold by both clocks.
    pub clock_ahead_ms: Option<i64>,
    /// The furthest that it has been behind at a checkpoint of this epoch, if it has been.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_behind_ms_max: Option<u64>,
    pub complete: Intervals,
    /// The periods that earlier checkpoints may list, and that are not complete after all.
    #[serde(skip_serializing_if = "Intervals::is_empty")]
    pub withdrawn: Intervals,
    /// Every earlier message is in the topic or in a gap. A successor continues from here.
    pub through_ms: Option<u64>,
    /// No subscription has continued the stream since `through_ms`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub interrupted: bool,
    /// When the stream began, if it did in this epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub began_ms: Option<u64>,
    /// All that the headers say about earlier times has been copied to this topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub searched_until_ms: Option<u64>,
    /// The number of records of this part. They lie between these offsets.
    pub records: u64,
    pub start_offsets: TopicOffsets,
    pub end_offsets: TopicOffsets,
    /// The gap count in the header of the last of them.
    pub gap_count: u32,
    /// The entries of `tf.gap` that records list and do not withdraw, and those that wait for a record.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub flagged: Vec<ReportedGap>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unflagged: Vec<ReportedGap>,
    /// The stream's last records with a cursor, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub last_records: Vec<CursorRecord>,
    /// The record `positions` is being kept up to date.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_positions: bool,
    /// The revision that the owner ran. Release 0.3.0 writes neither this nor the following members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// The symbols of the connections that have vouched for this part's time.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub lists: ListPeriods,
    /// The gaps because of which `complete` leaves out some time.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<ListedGap>,
    /// The furthest that the messages' own times have been ahead of the owner's clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub venue_ahead_ms: Option<u64>,
    /// The feed has sent nothing new since `through_ms`, although its connection has answered pings until this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silent_until_ms: Option<u64>,
    /// Where this part has records that were written long after their messages' time, oldest first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late: Option<Vec<LateRecords>>,
}

/// A record that is written at most this long after its message's time need not be listed as [`LateRecords`].
pub const LATE_MS: u64 = 180_000;

/// The offsets between which a stream has written messages of an earlier period: those of a fill, those that have waited for
/// Kafka, or those that a feed has replayed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LateRecords {
    pub from_ms: u64,
    pub to_ms: u64,
    pub start_offsets: TopicOffsets,
    pub end_offsets: TopicOffsets,
}

/// A gap as a checkpoint names it, so that the loss of the gap's own record hides nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedGap {
    pub from_ms: u64,
    pub to_ms: u64,
    pub cause: GapCause,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub symbols: BTreeSet<Symbol>,
    /// These three fields are those of [`GapRecord`]. A fill needs them, because a wrong clock may have dated the stream's records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_record: Option<RecordOrder>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub begun_by_record: Option<RecordOrder>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ends_after_record: Option<RecordOrder>,
}

impl ListedGap {
    pub fn of(gap: &GapRecord) -> Self {
        let GapRecord { from_ms, to_ms, cause, after_record, begun_by_record, ends_after_record, .. } = *gap;
        Self { from_ms, to_ms, cause, symbols: gap.symbols.clone(), after_record, begun_by_record, ends_after_record }
    }

    /// Returns whether a record is of this gap, which may have grown since.
    pub fn is(&self, gap: &GapRecord) -> bool {
        let begins_alike = if gap.filled { gap.from_ms == self.from_ms } else { gap.from_ms <= self.from_ms };
        let has_symbols = gap.symbols.is_empty() || !self.symbols.is_empty() && gap.symbols.is_superset(&self.symbols);
        gap.cause == self.cause && begins_alike && gap.to_ms >= self.to_ms && has_symbols
    }

    pub fn record(&self) -> GapRecord {
        let Self { from_ms, to_ms, cause, after_record, begun_by_record, ends_after_record, .. } = *self;
        let gap = GapRecord::new(from_ms, to_ms, cause);
        GapRecord { symbols: self.symbols.clone(), after_record, begun_by_record, ends_after_record, ..gap }
    }
}

impl Checkpoint {
    pub(crate) fn entry(self) -> HistoryEntry {
        let key = format!("checkpoint/{}/{}", self.epoch, self.part);
        HistoryEntry { key, value: Some(HistoryRecord::Checkpoint(Box::new(self))) }
    }
}

/// What a connection needs to resume from a record that retention may have removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CursorRecord {
    pub cursor: String,
    pub record: RecordOrder,
    pub fingerprint: Hex,
    pub subscription: u64,
    pub index: u64,
}

/// A period in which messages may be missing, and the progress of its fill.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GapRecord {
    pub from_ms: u64,
    pub to_ms: u64,
    pub cause: GapCause,
    /// Only these symbols are concerned. It is empty if all are.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub symbols: BTreeSet<Symbol>,
    /// The symbols that the stream had during a gap of all symbols. A fill asks for these.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub listed: BTreeSet<Symbol>,
    /// The missing sequence numbers by channel, if they are known.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub numbers: BTreeMap<Symbol, Intervals>,
    /// The last record before the gap, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_record: Option<RecordOrder>,
    /// An upper bound of `after_record`. No later record precedes the gap, even if a standby's clock has dated it earlier.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub begun_by_record: Option<RecordOrder>,
    /// A record after `after_record` that still precedes its end, if one is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ends_after_record: Option<RecordOrder>,
    /// The stream has resumed after this record, before the gap's last report. No symbol lacks a message after its next record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resumed_after_record: Option<RecordOrder>,
    /// The first record of each partition that lists the gap.
    pub offsets: TopicOffsets,
    /// The revision of the connector's configuration.
    pub revision: u64,
    pub filled: bool,
    /// Which messages a filled gap has.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub covers: String,
    /// The symbols for which the archive's answer has joined the topic.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub verified: BTreeSet<Symbol>,
    /// The symbols that are filled but have no record after the gap. They are checked again at their next one.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unconfirmed: BTreeSet<Symbol>,
    /// The number of messages that fills have written.
    pub written: u64,
    /// Why the last attempt has not filled the gap.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub problem: String,
    /// The stream has order books from HTTP, which are valid again from `books_valid_ms`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_books: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub books_valid_ms: Option<u64>,
}

impl Default for GapRecord {
    fn default() -> Self {
        Self {
            from_ms: 0,
            to_ms: 0,
            cause: GapCause::Unknown,
            symbols: BTreeSet::new(),
            listed: BTreeSet::new(),
            numbers: BTreeMap::new(),
            after_record: None,
            begun_by_record: None,
            ends_after_record: None,
            resumed_after_record: None,
            offsets: TopicOffsets::new(),
            revision: 0,
            filled: false,
            covers: String::new(),
            verified: BTreeSet::new(),
            unconfirmed: BTreeSet::new(),
            written: 0,
            problem: String::new(),
            has_books: false,
            books_valid_ms: None,
        }
    }
}

/// A gap's `after_record` and `begun_by_record`.
type GapStart = (Option<RecordOrder>, Option<RecordOrder>);

/// Returns the start of a gap that consists of two gaps with these starts.
pub(crate) fn joined_start((after, begun_by): GapStart, (other_after, other_begun_by): GapStart) -> GapStart {
    // If only one gap's start is exact, that start is still an upper bound.
    (after.min(other_after), [after.xor(other_after), begun_by, other_begun_by].into_iter().flatten().min())
}

impl GapRecord {
    /// Creates an open gap of at least a millisecond. The bounds can be receive times of different nodes, and so reversed.
    pub fn new(from_ms: u64, to_ms: u64, cause: GapCause) -> Self {
        let (from_ms, to_ms) = (from_ms.min(to_ms), from_ms.max(to_ms));
        Self { from_ms, to_ms: to_ms.max(from_ms.saturating_add(1)), cause, ..Self::default() }
    }

    pub fn period(&self) -> Range<u64> {
        self.from_ms..self.to_ms
    }

    /// Returns the last record after which the stream's records may have a break because of this gap.
    pub fn last_break(&self) -> Option<RecordOrder> {
        self.resumed_after_record.or(self.after_record.max(self.ends_after_record))
    }

    /// Returns whether an archive can fill it. Kafka would reject the same records again, and archives have no book updates.
    pub fn is_fillable(&self) -> bool {
        !matches!(self.cause, GapCause::RecordRejected | GapCause::MissingUpdates)
    }

    /// Returns whether its fill has failed, and has yet to verify only symbols other than these.
    pub(crate) fn has_failed_only_for_others(&self, symbols: &[Symbol]) -> bool {
        let concerned = if self.symbols.is_empty() { &self.listed } else { &self.symbols };
        let open: Vec<_> =
            concerned.iter().filter(|it| !self.verified.contains(*it) && !self.unconfirmed.contains(*it)).collect();
        let is_other = |name: &&Symbol| !symbols.iter().any(|symbol| symbol.eq_ignore_ascii_case(name));
        !self.problem.is_empty() && !open.is_empty() && !symbols.is_empty() && open.iter().all(is_other)
    }

    pub(crate) fn key(&self) -> String {
        format!("gap/{}-{}/{}", self.from_ms, self.to_ms, self.cause.name())
    }

    /// Returns the key of the positions from before the gap.
    pub(crate) fn positions_key(&self) -> String {
        format!("{POSITIONS_KEY}/{}/{}", self.from_ms, self.cause.name())
    }
}

/// The last records of each symbol before some offsets. A fill must join them, even if retention has removed them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Positions {
    /// The receive time and the order of the stream's last record before `offsets`.
    pub at_ms: u64,
    pub record: RecordOrder,
    pub offsets: TopicOffsets,
    /// Records that were received before this time may have been missed.
    pub exact_since_ms: u64,
    /// The kinds of message that have been found in the archive.
    pub archived_kinds: BTreeSet<Hex>,
    pub symbols: BTreeMap<Symbol, SymbolPosition>,
    /// The sequence numbers that the topic has, if the archive is asked by time or cursor.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub channels: BTreeMap<Symbol, ChannelNumbers>,
}

/// The latest sequence numbers of one channel that are in the topic, or that a gap lists.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ChannelNumbers {
    /// The kind of its last message.
    pub kind: Hex,
    /// By their first numbers. They neither overlap nor touch.
    pub runs: BTreeMap<u64, NumberRun>,
}

/// Consecutive sequence numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NumberRun {
    /// The number after the last.
    pub end: u64,
    /// All lower numbers were sent before `first_ms`, and all higher ones after `last_ms`. The latter is 0 if it is not known.
    pub first_ms: u64,
    pub last_ms: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SymbolPosition {
    pub kinds: Vec<KindPosition>,
    /// The fingerprints of the messages that fills have written since the symbol's last archived message.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub filled: Vec<Hex>,
    /// There were more of them than are listed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_more_filled: bool,
}

/// The last records of one symbol that have the same members, such as its trades.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KindPosition {
    pub kind: Hex,
    /// Oldest first.
    pub last: Vec<Anchor>,
    /// The last cursor that differs from that of the last record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earlier_cursor: Option<String>,
    /// The receive time of the record that had it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earlier_cursor_ms: Option<u64>,
    /// The latest record that followed a silence, and when that silence began.
    #[serde(skip)]
    pub(crate) resumed: Option<(u64, Anchor)>,
}

/// A record that an archive's answer can join.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Anchor {
    pub at_ms: u64,
    pub record: RecordOrder,
    pub fingerprint: Hex,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// A hash, stored as hexadecimal text.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hex(pub u128);

impl Serialize for Hex {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{:032x}", self.0))
    }
}

impl<'de> Deserialize<'de> for Hex {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        u128::from_str_radix(&String::deserialize(deserializer)?, 16).map(Self).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Persisted: docs/contributing/checkpoints.md describes these texts.
    #[test]
    fn golden_records() {
        let checkpoint = r#"{"connector":"c","epoch":7,"part":1,"at_ms":90,"clock_ahead_ms":0,"clock_behind_ms_max":600,"complete":[[10,20],[30,80]],"withdrawn":[[2,4]],"through_ms":80,"interrupted":true,"began_ms":10,"searched_until_ms":10,"records":5,"start_offsets":{"t":{"0":0}},"end_offsets":{"t":{"0":9}},"gap_count":1,"flagged":[{"from_ms":20,"to_ms":30,"cause":"not_subscribed"}],"unflagged":[{"from_ms":2,"to_ms":4,"cause":"symbol_refused"}],"last_records":[{"cursor":"c9","record":[7,5],"fingerprint":"000000000000000000000000000000ff","subscription":3,"index":5}],"has_positions":true}"#;
        let gap = r#"{"from_ms":20,"to_ms":30,"cause":"missing_numbers","symbols":["A"],"numbers":{"A":[[5,8]]},"after_record":[7,2],"begun_by_record":[7,3],"ends_after_record":[7,3],"offsets":{"t":{"0":4}},"revision":3,"filled":true,"covers":"all","verified":["A"],"unconfirmed":["B"],"written":3,"problem":"late","has_books":true,"books_valid_ms":35}"#;
        let positions = r#"{"at_ms":19,"record":[7,2],"offsets":{"t":{"0":3}},"exact_since_ms":0,"archived_kinds":["00000000000000000000000000000011"],"symbols":{"A":{"kinds":[{"kind":"00000000000000000000000000000011","last":[{"at_ms":19,"record":[7,2],"fingerprint":"000000000000000000000000000000fe","number":4,"cursor":"c4"}],"earlier_cursor":"c3","earlier_cursor_ms":12}],"filled":["000000000000000000000000000000fd"],"has_more_filled":true}},"channels":{"A":{"kind":"00000000000000000000000000000011","runs":{"1":{"end":5,"first_ms":10,"last_ms":19}}}}}"#;
        let description = r#"{"cluster":"x","connector":"c-1","market":"c","created_ms":5,"revision":3,"since_ms":6,"deleted":false,"topics":["t"],"gap_topic":"g","dead_letter_topic":null,"symbols":["A"],"keyed":true,"symbol_fields":["/s"],"time_fields":["/E"],"number_field":"/t","channel_fields":["/s"],"has_snapshots":true,"update_field":"/u"}"#;
        let with = |text: &str, members: &str| format!("{},{members}}}", &text[..text.len() - 1]);
        let with_lists = with(
            checkpoint,
            r#""revision":3,"lists":{"A":[[10,40]],"A,B":[[35,80]]},"gaps":[{"from_ms":20,"to_ms":30,"cause":"symbol_refused","symbols":["A"],"after_record":[7,2],"begun_by_record":[7,3],"ends_after_record":[7,3]}],"venue_ahead_ms":70,"late":[{"from_ms":21,"to_ms":29,"start_offsets":{"t":{"0":4}},"end_offsets":{"t":{"0":8}}}]"#,
        );
        let with_listed = gap.replace(r#""numbers""#, r#""listed":["A","B"],"numbers""#);
        let with_listed = with_listed.replace(r#""offsets""#, r#""resumed_after_record":[7,2],"offsets""#);
        let of_market = with(
            description,
            r#""due_since_ms":4,"archive_age_ms":9,"writes_all":true,"counts_by_one":true,"update_start":["/U",0],"book_number_field":"/n""#,
        );
        let due = r#"{"cluster":"x","market":"c","since_ms":4,"origin":2,"from_ms":6,"through_ms":90,"definitions":{"c":{"symbols":["A","B"],"added":["B"],"delisted":["C"]}}}"#;
        let revisions = r#"{"cluster":"x","market":"c","through_ms":90,"connectors":{"c-1":3}}"#;
        let revisions_key = format!("revisions/{:016x}", xxhash_rust::xxh3::xxh3_64(b"c-1 3\n"));
        for (key, text) in [
            ("checkpoint/7/1", &*with_lists),
            ("gap/20-30/missing_numbers", &with_listed),
            ("description/3", &of_market),
            ("due/2/6", due),
            (&revisions_key, revisions),
            ("checkpoint/7/1", checkpoint),
            ("gap/20-30/missing_numbers", gap),
            ("positions", positions),
            ("description/3", description),
        ] {
            let record = HistoryRecord::parse(key, text.as_bytes()).unwrap().unwrap();
            assert_eq!(String::from_utf8(record.to_json()).unwrap(), text);
            match record {
                HistoryRecord::Checkpoint(checkpoint) => assert_eq!(checkpoint.entry().key, key),
                HistoryRecord::Gap(gap) => assert_eq!(gap.key(), key),
                HistoryRecord::Positions(_) => assert_eq!(POSITIONS_KEY, key),
                HistoryRecord::Description(description) => assert_eq!(description.entry().key, key),
                HistoryRecord::Due(list) => assert_eq!(list.entry().key, key),
                HistoryRecord::Revisions(revisions) => assert_eq!(revisions.entry().key, key),
            }
        }
        assert!(HistoryRecord::parse("later/1", b"?").is_none());
    }
}
