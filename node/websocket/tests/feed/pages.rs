//! Single requests to a provider's archive, and the rules that the writer gets for it.

use twinfeed_websocket::Provider;
use twinfeed_writer::fill::{Addressing, ArchivePage, ArchiveRange, ArchiveRequest, FetchError, PageOrder, Window};

use crate::{
    archive::{config, configure, fetch, messages},
    kit::{listen, options},
};

const OK: &str = "200 OK";
const PERIOD: (&str, &str) = ("twinfeed.backfill.url", "HTTP/?from={from_ms}");
const PAGED: (&str, &str) = ("twinfeed.backfill.url", "HTTP/?page={page}&to={to_ms}&from={from_ms}");
const LIST: (&str, &str) = ("twinfeed.backfill.list", "/list");

fn request(page: Option<&str>, to_cursor: Option<&str>) -> ArchiveRequest {
    let window =
        Window { from_ms: 1_500, to_ms: 2_500, cursor: Some("0x1f".into()), to_cursor: to_cursor.map(Into::into) };
    ArchiveRequest { symbol: "".into(), range: ArchiveRange::Window(window), page: page.map(Into::into) }
}

/// Answers a request with this status and body. Returns the result, and the path and query that were asked for.
async fn ask(
    keys: &[(&str, &str)],
    request: &ArchiveRequest,
    response: (&str, &str),
) -> (Result<ArchivePage, FetchError>, String) {
    let (page, sent) = fetch(keys, request, response).await;
    (page, sent.split(' ').nth(1).expect("a target").to_owned())
}

async fn first_page(keys: &[(&str, &str)], body: &str) -> Result<ArchivePage, FetchError> {
    ask(keys, &request(None, None), (OK, body)).await.0
}

#[tokio::test]
async fn a_page_says_where_it_began_and_where_the_next_one_does() {
    let by_token = [PAGED, LIST, ("twinfeed.backfill.page.field", "/next")];
    let (page, target) = ask(&by_token, &request(Some("a&b"), None), (OK, r#"{"list":[1],"next":"c"}"#)).await;
    let page = page.expect("a page");
    assert_eq!((page.page.as_str(), page.next.as_deref()), ("a&b", Some("c")));
    assert_eq!(target, "/?page=a%26b&to=2500&from=1500");

    let page = first_page(&[PAGED], "[1]").await.expect("a page");
    assert_eq!((page.page.as_str(), page.next), ("1", None));

    let by_item =
        [PAGED, ("twinfeed.backfill.page.first", "{from_ms}"), ("twinfeed.backfill.page.message.field", "/0")];
    let page = first_page(&by_item, r#"[[7],["8"],[]]"#).await.expect("a page");
    let values: Vec<_> = page.items.iter().map(|item| item.page_value.as_deref()).collect();
    assert_eq!((page.page.as_str(), values), ("1500", vec![Some("7"), Some("8"), None]));
}

#[tokio::test]
async fn an_item_keeps_its_place_and_its_own_digest_whatever_message_it_becomes() {
    let keys = [PERIOD, ("twinfeed.backfill.message", r#"{"t":{{/id}}}"#), ("twinfeed.filter.match", "/t=1")];
    let page = first_page(&keys, r#"[{"id":1},{"id":2},{"id":1,"x":0},{"id":1}]"#).await.expect("a page");
    let one = Some(r#"{"t":1}"#);
    assert_eq!(messages(&page), [one, None, one, one]);
    let equals_first: Vec<_> = page.items.iter().map(|item| item.digest == page.items[0].digest).collect();
    assert_eq!(equals_first, [true, false, false, true]);
}

#[tokio::test]
async fn sequence_numbers_are_asked_for_with_their_channel() {
    let keys = [
        ("twinfeed.backfill.url", "HTTP/{channel}/{from}/{to}/{count}"),
        ("twinfeed.backfill.message", r#"{"s":"{channel}","t":{{/0}}}"#),
        ("twinfeed.dedup.mode", "sequence"),
        ("twinfeed.dedup.sequence.field", "/t"),
        ("twinfeed.dedup.sequence.by", "/s"),
    ];
    let request = ArchiveRequest { symbol: "BTC".into(), range: ArchiveRange::Numbers(7, 9), page: None };
    let (page, target) = ask(&keys, &request, (OK, "[[7]]")).await;
    assert_eq!(target, "/BTC/7/9/3");
    assert_eq!(messages(&page.expect("a page")), [Some(r#"{"s":"BTC","t":7}"#)]);
}

#[tokio::test]
async fn a_range_of_cursors_without_a_known_end_has_the_configured_one() {
    let keys = [
        ("twinfeed.backfill.url", "HTTP/{cursor}/{to_cursor}"),
        ("twinfeed.backfill.cursor.field", "/block"),
        ("twinfeed.backfill.cursor.end", "latest"),
    ];
    assert_eq!(ask(&keys, &request(None, Some("0x29")), (OK, "[]")).await.1, "/0x1f/0x29");
    assert_eq!(ask(&keys, &request(None, None), (OK, "[]")).await.1, "/0x1f/latest");
}

#[tokio::test]
async fn a_pointer_of_the_template_is_absent_only_if_no_item_has_it() {
    let keys = [PERIOD, ("twinfeed.backfill.message", r#"{"t":{{/id}},"p":{{/price}}}"#)];
    for (body, absent) in
        [(r#"[{"id":1},{"id":2}]"#, Some("/price")), (r#"[{"id":1},{"id":2,"price":3}]"#, None), ("[]", None)]
    {
        assert_eq!(first_page(&keys, body).await.expect(body).absent_pointer.as_deref(), absent, "{body}");
    }
}

#[tokio::test]
async fn an_error_or_an_empty_answer_is_quoted_briefly_and_without_secrets() {
    let keys = [("twinfeed.backfill.url", "HTTP/?from={from_ms}&apikey=canary-0123456789"), LIST];
    let long = format!(r#"{{"msg":"too wide for canary-0123456789 {}"}}"#, "and so on ".repeat(1_000));
    let is_safe = |text: &str| text.contains("too wide") && !text.contains("canary") && text.len() < 1_000;
    for (status, body, why) in [
        ("400 Bad Request", long.as_str(), "answered 400: "),
        (OK, &long, "without a list of messages: "),
        (OK, "<html><title>too wide for canary-0123456789</title>", "without a list of messages: "),
        (OK, r#"{"jsonrpc":"2.0","list":[],"error":{"message":"too wide for canary-0123456789"}}"#, "JSON-RPC error: "),
    ] {
        let error = ask(&keys, &request(None, None), (status, body)).await.0.expect_err(why);
        assert!(error.reason.contains(why) && is_safe(&error.reason) && !error.concerns_all, "{error:?}");
    }
    let page = first_page(&keys, r#"{"list":[],"msg":"too wide for canary-0123456789"}"#).await.expect("a page");
    assert!(is_safe(&page.excerpt), "{page:?}");
    let page = first_page(&keys, r#"{"jsonrpc":"2.0","list":[1],"error":null}"#).await.expect("a page");
    assert_eq!(page.excerpt, "");
}

#[tokio::test]
async fn an_answer_that_does_not_match_success_is_an_error_although_it_has_a_list() {
    let keys = [PERIOD, LIST, ("twinfeed.backfill.success.match", "/status=0")];
    assert_eq!(messages(&first_page(&keys, r#"{"status":0,"list":[1]}"#).await.expect("a page")), [Some("1")]);
    let error = first_page(&keys, r#"{"status":5,"msg":"busy","list":[]}"#).await.expect_err("an error");
    assert!(error.reason.contains("twinfeed.backfill.success.match: ") && error.reason.contains("busy"), "{error:?}");
}

#[tokio::test]
async fn an_overloaded_archive_is_asked_only_once_and_its_wait_is_passed_on() {
    let (page, _) = ask(&[PERIOD], &request(None, None), ("429 Too Many Requests\r\nRetry-After: 7", "")).await;
    let error = page.expect_err("an error");
    assert_eq!((error.concerns_all, error.retry_after_ms), (true, Some(7_000)));
}

#[tokio::test]
async fn an_outage_concerns_all_requests_and_a_refusal_only_its_own() {
    for (status, concerns_all) in [("503 Unavailable", true), ("429 Too Many Requests", true), ("404 Not Found", false)]
    {
        let (page, _) = ask(&[PERIOD], &request(None, None), (status, "")).await;
        assert_eq!(page.expect_err(status).concerns_all, concerns_all, "{status}");
    }
}

#[tokio::test]
async fn a_page_token_that_looks_like_a_reference_is_not_sent() {
    let (feed, options) = configure(&listen().await, &[PAGED, LIST, ("twinfeed.backfill.page.field", "/next")]);
    let (provider, spec) = (Provider::new(feed, &options), options.archive.expect("an archive"));
    let error = provider.page(&spec, &request(Some("${env:HOME}"), None)).await.expect_err("an error");
    assert!(error.reason.contains("looks like a reference"), "{error:?}");
}

#[test]
fn the_settings_of_an_archive_become_the_rules_of_its_fills() {
    let rules = |keys: &[(&str, &str)]| {
        options(&config("ws://127.0.0.1:1/feed", keys)).archive.expect("an archive").rules(None, None)
    };
    let plain = rules(&[PERIOD]);
    assert_eq!((plain.addressing, plain.paging, plain.time_unit_ms), (Addressing::Period, PageOrder::None, 1));
    assert!(!plain.has_end && !plain.allows_compaction && plain.is_archived.is_none());
    assert_eq!(rules(&[("twinfeed.backfill.url", "HTTP/{from_s}")]).time_unit_ms, 1_000);
    assert_eq!(rules(&[("twinfeed.backfill.url", "HTTP/{from}")]).addressing, Addressing::Numbers);

    let cursors =
        rules(&[("twinfeed.backfill.url", "HTTP/{cursor}/{to_cursor}"), ("twinfeed.backfill.cursor.field", "/b")]);
    assert!(cursors.addressing == Addressing::Cursor && cursors.has_end && cursors.cursor.is_some());

    assert_eq!(rules(&[PAGED]).paging, PageOrder::Numbered);
    assert_eq!(rules(&[PAGED, ("twinfeed.backfill.page.field", "/next")]).paging, PageOrder::Token);
    assert_eq!(rules(&[PAGED, ("twinfeed.backfill.page.message.field", "/t")]).paging, PageOrder::LastItem);

    let set = rules(&[
        PERIOD,
        ("twinfeed.backfill.match", "/e=trade"),
        ("twinfeed.backfill.compacted", "true"),
        ("twinfeed.backfill.age.max.ms", "5000"),
        ("twinfeed.backfill.requests.per.minute", "300"),
        ("twinfeed.backfill.period.max.ms", "25000"),
        ("twinfeed.backfill.bytes.max", "1024"),
    ]);
    assert_eq!((set.page_size, rules(&[PAGED, ("twinfeed.backfill.page.size", "500")]).page_size), (0, 500));
    assert!(set.is_archived.is_some() && set.allows_compaction && set.age_ms_max == 5_000);
    assert_eq!((set.requests_per_minute, set.period_ms_max, set.bytes_max), (300, Some(25_000), 1_024));
}
