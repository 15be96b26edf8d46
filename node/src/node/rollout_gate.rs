//! The check that `/rolloutz` adds to those of `/readyz`: since this start, the cluster could lose another node again.
//! It passes once and for good, so that a later fault of a feed does not make every node unready.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use twinfeed_cluster::health::{is_full_member, unsettled_connectors};

use crate::{
    admin::Admin,
    api::http::{Checks, ROLLOUT_CHECK},
};

const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Adds the check, and returns the job that ends when it passes. Only the wait for connectors is limited: a dead feed
/// must not block an upgrade, but a missing voter must.
pub(super) fn open(admin: Admin, ready: &Checks, connectors_limit: Duration) -> impl Future<Output = ()> + use<> {
    let check = ready.add(ROLLOUT_CHECK);
    async move {
        let mut member_since = None;
        loop {
            match admin.confirmed_snapshot().await.ok().filter(is_full_member) {
                None => check.fail("this node is not yet a voter that has caught up and reports to the leader"),
                Some(snapshot) => {
                    let waiting = unsettled_connectors(&snapshot);
                    let Some(first) = waiting.first() else { break };
                    if member_since.get_or_insert_with(Instant::now).elapsed() >= connectors_limit {
                        tracing::warn!(connectors = waiting.len(), first, "node.rollout_wait_ended");
                        break;
                    }
                    // Probes need no authentication, so they name no connector.
                    check.fail(format!("connectors that are starting or at risk: {}", waiting.len()));
                }
            }
            sleep(CHECK_EVERY).await;
        }
        check.pass();
    }
}
