//! Judges two connections for which no keys were found: does the server send each message to only one of them? Pure.
//!
//! The advice for such a server writes both connections, which would duplicate every message of any other feed. A failed
//! search for keys is therefore not enough to give it.

use std::collections::{BTreeSet, HashMap};

use super::{copies::Lists, kinds::Message};

/// The fewest messages from which the rate of the first connection alone is estimated.
const ALONE_MESSAGES_MIN: usize = 8;
/// An even distribution halves the first connection's rate. This share allows for an uneven one, and for chance.
const SHARED_RATE_MAX: f64 = 0.7;

/// How the messages of the two connections are related.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Relation {
    /// Most messages have a value that occurs in exactly one message of each connection, so they are probably copies.
    Similar,
    /// The messages have nothing in common, and the first connection's rate fell when the second one opened.
    Distributed,
    Unknown,
}

/// `joined_ms` is when the second connection received its first frame.
pub(super) fn relation(data: &Lists, joined_ms: u64) -> Relation {
    if are_similar(data) {
        return Relation::Similar;
    }
    // Binary copies may differ in every byte, for example if each connection has its own compression state.
    let is_text = data.iter().flatten().all(|message| std::str::from_utf8(&message.bytes).is_ok());
    if is_text && rate_fell(&data[0], joined_ms) { Relation::Distributed } else { Relation::Unknown }
}

fn are_similar(data: &Lists) -> bool {
    let [first, second] = data.each_ref().map(|messages| word_counts(messages));
    let is_rare_on_both = |word: &&[u8]| first.get(word) == Some(&1) && second.get(word) == Some(&1);
    let similar = data[1].iter().filter(|message| words(message).iter().any(is_rare_on_both)).count();
    2 * similar >= data[1].len()
}

/// Returns the number of messages that contain each word.
fn word_counts(messages: &[Message]) -> HashMap<&[u8], usize> {
    let mut counts = HashMap::new();
    messages.iter().flat_map(words).for_each(|word| *counts.entry(word).or_default() += 1);
    counts
}

/// Returns the names and numbers in a message.
fn words(message: &Message) -> BTreeSet<&[u8]> {
    message.bytes.split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'.').filter(|word| !word.is_empty()).collect()
}

fn rate_fell(messages: &[Message], joined_ms: u64) -> bool {
    let (alone, shared) = messages.split_at(messages.partition_point(|message| message.at_ms < joined_ms));
    let (Some(first), Some(last)) = (alone.first(), shared.last()) else { return false };
    let rate = |messages: &[Message], span_ms: u64| messages.len() as f64 / span_ms.max(1) as f64;
    alone.len() >= ALONE_MESSAGES_MIN
        && rate(shared, last.at_ms.saturating_sub(joined_ms))
            <= SHARED_RATE_MAX * rate(alone, joined_ms.saturating_sub(first.at_ms))
}
