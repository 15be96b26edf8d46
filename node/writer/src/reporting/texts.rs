//! Event texts for the merge's notices, and helpers to format and compare texts.

use twinfeed_dedup::{Notice, Side, SubscriptionId};

use crate::subscription::exclusive_session::SessionVerdict;

/// Formats Unix milliseconds as RFC 3339.
pub(crate) fn rfc3339(at_ms: u64) -> String {
    let time = i64::try_from(at_ms).ok().and_then(|at_ms| jiff::Timestamp::from_millisecond(at_ms).ok());
    format!("{:.3}", time.unwrap_or(jiff::Timestamp::MAX))
}

/// Formats the bounds of a period, for the text of an event.
pub(crate) fn between(from_ms: u64, to_ms: u64) -> String {
    format!("between {} and {}", rfc3339(from_ms), rfc3339(to_ms))
}

/// Formats a count with its noun, which must have a regular plural.
pub(crate) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Compares two error texts while ignoring numbers: durations and counts differ with every attempt.
pub(crate) fn equal_ignoring_numbers(a: &str, b: &str) -> bool {
    let without =
        |text: &str| text.split(|c: char| c.is_ascii_digit()).filter(|s| !s.is_empty()).collect::<Vec<_>>().join("#");
    without(a) == without(b)
}

/// Returns the event kind and text for an exclusive-session verdict.
pub(crate) fn describe_verdict(verdict: SessionVerdict) -> (&'static str, &'static str) {
    match verdict {
        SessionVerdict::OneAtATime => (
            "line.excluded",
            "the server closes one subscription whenever the other connects, so it probably allows one session per account; the \
             secondary subscription is suspended and retries with backoff. Set twinfeed.redundancy=single, or give it its own account in \
             twinfeed.websocket.secondary.url",
        ),
        SessionVerdict::Both => ("line.admitted", "the server allows both subscriptions again"),
    }
}

/// Returns the subscription that a notice refers to.
pub(crate) fn subscription(notice: &Notice) -> Option<SubscriptionId> {
    match notice {
        Notice::Aligned { subscription, .. }
        | Notice::AlignedByFiat { subscription, .. }
        | Notice::AlignmentLost { subscription }
        | Notice::Behind { subscription, .. }
        | Notice::CaughtUp { subscription, .. }
        | Notice::Unproven { subscription, .. }
        | Notice::FeedsDiffer { subscription, .. }
        | Notice::FeedsAgree { subscription, .. } => Some(*subscription),
        _ => None,
    }
}

/// Returns the event kind and text for a notice. `wall` converts the merge's times to Unix milliseconds.
pub(crate) fn describe(notice: &Notice, wall: impl Fn(u64) -> u64) -> (&'static str, String) {
    match notice {
        Notice::Aligned { subscription, after_frames } => (
            "aligned",
            format!("subscription {:016x} is aligned after {}", subscription.0, counted(*after_frames, "frame")),
        ),
        Notice::AlignedByFiat { subscription, last_before_ms: None, .. } => {
            ("subscription.accepted", format!("subscription {:016x} is the first of this owner", subscription.0))
        }
        Notice::AlignmentLost { subscription } => (
            "alignment.lost",
            format!(
                "subscription {:016x} did not keep up with the other one and has to be aligned again",
                subscription.0
            ),
        ),
        Notice::FeedsDiffer { subscription, unmatched, messages } => (
            "feeds.differ",
            format!(
                "subscription {:016x} lacks {unmatched} of the last {messages} messages: check that both URLs carry the same \
                 stream, without conflation",
                subscription.0
            ),
        ),
        Notice::Behind { subscription, side, since_ms, lacks } => (
            "line.behind",
            format!(
                "subscription {:016x} {} is connected but lacks {} that the other subscription has delivered \
                 since {}",
                subscription.0,
                side_label(*side),
                counted(*lacks, "message"),
                rfc3339(wall(*since_ms))
            ),
        ),
        Notice::CaughtUp { subscription, side, lasted_ms } => (
            "line.caught_up",
            format!(
                "subscription {:016x} {} has caught up with the other subscription after {lasted_ms} ms",
                subscription.0,
                side_label(*side)
            ),
        ),
        Notice::Unproven { subscription, side, from_ms, to_ms } => {
            ("gap", unproven(*subscription, *side, wall(*from_ms), wall(*to_ms)))
        }
        Notice::FeedsAgree { subscription, lasted_ms } => (
            "feeds.agree",
            format!(
                "subscription {:016x} no longer lacks messages that the other subscription delivers, after {lasted_ms} ms",
                subscription.0
            ),
        ),
        // `Notice` is non-exhaustive. The owner turns the remaining variants into gaps, so none of them gets here.
        other => ("merge.notice", format!("unexpected notice from deduplication; report this as a bug: {other:?}")),
    }
}

fn unproven(subscription: SubscriptionId, side: Side, from_ms: u64, to_ms: u64) -> String {
    let when = between(from_ms, to_ms);
    format!(
        "subscription {:016x} {} was incomplete, and no other subscription covered the feed {when}: messages \
         may be missing",
        subscription.0,
        side_label(side)
    )
}

fn side_label(side: Side) -> &'static str {
    match side {
        Side::Own => "(primary)",
        Side::Standby => "(secondary)",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_that_differ_in_figures_only_are_the_same() {
        assert!(equal_ignoring_numbers("no answer within 9999 ms", "no answer within 10001 ms"));
        assert!(!equal_ignoring_numbers("no answer within 9999 ms", "topic t1 is gone"));
        assert!(!equal_ignoring_numbers("2 of 3 failed", "2 of 3 timed out"));
    }
}
