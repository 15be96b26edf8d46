//! Inserts, upserts, updates and deletes, with each source of the key.

use crate::jdbc_sink::site::*;

const BY_KEY: Keys<'_> =
    &[("insert.mode", "upsert"), ("pk.mode", "record_key"), ("pk.fields", "id"), ("delete.enabled", "true")];

#[test]
fn inserts_keep_the_order_of_the_records() {
    for site in sites() {
        let serial = site.pick("SERIAL", "INT AUTO_INCREMENT", "INTEGER");
        site.sql(&format!("CREATE TABLE t (n {serial} PRIMARY KEY, id INT)"));
        let mut writer = site.writer(&[]);
        writer.write(&ids(1..4));
        writer.write(&ids(4..3001));
        assert_eq!(site.sql("SELECT COUNT(*), MIN(id), MAX(id) FROM t"), "3000|1|3000");
        assert_eq!(
            site.sql("SELECT COUNT(*) FROM (SELECT id, ROW_NUMBER() OVER (ORDER BY n) AS r FROM t) s WHERE r <> id"),
            "0"
        );
    }
}

#[test]
fn of_one_key_twice_in_a_batch_the_later_wins() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT PRIMARY KEY, v TEXT)");
        let messages: Vec<_> = (0..300).map(|at| format!(r#"{{"id":{},"v":"{at}"}}"#, at % 3)).collect();
        site.writer(UPSERT).write(&messages);
        assert_eq!(site.rows(), "0|297; 1|298; 2|299");
    }
}

#[test]
fn the_later_wins_when_only_the_database_knows_that_keys_are_equal() {
    for site in sites() {
        site.sql("CREATE TABLE t (v TEXT, id DECIMAL(9,2) PRIMARY KEY)");
        site.writer(UPSERT).write(&[r#"{"id":"1.0","v":"a"}"#, r#"{"id":"1.00","v":"b"}"#, r#"{"id":"1","v":"c"}"#]);
        assert_eq!(site.sql("SELECT v FROM t"), "c");
        let mut updater = site.writer(&[UPSERT, &[("insert.mode", "update")]].concat());
        updater.write(&[r#"{"id":"1.0","v":"d"}"#, r#"{"id":"1.00","v":"e"}"#, r#"{"id":"1","v":"f"}"#]);
        assert_eq!(site.sql("SELECT v FROM t"), "f");
    }
}

#[test]
fn an_upsert_keeps_the_columns_that_the_record_lacks() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT PRIMARY KEY, a TEXT, b VARCHAR(9) DEFAULT 'new')");
        let mut writer = site.writer(UPSERT);
        writer.write(&[r#"{"id":1,"a":"x","b":"y"}"#, r#"{"id":1,"a":"z"}"#, r#"{"id":1}"#, r#"{"id":2}"#]);
        writer.write(&[r#"{"id":3,"a":"x","b":"y"}"#, r#"{"id":3,"b":null}"#]);
        assert_eq!(site.rows(), "1|z|y; 2||new; 3|x|");
    }
}

#[test]
fn an_upsert_never_changes_the_row_of_another_key() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT PRIMARY KEY, mail VARCHAR(9) UNIQUE, v INT)");
        let messages = [r#"{"id":1,"mail":"a","v":1}"#, r#"{"id":2,"mail":"a","v":2}"#, r#"{"id":3,"mail":"b","v":3}"#];
        let mut writer = site.writer(UPSERT);
        writer.write_rejecting(&messages, &[(1, "")]);
        writer.write(&[r#"{"id":3,"mail":"b","v":4}"#, r#"{"id":3,"mail":"b","v":4}"#, r#"{"id":1}"#]);
        assert_eq!(site.rows(), "1|a|1; 3|b|4");
    }
}

#[test]
fn an_update_ignores_a_missing_row() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT PRIMARY KEY, v TEXT); INSERT INTO t VALUES (1, 'a'), (2, 'b')");
        let mut writer = site.writer(&[UPSERT, &[("insert.mode", "update")]].concat());
        writer.write(&[r#"{"id":2,"v":"c"}"#, r#"{"id":3,"v":"d"}"#, r#"{"id":1}"#, r#"{"id":2,"v":"e"}"#]);
        assert_eq!(site.rows(), "1|a; 2|e");
    }
}

#[test]
fn upserts_and_deletes_of_a_key_keep_their_order() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT PRIMARY KEY, v INT)");
        let mut messages = Vec::new();
        let mut expected = std::collections::BTreeMap::new();
        let mut random = 1_u32;
        for at in 0..600 {
            random = random.wrapping_mul(1_103_515_245).wrapping_add(12_345);
            let id = (random >> 16) % 20;
            if (random >> 24).is_multiple_of(3) {
                messages.push(format!("{id} => "));
                expected.remove(&id);
            } else {
                messages.push(format!(r#"{id} => {{"v":{at}}}"#));
                expected.insert(id, format!("{id}|{at}"));
            }
        }
        site.writer(BY_KEY).write(&messages);
        assert_eq!(site.rows(), expected.into_values().collect::<Vec<_>>().join("; "));
    }
}

#[test]
fn a_long_decimal_key_finds_only_its_own_row() {
    for site in servers() {
        site.sql("CREATE TABLE t (id DECIMAL(30,0) PRIMARY KEY, v INT)");
        let [one, other] = ["10000000000000000000001", "10000000000000000000002"];
        site.writer(BY_KEY).write(&[
            format!(r#"{one} => {{"v":1}}"#),
            format!(r#"{other} => {{"v":2}}"#),
            format!("{one} => "),
        ]);
        assert_eq!(site.rows(), format!("{other}|2"));
    }
}

#[test]
fn a_null_value_or_key_is_a_bad_record_unless_it_deletes() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT PRIMARY KEY, v INT)");
        let mut writer = site.writer(&[BY_KEY, &[("delete.enabled", "false")]].concat());
        let messages = [r#"1 => {"v":1}"#, "1 => ", r#"{"v":2}"#, r#"{"id":null} => {"v":3}"#, r#"{"x":1} => {"v":4}"#];
        writer.write_rejecting(
            &messages,
            &[(1, "delete.enabled"), (2, "key is null"), (3, "key is null"), (4, "pk.fields")],
        );
        assert_eq!(site.rows(), "1|1");
    }
}

#[test]
fn the_fields_of_a_struct_key_follow_those_of_the_value_and_take_precedence() {
    for site in sites() {
        let keys = [("insert.mode", "upsert"), ("pk.mode", "record_key"), ("delete.enabled", "true")];
        let mut writer = site.writer(&[CREATE, &keys].concat());
        let key = |a, b| envelope(&[("a", INT, a), ("b", STRING, b)]);
        let value = |v| envelope(&[("b", STRING, r#""other""#), ("v", INT, v)]);
        // A delete needs no table.
        writer.write(&[format!("{} => ", key("1", r#""x""#))]);
        writer.write(&[
            format!("{} => {}", key("1", r#""x""#), value("1")),
            format!("{} => {}", key("1", r#""X""#), value("2")),
            format!("{} => {}", key("2", r#""x""#), value("3")),
            format!("{} => {}", key("1", r#""x""#), value("4")),
            format!("{} => ", key("2", r#""x""#)),
        ]);
        assert_eq!(site.sql("SELECT * FROM t ORDER BY v"), "X|2|1; x|4|1");
    }
}

#[test]
fn kafka_coordinates_are_those_from_which_the_record_was_read() {
    for site in sites() {
        let router = [
            ("pk.mode", "kafka"),
            ("transforms", "r"),
            ("transforms.r.type", "org.apache.kafka.connect.transforms.RegexRouter"),
            ("transforms.r.regex", ".*"),
            ("transforms.r.replacement", "t"),
        ];
        for topic in ["one", "two"] {
            site.try_writer(&[CREATE, &router].concat(), topic, 1).unwrap().write(&[r#"{"A":"x"}"#]);
        }
        assert_eq!(site.rows(), "one|0|0|x; two|0|0|x");
        assert!(site.columns().starts_with("__connect_topic "), "{}", site.columns());
        let named = [("pk.mode", "kafka"), ("pk.fields", "a,b,c"), ("table.name.format", "${topic}2")];
        site.writer(&[CREATE, &named].concat()).write(&[r#"{"v":"x"}"#, r#"{"v":"y"}"#]);
        assert_eq!(site.sql("SELECT a, b, c, v FROM t2 ORDER BY c"), "t|0|0|x; t|0|1|y");
    }
}

#[test]
fn the_whitelist_selects_fields_besides_the_key() {
    for site in sites() {
        let message = envelope(&[("id", INT, "1"), ("a", INT, "2"), ("b", INT, "3")]);
        site.writer(&[CREATE, UPSERT, &[("fields.whitelist", "b")]].concat()).write(&[message]);
        assert_eq!(site.rows(), "1|3");
    }
}

#[test]
fn a_value_that_is_one_string_has_its_own_column() {
    for site in sites() {
        let keys = [("value.converter", "StringConverter"), ("string.output.value.column.name", "line")];
        site.writer(&[CREATE, &keys].concat()).write(&["a b"]);
        assert_eq!(site.sql("SELECT line FROM t"), "a b");
    }
}

#[test]
fn an_upsert_keeps_the_number_that_mysql_has_given_the_row() {
    let site = Site::new(Kind::MariaDb);
    site.sql(
        "CREATE TABLE t (n BIGINT AUTO_INCREMENT PRIMARY KEY, id INT UNIQUE, v INT) AUTO_INCREMENT = 9007199254740993",
    );
    site.writer(UPSERT).write(&[r#"{"id":1,"v":1}"#, r#"{"id":1,"v":2}"#]);
    assert_eq!(site.rows(), "9007199254740993|1|2");
}
