//! Tests of which JSON documents get the same fingerprint.

use std::collections::HashSet;

use proptest::prelude::*;

use super::*;

fn all_but(pointers: &[&str]) -> MessageIdentity {
    MessageIdentity::Fields(Arc::new(Fields::all_but(pointers).expect("pointers")))
}

fn only(pointers: &[&str]) -> MessageIdentity {
    MessageIdentity::Fields(Arc::new(Fields::only(pointers).expect("pointers")))
}

fn of(identity: &MessageIdentity, text: &str) -> Fingerprint {
    identity.of(FrameKind::Text, text.as_bytes())
}

#[track_caller]
fn assert_one(identity: &MessageIdentity, texts: &[&str]) {
    for text in texts {
        assert_eq!(of(identity, text), of(identity, texts[0]), "{text}");
    }
}

#[track_caller]
fn assert_all_differ(identity: &MessageIdentity, texts: &[&str]) {
    let found: HashSet<Fingerprint> = texts.iter().map(|text| of(identity, text)).collect();
    assert_eq!(found.len(), texts.len(), "{texts:?}");
}

#[test]
fn json_formatting_does_not_matter() {
    let whole = all_but(&[]);
    assert_one(
        &whole,
        &[
            r#"{"id":7,"price":"1.50","tags":["a","b"],"x":{"y":null}}"#,
            "\t{ \"x\" : {\"y\":null},\r\n\"tags\": [ \"a\" ,\"b\"], \"price\":\"1.50\", \"id\":7.0 }\n",
            r#"{"\u0069d":0.7e1,"price":"1\u002e50","tags":["\u0061","b"],"x":{"y":null}}"#,
        ],
    );
}

#[test]
fn different_values_have_different_fingerprints() {
    assert_all_differ(
        &all_but(&[]),
        &[
            r#"{"a":1,"b":2}"#,
            r#"{"a":2,"b":1}"#,
            r#"{"a":1}"#,
            r#"{"a":"1"}"#,
            r#"{"a":[1]}"#,
            r#"{"a":{"0":1}}"#,
            r#"{"a":[1,1]}"#,
            r#"{"a":[[1],1]}"#,
            r#"{"a":[1,[1]]}"#,
            r#"{"a":null}"#,
            r#"{"a":"null"}"#,
            r#"{"a":false}"#,
            r#"{"a":[]}"#,
            r#"{"a":{}}"#,
            r#"{"a":""}"#,
            r#"{"a":0}"#,
            r#"{"a":1,"a":1}"#,
            r#"{"a":1,"a":2}"#,
            r#"{"b":1}"#,
            r#"{"":1}"#,
            "{}",
            "[]",
            "1",
            "[1]",
            r#"["a",1]"#,
            r#"[1,"a"]"#,
            r#"{"n":9007199254740993}"#,
            r#"{"n":9007199254740992}"#,
            r#"{"n":0.1}"#,
            r#"{"n":0.10000000000000000001}"#,
        ],
    );
}

#[test]
fn only_ignored_fields_may_differ() {
    let identity = all_but(&["/conn", "/data/0/sent", "/a~1b"]);
    assert_one(
        &identity,
        &[
            r#"{"conn":1,"data":[{"sent":5,"id":9},{"sent":6}],"a/b":[1,{"c":2}]}"#,
            r#"{"a/b":"x","data":[{"id":9,"sent":"later"},{"sent":6}],"conn":{"deep":[]}}"#,
            r#"{"data":[{"id":9},{"sent":6}]}"#,
        ],
    );
    assert_all_differ(
        &identity,
        &[
            r#"{"conn":1,"data":[{"sent":5,"id":9},{"sent":6}]}"#,
            r#"{"conn":1,"data":[{"sent":5,"id":9},{"sent":7}]}"#,
            r#"{"conn":1,"data":[{"sent":5,"id":8},{"sent":6}]}"#,
            r#"{"conn":1,"data":{"1":{"sent":6},"0":{"sent":5,"id":9}}}"#,
            r#"{"data":[{"sent":6}]}"#,
            r#"{"data":{"conn":1}}"#,
            r#"{"data":{"conn":2}}"#,
        ],
    );
}

#[test]
fn only_named_fields_are_compared_or_all_bytes_if_they_are_absent() {
    let identity = only(&["/id", "/data/seq"]);
    assert_one(&identity, &[r#"{"id":7,"data":{"seq":1,"at":5},"conn":1}"#, r#"{"data":{"at":[6],"seq":1.0},"id":7}"#]);
    assert_one(&identity, &[r#"{"id":7,"data":{}}"#, r#"{"id":7,"data":[1,2]}"#, r#"{"id":7}"#]);
    assert_all_differ(
        &identity,
        &[
            r#"{"id":7,"data":{"seq":1}}"#,
            r#"{"id":7,"data":{"seq":2}}"#,
            r#"{"id":7}"#,
            r#"{"data":{"seq":7}}"#,
            r#"{"id":{}}"#,
            // These have none of the named fields.
            r#"{"event":"heartbeat","at":1}"#,
            r#"{"event":"heartbeat","at":2}"#,
            r#"{"event":"heartbeat", "at":2}"#,
            r#"{"data":{}}"#,
            "{}",
            "7",
        ],
    );
}

#[test]
fn invalid_json_is_compared_byte_for_byte() {
    let identity = all_but(&["/a"]);
    let deep = |depth: usize, inside: &str| format!("{}{inside}{}", "[".repeat(depth), "]".repeat(depth));
    let texts = [
        "ping",
        "ping ",
        "",
        " ",
        r#"{"a":1"#,
        r#"{"a":2"#,
        r#"{"a":1}}"#,
        r#"{"a":2}}"#,
        r#"{"a":1,}"#,
        r#"{"a":2,}"#,
        r#"{"a":01}"#,
        r#"{"a":02}"#,
        r#"{"a":tru}"#,
        r#"{"a":nul}"#,
        r#"{a:1}"#,
        r#"{"a" 1}"#,
        "[1,]",
        "[,1]",
        "[1 2]",
        r#"{"a":1} {"a":1}"#,
        r#"{"a":"\x"}"#,
        r#"{"a":"\y"}"#,
        "{\"a\":\"\n\"}",
        "'a'",
        "[1",
        "[",
        "{",
        "\"",
        "-",
        "t",
    ];
    assert_all_differ(&identity, &texts);
    assert_one(&identity, &[&deep(64, "1"), &deep(64, " 1.0")]);
    assert_all_differ(&identity, &[&deep(65, "1"), &deep(65, " 1"), &deep(100_000, "1"), &"{\"a\":".repeat(100_000)]);
}

#[test]
fn different_identities_give_different_fingerprints() {
    let identities = [MessageIdentity::Content, all_but(&[]), all_but(&["/a"]), only(&["/a"]), only(&["/a", "/b"])];
    for text in ["ping", "{}", r#"{"a":1}"#, r#"{"b":1}"#] {
        let found: HashSet<Fingerprint> = identities.iter().map(|identity| of(identity, text)).collect();
        assert_eq!(found.len(), identities.len(), "{text}");
    }
    let binary = identities.map(|identity| identity.of(FrameKind::Binary, b"{}") == of(&identity, "{}"));
    assert_eq!(binary, [false; 5], "text and binary frames differ");
}

/// Records outlive a release, and the two nodes of a stream may run different releases: these values must never change.
#[test]
fn golden_fingerprints() {
    let text = r#"{"id":7,"price":1.50,"tags":["\u0061",true,null],"x":{"y":-0.0,"conn":3}}"#;
    let found = [all_but(&[]), all_but(&["/x/conn"]), only(&["/id", "/tags/0"])].map(|identity| of(&identity, text));
    let shown = found.map(|fingerprint| fingerprint.to_string());
    assert_eq!(
        shown,
        ["0841c7f1003ed9f2e673ec28f18be162", "158d290299c17690ad8d8004963ac9c6", "6aa7d1d2ba776cc4240066388a78085a"]
    );
    assert_eq!(of(&all_but(&["/a"]), "ping").to_string(), "70133af4a29f3ceaa926006f27061537");
}

/// An arbitrary JSON document, which can be serialised in two ways that differ in member order and notation.
#[derive(Debug, Clone)]
enum Value {
    Word(&'static str),
    Number(i64, u8),
    Text(String),
    List(Vec<Value>),
    Object(Vec<(String, Value)>),
}

fn value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        prop_oneof![Just("true"), Just("false"), Just("null")].prop_map(Value::Word),
        (any::<i64>(), 0_u8..20).prop_map(|(digits, places)| Value::Number(digits, places)),
        any::<String>().prop_map(Value::Text),
    ];
    leaf.prop_recursive(4, 40, 6, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..5).prop_map(Value::List),
            prop::collection::vec((any::<String>(), inner), 0..5).prop_map(Value::Object),
        ]
    })
}

fn quoted(text: &str, is_escaped: bool) -> String {
    let escaped = |unit: u16| format!("\\u{unit:04x}");
    let plain = |c: char| if c < ' ' || matches!(c, '"' | '\\') { escaped(c as u16) } else { c.to_string() };
    let inside: String =
        if is_escaped { text.encode_utf16().map(escaped).collect() } else { text.chars().map(plain).collect() };
    format!("\"{inside}\"")
}

fn written(value: &Value, is_other: bool) -> String {
    let join = |mut parts: Vec<String>, is_ordered: bool| {
        if is_other && !is_ordered {
            parts.reverse();
        }
        parts.join(if is_other { " ,\n" } else { "," })
    };
    match value {
        Value::Word(word) => (*word).to_owned(),
        Value::Number(digits, places) if is_other => format!("{digits}0E-{}", places + 1),
        Value::Number(digits, places) => {
            let places = usize::from(*places);
            let plain = format!("{:0>1$}", digits.unsigned_abs(), places + 1);
            let (whole, fraction) = plain.split_at(plain.len() - places);
            let sign = if *digits < 0 { "-" } else { "" };
            format!("{sign}{whole}{}{fraction}", if places > 0 { "." } else { "" })
        }
        Value::Text(text) => quoted(text, is_other),
        Value::List(values) => {
            format!("[{}]", join(values.iter().map(|value| written(value, is_other)).collect(), true))
        }
        Value::Object(members) => {
            let member =
                |(name, value): &(String, Value)| format!("{}:{}", quoted(name, is_other), written(value, is_other));
            format!("{{{}}}", join(members.iter().map(member).collect(), false))
        }
    }
}

proptest! {
    #[test]
    fn any_document_has_the_same_digest_in_another_notation(value in value()) {
        let (one, other) = (written(&value, false), written(&value, true));
        let fields = Fields::all_but(&[]).expect("nothing is named");
        prop_assert!(digest::digest(&fields, one.as_bytes()).is_some(), "{}", one);
        prop_assert_eq!(digest::digest(&fields, one.as_bytes()), digest::digest(&fields, other.as_bytes()), "{}\n{}", one, other);
    }

    #[test]
    fn any_bytes_have_a_fingerprint(bytes in prop::collection::vec(any::<u8>(), 0..200), from in 0_usize..100) {
        let identity = all_but(&["/a/0"]);
        identity.of(FrameKind::Binary, &bytes);
        let mut text = br#"{"a":[1.5e3,"x\u0041\n",{"b":null}],"c":[true,false,-0.1],"d":"long enough"}"#.to_vec();
        let place = from % text.len();
        text[place] = bytes.first().copied().unwrap_or_default();
        identity.of(FrameKind::Text, &text);
        identity.of(FrameKind::Text, &text[..place]);
    }
}
