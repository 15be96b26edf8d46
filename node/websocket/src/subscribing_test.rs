//! The subscription messages that follow from a server's answers and from silence.

use twinfeed_model::{
    connector::Config,
    report::{Role, WriterReport},
    spec::ConnectorSettings,
};

use super::*;

const SKIP: [(&str, &str); 3] = [
    ("twinfeed.websocket.subscription.ack.match", "'ok'"),
    ("twinfeed.websocket.subscription.reject.match", "'no'"),
    ("twinfeed.websocket.subscription.reject.action", "skip"),
];
const SYMBOLS: [(&str, &str); 4] = [
    ("twinfeed.symbols", "A,B,C,D,E"),
    ("twinfeed.symbols.subscribe", "+{symbols_csv}"),
    ("twinfeed.symbols.per.message", "3"),
    ("twinfeed.symbol.field", "/s"),
];
const SILENCE: [(&str, &str); 2] =
    [("twinfeed.symbols.silence.ms", "60000"), ("twinfeed.symbols.unsubscribe", "-{symbol}")];

fn parse(pairs: &[(&str, &str)]) -> (FeedSpec, FeedOptions) {
    let least = [("websocket.url", "ws://h/x"), ("kafka.topic", "t")];
    let config: Config = least.iter().chain(pairs).map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    let (settings, _) = ConnectorSettings::parse("c", &config).expect("valid");
    (settings.spec.feed, FeedOptions::clone(&settings.options))
}

/// A subscriber, with a server that gives one answer at a time and a clock that advances in steps of 100 ms.
struct Exchange<'a> {
    subscriber: Subscriber<'a>,
    now: Instant,
    turn: Turn,
    answers: VecDeque<String>,
}

impl<'a> Exchange<'a> {
    fn new((feed, options): &'a (FeedSpec, FeedOptions)) -> Self {
        let now = Instant::now();
        Self { subscriber: Subscriber::new(feed, options, true, now), now, turn: Turn::default(), answers: [].into() }
    }

    /// Runs for this many seconds, and returns the messages that were sent. `server` returns the answers to one.
    fn run(&mut self, seconds: u64, server: impl Fn(&str) -> Vec<String>) -> Result<Vec<String>, FatalRejection> {
        let mut sent = Vec::new();
        for _ in 0..seconds * 10 {
            if self.subscriber.due_at().is_some_and(|at| at <= self.now)
                && let Some(message) = self.subscriber.next(self.now)
            {
                sent.push(match message {
                    DueMessage::Subscription(at) => self.subscriber.feed.subscription_messages[at].expose().to_owned(),
                    DueMessage::Symbols { symbols, unsubscribes, .. } => {
                        format!("{}{}", if unsubscribes { '-' } else { '+' }, symbols.join(","))
                    }
                    other => panic!("unexpected {other:?}"),
                });
                self.answers.extend(server(&sent[sent.len() - 1]));
            }
            self.now += Duration::from_millis(100);
            match self.answers.pop_front() {
                Some(answer) if answer.starts_with("ok") => self.subscriber.acknowledged(answer.as_bytes()),
                Some(answer) => self.subscriber.rejected(answer.as_bytes())?,
                None => {}
            }
            self.subscriber.review(self.now, self.turn)?;
            assert!(!self.subscriber.is_overdue(self.now), "{sent:?}");
        }
        Ok(sent)
    }

    fn warning(&self) -> String {
        self.subscriber.warnings("no").join("; ")
    }
}

fn answer(text: &str) -> Vec<String> {
    vec![text.to_owned()]
}

fn accepting(_: &str) -> Vec<String> {
    answer("ok")
}

#[test]
fn messages_in_flight_do_not_wait_for_each_other_and_a_rejection_still_finds_its_symbol() {
    type Server = fn(&str) -> Vec<String>;
    let anonymous: Server = |sent| answer(if sent.contains('B') { "no" } else { "ok" });
    let naming: Server = |sent| answer(if sent.contains('B') { "no b" } else { "ok" });
    let for_each: Server =
        |sent| sent[1..].split(',').map(|it| format!("{} {it}", if it == "B" { "no" } else { "ok" })).collect();
    let parsed = parse(&[&SKIP[..], &SYMBOLS, &[("twinfeed.symbols.unanswered.max", "2")]].concat());
    for (server, expected) in [(anonymous, &["+A", "+B", "+C"][..]), (naming, &["+A,C", "+B"]), (for_each, &["+B"])] {
        let mut exchange = Exchange::new(&parsed);
        assert_eq!(exchange.run(1, |_| Vec::new()).expect("open"), ["+A,B,C", "+D,E"]);
        exchange.answers.extend([server("+A,B,C"), server("+D,E")].concat());
        assert_eq!(exchange.run(3, server).expect("open"), expected);
        assert!(exchange.subscriber.is_complete());
        assert_eq!(exchange.warning(), "rejected symbols: B (last rejection: no)");
    }
}

#[test]
fn messages_in_flight_are_complete_only_with_an_answer_for_each_symbol_however_long_all_answers_take() {
    let parsed = parse(&[&SKIP[..], &SYMBOLS, &[("twinfeed.symbols.unanswered.max", "2")]].concat());
    let mut exchange = Exchange::new(&parsed);
    for symbol in ["D", "A", "E", "B", "C"] {
        exchange.run(8, |_| Vec::new()).expect("open");
        assert!(
            !exchange.subscriber.is_complete() && exchange.subscriber.is_overdue(exchange.now + Duration::from_secs(3))
        );
        exchange.subscriber.acknowledged(format!("ok {symbol}").as_bytes());
    }
    assert!(exchange.subscriber.is_complete());
}

#[test]
fn a_rejected_symbol_is_found_whichever_way_the_server_answers() {
    type Server = fn(&str) -> Vec<String>;
    let anonymous: Server = |sent| answer(if sent.contains('B') { "no" } else { "ok" });
    let naming: Server = |sent| answer(if sent.contains('B') { "no b" } else { "ok" });
    let repeating: Server = |sent| answer(&format!("{} {sent}", if sent.contains('B') { "no" } else { "ok" }));
    let for_each: Server =
        |sent| sent[1..].split(',').map(|it| format!("{} {it}", if it == "B" { "no" } else { "ok" })).collect();
    let parsed = parse(&[&SKIP[..], &SYMBOLS].concat());
    for (server, expected) in [
        (anonymous, &["+A,B,C", "+D,E", "+A", "+B", "+C"][..]),
        (naming, &["+A,B,C", "+D,E", "+A,C", "+B"]),
        (repeating, &["+A,B,C", "+D,E", "+A", "+B", "+C"]),
        (for_each, &["+A,B,C", "+D,E", "+B"]),
    ] {
        let mut exchange = Exchange::new(&parsed);
        assert_eq!(exchange.run(3, server).expect("open"), expected);
        assert!(exchange.subscriber.is_complete());
        assert_eq!(exchange.warning(), "rejected symbols: B (last rejection: no)");
        // The waits are 5 s, 10 s, 20 s and 40 s.
        assert_eq!(exchange.run(60, server).expect("open"), ["+B"; 3]);
        assert_eq!(exchange.run(600, accepting).expect("open"), ["+B"]);
        assert_eq!(exchange.warning(), "");
    }
}

#[test]
fn a_symbol_that_is_rejected_later_is_skipped_but_another_late_error_closes_the_connection() {
    let parsed = parse(&[&SKIP[..], &SYMBOLS].concat());
    let mut exchange = Exchange::new(&parsed);
    exchange.run(60, accepting).expect("open");
    assert_eq!(exchange.subscriber.rejected(b"no session"), Err(FatalRejection));
    assert_eq!(exchange.subscriber.rejected(b"no longer listed: D"), Ok(()));
    assert_eq!(exchange.run(1, |_| answer("no")).expect("open"), ["+D"]);
    assert!(exchange.warning().starts_with("rejected symbols: D "));
    exchange.subscriber.delivered(br#"{"s":"d"}"#);
    assert_eq!(exchange.warning(), "", "it was only subscribed already");
}

#[test]
fn a_hand_written_message_is_skipped_unless_it_is_a_login_or_nothing_is_accepted() {
    let run = |messages: &str, seconds| {
        let parsed = parse(&[&SKIP[..], &[("twinfeed.websocket.subscription.messages", messages)]].concat());
        let mut exchange = Exchange::new(&parsed);
        let answers = |sent: &str| sent.split(' ').filter(|it| ["ok", "no"].contains(it)).map(str::to_owned).collect();
        exchange.run(seconds, answers).map(|sent| (sent.join("|"), exchange.warning()))
    };
    let warning = "the server rejected 1 of the subscription messages (last rejection: no)".to_owned();
    assert_eq!(run(r#"["no","ok"]"#, 8), Ok(("no|ok|no".to_owned(), warning.clone())));
    assert_eq!(run(r#"["no ok"]"#, 8), Ok(("no ok".to_owned(), warning)), "a partial success is not repeated");
    assert_eq!(run(r#"["no ${env:TWINFEED_SECRET_KEY}","ok"]"#, 2), Err(FatalRejection));
    assert_eq!(run(r#"["ok ${env:TWINFEED_SECRET_KEY}","no"]"#, 2), Err(FatalRejection));
    let parsed = parse(&[&SKIP[..], &SYMBOLS].concat());
    assert_eq!(Exchange::new(&parsed).run(3, |_| answer("no")), Err(FatalRejection));
}

#[test]
fn a_silent_symbol_is_subscribed_again_in_its_turn_and_ever_less_often() {
    let parsed = parse(&[&SKIP[..2], &SYMBOLS, &SILENCE].concat());
    let mut exchange = Exchange::new(&parsed);
    // The server has forgotten the subscription, so it rejects the unsubscription.
    let server = |sent: &str| answer(if sent.starts_with('-') { "no" } else { "ok" });
    let run = |exchange: &mut Exchange<'_>, seconds| {
        let second = |_| {
            ["a", "b", "d", "e"]
                .iter()
                .for_each(|it| exchange.subscriber.delivered(format!(r#"{{"s":"{it}"}}"#).as_bytes()));
            exchange.run(1, server).expect("open")
        };
        (0..seconds).flat_map(second).collect::<Vec<_>>().join(" ")
    };
    exchange.turn.is_second = true;
    assert_eq!((run(&mut exchange, 59), exchange.warning()), ("+A,B,C +D,E".to_owned(), String::new()));
    assert_eq!((run(&mut exchange, 8), exchange.warning()), (String::new(), "silent symbols: C".to_owned()));
    exchange.turn.is_relied_on = true;
    assert_eq!(run(&mut exchange, 30), "");
    exchange.turn.is_relied_on = false;
    assert_eq!(run(&mut exchange, 1), "-C +C");
    // The waits are 60 s, 120 s and 240 s, each with the owner's delay.
    assert_eq!(run(&mut exchange, 400), "-C +C -C +C");
    exchange.subscriber.delivered(br#"{"s":"C"}"#);
    assert_eq!((run(&mut exchange, 50), exchange.warning()), (String::new(), String::new()));
}

#[test]
fn a_snapshot_is_not_requested_twice_within_the_span_of_the_merge() {
    let keys = [("twinfeed.symbols", "A"), ("twinfeed.symbols.silence.ms", "1000")];
    let parsed = parse(&[&SKIP[..], &SYMBOLS, &keys].concat());
    let mut exchange = Exchange::new(&parsed);
    let is_subscribed_in = |_: &u64| {
        let has_subscribed = !exchange.run(1, accepting).expect("open").is_empty();
        if has_subscribed {
            exchange.subscriber.delivered(br#"{"s":"A","snapshot":[]}"#);
        }
        has_subscribed
    };
    assert_eq!((0..50).filter(is_subscribed_in).collect::<Vec<_>>(), [0, 20, 40]);
}

#[test]
fn the_two_subscriptions_never_unsubscribe_at_once_or_without_cover() {
    let owner = WriterReport { role: Role::Owner, standby: Some(2), covered: true, ..WriterReport::default() };
    let standby = WriterReport { redundant: true, ..WriterReport::default() };
    let seconds = |report: &WriterReport| {
        (0..16).filter(|second| !Turn::of(Some(report), second * 1_000, false).is_relied_on).collect::<Vec<u64>>()
    };
    assert_eq!((seconds(&standby), seconds(&owner)), (vec![0, 1, 8, 9], vec![4, 5, 12, 13]));
    assert_eq!([&standby, &owner].map(|report| Turn::of(Some(report), 0, false).is_second), [false, true]);
    assert!(seconds(&WriterReport { covered: false, ..owner }).is_empty());
    assert!(seconds(&WriterReport::default()).is_empty());
}
