//! The converters that use a schema registry: their bytes, their errors, and limits for any input.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use twinfeed_transform::{
    Cause, Chain, ChainKind, ConnectRecord, Data, Encoded, Failure, Fate, Message, RegisteredSchema, SchemaError,
    SchemaQuery, SchemaRequest, SchemaSource,
    data::{Field, Schema, Struct, Type, Value},
};

const LATEST: [(&str, &str); 2] = [("auto.register.schemas", "false"), ("use.latest.version", "true")];
const TRADE: &str = r#"{"type":"record","name":"Trade","fields":[
    {"name":"s","type":"string"},{"name":"t","type":"long","aliases":["id"]},{"name":"q","type":["null","double"],"default":null}]}"#;
const DECIMAL: &str = r#"{"type":"bytes","logicalType":"decimal","precision":30,"scale":2}"#;
const ORDER: &str = r#"syntax = "proto3"; import "google/protobuf/timestamp.proto"; import "confluent/type/decimal.proto";
    message Order { enum Side { BUY = 0; SELL = 1; }
      Side side = 1; repeated sint32 levels = 2; map<int32, string> names = 3; oneof of { uint64 big_id = 4; Order parent = 5; }
      google.protobuf.Timestamp at = 6; confluent.type.Decimal price = 7; }
    message Tick { string s = 1; }"#;

/// A registry with one schema, of id 1: the given one, or the last that was registered.
struct OneSchema {
    text: Mutex<Result<String, SchemaError>>,
    queries: Mutex<Vec<SchemaQuery>>,
}

impl SchemaSource for OneSchema {
    fn schema(&self, request: &SchemaRequest) -> Result<RegisteredSchema, SchemaError> {
        self.queries.lock().unwrap().push(request.query.clone());
        let mut text = self.text.lock().unwrap();
        if let SchemaQuery::Register { schema, .. } = &request.query {
            *text = Ok(schema.clone());
        }
        Ok(RegisteredSchema { id: 1, format: None, text: text.clone()?, references: Vec::new() })
    }
}

struct Site {
    registry: Arc<OneSchema>,
    feed: Chain,
    source: Chain,
    sink: Chain,
}

impl Site {
    fn new(format: &str, schema: &str, keys: &[(&str, &str)]) -> Self {
        let registry = Arc::new(OneSchema { text: Mutex::new(Ok(schema.to_owned())), queries: Mutex::default() });
        let keys = keys.iter().map(|(key, value)| (format!("value.converter.{key}"), (*value).to_owned()));
        let config = keys.chain([("value.converter".to_owned(), format.to_owned())]).collect();
        let connect =
            |chain: Result<Chain, _>| chain.unwrap().with_schemas(&(registry.clone() as Arc<dyn SchemaSource>));
        let [source, sink] =
            [ChainKind::Source, ChainKind::Sink].map(|kind| connect(Chain::compile_for(&config, kind)));
        Self { feed: connect(Chain::compile(&config)), source, sink, registry }
    }

    fn write(&self, json: &str) -> Result<Bytes, Failure> {
        let topic = Arc::from("t");
        let payload = Bytes::from(json.to_owned());
        let message = Message { topic: &topic, partition: None, timestamp_ms: 0, is_text: true, payload: &payload };
        let Fate::Written(record) = self.feed.apply(&message)? else { panic!("nothing filters") };
        Ok(record.value.unwrap())
    }

    fn read(&self, value: &[u8]) -> Result<Data, Failure> {
        let topic = Arc::from("t");
        let value = Some(Bytes::copy_from_slice(value));
        let record = Encoded { topic, partition: None, timestamp_ms: None, key: None, value, headers: Vec::new() };
        Ok(self.sink.decode(&record, 0)?.unwrap().value)
    }

    /// Returns the message as a sink sees it, or the error.
    fn round_trip(&self, json: &str) -> String {
        match self.write(json).and_then(|bytes| self.read(&bytes)) {
            Ok(Data { schema, value }) => value.to_json(schema.as_deref()).unwrap(),
            Err(failure) => failure.message,
        }
    }
}

#[test]
fn the_bytes_are_those_of_confluents_client() {
    let avro = Site::new("Avro", TRADE, &LATEST);
    assert_eq!(avro.write(r#"{"s":"BTC","t":1,"q":null}"#).unwrap(), b"\0\0\0\0\x01\x06BTC\x02\0"[..]);
    let second = Site::new("Protobuf", ORDER, &[LATEST[0], LATEST[1], ("twinfeed.message", "Tick")]);
    assert_eq!(second.write(r#"{"s":"BTC"}"#).unwrap(), b"\0\0\0\0\x01\x02\x02\x0a\x03BTC"[..]);
    assert_eq!(
        Site::new("JsonSchema", "{}", &LATEST).write(r#"{ "p": 1.10 }"#).unwrap(),
        b"\0\0\0\0\x01{ \"p\": 1.10 }"[..]
    );
    let text = Site::new("io.confluent.connect.avro.AvroConverter", "", &[]);
    assert_eq!(text.write("{}").unwrap(), b"\0\0\0\0\x01\x04{}"[..]);
    let registered = SchemaQuery::Register { subject: "t-value".to_owned(), schema: r#""string""#.to_owned() };
    assert_eq!(*text.registry.queries.lock().unwrap(), [registered]);
}

#[test]
fn plain_json_is_converted_exactly_or_not_at_all() {
    let fixed = r#"{"type":"fixed","name":"F","size":4,"logicalType":"decimal","precision":5,"scale":1}"#;
    let millis = r#"{"type":"long","logicalType":"timestamp-millis"}"#;
    let date = r#"{"type":"int","logicalType":"date"}"#;
    let cases = [
        (DECIMAL, r#""50123.10""#, Some("50123.10")),
        (DECIMAL, "1234567890123456789012.5", Some("1234567890123456789012.50")),
        (DECIMAL, "-1e3", Some("-1000.00")),
        (DECIMAL, "0.100", Some("0.10")),
        (DECIMAL, "0.001", None),
        (DECIMAL, "1e28", None),
        (DECIMAL, r#""1e999999999""#, None),
        (fixed, "-1.5", Some("-1.5")),
        (r#""long""#, r#""9007199254740993""#, Some("9007199254740993")),
        (r#""long""#, "9223372036854775808", None),
        (r#""int""#, "1.5", None),
        (r#""int""#, "2147483648", None),
        (r#""double""#, r#""0.25""#, Some("0.25")),
        (r#""float""#, "1e60", None),
        (r#""string""#, "1", None),
        (r#""bytes""#, r#""AP8=""#, Some(r#""AP8=""#)),
        (millis, r#""1970-01-01T02:00:01.5+02:00""#, Some("1500")),
        (millis, r#""1970-01-01T00:00:00.0001Z""#, None),
        (date, r#""1969-12-31""#, Some("-1")),
        (r#"["double","long"]"#, "5", Some(r#"{"double":null,"long":5}"#)),
        (r#"["long","string"]"#, r#""5""#, Some(r#"{"long":null,"string":"5"}"#)),
        (r#"["long","double"]"#, "0.5", Some(r#"{"long":null,"double":0.5}"#)),
        (r#"{"type":"enum","name":"E","symbols":["A"]}"#, r#""B""#, None),
        (r#"{"type":"map","values":["null","R"]}"#, r#"{"k":{"v":{}}}"#, Some(r#"{"k":{"v":{}}}"#)),
    ];
    for (of, json, expected) in cases {
        let site = Site::new(
            "Avro",
            &format!(r#"{{"type":"record","name":"R","fields":[{{"name":"v","type":{of}}}]}}"#),
            &LATEST,
        );
        let result = site.round_trip(&format!(r#"{{"v":{json}}}"#));
        match expected {
            Some(expected) => assert_eq!(result, format!(r#"{{"v":{expected}}}"#), "{of}"),
            None => assert!(result.starts_with("Field /v does not fit schema 1: expected "), "{of} {json}: {result}"),
        }
    }
}

#[test]
fn protobuf_takes_its_usual_json_form() {
    let site = Site::new("Protobuf", ORDER, &LATEST);
    let json = r#"{"side":"SELL","levels":[-1,0],"names":{"2":"b","0":""},"bigId":"7","at":"1969-12-31T23:59:59.5Z","price":"-1.50"}"#;
    let expected =
        r#"{"side":"SELL","levels":[-1,0],"names":{"0":"","2":"b"},"big_id":7,"parent":null,"at":-500,"price":-1.50}"#;
    assert_eq!(site.round_trip(json), expected);
}

#[test]
fn an_error_names_the_field_and_quotes_no_value() {
    let validated =
        r#"{"type":"object","properties":{"a":{"type":"array","items":{"type":"integer"}}},"required":["a"]}"#;
    let cases = [
        ("Avro", TRADE, r#"{"s":"private"}"#, "Field /t does not fit schema 1: it is missing"),
        ("Avro", TRADE, r#"{"s":"a","id":1,"q":"private"}"#, "Field /q does not fit schema 1: expected double"),
        ("Avro", TRADE, r#"{"s":"a","t":1,"x":"private"}"#, "Field /x does not fit schema 1: the schema has no such"),
        ("Avro", TRADE, r#"{"s":"a","t":1} "private""#, "The record does not fit schema 1: it is not one valid JSON"),
        ("Protobuf", ORDER, r#"{"parent":{"levels":[1,"private"]}}"#, "Field /parent/levels/1 does not fit"),
        ("Protobuf", ORDER, r#"{"parent":{},"big_id":1}"#, "Field /parent does not fit schema 1: another field"),
        ("JsonSchema", validated, r#"{"a":[1,"private"]}"#, "Field /a/1 does not fit"),
        ("JsonSchema", validated, r#"{"b":"private"}"#, r#"The record does not fit schema 1: "a" is a required"#),
    ];
    for (format, schema, json, expected) in cases {
        let failure = Site::new(format, schema, &LATEST).write(json).unwrap_err();
        assert!(failure.message.starts_with(expected) && !failure.message.contains("private"), "{failure}");
        assert_eq!((failure.cause(), failure.may_quote_record()), (Cause::Record, false));
    }
    let lenient = Site::new("Avro", TRADE, &[LATEST[0], LATEST[1], ("twinfeed.unknown.fields", "ignore")]);
    assert_eq!(lenient.round_trip(r#"{"s":"a","t":1,"x":2}"#), r#"{"s":"a","t":1,"q":null}"#);
}

#[test]
fn a_missing_schema_is_no_fault_of_the_record_and_is_asked_for_until_it_is_there() {
    let site = Site::new("Avro", "", &LATEST);
    let cause = |schema| {
        *site.registry.text.lock().unwrap() = schema;
        site.write(r#"{"s":"a","t":1}"#).err().map(|failure| failure.cause())
    };
    assert_eq!(cause(Err(SchemaError::Unavailable(String::new()))), Some(Cause::RegistryUnavailable));
    assert_eq!(cause(Err(SchemaError::Refused(String::new()))), Some(Cause::NoSchema));
    assert_eq!(cause(Ok(r#""Undefined""#.to_owned())), Some(Cause::NoSchema));
    assert_eq!(cause(Ok(TRADE.to_owned())), None);
    assert_eq!(cause(Err(SchemaError::Unavailable(String::new()))), None);
}

#[test]
fn a_struct_returns_from_each_format_and_its_name_selects_the_subject() {
    let field = |name: &str, schema: Schema| Field { name: name.into(), schema: schema.into() };
    let inner = Arc::new(Schema::of_fields(vec![field("flag", Schema::new(Type::Boolean))]).unwrap());
    let fields = vec![
        field("order id", Schema::new(Type::Int16)),
        field("note", Schema::new(Type::String).optional(true)),
        field("a", Schema::clone(&inner)),
        field("b", Schema::clone(&inner)),
    ];
    let mut schema = Schema::of_fields(fields).unwrap();
    schema.name = Some("shop.Order".into());
    let schema = Arc::new(schema);
    let nested = |flag| Value::structure(Struct::of(inner.clone(), vec![Value::Boolean(flag)]));
    let value =
        Value::structure(Struct::of(schema.clone(), vec![Value::Int16(-3), Value::Null, nested(true), nested(false)]));
    let value = Data { schema: Some(schema), value };
    let record = ConnectRecord {
        topic: "t".into(),
        partition: None,
        timestamp_ms: None,
        key: Data::NULL,
        value,
        headers: Vec::new(),
    };
    let refused = Site::new("Avro", "", &[]).source.encode(record.clone()).unwrap_err();
    assert!(refused.message.contains("scrub.invalid.names"), "{refused}");
    let cases = [
        ("Avro", "Topic", "t-value"),
        ("Protobuf", "Record", "shop.Order"),
        ("JsonSchema", "TopicRecord", "t-shop.Order"),
    ];
    for (format, strategy, expected) in cases {
        let strategy = format!("io.confluent.kafka.serializers.subject.{strategy}NameStrategy");
        let site =
            Site::new(format, "", &[("scrub.invalid.names", "true"), ("value.subject.name.strategy", &strategy)]);
        let Data { schema, value } =
            site.read(&site.source.encode(record.clone()).unwrap().unwrap().value.unwrap()).unwrap();
        let json = value.to_json(schema.as_deref()).unwrap().replace("order id", "order_id");
        assert_eq!(json, r#"{"order_id":-3,"note":null,"a":{"flag":true},"b":{"flag":false}}"#, "{format}");
        assert!(
            matches!(&site.registry.queries.lock().unwrap()[0], SchemaQuery::Register { subject, .. } if subject == expected)
        );
    }
}

#[test]
fn damaged_and_crafted_records_end_in_an_error_of_the_record() {
    let nulls = Site::new("Avro", r#"{"type":"array","items":"null"}"#, &LATEST);
    assert!(nulls.read(b"\0\0\0\0\x01\xfe\xff\xff\xff\xff\x7f\0").unwrap_err().message.contains("too many values"));
    let list =
        Site::new("Avro", r#"{"type":"record","name":"L","fields":[{"name":"next","type":["null","L"]}]}"#, &LATEST);
    assert!(
        list.read(&[&[0, 0, 0, 0, 1][..], &[2; 100_000]].concat()).unwrap_err().message.contains("nested more than")
    );
    assert!(list.read(b"{}").unwrap_err().message.starts_with("Unknown magic byte"));

    let order = r#"{"levels":[1],"names":{"1":"a"},"parent":{"price":1.5},"at":"2026-01-01T00:00:00Z"}"#;
    for (format, schema, json) in [("Avro", TRADE, r#"{"s":"BTC","t":300,"q":0.5}"#), ("Protobuf", ORDER, order)] {
        let site = Site::new(format, schema, &LATEST);
        let whole = site.write(json).unwrap();
        let mut failures = 0;
        for (position, byte) in (5..whole.len()).flat_map(|position| (0..=255).map(move |byte| (position, byte))) {
            let mut damaged = whole.to_vec();
            damaged[position] = byte;
            for failure in [site.read(&damaged), site.read(&damaged[..=position])].into_iter().filter_map(Result::err) {
                assert_eq!(failure.cause(), Cause::Record);
                failures += 1;
            }
        }
        assert!(failures > 1_000, "{format}: {failures}");
    }
}

#[test]
fn a_decimal_that_is_the_whole_value_has_no_length() {
    let site = Site::new("Avro", r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":0}"#, &LATEST);
    assert_eq!(site.write("42").unwrap(), b"\0\0\0\0\x01\x2a"[..]);
    assert_eq!(site.round_trip("-554"), "-554");
}

#[test]
fn every_file_of_google_type_can_be_imported() {
    let types = "calendar_period CalendarPeriod, color Color, date Date, datetime DateTime, dayofweek DayOfWeek, \
        decimal Decimal, expr Expr, fraction Fraction, interval Interval, latlng LatLng, localized_text LocalizedText, \
        money Money, month Month, phone_number PhoneNumber, postal_address PostalAddress, quaternion Quaternion, \
        timeofday TimeOfDay";
    let schema = |file: &str, name: &str| {
        format!(r#"syntax = "proto3"; import "google/type/{file}.proto"; message M {{ google.type.{name} v = 1; }}"#)
    };
    for (file, name) in types.split(", ").filter_map(|pair| pair.split_once(' ')) {
        Site::new("Protobuf", &schema(file, name), &[]).read(b"\0\0\0\0\x01\0").unwrap();
    }
    let money = Site::new("Protobuf", &schema("money", "Money"), &[]);
    let Data { schema, value } = money.read(b"\0\0\0\0\x01\0\x0a\x09\x0a\x03EUR\x10\x07\x18\x05").unwrap();
    assert_eq!(value.to_json(schema.as_deref()).unwrap(), r#"{"v":{"currency_code":"EUR","units":7,"nanos":5}}"#);
}

#[test]
fn a_schema_that_cannot_be_compiled_is_no_fault_of_the_record_but_one_of_another_format_is() {
    let cause = |format, schema: &str| Site::new(format, schema, &[]).read(b"\0\0\0\0\x01\0").unwrap_err().cause();
    assert_eq!(cause("Protobuf", r#"syntax = "proto3"; import "absent.proto"; message M {}"#), Cause::NoSchema);
    assert_eq!(cause("Avro", r#""Undefined""#), Cause::NoSchema);
    assert_eq!(cause("Protobuf", TRADE), Cause::Record);
}

#[test]
fn the_position_of_a_nested_message_does_not_count_map_entries() {
    let schema = r#"syntax = "proto3"; message Outer { map<string, string> tags = 1; message Inner { int32 n = 1; } }"#;
    let site = Site::new("Protobuf", schema, &[LATEST[0], LATEST[1], ("twinfeed.message", "Inner")]);
    assert_eq!(site.write(r#"{"n":7}"#).unwrap(), b"\0\0\0\0\x01\x04\0\0\x08\x07"[..]);
    assert_eq!(site.round_trip(r#"{"n":7}"#), r#"{"n":7}"#);
}

#[test]
fn names_are_scrubbed_as_by_confluents_converter() {
    let names = ["price_24usd", "a_b", "x1_C3_A4", "c_d_e"];
    let fields = names.map(|name| format!(r#"{{"name":"{name}","type":"int"}}"#)).join(",");
    let schema = format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#);
    let site = Site::new("Avro", &schema, &[LATEST[0], LATEST[1], ("scrub.invalid.names", "true")]);
    let json = r#"{"price$usd":1,"a b":2,"1ä":3,"c-d*e":4}"#;
    assert_eq!(site.round_trip(json), r#"{"price_24usd":1,"a_b":2,"x1_C3_A4":3,"c_d_e":4}"#);
}

#[test]
fn braces_in_comments_and_strings_do_not_hide_deep_nesting() {
    for hiding in ["/* } */", "// }\n", r#"option deprecated = "\"}";"#] {
        let schema = format!("message M {{ {hiding} ").repeat(100) + &"}".repeat(100);
        let failure = Site::new("Protobuf", &schema, &[]).read(b"\0\0\0\0\x01\0").unwrap_err();
        assert!(failure.message.contains("nested more than"), "{hiding}: {failure}");
    }
}

#[test]
fn the_name_of_a_logical_type_reaches_a_sink() {
    let name = |format, schema, body: &[u8]| {
        let data = Site::new(format, schema, &[]).read(&[b"\0\0\0\0\x01", body].concat()).unwrap();
        data.schema.unwrap().name.as_deref().unwrap_or_default().to_owned()
    };
    let micro_time = "io.debezium.time.MicroTime";
    assert_eq!(
        name("Avro", r#"["null",{"type":"long","connect.name":"io.debezium.time.MicroTime"}]"#, b"\x02\x02"),
        micro_time
    );
    assert_eq!(name("JsonSchema", r#"{"type":"integer","title":"io.debezium.time.MicroTime"}"#, b"1"), micro_time);
    assert_eq!(name("Avro", r#"{"type":"long","logicalType":"timestamp-micros"}"#, b"\x02"), "avro.timestamp-micros");
}

#[test]
fn damaged_schemas_end_in_an_error_or_a_value() {
    let json_schema = r##"{"type":"object","properties":{"a":{"$ref":"#/definitions/a"},"b":{"oneOf":[{"type":"null"},{"$ref":"#"}]}},
        "definitions":{"a":{"type":"array","items":{"type":"integer"}}}}"##;
    let cases = [
        ("Avro", TRADE, r#"{"s":"a","t":1}"#),
        ("Protobuf", ORDER, r#"{"levels":[1]}"#),
        ("JsonSchema", json_schema, r#"{"a":[1]}"#),
    ];
    for (format, schema, json) in cases {
        let record = Site::new(format, schema, &LATEST).write(json).unwrap();
        let pieces: Vec<_> = schema.split_inclusive(|letter: char| !letter.is_alphanumeric()).collect();
        let mut outcomes = [0, 0];
        // Each piece is removed, and replaced by two others.
        for (at, other) in
            (0..pieces.len()).flat_map(|at| [(at, ""), (at, pieces[at * 7 % pieces.len()]), (at, pieces[at / 2])])
        {
            let damaged = [&pieces[..at], &[other], &pieces[at + 1..]].concat().concat();
            let site = Site::new(format, &damaged, &LATEST);
            outcomes[usize::from(site.read(&record).is_ok() & site.write(json).is_ok())] += 1;
        }
        assert!(outcomes[0] > 0 && outcomes[1] > 0, "{format}: {outcomes:?}");
    }
}
