//! Optional futures and timers for the writer's loop. An absent one never completes, so each can be a `select!` arm.

use std::{
    future::Future,
    pin::Pin,
    time::{Duration, Instant},
};

use tokio_stream::StreamMap;
use twinfeed_model::ids::StreamId;

/// Work in the background, at most one of its kind.
pub(super) type Pending<T> = Option<Pin<Box<dyn Future<Output = T> + Send>>>;

/// Waits for the work and clears it. Never completes if there is none.
pub(super) async fn poll<T>(pending: &mut Pending<T>) -> T {
    match pending {
        Some(future) => {
            let output = future.await;
            *pending = None;
            output
        }
        None => std::future::pending().await,
    }
}

/// A timer whose deadline may change between loop iterations. It is reset only when the deadline changes, because a
/// reset costs more than most iterations.
pub(super) struct Alarm {
    set_to: Option<Instant>,
    timer: Pin<Box<tokio::time::Sleep>>,
}

impl Alarm {
    pub(super) fn new() -> Self {
        Self { set_to: None, timer: Box::pin(tokio::time::sleep(Duration::ZERO)) }
    }

    /// Waits until `at`. Never completes for `None`.
    pub(super) async fn at(&mut self, at: Option<Instant>) {
        let Some(at) = at else { return std::future::pending().await };
        if self.set_to != Some(at) {
            // A tokio timer waits for the next whole millisecond, even if the deadline has passed.
            if at <= tokio::time::Instant::now().into_std() {
                return tokio::task::coop::consume_budget().await;
            }
            self.set_to = Some(at);
            self.timer.as_mut().reset(at.into());
        }
        self.timer.as_mut().await;
    }
}

/// Removes and returns all entries of a map, which has no such method of its own.
pub(super) fn take_all<S>(map: &mut StreamMap<StreamId, S>) -> Vec<(StreamId, S)> {
    let ids: Vec<StreamId> = map.keys().copied().collect();
    ids.into_iter().filter_map(|id| Some((id, map.remove(&id)?))).collect()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_alarm_follows_its_deadline() {
        let mut alarm = Alarm::new();
        let now = tokio::time::Instant::now().into_std();
        let after = |s| Some(now + Duration::from_secs(s));
        assert!(alarm.at(after(0)).now_or_never().is_some());
        assert!(alarm.at(after(9)).now_or_never().is_none());
        alarm.at(after(5)).await;
        assert!(alarm.at(after(5)).now_or_never().is_some(), "a passed deadline stays ready");
        assert!(alarm.at(after(9)).now_or_never().is_none());
        assert!(alarm.at(None).now_or_never().is_none());
        alarm.at(after(9)).await;
        assert_eq!(tokio::time::Instant::now().into_std(), now + Duration::from_secs(9));
        tokio::time::advance(Duration::from_micros(300)).await;
        let this_moment = Some(tokio::time::Instant::now().into_std());
        assert!(alarm.at(this_moment).now_or_never().is_some(), "must not wait for the next millisecond");
    }
}
