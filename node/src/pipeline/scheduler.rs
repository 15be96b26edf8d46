//! Fair scheduling between feeds and relay when both are ready: they alternate by frame count, not by event count.
//!
//! A standby's messages hold more frames than a connection's events. Alternating by events, an overloaded owner would
//! write the stream from the relay, its own subscription would fall behind by more than the window, and all of that
//! would be written again once the standby's buffer is full. With many slow streams it is the reverse: a backlog makes a
//! connection's events larger but not the standby's messages, so the relay would fall behind and never align.

use twinfeed_cluster::relay_session::StreamMessage;
use twinfeed_model::{frame::SubscriptionEvent, ids::StreamId, relay::StandbyMessage};
use twinfeed_writer::ConnectionSlot;

use super::{
    connections::FeedConnections,
    relay_end::{RelayEnd, RelayEvent, receive},
};

/// Maximum number of feed frames (about 0.2 s of work) that the relay yields to. It only yields to frames that are ready.
const LEAD_MAX: isize = 65_536;
/// Maximum number of relayed frames that the feeds yield to: as many as one event of a connection can hold.
const LAG_MAX: isize = 256;

/// An event from a feed connection or from the relay.
pub(super) enum Traffic {
    Fed((StreamId, ConnectionSlot), SubscriptionEvent),
    Relayed(RelayEvent),
}

#[derive(Default)]
pub(super) struct TrafficScheduler {
    /// How many more frames the relay has delivered than the feeds; negative if it is behind. Only full frames put it
    /// ahead: the feeds deliver the frames of which it sends fingerprints.
    lead: isize,
}

impl TrafficScheduler {
    /// Cancel safe.
    pub(super) async fn next(&mut self, connections: &mut FeedConnections, relay: &mut Option<RelayEnd>) -> Traffic {
        let fed = async { connections.next().await.map(|(id, event)| Traffic::Fed(id, event)) };
        self.first(fed, receive(relay)).await
    }

    async fn first(
        &mut self,
        fed: impl Future<Output = Option<Traffic>>,
        relayed: impl Future<Output = RelayEvent>,
    ) -> Traffic {
        let traffic = if self.lead > 0 {
            tokio::select! {
                biased;
                Some(fed) = fed => fed,
                relayed = relayed => Traffic::Relayed(relayed),
            }
        } else {
            tokio::select! {
                biased;
                relayed = relayed => Traffic::Relayed(relayed),
                Some(fed) = fed => fed,
            }
        };
        let at_least_one = |frames: usize| frames.max(1).cast_signed();
        self.lead = match &traffic {
            Traffic::Fed(_, event) => self.lead - at_least_one(event.frames()),
            Traffic::Relayed(RelayEvent::FromStandby(StreamMessage { message, .. })) => match message {
                StandbyMessage::Frames { frames, .. } => self.lead + at_least_one(frames.len()),
                StandbyMessage::Digests { fingerprints, .. } => self.caught_up_by(at_least_one(fingerprints.len())),
                StandbyMessage::Contents { frames, .. } => self.caught_up_by(at_least_one(frames.len())),
                _ => self.caught_up_by(1),
            },
            Traffic::Relayed(_) => self.caught_up_by(1),
        }
        .clamp(-LAG_MAX, LEAD_MAX);
        traffic
    }

    /// Returns the lead after any other message than `Frames`. At most, it is the feeds' turn next.
    fn caught_up_by(&self, frames: isize) -> isize {
        (self.lead + frames).min(self.lead.max(1))
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use twinfeed_model::frame::{Frame, FrameKind};

    use super::*;

    fn frames(many: usize) -> Vec<Frame> {
        vec![Frame { kind: FrameKind::Text, payload: "x".into(), received_at_ns: 1 }; many]
    }

    #[tokio::test]
    async fn a_relay_that_is_ahead_yields_to_as_many_feed_frames_but_never_waits_for_silent_feeds() {
        let stream = StreamId(1);
        let mut scheduler = TrafficScheduler::default();
        let fed = || {
            Traffic::Fed(
                (stream, ConnectionSlot::Primary),
                SubscriptionEvent::Frames { subscription: 1, frames: frames(4) },
            )
        };
        let message = || StandbyMessage::Frames { subscription: 2, first_index: 1, frames: frames(256) };
        let relayed = || ready(RelayEvent::FromStandby(StreamMessage { stream, message: message() }));
        for _ in 0..2 {
            scheduler.first(pending(), relayed()).await;
        }
        let mut are_fed = Vec::new();
        for _ in 0..200 {
            are_fed.push(matches!(scheduler.first(ready(Some(fed())), relayed()).await, Traffic::Fed(..)));
        }
        assert!(!are_fed[..128].contains(&false) && are_fed[128..].contains(&false));
    }

    #[tokio::test]
    async fn small_relayed_messages_keep_up_with_the_large_events_of_a_backlog() {
        let stream = StreamId(1);
        let fed = || {
            Traffic::Fed(
                (stream, ConnectionSlot::Primary),
                SubscriptionEvent::Frames { subscription: 1, frames: frames(40) },
            )
        };
        let fingerprints = vec![twinfeed_dedup::Fingerprint::from_u128(1); 2];
        for message in [
            StandbyMessage::Frames { subscription: 2, first_index: 1, frames: frames(2) },
            StandbyMessage::Digests { subscription: 2, first_index: 1, received_at_ns: 1, fingerprints },
        ] {
            let mut scheduler = TrafficScheduler::default();
            let relayed = || ready(RelayEvent::FromStandby(StreamMessage { stream, message: message.clone() }));
            let mut fed_events = 0;
            for _ in 0..210 {
                let traffic = scheduler.first(ready(Some(fed())), relayed()).await;
                fed_events += usize::from(matches!(traffic, Traffic::Fed(..)));
            }
            assert_eq!(fed_events, 10, "each side delivers 400 frames");
        }
    }
}
