//! Compares a connector's two subscriptions for the admin API. Pure: based on the owner's latest report.

use twinfeed_cluster::health::ClusterSnapshot;
use twinfeed_model::report::{SubscriptionStats, WriterReport};
use twinfeed_proto::admin::{
    CompareConnectorResponse, ComparedLine, SamplePair, Subscription, compare_connector_response::State,
};

use super::convert;
use crate::admin::{Error, comparable};

/// Time after which unaligned subscriptions count as unmatched. Most feeds align within a second or two.
const MATCHING_MS_MAX: u64 = 30_000;

/// Builds the comparison of a connector's subscriptions.
pub(super) fn compare(snapshot: &ClusterSnapshot, name: &str) -> Result<CompareConnectorResponse, Error> {
    let condition = comparable(snapshot, name)?;
    let nothing = WriterReport::default();
    Ok(response(condition.owner().unwrap_or(&nothing), convert::subscriptions(&condition)))
}

fn response(owner: &WriterReport, subscriptions: Vec<Subscription>) -> CompareConnectorResponse {
    let stats = owner.lines;
    let of_each = [(stats.own_behind_ms, stats.own_alone), (stats.standby_behind_ms, stats.standby_alone)];
    let (state, summary) = classify(owner, &subscriptions);
    let comparison = owner.comparison.as_deref().filter(|_| matches!(state, State::Unmatched | State::Differ));
    CompareConnectorResponse {
        state: state.into(),
        summary,
        unmatched_ms: stats.unmatched_ms,
        skew_ms: stats.skew_ms,
        messages: stats.of,
        pointers: comparison.map(|found| found.pointers.clone()).unwrap_or_default(),
        samples: comparison.map(|found| sample_pairs(&found.pairs)).unwrap_or_default(),
        advice: match (comparison, state) {
            (Some(found), _) => found.advice.clone(),
            (None, State::Unmatched | State::Differ) => {
                "no samples yet: they are collected as messages arrive; try again later".to_owned()
            }
            (None, _) => String::new(),
        },
        lines: subscriptions
            .into_iter()
            .zip(of_each)
            .map(|(subscription, (behind_ms, alone))| ComparedLine {
                subscription: Some(subscription),
                behind_ms,
                alone,
            })
            .collect(),
    }
}

fn sample_pairs(pairs: &[(String, String)]) -> Vec<SamplePair> {
    pairs.iter().cloned().map(|(primary, secondary)| SamplePair { primary, secondary }).collect()
}

fn classify(owner: &WriterReport, subscriptions: &[Subscription]) -> (State, String) {
    let stats = owner.lines;
    let down = subscriptions.iter().find(|subscription| !subscription.connected);
    let of = stats.of;
    let seconds = |ms: u64| ms.div_ceil(1_000);
    let is_aligned = owner.stand_in.as_ref().map_or(owner.aligned, |stand_in| stand_in.aligned);
    match (down, owner.standby.is_some() || owner.stand_in.is_some()) {
        (Some(subscription), _) => {
            return (
                State::Down,
                format!("the {} subscription at {} is not connected", subscription.role, subscription.node),
            );
        }
        _ if subscriptions.len() < 2 => return (State::Down, "no node reports a secondary subscription".to_owned()),
        (None, false) => return (State::Down, "the owner has no relay from the secondary subscription".to_owned()),
        (None, true) => {}
    }
    let behind = |whose: &str, subject: &str, ms: u64| {
        let text = format!("the {whose} subscription has been behind the {subject} for {} s", seconds(ms));
        (State::Behind, text)
    };
    match stats {
        SubscriptionStats { idle: true, .. } => {
            (State::Idle, "both subscriptions are connected, but there are no messages to compare yet".to_owned())
        }
        SubscriptionStats { unmatched_ms, .. } if unmatched_ms >= MATCHING_MS_MAX => (
            State::Unmatched,
            format!(
                "the two subscriptions could not be aligned for {} s: the stream is at risk",
                seconds(unmatched_ms)
            ),
        ),
        SubscriptionStats { unmatched_ms, .. } if unmatched_ms > 0 || !is_aligned => {
            let since = if unmatched_ms > 0 { format!(" ({} s so far)", seconds(unmatched_ms)) } else { String::new() };
            (State::Matching, format!("the two subscriptions are being aligned{since}"))
        }
        SubscriptionStats { own_behind_ms, .. } if own_behind_ms > 0 => behind("primary", "secondary", own_behind_ms),
        SubscriptionStats { standby_behind_ms, .. } if standby_behind_ms > 0 => {
            behind("secondary", "primary", standby_behind_ms)
        }
        SubscriptionStats { own_alone, standby_alone, .. } if own_alone + standby_alone > 0 => (
            State::Differ,
            format!(
                "of {of} messages in the last minute, {own_alone} arrived only on the primary and {standby_alone} \
                 only on the secondary"
            ),
        ),
        SubscriptionStats { of: 0, .. } => {
            (State::Agree, "the two subscriptions are aligned; no messages arrived in the last minute".to_owned())
        }
        _ => (State::Agree, format!("both subscriptions delivered all {of} messages of the last minute")),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use twinfeed_model::report::{Comparison, LocalSecondaryReport};

    use super::*;

    fn line(role: &str, connected: bool) -> Subscription {
        Subscription { role: role.into(), node: format!("n-{role}"), connected, ..Subscription::default() }
    }

    fn shown(stats: SubscriptionStats, change: impl Fn(&mut WriterReport)) -> CompareConnectorResponse {
        let comparison = Comparison {
            differs: true,
            pointers: vec!["/connection".into()],
            pairs: vec![("p".into(), "s".into())],
            advice: "ask the feed".into(),
        };
        let mut owner = WriterReport {
            aligned: stats.unmatched_ms == 0,
            standby: Some(2),
            lines: stats,
            comparison: Some(Arc::new(comparison)),
            ..WriterReport::default()
        };
        change(&mut owner);
        response(&owner, vec![line("primary", true), line("secondary", true)])
    }

    #[test]
    fn the_state_reflects_the_comparison_and_only_differences_have_samples() {
        let nothing = SubscriptionStats::default;
        for (stats, state, has_samples) in [
            (nothing(), State::Agree, false),
            (SubscriptionStats { idle: true, ..nothing() }, State::Idle, false),
            (SubscriptionStats { unmatched_ms: 29_000, ..nothing() }, State::Matching, false),
            (SubscriptionStats { unmatched_ms: 30_000, ..nothing() }, State::Unmatched, true),
            (SubscriptionStats { own_alone: 1, of: 100, ..nothing() }, State::Differ, true),
            (SubscriptionStats { standby_alone: 1, of: 100, ..nothing() }, State::Differ, true),
            (SubscriptionStats { standby_alone: 9, standby_behind_ms: 1, of: 100, ..nothing() }, State::Behind, false),
            (SubscriptionStats { own_behind_ms: 1, ..nothing() }, State::Behind, false),
        ] {
            let shown = shown(stats, |_| {});
            assert_eq!(shown.state(), state, "{stats:?}");
            assert!(!shown.summary.is_empty());
            assert_eq!(!shown.samples.is_empty(), has_samples, "{stats:?}");
            assert_eq!(!shown.pointers.is_empty(), has_samples);
            assert_eq!(!shown.advice.is_empty(), has_samples);
        }
        assert_eq!(shown(nothing(), |owner| owner.aligned = false).state(), State::Matching);
        assert_eq!(shown(nothing(), |owner| owner.standby = None).state(), State::Down);
        let alone = shown(nothing(), |owner| {
            owner.standby = None;
            owner.aligned = false;
            owner.stand_in = Some(LocalSecondaryReport { aligned: true, ..LocalSecondaryReport::default() });
        });
        assert_eq!(alone.state(), State::Agree, "the owner runs both subscriptions");
        let unsampled = shown(SubscriptionStats { unmatched_ms: 40_000, ..nothing() }, |owner| owner.comparison = None);
        assert!(unsampled.advice.contains("try again"), "{unsampled:?}");
    }

    #[test]
    fn a_disconnected_subscription_is_named() {
        let down = response(&WriterReport::default(), vec![line("primary", true), line("secondary", false)]);
        assert_eq!(
            (down.state(), down.summary.as_str()),
            (State::Down, "the secondary subscription at n-secondary is not connected")
        );
        let alone = response(&WriterReport::default(), vec![line("primary", true)]);
        assert_eq!((alone.state(), alone.lines.len()), (State::Down, 1));
    }
}
