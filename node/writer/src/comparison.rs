//! Compares two subscriptions that should carry the same messages: finds the most similar pairs of messages, the fields
//! in which they differ, and the setting that would make them equal.
//!
//! Pure, and only a diagnostic: nothing that is written depends on it. `sampler` chooses the messages; the admin
//! API shows the result.

pub(crate) mod leaves;
pub(crate) mod sampler;

pub use crate::deprecated::comparison::*;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use twinfeed_dedup::{Fingerprint, FrameKind, MessageIdentity};

use leaves::Leaves;

/// Maximum number of pairs shown, and bytes shown of each message.
const PAIRS_MAX: usize = 5;
const SHOWN_BYTES_MAX: usize = 400;
/// Maximum number of JSON pointers reported, bytes of each, and number of them repeated in the advice.
const POINTERS_MAX: usize = 32;
const POINTER_BYTES_MAX: usize = 100;
const POINTERS_ADVISED: usize = 3;
/// Sample sizes. A few messages of one subscription are each compared with many of the other, which may be ahead or behind.
pub(crate) const FEW_MAX: usize = 8;
pub(crate) const MANY_MAX: usize = 256;
/// Bytes examined per message and per subscription. A comparison runs between two batches, and these limits keep it to
/// a millisecond or two.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 * 1024;
const SIDE_BYTES_MAX: usize = 128 * 1024;
/// Non-JSON messages are of one kind if their common prefix and suffix make up at least this percentage.
const ALIKE_PERCENT_MIN: usize = 50;

/// How the compared messages were chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SampleSelection {
    /// The newest messages of two subscriptions that could not be aligned. Both samples may hold the same message.
    Newest,
    /// The unmatched messages of two aligned subscriptions.
    Alone,
}

/// The differences between two subscriptions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct Comparison {
    /// True if a difference was found.
    pub differs: bool,
    /// JSON pointers at which the messages of every pair differ.
    pub pointers: Vec<String>,
    /// Pairs of an owner's and a standby's message, most similar first. One half is empty if there is no counterpart.
    pub pairs: Vec<(String, String)>,
    /// The finding and the suggested remedy.
    pub advice: String,
}

impl Comparison {
    /// Returns a copy without the sample messages.
    pub fn without_samples(&self) -> Self {
        Self { pairs: Vec::new(), ..self.clone() }
    }
}

/// Two most similar messages, by their indices in the two lists.
#[derive(Debug, Clone)]
struct MessagePair {
    few: usize,
    many: usize,
    /// JSON pointers at which they differ. Empty for messages that are not JSON.
    differing: Vec<String>,
    /// Percentage of equal values, or of equal bytes for messages that are not JSON.
    alike_percent: usize,
    /// Both have a value that no other message has, so they are copies of one message.
    is_same_message: bool,
}

/// Advice for fields that differ but should not matter.
const EXCLUDE_FIELDS_ADVICE: &str =
    "set twinfeed.dedup.mode=fields and list these fields in twinfeed.dedup.fields.exclude";

/// One message, truncated to the examined length.
struct MessageSample<'a> {
    bytes: &'a [u8],
    fingerprint: Fingerprint,
    leaves: Option<Leaves<'a>>,
}

/// Compares messages of the owner's subscription with messages of the standby's, both oldest first. Fields that
/// `identity` excludes are ignored.
pub fn compare(
    (own, standby): (&[Bytes], &[Bytes]),
    identity: &MessageIdentity,
    selection: SampleSelection,
) -> Comparison {
    let swapped = standby.len() < own.len();
    let (few, many) = if swapped { (standby, own) } else { (own, standby) };
    let few = samples(few, identity, FEW_MAX);
    let many = samples(many, identity, MANY_MAX);
    if many.is_empty() {
        return agreeing("neither subscription has delivered any messages to compare");
    }
    if few.is_empty() {
        let whose = if swapped { "primary" } else { "secondary" };
        return one_sided(whose, &many, swapped);
    }
    let mut pairs = pairs(&few, &many, identity);
    let same = pairs.iter().filter(|pair| few[pair.few].fingerprint == many[pair.many].fingerprint).count();
    if selection == SampleSelection::Newest && same > 0 && same == pairs.len() && same * 2 > few.len() {
        return agreeing(
            "the newest messages are the same on both subscriptions, which are not aligned yet: a repetitive feed aligns \
             slowly, one without any unique message never aligns, and skipped messages are only detected after \
             alignment",
        );
    }
    pairs.retain(|pair| few[pair.few].fingerprint != many[pair.many].fingerprint);
    pairs.sort_by_key(|pair| (!pair.is_same_message, std::cmp::Reverse(pair.alike_percent)));
    // Copies of one message show the real differences; merely similar messages are less informative.
    if pairs.first().is_some_and(|pair| pair.is_same_message) {
        pairs.retain(|pair| pair.is_same_message);
    }
    let (text, pointers) = match pairs.first() {
        first if selection == SampleSelection::Newest && same > 0 && first.is_none_or(|pair| !pair.is_same_message) => {
            (partly(same, few.len()), Vec::new())
        }
        Some(first) => {
            let is_json = few[first.few].leaves.is_some() && many[first.many].leaves.is_some();
            let pointers = if is_json { common(&pairs) } else { Vec::new() };
            (advice(&pairs, &pointers, is_json, *identity == MessageIdentity::Content, selection), pointers)
        }
        None => (no_counterpart_advice(selection).to_owned(), Vec::new()),
    };
    let shown = |pair: &MessagePair| oriented(show(few[pair.few].bytes), show(many[pair.many].bytes), swapped);
    let mut shown: Vec<_> = pairs.iter().take(PAIRS_MAX).map(shown).collect();
    if shown.is_empty() {
        shown.extend(few.iter().zip(&many).take(2).map(|(a, b)| oriented(show(a.bytes), show(b.bytes), swapped)));
    }
    let pointers = pointers.iter().take(POINTERS_MAX).map(|pointer| printable(pointer, POINTER_BYTES_MAX)).collect();
    Comparison { differs: true, pointers, pairs: shown, advice: text }
}

fn agreeing(advice: &str) -> Comparison {
    Comparison { advice: advice.to_owned(), ..Comparison::default() }
}

fn one_sided(whose: &str, many: &[MessageSample<'_>], owners: bool) -> Comparison {
    let pair = |sample: &MessageSample<'_>| {
        let text = show(sample.bytes);
        if owners { (text, String::new()) } else { (String::new(), text) }
    };
    let advice = format!(
        "only the {whose} subscription has delivered messages that the other lacks: either the other skips some (conflation, \
         losses, a missing channel), or they are sent to this connection only; the topic holds all of them"
    );
    Comparison {
        differs: true,
        pointers: Vec::new(),
        pairs: many.iter().rev().take(PAIRS_MAX).map(pair).collect(),
        advice,
    }
}

fn partly(same: usize, of: usize) -> String {
    format!(
        "{same} of {of} compared messages are the same on the other subscription: one subscription skips some \
         (conflation, losses, a missing channel), has not delivered them yet, or receives connection-specific \
         messages; check that both URLs carry the same channels"
    )
}

fn no_counterpart_advice(selection: SampleSelection) -> &'static str {
    match selection {
        SampleSelection::Newest => {
            "the two URLs seem to carry different feeds: no message of one subscription has the structure of one of the other; \
             compare websocket.url, twinfeed.websocket.secondary.url and how each server handles the subscription messages"
        }
        SampleSelection::Alone => {
            "each subscription delivers messages with no counterpart on the other; the topic holds all of them; check that \
             both URLs carry the same channels"
        }
    }
}

fn advice(
    pairs: &[MessagePair],
    pointers: &[String],
    is_json: bool,
    is_by_bytes: bool,
    selection: SampleSelection,
) -> String {
    let fields = format_pointers(pointers);
    match selection {
        _ if !is_json => {
            "the subscriptions carry messages of one kind that differ as the samples show, and are not JSON, so no field \
             can be excluded from the comparison: request messages that are equal on every connection, or use one \
             subscription: twinfeed.redundancy=single"
                .to_owned()
        }
        _ if is_by_bytes && pairs.iter().all(|pair| pair.differing.is_empty()) => {
            "the subscriptions carry the same values, formatted differently (member order, whitespace): \
             set twinfeed.dedup.mode=fields to compare values"
                .to_owned()
        }
        _ if pointers.is_empty() => {
            "the subscriptions carry messages of one kind, but no field differs in all of them: check that both URLs \
             carry the same feed, and that neither is conflated"
                .to_owned()
        }
        SampleSelection::Newest if pairs[0].is_same_message => {
            format!("the subscriptions carry the same messages except for {fields}: {EXCLUDE_FIELDS_ADVICE}")
        }
        SampleSelection::Newest => format!(
            "the subscriptions carry messages of one kind that differ at {fields}, and no pair is certainly the same message: \
             check that both URLs carry the same feed; if each connection gets its own {fields}, {EXCLUDE_FIELDS_ADVICE}"
        ),
        SampleSelection::Alone => format!(
            "each subscription has unmatched messages, which differ at {fields}: per-connection heartbeats and replies do no \
             harm, though those of both are in the topic; anything else means that the subscriptions carry different data \
             (perhaps conflated); if nothing else differs, {EXCLUDE_FIELDS_ADVICE}"
        ),
    }
}

fn format_pointers(pointers: &[String]) -> String {
    let shown: Vec<_> =
        pointers.iter().take(POINTERS_ADVISED).map(|pointer| printable(pointer, POINTER_BYTES_MAX)).collect();
    match pointers.len().saturating_sub(POINTERS_ADVISED) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

/// Returns the newest messages within the limits, oldest first.
fn samples<'a>(payloads: &'a [Bytes], identity: &MessageIdentity, messages_max: usize) -> Vec<MessageSample<'a>> {
    let mut bytes = 0;
    let newest =
        payloads.iter().rev().take(messages_max).map(|payload| &payload[..payload.len().min(MESSAGE_BYTES_MAX)]);
    let within = newest.take_while(|payload| {
        bytes += payload.len();
        bytes <= SIDE_BYTES_MAX
    });
    let sample = |bytes| {
        let fingerprint = identity.of(FrameKind::Text, bytes);
        MessageSample { bytes, fingerprint, leaves: Leaves::of(bytes) }
    };
    let mut samples: Vec<_> = within.map(sample).collect();
    samples.reverse();
    samples
}

/// Pairs each of `few` with the most similar of `many`. No message is used twice.
fn pairs(few: &[MessageSample<'_>], many: &[MessageSample<'_>], identity: &MessageIdentity) -> Vec<MessagePair> {
    let mut is_taken = vec![false; many.len()];
    let mut pairs = Vec::new();
    let sides = [few, many].map(|side| side.iter().filter_map(|sample| sample.leaves.as_ref()).collect::<Vec<_>>());
    for (i, sample) in few.iter().enumerate() {
        let free = many.iter().enumerate().filter(|(j, _)| !is_taken[*j]);
        let alike = free.filter_map(|(j, other)| Some((alike_percent(sample, other)?, j)));
        // Ties go to the first, which preserves the order of the messages.
        let Some((alike_percent, j)) = alike.max_by_key(|(percent, j)| (*percent, std::cmp::Reverse(*j))) else {
            continue;
        };
        is_taken[j] = true;
        let (differing, is_same_message) = match (&sample.leaves, &many[j].leaves) {
            (Some(a), Some(b)) => {
                let sides = [sides[0].as_slice(), sides[1].as_slice()];
                let mut differing = a.differing(b);
                differing.retain(|pointer| identity.compares_field(pointer));
                (differing, a.shares_what_is_unique(b, sides))
            }
            _ => (Vec::new(), false),
        };
        pairs.push(MessagePair { few: i, many: j, differing, alike_percent, is_same_message });
    }
    pairs
}

/// Returns the similarity of two messages in percent, or `None` if they are of different kinds.
fn alike_percent(a: &MessageSample<'_>, b: &MessageSample<'_>) -> Option<usize> {
    match (&a.leaves, &b.leaves) {
        (Some(a), Some(b)) => a.is_like(b).then(|| a.equal_percent(b)),
        (None, None) => Some(equal_ends_percent(a.bytes, b.bytes)).filter(|percent| *percent >= ALIKE_PERCENT_MIN),
        _ => None,
    }
}

fn equal_ends_percent(a: &[u8], b: &[u8]) -> usize {
    let shorter = a.len().min(b.len());
    let longer = a.len().max(b.len()).max(1);
    let start = a.iter().zip(b).take_while(|(a, b)| a == b).count();
    let end = a.iter().rev().zip(b.iter().rev()).take(shorter - start).take_while(|(a, b)| a == b).count();
    (start + end) * 100 / longer
}

/// Returns the JSON pointers at which all pairs differ.
fn common(pairs: &[MessagePair]) -> Vec<String> {
    let differing: Vec<_> =
        pairs.iter().map(|pair| &pair.differing).filter(|differing| !differing.is_empty()).collect();
    let Some((first, rest)) = differing.split_first() else { return Vec::new() };
    first.iter().filter(|pointer| rest.iter().all(|others| others.contains(pointer))).cloned().collect()
}

fn oriented(few: String, many: String, swapped: bool) -> (String, String) {
    if swapped { (many, few) } else { (few, many) }
}

/// Formats a message for a terminal; data that is not UTF-8 is shown in hexadecimal.
fn show(bytes: &[u8]) -> String {
    let head = &bytes[..bytes.len().min(SHOWN_BYTES_MAX)];
    match std::str::from_utf8(bytes) {
        Ok(text) => printable(text, SHOWN_BYTES_MAX),
        // A character split by the length limit does not make the message binary.
        Err(error) if error.error_len().is_none() => {
            printable(&String::from_utf8_lossy(&bytes[..error.valid_up_to()]), SHOWN_BYTES_MAX)
        }
        Err(_) => {
            let hex: String = head.iter().take(SHOWN_BYTES_MAX / 2 - 1).map(|byte| format!("{byte:02x}")).collect();
            format!("0x{hex}{}", if bytes.len() * 2 + 2 > SHOWN_BYTES_MAX { "…" } else { "" })
        }
    }
}

fn printable(text: &str, bytes_max: usize) -> String {
    let mut shown: String =
        text[..text.floor_char_boundary(bytes_max)].chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    if shown.len() < text.len() {
        shown.push('…');
    }
    shown
}

#[cfg(test)]
mod tests {
    use twinfeed_dedup::Fields;

    use super::*;

    fn compare_bytes(own: &[Bytes], standby: &[Bytes], selection: SampleSelection) -> Comparison {
        compare((own, standby), &MessageIdentity::Content, selection)
    }

    fn payloads_of(messages: impl IntoIterator<Item = String>) -> Vec<Bytes> {
        messages.into_iter().map(Bytes::from).collect()
    }

    fn trades(connection: u64, numbers: std::ops::Range<u64>) -> Vec<Bytes> {
        payloads_of(numbers.map(|n| {
            format!(
                r#"{{"connection":{connection},"data":{{"price":"{}.5","seq":{n},"pair":"BTC-USD"}}}}"#,
                100 + n % 7
            )
        }))
    }

    #[test]
    fn a_per_connection_number_is_named_whatever_the_skew() {
        let found = compare_bytes(&trades(7, 100..116), &trades(8, 0..200), SampleSelection::Newest);
        assert!(found.differs);
        assert_eq!(found.pointers, ["/connection"]);
        assert_eq!(found.pairs.len(), PAIRS_MAX);
        for (own, standby) in &found.pairs {
            assert_eq!(own.replace(r#""connection":7"#, r#""connection":8"#), *standby);
        }
        assert!(
            found.advice.starts_with(
                "the subscriptions carry the same messages except for /connection: set twinfeed.dedup.mode"
            ),
            "{found:?}"
        );
        let reversed = compare_bytes(&trades(8, 0..200), &trades(7, 100..116), SampleSelection::Newest);
        assert_eq!(reversed.pointers, ["/connection"]);
        assert!(reversed.pairs[0].0.contains(r#""connection":8"#), "the owner's message comes first");
    }

    #[test]
    fn excluded_fields_are_not_differences() {
        let fields = |pointers: &[&str]| MessageIdentity::Fields(Fields::all_but(pointers).expect("pointers").into());
        let own = trades(7, 100..116);
        let standby = trades(8, 0..200);
        let found = compare((&own, &standby), &fields(&["/connection"]), SampleSelection::Newest);
        assert!(!found.differs && found.advice.contains("the same on both subscriptions"), "{found:?}");
        let found = compare((&own, &standby), &fields(&["/else"]), SampleSelection::Newest);
        assert_eq!(found.pointers, ["/connection"]);
    }

    #[test]
    fn samples_that_do_not_overlap_are_not_reported_as_the_same_messages() {
        let found = compare_bytes(&trades(7, 1_000..1_016), &trades(8, 0..200), SampleSelection::Newest);
        assert!(found.differs && found.pointers.contains(&"/connection".to_owned()), "{found:?}");
        assert!(found.advice.contains("no pair is certainly the same"), "an equal price is no proof: {found:?}");
    }

    #[test]
    fn a_subscription_that_lacks_a_channel_is_reported_as_partly_the_same() {
        let message = |n: u64| format!(r#"{{"channel":"c{}","n":{n}}}"#, n % 3);
        let lacking = payloads_of((0..24).filter(|n| n % 3 > 0).map(message));
        let found = compare_bytes(&payloads_of((16..24).map(message)), &lacking, SampleSelection::Newest);
        assert!(found.differs && found.pointers.is_empty(), "{found:?}");
        assert!(found.advice.contains("the same on the other subscription: one subscription skips some"), "{found:?}");
    }

    #[test]
    fn a_per_connection_counter_is_named_too() {
        let of = |from: u64| {
            let message = |n: u64| format!(r#"{{"n":{},"id":{n},"text":"the same"}}"#, from + n);
            payloads_of((0..16).map(message))
        };
        assert_eq!(compare_bytes(&of(1_000), &of(50), SampleSelection::Newest).pointers, ["/n"]);
    }

    #[test]
    fn pointers_are_escaped_and_reach_into_lists() {
        let of = |connection: u64| {
            let message = |n: u64| format!(r#"[{{"a/b~c":{{"who":"{connection}"}},"n":{n}}},[{n}]]"#);
            payloads_of((0..8).map(message))
        };
        assert_eq!(compare_bytes(&of(1), &of(2), SampleSelection::Newest).pointers, ["/0/a~1b~0c/who"]);
    }

    #[test]
    fn digits_beyond_what_a_float_holds_make_a_difference() {
        let of = |last: char| payloads_of((0..4).map(|n| format!(r#"{{"n":{n},"id":12345678901234567890123{last}}}"#)));
        assert_eq!(compare_bytes(&of('1'), &of('2'), SampleSelection::Newest).pointers, ["/id"]);
    }

    #[test]
    fn equal_values_with_different_formatting_are_reported_as_such() {
        let own = payloads_of((0..4).map(|n| format!(r#"{{"a":{n},"b":2}}"#)));
        let standby = payloads_of((0..4).map(|n| format!(r#"{{"b": 2, "a": {n}}}"#)));
        let found = compare_bytes(&own, &standby, SampleSelection::Newest);
        assert!(found.differs && found.pointers.is_empty(), "{found:?}");
        assert!(found.advice.contains("formatted differently"), "{found:?}");
    }

    #[test]
    fn messages_of_another_structure_are_reported_as_another_feed() {
        let book = payloads_of((0..4).map(|n| format!(r#"{{"bids":[[{n},1]],"asks":[]}}"#)));
        let found = compare_bytes(&trades(7, 0..4), &book, SampleSelection::Newest);
        assert!(found.differs && found.pointers.is_empty() && found.pairs.len() == 2, "{found:?}");
        assert!(found.advice.starts_with("the two URLs seem to carry different feeds"), "{found:?}");
    }

    #[test]
    fn subscriptions_that_agree_are_not_reported_as_different() {
        let found = compare_bytes(&trades(7, 3..11), &trades(7, 0..16), SampleSelection::Newest);
        assert_eq!((found.differs, found.pairs.len(), found.pointers.len()), (false, 0, 0), "{found:?}");
        assert!(found.advice.contains("the same on both subscriptions"));
        assert!(!compare_bytes(&[], &[], SampleSelection::Alone).differs);
    }

    #[test]
    fn unmatched_messages_are_shown_on_their_own_side() {
        let found = compare_bytes(&[], &trades(8, 0..3), SampleSelection::Alone);
        assert!(found.differs && found.advice.starts_with("only the secondary subscription"), "{found:?}");
        assert!(found.pairs.iter().all(|(own, standby)| own.is_empty() && standby.contains("BTC-USD")));
        let found = compare_bytes(&trades(7, 0..3), &[], SampleSelection::Alone);
        assert!(found.advice.starts_with("only the primary subscription"), "{found:?}");
        assert!(found.pairs.iter().all(|(own, standby)| standby.is_empty() && own.contains("BTC-USD")));
    }

    #[test]
    fn heartbeats_of_each_connection_do_no_harm() {
        let beats =
            |who: &str| payloads_of((0..4).map(|n| format!(r#"{{"type":"heartbeat","who":"{who}","at":{}}}"#, n * 7)));
        let found = compare_bytes(&beats("a"), &beats("b"), SampleSelection::Alone);
        assert_eq!(found.pointers, ["/who"]);
        assert!(found.advice.contains("do no harm"), "{found:?}");
    }

    #[test]
    fn non_json_messages_are_paired_by_prefix_and_suffix() {
        let of = |who: &str| payloads_of((0..4).map(|n| format!("T|{who}|BTC-USD|{n}|100.5|buy")));
        let found = compare_bytes(&of("17"), &of("18"), SampleSelection::Newest);
        assert!(found.differs && found.pointers.is_empty(), "{found:?}");
        assert!(found.advice.contains("not JSON"), "{found:?}");
        assert_eq!(found.pairs[0], ("T|17|BTC-USD|0|100.5|buy".into(), "T|18|BTC-USD|0|100.5|buy".into()));
    }

    #[test]
    fn the_result_is_small_and_printable_for_any_input() {
        let deep = |who: u64| format!("{}{who}{}", "[".repeat(5_000), "]".repeat(5_000));
        let wide = |who: u64| {
            let members: Vec<_> = (0..3_000).map(|n| format!(r#""{}\n{n}":{who}"#, "k".repeat(200))).collect();
            format!("{{{}}}", members.join(","))
        };
        let narrow = |who: u64| {
            let members: Vec<_> = (0..500).map(|n| format!(r#""\u001b{n}":{who}"#)).collect();
            format!("{{{}}}", members.join(","))
        };
        let binary = |who: u64| "\u{1b}[31m\r\n".repeat(100) + &who.to_string();
        let mut own: Vec<Bytes> = vec![vec![0xff; 1_000_000].into(), Bytes::new()];
        let mut standby: Vec<Bytes> = vec![vec![0xfe; 2_000_000].into(), Bytes::from_static(b"\xff\xfe")];
        for make in [&deep as &dyn Fn(u64) -> String, &wide, &narrow, &binary] {
            own.extend(payloads_of((0..600).map(|_| make(1))));
            standby.extend(payloads_of((0..600).map(|_| make(2))));
            for (own, standby) in [(&own, &standby), (&standby, &own)] {
                let found = compare_bytes(own, standby, SampleSelection::Newest);
                let texts = found.pairs.iter().flat_map(|(a, b)| [a, b]);
                assert!(found.pairs.len() <= PAIRS_MAX && found.pointers.len() <= POINTERS_MAX);
                assert!(texts.clone().all(|text| text.len() <= SHOWN_BYTES_MAX + 3));
                assert!(texts.chain(&found.pointers).all(|text| !text.chars().any(char::is_control)));
                assert!(found.pointers.iter().all(|pointer| pointer.len() <= POINTER_BYTES_MAX + 3));
                assert!(!found.advice.chars().any(char::is_control) && found.advice.len() < 1_000);
            }
        }
    }
}
