//! The warning for a stream whose two subscriptions both deliver but have almost no message in common. Either they carry
//! the same messages in different bytes, or the server sends each message to one connection only and messages are being
//! lost, or they are too far apart to be aligned. The payloads do not always show which, so the text names each remedy.
//! Called by `messages`. Pure.

use twinfeed_model::report::{SubscriptionStats, WriterReport};

/// Time allowed for alignment unless a comparison shows a difference. A slow feed needs this long.
const UNMATCHED_MS_MIN: u64 = 30_000;
/// Aligned subscriptions count as disjoint when this percentage of the last minute's messages is unmatched, and each
/// subscription contributes at least `SHARE_PERCENT_MIN`.
const UNMATCHED_PERCENT_MIN: u64 = 90;
const SHARE_PERCENT_MIN: u64 = 10;
/// Minimum sample size: fewer messages may all be heartbeats, which differ per connection.
const MESSAGES_MIN: u64 = 200;
/// The limits of alignment (docs/guarantee.md).
const TOO_FAR_APART: &str = "If one lags the other by more than 8,192 messages, 8 MiB or twinfeed.dedup.span.ms, they \
     cannot be aligned: use feed URLs with a similar delay";

/// Returns the warning, or `None` if there is no sign of a mismatch.
pub(super) fn warning(owner: &WriterReport, connector: &str, is_lagging: bool) -> Option<String> {
    let stats = &owner.lines;
    let comparison = owner.comparison.as_deref();
    let differs = comparison.map_or(stats.unmatched_ms >= UNMATCHED_MS_MIN, |comparison| comparison.differs);
    let (found, more) = if stats.unmatched_ms > 0 && differs {
        let pointers = comparison.map(|comparison| comparison.pointers.join(", ")).unwrap_or_default();
        // Subscriptions that are far apart have sampled different messages. Excluding those fields would merge distinct ones.
        let (at, more) = if pointers.is_empty() || is_lagging {
            (String::new(), format!(". {TOO_FAR_APART}"))
        } else {
            (format!(" (they differ at {pointers})"), format!(" and add {pointers} to twinfeed.dedup.fields.exclude"))
        };
        let seconds = stats.unmatched_ms / 1_000;
        (format!("could not be aligned for {seconds} s{at}, and only one of them is written"), more)
    } else if are_disjoint(stats) {
        ("have had almost no message in common for the last minute".to_owned(), String::new())
    } else {
        return None;
    };
    Some(format!(
        "messages may be lost: the two subscriptions {found}. If the server gives each message to one connection only, they are \
         being lost: set twinfeed.redundancy=single. If both get the same messages with different fields, set \
         twinfeed.dedup.mode=fields{more}. See: wsctl connector compare {connector}"
    ))
}

fn are_disjoint(&SubscriptionStats { own_alone, standby_alone, of, .. }: &SubscriptionStats) -> bool {
    of >= MESSAGES_MIN
        && (own_alone + standby_alone) * 100 >= of * UNMATCHED_PERCENT_MIN
        && own_alone.min(standby_alone) * 100 >= of * SHARE_PERCENT_MIN
}
