//! Checks the examples in docs/transforms.md: each configuration must turn the message below it into the record shown.

use std::{collections::BTreeMap, fmt::Write as _, sync::Arc};

use bytes::Bytes;
use twinfeed_transform::{Chain, Fate, Message};

const PAGE: &str = include_str!("../../../docs/transforms.md");

/// Formats a message and its record as the page shows them.
fn shown(chain: &Chain, payload: &str) -> String {
    let topic = Arc::from("feed");
    let bytes = Bytes::from(payload.to_owned());
    let message = Message { topic: &topic, partition: Some(0), timestamp_ms: 0, is_text: true, payload: &bytes };
    let Fate::Written(record) = chain.apply(&message).unwrap() else { panic!("it is written") };
    let text = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).unwrap();
    let mut shown = format!("message  {payload}\n");
    if record.topic != topic {
        writeln!(shown, "topic    {}", record.topic).unwrap();
    }
    for (name, value) in &record.headers {
        writeln!(shown, "header   {name} {}", text(value.as_ref().unwrap())).unwrap();
    }
    for (name, value) in [("key", &record.key), ("value", &record.value)] {
        if let Some(value) = value {
            writeln!(shown, "{name:<8} {}", text(value)).unwrap();
        }
    }
    shown
}

#[test]
fn the_examples_are_correct() {
    let blocks: Vec<(&str, &str)> =
        PAGE.split("```").skip(1).step_by(2).map(|block| block.split_once('\n').unwrap()).collect();
    assert!(blocks.len() >= 4, "the page has too few code blocks");
    for pair in blocks.chunks(2) {
        let [("json", config), ("text", record)] = pair else { panic!("{pair:?}: a configuration, then a record") };
        let config: BTreeMap<String, String> = serde_json::from_str(config).unwrap();
        let chain = Chain::compile(&config).unwrap();
        assert_eq!(chain.warnings(), []);
        let payload = record.lines().next().unwrap().strip_prefix("message  ").unwrap();
        assert_eq!(shown(&chain, payload), *record);
    }
}
