//! Backfill: fetching messages that no connection delivered from the feed's archive.
#![allow(deprecated, reason = "the released client of an archive is tested too")]

use tokio::io::AsyncWriteExt as _;
use twinfeed_websocket::{Subscription, backfill};
use twinfeed_writer::BackfillRange;

use crate::kit::{Listening, QUICK, listen, request_head, subscription};

/// Returns a subscription that uses this server as its archive.
fn backfill_subscription(archive: &Listening, further: &[(&str, &str)]) -> Subscription {
    let url =
        archive.url.replace("ws://", "http://").replace("/feed", "/v1/{channel}/trades?after={from}&to={to}&n={count}");
    let mut pairs = QUICK.to_vec();
    pairs.extend([
        ("twinfeed.dedup.mode", "sequence"),
        ("twinfeed.dedup.sequence.field", "/t"),
        ("twinfeed.dedup.sequence.by", "/s"),
        ("twinfeed.backfill.url", url.as_str()),
    ]);
    pairs.extend_from_slice(further);
    subscription(&archive.url, &pairs)
}

/// Requests three messages of a symbol. Returns the result and the request line that the server received.
async fn run_backfill(further: &[(&str, &str)], status: &str, body: &str) -> (Result<Vec<String>, String>, String) {
    let archive = listen().await;
    let feed = backfill_subscription(&archive, further);
    let numbers = BackfillRange { channel: r#"BTC/"€""#.into(), from: 7, to: 9 };
    let serving = async {
        let mut tcp = archive.tcp().await;
        let head = request_head(&mut tcp).await;
        let answer = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        tcp.write_all(answer.as_bytes()).await.expect("written");
        head.lines().next().unwrap_or_default().to_owned()
    };
    let (found, received) = tokio::join!(backfill(&feed, &numbers), serving);
    let text = |frame: twinfeed_writer::frame::Frame| String::from_utf8(frame.payload.to_vec()).expect("a text");
    (found.map(|frames| frames.into_iter().map(text).collect()), received)
}

#[tokio::test]
async fn missing_numbers_are_fetched_from_the_archive_and_become_feed_messages() {
    let (found, received) = run_backfill(&[], "200 OK", r#"[{"t":7},{"t":8, "s":"x"}]"#).await;
    assert_eq!(found.as_deref(), Ok(&[r#"{"t":7}"#.to_owned(), r#"{"t":8, "s":"x"}"#.to_owned()][..]));
    assert_eq!(received, "GET /v1/BTC%2F%22%E2%82%AC%22/trades?after=7&to=9&n=3 HTTP/1.1");
    let further = [
        ("twinfeed.backfill.list", "/data/trades"),
        ("twinfeed.backfill.message", r#"{"s":"{channel}","t":{{/id}},"p":{{/price}}}"#),
    ];
    let body = r#"{"data":{"trades":[{"id":7,"price":"0.10"}]}}"#;
    let (found, _) = run_backfill(&further, "200 OK", body).await;
    assert_eq!(found.as_deref(), Ok(&[r#"{"s":"BTC/\"€\"","t":7,"p":"0.10"}"#.to_owned()][..]));
}

#[tokio::test]
async fn a_failed_backfill_reports_the_reason() {
    for (status, body, why) in [
        ("429 Too Many Requests", r#"{"msg":"slow down"}"#, "answered 429: "),
        ("200 OK", r#"{"msg":"none"}"#, "without a list of messages"),
        ("200 OK", "<html>", "without a list of messages"),
    ] {
        let (found, _) = run_backfill(&[], status, body).await;
        assert!(found.as_ref().is_err_and(|text| text.contains(why) && !text.contains("after=7")), "{found:?}");
    }
}
