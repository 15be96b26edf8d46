//! Per-connection messages and their timing: greeting, acknowledgements, replies, heartbeats and empty keep-alives.
//! Pure: the caller passes the time.

use std::time::Duration;

use tokio::time::Instant;

use super::{
    super::own_message::{Ack, OwnMessage, OwnMessageKind},
    ConnectionMessageArgs,
};

/// A periodic timer.
#[derive(Debug, Clone, Copy)]
struct Every {
    interval: Duration,
    next: Instant,
}

impl Every {
    fn new(ms: Option<u64>, now: Instant) -> Option<Self> {
        let interval = Duration::from_millis(ms?.max(1));
        Some(Self { interval, next: now + interval })
    }

    /// Returns true if the timer is due, and restarts it. Missed ticks are skipped.
    fn take(of: &mut Option<Self>, now: Instant) -> bool {
        let Some(every) = of.as_mut().filter(|every| every.next <= now) else { return false };
        every.next = now + every.interval;
        true
    }
}

/// The state of the connection's subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Subscription {
    /// Waiting for a text message from the subscriber.
    Awaited,
    StartsAt(Instant),
    Active,
}

/// The generator of one connection's own messages.
#[derive(Debug)]
pub(super) struct OwnMessageSource {
    connection: u64,
    seed: u64,
    sent: u64,
    greets_at: Option<Instant>,
    heartbeat: Option<Every>,
    keep_alive: Option<Every>,
    answers: bool,
    acks: u16,
    subscribe_delay: Duration,
    subscription: Subscription,
}

impl OwnMessageSource {
    pub(super) fn new(connection: u64, seed: u64, message_args: &ConnectionMessageArgs, now: Instant) -> Self {
        let subscribe_delay = Duration::from_millis(message_args.subscribe_delay_ms.into());
        let subscription = if message_args.await_subscription {
            Subscription::Awaited
        } else {
            Subscription::StartsAt(now + subscribe_delay)
        };
        Self {
            connection,
            seed,
            sent: 0,
            greets_at: message_args.greet_after_ms.map(|ms| now + Duration::from_millis(ms)),
            heartbeat: Every::new(message_args.heartbeat_every_ms, now),
            keep_alive: Every::new(message_args.keep_alive_every_ms, now),
            answers: message_args.answer,
            acks: message_args.acks,
            subscribe_delay,
            subscription,
        }
    }

    /// Returns the greeting that is sent immediately on connect.
    pub(super) fn welcome(&mut self) -> String {
        self.own(OwnMessageKind::Greeting)
    }

    /// Activates the subscription if it is due at `now`, and returns its acknowledgements.
    pub(super) fn subscribe(&mut self, now: Instant) -> Option<Vec<String>> {
        self.subscribes_at().filter(|at| *at <= now)?;
        self.subscription = Subscription::Active;
        Some((1..=self.acks.into()).map(|ack| Ack { ack, seed: self.seed }.payload()).collect())
    }

    fn subscribes_at(&self) -> Option<Instant> {
        match self.subscription {
            Subscription::StartsAt(at) => Some(at),
            Subscription::Awaited | Subscription::Active => None,
        }
    }

    /// Returns the time at which the next message is due; None if there is none.
    pub(super) fn due(&self) -> Option<Instant> {
        let every = |of: Option<Every>| of.map(|every| every.next);
        [self.greets_at, self.subscribes_at(), every(self.heartbeat), every(self.keep_alive)]
            .into_iter()
            .flatten()
            .min()
    }

    /// Returns the message that is due at `now`. An empty text is a keep-alive.
    pub(super) fn take(&mut self, now: Instant) -> Option<String> {
        if self.greets_at.is_some_and(|at| at <= now) {
            self.greets_at = None;
            return Some(self.own(OwnMessageKind::Greeting));
        }
        if Every::take(&mut self.heartbeat, now) {
            return Some(self.own(OwnMessageKind::Heartbeat));
        }
        Every::take(&mut self.keep_alive, now).then(String::new)
    }

    /// Handles a text message from the subscriber and returns the reply, if any. Messages before the greeting are ignored.
    pub(super) fn on_text(&mut self, now: Instant) -> Option<String> {
        if self.greets_at.is_some() {
            return None;
        }
        if self.subscription == Subscription::Awaited {
            self.subscription = Subscription::StartsAt(now + self.subscribe_delay);
        }
        self.answers.then(|| self.own(OwnMessageKind::Answer))
    }

    /// Returns true if feed messages may be sent.
    pub(super) fn is_subscribed(&self) -> bool {
        self.subscription == Subscription::Active
    }

    fn own(&mut self, own: OwnMessageKind) -> String {
        self.sent += 1;
        OwnMessage { own, connection: self.connection, number: self.sent, seed: self.seed }.payload()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn per_connection_messages_are_sent_on_time_and_numbered() {
        let now = Instant::now();
        let ms = |ms| now + Duration::from_millis(ms);
        let message_args = ConnectionMessageArgs {
            greet_after_ms: Some(10),
            heartbeat_every_ms: Some(100),
            keep_alive_every_ms: Some(250),
            answer: true,
            ..ConnectionMessageArgs::default()
        };
        let mut own_messages = OwnMessageSource::new(7, 1, &message_args, now);
        assert_eq!(own_messages.subscribe(now), Some(Vec::new()));
        assert_eq!((own_messages.due(), own_messages.take(ms(9))), (Some(ms(10)), None));
        assert_eq!(own_messages.on_text(now), None, "messages before the greeting are ignored");
        assert!(
            own_messages.take(ms(10)).is_some_and(|text| text.contains("greeting\",\"connection\":7,\"number\":1"))
        );
        assert!(own_messages.on_text(now).is_some_and(|text| text.contains("answer\",\"connection\":7,\"number\":2")));
        assert!(
            own_messages.take(ms(100)).is_some_and(|text| text.contains("heartbeat\",\"connection\":7,\"number\":3"))
        );
        assert_eq!(own_messages.due(), Some(ms(200)));
        assert!(own_messages.take(ms(260)).is_some_and(|text| text.contains("\"number\":4")));
        assert_eq!((own_messages.take(ms(260)), own_messages.take(ms(260))), (Some(String::new()), None));
    }

    #[test]
    fn a_subscription_before_the_greeting_is_ignored() {
        let now = Instant::now();
        let message_args = ConnectionMessageArgs {
            greet_after_ms: Some(0),
            await_subscription: true,
            ..ConnectionMessageArgs::default()
        };
        let mut own_messages = OwnMessageSource::new(1, 1, &message_args, now);
        assert_eq!(
            (own_messages.on_text(now), own_messages.subscribe(now), own_messages.is_subscribed()),
            (None, None, false)
        );
        assert!(own_messages.take(now).is_some());
        assert_eq!(
            (own_messages.on_text(now), own_messages.subscribe(now), own_messages.is_subscribed()),
            (None, Some(Vec::new()), true)
        );
    }

    #[test]
    fn a_slow_subscription_is_acknowledged_once_after_its_delay() {
        let now = Instant::now();
        let ms = |ms| now + Duration::from_millis(ms);
        let message_args = ConnectionMessageArgs {
            acks: 2,
            subscribe_delay_ms: 50,
            await_subscription: true,
            ..ConnectionMessageArgs::default()
        };
        let mut own_messages = OwnMessageSource::new(1, 9, &message_args, now);
        own_messages.on_text(ms(100));
        assert_eq!(
            (own_messages.due(), own_messages.subscribe(ms(149)), own_messages.is_subscribed()),
            (Some(ms(150)), None, false)
        );
        assert_eq!(own_messages.subscribe(ms(150)).unwrap(), [r#"{"ack":1,"seed":9}"#, r#"{"ack":2,"seed":9}"#]);
        own_messages.on_text(ms(200));
        assert_eq!((own_messages.subscribe(ms(300)), own_messages.is_subscribed()), (None, true));
    }
}
