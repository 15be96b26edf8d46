//! Feeds that require an OAuth 2.0 token, and the token server.

use std::time::Duration;

use crate::kit::{
    DEADLINE, Feed, GOOD_ANSWER, Listening, QUICK, listen, receive_text, request_head, send_text, subscription, texts,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use twinfeed_websocket::Subscription;

/// Returns a subscription that gets its token from `tokens`.
fn oauth_subscription(feed: &Listening, tokens: &Listening, further: &[(&str, &str)]) -> Subscription {
    let url = tokens.url.replace("ws://", "http://").replace("/feed", "/oauth2/token");
    let mut pairs = QUICK.to_vec();
    pairs.extend([
        ("twinfeed.websocket.oauth2.token.url", url.as_str()),
        ("twinfeed.websocket.oauth2.client.id", "me+you"),
        ("twinfeed.websocket.oauth2.client.secret", "canary/s"),
    ]);
    pairs.extend_from_slice(further);
    subscription(&feed.url, &pairs)
}

/// Reads a token request, and returns its head and body.
async fn read_request(tcp: &mut TcpStream) -> (String, String) {
    let head = request_head(tcp).await.to_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).expect("a length");
    let mut body = vec![0; length.trim().parse().expect("a number")];
    tcp.read_exact(&mut body).await.expect("a body");
    (head, String::from_utf8(body).expect("ascii"))
}

/// Answers one token request, and returns the request.
async fn answers(tokens: &Listening, status: &str, body: &str) -> (String, String) {
    let mut tcp = tokens.tcp().await;
    let request = read_request(&mut tcp).await;
    let answer = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    tcp.write_all(answer.as_bytes()).await.expect("written");
    request
}

pub(crate) async fn issue_token(tokens: &Listening, token: &str, seconds: &str) -> (String, String) {
    let body = format!(r#"{{"access_token":"{token}","token_type":"Bearer","expires_in":{seconds}}}"#);
    answers(tokens, "200 OK", &body).await
}

fn authorization(head: &str) -> Vec<&str> {
    head.lines().filter_map(|line| line.strip_prefix("Authorization: ")).collect()
}

#[tokio::test]
async fn a_token_is_requested_once_and_sent_on_every_connection_of_the_node() {
    let server = listen().await;
    let tokens = listen().await;
    let further = [
        ("twinfeed.websocket.oauth2.scope", "feed:read trades"),
        ("twinfeed.websocket.oauth2.token.parameters", r#"{"audience":"https://api.example.org"}"#),
    ];
    let first = oauth_subscription(&server, &tokens, &further);
    let second = first.clone();
    let mut feed = Feed::start_with(first);
    let (head, body) = issue_token(&tokens, "t0ken", "3600").await;
    assert!(head.starts_with("post /oauth2/token http/1.1\r\n"), "{head}");
    // `me%2Byou:canary%2Fs`
    assert!(head.contains("authorization: basic bwulmkj5b3u6y2fuyxj5jtjgcw==\r\n"), "{head}");
    let scope = "scope=feed%3Aread+trades&audience=https%3A%2F%2Fapi.example.org";
    assert_eq!(body, format!("grant_type=client_credentials&{scope}"));
    let (tcp, head) = server.answering(GOOD_ANSWER).await;
    assert_eq!(authorization(&head), ["Bearer t0ken"]);
    feed.opened().await;
    drop(tcp);
    feed.closed().await;
    let (_held, head) = server.answering(GOOD_ANSWER).await;
    assert_eq!(authorization(&head), ["Bearer t0ken"]);
    feed.opened().await;
    let mut other = Feed::start_with(second);
    let (_held, head) = server.answering(GOOD_ANSWER).await;
    assert_eq!(authorization(&head), ["Bearer t0ken"]);
    other.opened().await;
    other.stop().await;
    feed.stop().await;
}

#[tokio::test]
async fn an_expired_token_is_replaced_and_its_connection_stays_open() {
    let server = listen().await;
    let tokens = listen().await;
    let post = ("twinfeed.websocket.oauth2.client.auth.method", "client_secret_post");
    let first = oauth_subscription(&server, &tokens, &[post]);
    let second = first.clone();
    let mut feed = Feed::start_with(first);
    let (head, body) = issue_token(&tokens, "first", "\"0\"").await;
    assert!(!head.contains("authorization"), "{head}");
    assert_eq!(body, "grant_type=client_credentials&client_id=me%2Byou&client_secret=canary%2Fs");
    let (mut tcp, _) = server.answering(GOOD_ANSWER).await;
    feed.opened().await;
    let mut other = Feed::start_with(second);
    issue_token(&tokens, "second", "3600").await;
    let (_held, head) = server.answering(GOOD_ANSWER).await;
    assert_eq!(authorization(&head), ["Bearer second"]);
    other.opened().await;
    tcp.write_all(b"\x81\x02ok").await.expect("written");
    assert_eq!(texts(&feed.frames(1).await), ["ok"]);
    other.stop().await;
    feed.stop().await;
}

#[tokio::test]
async fn a_token_that_is_refused_is_asked_for_anew_without_a_wait() {
    const NO: &str = "HTTP/1.1 401 No\r\nContent-Length: 12\r\n\r\nno old-token";
    let server = listen().await;
    let tokens = listen().await;
    let mut feed = Feed::start_with(oauth_subscription(&server, &tokens, &[]));
    issue_token(&tokens, "old-token", "3600").await;
    let (tcp, _) = server.answering(GOOD_ANSWER).await;
    feed.opened().await;
    drop(tcp);
    feed.closed().await;
    server.answering(NO).await;
    issue_token(&tokens, "new-token", "3600").await;
    let (tcp, head) = server.answering(GOOD_ANSWER).await;
    assert_eq!(authorization(&head), ["Bearer new-token"]);
    feed.opened().await;
    drop(tcp);
    feed.closed().await;
    // A server that refuses every token does not cause endless token requests.
    server.answering(NO).await;
    issue_token(&tokens, "old-token", "3600").await;
    server.answering(NO).await;
    let (reason, ..) = feed.connect_failed().await;
    assert!(reason.contains("answered 401") && reason.ends_with("response body: no [hidden]"), "{reason}");
    feed.stop().await;
}

#[tokio::test]
async fn a_subscription_message_holds_the_token_and_its_rejection_renews_it() {
    let server = listen().await;
    let tokens = listen().await;
    let further = [
        ("websocket.subscription.message", r#"{"op":"auth","token":"${oauth2:token}"}"#),
        ("twinfeed.websocket.subscription.ack.match", "/ok=true"),
        ("twinfeed.websocket.subscription.reject.match", "/ok=false"),
    ];
    let mut feed = Feed::start_with(oauth_subscription(&server, &tokens, &further));
    for token in ["canary-1", "canary-2"] {
        issue_token(&tokens, token, "3600").await;
        let (mut socket, request) = server.websocket().await;
        assert!(request.headers().get("authorization").is_none(), "the token is sent only where it is referenced");
        assert_eq!(receive_text(&mut socket).await, format!(r#"{{"op":"auth","token":"{token}"}}"#));
        send_text(&mut socket, &format!(r#"{{"ok":false,"of":"{token}"}}"#)).await;
        let (reason, ..) = feed.connect_failed().await;
        assert!(reason.contains("rejected the subscription") && !reason.contains("canary"), "{reason}");
    }
    feed.stop().await;
}

#[tokio::test]
async fn a_token_server_error_is_reported_with_secrets_redacted() {
    let long = format!("{{\"access_token\":\"{}\"}}", "x".repeat(100_000));
    for (status, body, cause) in [
        (
            "401 No",
            r#"{"error":"invalid_client","error_description":"no canary\/s here"}"#,
            "the server answered 401: invalid_client: no [hidden] here",
        ),
        ("503 Away", "<html><title>Later</title>", "the server answered 503: Later"),
        ("302 Found", "", "the server answered 302 (redirect not followed: configure the final URL)"),
        ("200 OK", r#"{"token":"canary"}"#, "the server answered 200 without a usable access_token"),
        ("200 OK", r#"{"access_token":"can\r\nary"}"#, "the server answered 200 without a usable access_token"),
        ("200 OK", &long, "the response is truncated or longer than 65536 bytes"),
    ] {
        let server = listen().await;
        let tokens = listen().await;
        let mut feed = Feed::start_with(oauth_subscription(&server, &tokens, &[]));
        answers(&tokens, status, body).await;
        let (reason, ..) = feed.connect_failed().await;
        let expected = format!("no token from {}/oauth2/token: {cause}", tokens.url.replace("ws://", "http://"));
        assert_eq!(reason, expected.replace("/feed/", "/"));
        // An immediate retry gets the cached error, without a request to the server.
        assert_eq!(feed.connect_failed().await.0, reason);
        feed.stop().await;
    }
}

#[tokio::test]
async fn a_token_server_that_drips_its_response_times_out() {
    for drip in [&b"X-Padding: x\r\n"[..], b"x"] {
        let server = listen().await;
        let tokens = listen().await;
        let short = ("twinfeed.websocket.upgrade.timeout.ms", "150");
        let mut feed = Feed::start_with(oauth_subscription(&server, &tokens, &[short]));
        let dripping = async {
            let mut tcp = tokens.tcp().await;
            read_request(&mut tcp).await;
            let end = if drip.len() > 1 { "" } else { "\r\n" };
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: 99999\r\n{end}");
            tcp.write_all(head.as_bytes()).await.expect("written");
            while tcp.write_all(drip).await.is_ok() {
                // Paces the attack; not used for synchronisation.
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(DEADLINE, dripping).await.expect("the session ends it in time");
        let (reason, ..) = feed.connect_failed().await;
        let limit = "the token server's response took longer than 150 ms; see twinfeed.websocket.upgrade.timeout.ms";
        assert!(reason.ends_with(limit), "{reason}");
        feed.stop().await;
    }
}

#[tokio::test]
async fn a_token_server_is_no_way_to_addresses_that_are_refused() {
    let server = listen().await;
    let tokens = listen().await;
    let mut public_only = oauth_subscription(&server, &tokens, &[]);
    public_only.dial.policy.allow.clear();
    let mut feed = Feed::start_with(public_only);
    let (reason, ..) = feed.connect_failed().await;
    assert!(reason.contains("refused to connect to 127.0.0.1:") && reason.contains(": a loopback address"), "{reason}");
    feed.stop().await;
}

#[tokio::test]
async fn a_connection_gets_a_new_token_unless_the_cached_one_outlives_its_planned_age() {
    // With the wait for its turn, a connection may last 135 s.
    let keys = [("twinfeed.websocket.age.max.ms", "75000")];
    let run = async |lifetime_s: &str, expected: &str| {
        let server = listen().await;
        let tokens = listen().await;
        let mut feed = Feed::start_with(oauth_subscription(&server, &tokens, &keys));
        issue_token(&tokens, "first", lifetime_s).await;
        let (tcp, _) = server.answering(GOOD_ANSWER).await;
        feed.opened().await;
        // A token counts as new for 2 s.
        tokio::time::sleep(Duration::from_millis(2_100)).await;
        drop(tcp);
        let issuing = async {
            issue_token(&tokens, "second", lifetime_s).await;
            std::future::pending().await
        };
        let (_tcp, head) = tokio::select! {
            answered = server.answering(GOOD_ANSWER) => answered,
            never = issuing => never,
        };
        assert_eq!(authorization(&head), [expected], "{lifetime_s} s");
        feed.stop().await;
    };
    tokio::join!(run("136", "Bearer second"), run("3600", "Bearer first"));
}
