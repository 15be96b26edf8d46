//! Samples an owner's two subscriptions while they are not aligned or have unmatched messages, to show an operator how
//! they differ. Only a diagnostic: nothing that is written depends on it.
//!
//! Frames pass through here before the merge. None is kept while the subscriptions agree; otherwise a few hundred KiB
//! at most.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use twinfeed_dedup::{Fingerprint, Frame, Merge, MergeStatus, MessageIdentity, MessageShare, Side};

use crate::{
    comparison::{Comparison, FEW_MAX, MANY_MAX, MESSAGE_BYTES_MAX, SampleSelection, compare},
    stream::payload::Payload,
};

/// Time before sampling starts. Alignment takes a second or two on most feeds, so a shorter difference is normal.
const SAMPLING_DELAY_MS: u64 = 5_000;
/// Time allowed for the other subscription to deliver the sampled messages.
const LATE_MS_MAX: u64 = 2_000;
/// Time after which a slow feed is compared with an incomplete sample.
const SAMPLE_TIMEOUT_MS: u64 = 10_000;
/// Minimum interval between comparisons.
const COMPARED_EVERY_MS: u64 = 30_000;
/// Thresholds for an event: the time without alignment, or the share of unmatched messages and how long it has lasted.
/// Unmatched messages count for a minute, so one silence of less than a minute stays below `MANY_UNMATCHED_MS_MIN`.
const UNALIGNED_MS_MIN: u64 = 30_000;
const UNMATCHED_PERCENT_MIN: u64 = 5;
const MANY_UNMATCHED_MS_MIN: u64 = 120_000;
/// Minimum interval between events.
const REPORT_EVERY_MS: u64 = 600_000;
/// Maximum number of messages per subscription that are kept as possibly unmatched, and maximum bytes per list.
const CANDIDATES_MAX: usize = 64;
const KEPT_BYTES_MAX: usize = 64 * 1024;
/// Time within which the merge has decided whether a message is unmatched.
const CANDIDATE_MS_MAX: u64 = 15_000;
const UNMATCHED_MAX: usize = 16;

/// The sampling state and the latest comparison of two subscriptions.
#[derive(Debug, Default)]
pub(crate) struct DifferenceSampler {
    state: SamplerState,
    compared_at_ms: Option<u64>,
    comparison: Option<Arc<Comparison>>,
    many_unmatched_since_ms: Option<u64>,
    reported_at_ms: Option<u64>,
}

#[derive(Debug, Default)]
enum SamplerState {
    #[default]
    Agreeing,
    /// The subscriptions differ, but not yet for long enough to sample them.
    Waiting { since_ms: u64 },
    /// Not aligned. Holds a sample of the side to which the other should align.
    Unaligned { reference: Side, recent: ReferenceSample },
    /// Aligned. Holds each side's unmatched and possibly unmatched messages.
    Differing(Box<[UnmatchedSamples; 2]>),
}

/// Consecutive messages, collected until the sample is full.
#[derive(Debug, Default)]
struct ReferenceSample {
    payloads: Vec<Bytes>,
    /// Receive times of the first and the last message, in Unix ns.
    read_ns: (u64, u64),
    first_ms: u64,
    last_ms: u64,
}

#[derive(Debug, Default)]
struct UnmatchedSamples {
    candidates: Vec<UnmatchedCandidate>,
    candidate_bytes: usize,
    unmatched: VecDeque<Bytes>,
    unmatched_bytes: usize,
}

#[derive(Debug)]
struct UnmatchedCandidate {
    fingerprint: Fingerprint,
    taken_ms: u64,
    payload: Bytes,
}

impl DifferenceSampler {
    /// Samples a frame that is about to enter the merge.
    #[inline]
    pub(crate) fn sample(&mut self, side: Side, frame: &Frame<Payload>, now_ms: u64) {
        match &mut self.state {
            SamplerState::Agreeing | SamplerState::Waiting { .. } => {}
            SamplerState::Unaligned { reference, recent } => {
                if side == *reference {
                    recent.sample(&frame.payload, now_ms);
                }
            }
            SamplerState::Differing(samples) => {
                if !samples[side.other() as usize].remove_if_matched(frame.fingerprint) {
                    samples[side as usize].sample(frame, now_ms);
                }
            }
        }
    }

    /// Checks on each tick whether the subscriptions differ, and compares the samples when that is due.
    pub(crate) fn tick(&mut self, merge: &Merge<Payload>, identity: &MessageIdentity, now_ms: u64) {
        let status = merge.status();
        self.settle(&status, now_ms);
        let compared = match &mut self.state {
            SamplerState::Agreeing | SamplerState::Waiting { .. } => return,
            SamplerState::Unaligned { reference, recent } => {
                let is_due = is_over(self.compared_at_ms, COMPARED_EVERY_MS, now_ms);
                if !is_due || !recent.is_ready(now_ms) {
                    return;
                }
                let (from_ns, to_ns) = recent.read_ns;
                let others = nearest(merge, reference.other(), from_ns, to_ns);
                let mut sides = [recent.payloads.as_slice(), others.as_slice()];
                if *reference == Side::Standby {
                    sides.swap(0, 1);
                }
                let compared =
                    (!others.is_empty()).then(|| compare((sides[0], sides[1]), identity, SampleSelection::Newest));
                *recent = ReferenceSample::default();
                compared
            }
            SamplerState::Differing(samples) => {
                for side in Side::BOTH {
                    let found = merge.unmatched(side);
                    found.for_each(|unmatched| samples[side as usize].mark_unmatched(unmatched.fingerprint));
                    samples[side as usize].age(now_ms);
                }
                if !is_over(self.compared_at_ms, COMPARED_EVERY_MS, now_ms) {
                    return;
                }
                let [own, standby] = samples.each_mut().map(|samples| &*samples.unmatched.make_contiguous());
                (!own.is_empty() || !standby.is_empty())
                    .then(|| compare((own, standby), identity, SampleSelection::Alone))
            }
        };
        if let Some(compared) = compared {
            self.compared_at_ms = Some(now_ms);
            if self.comparison.as_deref() != Some(&compared) {
                self.comparison = Some(Arc::new(compared));
            }
        }
    }

    /// Returns the latest comparison, if there is one.
    pub(crate) fn comparison(&self) -> Option<&Arc<Comparison>> {
        self.comparison.as_ref()
    }

    /// Returns the comparison if the difference has lasted long enough for an event, and one is due.
    pub(crate) fn due_report(&mut self, unmatched_ms: u64, now_ms: u64) -> Option<Arc<Comparison>> {
        let comparison = self.comparison.as_ref().filter(|comparison| comparison.differs)?;
        let lasts = unmatched_ms >= UNALIGNED_MS_MIN
            || self
                .many_unmatched_since_ms
                .is_some_and(|since_ms| now_ms.saturating_sub(since_ms) >= MANY_UNMATCHED_MS_MIN);
        if !lasts || !is_over(self.reported_at_ms, REPORT_EVERY_MS, now_ms) {
            return None;
        }
        self.reported_at_ms = Some(now_ms);
        Some(Arc::clone(comparison))
    }

    fn settle(&mut self, status: &MergeStatus, now_ms: u64) {
        let is_joining = |since_ms: Option<u64>, frames: u64| since_ms.is_some() && frames > 0;
        let own_joins = is_joining(status.own_joining_since_ms, status.own_frames);
        let standby_joins = is_joining(status.standby_joining_since_ms, status.standby_frames);
        let unmatched = [status.own_alone, status.standby_alone];
        let much = |share: MessageShare| share.messages > 0 && share.messages * 100 >= share.of * UNMATCHED_PERCENT_MIN;
        if unmatched.into_iter().any(much) && !are_heartbeats(unmatched) {
            self.many_unmatched_since_ms.get_or_insert(now_ms);
        } else {
            self.many_unmatched_since_ms = None;
        }
        if !own_joins && !standby_joins && unmatched.iter().all(|share| share.messages == 0) {
            // Keep the time of the last event: a difference that recurs every other minute is one problem.
            let reported_at_ms = self.reported_at_ms;
            *self = Self { reported_at_ms, ..Self::default() };
            return;
        }
        let since_ms = match self.state {
            SamplerState::Agreeing => now_ms,
            SamplerState::Waiting { since_ms } => since_ms,
            SamplerState::Unaligned { .. } | SamplerState::Differing(_) => 0,
        };
        if now_ms.saturating_sub(since_ms) < SAMPLING_DELAY_MS {
            self.state = SamplerState::Waiting { since_ms };
            return;
        }
        // If both are joining, either can be the reference.
        let reference = if standby_joins { Side::Own } else { Side::Standby };
        match &self.state {
            SamplerState::Unaligned { reference: known, .. } if (own_joins || standby_joins) && *known == reference => {
            }
            SamplerState::Differing(_) if !own_joins && !standby_joins => {}
            _ => {
                let is_unmatched = own_joins || standby_joins;
                let recent = ReferenceSample::default();
                self.state = if is_unmatched {
                    SamplerState::Unaligned { reference, recent }
                } else {
                    SamplerState::Differing(Box::default())
                };
                self.compared_at_ms = None;
                self.comparison = None;
            }
        }
    }
}

impl ReferenceSample {
    fn sample(&mut self, payload: &Payload, now_ms: u64) {
        if self.payloads.len() >= FEW_MAX {
            return;
        }
        if self.payloads.is_empty() {
            self.first_ms = now_ms;
            self.read_ns.0 = payload.received_at_ns;
        }
        self.last_ms = now_ms;
        self.read_ns.1 = payload.received_at_ns;
        self.payloads.push(kept(&payload.bytes));
    }

    fn is_ready(&self, now_ms: u64) -> bool {
        let is_full = self.payloads.len() >= FEW_MAX && now_ms.saturating_sub(self.last_ms) >= LATE_MS_MAX;
        is_full || !self.payloads.is_empty() && now_ms.saturating_sub(self.first_ms) >= SAMPLE_TIMEOUT_MS
    }
}

impl UnmatchedSamples {
    /// Keeps a candidate unless the list is full. Entries expire, so the sample spans some seconds at any message rate.
    fn sample(&mut self, frame: &Frame<Payload>, now_ms: u64) {
        if !frame.payload.has_content() {
            return; // a copy, so it cannot be unmatched
        }
        let bytes = frame.payload.bytes.len().min(MESSAGE_BYTES_MAX);
        if self.candidates.len() < CANDIDATES_MAX && self.candidate_bytes + bytes <= KEPT_BYTES_MAX {
            let fingerprint = frame.fingerprint;
            let payload = kept(&frame.payload.bytes);
            self.candidates.push(UnmatchedCandidate { fingerprint, taken_ms: now_ms, payload });
            self.candidate_bytes += bytes;
        }
    }

    /// Removes a candidate that the other subscription has delivered too. Returns whether there was one.
    fn remove_if_matched(&mut self, fingerprint: Fingerprint) -> bool {
        self.take(fingerprint).is_some()
    }

    fn take(&mut self, fingerprint: Fingerprint) -> Option<Bytes> {
        let position = self.candidates.iter().position(|candidate| candidate.fingerprint == fingerprint)?;
        let payload = self.candidates.swap_remove(position).payload;
        self.candidate_bytes -= payload.len();
        Some(payload)
    }

    /// Marks a candidate as unmatched, as decided by the merge.
    fn mark_unmatched(&mut self, fingerprint: Fingerprint) {
        let Some(payload) = self.take(fingerprint) else { return };
        self.unmatched_bytes += payload.len();
        self.unmatched.push_back(payload);
        while self.unmatched.len() > UNMATCHED_MAX || self.unmatched_bytes > KEPT_BYTES_MAX {
            self.unmatched_bytes -= self.unmatched.pop_front().map_or(0, |payload| payload.len());
        }
    }

    fn age(&mut self, now_ms: u64) {
        self.candidates.retain(|candidate| now_ms.saturating_sub(candidate.taken_ms) < CANDIDATE_MS_MAX);
        self.candidate_bytes = self.candidates.iter().map(|candidate| candidate.payload.len()).sum();
    }
}

/// Copies a payload. The original is a slice of a socket read buffer, and would keep all of that alive.
fn kept(payload: &Bytes) -> Bytes {
    Bytes::copy_from_slice(&payload[..payload.len().min(MESSAGE_BYTES_MAX)])
}

/// Returns the frames of a joining side that were received around the given time, oldest first.
fn nearest(merge: &Merge<Payload>, side: Side, from_ns: u64, to_ns: u64) -> Vec<Bytes> {
    let middle_ns = from_ns / 2 + to_ns / 2;
    let mut frames: Vec<_> = merge.samples(side, usize::MAX).map(|(_, payload)| payload).collect();
    let first = frames.partition_point(|payload| payload.received_at_ns < middle_ns);
    let start = first.saturating_sub(MANY_MAX / 2).min(frames.len().saturating_sub(MANY_MAX));
    let mut around = frames.split_off(start);
    around.truncate(MANY_MAX);
    around.into_iter().map(|payload| payload.bytes.clone()).collect()
}

fn is_over(since_ms: Option<u64>, lasts_ms: u64, now_ms: u64) -> bool {
    since_ms.is_none_or(|since_ms| now_ms.saturating_sub(since_ms) >= lasts_ms)
}

/// Returns whether the last minute's unmatched messages look like each connection's own heartbeats: about as many on both
/// sides, at most one a second, beside messages that match.
fn are_heartbeats([own, standby]: [MessageShare; 2]) -> bool {
    own.messages.abs_diff(standby.messages) <= 2 && own.messages <= 62 && own.messages + standby.messages < own.of
}

#[cfg(test)]
mod tests {
    use twinfeed_dedup::{MergeOptions, SubscriptionId};

    use super::*;
    use crate::{
        frame::{self, FrameKind},
        stream::payload::numbered,
    };

    const OWN: SubscriptionId = SubscriptionId(1);
    const STANDBY: SubscriptionId = SubscriptionId(2);

    struct SamplerFixture {
        merge: Merge<Payload>,
        differences: DifferenceSampler,
        indices: [u64; 2],
        now_ms: u64,
        reported: Vec<(u64, Arc<Comparison>)>,
    }

    impl SamplerFixture {
        fn new() -> Self {
            let mut merge = Merge::new(MergeOptions::default(), 1);
            merge.own_subscription(Some(OWN), 0);
            merge.standby_joined();
            merge.standby_subscription(Some(STANDBY), 0);
            Self { merge, differences: DifferenceSampler::default(), indices: [0; 2], now_ms: 0, reported: Vec::new() }
        }

        fn deliver(&mut self, side: Side, text: &str) {
            self.indices[side as usize] += 1;
            let subscription = if side == Side::Own { OWN } else { STANDBY };
            let payload = Bytes::from(text.to_owned());
            let received_at_ns = self.now_ms * 1_000_000;
            let frame = frame::Frame { kind: FrameKind::Text, payload, received_at_ns };
            let frame = numbered(&MessageIdentity::Content, subscription, self.indices[side as usize], frame);
            self.differences.sample(side, &frame, self.now_ms);
            self.merge.frame(frame, self.now_ms);
        }

        /// Delivers a message every 50 ms, as `render` renders it for each side; the standby's side is 200 ms late.
        fn run(&mut self, seconds: u64, render: impl Fn(Side, u64) -> Vec<String>) {
            for _ in 0..seconds * 20 {
                self.now_ms += 50;
                let n = self.now_ms / 50;
                render(Side::Own, n).iter().for_each(|text| self.deliver(Side::Own, text));
                render(Side::Standby, n.saturating_sub(4)).iter().for_each(|text| self.deliver(Side::Standby, text));
                if self.merge.next_batch(self.now_ms, 1_000, 1_000_000).is_some() {
                    self.merge.committed();
                }
                Side::BOTH.iter().for_each(|side| self.merge.caught_up(*side, self.now_ms));
                self.differences.tick(&self.merge, &MessageIdentity::Content, self.now_ms);
                let joining_since_ms = self.merge.status().standby_joining_since_ms;
                let unmatched_ms = joining_since_ms.map_or(0, |since_ms| self.now_ms - since_ms);
                self.reported
                    .extend(self.differences.due_report(unmatched_ms, self.now_ms).map(|news| (self.now_ms, news)));
            }
        }

        fn is_empty(&self) -> bool {
            matches!(self.differences.state, SamplerState::Agreeing) && self.differences.comparison.is_none()
        }
    }

    fn trade(n: u64) -> String {
        format!(r#"{{"type":"trade","seq":{n},"price":{}}}"#, 100 + n % 13)
    }

    #[test]
    fn subscriptions_that_never_align_are_compared_and_reported_every_ten_minutes() {
        let mut fixture = SamplerFixture::new();
        let numbered = |side: Side, n: u64| vec![format!(r#"{{"connection":{},"seq":{n}}}"#, side as u64)];
        fixture.run(29, numbered);
        let comparison = fixture.differences.comparison().expect("compared before the first event").clone();
        assert_eq!((comparison.differs, comparison.pointers.as_slice()), (true, &["/connection".to_owned()][..]));
        assert!(fixture.reported.is_empty(), "slow alignment is not reported");
        fixture.run(600, numbered);
        assert_eq!(fixture.reported.len(), 1);
        fixture.run(60, numbered);
        let at_s: Vec<u64> = fixture.reported.iter().map(|(at_ms, _)| at_ms / 1_000).collect();
        assert_eq!(at_s, [30, 630]);
        assert_eq!(fixture.reported[0].1.pointers, ["/connection"]);
    }

    #[test]
    fn unmatched_messages_of_each_side_are_found_among_the_shared_ones() {
        let mut fixture = SamplerFixture::new();
        let beats = |side: Side, n: u64| {
            let mut texts = vec![trade(n)];
            let beats = n > 400 && n.is_multiple_of(10);
            texts.extend(beats.then(|| format!(r#"{{"type":"beat","who":{},"n":{n}}}"#, side as u64)));
            texts
        };
        fixture.run(70, beats);
        assert!(fixture.merge.status().standby_aligned);
        let comparison = fixture.differences.comparison().expect("a tenth of the messages are unmatched");
        assert!(comparison.pairs.iter().all(|(own, standby)| own.contains("beat") && standby.contains("beat")));
        assert_eq!(comparison.pointers, ["/who"], "{comparison:?}");
        fixture.run(60, beats);
        assert!(fixture.reported.is_empty(), "not yet for two minutes: {:?}", fixture.reported);
        fixture.run(60, beats);
        assert_eq!(fixture.reported.len(), 1);
    }

    #[test]
    fn a_subscription_that_skips_messages_is_shown_one_sided_and_a_small_share_is_not_reported() {
        let mut fixture = SamplerFixture::new();
        fixture
            .run(150, |side, n| (side == Side::Own || !n.is_multiple_of(50)).then(|| trade(n)).into_iter().collect());
        let comparison = fixture.differences.comparison().expect("2 % are unmatched");
        assert!(!comparison.pairs.is_empty());
        assert!(comparison.pairs.iter().all(|(own, standby)| !own.is_empty() && standby.is_empty()), "{comparison:?}");
        assert!(fixture.reported.is_empty());
    }

    #[test]
    fn a_subscription_that_was_silent_once_is_not_reported() {
        let mut fixture = SamplerFixture::new();
        fixture.run(20, |_, n| vec![trade(n)]);
        fixture.run(45, |side, n| if side == Side::Own { vec![trade(n)] } else { Vec::new() });
        fixture.run(180, |_, n| vec![trade(n)]);
        assert!(fixture.reported.is_empty() && fixture.is_empty(), "{:?}", fixture.reported);
    }

    #[test]
    fn nothing_is_kept_while_the_subscriptions_agree() {
        let mut fixture = SamplerFixture::new();
        fixture.run(30, |_, n| vec![trade(n)]);
        assert!(fixture.merge.status().standby_aligned && fixture.is_empty());
        fixture.run(30, |side, n| if side == Side::Own { vec![trade(n), format!("own {n}")] } else { vec![trade(n)] });
        assert!(!fixture.is_empty());
        fixture.run(90, |_, n| vec![trade(n)]);
        assert!(fixture.is_empty(), "{:?}", fixture.differences);
    }

    #[test]
    fn the_samples_are_bounded() {
        let mut fixture = SamplerFixture::new();
        let long = "x".repeat(40_000);
        fixture.run(40, |side, n| {
            let own = (0..20).map(|i| format!("{} {n} {i} {long}", side as u64));
            if n < 200 { vec![trade(n)] } else { own.chain([trade(n)]).collect() }
        });
        match &fixture.differences.state {
            SamplerState::Differing(samples) => {
                for side in samples.iter() {
                    assert!(side.candidate_bytes <= KEPT_BYTES_MAX && side.unmatched_bytes <= KEPT_BYTES_MAX);
                    assert!(side.candidates.len() <= CANDIDATES_MAX && side.unmatched.len() <= UNMATCHED_MAX);
                    assert_eq!(side.unmatched_bytes, side.unmatched.iter().map(Bytes::len).sum::<usize>());
                }
            }
            other => panic!("{other:?}"),
        }
    }
}
