//! Derives a connection's [`Mark`]s from its pings and their answers, and decides when to send an additional ping.
//!
//! Pure: the feed client and the simulation run the same code. Times are milliseconds on any monotonic clock.

use std::collections::VecDeque;

pub use twinfeed_dedup::{Confirmation, Mark};

/// Requested pings are sent once in this time on average, and up to `PINGS_IN_A_ROW_MAX` of them at once.
const PING_EVERY_MS: u64 = 1_000;
const PINGS_IN_A_ROW_MAX: u64 = 3;
/// Number of unanswered pings that are remembered. No further ping is requested while that many are unanswered.
const UNANSWERED_MAX: usize = 4;

/// The source of one connection's marks.
///
/// A server that has never answered a ping gives a weaker proof: when data arrives at least a second after the socket
/// was emptied, the connection is taken to have been alive when the data before it arrived.
#[derive(Debug, Default)]
pub struct MarkSource {
    /// The number and the time of each unanswered ping, oldest first.
    unanswered: VecDeque<(u64, u64)>,
    pings_sent: u64,
    has_answered: bool,
    is_ping_requested: bool,
    /// The time by which the pings sent so far would have been sent at the average rate.
    paced_until_ms: u64,
    /// When subscribing was complete on this side, until the server is known to have read that far.
    requested: Option<(u64, Confirmation)>,
    /// When data last arrived, and the earliest such time after which the socket was empty.
    received_ms: Option<u64>,
    emptied_ms: Option<u64>,
    marks: VecDeque<Mark>,
}

impl MarkSource {
    /// Notes that the last subscription message has been sent, and acknowledged if that is required. Requests a ping.
    pub fn requests_sent(&mut self, confirmation: Confirmation, now_ms: u64) {
        self.requested = Some((now_ms, confirmation));
        self.is_ping_requested = true;
    }

    /// Requests a ping, because a decision waits for a mark.
    pub fn request_ping(&mut self) {
        self.is_ping_requested |= self.unanswered.len() < UNANSWERED_MAX;
    }

    /// Returns when the requested ping may be sent; `None` if none is requested.
    pub fn ping_due_ms(&self) -> Option<u64> {
        let burst_ms = (PINGS_IN_A_ROW_MAX - 1) * PING_EVERY_MS;
        // The answer to the last ping may be all that is needed.
        let awaited =
            self.unanswered.back().filter(|(_, sent_ms)| self.requested.is_none_or(|(at_ms, _)| at_ms <= *sent_ms));
        let awaited_until_ms = awaited.map_or(0, |(_, sent_ms)| sent_ms + PING_EVERY_MS);
        self.is_ping_requested.then(|| self.paced_until_ms.saturating_sub(burst_ms).max(awaited_until_ms))
    }

    /// Notes that a ping is being sent, requested or not. Returns the number that its payload must carry.
    pub fn ping_sent(&mut self, now_ms: u64) -> u64 {
        self.is_ping_requested = false;
        self.paced_until_ms = self.paced_until_ms.clamp(now_ms, now_ms + PING_EVERY_MS * PINGS_IN_A_ROW_MAX);
        self.paced_until_ms += PING_EVERY_MS;
        self.pings_sent += 1;
        if self.unanswered.len() >= UNANSWERED_MAX {
            self.unanswered.pop_front();
        }
        self.unanswered.push_back((self.pings_sent, now_ms));
        self.pings_sent
    }

    /// Notes the answer to the ping with this number. A server may skip the answers to earlier pings.
    pub fn pong_received(&mut self, number: u64, now_ms: u64) {
        let Some(position) = self.unanswered.iter().position(|(sent, _)| *sent == number) else { return };
        let (_, sent_ms) = self.unanswered[position];
        self.unanswered.drain(..=position);
        self.has_answered = true;
        // A decision that still waits will ask again.
        self.is_ping_requested &= self.requested.is_some_and(|(at_ms, _)| at_ms > sent_ms);
        self.answer_received(sent_ms, now_ms);
    }

    /// Notes the answer to any message that was sent at `sent_ms`, such as a ping in the feed's own protocol.
    pub fn answer_received(&mut self, sent_ms: u64, now_ms: u64) {
        if let Some((_, confirmation)) = self.requested.take_if(|(requested_ms, _)| *requested_ms <= sent_ms) {
            self.marks.push_back(Mark::Subscribed { at_ms: now_ms, confirmation });
        }
        self.marks.push_back(Mark::Alive { at_ms: sent_ms });
    }

    /// Notes that anything has arrived from the server.
    pub fn data_received(&mut self, now_ms: u64) {
        self.received_ms = Some(now_ms);
        if let Some(emptied_ms) = self.emptied_ms.take_if(|emptied_ms| *emptied_ms + PING_EVERY_MS <= now_ms)
            && !self.has_answered
        {
            self.answer_received(emptied_ms, now_ms);
        }
    }

    /// Notes that the socket has nothing more to read.
    pub fn socket_emptied(&mut self) {
        let received_ms = self.received_ms.take();
        self.emptied_ms = self.emptied_ms.or(received_ms);
    }

    /// Returns the next mark. It must be delivered after all frames that have been read so far.
    pub fn next_mark(&mut self) -> Option<Mark> {
        self.marks.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marks(source: &mut MarkSource) -> Vec<Mark> {
        std::iter::from_fn(|| source.next_mark()).collect()
    }

    #[test]
    fn only_a_ping_after_the_last_subscription_message_proves_the_subscription() {
        let mut source = MarkSource::default();
        let early = source.ping_sent(100);
        source.requests_sent(Confirmation::Acknowledged, 200);
        assert!(source.ping_due_ms().is_some_and(|due_ms| due_ms <= 200));
        let late = source.ping_sent(200);

        source.pong_received(early, 250);
        assert_eq!(marks(&mut source), [Mark::Alive { at_ms: 100 }]);
        source.pong_received(late, 9_000);
        let subscribed = Mark::Subscribed { at_ms: 9_000, confirmation: Confirmation::Acknowledged };
        assert_eq!(marks(&mut source), [subscribed, Mark::Alive { at_ms: 200 }]);
        source.pong_received(late, 9_001);
        source.pong_received(77, 9_002);
        assert_eq!(marks(&mut source), []);
    }

    #[test]
    fn requested_pings_average_one_a_second() {
        let mut source = MarkSource::default();
        for now_ms in (10_000..20_000).step_by(50) {
            source.request_ping();
            if source.ping_due_ms().is_some_and(|due_ms| due_ms <= now_ms) {
                let number = source.ping_sent(now_ms);
                source.pong_received(number, now_ms);
            }
        }
        assert_eq!(source.pings_sent, 12);
    }

    #[test]
    fn without_pongs_a_backlog_proves_nothing_and_later_data_does() {
        let mut source = MarkSource::default();
        source.data_received(1_000);
        source.socket_emptied();
        // The path stalls for 14 s, and then delivers its backlog.
        for now_ms in 15_000..15_010 {
            source.data_received(now_ms);
            source.socket_emptied();
        }
        assert_eq!(marks(&mut source), [Mark::Alive { at_ms: 1_000 }]);
        source.data_received(16_000);
        assert_eq!(marks(&mut source), [Mark::Alive { at_ms: 15_000 }]);
    }
}
