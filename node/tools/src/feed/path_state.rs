//! The fault state of one path, apart from its delay: whether it accepts subscribers, and which messages it withholds.
//! It is set on the command line, can be changed by HTTP commands at any time, and applies to all current and future
//! connections of the path. Pings are always answered. Pure: the caller passes the time.

use std::time::Duration;

use tokio::time::Instant;

use super::{super::pattern::mix, Faults};

/// Maximum duration of a `refuse` command, in seconds.
const REFUSED_S_MAX: u64 = 86_400;

/// A command for the current connections of a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ConnectionCommand {
    /// Close gracefully, so that everything sent is delivered.
    Close,
    Reset,
    /// Send no more feed messages. New connections of the path are not affected.
    Mute,
}

/// The result of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FeedCommandResult {
    Done,
    /// The command must be forwarded to the path's current connections.
    Forward(ConnectionCommand),
    /// Unknown verb, or an invalid number for it.
    Unknown,
}

/// The decision on a connection attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    Welcome,
    /// 503.
    Down,
    /// 429, with the number of seconds to wait.
    Refused(u64),
}

/// Messages that a path does not send.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Withheld {
    all: bool,
    /// Bit set of the channels that are withheld entirely.
    channels: u64,
    /// Only one in this many messages is sent.
    drip: Option<u64>,
    /// One in this many messages is withheld.
    lack: Option<u64>,
}

impl Withheld {
    /// Returns true if message `n` is withheld. The choice is pseudo-random, and the same for all connections.
    pub(super) fn holds(&self, n: u64, channel: u32) -> bool {
        let is_one_of = |many: u64| mix(n).is_multiple_of(many);
        self.all
            || self.channels >> channel & 1 == 1
            || self.drip.is_some_and(|many| !is_one_of(many))
            || self.lack.is_some_and(is_one_of)
    }
}

/// The current state of a path.
#[derive(Debug, Clone, Default)]
pub(super) struct FeedPathState {
    down: bool,
    refuses_until: Option<Instant>,
    pub(super) withheld: Withheld,
    pub(super) subscribe_delay_ms: u32,
}

impl FeedPathState {
    /// Creates the initial state from the command-line options.
    pub(super) fn new(faults: &Faults) -> Self {
        let channels = faults.silent_channel.map_or(0, |channel| 1 << channel);
        let withheld = Withheld { all: faults.silent, channels, drip: faults.drip, lack: faults.lack };
        Self { withheld, subscribe_delay_ms: faults.manners.subscribe_delay_ms, ..Self::default() }
    }

    pub(super) fn admission(&self, now: Instant) -> Admission {
        if self.down {
            return Admission::Down;
        }
        let left = self.refuses_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(now));
        // Round up, so that a client that honours `Retry-After` is accepted.
        if left.is_zero() { Admission::Welcome } else { Admission::Refused(left.as_millis().div_ceil(1_000) as u64) }
    }

    /// Executes the command `verb`. `number` is the URL segment after the path name.
    pub(super) fn execute(&mut self, verb: &str, number: Option<u64>, now: Instant) -> FeedCommandResult {
        let many = number.filter(|many| *many >= 2);
        match (verb, number) {
            ("close", None) => return FeedCommandResult::Forward(ConnectionCommand::Close),
            ("reset", None) => return FeedCommandResult::Forward(ConnectionCommand::Reset),
            ("mute", None) => return FeedCommandResult::Forward(ConnectionCommand::Mute),
            ("down", None) => {
                self.down = true;
                return FeedCommandResult::Forward(ConnectionCommand::Close);
            }
            ("up", None) => self.down = false,
            ("silence", None) => self.withheld.all = true,
            ("silence", Some(channel @ 0..64)) => self.withheld.channels |= 1 << channel,
            ("drip", Some(_)) if many.is_some() => self.withheld.drip = many,
            ("lack", Some(_)) if many.is_some() => self.withheld.lack = many,
            ("delay", Some(ms)) if ms <= u64::from(u32::MAX) => self.subscribe_delay_ms = ms as u32,
            ("speak", None) => self.withheld = Withheld::default(),
            ("refuse", Some(seconds @ 1..=REFUSED_S_MAX)) => {
                self.refuses_until = Some(now + Duration::from_secs(seconds));
            }
            _ => return FeedCommandResult::Unknown,
        }
        FeedCommandResult::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(line: &FeedPathState) -> Vec<u64> {
        (0..3_000).filter(|n| !line.withheld.holds(*n, (*n % 3) as u32)).collect()
    }

    fn after(commands: &[(&str, Option<u64>)]) -> FeedPathState {
        let mut line = FeedPathState::default();
        for (verb, number) in commands {
            assert_eq!(line.execute(verb, *number, Instant::now()), FeedCommandResult::Done, "{verb} {number:?}");
        }
        line
    }

    #[test]
    fn a_path_withholds_messages_as_commanded_until_the_speak_command() {
        assert_eq!(sent(&after(&[])).len(), 3_000);
        assert_eq!(sent(&after(&[("silence", None)])).len(), 0);
        let two = sent(&after(&[("silence", Some(1))]));
        assert!(two.len() == 2_000 && two.iter().all(|n| n % 3 != 1));
        let drip = sent(&after(&[("drip", Some(100))]));
        let lack = sent(&after(&[("lack", Some(100))]));
        assert!((10..60).contains(&drip.len()), "{}", drip.len());
        assert_eq!(drip.len() + lack.len(), 3_000, "`drip` sends exactly what `lack` withholds");
        let all = [("silence", None), ("silence", Some(2)), ("drip", Some(7)), ("lack", Some(9)), ("speak", None)];
        assert_eq!(sent(&after(&all)).len(), 3_000);
    }

    #[test]
    fn command_line_faults_apply_from_the_start() {
        let faults = Faults { silent_channel: Some(2), ..Faults::default() };
        assert_eq!(sent(&FeedPathState::new(&faults)).len(), 2_000);
        assert_eq!(sent(&FeedPathState::new(&Faults { silent: true, ..Faults::default() })).len(), 0);
    }

    #[test]
    fn a_refusal_ends_after_its_retry_after_time() {
        let now = Instant::now();
        let mut line = FeedPathState::default();
        assert_eq!(line.execute("refuse", Some(20), now), FeedCommandResult::Done);
        assert_eq!(line.admission(now), Admission::Refused(20));
        assert_eq!(line.admission(now + Duration::from_millis(18_001)), Admission::Refused(2));
        assert_eq!(line.admission(now + Duration::from_secs(20)), Admission::Welcome);
        assert_eq!(line.execute("down", None, now), FeedCommandResult::Forward(ConnectionCommand::Close));
        assert_eq!(line.admission(now), Admission::Down);
    }

    #[test]
    fn unknown_commands_change_nothing() {
        let mut line = FeedPathState::default();
        for (verb, number) in [
            ("explode", None),
            ("silence", Some(64)),
            ("drip", None),
            ("drip", Some(1)),
            ("lack", Some(0)),
            ("refuse", Some(0)),
            ("refuse", None),
            ("close", Some(1)),
        ] {
            assert_eq!(line.execute(verb, number, Instant::now()), FeedCommandResult::Unknown, "{verb} {number:?}");
        }
        assert_eq!((line.down, line.refuses_until, line.withheld), (false, None, Withheld::default()));
    }
}
