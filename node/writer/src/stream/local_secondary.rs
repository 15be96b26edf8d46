//! The local secondary: the owner's second connection, which replaces the standby's subscription while there is no
//! standby (docs/adr/0021).
//!
//! This module decides when it opens, reconnects and closes; `owner::stand_in` connects it to the merge.

use twinfeed_dedup::SubscriptionId;

use super::WriterStream;
use crate::{
    frame::{EndKind, FeedEvent},
    io::{ConnectionSnapshot, Now, Output},
    stream::phase::StreamPhase,
    subscription::inbox::InboxProgress,
    subscription::numbering::FrameNumbering,
    subscription::reconnect::{ReconnectPolicy, SubscriptionLag},
};

/// Time without a standby before the local secondary opens. A new owner's standby usually connects sooner. A lost
/// standby is remembered for longer: see `STANDBY_SILENT_MAX_MS`.
const NO_STANDBY_MS_MIN: u64 = 3_000;

#[derive(Debug, Default)]
pub(super) struct LocalSecondary {
    /// Since when the owner has had no standby.
    alone_since_ms: Option<u64>,
    line: Option<SecondaryConnection>,
    /// The pending output for its connection.
    order: Option<Output>,
}

#[derive(Debug, Default)]
struct SecondaryConnection {
    numbering: FrameNumbering,
    inbox: InboxProgress,
    renewal: ReconnectPolicy,
    /// The connection was opened with earlier settings.
    is_outdated: bool,
}

impl LocalSecondary {
    /// Returns its live subscription.
    pub(super) fn subscription(&self) -> Option<SubscriptionId> {
        self.line.as_ref().and_then(|line| line.numbering.live())
    }

    /// Marks the connection as outdated. It carries the stream while the primary reconnects, and reconnects afterwards.
    pub(super) fn configure(&mut self) {
        if let Some(line) = &mut self.line {
            line.is_outdated = true;
        }
    }
}

impl WriterStream {
    pub(crate) fn handle_local_secondary_event(&mut self, event: FeedEvent, now: Now) {
        let (StreamPhase::Owner(owner), Some(line)) = (&mut self.phase, &mut self.stand_in.line) else { return };
        line.inbox.consumed();
        self.account.local_secondary_event(&event, now);
        match event {
            FeedEvent::Opened { subscription, .. } => {
                line.renewal.opened(now.ms());
                owner.local_secondary_subscription(Some(line.numbering.opened(subscription)), now.ms());
            }
            FeedEvent::Closed { .. } => {
                line.numbering.closed();
                owner.local_secondary_subscription(None, now.ms());
            }
            FeedEvent::Frames { subscription, frames } => {
                let (numbering, identity) = (&mut line.numbering, &self.settings.identity);
                let frames = frames.into_iter().filter_map(|frame| numbering.number(subscription, frame, identity));
                owner.local_secondary_frames(frames, now.ms());
            }
            FeedEvent::ConnectFailed { .. } | FeedEvent::GaveUp { .. } => {}
        }
    }

    /// Opens, reconnects or closes the local secondary on each tick. `snapshot`: the snapshot of its connection.
    pub(super) fn tick_local_secondary(&mut self, snapshot: Option<&ConnectionSnapshot>, now: Now) {
        let StreamPhase::Owner(owner) = &mut self.phase else {
            self.stand_in.alone_since_ms = None;
            return;
        };
        let Some(line) = &mut self.stand_in.line else {
            let is_let_in = owner.suspend_ms == 0;
            let is_alone = self.settings.feeds > 1 && !self.is_leaving && !owner.has_standby() && is_let_in;
            let since_ms = is_alone.then(|| self.stand_in.alone_since_ms.unwrap_or(now.ms()));
            self.stand_in.alone_since_ms = since_ms;
            if since_ms.is_some_and(|since_ms| now.ms().saturating_sub(since_ms) >= NO_STANDBY_MS_MIN) {
                owner.begin_local_secondary();
                self.account.local_secondary_opened(now);
                self.stand_in.line = Some(SecondaryConnection::default());
                self.stand_in.order = Some(Output::ConnectStandIn(self.settings.stream));
            }
            return;
        };
        if owner.suspend_ms > 0 && line.numbering.live().is_none() {
            // The server allows only one connection, or is being tested for that: do not reconnect for now.
            return owner.end_local_secondary();
        }
        let Some(snapshot) = snapshot else { return };
        owner.local_secondary_caught_up(line.inbox.tick(snapshot.waiting, now.ms()));
        self.account.local_secondary_status(&snapshot.subscription);
        let report = self.account.report();
        let compared = match report.lines.standby_behind_ms {
            0 if report.local_secondary_covers() => SubscriptionLag::KeepsUp,
            0 => SubscriptionLag::Unknown,
            for_ms => SubscriptionLag::Behind { for_ms },
        };
        // The primary reconnects for age in the owner's time slots, and the local secondary in the standby's.
        let why = if line.renewal.is_due(compared, self.settings.behind_ms_max, now.ms()) {
            "it is behind the other subscription (twinfeed.websocket.behind.timeout.ms)"
        } else if line.renewal.is_old(compared, self.settings.age_ms_max, false, now) {
            "it is older than twinfeed.websocket.age.max.ms, and the other subscription carries the stream"
        } else if line.is_outdated && compared == SubscriptionLag::KeepsUp {
            "the other subscription has applied a new configuration, and carries the stream"
        } else {
            return;
        };
        let (kind, reason) = (EndKind::Restart, why.to_owned());
        self.account.local_secondary_event(&FeedEvent::Closed { subscription: 0, kind, reason }, now);
        *line = SecondaryConnection { renewal: std::mem::take(&mut line.renewal), ..SecondaryConnection::default() };
        owner.local_secondary_subscription(None, now.ms());
        self.stand_in.order = Some(Output::ConnectStandIn(self.settings.stream));
    }

    /// Takes the pending output for the local secondary's connection. Called after every input for the stream.
    pub(crate) fn take_local_secondary_output(&mut self, now: Now) -> Option<Output> {
        let stands_in = matches!(&self.phase, StreamPhase::Owner(owner) if owner.has_local_secondary());
        if !stands_in && self.stand_in.line.is_some() {
            let goes_on = matches!(self.phase, StreamPhase::Owner(_)) && !self.is_leaving;
            self.stand_in = LocalSecondary::default();
            self.account.local_secondary_closed(goes_on, now);
            return Some(Output::DisconnectStandIn(self.settings.stream));
        }
        self.stand_in.order.take()
    }
}
