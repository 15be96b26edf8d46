//! The parameters of a simulation run: the feed, the faults, and the injected bug.

use twinfeed_dedup::{Distinct, MergeOptions};

use super::feed::FeedParams;

/// A protocol rule that a run breaks, to check that the simulation detects it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProtocolBug {
    None,
    /// A joining subscription is accepted immediately, whatever its position.
    NoAlignment,
    /// The owner is killed as soon as there is a standby.
    NoWaitForRedundant,
    /// An ack applies to the standby's current subscription, whichever that is.
    AckWithoutSubscription,
    /// An ack for one frame also releases all earlier frames.
    PrefixAcks,
    /// A frame is released as soon as the owner has it.
    ReleasedBeforeCommit,
    /// The new owner does not read the topic's tail.
    NoTailRead,
}

#[derive(Debug, Clone)]
pub(crate) struct Scenario {
    /// Share of messages that repeat an earlier payload.
    pub(crate) repeats: f64,
    /// A fifth of the frames is late by up to this much, so that the two connections interleave differently.
    pub(crate) reorder_ms: f64,
    pub(crate) messages: usize,
    /// Mean time between two messages.
    pub(crate) gap_ms: f64,
    pub(crate) kills: u32,
    pub(crate) flaps: u32,
    /// Breaks of the connection between owner and standby, up to two and a half spans long.
    pub(crate) relay_breaks: u32,
    /// Connections also drop while a subscription is still joining.
    pub(crate) flaps_while_joining: bool,
    /// Number of times that one side falls silent while still connected, until that is detected and it reconnects.
    pub(crate) silences: u32,
    /// Reconnects are faster than the relay, and the owner is killed right after them.
    pub(crate) kills_chase_flaps: bool,
    /// The server starts each connection with a replay, and sends some messages twice. None may be written twice.
    pub(crate) sends_again: bool,
    pub(crate) bug: ProtocolBug,
    pub(crate) options: MergeOptions,
}

impl Scenario {
    /// Returns the baseline scenario: one message per millisecond, three kills, four reconnects.
    pub(crate) fn baseline(repeats: f64, reorder_ms: f64) -> Self {
        let options = MergeOptions { span_ms: 2_000, ..MergeOptions::default() };
        Self {
            repeats,
            reorder_ms,
            messages: 6_000,
            gap_ms: 1.0,
            kills: 3,
            flaps: 4,
            relay_breaks: 0,
            flaps_while_joining: false,
            silences: 0,
            kills_chase_flaps: false,
            sends_again: false,
            bug: ProtocolBug::None,
            options,
        }
    }

    /// Returns a scenario in which messages have unique ids and servers resend them.
    pub(crate) fn of_distinct_messages() -> Self {
        let model = Self::baseline(0.0, 0.0);
        Self { sends_again: true, options: MergeOptions { distinct: Distinct::All, ..model.options.clone() }, ..model }
    }

    pub(crate) fn feed(&self) -> FeedParams {
        FeedParams { messages: self.messages, gap_ms: self.gap_ms, repeats: self.repeats }
    }
}
