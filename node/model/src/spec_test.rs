//! Tests of the connector specification: parity with the original connector, all errors at once, and no leaked secrets.

use super::*;

fn config(pairs: &[(&str, &str)]) -> Config {
    let least = [("websocket.url", "ws://h/x"), ("kafka.topic", "t")];
    least.iter().chain(pairs).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn parsed(pairs: &[(&str, &str)]) -> (ConnectorSpec, Vec<Warning>) {
    let (settings, warnings) = ConnectorSettings::parse("c1", &config(pairs)).expect("valid");
    (settings.spec, warnings)
}

fn errors(pairs: &[(&str, &str)]) -> Vec<FieldError> {
    ConnectorSettings::parse("c1", &config(pairs)).expect_err("invalid")
}

#[test]
fn a_minimal_configuration_gets_every_default() {
    let (spec, warnings) = parsed(&[]);
    assert_eq!(warnings, []);
    assert_eq!((spec.redundancy, spec.topic.name.as_str(), spec.topic.create), (Redundancy::Dual, "t", true));
    let feed = &spec.feed;
    assert_eq!(
        (feed.reconnect_interval_ms, feed.reconnect_backoff_max_ms, feed.queue_frames_max),
        (5000, 60_000, 10_000)
    );
    assert_eq!((feed.connect_timeout_ms, feed.ping_interval_ms, feed.pong_timeout_ms), (30_000, 10_000, 15_000));
    assert_eq!((feed.message_bytes_max, feed.reconnect_attempts_max, feed.reconnect_enabled), (4 << 20, None, true));
    assert_eq!((spec.commit_interval_ms, spec.buffer_bytes_max, spec.dedup_span_ms), (None, 256 << 20, 10_000));
}

#[test]
fn a_configuration_of_the_original_connector_is_accepted_unchanged() {
    let (spec, warnings) = parsed(&[
        ("name", "c1"),
        ("connector.class", "io.conduktor.connect.websocket.WebSocketSourceConnector"),
        ("tasks.max", "1"),
        ("websocket.subscription.message", r#"{"method":"SUBSCRIBE","params":["btcusdt@trade"],"id":1}"#),
        ("websocket.reconnect.enabled", "TRUE"),
        ("websocket.reconnect.interval.ms", " 1000 "),
        ("websocket.reconnect.max.attempts", "0"),
        ("websocket.headers", "X-A:1,X-B: b:c,broken"),
        ("value.converter", "org.apache.kafka.connect.storage.StringConverter"),
        ("transforms", ""),
        ("errors.tolerance", "none"),
        ("key.converter", "org.apache.kafka.connect.storage.StringConverter"),
        ("producer.override.compression.type", "lz4"),
        ("topic.creation.default.partitions", "3"),
        ("topic.creation.default.retention.ms", "1000"),
        ("somebody.elses.key", "1"),
    ]);
    assert_eq!(spec.feed.reconnect_interval_ms, 1000);
    assert_eq!(spec.feed.reconnect_attempts_max, None);
    let headers: Vec<_> = spec.feed.headers.iter().map(|(n, v)| (n.as_str(), v.expose())).collect();
    assert_eq!(headers, [("X-A", "1"), ("X-B", "b:c")]);
    assert_eq!(spec.topic.default.partitions, Some(3));
    assert_eq!(spec.topic.default.properties["retention.ms"], "1000");
    assert_eq!(spec.producer_overrides["compression.type"], "lz4");
    let warned: Vec<_> = warnings.iter().map(|w| w.key.as_str()).collect();
    assert_eq!(warned, ["somebody.elses.key", "websocket.headers", "websocket.headers", "twinfeed.partition"]);
}

#[test]
fn reports_every_error_at_once_in_kafkas_words() {
    let config: Config = [
        ("websocket.url", "http://x"),
        ("tasks.max", "0"),
        ("websocket.message.queue.size", "abc"),
        ("twinfeed.redundancy", "double"),
        ("twinfeed.commit.interval.ms", "0"),
        ("twinfeed.websocket.ping.intervall.ms", "1"),
        ("websocket.reconnect.enabled", "yes"),
    ]
    .map(|(k, v)| (k.to_owned(), v.to_owned()))
    .into();
    let errors = ConnectorSettings::parse("c/1", &config).expect_err("invalid");
    let messages: Vec<_> = errors.iter().map(|e| e.message.as_str()).collect();
    for expected in [
        "Connector name must not contain '/'",
        "Invalid value 0 for configuration tasks.max: Value must be at least 1",
        "Unknown configuration twinfeed.websocket.ping.intervall.ms",
        "Invalid value http://x for configuration websocket.url: WebSocket URL must use ws:// or wss:// scheme, got: http",
        "Missing required configuration \"kafka.topic\" which has no default value.",
        "Invalid value abc for configuration websocket.message.queue.size: Not a number of type INT",
        "Invalid value double for configuration twinfeed.redundancy: String must be one of: triple, dual, single",
        "Invalid value 0 for configuration twinfeed.commit.interval.ms: Value must be in 2..=1000",
        "Invalid value yes for configuration websocket.reconnect.enabled: Expected value to be either true or false",
    ] {
        assert!(messages.contains(&expected), "{expected} is not in {messages:#?}");
    }
    assert_eq!(errors.len(), 9, "{messages:#?}");
    assert!(errors.iter().any(|e| e.hint == "did you mean twinfeed.websocket.ping.interval.ms?"));
}

#[test]
fn a_typo_of_a_known_key_is_an_error_and_a_foreign_key_is_not() {
    assert_eq!(errors(&[("websocket.header", "a:b")])[0].hint, "did you mean websocket.headers?");
    assert_eq!(errors(&[("twinfeed.nonsense", "1")])[0].key, "twinfeed.nonsense");
    assert_eq!(parsed(&[("confluent.license", "")]).1.len(), 1);
    assert!(parsed(&[("websocket.ping.message", "")]).1[0].message.ends_with("mean twinfeed.websocket.ping.message?"));
}

#[test]
fn typos_are_found_regardless_of_case_and_separators() {
    for (key, meant) in [
        ("Websocket.URL", "websocket.url"),
        ("websocket_auth_token", "websocket.auth.token"),
        ("task.max", "tasks.max"),
        ("transform", "transforms"),
        ("twinfeed.redundency", "twinfeed.redundancy"),
        ("topic.creation.default.partition", "topic.creation.default.partitions"),
        ("topic.creation.default.retention", "topic.creation.default.retention.ms"),
    ] {
        let found = errors(&[(key, "1")]);
        assert_eq!(found[0].hint, format!("did you mean {meant}?"), "{key}: {found:?}");
    }
    for key in ["topic.creation.default.nonsense.x", "topic.creation.defualt.partitions", "errors.tolerence"] {
        assert_eq!(errors(&[(key, "1")])[0].key, key);
    }
}

#[test]
fn the_framework_s_own_keys_are_checked() {
    assert!(errors(&[("name", "other")])[0].message.contains("doesn't match connector name"));
    assert!(errors(&[("connector.class", "JdbcSource")])[0].message.contains("Failed to find any class"));
    assert!(parsed(&[("tasks.max", "4")]).1[0].message.contains("further tasks are not started"));
    assert_eq!(errors(&[("tasks.max", "0")])[0].key, "tasks.max");
}

#[test]
fn every_key_that_has_no_effect_is_refused_or_named() {
    use crate::foreign_keys::{FOREIGN_KEYS, KeyHandling};
    for key in FOREIGN_KEYS {
        let name = if key.name.ends_with('.') { format!("{}any", key.name) } else { key.name.to_owned() };
        let config = config(&[(&name, "a value that nothing stands for")]);
        match (ConnectorSettings::parse("c1", &config), key.fate) {
            (Err(errors), KeyHandling::Refused) => assert_eq!((errors.len(), &errors[0].key), (1, &name), "{errors:?}"),
            (Ok((_, warnings)), KeyHandling::Ignored) => assert_eq!(warnings[0].key, name),
            (other, fate) => panic!("{name} should be {fate:?}: {other:?}"),
        }
        for same in key.same.iter().filter(|_| !key.name.ends_with('.')) {
            assert_eq!(parsed(&[(key.name, same)]).1, [], "{name}={same}");
        }
    }
}

#[test]
fn transforms_and_converters_are_checked_with_everything_else() {
    let mask = [
        ("transforms", "mask"),
        ("transforms.mask.type", "org.apache.kafka.connect.transforms.MaskField$Value"),
        ("transforms.mask.fields", "card"),
    ];
    let (spec, warnings) = parsed(&mask);
    assert!(spec.records.chain().is_some() && !spec.records.tolerates_failures && !spec.records.quotes_messages);
    assert!(warnings[0].message.contains("twinfeed.value.format=json"), "a text has no fields: {warnings:?}");
    let more = [("errors.tolerance", "all"), ("errors.log.include.messages", "true")];
    let (spec, _) = parsed(&[&mask[..], &more].concat());
    assert!(spec.records.tolerates_failures && spec.records.quotes_messages);
    let found = errors(&[mask[0], mask[1], ("twinfeed.nonsense", "1"), ("errors.tolerance", "some")]);
    let keys: std::collections::BTreeSet<_> = found.iter().map(|error| error.key.as_str()).collect();
    assert_eq!(keys, ["errors.tolerance", "transforms.mask.fields", "twinfeed.nonsense"].into());
    let routed = parsed(&[&mask[..], &more, &[("errors.deadletterqueue.topic.name", "dlq")]].concat()).0.records;
    assert_eq!((routed.other_topics, routed.input_topic), (vec!["dlq".to_owned()], "t".to_owned()));
    let same = [more[0], ("errors.deadletterqueue.topic.name", "t")];
    assert!(errors(&same)[0].message.contains("writes its records there"));
    let idle = parsed(&[("errors.deadletterqueue.topic.name", "dlq")]);
    assert!(idle.0.records.dead_letters.is_none() && idle.1[0].message.contains("needs errors.tolerance=all"));
}

#[test]
fn records_go_where_routers_send_them() {
    let routes = [("transforms", "r"), ("transforms.r.type", "org.apache.kafka.connect.transforms.RegexRouter")];
    let routes = [&routes[..], &[("transforms.r.regex", ".*"), ("transforms.r.replacement", "x")]].concat();
    let (spec, _) = parsed(&routes);
    assert_eq!((spec.topic.name.as_str(), spec.records.other_topics.len()), ("x", 0), "nothing goes to t");
    let some = [("transforms.r.predicate", "p"), ("predicates", "p"), ("predicates.p.type", "RecordIsTombstone")];
    let (spec, _) = parsed(&[&routes[..], &some].concat());
    assert_eq!((spec.topic.name.as_str(), spec.records.other_topics), ("t", vec!["x".to_owned()]));
    let dated = [("transforms", "d"), ("transforms.d.type", "org.apache.kafka.connect.transforms.TimestampRouter")];
    assert_eq!(Vec::from_iter(parsed(&dated).0.records.calendar().expect("by days").at(0)), ["t-19700101"]);
    for (format, why) in [("HHmmss", "more than once a minute"), ("yyyy/MM", "would go to topic")] {
        let refused = errors(&[&dated[..], &[("transforms.d.timestamp.format", format)]].concat());
        assert!(refused[0].message.contains(why), "{refused:?}");
    }
}

#[test]
fn keys_that_would_change_records_are_refused_with_the_reason() {
    for (key, value) in [
        ("config.providers", "file,vault"),
        ("config.providers.file.class", "org.apache.kafka.common.config.provider.EnvVarConfigProvider"),
        ("config.providers.file.param.allowed.paths", "/etc"),
        ("admin.override.security.protocol", "PLAINTEXT"),
    ] {
        let found = errors(&[(key, value)]);
        assert_eq!((found.len(), found[0].key.as_str()), (1, key), "{found:?}");
        assert!(found[0].message.contains(": it "), "{found:?}");
    }
}

#[test]
fn keys_that_cannot_change_a_record_are_ignored_and_say_so() {
    for (key, value) in [
        ("errors.log.enable", "true"),
        ("errors.retry.timeout", "1000"),
        ("exactly.once.support", "required"),
        ("transaction.boundary", "interval"),
        ("tasks.max.enforce", "false"),
        ("config.action.reload", "none"),
        ("offsets.storage.topic", "x"),
        ("connector.plugin.version", "1"),
        ("topic.creation.default.include", "t"),
        ("topic.creation.enable", "false"),
        ("topic.creation.unlisted.partitions", "3"),
        ("topic.creation.partitions", "3"),
        ("admin.override.request.timeout.ms", "1"),
        ("consumer.override.max.poll.records", "1"),
        ("errors.deadletterqueue.other", "1"),
        ("websocket.nonsense", "1"),
        ("kafka.bootstrap.servers", "k:9092"),
        ("producer.linger.ms", "1"),
    ] {
        let (_, warnings) = parsed(&[(key, value)]);
        assert_eq!((warnings.len(), warnings[0].key.as_str()), (1, key), "{warnings:?}");
    }
    for (key, value) in [
        ("transforms", ""),
        ("errors.tolerance", "none"),
        ("config.providers", "file, directory"),
        ("value.converter", "org.apache.kafka.connect.converters.ByteArrayConverter"),
        ("key.converter", "org.apache.kafka.connect.json.JsonConverter"),
        ("header.converter", "org.apache.kafka.connect.storage.SimpleHeaderConverter"),
    ] {
        assert_eq!(parsed(&[(key, value)]).1, [], "{key}");
    }
}

#[test]
fn groups_of_topics_are_checked_in_kafkas_words_and_all_at_once() {
    let found = errors(&[
        ("topic.creation.groups", "a, b, a"),
        ("topic.creation.a.include", "x{1,2}"),
        ("topic.creation.a.partitions", "0"),
        ("topic.creation.a.retention", "1"),
        ("topic.creation.b.exclude", "(?=x)"),
        ("topic.creation.b.replication.factor", "two"),
        ("topic.creation.b.cleanup.policy", "${env:X}"),
        ("topic.creation.c.partitions", "1"),
        ("topic.creation.group", "c"),
    ]);
    let found: std::collections::BTreeMap<_, _> = found.iter().map(|e| (e.key.as_str(), e.message.as_str())).collect();
    for (key, why) in [
        (
            "topic.creation.groups",
            "Invalid value [a, b, a] for configuration topic.creation.groups: Duplicate alias provided.",
        ),
        ("topic.creation.a.include", "Invalid regex: "),
        ("topic.creation.a.partitions", "must be positive, or -1"),
        ("topic.creation.a.retention", "Unknown configuration"),
        ("topic.creation.b.exclude", "Invalid regex: "),
        ("topic.creation.b.replication.factor", "Not a number of type INT"),
        ("topic.creation.b.cleanup.policy", "references are not supported in this key"),
        ("topic.creation.c.partitions", "Unknown configuration"),
        ("topic.creation.group", "Unknown configuration"),
    ] {
        assert!(found.get(key).is_some_and(|message| message.contains(why)), "{key}: {found:#?}");
    }
    assert_eq!(found.len(), 9, "{found:#?}");
    let (_, warnings) = parsed(&[
        ("topic.creation.groups", "a,b"),
        ("topic.creation.a.include", "t"),
        ("topic.creation.b.include", "t"),
    ]);
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(
        warnings[0].message.starts_with("b has no effect: the group applies to none of the topics t"),
        "{warnings:?}"
    );
}

#[test]
fn settings_of_a_topic_that_cannot_work_are_refused() {
    for (key, value, why) in [
        ("cleanup.policy", "compact", "rejects records without a key"),
        ("cleanup.policy", "compact,delete", "rejects records without a key"),
        ("max.message.bytes", "4MB", "Not a number"),
        ("retention.msec", "1", "no such topic setting"),
        ("retention.ms", "${env:X}", "references are not supported in this key"),
    ] {
        let found = errors(&[(&format!("topic.creation.default.{key}"), value)]);
        assert!(found[0].message.contains(why), "{key}: {found:?}");
    }
    let replicas =
        [("topic.creation.default.replication.factor", "1"), ("topic.creation.default.min.insync.replicas", "2")];
    assert!(errors(&replicas)[0].message.contains("nothing could be written"));
    let (_, warnings) = parsed(&[("twinfeed.topic.create", "false"), ("topic.creation.default.partitions", "3")]);
    assert!(warnings[0].message.contains("has no effect"), "{warnings:?}");
}

#[test]
fn a_compacted_topic_may_be_created_for_records_with_keys_only() {
    let keyed = [
        ("topic.creation.default.cleanup.policy", "compact"),
        ("twinfeed.value.format", "json"),
        ("transforms", "key"),
        ("transforms.key.type", "org.apache.kafka.connect.transforms.ValueToKey"),
        ("transforms.key.fields", "s"),
    ];
    let with = |more| [&keyed[..], &[more]].concat();
    let warns = |pairs: &[_]| parsed(pairs).1.iter().any(|warning| warning.message.contains("min.compaction.lag.ms"));
    assert!(warns(&keyed) && !warns(&with(("topic.creation.default.min.compaction.lag.ms", "3600000"))));
    assert!(errors(&with(("twinfeed.gap.topic.name", "gaps")))[0].hint.contains("group of their own"));
}

#[test]
fn unused_partitions_cause_a_warning_unless_a_partition_is_chosen() {
    let six = ("topic.creation.default.partitions", "6");
    assert!(parsed(&[six]).1[0].message.contains("all go to partition 0"));
    for choice in ["0", "5", "stream", "spread"] {
        assert_eq!(parsed(&[six, ("twinfeed.partition", choice)]).1, []);
    }
    assert!(parsed(&[six, ("twinfeed.partition", "6")]).1[0].message.contains("only 6 partitions"));
    for wrong in ["-1", "65535", "random", "1.0"] {
        assert_eq!(errors(&[("twinfeed.partition", wrong)])[0].key, "twinfeed.partition");
    }
}

#[test]
fn inconsistent_limits_cause_a_warning() {
    let topic = ("topic.creation.default.max.message.bytes", "1000000");
    let (_, warnings) = parsed(&[topic]);
    assert!(warnings[0].key == "twinfeed.websocket.message.bytes.max" && warnings[0].message.contains("4194304"));
    assert_eq!(parsed(&[topic, ("twinfeed.websocket.message.bytes.max", "1000000")]).1, []);
}

#[test]
fn unresolvable_references_are_refused() {
    let found = errors(&[("websocket.auth.token", "${secrets:prod:key}")]);
    assert!(found[0].message.contains("${secrets:…} uses an unknown provider"), "{found:?}");
    assert_eq!(found[0].hint, "the supported providers are ${env:…}, ${file:…} and ${directory:…}");
    for key in ["twinfeed.tls.ca.file", "twinfeed.redundancy", "tasks.max"] {
        let found = errors(&[(key, "${env:X}")]);
        assert!(found.iter().any(|e| e.message.contains("references are not supported in this key")), "{found:?}");
    }
}

#[test]
fn headers_may_hold_commas_in_a_json_object() {
    let object = r#"{"Cookie":"a=b; c=d,e","X-Many":["1","2"]}"#;
    let (spec, warnings) = parsed(&[("websocket.headers", "X-A:1"), ("twinfeed.websocket.headers", object)]);
    let headers: Vec<_> = spec.feed.headers.iter().map(|(n, v)| (n.as_str(), v.expose())).collect();
    assert_eq!(headers, [("X-A", "1"), ("Cookie", "a=b; c=d,e"), ("X-Many", "1"), ("X-Many", "2")]);
    assert!(warnings[0].message.contains("raw secret"), "{warnings:?}");
    for bad in ["a:b", "[]", r#"{"A":1}"#, r#"{"Host":"x"}"#, r#"{"A":"b\r\nC: d"}"#] {
        assert_eq!(errors(&[("twinfeed.websocket.headers", bad)])[0].key, "twinfeed.websocket.headers", "{bad}");
    }
    let twice = [("websocket.headers", "X-A:1"), ("twinfeed.websocket.headers", r#"{"x-a":"2"}"#)];
    assert!(errors(&twice)[0].message.contains("is also set in"));
    assert_eq!(errors(&[("twinfeed.websocket.headers", "s3cret")]).len(), 1);
    assert!(!format!("{:?}", errors(&[("twinfeed.websocket.headers", "s3cret")])).contains("s3cret"));
}

#[test]
fn a_lagging_subscription_has_a_limit_that_can_be_set() {
    assert_eq!(parsed(&[]).0.feed.behind_timeout_ms, 5_000);
    assert_eq!(parsed(&[("twinfeed.websocket.behind.timeout.ms", "0")]).0.feed.behind_timeout_ms, 0);
    assert_eq!(errors(&[("twinfeed.websocket.behind.timeout.ms", "3600001")]).len(), 1);
}

#[test]
fn numbers_the_original_accepts_are_clamped_with_a_warning() {
    let (spec, warnings) =
        parsed(&[("websocket.reconnect.interval.ms", "-1000"), ("websocket.message.queue.size", "0")]);
    assert_eq!((spec.feed.reconnect_interval_ms, spec.feed.queue_frames_max), (1, 1));
    assert_eq!(warnings.len(), 2);
}

#[test]
fn topic_names_follow_kafkas_rule() {
    let long = "x".repeat(250);
    for bad in ["", ".", "..", "a b", "ä", "a/b", "__consumer_offsets", &long] {
        assert!(check_topic_name(bad).is_err(), "{bad:?}");
    }
    for good in ["a", "a.b_c-D9", "_x", &long[1..]] {
        assert!(check_topic_name(good).is_ok(), "{good:?}");
    }
}

#[test]
fn connector_names_can_be_addressed() {
    let long = "x".repeat(256);
    for bad in ["", " ", " a", "a/b", "a\nb", &long] {
        assert!(check_connector_name(bad).is_err(), "{bad:?}");
    }
    for good in ["a", "Ä b", &long[1..]] {
        assert!(check_connector_name(good).is_ok(), "{good:?}");
    }
}

#[test]
fn headers_of_the_upgrade_itself_and_injections_are_refused() {
    for bad in ["Host:x", "upgrade:x", "Sec-WebSocket-Key:x", "Content-Length:1", "a b:x", "X:a\r\nY: b", "X:\0"] {
        assert!(errors(&[("websocket.headers", bad)]).iter().any(|e| e.key == "websocket.headers"), "{bad:?}");
    }
    assert_eq!(parsed(&[("websocket.headers", "Sec-WebSocket-Protocol: graphql-ws")]).0.feed.headers.len(), 1);
}

#[test]
fn several_subscription_messages_keep_their_bytes_and_order() {
    let (spec, _) = parsed(&[
        ("websocket.subscription.message", "first"),
        ("twinfeed.websocket.subscription.messages", r#"[ "second", {"b":1, "a": 1e3} ]"#),
    ]);
    let sent: Vec<_> = spec.feed.subscription_messages.iter().map(Secret::expose).collect();
    assert_eq!(sent, ["first", "second", r#"{"b":1, "a": 1e3}"#]);
    assert_eq!(errors(&[("twinfeed.websocket.subscription.messages", "{}")]).len(), 1);
}

#[test]
fn no_secret_survives_redaction_debug_or_errors() {
    let pairs = [
        ("websocket.url", "wss://u:canary@h/p?token=canary"),
        ("twinfeed.websocket.secondary.url", "ws://canary@h/?canary"),
        ("websocket.auth.token", "canary"),
        ("websocket.headers", "Authorization: canary,X-Api-Key:canary,Accept:seen"),
        ("websocket.subscription.message", r#"{"op":"authKeyExpires","args":["canary",17,{"n":"canary"}]}"#),
        ("twinfeed.websocket.subscription.messages", r#"[{"token":["canary"]}]"#),
        ("producer.override.sasl.jaas.config", "canary"),
        ("some.password", "canary"),
    ];
    let config: Config = config(&pairs);
    let shown = format!("{:?}", redacted_config(&config));
    assert!(!shown.contains("canary"), "{shown}");
    assert!(shown.contains("Accept:seen"));
    let (ConnectorSettings { spec, .. }, warnings) = ConnectorSettings::parse("c1", &config).expect("valid");
    assert!(!format!("{spec:?} {warnings:?}").contains("canary"));
    assert!(warnings.iter().any(|w| w.key == "websocket.auth.token" && w.message.contains("raw secret")));
    let broken = errors(&[("websocket.url", "wss://u:canary@/p?token=canary"), ("websocket.auth.token", "canary\n\0")]);
    assert!(!format!("{broken:?}").contains("canary"));
}

#[test]
fn references_stay_visible_and_are_not_warned_about() {
    let pairs = [("websocket.auth.token", "${env:TOKEN}"), ("websocket.headers", "Authorization:Basic ${file:/s/t}")];
    let (_, warnings) = parsed(&pairs);
    assert_eq!(warnings, []);
    assert_eq!(redacted_config(&config(&pairs))["websocket.auth.token"], "${env:TOKEN}");
}

#[test]
fn copies_are_recognised_by_all_bytes_or_by_fields() {
    let mode = ("twinfeed.dedup.mode", "fields");
    let of = |pairs: &[(&str, &str)]| parsed(pairs).0.identity;
    assert_eq!(of(&[]), MessageIdentity::Content);
    assert_ne!(of(&[mode]), MessageIdentity::Content, "the order of members and white space do not count");
    let only = of(&[mode, ("twinfeed.dedup.fields.include", " /id, /data/seq ,")]);
    let but = of(&[mode, ("twinfeed.dedup.fields.exclude", "/id,/data/seq")]);
    let regarded =
        |identity: &MessageIdentity| ["/id", "/data/seq", "/data/at"].map(|pointer| identity.compares_field(pointer));
    assert_eq!((regarded(&only), regarded(&but)), ([true, true, false], [false, false, true]));
    let distinct = ("twinfeed.dedup.mode", "distinct");
    let once = |pairs: &[(&str, &str)]| (parsed(pairs).0.identity, parsed(pairs).0.distinct);
    assert_eq!(once(&[distinct]), (MessageIdentity::Content, Distinct::All));
    assert_eq!(once(&[distinct, ("twinfeed.dedup.fields.include", "/id,/data/seq")]), (only, Distinct::All));
    assert_eq!([once(&[mode]).1, once(&[]).1], [Distinct::None; 2]);
}

#[test]
fn what_cannot_be_compared_is_refused_with_the_reason() {
    let refused = |pairs: &[(&str, &str)]| {
        let errors = errors(pairs);
        assert_eq!(errors.len(), 1, "{errors:?}");
        format!("{}: {} ({})", errors[0].key, errors[0].message, errors[0].hint)
    };
    let mode = ("twinfeed.dedup.mode", "fields");
    let include = ("twinfeed.dedup.fields.include", "/a");
    let exclude = |pointers| ("twinfeed.dedup.fields.exclude", pointers);
    assert!(refused(&[("twinfeed.dedup.mode", "none"), exclude("/a")]).contains("no effect"));
    assert!(refused(&[("twinfeed.dedup.mode", "hash")]).contains("one of: content, fields, distinct, sequence"));
    assert!(
        refused(&[include]).starts_with("twinfeed.dedup.fields.include: ") && refused(&[include]).contains("no effect")
    );
    assert!(refused(&[exclude("/a")]).starts_with("twinfeed.dedup.fields.exclude: "));
    assert!(refused(&[mode, include, exclude("/b")]).contains("cannot both be given"));
    assert!(refused(&[mode, exclude("/a,b")]).contains("Invalid value /a,b for configuration"));
    assert!(refused(&[mode, exclude("/a~")]).contains("~0"));
}

#[test]
fn a_spill_limit_without_a_spill_is_refused() {
    let limit = ("twinfeed.spill.bytes.max", "16777216");
    assert!(errors(&[limit])[0].hint.contains("twinfeed.buffer.full=spill"));
    assert_eq!(
        parsed(&[limit, ("twinfeed.buffer.full", "spill")]).0.when_full,
        WhenFull::Spill { bytes_max: 16 << 20 }
    );
}

#[test]
fn numbers_of_messages_are_asked_for_as_a_whole() {
    let mode = ("twinfeed.dedup.mode", "sequence");
    let field = ("twinfeed.dedup.sequence.field", "/data/u");
    let key = |name: &str| format!("twinfeed.dedup.{name}");
    let by = key("sequence.by");
    let previous = key("sequence.previous");
    let first = key("sequence.first");
    let (spec, _) = parsed(&[mode, field, (&by, "/stream, /data/s"), (&previous, "/data/pu")]);
    let MessageIdentity::Numbered(numbered) = &spec.identity else { panic!("{:?}", spec.identity) };
    let range = numbered.range(br#"{"stream":"x","data":{"u":9,"pu":5}}"#).expect("a number");
    assert_eq!((range.from, range.to, numbered.by().len(), spec.distinct), (6, 9, 2, Distinct::Numbered));
    assert_eq!((spec.holdback_ms, spec.lost_wait_ms), (0, 5_000));
    let (ranged, _) = parsed(&[mode, field, (&first, "/U")]);
    let MessageIdentity::Numbered(ranged) = &ranged.identity else { panic!("{:?}", ranged.identity) };
    assert_eq!(ranged.range(br#"{"U":7,"data":{"u":9}}"#).map(|range| (range.from, range.to)), Some((7, 9)));
    let one = |pairs: &[(&str, &str)]| {
        let errors = errors(pairs);
        assert_eq!(errors.len(), 1, "{errors:?}");
        errors[0].key.clone()
    };
    assert_eq!(one(&[mode]), field.0);
    assert_eq!(one(&[mode, ("twinfeed.dedup.sequence.field", "u")]), field.0);
    assert_eq!(one(&[mode, field, (&by, "/data")]), field.0, "one pointer contains the other");
    assert_eq!(one(&[mode, field, (&previous, "/p"), (&first, "/f")]), first);
    assert_eq!(one(&[mode, field, ("twinfeed.dedup.fields.include", "/a")]), "twinfeed.dedup.fields.include");
    assert_eq!(one(&[field]), field.0, "it has no effect");
    assert_eq!(one(&[("twinfeed.dedup.holdback.ms", "50")]), "twinfeed.dedup.holdback.ms");
}

#[test]
fn missing_messages_can_be_backfilled() {
    let least = [
        ("twinfeed.dedup.mode", "sequence"),
        ("twinfeed.dedup.sequence.field", "/t"),
        ("twinfeed.backfill.url", "https://api.example.org/trades?symbol={channel}&fromId={from}"),
    ];
    let further = [
        ("twinfeed.dedup.sequence.by", "/s"),
        ("twinfeed.backfill.list", "/data"),
        ("twinfeed.backfill.message", r#"{"s":"{channel}","t":{{/id}}}"#),
    ];
    let given = [&least[..], &further].concat();
    let backfill = parsed(&given).0.feed.backfill.expect("an archive");
    assert_eq!(backfill.url.public, "https://api.example.org/trades");
    assert!(backfill.list.is_some() && backfill.message.is_some());
    let one = |pairs: &[(&str, &str)]| {
        let errors = errors(pairs);
        assert_eq!(errors.len(), 1, "{errors:?}");
        errors[0].key.clone()
    };
    assert_eq!(one(&least), least[2].0, "no key defines the channel");
    assert_eq!(one(&given[2..3]), least[2].0, "messages without numbers cannot be missing");
    let alone = [least[0], least[1], further[1]];
    assert_eq!(one(&alone), further[1].0, "there is no URL");
    let bad = |key, value| [&least[..2], &[("twinfeed.backfill.url", "https://h/{from}"), (key, value)]].concat();
    assert_eq!(one(&bad("twinfeed.backfill.list", "data")), further[1].0);
    assert_eq!(one(&bad("twinfeed.backfill.message", "{{/id")), further[2].0);
    assert_eq!(one(&[least[0], least[1], ("twinfeed.backfill.url", "wss://h")]), least[2].0);
}

#[test]
fn messages_may_choose_their_topic_and_their_time() {
    let topics = [("twinfeed.topic.field", "/s"), ("twinfeed.topic.values", r#"{"BTC":"t-btc","ETH":"t-eth"}"#)];
    let more = [("twinfeed.timestamp.field", "/E"), ("twinfeed.gap.topic.name", "t-gaps")];
    let (spec, _) = parsed(&[topics, more].concat());
    assert!(spec.records.chain().is_some() && spec.records.timestamp.is_some());
    assert_eq!(
        (spec.topic.name.as_str(), spec.records.other_topics),
        ("t", ["t-btc", "t-eth", "t-gaps"].map(Into::into).to_vec())
    );
    let router = [
        ("transforms", "r"),
        ("transforms.r.type", "org.apache.kafka.connect.transforms.RegexRouter"),
        ("transforms.r.regex", "t-(.*)"),
        ("transforms.r.replacement", "$1"),
    ];
    let (spec, _) = parsed(&[&topics[..], &router].concat());
    assert_eq!(spec.records.other_topics, ["btc", "eth"], "transforms see the topic that was chosen");
    let refused = |pairs: &[(&str, &str)]| errors(pairs).into_iter().map(|error| error.key).collect::<Vec<_>>();
    assert_eq!(refused(&topics[..1]), ["twinfeed.topic.field"]);
    assert_eq!(refused(&topics[1..]), ["twinfeed.topic.values"]);
    assert_eq!(refused(&[topics[0], ("twinfeed.topic.values", "BTC:t-btc")]), ["twinfeed.topic.values"]);
    assert!(errors(&[topics[0], ("twinfeed.topic.values", r#"{"BTC":"a b"}"#)])[0].message.contains("a b"));
    assert_eq!(refused(&[("twinfeed.gap.topic.name", "t")]), ["twinfeed.gap.topic.name"]);
    assert_eq!(refused(&[("twinfeed.timestamp.field", "E")]), ["twinfeed.timestamp.field"]);
}

#[test]
fn the_heartbeat_of_an_idle_stream_needs_a_gap_topic_and_a_valid_interval() {
    let key = "twinfeed.gap.heartbeat.interval.ms";
    let gap_topic = ("twinfeed.gap.topic.name", "t-gaps");
    parsed(&[gap_topic, (key, "1000")]);
    assert_eq!(errors(&[gap_topic, (key, "999")])[0].key, key);
    assert!(errors(&[(key, "1000")])[0].message.contains(gap_topic.0));
}

#[test]
fn gaps_of_single_symbols_need_a_sequence_for_each_symbol() {
    let key = "twinfeed.gap.numbers.per.symbol";
    assert_eq!(errors(&[(key, "yes")])[0].key, key);
    assert!(errors(&[(key, "true")])[0].message.contains("twinfeed.dedup.sequence.by"));
}

/// Messages read under one identity can never be matched with messages read under another.
#[test]
fn changing_the_identity_restarts_the_stream() {
    let of = |pairs: &[(&str, &str)]| parsed(pairs).0;
    let mode = ("twinfeed.dedup.mode", "fields");
    let but = |pointers| [mode, ("twinfeed.dedup.fields.exclude", pointers)];
    let content = of(&[]);
    let fields = of(&but("/a,/b"));
    assert!(content.rolls_to(&of(&[("twinfeed.dedup.span.ms", "500")])));
    assert!(fields.rolls_to(&of(&but("/b, /a"))), "the same fields");
    let distinct = of(&[("twinfeed.dedup.mode", "distinct")]);
    assert!(!content.rolls_to(&distinct) && !distinct.rolls_to(&content));
    for next in [&content, &of(&[mode]), &of(&but("/a"))] {
        assert!(!fields.rolls_to(next) && !next.rolls_to(&fields));
    }
}

#[test]
fn subscription_handshake_keys_are_validated_together() {
    let ack = ("twinfeed.websocket.subscription.ack.match", "/ok=true");
    let count = |count| ("twinfeed.websocket.subscription.ack.count", count);
    let two = ("twinfeed.websocket.subscription.messages", r#"["a","b"]"#);
    assert_eq!(parsed(&[two, ack]).0.feed.conversation.acks, 2);
    assert_eq!(parsed(&[two, ack, count("1")]).0.feed.conversation.acks, 1);
    assert_eq!(parsed(&[two]).0.feed.conversation.acks, 0);
    assert!(errors(&[two, ack, count("3")])[0].message.contains("there are only 2 subscription messages"));
    assert!(errors(&[two, count("1")])[0].message.contains("has no effect without"));
    assert!(parsed(&[ack]).1[0].message.contains("no acknowledgement is expected"));
    assert!(
        errors(&[two, ("twinfeed.websocket.subscription.ack.match", "/a || *")])[0]
            .message
            .contains("none would be written")
    );
    let found = errors(&[("twinfeed.websocket.subscription.reject.match", "error")]);
    assert!(found[0].message.ends_with("expected a condition, found error") && found[0].hint.contains("/a/b=text"));
}

#[test]
fn keep_alive_keys_need_their_counterparts() {
    for (key, value, other) in [
        ("pong.match", "=pong", "ping.message"),
        ("reply.match", "/ping", "reply.message"),
        ("reply.message", "pong", "reply.match"),
        ("ignore.resets.idle", "true", "ignore.match"),
    ] {
        let found = errors(&[(&format!("twinfeed.websocket.{key}"), value)]);
        let expected = format!("twinfeed.websocket.{key} has no effect without twinfeed.websocket.{other}");
        assert_eq!((found.len(), found[0].message.as_str()), (1, expected.as_str()));
    }
    let reply = [("twinfeed.websocket.reply.match", "/a"), ("twinfeed.websocket.reply.message", "canary{{/a}")];
    let found = errors(&reply);
    assert!(found[0].message.contains("is not closed") && !format!("{found:?}").contains("canary"), "{found:?}");
    let single = [("twinfeed.redundancy", "single"), ("twinfeed.websocket.age.max.ms", "60000")];
    assert!(errors(&single)[0].message.contains("with one subscription, messages would be missed"));
    let quiet = ("twinfeed.websocket.idle.quiet.hours", "Sat, Sun");
    assert!(parsed(&[quiet]).1[0].message.contains("no effect, because twinfeed.websocket.idle.timeout.ms is 0"));
    assert_eq!(parsed(&[quiet, ("twinfeed.websocket.idle.timeout.ms", "5000")]).1, []);
    assert!(errors(&[("twinfeed.websocket.idle.quiet.hours", "weekends")])[0].message.contains("is not a day range"));
}

#[test]
fn a_pair_that_would_read_differently_gets_no_rolling_update() {
    let plain = parsed(&[]).0;
    let filtered = parsed(&[("twinfeed.websocket.ignore.match", "/type=heartbeat")]).0;
    assert!(plain.rolls_to(&plain) && filtered.rolls_to(&filtered));
    assert!(!plain.rolls_to(&filtered) && !filtered.rolls_to(&plain));
    let compressed = parsed(&[("twinfeed.websocket.payload.compression", "zlib")]).0;
    assert!(compressed.rolls_to(&compressed) && !plain.rolls_to(&compressed));
}

#[test]
fn a_request_has_one_authorization_and_one_list_of_subprotocols() {
    let user = ("twinfeed.websocket.auth.user", "me");
    let password = ("twinfeed.websocket.auth.password", "canary");
    let (spec, warnings) = parsed(&[user, password]);
    assert_eq!(spec.feed.login.basic.map(|(user, _)| user.expose().to_owned()).as_deref(), Some("me"));
    assert!(warnings.len() == 2 && warnings.iter().all(|it| it.message.contains("raw secret")), "{warnings:?}");
    assert!(errors(&[password])[0].message.contains("has no effect without"));
    assert!(errors(&[user, ("websocket.auth.token", "x")])[0].message.contains("are mutually exclusive"));
    assert!(errors(&[("twinfeed.websocket.auth.user", "a:b")])[0].message.contains("cannot contain a colon"));
    let names = |names| ("twinfeed.websocket.subprotocols", names);
    assert_eq!(parsed(&[names("v1.json, bearer.${env:T}")]).1, []);
    for bad in ["a b", "a,,b", "a;b", "a\r\nX: y"] {
        assert!(errors(&[names(bad)])[0].message.ends_with("Not a list of subprotocols"), "{bad}");
    }
    assert!(errors(&[names("a"), ("websocket.headers", "sec-websocket-protocol:b")])[0].hint.contains("once"));
    let shown = redacted_config(&config(&[names("bearer, canaryabcdefghij1234567890"), user, password]));
    assert!(!format!("{shown:?}").contains("canary"), "{shown:?}");
    assert_eq!(parsed(&[("websocket.url", "wss://u:p@h/")]).1.len(), 1, "a password in a URL is a raw secret");
    assert_eq!(parsed(&[("websocket.url", "wss://${env:A}:${env:B}@h/")]).1, []);
}

#[test]
fn a_proxy_is_an_http_url_and_shows_no_credentials() {
    let proxy = |url| ("twinfeed.websocket.proxy.url", url);
    assert_eq!(parsed(&[proxy("http://${env:U}:${env:P}@proxy:3128")]).1, []);
    let (spec, warnings) = parsed(&[proxy("http://u:canary@proxy:3128"), ("twinfeed.tls.client.pem", "canary")]);
    assert!(warnings.len() == 2 && warnings.iter().all(|w| w.message.contains("raw secret")), "{warnings:?}");
    assert!(!format!("{spec:?}").contains("canary"));
    let shown = redacted_config(&config(&[proxy("http://u:canary@proxy:3128"), ("twinfeed.tls.client.pem", "canary")]));
    assert!(
        !format!("{shown:?}").contains("canary")
            && shown["twinfeed.websocket.proxy.url"] == "http://[hidden]@proxy:3128"
    );
    for bad in ["proxy:3128", "https://u:canary@proxy", "socks5://u:canary@proxy", "http://u:canary@"] {
        let found = errors(&[proxy(bad)]);
        assert!(
            found[0].message.contains("Not the http:// URL") && !format!("{found:?}").contains("canary"),
            "{found:?}"
        );
    }
}

#[test]
fn oauth2_needs_its_credentials_and_a_destination_for_the_token() {
    let url = |url| ("twinfeed.websocket.oauth2.token.url", url);
    let id = ("twinfeed.websocket.oauth2.client.id", "me");
    let secret = ("twinfeed.websocket.oauth2.client.secret", "${env:S}");
    let server = [url("https://h/token"), id, secret];
    let with = |further: (&'static str, &'static str)| [server.as_slice(), &[further]].concat();
    let sent = |pairs: &[(&str, &str)]| {
        let (spec, warnings) = parsed(pairs);
        assert_eq!(warnings, []);
        spec.feed.login.token.map(|token| token.expose().to_owned())
    };
    assert_eq!(sent(&server).as_deref(), Some("${oauth2:token}"));
    assert_eq!(sent(&with(("websocket.subscription.message", "auth ${oauth2:token}"))), None);
    assert_eq!(
        sent(&with(("websocket.auth.token", "${env:T}.${oauth2:token}"))).as_deref(),
        Some("${env:T}.${oauth2:token}")
    );
    for (bad, key, why) in [
        (vec![server[0]], "client.id", "is required when twinfeed.websocket.oauth2.token.url is set"),
        (vec![id], "client.id", "has no effect without twinfeed.websocket.oauth2.token.url"),
        (
            vec![("twinfeed.websocket.oauth2.client.auth.method", "client_secret_post")],
            "method",
            "has no effect without",
        ),
        (vec![url("wss://u:canary@h/x"), id, secret], "token.url", "Not an https:// URL"),
        (vec![url("https://u:canary@h/x"), id, secret], "token.url", "User info in this URL would not be sent"),
        (with(("websocket.auth.token", "${env:T}")), "token.url", "would not be sent: websocket.auth.token"),
        (with(("twinfeed.websocket.auth.user", "u")), "token.url", "not be sent: twinfeed.websocket.auth.user"),
        (with(("twinfeed.websocket.oauth2.scope", "${oauth2:token}")), "scope", "unknown provider"),
        (with(("producer.override.client.id", "${oauth2:token}")), "client.id", "unknown provider"),
        (with(("kafka.topic", "${oauth2:token}")), "kafka.topic", "references are not supported in this key"),
        (
            with(("twinfeed.websocket.oauth2.token.parameters", r#"{"scope":"x"}"#)),
            "parameters",
            "scope is already part of the token request",
        ),
        (with(("twinfeed.websocket.oauth2.token.parameters", "canary")), "parameters", "Not a JSON object of strings"),
        (vec![("websocket.headers", "X-Key: ${oauth2:token}")], "headers", "is used without a token endpoint"),
    ] {
        let found = errors(&bad);
        assert!(found.iter().any(|e| e.key.ends_with(key) && e.message.contains(why)), "{bad:?}: {found:?}");
        assert!(!format!("{found:?}").contains("canary"), "{found:?}");
    }
    let raw = [
        url("https://h/token?key=canary"),
        id,
        ("twinfeed.websocket.oauth2.client.secret", "canary"),
        ("twinfeed.websocket.oauth2.token.parameters", r#"{"password":"canary"}"#),
    ];
    let (spec, warnings) = parsed(&raw);
    assert!(warnings.len() == 3 && warnings.iter().all(|it| it.message.contains("raw secret")), "{warnings:?}");
    let shown = format!("{spec:?} {:?}", redacted_config(&config(&raw)));
    assert!(!shown.contains("canary") && shown.contains("https://h/token"), "{shown}");
}

#[test]
fn a_blank_value_is_the_default_and_a_choice_may_have_any_case() {
    let blank = ["tasks.max", "twinfeed.redundancy", "websocket.reconnect.enabled", "twinfeed.dedup.span.ms"];
    assert_eq!(parsed(&blank.map(|key| (key, " "))), parsed(&[]));
    for (key, choice) in [
        ("errors.tolerance", "all"),
        ("twinfeed.dedup.mode", "none"),
        ("twinfeed.buffer.full", "spill"),
        ("twinfeed.websocket.payload.compression", "zstd"),
    ] {
        assert_eq!(parsed(&[(key, &choice.to_uppercase())]), parsed(&[(key, choice)]), "{key}");
    }
    // Nodes of earlier releases would replicate this connector as a dual one.
    assert_eq!(errors(&[("twinfeed.redundancy", "SINGLE")])[0].key, "twinfeed.redundancy");
}
