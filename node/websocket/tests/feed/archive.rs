//! Requests to a provider's archive for a period, and for its order books.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use twinfeed_model::{
    connector::Config,
    spec::{ConnectorSpec, FeedOptions},
};
use twinfeed_websocket::{Provider, Subscription};
use twinfeed_writer::fill::{ArchivePage, ArchiveRange, ArchiveRequest, FetchError, Window};

use crate::kit::{Listening, listen, options, request_head, subscription, texts};

/// Returns the configuration with these keys, in which `HTTP` stands for the server.
pub(crate) fn config(server: &str, keys: &[(&str, &str)]) -> Config {
    let http = server.replace("ws://", "http://").replace("/feed", "");
    let least = [("websocket.url", server), ("kafka.topic", "t")];
    least.iter().chain(keys).map(|(key, value)| ((*key).to_owned(), value.replace("HTTP", &http))).collect()
}

pub(crate) fn configure(server: &Listening, keys: &[(&str, &str)]) -> (Subscription, FeedOptions) {
    let config = config(&server.url, keys);
    let pairs: Vec<(&str, &str)> = config.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    (subscription(&server.url, &pairs), options(&config))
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
        let answer = format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        tcp.write_all(answer.as_bytes()).await.expect("written");
    }
    requests
}

/// Sends a request as the daemon does, and answers it with this status and body. Returns the result and what was sent.
pub(crate) async fn fetch(
    keys: &[(&str, &str)],
    request: &ArchiveRequest,
    response: (&str, &str),
) -> (Result<ArchivePage, FetchError>, String) {
    let server = listen().await;
    let (feed, options) = configure(&server, keys);
    let provider = Provider::new(feed, &options);
    let spec = options.archive.expect("an archive");
    let responses = [response];
    let (page, mut requests) = tokio::join!(provider.page(&spec, request), serve(&server, &responses));
    (page, requests.remove(0))
}

/// Returns the message of each item, or `None` if the connector filters it.
pub(crate) fn messages(page: &ArchivePage) -> Vec<Option<&str>> {
    page.items.iter().map(|item| str::from_utf8(item.message.as_ref()?).ok()).collect()
}

#[tokio::test]
async fn a_period_is_posted_with_a_signature_over_its_placeholders() {
    let body = r#"{"pair":"{symbol}","from":{from_s},"to":{to_s},"at":"{from_iso}"}"#;
    let keys = [
        ("twinfeed.symbols", "BTC/USD"),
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
    let range = ArchiveRange::Window(Window { from_ms: 1_500, to_ms: 61_500, ..Window::default() });
    let period = ArchiveRequest { symbol: "BTC/USD".into(), range, page: None };
    let (page, request) = fetch(&keys, &period, ("200 OK", r#"[{"id":1},{"id":2},{"id":3}]"#)).await;
    let expected = [Some(r#"{"s":"BTC/USD","id":1}"#), None, Some(r#"{"s":"BTC/USD","id":3}"#)];
    assert_eq!(messages(&page.expect("a page")), expected);
    let sent = r#"{"pair":"BTC/USD","from":1,"to":62,"at":"1970-01-01T00:00:01.500Z"}"#;
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, format!("/trades/btc%2Fusd{sent}").as_bytes());
    let digest: String = digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    assert!(request.starts_with("POST /trades/btc%2Fusd?to=61500 ") && request.ends_with(sent), "{request}");
    assert!(request.contains(&format!("x-sign: {digest}")) && request.contains("application/json"), "{request}");
}

pub(crate) const BOOKS: [(&str, &str); 4] = [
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
    let provider = Provider::new(feed, &options);
    let books = options.books.expect("books");
    let responses = [("200 OK", "{\"data\":{\"id\":\"12\"}}\n")];
    let (book, requests) = tokio::join!(provider.book(&books, "A&B"), serve(&server, &responses));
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
        let (book, _) = tokio::join!(provider.book(&books, "A"), serve(&server, &responses));
        assert!(book.is_err_and(|error| error.reason.contains("twinfeed.snapshot.sequence.field")), "{body}");
    }
    let update = books.update(br#"{"e":"depth","s":"A","pu":4,"u":9}"#).expect("an update");
    assert_eq!((update.symbol.as_str(), update.first, update.last), ("A", Some(5), 9));
    assert_eq!(books.update(br#"{"e":"ticker","s":"A","u":9}"#), None);
}

#[test]
fn the_settings_of_books_become_their_rules_and_each_changes_the_digest() {
    let books = |keys: &[(&str, &str)]| {
        options(&config("ws://127.0.0.1:1/feed", &[&BOOKS[..], keys].concat())).books.expect("books")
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
