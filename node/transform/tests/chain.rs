//! A chain's properties, its configuration errors and warnings, and the independence of its output from the clock.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use twinfeed_transform::{Chain, Fate, Message, is_key};

const PACKAGE: &str = "org.apache.kafka.connect.transforms.";

type Keys<'a> = &'a [(&'a str, &'a str)];

fn config(keys: Keys<'_>) -> BTreeMap<String, String> {
    keys.iter().map(|(key, value)| ((*key).to_owned(), value.replace("~", PACKAGE))).collect()
}

fn chain(keys: Keys<'_>) -> Chain {
    Chain::compile(&config(keys)).unwrap()
}

fn value(chain: &Chain, payload: &str, timestamp_ms: i64) -> String {
    let topic = Arc::from("feed");
    let payload = Bytes::from(payload.to_owned());
    let message = Message { topic: &topic, partition: Some(0), timestamp_ms, is_text: true, payload: &payload };
    let Fate::Written(record) = chain.apply(&message).unwrap() else { panic!("it is written") };
    String::from_utf8(record.value.unwrap().to_vec()).unwrap()
}

#[test]
fn a_chain_reports_whether_it_is_verbatim() {
    let nothing = chain(&[("kafka.topic", "t"), ("key.converter", "Json"), ("value.converter", "String")]);
    assert!(nothing.is_verbatim() && !nothing.routes() && !nothing.filters());
    assert!(!chain(&[("value.converter", "Json")]).is_verbatim());
    // In this format, a payload that is not JSON is an error.
    assert!(!chain(&[("twinfeed.value.format", "json")]).is_verbatim());
    let busy =
        chain(&[("transforms", "a,b"), ("transforms.a.type", "~Filter"), ("transforms.b.type", "~TimestampRouter")]);
    assert!(!busy.is_verbatim() && busy.routes() && busy.filters());
}

#[test]
fn a_prefix_ends_at_a_dot() {
    assert!(is_key("transforms") && is_key("transforms.a.type") && is_key("twinfeed.value.format"));
    assert!(!is_key("transformsa") && !is_key("twinfeed.value.formats") && !is_key("value"));
}

#[test]
fn every_wrong_key_is_named_at_once() {
    let keys = [
        ("transforms", "a,b,c"),
        ("transforms.a.type", "~Cast$Value"),
        ("transforms.b.type", "Cast"),
        ("value.converter", "com.example.XmlConverter"),
        ("twinfeed.value.format", "xml"),
        ("transforms.c.type", "~ReplaceField$Value"),
        ("transforms.c.renames", "secret"),
    ];
    let errors = Chain::compile(&config(&keys)).unwrap_err();
    let named: Vec<&str> = errors.iter().map(|error| error.key.as_str()).collect();
    assert_eq!(
        named,
        ["transforms.a.spec", "transforms.b.type", "transforms.c.renames", "twinfeed.value.format", "value.converter"]
    );
    assert!(errors[1].hint.contains("Cast$Key") && errors[4].hint.contains("JsonConverter"), "{errors:#?}");
}

#[test]
fn the_header_that_takeovers_read_cannot_be_forged() {
    let insert =
        [("transforms.a.type", "~InsertHeader"), ("transforms.a.header", "tf"), ("transforms.a.value.literal", "x")];
    let from = [
        ("transforms.a.type", "~HeaderFrom$Value"),
        ("transforms.a.fields", "x"),
        ("transforms.a.headers", "tf"),
        ("transforms.a.operation", "copy"),
    ];
    for keys in [&insert[..], &from] {
        let errors = Chain::compile(&config(&[keys, &[("transforms", "a")]].concat())).unwrap_err();
        assert!(errors.len() == 1 && errors[0].message.contains("Twinfeed's own"), "{errors:#?}");
    }
}

#[test]
fn ineffective_and_unworkable_settings_cause_warnings() {
    let cases: [(Keys<'_>, &str, &str); 7] = [
        (&[("transforms.a.whitelist", "y")], "transforms.a.whitelist", "its successor transforms.a.include"),
        (&[("transforms.a.exclud", "x")], "transforms.a.exclud", "did you mean exclude?"),
        (&[("transforms.b.type", "x")], "transforms.b.type", "does not list b"),
        (&[("value.converter", "String")], "value.converter", "as Java prints it"),
        (&[("twinfeed.value.format", "text")], "transforms.a.type", "set twinfeed.value.format=json"),
        (
            &[("value.converter", "Json"), ("value.converter.schema.enable", "false")],
            "value.converter.schema.enable",
            "schemas.enable?",
        ),
        (
            &[("transforms", "a,k"), ("transforms.k.type", "~ValueToKey"), ("transforms.k.fields", "id")],
            "key.converter",
            "ExtractField$Key",
        ),
    ];
    let base = [
        ("transforms", "a"),
        ("transforms.a.type", "~ReplaceField$Value"),
        ("transforms.a.exclude", "x"),
        ("twinfeed.value.format", "json"),
    ];
    assert_eq!(chain(&base).warnings(), []);
    let hoist = [("transforms", "a"), ("transforms.a.type", "~HoistField$Value"), ("transforms.a.field", "line")];
    assert!(chain(&hoist).warnings()[0].message.contains("as Java prints it"));
    for (keys, key, message) in cases {
        let chain = chain(&[&base[..], keys].concat());
        let [warning] = chain.warnings() else { panic!("{keys:?}: {:#?}", chain.warnings()) };
        assert!(warning.key == key && warning.message.contains(message), "{warning:#?}");
    }
}

#[test]
fn the_century_of_a_two_digit_year_depends_on_the_message_time() {
    let keys = [
        ("transforms", "a"),
        ("transforms.a.type", "~TimestampConverter$Value"),
        ("transforms.a.target.type", "string"),
        ("transforms.a.format", "yy-MM-dd"),
        ("transforms.b.type", "~TimestampConverter$Value"),
    ];
    let year = |text: &str, now_ms: i64| {
        let mut keys = config(&keys);
        keys.extend(config(&[("transforms", "a,b"), ("transforms.a.target.type", "unix")]));
        keys.extend(config(&[("transforms.b.target.type", "string"), ("transforms.b.format", "yyyy")]));
        value(&Chain::compile(&keys).unwrap(), text, now_ms)
    };
    // 14 November 2023. The 100-year window begins 80 years earlier.
    let now_ms = 1_700_000_000_000;
    assert_eq!((year("43-11-14", now_ms), year("43-11-15", now_ms)), ("2043".to_owned(), "1943".to_owned()));
    assert_eq!((year("44-01-01", now_ms), year("42-01-01", now_ms)), ("1944".to_owned(), "2042".to_owned()));
    assert_eq!(year("44-01-01", now_ms + 366 * 86_400_000), "2044");
}
