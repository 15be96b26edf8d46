//! The hold-back queue of an owner: what its standby has said after a message whose content is not here yet.
//!
//! A standby sends fingerprints where its line is aligned (docs/adr/0016): the own line has brought the message mostly, or is about to.
//! What it does not bring is asked for. Until then all that follows waits, as order is part of what a standby says. Pure.

use std::collections::VecDeque;

use twinfeed_dedup::{Fingerprint, Frame, Merge, SubscriptionId};

use crate::payload::Payload;

/// The own line may be later than the standby's by so much before the content is asked for: then the standby's is the quicker one, or
/// the only one. Where nothing else happens it is noticed with the next look.
const PATIENCE_MS: u64 = 25;
/// Frames that are asked for at once.
const WANTED_MAX: usize = 256;
/// Contents that may wait, as frames weigh. They are merged all at once, so they must be fewer than the window holds by default: the own
/// line would lose its place.
const CONTENT_BYTES_MAX: usize = 32 * 1024 * 1024;

/// What waits its turn.
#[derive(Debug)]
pub(crate) enum Said {
    Frame(Frame<Payload>),
    Subscription(Option<SubscriptionId>),
    AllSent { asked_at_ms: u64 },
}

impl Said {
    fn content_bytes(&self) -> usize {
        match self {
            Self::Frame(frame) if frame.payload.is_here() => frame.bytes,
            _ => 0,
        }
    }
}

/// Frames whose content the standby is to send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) subscription: SubscriptionId,
    pub(crate) first_index: u64,
    pub(crate) frames: u64,
}

#[derive(Debug, Default)]
pub(crate) struct HoldBack {
    /// With the moment at which it was heard.
    waiting: VecDeque<(u64, Said)>,
    content_bytes: usize,
    /// The subscription that was heard last, and its next index, while anything waits.
    next: Option<(SubscriptionId, u64)>,
    /// Of this subscription everything before the index has been asked for.
    asked: Option<(SubscriptionId, u64)>,
}

impl HoldBack {
    /// Whether the merge can take it in now.
    pub(crate) fn is_complete(said: &Said, merge: &mut Merge<Payload>) -> bool {
        match said {
            Said::Frame(frame) => frame.payload.is_here() || merge.is_copy(frame.subscription, frame.fingerprint),
            Said::Subscription(_) | Said::AllSent { .. } => true,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Fingerprints do not count: a standby sends them only until it is asked for a content, and would send them again.
    pub(crate) fn is_full(&self) -> bool {
        self.content_bytes > CONTENT_BYTES_MAX
    }

    /// For how long, how much, and its bytes.
    pub(crate) fn waiting(&self, now_ms: u64) -> (u64, usize, usize) {
        let ms = self.waiting.front().map_or(0, |(since_ms, _)| now_ms.saturating_sub(*since_ms));
        let bytes = |(_, said): &(u64, Said)| if let Said::Frame(frame) = said { frame.bytes } else { 0 };
        (ms, self.waiting.len(), self.waiting.iter().map(bytes).sum())
    }

    pub(crate) fn push(&mut self, said: Said, merge: &Merge<Payload>, now_ms: u64) {
        self.next = match &said {
            Said::Frame(frame) => Some((frame.subscription, frame.index + 1)),
            Said::Subscription(Some(id)) => Some((*id, merge.next_index(*id).unwrap_or(1))),
            Said::Subscription(None) | Said::AllSent { .. } => self.next,
        };
        self.content_bytes += said.content_bytes();
        self.waiting.push_back((now_ms, said));
    }

    /// The next in order, if it has all that the merge needs.
    pub(crate) fn pop(&mut self, merge: &mut Merge<Payload>) -> Option<Said> {
        let (_, said) = self.waiting.pop_front_if(|(_, said)| Self::is_complete(said, merge))?;
        self.content_bytes -= said.content_bytes();
        if self.waiting.is_empty() {
            *self = Self::default();
        }
        Some(said)
    }

    /// The next index of a subscription of which something waits.
    pub(crate) fn next_index(&self, subscription: SubscriptionId) -> Option<u64> {
        self.next.filter(|(id, _)| *id == subscription).map(|(_, next)| next)
    }

    /// The content of a frame that waits for it has come.
    pub(crate) fn fill(&mut self, frame: Frame<Payload>) {
        let place = self.waiting.iter_mut().find_map(|(_, said)| match said {
            Said::Frame(waits) if (waits.subscription, waits.index) == (frame.subscription, frame.index) => Some(waits),
            _ => None,
        });
        // The own line has brought it meanwhile.
        let Some(place) = place.filter(|place| !place.payload.is_here()) else { return };
        self.content_bytes += frame.bytes;
        *place = frame;
    }

    /// The standby has let go of a frame whose content was asked for: mostly since the own line has brought it meanwhile, and it is in the
    /// topic. What was asked for behind it is asked for again.
    pub(crate) fn can_do_without(&mut self, place: (SubscriptionId, u64), merge: &mut Merge<Payload>) -> bool {
        let is_it = |said: &Said| matches!(said, Said::Frame(frame) if (frame.subscription, frame.index) == place);
        let waits = self.waiting.iter().find(|(_, said)| is_it(said));
        self.asked.take_if(|(id, _)| *id == place.0);
        waits.is_none_or(|(_, said)| Self::is_complete(said, merge))
    }

    /// What has to be asked for now, once. `is_expected`: the own line may still bring it. `is_here`: it has, and waits for its turn.
    pub(crate) fn wants(
        &mut self,
        is_expected: bool,
        is_here: impl Fn(Fingerprint) -> bool,
        now_ms: u64,
    ) -> Option<Wanted> {
        let (since_ms, Said::Frame(first)) = self.waiting.front()? else { return None };
        let (subscription, first_index) = (first.subscription, first.index);
        let is_asked = self.asked.is_some_and(|(id, before)| id == subscription && first_index < before);
        let is_early = is_expected && now_ms.saturating_sub(*since_ms) < PATIENCE_MS;
        if is_asked || is_early || is_here(first.fingerprint) {
            return None;
        }
        let is_missing = |said: &Said| match said {
            Said::Frame(frame) => {
                frame.subscription == subscription && !frame.payload.is_here() && !is_here(frame.fingerprint)
            }
            Said::Subscription(_) | Said::AllSent { .. } => false,
        };
        let frames = self.waiting.iter().take(WANTED_MAX).take_while(|(_, said)| is_missing(said)).count() as u64;
        self.asked = Some((subscription, first_index + frames));
        Some(Wanted { subscription, first_index, frames })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use twinfeed_dedup::{Identity, Options, Side};

    use super::*;
    use crate::{
        frame::{self, FrameKind},
        payload::{numbered, unsent},
    };

    const OWN: SubscriptionId = SubscriptionId(1);
    const STANDBY: SubscriptionId = SubscriptionId(2);

    fn whole(subscription: SubscriptionId, index: u64, text: &'static str) -> Frame<Payload> {
        let payload = Bytes::from_static(text.as_bytes());
        let frame = frame::Frame { kind: FrameKind::Text, payload, received_at_ns: 1 };
        numbered(&Identity::Content, (subscription, index), frame)
    }

    fn digest(index: u64, text: &'static str) -> Said {
        Said::Frame(unsent(STANDBY, index, whole(STANDBY, index, text).fingerprint, 1))
    }

    /// Both lines have delivered one message, and both count.
    fn merge() -> Merge<Payload> {
        let mut merge = Merge::new(Options::default(), 1);
        merge.standby_joined();
        merge.own_subscription(Some(OWN), 0);
        merge.standby_subscription(Some(STANDBY), 0);
        let texts =
            ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n", "o", "p", "q", "r", "s", "t"];
        for (index, text) in (1..).zip(texts.iter().cycle().take(200)) {
            let text: &'static str = Box::leak(format!("{text}{index}").into_boxed_str());
            merge.frame(whole(OWN, index, text), index * 20);
            merge.frame(whole(STANDBY, index, text), index * 20);
        }
        merge.idle_cut(10_000);
        assert!(merge.expects_own() && merge.next_index(STANDBY) == Some(201));
        merge
    }

    fn indices(held: &mut HoldBack, merge: &mut Merge<Payload>) -> Vec<u64> {
        let mut taken = Vec::new();
        while let Some(Said::Frame(frame)) = held.pop(merge) {
            taken.push(frame.index);
            merge.frame(frame, 10_000);
        }
        taken
    }

    #[test]
    fn what_the_own_line_brings_needs_no_content_and_what_follows_waits_for_it() {
        let (mut merge, mut held) = (merge(), HoldBack::default());
        for (index, text) in [(201, "x"), (202, "y"), (203, "z")] {
            held.push(digest(index, text), &merge, 10_000);
        }
        assert_eq!(held.next_index(STANDBY), Some(204));
        let ready = merge.ready_records();
        merge.frame(whole(OWN, 201, "y"), 10_001);
        assert_eq!(indices(&mut held, &mut merge), [0; 0], "the second is known, the first is not");
        merge.frame(whole(OWN, 202, "x"), 10_002);
        assert_eq!(indices(&mut held, &mut merge), [201, 202]);
        assert_eq!((merge.ready_records(), held.next_index(STANDBY)), (ready + 2, Some(204)));
    }

    #[test]
    fn what_it_does_not_bring_is_asked_for_once() {
        let (mut merge, mut held) = (merge(), HoldBack::default());
        held.push(digest(201, "x"), &merge, 10_000);
        held.push(digest(202, "y"), &merge, 10_010);
        assert_eq!(held.wants(true, |_| false, 10_000 + PATIENCE_MS - 1), None, "it may only be late");
        let wanted = Wanted { subscription: STANDBY, first_index: 201, frames: 2 };
        assert_eq!(held.wants(true, |_| false, 10_000 + PATIENCE_MS), Some(wanted));
        assert_eq!(held.wants(false, |_| false, 10_100), None, "the answer is under way");
        held.push(digest(203, "z"), &merge, 10_100);
        held.fill(whole(STANDBY, 201, "x"));
        held.fill(whole(STANDBY, 202, "y"));
        held.fill(whole(STANDBY, 7, "long ago"));
        assert_eq!(indices(&mut held, &mut merge), [201, 202]);
        let wanted = Wanted { subscription: STANDBY, first_index: 203, frames: 1 };
        assert_eq!(held.wants(false, |_| false, 10_100), Some(wanted), "nobody else will bring it");
        assert!(merge.alone(Side::Standby).count() <= 3);
    }

    /// Where both nodes are busy the own line brings it, it is written and let go, and only then the question is answered.
    #[test]
    fn what_the_standby_has_let_go_of_matters_only_while_it_is_missing() {
        let (mut merge, mut held) = (merge(), HoldBack::default());
        held.push(digest(201, "x"), &merge, 10_000);
        held.push(digest(202, "y"), &merge, 10_000);
        assert!(held.wants(false, |_| false, 10_000).is_some_and(|wanted| wanted.frames == 2));
        assert!(!held.can_do_without((STANDBY, 201), &mut merge));
        merge.frame(whole(OWN, 201, "x"), 10_030);
        assert!(held.can_do_without((STANDBY, 201), &mut merge));
        assert_eq!(indices(&mut held, &mut merge), [201]);
        let wanted = Wanted { subscription: STANDBY, first_index: 202, frames: 1 };
        assert_eq!(
            held.wants(false, |_| false, 10_030),
            Some(wanted),
            "asked for again, as the answer had nothing of it"
        );
        assert!(held.can_do_without((STANDBY, 201), &mut merge), "it is not waited for any more");
    }
}
