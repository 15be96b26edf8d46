//! JSON without a schema, which is written by the columns of its table.

use crate::jdbc_sink::site::*;

#[test]
fn a_message_without_a_schema_is_converted_by_the_columns() {
    for site in sites() {
        let time = site.pick("TIMESTAMP", "DATETIME(3)", "TIMESTAMP");
        site.sql(&format!(
            "CREATE TABLE t (id BIGINT, price DECIMAL(20,8), seen {time}, sent {time}, is_buy BOOLEAN, book JSON, code TEXT)"
        ));
        site.writer(&[]).write(&[
            r#"{"id":"9007199254740993","price":"64123.12345678","seen":1710073496789,"sent":"2024-03-10T14:24:56.789+02:00",
                "is_buy":true,"book":[["1.5",2],{"a":null}],"code":17,"channel":"trades"}"#,
        ]);
        let time = "2024-03-10 12:24:56.789";
        let yes = site.pick("t", "1", "1");
        assert_eq!(
            site.rows(),
            site.shown(&format!(r#"9007199254740993|64123.12345678|{time}|{time}|{yes}|[["1.5",2],{{"a":null}}]|17"#))
        );
    }
}

#[test]
fn an_absent_field_takes_the_default_of_its_column_and_a_null_stays_null() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT, a INT, b INT DEFAULT 5, c INT)");
        let kinds = [r#""a":1"#, r#""c":2"#, r#""b":3"#, r#""b":null"#];
        // Long runs that differ only in columns without a default, then changes from row to row.
        let kind = |id: usize| kinds[if id < 200 { id % 2 } else { id % 4 }];
        site.writer(&[]).write(&(0..240).map(|id| format!(r#"{{"id":{id},{}}}"#, kind(id))).collect::<Vec<_>>());
        let expected = |id: usize| ["1|5|", "|5|2", "|3|", "||"][kinds.iter().position(|it| *it == kind(id)).unwrap()];
        assert_eq!(site.rows(), (0..240).map(|id| format!("{id}|{}", expected(id))).collect::<Vec<_>>().join("; "));
    }
}

#[test]
fn a_message_without_any_field_for_the_table_is_bad() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT)");
        let messages = [r#"{"type":"heartbeat"}"#, "{}", "[1,2]", "7", r#""pong""#, r#"{"id":1,"type":"trade"}"#];
        let reasons = [(0, "no field"), (1, "no field"), (2, "HoistField"), (3, "HoistField"), (4, "no field")];
        site.writer(&[]).write_rejecting(&messages, &reasons);
        assert_eq!(site.rows(), "1");
    }
}

#[test]
fn a_column_that_is_added_or_changed_is_used_by_the_next_batch() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT)");
        let mut writer = site.writer(&[]);
        writer.write(&[r#"{"id":1,"v":1}"#]);
        site.sql("ALTER TABLE t ADD COLUMN v INT");
        writer.write(&[r#"{"id":2,"v":2}"#]);
        site.sql("ALTER TABLE t DROP COLUMN v; ALTER TABLE t ADD COLUMN v TEXT");
        writer.write(&[r#"{"id":3,"v":"three"}"#]);
        assert_eq!(site.rows(), "1|; 2|; 3|three");
    }
}

#[test]
fn a_new_table_has_types_that_suit_later_messages() {
    for site in sites() {
        let mut writer = site.writer(&[CREATE, UPSERT].concat());
        writer.write(&[r#"{"id":1,"n":100,"s":"a","o":{"x":1},"b":true,"late":null}"#]);
        writer.write(&[r#"{"id":2,"n":100.5,"late":"x"}"#]);
        let columns = site.pick(
            "b boolean; id bigint!; n numeric; o jsonb; s text; late text",
            "b tinyint(4); id bigint(20)!; n decimal(65,30); o longtext; s text; late text",
            "b INTEGER; id INTEGER!; n NUMERIC; o TEXT; s TEXT; late TEXT",
        );
        assert_eq!(site.columns(), site.shown(columns));
        assert_eq!(site.sql("SELECT id, late FROM t WHERE n = 100.5"), "2|x");
    }
}

#[test]
fn a_value_is_refused_rather_than_changed() {
    for site in sites() {
        let time = site.pick("TIMESTAMP", "DATETIME(6)", "TIMESTAMP");
        let bytes = site.pick("BYTEA", "BLOB", "BLOB");
        site.sql(&format!(
            "CREATE TABLE t (i BIGINT, d DECIMAL(9,2), f DOUBLE PRECISION, at {time}, day DATE, b {bytes})"
        ));
        let cases = [
            (r#"{"i":1.5}"#, "whole number"),
            (r#"{"i":"12x"}"#, "whole number"),
            (r#"{"i":18446744073709551616}"#, "whole number"),
            (r#"{"i":[1]}"#, "whole number"),
            (r#"{"d":"BNI="}"#, "decimal.format"),
            (r#"{"d":""}"#, "not a number"),
            (r#"{"f":1e400}"#, "finite"),
            (r#"{"f":"1e400"}"#, "finite"),
            (r#"{"at":"2023-02-29T00:00:00Z"}"#, "RFC 3339"),
            (r#"{"at":"2024-01-01T00:00:00.Z"}"#, "RFC 3339"),
            (r#"{"at":"2024-01-01T25:00:00Z"}"#, "RFC 3339"),
            (r#"{"at":"now"}"#, "RFC 3339"),
            (r#"{"at":1710073496789123}"#, "timestamp.fields.list"),
            (r#"{"at":-9223372036854775808}"#, "years"),
            (r#"{"at":1e300}"#, "years"),
            (r#"{"day":"20240310"}"#, "RFC 3339"),
            (r#"{"b":"not base64!"}"#, "Base64"),
        ];
        let reasons: Vec<_> = cases.iter().map(|(_, reason)| *reason).enumerate().collect();
        site.writer(&[]).write_rejecting(&cases.map(|(message, _)| message), &reasons);
        assert_eq!(site.sql("SELECT COUNT(*) FROM t"), "0");
    }
}

#[test]
fn a_string_for_a_json_column_is_a_document_only_if_it_holds_an_object_or_array() {
    for site in servers() {
        site.sql("CREATE TABLE t (id INT, v JSON)");
        let messages = [r#"{"id":1,"v":"[1]"}"#, r#"{"id":2,"v":"12"}"#, r#"{"id":3,"v":"[x"}"#, r#"{"id":4,"v":1.5}"#];
        site.writer(&[]).write(&messages);
        assert_eq!(site.rows(), r#"1|[1]; 2|"12"; 3|"[x"; 4|1.5"#);
    }
}
