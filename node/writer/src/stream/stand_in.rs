//! The local secondary: the owner's second connection, which replaces the standby's subscription while there is no
//! standby (docs/adr/0021).
//!
//! This module decides when it opens, reconnects and closes; `owner::stand_in` connects it to the merge.

use twinfeed_dedup::SubscriptionId;

use super::Stream;
use crate::{
    frame::{EndKind, FeedEvent},
    inbox::Inbox,
    numbering::Numbering,
    phase::Phase,
    port::{LineSight, Now, Output},
    renewal::{Compared, Renewal},
};

/// Time without a standby before the local secondary opens. A new owner's standby usually connects sooner. A lost
/// standby is remembered for longer: see `STANDBY_SILENT_MAX_MS`.
const ALONE_MS_MIN: u64 = 3_000;

#[derive(Debug, Default)]
pub(super) struct StandIn {
    /// Since when the owner has had no standby.
    alone_since_ms: Option<u64>,
    line: Option<Line>,
    /// The pending output for its connection.
    order: Option<Output>,
}

#[derive(Debug, Default)]
struct Line {
    numbering: Numbering,
    inbox: Inbox,
    renewal: Renewal,
    /// The connection was opened with earlier settings.
    is_outdated: bool,
}

impl StandIn {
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

impl Stream {
    pub(crate) fn stand_in_fed(&mut self, event: FeedEvent, now: Now) {
        let (Phase::Owning(owner), Some(line)) = (&mut self.phase, &mut self.stand_in.line) else { return };
        line.inbox.given();
        self.account.stand_in_fed(&event, now);
        match event {
            FeedEvent::Opened { subscription, .. } => {
                line.renewal.opened(now.ms());
                owner.stand_in_subscription(Some(line.numbering.opened(subscription)), now.ms());
            }
            FeedEvent::Closed { .. } => {
                line.numbering.closed();
                owner.stand_in_subscription(None, now.ms());
            }
            FeedEvent::Frames { subscription, frames } => {
                let (numbering, identity) = (&mut line.numbering, &self.settings.identity);
                let frames = frames.into_iter().filter_map(|frame| numbering.number(subscription, frame, identity));
                owner.stand_in_frames(frames, now.ms());
            }
            FeedEvent::ConnectFailed { .. } | FeedEvent::GaveUp { .. } => {}
        }
    }

    /// Opens, reconnects or closes the local secondary on each tick. `sight`: the snapshot of its connection.
    pub(super) fn look_at_stand_in(&mut self, sight: Option<&LineSight>, now: Now) {
        let Phase::Owning(owner) = &mut self.phase else {
            self.stand_in.alone_since_ms = None;
            return;
        };
        let Some(line) = &mut self.stand_in.line else {
            let is_let_in = owner.away_ms == 0;
            let is_alone = self.settings.feeds > 1 && !self.is_leaving && !owner.has_standby() && is_let_in;
            let since_ms = is_alone.then(|| self.stand_in.alone_since_ms.unwrap_or(now.ms()));
            self.stand_in.alone_since_ms = since_ms;
            if since_ms.is_some_and(|since_ms| now.ms().saturating_sub(since_ms) >= ALONE_MS_MIN) {
                owner.begin_stand_in();
                self.account.stand_in_begins(now);
                self.stand_in.line = Some(Line::default());
                self.stand_in.order = Some(Output::ConnectStandIn(self.settings.stream));
            }
            return;
        };
        if owner.away_ms > 0 && line.numbering.live().is_none() {
            // The server allows only one connection, or is being tested for that: do not reconnect for now.
            return owner.end_stand_in();
        }
        let Some(sight) = sight else { return };
        owner.stand_in_caught_up(line.inbox.look(sight.waiting, now.ms()));
        self.account.stand_in_seen(&sight.subscription);
        let report = self.account.report();
        let compared = match report.lines.standby_behind_ms {
            0 if report.stand_in_covers() => Compared::KeepsUp,
            0 => Compared::Unknown,
            for_ms => Compared::Behind { for_ms },
        };
        // The primary reconnects for age in the owner's time slots, and the local secondary in the standby's.
        let why = if line.renewal.is_due(compared, self.settings.behind_ms_max, now.ms()) {
            "it is behind the other subscription (twinfeed.websocket.behind.timeout.ms)"
        } else if line.renewal.is_old(compared, self.settings.age_ms_max, false, now) {
            "it is older than twinfeed.websocket.age.max.ms, and the other subscription carries the stream"
        } else if line.is_outdated && compared == Compared::KeepsUp {
            "the other subscription has applied a new configuration, and carries the stream"
        } else {
            return;
        };
        let (kind, reason) = (EndKind::Restart, why.to_owned());
        self.account.stand_in_fed(&FeedEvent::Closed { subscription: 0, kind, reason }, now);
        *line = Line { renewal: std::mem::take(&mut line.renewal), ..Line::default() };
        owner.stand_in_subscription(None, now.ms());
        self.stand_in.order = Some(Output::ConnectStandIn(self.settings.stream));
    }

    /// Takes the pending output for the local secondary's connection. Called after every input for the stream.
    pub(crate) fn order_stand_in(&mut self, now: Now) -> Option<Output> {
        let stands_in = matches!(&self.phase, Phase::Owning(owner) if owner.has_stand_in());
        if !stands_in && self.stand_in.line.is_some() {
            let goes_on = matches!(self.phase, Phase::Owning(_)) && !self.is_leaving;
            self.stand_in = StandIn::default();
            self.account.stand_in_ends(goes_on, now);
            return Some(Output::DisconnectStandIn(self.settings.stream));
        }
        self.stand_in.order.take()
    }
}
