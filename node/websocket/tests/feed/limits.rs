//! The requests of several connectors to one host: their common budget, their pauses, and their connections.

use std::{
    io::Write as _,
    time::{Duration, Instant},
};

use flate2::{Compression, write::GzEncoder};
use tokio::io::AsyncWriteExt as _;
use twinfeed_model::{
    redaction::redacted_config,
    spec::{ConnectorSpec, FeedOptions},
};
use twinfeed_websocket::Provider;
use twinfeed_writer::fill::{ArchiveRange, ArchiveRequest};

use crate::{
    archive::{config, configure, serve},
    kit::{Listening, listen, request_head},
};

const KEYS: [(&str, &str); 8] = [
    ("twinfeed.dedup.mode", "sequence"),
    ("twinfeed.dedup.sequence.field", "/t"),
    ("twinfeed.dedup.sequence.by", "/s"),
    ("twinfeed.backfill.url", "HTTP/{channel}?before={to_exclusive}"),
    ("twinfeed.symbol.field", "/s"),
    ("twinfeed.snapshot.url", "HTTP/depth/{symbol}"),
    ("twinfeed.snapshot.sequence.field", "/n"),
    ("twinfeed.snapshot.update.sequence.field", "/u"),
];

/// Returns two connectors of one node.
fn providers(server: &Listening, keys: &[(&str, &str)]) -> ([Provider; 2], FeedOptions) {
    let (feed, options) = configure(server, &[&KEYS, keys].concat());
    ([feed.clone(), feed].map(|feed| Provider::new(feed, &options)), options)
}

fn request(range: ArchiveRange) -> ArchiveRequest {
    ArchiveRequest { symbol: "A".into(), range, page: None }
}

#[tokio::test]
async fn books_and_fills_of_two_connectors_wait_for_the_weights_before_them() {
    let server = listen().await;
    let keys = [
        ("twinfeed.host.weight.per.minute", "60000"),
        ("twinfeed.snapshot.weight", "270"),
        ("twinfeed.backfill.weight", "180"),
        ("twinfeed.backfill.latest.url", "HTTP/{channel}/newest"),
    ];
    let ([one, other], options) = providers(&server, &keys);
    let archive = options.archive.expect("an archive");
    let began = Instant::now();
    one.book_turn(&options.books.expect("books"), true).await.expect("a turn");
    for (provider, range, target, earliest_ms) in
        [(&other, ArchiveRange::Latest, "/A/newest ", 300), (&one, ArchiveRange::Numbers(3, 7), "/A?before=8 ", 500)]
    {
        let request = request(range);
        let (page, requests) = tokio::join!(provider.page(&archive, &request), serve(&server, &[("200 OK", "[]")]));
        assert!(page.is_ok() && requests[0].contains(target), "{requests:?}");
        assert!(began.elapsed() >= Duration::from_millis(earliest_ms), "{target}");
    }
}

#[tokio::test]
async fn a_ban_of_a_fill_stops_the_books_of_another_connector() {
    for status in ["403 Forbidden", "418 Banned", "429 Too Many Requests", "503 Busy\r\nRetry-After: 7200"] {
        let server = listen().await;
        let ([one, other], options) = providers(&server, &[]);
        let (archive, request) = (options.archive.expect("an archive"), request(ArchiveRange::Numbers(1, 2)));
        let response = [(status, "")];
        tokio::join!(one.page(&archive, &request), serve(&server, &response)).0.expect_err("refused");
        let error = other.book_turn(&options.books.expect("books"), true).await.expect_err("paused");
        assert!(error.reason.contains(&format!("answered {} to an earlier request", &status[..3])), "{error:?}");
    }
}

#[tokio::test]
async fn books_come_compressed_over_one_connection_and_may_not_expand_beyond_the_limit() {
    let server = listen().await;
    let ([provider, _], options) = providers(&server, &[("twinfeed.websocket.message.bytes.max", "2000")]);
    let books = options.books.expect("books");
    let serving = async {
        let mut tcp = server.tcp().await;
        for padding in [0, 2_000] {
            assert!(request_head(&mut tcp).await.contains("accept-encoding: gzip"));
            let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
            write!(gzip, r#"{{"n":7{:padding$}}}"#, "").expect("compressed");
            let body = gzip.finish().expect("compressed");
            let head = format!("HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\nContent-Length: {}\r\n\r\n", body.len());
            tcp.write_all(&[head.as_bytes(), &body].concat()).await.expect("sent");
        }
    };
    let asking = async {
        assert_eq!(provider.book(&books, "A").await.expect("a book").0, 7);
        assert!(provider.book(&books, "A").await.expect_err("too long").reason.contains("longer than 2000 bytes"));
    };
    tokio::join!(serving, asking);
}

#[tokio::test]
async fn a_page_that_is_too_long_or_is_nested_without_end_is_an_error() {
    let server = listen().await;
    let ([provider, _], options) = providers(&server, &[]);
    let (archive, request) = (options.archive.expect("an archive"), request(ArchiveRange::Numbers(1, 2)));
    for (bytes, why) in [((64 << 20) + 1, "longer than 67108864 bytes"), (1 << 20, "without a list of messages")] {
        let serving = async {
            let mut tcp = server.tcp().await;
            request_head(&mut tcp).await;
            // The client stops reading at its limit.
            let _ = tcp.write_all(format!("HTTP/1.1 200 OK\r\n\r\n{}", "[".repeat(bytes)).as_bytes()).await;
        };
        let error = tokio::join!(provider.page(&archive, &request), serving).0.expect_err("unusable");
        assert!(error.reason.contains(why), "{error:?}");
    }
}

#[test]
fn a_placeholder_in_a_request_is_no_secret() {
    let with = |query: &str| {
        let config = config("wss://h/", &[("twinfeed.backfill.url", &format!("https://h/?{query}"))]);
        let (_, warnings) = ConnectorSpec::parse("c", &config).expect("valid");
        (redacted_config(&config)["twinfeed.backfill.url"].replace("https://h/?", ""), warnings.len())
    };
    for query in ["from={from_ms}&to={to_ms}", "startTime={from_s}&token={page}"] {
        assert_eq!(with(query), (query.to_owned(), 0));
    }
    assert!(!with("from={from_ms}&key=CANARY{to_ms}").0.contains("CANARY"));
}
