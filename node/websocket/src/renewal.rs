//! When a subscription replaces a connection whose end the server has announced. Both subscriptions usually get the
//! announcement together, so the standby goes first and the owner waits for it.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::timeout};
use twinfeed_model::report::{Role, WriterReport};

/// The longest wait for the standby's new connection. The server may have announced the end of the owner's only.
const STANDBY_WAIT_MAX: Duration = Duration::from_secs(6);
/// The longest further wait for a redundant stream.
const REDUNDANT_WAIT_MAX: Duration = Duration::from_secs(7);
/// How long both connections are read. The messages that both deliver let the merge align the new one.
pub(super) const OVERLAP: Duration = Duration::from_secs(1);
/// The overlap ends early when the new connection has received this much.
pub(super) const OVERLAP_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A connection is not renewed before it has this age.
pub(super) const AGE_MIN: Duration = Duration::from_secs(2);
/// The delay after a failed attempt, while the old connection is still open.
pub(super) const RETRY: Duration = Duration::from_secs(2);

/// Waits until the standby has a new subscription that can carry the stream. A standby, or an owner without one, does not wait.
pub(super) async fn wait_for_turn(report: Option<watch::Receiver<Arc<WriterReport>>>) {
    let has_other = |it: &WriterReport| it.role == Role::Owner && (it.standby.is_some() || it.stand_in.is_some());
    let Some(mut report) = report.filter(|report| has_other(&report.borrow())) else { return };
    let announced = report.borrow().tally.standby_subscription();
    let is_renewed = |report: &Arc<WriterReport>| report.tally.standby_subscription() != announced;
    let _ = timeout(STANDBY_WAIT_MAX, report.wait_for(is_renewed)).await;
    let is_covered = |report: &Arc<WriterReport>| report.covered || report.local_secondary_covers();
    // Without redundancy, the overlap still protects the stream.
    let _ = timeout(REDUNDANT_WAIT_MAX, report.wait_for(is_covered)).await;
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};
    use twinfeed_dedup::SubscriptionId;

    use super::*;

    fn owner(standby_subscription: u64, covered: bool) -> Arc<WriterReport> {
        let mut report = WriterReport { role: Role::Owner, standby: Some(2), covered, ..WriterReport::default() };
        report.tally.set_standby_subscription(Some(SubscriptionId(standby_subscription)));
        Arc::new(report)
    }

    #[tokio::test(start_paused = true)]
    async fn the_owner_waits_for_a_slow_standby_and_for_its_new_subscription_to_cover_the_stream() {
        let (reports, report) = watch::channel(owner(1, true));
        let start = Instant::now();
        let standby = async {
            sleep(Duration::from_secs(4)).await;
            reports.send_replace(owner(2, false));
            sleep(Duration::from_secs(3)).await;
            reports.send_replace(owner(2, true));
        };
        let turn = async {
            wait_for_turn(Some(report)).await;
            start.elapsed()
        };
        assert_eq!(tokio::join!(turn, standby).0, Duration::from_secs(7));
    }

    #[tokio::test(start_paused = true)]
    async fn the_owner_renews_alone_if_the_standby_keeps_its_subscription() {
        let (_reports, report) = watch::channel(owner(1, true));
        let start = Instant::now();
        wait_for_turn(Some(report)).await;
        assert_eq!(start.elapsed(), STANDBY_WAIT_MAX);
    }
}
