//! The rules that change or drop messages before the merge: lists, channel numbers, filters and answers.

use crate::kit::{Feed, QUICK, listen, receive_text, send_text, texts};

/// Sends `messages` and then `"end"`, and returns the frames before that.
async fn delivered(keys: &[(&str, &str)], messages: &[&str]) -> Vec<String> {
    let server = listen().await;
    let mut feed = Feed::start(&server.url, keys);
    let (mut socket, _) = server.websocket().await;
    for message in messages.iter().chain(&[r#""end""#]) {
        send_text(&mut socket, message).await;
    }
    feed.opened().await;
    let mut found: Vec<String> = Vec::new();
    while found.pop_if(|last| last == r#""end""#).is_none() {
        found.extend(texts(&feed.frames(1).await).into_iter().map(str::to_owned));
    }
    feed.stop().await;
    found
}

#[tokio::test]
async fn a_list_becomes_its_elements_byte_for_byte_and_matches_apply_to_each() {
    let keys = [("twinfeed.split", "true"), ("twinfeed.websocket.ignore.match", "'beat' || /0/T=hello")];
    let messages =
        [r#"[{"T":"hello"}]"#, r#" [ {"p": 1.10} ,"beat", [2,3],null ] "#, "[]", r#"{"a":[1]}"#, "[1,", "[1] 2"];
    assert_eq!(delivered(&keys, &messages).await, [r#"{"p": 1.10}"#, "[2,3]", "null", r#"{"a":[1]}"#, "[1,", "[1] 2"]);
    let keys = [("twinfeed.split.field", "/data"), ("twinfeed.websocket.ignore.match", "/channel=status")];
    let messages = [r#"{"channel":"status","data":[1,2]}"#, r#"{"data":[3,4]}"#, r#"{"data":5}"#];
    assert_eq!(delivered(&keys, &messages).await, ["3", "4", r#"{"data":5}"#]);
}

#[tokio::test]
async fn a_list_above_the_limit_closes_the_connection_and_one_at_the_limit_is_delivered() {
    for (keys, limit, longer) in [(&[][..], 100_000, 1_000_000), (&[("twinfeed.split.elements.max", "3")], 3, 4)] {
        let server = listen().await;
        let mut feed = Feed::start(&server.url, &[&QUICK[..], &[("twinfeed.split", "true")], keys].concat());
        let (mut socket, _) = server.websocket().await;
        let list = |elements: usize| format!("[{}1]", "1,".repeat(elements - 1));
        let serving = async {
            send_text(&mut socket, &list(limit)).await;
            send_text(&mut socket, &list(longer)).await;
        };
        let reading = async {
            feed.opened().await;
            assert_eq!(feed.frames(limit).await.len(), limit);
            assert_eq!(
                feed.closed().await,
                format!("a list has more than {limit} elements (twinfeed.split.elements.max)")
            );
        };
        tokio::join!(serving, reading);
        feed.stop().await;
    }
}

#[tokio::test]
async fn channel_numbers_are_replaced_by_names_before_the_filter() {
    let keys = [
        ("twinfeed.websocket.subscription.ack.match", "/event=subscribed"),
        ("twinfeed.channel.field", "/0"),
        ("twinfeed.channel.ack.id.field", "/chanId"),
        ("twinfeed.channel.ack.name.fields", "/channel, /symbol"),
        ("twinfeed.filter.match", r#"/1=te || /0=book || ='"end"'"#),
    ];
    let messages = [
        r#"{"event":"subscribed","chanId":17,"channel":"trades","symbol":"t\"X"}"#,
        r#"[ 17,"te",17]"#,
        r#"[17,"tu",17]"#,
        r#"[18,"te"]"#,
        r#"{"event":"subscribed","chanId":17,"channel":"book"}"#,
        "[17,[]]",
    ];
    assert_eq!(delivered(&keys, &messages).await, [r#"[ "trades:t\"X","te",17]"#, r#"[18,"te"]"#, r#"["book",[]]"#]);
}

#[tokio::test]
async fn with_keep_every_message_of_a_burst_is_answered_and_written() {
    let server = listen().await;
    let keys = [
        ("twinfeed.websocket.reply.match", "/id"),
        ("twinfeed.websocket.reply.message", r#"{"ack":{{/id}},"n":${counter:next}}"#),
        ("twinfeed.websocket.reply.keep", "true"),
    ];
    let mut feed = Feed::start(&server.url, &keys);
    let (mut socket, _) = server.websocket().await;
    for n in 1..=50 {
        send_text(&mut socket, &format!(r#"{{"id":"e{n}"}}"#)).await;
    }
    for n in 1..=50 {
        assert_eq!(receive_text(&mut socket).await, format!(r#"{{"ack":"e{n}","n":{n}}}"#));
    }
    feed.opened().await;
    assert_eq!(texts(&feed.frames(50).await)[49], r#"{"id":"e50"}"#);
    feed.stop().await;
}

#[tokio::test]
async fn a_delimiter_ends_each_message_wherever_the_frames_end() {
    let server = listen().await;
    let keys = [
        ("twinfeed.split.delimiter", r"\r\n"),
        ("twinfeed.websocket.ignore.match", "0x4d534720"),
        ("twinfeed.websocket.reply.match", "=PING"),
        ("twinfeed.websocket.reply.message", "PONG"),
    ];
    let mut feed = Feed::start(&server.url, &keys);
    let (mut socket, _) = server.websocket().await;
    for frame in ["MSG a 1 3\r\none\r\nPING\r\nMSG a 1 3\r\ntw", "o\r", "\nMSG a 1 5\r\nthree\r\n"] {
        send_text(&mut socket, frame).await;
    }
    feed.opened().await;
    assert_eq!(texts(&feed.frames(3).await), ["one", "two", "three"]);
    assert_eq!(receive_text(&mut socket).await, "PONG");
    feed.stop().await;
}

#[tokio::test]
async fn the_cursor_of_an_envelope_is_copied_into_the_elements_that_can_take_it() {
    let keys =
        [("twinfeed.split.field", "/data"), ("twinfeed.cursor.field", "/at/n"), ("twinfeed.cursor.parameter", "c")];
    let messages = [r#"{"at":{"n":"7"},"data":[{"p":1},{ },{"at":{"n":8}},9]}"#, r#"{"data":[{"p":2}]}"#];
    assert_eq!(
        delivered(&keys, &messages).await,
        [r#"{"at":{"n":"7"},"p":1}"#, r#"{"at":{"n":"7"} }"#, r#"{"at":{"n":8}}"#, "9", r#"{"p":2}"#]
    );
}
