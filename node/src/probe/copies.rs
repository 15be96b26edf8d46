//! Finds the keys under which two connections deliver equal messages, by trying them on what was read. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use serde_json::{Value, value::RawValue};
use twinfeed_dedup::{Fields, Fingerprint, FrameKind, MessageIdentity};
use twinfeed_model::message_match::Pointer;

use super::kinds::Message;

/// The share of the messages that must have a copy.
const AGREEING_MIN: f64 = 0.98;
/// The fewest messages of a connection that are compared.
const COMPARED_MIN: usize = 3;
/// Messages this close to the start or end of what was read may have their copy beyond it.
const EDGE_MS_MAX: u64 = 750;
const PAIRS_MAX: usize = 50;
const LEAVES_MAX: usize = 256;
const DEPTH_MAX: usize = 8;
/// Where protocols that wrap their messages in text put the content: after the headers, as embedded JSON, or after the
/// first line. A pattern that compares more of a message comes first.
const PATTERNS: [&str; 4] = [r"(?s)\n(.*)", r"(?s)\n\n(.*)", r"(?s)\r\n\r\n(.*)", EMBEDDED_JSON];
const EMBEDDED_JSON: &str = r"(?s)([{\[].*[}\]])";

pub(super) type Lists = [Vec<Message>; 2];

/// How the two connections compare under one set of keys.
#[derive(Debug, Clone, Default)]
pub(super) struct Agreement {
    /// The list to split; empty if the message is the list.
    pub(super) split: Option<String>,
    pub(super) excluded: Vec<String>,
    /// The regular expression that selects the compared part of a message.
    pub(super) pattern: Option<&'static str>,
    pub(super) compared: usize,
    pub(super) matched: usize,
    pub(super) skew_ms: u64,
}

impl Agreement {
    pub(super) fn has_enough(&self) -> bool {
        self.compared >= 2 * COMPARED_MIN
    }

    pub(super) fn holds(&self) -> bool {
        self.has_enough() && self.matched as f64 >= AGREEING_MIN * self.compared as f64
    }

    fn is_exact(&self) -> bool {
        self.has_enough() && self.matched == self.compared
    }

    /// Returns whether only a part of each message is compared.
    pub(super) fn needs_fields(&self) -> bool {
        !self.excluded.is_empty() || self.pattern.is_some()
    }
}

/// Returns the simplest keys that work, or else the comparison under the configured `identity`.
pub(super) fn search(data: &Lists, identity: &MessageIdentity, may_split: bool) -> Agreement {
    let given = compare(data, identity);
    if given.is_exact() || !given.has_enough() {
        return given;
    }
    let list = list_pointer(&data[0]).filter(|_| may_split);
    let split = list.as_ref().map(|pointer| data.each_ref().map(|messages| split(messages, pointer)));
    if given.holds() {
        // Lists that are rarely packed differently during a probe will be so more often under load.
        let exact = split.map(|split| compare(&split, identity)).filter(Agreement::is_exact);
        return exact.map_or(given, |found| Agreement { split: list, ..found });
    }
    // Splitting drops the envelope, so excluding fields comes first. Fields that differ inside the list suggest batching.
    let outside = |found: &Agreement| {
        list.as_ref().is_none_or(|list| !found.excluded.iter().any(|it| it.starts_with(&format!("{list}/"))))
    };
    let found = excluding(data).filter(outside).or_else(|| {
        let split = split.as_ref()?;
        let found = Some(compare(split, identity)).filter(Agreement::holds).or_else(|| excluding(split))?;
        Some(Agreement { split: list.clone(), ..found })
    });
    found.or_else(|| excluding(data)).or_else(|| unwrapping(data)).unwrap_or(given)
}

fn fingerprints(messages: &[Message], identity: &MessageIdentity) -> Vec<Fingerprint> {
    messages.iter().map(|message| identity.of(FrameKind::Text, &message.bytes)).collect()
}

/// Returns the receive times of the messages that both connections must have.
fn common_time(data: &Lists) -> std::ops::RangeInclusive<u64> {
    let from_ms = data.iter().map(|messages| messages.first().map_or(u64::MAX, |it| it.at_ms)).max().unwrap_or(0);
    let to_ms = data.iter().map(|messages| messages.last().map_or(0, |it| it.at_ms)).min().unwrap_or(0);
    let edge_ms = EDGE_MS_MAX.min(to_ms.saturating_sub(from_ms) / 4);
    from_ms.saturating_add(edge_ms)..=to_ms.saturating_sub(edge_ms)
}

fn compare(data: &Lists, identity: &MessageIdentity) -> Agreement {
    let prints = data.each_ref().map(|messages| fingerprints(messages, identity));
    let within = common_time(data);
    let mut agreement = Agreement::default();
    let mut skews = Vec::new();
    for (side, other) in [(0, 1), (1, 0)] {
        let mut times: HashMap<Fingerprint, Vec<u64>> = HashMap::new();
        prints[other].iter().zip(&data[other]).for_each(|(print, it)| times.entry(*print).or_default().push(it.at_ms));
        for (print, message) in prints[side].iter().zip(&data[side]).filter(|(_, it)| within.contains(&it.at_ms)) {
            agreement.compared += 1;
            agreement.matched += usize::from(times.contains_key(print));
            if let Some([at_ms]) = times.get(print).map(Vec::as_slice) {
                skews.push(at_ms.abs_diff(message.at_ms));
            }
        }
    }
    skews.sort_unstable();
    Agreement { skew_ms: skews.get(skews.len() / 2).copied().unwrap_or(0), ..agreement }
}

/// Excludes the fields in which the most similar messages differ.
fn excluding(data: &Lists) -> Option<Agreement> {
    comparing_part(data, differing_fields(data), None)
}

/// Leaves out the text in which a protocol wraps each message, and if necessary also fields of the JSON within.
fn unwrapping(data: &Lists) -> Option<Agreement> {
    if data[0].iter().all(|message| message.json.is_some()) {
        return None;
    }
    PATTERNS.iter().find_map(|pattern| comparing_part(data, Vec::new(), Some(pattern))).or_else(|| {
        let embedded = data.each_ref().map(|messages| messages.iter().map(with_embedded_json).collect());
        comparing_part(data, differing_fields(&embedded), Some(EMBEDDED_JSON))
    })
}

/// Returns the message with the JSON that [`EMBEDDED_JSON`] selects.
fn with_embedded_json(message: &Message) -> Message {
    let start = message.bytes.iter().position(|byte| matches!(byte, b'{' | b'['));
    let end = message.bytes.iter().rposition(|byte| matches!(byte, b'}' | b']'));
    let json = start.zip(end).and_then(|(start, end)| serde_json::from_slice(message.bytes.get(start..=end)?).ok());
    Message { json, ..message.clone() }
}

/// Compares a part of each message. Returns the result if the connections agree and different messages stay different.
fn comparing_part(data: &Lists, excluded: Vec<String>, pattern: Option<&'static str>) -> Option<Agreement> {
    let mut fields = Fields::all_but(&excluded.iter().map(String::as_str).collect::<Vec<_>>()).ok()?;
    if let Some(pattern) = pattern {
        fields = fields.within(pattern).ok()?;
    }
    let identity = MessageIdentity::Fields(fields.into());
    let distinct = |identity| fingerprints(&data[0], identity).into_iter().collect::<HashSet<_>>().len();
    let keeps_apart = 10 * distinct(&identity) >= 9 * distinct(&MessageIdentity::Content);
    Some(Agreement { excluded, pattern, ..compare(data, &identity) }).filter(|found| found.holds() && keeps_apart)
}

/// Pairs messages by the values that they share, a rare value counting more, and returns where the pairs differ.
fn differing_fields(data: &Lists) -> Vec<String> {
    let others: Vec<BTreeMap<String, String>> = data[0].iter().map(leaves).collect();
    let mut holders: HashMap<(&str, &str), Vec<usize>> = HashMap::new();
    for (position, leaves) in others.iter().enumerate() {
        leaves.iter().for_each(|(pointer, value)| holders.entry((pointer, value)).or_default().push(position));
    }
    let within = common_time(data);
    let mut differing = BTreeSet::new();
    for message in data[1].iter().filter(|message| within.contains(&message.at_ms)).take(PAIRS_MAX) {
        let own = leaves(message);
        let mut scores = BTreeMap::<usize, f64>::new();
        for positions in own.iter().filter_map(|(pointer, value)| holders.get(&(&**pointer, &**value))) {
            positions.iter().for_each(|position| *scores.entry(*position).or_default() += 1.0 / positions.len() as f64);
        }
        let distance_ms = |position: &usize| data[0][*position].at_ms.abs_diff(message.at_ms);
        let best = scores.iter().max_by(|a, b| a.1.total_cmp(b.1).then(distance_ms(b.0).cmp(&distance_ms(a.0))));
        let Some(other) = best.map(|(position, _)| &others[*position]) else { continue };
        differing
            .extend(own.keys().chain(other.keys()).filter(|pointer| own.get(*pointer) != other.get(*pointer)).cloned());
    }
    // The key separates its pointers by commas.
    differing.into_iter().filter(|pointer| !pointer.contains(',')).collect()
}

/// Returns the scalar values of a message by JSON pointer.
pub(super) fn leaves(message: &Message) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut open = Vec::from_iter(message.json.iter().map(|json| (String::new(), json, 0)));
    while let Some((pointer, value, depth)) = open.pop().filter(|_| found.len() < LEAVES_MAX) {
        let child = |name: String, value| {
            (format!("{pointer}/{}", name.replace('~', "~0").replace('/', "~1")), value, depth + 1)
        };
        match value {
            Value::Object(members) if depth < DEPTH_MAX => {
                open.extend(members.iter().take(LEAVES_MAX).map(|(name, it)| child(name.clone(), it)))
            }
            Value::Array(items) if depth < DEPTH_MAX => {
                open.extend(items.iter().take(LEAVES_MAX).enumerate().map(|(at, it)| child(at.to_string(), it)))
            }
            scalar => drop(found.insert(pointer, scalar.to_string())),
        }
    }
    found
}

/// Returns the place at which most messages have a list of objects or lists.
fn list_pointer(messages: &[Message]) -> Option<String> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for pointers in messages.iter().take(PAIRS_MAX).map(leaves) {
        let lists: BTreeSet<&str> = pointers.keys().filter_map(|pointer| Some(pointer.split_once("/0/")?.0)).collect();
        lists.into_iter().for_each(|list| *counts.entry(list.to_owned()).or_default() += 1);
    }
    let (pointer, count) = counts.into_iter().max_by_key(|(_, count)| *count)?;
    (2 * count > messages.len().min(PAIRS_MAX)).then_some(pointer)
}

pub(super) fn split(messages: &[Message], list: &str) -> Vec<Message> {
    let pointer = Pointer::parse(list).ok().filter(|_| !list.is_empty());
    let elements = |message: &Message| {
        let list = pointer.as_ref().map_or(std::str::from_utf8(&message.bytes).ok(), |it| it.find(&message.bytes));
        let Some(items) = list.and_then(|it| serde_json::from_str::<Vec<&RawValue>>(it).ok()) else {
            return vec![message.clone()];
        };
        let element = |item: &RawValue| {
            let bytes = message.bytes.slice_ref(item.get().as_bytes());
            let json = serde_json::from_str(item.get()).ok();
            Message { at_ms: message.at_ms, bytes, json, kind: message.kind.clone() }
        };
        items.into_iter().map(element).collect()
    };
    messages.iter().flat_map(elements).collect()
}

/// Returns the fields that grow by one from each message of the most frequent kind to the next.
pub(super) fn counters(messages: &[Message]) -> Vec<String> {
    let count = |kind: &&String| messages.iter().filter(|message| message.kind == **kind).count();
    let kind = messages.iter().take(PAIRS_MAX).map(|message| &message.kind).max_by_key(count);
    let rows: Vec<_> =
        messages.iter().filter(|message| Some(&message.kind) == kind).take(PAIRS_MAX).map(leaves).collect();
    let counts = |pointer: &&String| {
        let number = |row: &BTreeMap<String, String>| row.get(*pointer)?.trim_matches('"').parse::<u64>().ok();
        rows.windows(2).all(|two| {
            number(&two[0]).and_then(|it| it.checked_add(1)).is_some_and(|next| Some(next) == number(&two[1]))
        })
    };
    rows.first()
        .filter(|_| rows.len() > COMPARED_MIN)
        .into_iter()
        .flat_map(BTreeMap::keys)
        .filter(counts)
        .cloned()
        .collect()
}
