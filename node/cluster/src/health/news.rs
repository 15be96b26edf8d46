//! Tells a change of a stream's state, which is passed on at once, from a change of its counters, which can wait. Pure.

use twinfeed_model::report::{SubscriptionReport, WriterReport};

/// A shorter wait is normal: for the next commit, or for the slower subscription.
const LASTING_MS_MIN: u64 = 500;
const REACHED_MS_MIN: u64 = 100;

/// Returns whether two reports of a stream differ in anything that a decision depends on.
pub fn differ_in_state(first: &WriterReport, second: &WriterReport) -> bool {
    decisive(first) != decisive(second)
}

/// Returns the fields that decisions depend on, whose changes are sent at once: states, and waits long enough to
/// matter. Counters change with every message, and short waits with every commit.
fn decisive(report: &WriterReport) -> impl PartialEq + '_ {
    let WriterReport {
        role,
        epoch,
        revision,
        subscription,
        delivering,
        standby,
        aligned,
        redundant,
        covered,
        lines,
        comparison: _,
        stand_in,
        stalled_ms,
        kafka_reached_ms,
        kafka_connected,
        needs_epoch,
        failed,
        trouble,
        frames_received: _,
        frames_deduplicated: _,
        discarded: _,
        records_committed: _,
        records_per_second: _,
        unacked_records,
        retained_frames,
        spilled_bytes,
        latency_p50_ms: _,
        latency_p99_ms: _,
        tally,
    } = report;
    // Sent at 0.5 s, 1 s, 2 s, 4 s and so on; otherwise a long wait would be a change in every report.
    let lasting = |ms: u64| (ms / LASTING_MS_MIN).checked_ilog2();
    let reached = (kafka_reached_ms / REACHED_MS_MIN).checked_ilog2();
    // Pending records matter only once the subscription is disconnected.
    let holds = !subscription.connected && unacked_records + retained_frames > 0;
    let history = tally.history();
    let fill = history.fill.as_ref().map(|fill| fill.is_stuck);
    (
        (role, epoch, revision, standby, needs_epoch, failed, trouble),
        (connection(subscription), holds, *spilled_bytes > 0),
        stand_in.as_ref().map(|stand_in| (connection(&stand_in.subscription), stand_in.aligned, stand_in.covers)),
        (delivering, aligned, redundant, covered, kafka_connected, lasting(*stalled_ms), reached),
        (lines.idle, lasting(lines.own_behind_ms), lasting(lines.standby_behind_ms)),
        (
            (history.open_gaps, history.delisted_gaps),
            history.interrupted_since_ms.is_some(),
            fill,
            history.checkpoint_problem.is_some(),
            history.too_few_replicas,
        ),
        (history.is_without_messages, tally.feed.awaits_data, tally.feed.unusual_silence),
        (
            history.books.missing > 0,
            history.books.overdue > 0,
            history.books.problem.is_some(),
            history.pause.is_some(),
        ),
    )
}

fn connection(subscription: &SubscriptionReport) -> impl PartialEq + '_ {
    let SubscriptionReport {
        connected,
        connected_since_ms,
        reconnects,
        last_error,
        url,
        last_message_ms: _,
        keep_alives: _,
        gave_up,
    } = subscription;
    (connected, connected_since_ms, reconnects, last_error, url, gave_up)
}
