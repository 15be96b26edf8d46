//! Decides when to fetch credentials, when to sign a new token, and what to report. Credentials stay in use while their
//! source fails, until they expire. Pure: the time is an argument, in milliseconds since 1970.

use twinfeed_writer::Backoff;

use super::{
    credentials::{Credentials, format_time},
    error::Error,
    signer::{Token, sign},
};

/// A token is replaced at this age, so a client gets one with 14 of its 15 minutes left.
const SIGN_INTERVAL_MS: u64 = 60_000;
/// The pause after a first failure, and the shortest between two fetches.
const PAUSE_MS_MIN: u64 = 1_000;
/// The pauses after failures.
const RETRY: Backoff = Backoff::from_millis(PAUSE_MS_MIN, 30_000);

/// The state of the login. An event reports each change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    Working,
    /// The source fails, but earlier credentials are still valid.
    Failing,
    /// There is no token.
    Failed,
}

/// The result of one round.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) token: Result<Token, Error>,
    pub(super) condition: Condition,
    /// The condition in words.
    pub(super) message: String,
    /// The time until the next round.
    pub(super) pause_ms: u64,
}

/// The node's credentials, and the outcome of the latest attempts to renew them.
#[derive(Debug, Default)]
pub(super) struct Renewal {
    credentials: Option<Credentials>,
    renew_at_ms: u64,
    /// The error of the latest fetch, and the pause after it.
    failure: Option<(Error, u64)>,
}

impl Renewal {
    /// Returns whether this round must fetch credentials.
    pub(super) fn is_due(&self, now_ms: u64) -> bool {
        self.failure.is_some() || now_ms >= self.renew_at_ms
    }

    /// Records the result of a fetch. New credentials are renewed after half of their remaining time, which also suits
    /// a source that repeats the old ones until shortly before they expire.
    pub(super) fn record(&mut self, fetched: Result<Credentials, Error>, now_ms: u64) {
        let fetched = fetched.and_then(|credentials| match credentials.expires_at_ms {
            Some(at_ms) if at_ms / 1_000 <= now_ms / 1_000 => Err(Error::Expired { at: format_time(at_ms) }),
            _ => Ok(credentials),
        });
        match fetched {
            Ok(credentials) => {
                let halfway = |at_ms: u64| now_ms + ((at_ms - now_ms) / 2).max(PAUSE_MS_MIN);
                let renew_at_ms = credentials.expires_at_ms.map_or(u64::MAX, halfway);
                *self = Self { credentials: Some(credentials), renew_at_ms, failure: None };
            }
            Err(error) => {
                let pause_ms = self.failure.as_ref().map_or(PAUSE_MS_MIN, |(_, ms)| RETRY.after_ms(*ms));
                self.failure = Some((error, pause_ms));
            }
        }
    }

    /// Signs a token with the latest credentials.
    pub(super) fn round(&self, region: &str, now_ms: u64) -> Round {
        let token = self.credentials.as_ref().and_then(|credentials| sign(credentials, region, now_ms));
        let until = self.credentials.as_ref().and_then(|credentials| credentials.expires_at_ms).map(format_time);
        let until = until.unwrap_or_default();
        let (failure, pause_ms) = match &self.failure {
            Some((error, pause_ms)) => (Some(error.to_string()), *pause_ms),
            None => (None, self.renew_at_ms.saturating_sub(now_ms).min(SIGN_INTERVAL_MS)),
        };
        let Some(token) = token else {
            let error = Error::NoToken { why: failure.unwrap_or_else(|| Error::Expired { at: until }.to_string()) };
            return Round { message: error.to_string(), token: Err(error), condition: Condition::Failed, pause_ms };
        };
        let (condition, message) = match failure {
            Some(why) => {
                (Condition::Failing, format!("cannot renew the AWS credentials, which expire at {until}: {why}"))
            }
            None => (Condition::Working, "the node has current AWS credentials again".to_owned()),
        };
        Round { token: Ok(token), condition, message, pause_ms }
    }
}

#[cfg(test)]
mod tests {
    use twinfeed_model::secret::Secret;

    use super::*;

    const MINUTE_MS: u64 = 60_000;

    fn until(expires_at_ms: Option<u64>) -> Result<Credentials, Error> {
        let access_key_id = "id".to_owned();
        let secret_access_key = Secret::new("secret");
        Ok(Credentials { access_key_id, secret_access_key, session_token: None, expires_at_ms })
    }

    /// Runs for some minutes from time 0. Returns the times of the fetches, and each round with its time.
    fn run(minutes: u64, source: impl Fn(u64) -> Result<Credentials, Error>) -> (Vec<u64>, Vec<(u64, Round)>) {
        let mut renewal = Renewal::default();
        let mut now_ms = 0;
        let mut fetches = Vec::new();
        let mut rounds = Vec::new();
        while now_ms < minutes * MINUTE_MS {
            if renewal.is_due(now_ms) {
                fetches.push(now_ms);
                renewal.record(source(now_ms), now_ms);
            }
            let round = renewal.round("eu-west-1", now_ms);
            let next_ms = now_ms + round.pause_ms;
            assert!(next_ms > now_ms, "{round:?}");
            rounds.push((now_ms, round));
            now_ms = next_ms;
        }
        (fetches, rounds)
    }

    fn has_ten_minutes_left((at_ms, round): &(u64, Round)) -> bool {
        round.token.as_ref().is_ok_and(|token| token.expires_at_ms >= at_ms + round.pause_ms + 10 * MINUTE_MS)
    }

    #[test]
    fn credentials_are_renewed_halfway_and_a_token_always_has_most_of_its_time_left() {
        let (fetches, rounds) = run(100, |now_ms| until(Some(now_ms + 60 * MINUTE_MS)));
        assert_eq!(fetches, [0, 30, 60, 90].map(|minutes| minutes * MINUTE_MS));
        assert!(rounds.iter().all(has_ten_minutes_left));
        let (fetches, rounds) = run(100, |_| until(None));
        assert!(fetches == [0] && rounds.iter().all(has_ten_minutes_left));
    }

    #[test]
    fn a_source_that_repeats_its_credentials_until_five_minutes_before_their_expiry_is_asked_a_few_times() {
        let hours = |now_ms| if now_ms < 355 * MINUTE_MS { 6 } else { 12 };
        let (fetches, rounds) = run(400, |now_ms| until(Some(hours(now_ms) * 60 * MINUTE_MS)));
        assert_eq!(fetches.len(), 8);
        assert!(rounds.iter().all(|(_, round)| round.condition == Condition::Working));
    }

    #[test]
    fn while_the_source_fails_tokens_are_signed_until_the_credentials_expire() {
        let down = Error::NoResponse { service: "STS".to_owned(), why: "is down".to_owned() };
        let (fetches, rounds) = run(80, |now_ms| match now_ms / MINUTE_MS {
            1..70 => Err(down.clone()),
            _ => until(Some(now_ms + 60 * MINUTE_MS)),
        });
        let pauses: Vec<u64> = fetches[1..9].windows(2).map(|pair| (pair[1] - pair[0]) / 1_000).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 30, 30]);
        for (at_ms, Round { token, condition, message, .. }) in rounds {
            let (expected, words) = match at_ms / MINUTE_MS {
                30..60 => (Condition::Failing, "which expire at 1970-01-01T01:00:00Z: STS is down"),
                60..70 => (Condition::Failed, "no token for Amazon MSK: STS is down"),
                _ => (Condition::Working, ""),
            };
            assert!(condition == expected && message.ends_with(words), "{at_ms}: {condition:?} {message}");
            assert_eq!(token.is_err(), expected == Condition::Failed);
        }
    }

    #[test]
    fn expired_credentials_are_a_failure_and_do_not_replace_valid_ones() {
        let mut renewal = Renewal::default();
        renewal.record(until(Some(9_000)), 0);
        renewal.record(until(Some(1_000)), 5_000);
        let Round { token, message, .. } = renewal.round("eu-west-1", 5_000);
        assert_eq!(token.map(|token| token.expires_at_ms), Ok(9_000));
        assert!(message.contains("expired at 1970-01-01T00:00:01Z"), "{message}");
    }
}
