//! Gap bounds (rule 3): a gap lasts from the end of coverage until the subscription that is written next is known to be live.
//!
//! A preamble is not coverage: a connection may send a welcome seconds before its subscription takes effect. The gap is
//! reported as soon as anything is known, ahead of the records that follow it, and extended by further events if the
//! subscription turns out to have gone live later. Times are milliseconds since 1970. Pure.

use twinfeed_dedup::{Frame, Shape, Side, SubscriptionId};

use crate::stream::payload::Payload;

/// A subscription that has delivered this many frames is live.
pub(crate) const STARTUP_FRAMES: u64 = 32;
/// One with fewer frames is assumed live after this time, unless a new kind of message arrives within `STARTUP_MS_MAX`.
const SUBSCRIBE_MS: u64 = 4_000;
const STARTUP_MS_MAX: u64 = 30_000;
/// More frames than this within `SUBSCRIBE_MS`, all of one kind, are data rather than heartbeats.
const CONTROL_FRAMES_MAX: u64 = 5;
/// Maximum relay delay that is considered; a relay that is down for longer is given up.
const RELAY_MS_MAX: u64 = 10_000;
/// Margin added to the second and later extensions of a gap, so that many new kinds of message cause few events.
const EXTENSION_MS: u64 = 1_000;

/// A period in which messages may be missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Gap {
    pub(crate) from_ms: u64,
    pub(crate) to_ms: u64,
    /// Maximum number of messages duplicated around the gap, if the subscriptions overlapped without being aligned.
    pub(crate) duplicates_max: u64,
    /// The subscription that is written after the gap, if known.
    pub(crate) subscription: Option<SubscriptionId>,
}

impl Gap {
    /// Moves the start back by the maximum duration of a preamble.
    pub(crate) fn with_preamble(self) -> Self {
        Self { from_ms: self.from_ms.saturating_sub(SUBSCRIBE_MS), ..self }
    }
}

/// The first frames of a subscription.
#[derive(Debug)]
struct Startup {
    id: SubscriptionId,
    first_ms: u64,
    last_ms: u64,
    /// The index of the latest frame.
    frames: u64,
    kinds: Vec<Shape>,
    /// When the latest new kind of message arrived. Live data is one of the kinds, so it began no later.
    live_ms: u64,
}

/// A gap whose end may still move.
#[derive(Debug)]
struct OpenGap {
    /// The part that has not been reported; empty if it ends where it begins.
    rest: Gap,
    /// A subscription that lacks messages which the former owner's delivered; its frames do not end the gap.
    lacking: Option<SubscriptionId>,
    /// Some subscription has delivered a frame.
    is_answered: bool,
    /// The subscription that is written is past its preamble. If it ends before that, it has covered nothing.
    is_live: bool,
    /// When a second subscription was aligned with the written one by silence. That counts as subscribed from then on.
    aligned_ms: u64,
    /// A second subscription has delivered the same live messages, so the gap cannot grow.
    is_confirmed: bool,
    events: u32,
}

#[derive(Debug, Default)]
pub(crate) struct Coverage {
    /// The latest subscription of each side.
    startups: [Option<Startup>; 2],
    /// When each side's previous subscription received its last frame.
    ended_ms: [u64; 2],
    gap: Option<OpenGap>,
}

impl Coverage {
    /// Opens a gap: coverage ended at `gap.from_ms`, and has not resumed before `gap.to_ms`.
    pub(crate) fn open(&mut self, mut gap: Gap, lacking: Option<SubscriptionId>) {
        let mut events = 0;
        let goes_on = |open: &OpenGap| {
            !open.is_live
                || open.rest.subscription == gap.subscription
                || open.rest.from_ms < open.rest.to_ms
                || open.events == 0
        };
        if let Some(open) = self.gap.take().filter(goes_on) {
            (gap.from_ms, gap.to_ms, events) = (open.rest.from_ms, gap.to_ms.max(open.rest.to_ms), open.events);
        }
        let subscription = gap.subscription.take();
        self.gap = Some(OpenGap {
            rest: gap,
            lacking,
            is_answered: false,
            is_live: false,
            aligned_ms: u64::MAX,
            is_confirmed: false,
            events,
        });
        subscription.into_iter().for_each(|id| self.written(id, gap.to_ms));
    }

    /// Returns the receive time of the last frame that reached the merge by `merged_ms`; relayed frames arrive with a delay.
    pub(crate) fn received_by(&self, merged_ms: u64) -> u64 {
        let last = self.startups.iter().flatten().map(|startup| startup.last_ms).chain(self.ended_ms);
        last.filter(|at_ms| (merged_ms.saturating_sub(RELAY_MS_MAX).max(1)..=merged_ms).contains(at_ms))
            .max()
            .unwrap_or(merged_ms)
    }

    /// Called with every frame that goes to the merge.
    #[inline]
    pub(crate) fn received(&mut self, side: Side, frame: &Frame<Payload>) {
        let startup = &mut self.startups[side as usize];
        let (id, at_ms) = (frame.subscription, frame.payload.received_at_ns / 1_000_000);
        if let Some(ended) = startup.take_if(|known| known.id != id) {
            self.ended_ms[side as usize] = ended.last_ms;
        }
        let startup = startup.get_or_insert_with(|| Startup {
            id,
            first_ms: at_ms,
            last_ms: at_ms,
            frames: 0,
            kinds: Vec::new(),
            live_ms: at_ms,
        });
        (startup.frames, startup.last_ms) = (frame.index, at_ms);
        if frame.index <= STARTUP_FRAMES && at_ms <= startup.first_ms + STARTUP_MS_MAX && frame.payload.has_content() {
            let shape = Shape::of(&frame.payload.bytes);
            if !startup.kinds.contains(&shape) {
                startup.kinds.push(shape);
                startup.live_ms = at_ms;
            }
        }
        if let Some(gap) = self.gap.as_mut().filter(|gap| !gap.is_answered && gap.lacking != Some(id)) {
            (gap.rest.to_ms, gap.is_answered) = (gap.rest.to_ms.max(startup.first_ms), true);
        }
    }

    /// Notes that this subscription is being written. If it has delivered nothing, it is known to be subscribed at `now_ms`.
    #[inline]
    pub(crate) fn written(&mut self, id: SubscriptionId, now_ms: u64) {
        let Some(gap) = self.gap.as_mut().filter(|gap| gap.rest.subscription.is_none() && gap.lacking != Some(id))
        else {
            return;
        };
        (gap.rest.subscription, gap.is_answered) = (Some(id), true);
        if !self.startups.iter().flatten().any(|startup| startup.id == id) {
            gap.rest.to_ms = gap.rest.to_ms.max(now_ms);
        }
    }

    /// Notes that both subscriptions are aligned, `by_messages` or by silence. The stream is about to be redundant, and
    /// a takeover then reports no gap, so the known part of this gap must be reported now.
    pub(crate) fn aligned(&mut self, by_messages: bool, now_ms: u64) {
        if let Some(gap) = &mut self.gap {
            gap.is_confirmed |= by_messages;
            gap.aligned_ms = gap.aligned_ms.min(if by_messages { u64::MAX } else { now_ms });
        }
    }

    /// Returns the part of the gap that has become known since the last call.
    pub(crate) fn take_gap(&mut self, now_ms: u64) -> Option<Gap> {
        let open = self.gap.as_mut()?;
        let startup = self.startups.iter().flatten().find(|startup| Some(startup.id) == open.rest.subscription);
        let mut is_over = open.rest.subscription.is_some();
        if let Some(startup) = startup {
            let is_busy = startup.frames >= STARTUP_FRAMES;
            let is_uniform = startup.frames > CONTROL_FRAMES_MAX && startup.kinds.len() <= 1;
            let subscribed_ms = Some(open.aligned_ms.min(startup.first_ms + SUBSCRIBE_MS))
                .filter(|ms| *ms <= now_ms && !is_busy && !is_uniform);
            if startup.live_ms > open.rest.to_ms {
                open.rest.to_ms = startup.live_ms + if open.events > 1 { EXTENSION_MS } else { 0 };
            }
            open.rest.to_ms = open.rest.to_ms.max(subscribed_ms.unwrap_or(0));
            open.is_live = is_busy || is_uniform || subscribed_ms.is_some();
            is_over = is_busy || open.is_confirmed || now_ms > startup.first_ms + STARTUP_MS_MAX;
        }
        let gap = open.rest;
        let is_news = open.events == 0 || gap.from_ms < gap.to_ms;
        (open.rest.from_ms, open.rest.duplicates_max, open.events) = (gap.to_ms, 0, open.events + u32::from(is_news));
        self.gap.take_if(|_| is_over);
        is_news.then_some(gap)
    }
}
