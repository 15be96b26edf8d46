//! Requests to a provider's archive for a period, and for its order books.
#![allow(deprecated, reason = "the released client of an archive is tested too")]

use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use twinfeed_model::{
    connector::Config,
    spec::{ConnectorSpec, FeedOptions},
};
use twinfeed_websocket::{Archive, ArchiveQuery, RequestError, Subscription, fetch_book};

use crate::kit::{Listening, listen, request_head, subscription, texts};

/// Returns the configuration with these keys, in which `HTTP` stands for the server.
pub(crate) fn config(server: &str, keys: &[(&str, &str)]) -> Config {
    let http = server.replace("ws://", "http://").replace("/feed", "");
    let least = [("websocket.url", server), ("kafka.topic", "t")];
    least.iter().chain(keys).map(|(key, value)| ((*key).to_owned(), value.replace("HTTP", &http))).collect()
}

pub(crate) fn configure(server: &Listening, keys: &[(&str, &str)]) -> (Subscription, FeedOptions) {
    let config = config(&server.url, keys);
    let pairs: Vec<(&str, &str)> = config.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    (subscription(&server.url, &pairs), FeedOptions::of(&config))
}

/// Answers one request with each status and body, and returns the requests.
pub(crate) async fn serve(server: &Listening, responses: &[(&str, &str)]) -> Vec<String> {
    let mut requests = Vec::new();
    for (status, body) in responses {
        let mut tcp = server.tcp().await;
        let head = request_head(&mut tcp).await;
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut sent = vec![0; length.unwrap_or(0)];
        tcp.read_exact(&mut sent).await.expect("a body");
        requests.push(head + std::str::from_utf8(&sent).expect("a text"));
        let answer = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        tcp.write_all(answer.as_bytes()).await.expect("written");
    }
    requests
}

/// Fetches a period of the symbol `BTC/USD`. Returns the messages and the requests.
async fn fetch(keys: &[(&str, &str)], responses: &[(&str, &str)]) -> (Result<String, RequestError>, Vec<String>) {
    let server = listen().await;
    let fast = [("twinfeed.symbols", "BTC/USD"), ("twinfeed.backfill.requests.per.minute", "60000")];
    let (feed, options) = configure(&server, &[&fast, keys].concat());
    let archive = Archive::new(feed, options.archive.expect("an archive"));
    let query = ArchiveQuery::period(1_500, 61_500, Some("BTC/USD"), Some("0x1f"));
    let (found, requests) = tokio::join!(archive.fetch(&query, 2, archive.spec().bytes_max), serve(&server, responses));
    (found.map(|frames| texts(&frames).join(" ")), requests)
}

fn targets(requests: &[String]) -> Vec<&str> {
    requests.iter().filter_map(|request| request.split(' ').nth(1)).collect()
}

#[tokio::test]
async fn a_period_is_posted_with_a_signature_over_its_placeholders() {
    let body = r#"{"pair":"{symbol}","from":{from_s},"to":{to_s},"at":"{from_iso}"}"#;
    let keys = [
        ("twinfeed.backfill.url", "HTTP/trades/{symbol_lower}?to={to_ms}"),
        ("twinfeed.backfill.method", "post"),
        ("twinfeed.backfill.body", body),
        ("twinfeed.backfill.headers", r#"{"X-Sign":"${var:sign}"}"#),
        ("twinfeed.backfill.message", r#"{"s":"{symbol}","id":{{/id}}}"#),
        ("twinfeed.filter.match", "/id=1 || /id=3"),
        ("twinfeed.vars.sign.type", "digest"),
        ("twinfeed.vars.sign.encoding", "hex"),
        ("twinfeed.vars.sign.message", &format!("/trades/{{symbol_lower}}{body}")),
        // Only the feed uses this call.
        ("twinfeed.vars.token.type", "http"),
        ("twinfeed.vars.token.url", "HTTP/token"),
    ];
    let (found, requests) = fetch(&keys, &[("200 OK", r#"[{"id":1},{"id":2},{"id":3}]"#)]).await;
    assert_eq!(found.as_deref(), Ok(r#"{"s":"BTC/USD","id":1} {"s":"BTC/USD","id":3}"#));
    let sent = r#"{"pair":"BTC/USD","from":1,"to":62,"at":"1970-01-01T00:00:01.500Z"}"#;
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, format!("/trades/btc%2Fusd{sent}").as_bytes());
    let digest: String = digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    let request = &requests[0];
    assert!(request.starts_with("POST /trades/btc%2Fusd?to=61500 ") && request.ends_with(sent), "{request}");
    assert!(request.contains(&format!("x-sign: {digest}")) && request.contains("application/json"), "{request}");
}

#[tokio::test]
async fn pages_are_followed_by_token_by_number_and_by_the_last_item() {
    let url = ("twinfeed.backfill.url", "HTTP/?from={from_ms}&to={to_ms}&page={page}");
    let pages = |requests: &[String]| {
        targets(requests).iter().map(|it| it.rsplit('=').next().unwrap_or_default()).collect::<Vec<_>>().join(",")
    };

    let keys = [url, ("twinfeed.backfill.list", "/list"), ("twinfeed.backfill.page.field", "/next")];
    let responses = [r#"{"list":[1,1],"next":"a&b"}"#, r#"{"list":[],"next":"c"}"#, r#"{"list":[1],"next":null}"#];
    let (found, requests) = fetch(&keys, &responses.map(|body| ("200 OK", body))).await;
    assert_eq!((found.as_deref(), pages(&requests).as_str()), (Ok("1 1 1"), ",a%26b,c"));

    let (found, requests) = fetch(&[url], &["[1]", "[2]", "[]"].map(|body| ("200 OK", body))).await;
    assert_eq!((found.as_deref(), pages(&requests).as_str()), (Ok("1 2"), "1,2,3"));

    let keys = [url, ("twinfeed.backfill.page.first", "{from_ms}"), ("twinfeed.backfill.page.message.field", "/0")];
    let responses = ["[[7,1],[8,2]]", "[[8,2],[8,3],[9,4]]", "[[9,4]]"];
    let (found, requests) = fetch(&keys, &responses.map(|body| ("200 OK", body))).await;
    assert_eq!((found.as_deref(), pages(&requests).as_str()), (Ok("[7,1] [8,2] [8,3] [9,4]"), "1500,8,9"));
}

#[tokio::test]
async fn an_answer_that_may_be_incomplete_is_an_error() {
    let url = ("twinfeed.backfill.url", "HTTP/?from={from_ms}&page={page}");
    let by_token = [url, ("twinfeed.backfill.list", "/list"), ("twinfeed.backfill.page.field", "/next")];
    let by_item = [url, ("twinfeed.backfill.page.first", "7"), ("twinfeed.backfill.page.message.field", "/0")];
    let full = format!("[{}]", ["[7]"; 100].join(","));
    let large = format!(r#"["{}"]"#, "x".repeat(2_000));
    for (keys, responses, why) in [
        (&[url][..], &["[1]", "[1]"][..], "the same page twice"),
        (&by_item, &[full.as_str()], "than fit on a page"),
        (&by_token, &[r#"{"list":[],"next":"${env:HOME}"}"#], "looks like a reference"),
        (&[url, ("twinfeed.backfill.bytes.max", "1024")], &[large.as_str()], "raise twinfeed.backfill.bytes.max"),
    ] {
        let responses: Vec<_> = responses.iter().map(|body| ("200 OK", *body)).collect();
        let (found, _) = fetch(keys, &responses).await;
        assert!(found.as_ref().is_err_and(|error| error.reason.contains(why)), "{why}: {found:?}");
    }
}

#[tokio::test]
async fn a_request_is_repeated_during_an_outage_but_not_after_a_refusal() {
    let keys = [("twinfeed.backfill.url", "HTTP/?after={cursor}"), ("twinfeed.backfill.cursor.field", "/block")];
    let (found, requests) = fetch(&keys, &[("429 Too Many Requests", ""), ("200 OK", "[1]")]).await;
    assert_eq!((found.as_deref(), targets(&requests)), (Ok("1"), vec!["/?after=0x1f"; 2]));
    let (found, _) = fetch(&keys, &[("503 Unavailable", ""), ("429 Too Many Requests\r\nRetry-After: 7", "")]).await;
    assert!(found.is_err_and(|error| error.concerns_all && error.retry_after.is_some_and(|wait| wait.as_secs() == 7)));
    let (found, _) = fetch(&keys, &[("404 Not Found", "")]).await;
    assert!(found.is_err_and(|error| !error.concerns_all));
}

#[tokio::test]
async fn a_long_period_is_requested_in_parts_within_the_rate_limit_and_after_retry_after() {
    let keys = [
        ("twinfeed.backfill.url", "HTTP/{from_ms}-{to_ms}"),
        ("twinfeed.backfill.period.max.ms", "25000"),
        ("twinfeed.backfill.requests.per.minute", "300"),
    ];
    let responses = [
        ("200 OK", "[1,2]"),
        ("429 Too Many Requests\r\nRetry-After: 1", ""),
        ("200 OK", "[2,3,3]"),
        ("200 OK", "[4]"),
    ];
    let start = Instant::now();
    let (found, requests) = fetch(&keys, &responses).await;
    assert_eq!(targets(&requests), ["/1500-26500", "/26500-51500", "/26500-51500", "/51500-61500"]);
    assert_eq!(found.as_deref(), Ok("1 2 3 3 4"));
    assert!(start.elapsed() >= Duration::from_millis(200 + 1_000 + 200));
}

const BOOKS: [(&str, &str); 4] = [
    ("twinfeed.snapshot.url", "HTTP/book?symbol={symbol}"),
    ("twinfeed.symbol.field", "/s"),
    ("twinfeed.snapshot.sequence.field", "/data/id"),
    ("twinfeed.snapshot.update.sequence.field", "/u"),
];

#[tokio::test]
async fn a_book_is_fetched_with_its_number_and_wrapped_with_its_symbol() {
    let server = listen().await;
    let keys = [
        ("twinfeed.snapshot.method", "POST"),
        ("twinfeed.snapshot.body", "symbol={symbol}"),
        ("twinfeed.snapshot.headers", r#"{"X-Key":"k"}"#),
        ("twinfeed.snapshot.message", r#"{"s":"{symbol}","books":[{response}]}"#),
        ("twinfeed.snapshot.update.previous.field", "/pu"),
        ("twinfeed.snapshot.update.match", "/e=depth"),
    ];
    let (feed, options) = configure(&server, &[&BOOKS[..], &keys].concat());
    let books = options.books.expect("books");
    let responses = [("200 OK", "{\"data\":{\"id\":\"12\"}}\n")];
    let (book, requests) = tokio::join!(fetch_book(&feed, &books, "A&B"), serve(&server, &responses));
    let (number, frame) = book.expect("a book");
    assert_eq!((number, texts(&[frame])), (12, vec![r#"{"s":"A&B","books":[{"data":{"id":"12"}}]}"#]));
    let request = &requests[0];
    assert!(
        request.starts_with("POST /book?symbol=A%26B ")
            && request.contains("x-key: k")
            && request.ends_with("symbol=A%26B")
    );
    for body in [r#"{"code":"400100"}"#, r#"{"data":{"id":1}},"x":1"#] {
        let responses = [("200 OK", body)];
        let (book, _) = tokio::join!(fetch_book(&feed, &books, "A"), serve(&server, &responses));
        assert!(book.is_err_and(|error| error.reason.contains("twinfeed.snapshot.sequence.field")), "{body}");
    }
    let update = books.update(br#"{"e":"depth","s":"A","pu":4,"u":9}"#).expect("an update");
    assert_eq!((update.symbol.as_str(), update.first, update.last), ("A", Some(5), 9));
    assert_eq!(books.update(br#"{"e":"ticker","s":"A","u":9}"#), None);
}

#[test]
fn the_settings_of_books_become_their_rules_and_each_changes_the_digest() {
    let books = |keys: &[(&str, &str)]| {
        FeedOptions::of(&config("ws://127.0.0.1:1/feed", &[&BOOKS[..], keys].concat())).books.expect("books")
    };
    let rate = ("twinfeed.snapshot.requests.per.minute", "7");
    let interval = ("twinfeed.snapshot.interval.ms", "5000");
    let first = ("twinfeed.snapshot.update.first.field", "/U");
    let set = books(&[rate, interval, first]);
    assert_eq!((set.rules().requests_per_minute, set.rules().interval_ms), (7, 5_000));
    assert_eq!(set.update(br#"{"s":"A","U":4,"u":9}"#).expect("an update").first, Some(4));

    let digest = books(&[]).rules().digest;
    assert_eq!(books(&[]).rules().digest, digest);
    for key in [rate, interval, first, ("twinfeed.snapshot.headers", r#"{"X-Key":"k"}"#)] {
        assert_ne!(books(&[key]).rules().digest, digest, "{key:?}");
    }
    let body = |body| books(&[("twinfeed.snapshot.body", body)]).rules().digest;
    assert_ne!(body("depth=5"), body("depth=9"));
}

#[test]
fn an_archive_and_books_work_with_each_other_feature_or_are_refused() {
    let period = [("twinfeed.backfill.url", "HTTP/?from={from_ms}")];
    let numbers = [("twinfeed.dedup.mode", "sequence"), ("twinfeed.dedup.sequence.field", "/n")];
    let cursor = [("twinfeed.cursor.field", "/c"), ("twinfeed.cursor.parameter", "c")];
    let holdback = [numbers[0], numbers[1], ("twinfeed.dedup.holdback.ms", "100")];
    let url = |url| [("twinfeed.backfill.url", url)];
    let refusal = |first: &[(&str, &str)], second: &[(&str, &str)]| {
        let errors = ConnectorSpec::parse("c", &config("ws://127.0.0.1:1/feed", &[first, second].concat())).err();
        errors.map(|errors| errors.into_iter().map(|error| error.message).collect::<Vec<_>>().join("; "))
    };
    for other in [
        &numbers[..],
        &[("twinfeed.split", "true")],
        &[("twinfeed.filter.match", "/a")],
        &[("twinfeed.websocket.renew.match", "/bye")],
    ] {
        assert_eq!((refusal(&period, other), refusal(&BOOKS, other)), (None, None), "{other:?}");
    }
    assert_eq!((refusal(&period, &BOOKS), refusal(&url("HTTP/{cursor}"), &cursor)), (None, None));
    for (first, second, why) in [
        (&url("HTTP/{from}")[..], &[][..], "without sequence numbers"),
        (&url("HTTP/{from}/{to_ms}"), &numbers, "belongs to a request by sequence number"),
        (&url("HTTP/{to_ms}"), &[], "but not its start"),
        (&url("HTTP/{symbol}/{from_s}"), &[], "needs the list twinfeed.symbols"),
        (&url("HTTP/{cursor}"), &[], "needs a cursor in the records"),
        (&url("ftp://h/{from_s}"), &[], "Not an https:// URL"),
        (&period, &[("twinfeed.dedup.mode", "none")], "cannot be combined"),
        (&period, &[("twinfeed.backfill.page.field", "/next")], "without {page} in the request"),
        (&period, &[("twinfeed.backfill.method", "GET"), ("twinfeed.backfill.body", "x")], "has no body"),
        (&[("twinfeed.backfill.age.max.ms", "5000")], &[], "without twinfeed.backfill.url"),
        (&url("HTTP/{from_ms}/{to_cursor}"), &[], "has no {cursor} to begin it"),
        (&period, &[("twinfeed.backfill.cursor.end", "latest")], "without {to_cursor} in the request"),
        (&period, &[("twinfeed.backfill.match", "trade")], "expected a condition"),
        (&period, &[("twinfeed.backfill.success.match", "/code=")], "has no value"),
        (&period, &[("twinfeed.backfill.time.field", "T")], "not a JSON pointer"),
        (&[("twinfeed.backfill.compacted", "true")], &[], "without twinfeed.backfill.url"),
        (&BOOKS[..1], &[], "without twinfeed.symbol.field"),
        (&BOOKS, &cursor, "a replay repeats updates"),
        (&BOOKS, &holdback, "to arrive in order"),
        (&BOOKS, &[("twinfeed.snapshot.match", "/book")], "its own snapshots"),
        (&BOOKS, &[("twinfeed.snapshot.message", r#"{"book":"{response}"}"#)], "in the place of one value"),
        (&BOOKS, &[period[0], ("twinfeed.snapshot.message", "{response}")], "mistaken for a backfilled message"),
    ] {
        let refusal = refusal(first, second);
        assert!(refusal.as_ref().is_some_and(|text| text.contains(why)), "{why}: {refusal:?}");
    }
}
