//! After any gap, the topic has each published message exactly as often as it was published.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use serde_json::{Value, json};

use crate::providers::{
    provider::{Provider, Published, Response, Ticker, list, now_ms, parameter},
    stream::Stream,
};

const TOO_MANY: &str = "429 Too Many Requests\r\nRetry-After: 1";

/// Publishes a numbered trade every 10 ms, for the symbols A and B in turn. With `has_repeats`, every tenth is sent twice.
fn start_trading(provider: &Arc<Provider>, has_repeats: bool) -> Ticker {
    let provider = Arc::clone(provider);
    Ticker::start(Duration::from_millis(10), move |count| {
        let trade = json!({"s": (["A", "B"][count % 2]), "n": count / 2 + 1}).to_string();
        if has_repeats && count % 10 == 0 {
            provider.publish(trade.clone(), false);
        }
        provider.publish(trade, false);
    })
}

fn field(message: &Published, name: &str) -> Value {
    message.json()[name].take()
}

fn wait_published(stream: &Stream, provider: &Provider, count: usize) {
    let until = provider.published().len() + count;
    stream.cluster.wait_until("more trades", || provider.published().len() >= until);
}

fn assert_exact(stream: &Stream, provider: &Provider) {
    let mut published = provider.published();
    stream.cluster.wait_until("every message", || stream.records().len() >= published.len());
    let mut written = stream.values();
    published.sort();
    written.sort();
    let first_difference = published.iter().zip(&written).find(|(published, written)| published != written);
    assert_eq!((written.len(), first_difference), (published.len(), None));
}

/// Answers with 50 trades of one symbol in a period, and the position of the next ones.
fn page_of_period(target: &str, published: Vec<Published>) -> Response {
    let period = parameter(target, "from").parse().unwrap()..=parameter(target, "to").parse().unwrap();
    let is_wanted = |it: &Published| period.contains(&it.at_ms) && field(it, "s") == parameter(target, "symbol");
    let wanted: Vec<Published> = published.into_iter().filter(is_wanted).collect();
    let start: usize = parameter(target, "page").parse().unwrap_or(0);
    let next = json!(Some(start + 50).filter(|next| *next < wanted.len()));
    ("200 OK", format!(r#"{{"trades":{},"next":{next}}}"#, list(wanted.into_iter().skip(start).take(50))))
}

#[test]
fn an_outage_is_filled_by_the_next_owner_and_any_period_on_request() {
    let lacks_b = Arc::new(AtomicBool::new(true));
    let is_lacking = Arc::clone(&lacks_b);
    let requests = AtomicU64::new(0);
    let provider = Arc::new(Provider::start(move |target, published| match requests.fetch_add(1, Ordering::SeqCst) {
        1 => (TOO_MANY, String::new()),
        _ if parameter(target, "symbol") == "B" && is_lacking.load(Ordering::SeqCst) => {
            ("404 Not Found", String::new())
        }
        _ => page_of_period(target, published()),
    }));
    let keys = [
        ("twinfeed.symbols", "A,B"),
        ("twinfeed.backfill.url", "HTTP/trades?symbol={symbol}&from={from_ms}&to={to_ms}&page={page}"),
        ("twinfeed.backfill.list", "/trades"),
        ("twinfeed.backfill.page.field", "/next"),
        ("twinfeed.backfill.requests.per.minute", "6000"),
        ("twinfeed.backfill.margin.ms", "500"),
    ];
    let mut stream = Stream::start("by-period", &provider, &keys);
    let trading = start_trading(&provider, true);
    wait_published(&stream, &provider, 100);
    provider.set_down(true);
    wait_published(&stream, &provider, 300);
    provider.set_down(false);

    // The first owner can write only the trades of A, and the gap stays open.
    stream.cluster.wait_until("the failure", || {
        stream.events("backfill.failed").iter().any(|why| why.contains("B: ") && why.contains("404"))
    });
    let owner = stream.owner();
    assert!(stream.gaps(&owner).is_some_and(|(open, filled)| open > 0 && filled == 0));
    let (_, owner) = stream.kill_owner();
    lacks_b.store(false, Ordering::SeqCst);
    stream
        .cluster
        .wait_until("no open gap", || stream.gaps(&owner).is_some_and(|(open, filled)| open == 0 && filled > 0));
    drop(trading);
    assert_exact(&stream, &provider);

    // No subscription can know that the provider has withheld a message from both.
    let from_ms = now_ms() - 3_000;
    provider.publish(json!({"s": "A", "n": 0}).to_string(), true);
    let time = |at_ms| humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(at_ms));
    let command =
        format!("-q connector backfill {} --from {} --to {} -o json", stream.name, time(from_ms), time(now_ms() + 1));
    for expected in ["1", "0"] {
        let (code, text) = stream.cluster.wsctl(&owner, None, &command).unwrap();
        let written = serde_json::from_str::<Value>(&text).ok().map(|mut counts| counts["written"].take());
        assert_eq!((code, written), (0, Some(json!(expected))), "{text}");
    }
    assert_exact(&stream, &provider);
}

#[test]
fn missing_numbers_are_filled_after_all_nodes_were_killed_although_the_archive_refuses_once() {
    let requests = AtomicU64::new(0);
    let provider = Arc::new(Provider::start(move |target, published| {
        if requests.fetch_add(1, Ordering::SeqCst) == 0 {
            return (TOO_MANY, String::new());
        }
        let from: u64 = parameter(target, "from").parse().unwrap();
        let is_wanted =
            |it: &Published| field(it, "s") == parameter(target, "symbol") && field(it, "n").as_u64() >= Some(from);
        ("200 OK", list(published().into_iter().filter(is_wanted).take(100)))
    }));
    let keys = [
        ("twinfeed.dedup.mode", "sequence"),
        ("twinfeed.dedup.sequence.field", "/n"),
        ("twinfeed.dedup.sequence.by", "/s"),
        ("twinfeed.backfill.url", "HTTP/trades?symbol={channel}&from={from}"),
    ];
    let mut stream = Stream::start("by-number", &provider, &keys);
    provider.publish(json!({"s": "QUIET", "n": 1}).to_string(), false);
    let trading = start_trading(&provider, false);
    stream.cluster.wait_until("some records", || stream.records().len() > 100);
    let nodes = ["n1", "n2", "n3"];
    nodes.iter().for_each(|node| stream.cluster.kill(node).unwrap());
    // No later number shows that this one is missing.
    provider.publish(json!({"s": "QUIET", "n": 2}).to_string(), false);
    wait_published(&stream, &provider, 300);
    nodes.iter().for_each(|node| stream.cluster.start_node(node).unwrap());

    stream
        .cluster
        .wait_until("no open gap", || stream.gaps("n1").is_some_and(|(open, filled)| open == 0 && filled > 0));
    drop(trading);
    assert_exact(&stream, &provider);
    assert!(!stream.events("gap.filled").is_empty());
}
