//! What the writer's loop may be waiting for: a future that is there or not, a moment that is set or not. What is absent
//! never comes, so each can be an arm of the select.

use std::{
    future::Future,
    pin::Pin,
    time::{Duration, Instant},
};

/// Work in the background, at most one of its kind.
pub(super) type Pending<T> = Option<Pin<Box<dyn Future<Output = T> + Send>>>;

/// Waits for the work and clears it; for ever when there is none.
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

/// Waits for a moment that may change between two turns of a loop. Where it has not, nothing is set anew: to set a timer costs more
/// than most turns.
pub(super) struct Alarm {
    set_to: Option<Instant>,
    timer: Pin<Box<tokio::time::Sleep>>,
}

impl Alarm {
    pub(super) fn new() -> Self {
        Self { set_to: None, timer: Box::pin(tokio::time::sleep(Duration::ZERO)) }
    }

    /// For ever when there is none.
    pub(super) async fn at(&mut self, at: Option<Instant>) {
        let Some(at) = at else { return std::future::pending().await };
        if self.set_to != Some(at) {
            // A timer waits for the next whole millisecond, also for a moment that is over.
            if at <= tokio::time::Instant::now().into_std() {
                return tokio::task::coop::consume_budget().await;
            }
            self.set_to = Some(at);
            self.timer.as_mut().reset(at.into());
        }
        self.timer.as_mut().await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_alarm_follows_its_moment() {
        let (mut alarm, now) = (Alarm::new(), tokio::time::Instant::now().into_std());
        let after = |s| Some(now + Duration::from_secs(s));
        assert!(alarm.at(after(0)).now_or_never().is_some());
        assert!(alarm.at(after(9)).now_or_never().is_none());
        alarm.at(after(5)).await;
        assert!(alarm.at(after(5)).now_or_never().is_some(), "it is over for good");
        assert!(alarm.at(after(9)).now_or_never().is_none());
        assert!(alarm.at(None).now_or_never().is_none());
        alarm.at(after(9)).await;
        assert_eq!(tokio::time::Instant::now().into_std(), now + Duration::from_secs(9));
        tokio::time::advance(Duration::from_micros(300)).await;
        let this_moment = Some(tokio::time::Instant::now().into_std());
        assert!(alarm.at(this_moment).now_or_never().is_some(), "not with the next millisecond");
    }
}
