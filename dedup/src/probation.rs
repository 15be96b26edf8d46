//! The state of a subscription that is aligned but not trusted yet to add messages of its own, and of the frames held back from it.

use crate::recurring::Recurring;
use crate::{Frame, Shape};

/// An assumed alignment is given up when one side has delivered this many more messages of a kind than the other.
const IMBALANCE_MAX: i32 = 3;
/// It is also given up when this many unmatched messages come within this time: control messages are slower.
const UNMATCHED_MAX: u32 = 6;
const UNMATCHED_WITHIN_MS: u64 = 2_000;
/// Maximum number of kinds whose balance is tracked.
const KINDS_MAX: usize = 16;

/// The evidence that an alignment is based on.
#[derive(Debug)]
pub(crate) enum Trust {
    /// Matching messages. The subscription is passive only while its preamble may last.
    Matched,
    /// A silence on both connections. The subscription is passive until a message has arrived on both.
    Assumed(UnmatchedBalance),
    /// Matching messages among many unmatched ones on both sides. The subscription is passive for as long as that lasts.
    Differs,
}

impl Trust {
    pub(crate) fn assumed() -> Self {
        Self::Assumed(UnmatchedBalance::default())
    }
}

/// The unmatched messages of two subscriptions since their alignment was assumed.
#[derive(Debug, Default)]
pub(crate) struct UnmatchedBalance {
    /// Per kind: the leader's messages minus the follower's.
    kinds: Vec<(Shape, i32)>,
    /// The start time and message count of the current burst, of the leader's messages and of the follower's.
    bursts: [(u64, u32); 2],
}

/// The subscription at fault when an assumed alignment fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailedRole {
    Leader,
    Follower,
}

impl UnmatchedBalance {
    fn position(&mut self, shape: Shape) -> usize {
        self.kinds.iter().position(|(kind, _)| *kind == shape).unwrap_or_else(|| {
            self.kinds.push((shape, 0));
            self.kinds.len() - 1
        })
    }

    /// Offsets a discarded frame of the follower against one of the leader. A burst, as in a preamble, does not fail the leader.
    pub(crate) fn discarded(&mut self, shape: Shape) {
        if self.kinds.len() < KINDS_MAX {
            let position = self.position(shape);
            self.kinds[position].1 -= i32::from(self.kinds[position].1 >= 0);
        }
    }

    /// Counts a message that only the leader has delivered (`step` 1) or only the follower (`step` -1). The follower
    /// has `held` frames of that kind that are not decided yet.
    pub(crate) fn count(&mut self, shape: Shape, step: i32, held: i32, at_ms: u64) -> Option<FailedRole> {
        let position = self.position(shape);
        self.kinds[position].1 += step;
        let burst = &mut self.bursts[usize::from(step < 0)];
        *burst = if at_ms >= burst.0 + UNMATCHED_WITHIN_MS { (at_ms, 1) } else { (burst.0, burst.1 + 1) };
        let balance = self.kinds[position].1;
        let excess = if step < 0 { -balance } else { balance - held };
        let has_failed = excess >= IMBALANCE_MAX || burst.1 >= UNMATCHED_MAX || self.kinds.len() > KINDS_MAX;
        has_failed.then_some(if step < 0 { FailedRole::Leader } else { FailedRole::Follower })
    }
}

#[derive(Debug)]
pub(crate) struct Probation {
    pub(crate) trust: Trust,
    /// Both subscriptions had delivered the same live message by this time, so the preamble was over; `u64::MAX` until then.
    pub(crate) live_since_ms: u64,
    /// The kinds of the frames that were held back.
    pub(crate) kinds: Recurring,
    pub(crate) aligned_ms: u64,
    /// When the subscription was aligned, or last had a frame discarded.
    pub(crate) differed_ms: u64,
}

impl Probation {
    pub(crate) fn new(trust: Trust, now_ms: u64) -> Self {
        Self { trust, live_since_ms: u64::MAX, kinds: Recurring::default(), aligned_ms: now_ms, differed_ms: now_ms }
    }

    /// Notes that a held frame of this kind, which arrived at this time, has been discarded.
    pub(crate) fn discarded(&mut self, shape: Shape, at_ms: u64) {
        self.differed_ms = at_ms;
        if let Trust::Assumed(balance) = &mut self.trust {
            balance.discarded(shape);
        }
    }
}

/// A frame that matched no entry, and waits for the other subscription to deliver it.
#[derive(Debug)]
pub(crate) struct HeldFrame<P> {
    pub(crate) frame: Frame<P>,
    pub(crate) at_ms: u64,
    pub(crate) shape: Shape,
    /// It equals an earlier message.
    pub(crate) is_known: bool,
    /// The earlier message is not a recurring payload, so this may be a replay or a stuck connection.
    pub(crate) is_repeat: bool,
    /// Both subscriptions have delivered a later message, so writing it would go backwards.
    pub(crate) is_passed: bool,
    /// The next index of the other subscription when it was held back.
    pub(crate) other_index: u64,
}
