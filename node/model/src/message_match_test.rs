//! Tests of the match language: real feed messages, syntax errors, and hostile messages.

use super::*;

fn is(text: &str, message: &str) -> bool {
    MessageMatch::parse(text).expect(text).is(message.as_bytes())
}

#[test]
fn messages_of_real_feeds_can_be_distinguished() {
    let kraken = r#"{"channelID":992,"event":"subscriptionStatus","pair":"XMR/USD","status":"subscribed"}"#;
    let binance = r#"{"result":null,"id":1}"#;
    let polygon = r#"[{"ev":"status","status":"auth_success","message":"authenticated"}]"#;
    let bitmex = r#"{"success":true,"subscribe":"trade:XBTUSD","request":{"op":"subscribe","args":["trade:XBTUSD"]}}"#;
    for (text, message, expected) in [
        ("/event=subscriptionStatus && /status=subscribed", kraken, true),
        ("/event=subscriptionStatus&&/status=error", kraken, false),
        ("/status=error || /status = subscribed", kraken, true),
        ("/status=error && /pair=x || /channelID=992", kraken, true),
        ("/pair=XMR/USD", kraken, true),
        ("/errorMessage", kraken, false),
        ("'XMR/USD'", kraken, true),
        ("'xmr'", kraken, false),
        ("/result=null && /id=1", binance, true),
        ("/result", binance, true),
        ("/error", binance, false),
        ("/id=01", binance, false),
        ("/0/status=auth_success", polygon, true),
        ("/1", polygon, false),
        ("/00/status", polygon, false),
        ("/success=true", bitmex, true),
        ("/request/args/0=trade:XBTUSD", bitmex, true),
        ("/request/args=[\"trade:XBTUSD\"]", bitmex, true),
        ("=pong", "pong", true),
        ("=pong", " pong\n", true),
        ("=pong", "a pong", false),
        ("='a && b'", "a && b", true),
        ("\"it's\"", "it's", true),
        ("*", "", true),
        ("*", "anything", true),
    ] {
        assert_eq!(is(text, message), expected, "{text} on {message}");
    }
}

#[test]
fn strings_and_names_are_compared_after_unescaping() {
    assert!(is("/a=é", r#"{"a":"\u00e9"}"#) && is("/é=1", r#"{"\u00e9":1}"#));
    assert!(is("/a=1", r#"{"a":"1"}"#) && is("/a=1", r#"{"a":1}"#) && !is("/a=1", r#"{"a":1.0}"#));
    assert!(is("/a=''", r#"{"a":""}"#) && is("/a~1b~0c=x", r#"{"a/b~c":"x"}"#) && is("/", r#"{"":0}"#));
    assert!(is("/a=2", r#"{"a":1,"a":2}"#) && !is("/a=1", r#"{"a":1,"a":2}"#), "the last one counts");
    // SignalR ends each message with a separator.
    assert!(is("/type=6", "{\"type\":6}\u{1e}"));
}

#[test]
fn no_message_makes_it_fail() {
    let any = "/a/b=x || /a || 'x' || =x";
    let deep = format!("{}1", r#"{"a":"#.repeat(100_000));
    let deep_array = "[".repeat(100_000);
    let wide = format!(r#"{{"{}":1}}"#, "k".repeat(1_000_000));
    for message in ["", "{", "[", "nul", "1e400", "{\"a\"", "{\"b\":1e400,\"c\":", &deep, &deep_array, &wide] {
        assert!(!is(any, message), "{}", &message[..message.len().min(20)]);
    }
    assert!(is("/a=1", r#"{"b":1e400,"c":[[[]]],"a":1}"#));
    let closed = format!(r#"{{"x":{}{},"a":1}}"#, "[".repeat(100_000), "]".repeat(100_000));
    assert!(is("/a=1", &closed), "skipped values may be nested to any depth");
    let binary = MessageMatch::parse("'ab' || /a").expect("a match");
    assert!(binary.is(b"\xffab") && !binary.is(b"\xff{\"a\":1}") && !binary.is(b"\xff"));
}

#[test]
fn an_invalid_match_is_refused_with_the_position() {
    for (text, why) in [
        ("", "found nothing"),
        ("subscribed", "found subscribed"),
        ("/a=", "write '' for an empty string"),
        ("/a=x &&", "found nothing"),
        ("/a=x || ", "found nothing"),
        ("'x' /a", "expected && or || before /a"),
        ("'x", "missing closing ' in 'x"),
        ("/a='x", "missing closing ' in 'x"),
        ("''", "use * for that"),
        ("/a~b", "~ must be ~0"),
    ] {
        let refusal = MessageMatch::parse(text).expect_err(text);
        assert!(refusal.contains(why), "{text}: {refusal}");
    }
}

/// Checks the documented matches against greetings and acknowledgements recorded from public feeds.
#[test]
fn the_examples_of_the_documentation_match_what_feeds_send() {
    let page = include_str!("../../../docs/feeds.md");
    let rows = page.lines().skip_while(|line| !line.starts_with("| feed |")).skip(2);
    let rows: Vec<Vec<&str>> =
        rows.map(|row| row.split(" |").map(|cell| cell.trim_matches(['|', ' ', '`'])).collect()).collect();
    let matches = |feed: &str, column: usize, message: &str| {
        let row = rows.iter().find(|row| row[0].starts_with(feed)).expect(feed);
        is(row[column], message)
    };
    let kraken = r#"{"connectionID":17843232920108168701,"event":"systemStatus","status":"online","version":"1.8.3"}"#;
    assert!(matches("Kraken", 1, kraken));
    for (feed, ack) in [
        ("Bitstamp", r#"{"event":"bts:subscription_succeeded","channel":"diff_order_book_sgbeur","data":{}}"#),
        ("Coinbase", r#"{"type":"subscriptions","channels":[{"name":"level2","product_ids":["BAND-GBP"]}]}"#),
        ("Deribit", r#"{"jsonrpc":"2.0","id":0,"result":["trades.ETH-30JUL21-2800-C.raw"]}"#),
        ("Kraken", r#"{"channelID":1664,"event":"subscriptionStatus","pair":"WAVES/EUR","status":"subscribed"}"#),
    ] {
        assert!(matches(feed, 2, ack) && !matches(feed, 3, ack), "{feed}");
    }
    for (feed, data) in [
        ("Bitstamp", r#"{"data":{"timestamp":"1641343691"},"channel":"diff_order_book_bateur","event":"data"}"#),
        ("Coinbase", r#"{"type":"ticker","sequence":333938798,"product_id":"BAND-GBP","price":"14.7775"}"#),
        (
            "Deribit",
            r#"{"jsonrpc":"2.0","method":"subscription","params":{"channel":"ticker.ETH-30JUL21-2800-C.raw"}}"#,
        ),
    ] {
        assert!(!matches(feed, 2, data) && !matches(feed, 3, data), "{feed}");
    }
}

#[test]
fn a_lookup_agrees_with_a_full_parse_whichever_message_was_read_before() {
    let messages = [
        r#"{"a":"x","b":[1,"y"]}"#,
        r#"{"b":"x","a":[1,"y"]}"#,
        r#"{"a":"x","a":"y","":"é"}"#,
        r#"{"b":"x","\u0061":"\u0079"}"#,
        r#"{"a":"y","b":"#,
        r#" { "a" : { "b" : "x" } }"#,
        r#"["x","y"]"#,
        "{}",
    ];
    for (before, message) in messages.iter().flat_map(|before| messages.map(|message| (before, message))) {
        let parsed: serde_json::Value = serde_json::from_str(message).unwrap_or_default();
        for path in ["/a", "/b", "/a/1", "/a/b", "/1", "/"] {
            let pointer = Pointer::parse(path).expect("a pointer");
            let holds = |text: &str| MessageMatch::parse(text).expect("a match").is(message.as_bytes());
            let expected = parsed.pointer(path);
            pointer.find(before.as_bytes());
            let found = pointer.find(message.as_bytes()).map(|raw| serde_json::from_str(raw).expect("JSON"));
            assert_eq!(found.as_ref(), expected, "{path} in {message} after {before}");
            assert_eq!(holds(path), expected.is_some(), "{path} in {message}");
            assert_eq!(holds(&format!("{path}=y")), expected.is_some_and(|it| it == "y"), "{path}=y in {message}");
        }
    }
}
