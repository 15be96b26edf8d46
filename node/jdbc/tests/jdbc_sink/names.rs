//! The matching of fields to columns, and names and values that look like SQL.

use crate::jdbc_sink::site::*;

const NAMES: [&str; 8] =
    ["a\"b`c'd", "x); DROP TABLE t; --", "? :name $1 %s", "select", "back\\", "größe", "c1", "a.b /* c"];
const VALUES: [&str; 8] = ["'); DROP TABLE t; --", "\\", "\\N", "\\.", "a\tb\r\n\\.\n", "", "NULL", "\"{?}\" :v $1 😀"];

fn json(text: &str) -> String {
    serde_json::to_string(text).unwrap()
}

fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn hex(text: &str) -> String {
    text.bytes().map(|byte| format!("{byte:02X}")).collect()
}

/// Returns an expression for the hexadecimal form of a column, or `-` if it is null.
fn select_hex(site: &Site, name: &str) -> String {
    let name = quote(name);
    let template = site.pick("upper(encode(convert_to(@, 'UTF8'), 'hex'))", "HEX(@)", "hex(@)");
    format!("CASE WHEN {name} IS NULL THEN '-' ELSE {} END", template.replace('@', &name))
}

#[test]
fn names_and_values_stay_data_in_every_statement() {
    let message = |key: &str| {
        let fields: Vec<_> =
            NAMES.iter().zip(VALUES).map(|(name, value)| format!("{}:{}", json(name), json(value))).collect();
        format!("{} => {{{}}}", json(key), fields.join(","))
    };
    for site in sites() {
        for table in ["x\"`'; DROP TABLE t; -- :a ?\\", "excluded"] {
            let key = [
                ("table.name.format", table),
                ("pk.mode", "record_key"),
                ("pk.fields", "k\"`'?"),
                ("delete.enabled", "true"),
            ];
            let writer = |mode| site.writer(&[CREATE, &key, &[("insert.mode", mode), ("name", "it's \\")]].concat());
            writer("insert").write(&[r#""'" => {"c1":"old"}"#, r#""\\" => {"c1":"old"}"#, r#""' OR ''='" => "#]);
            writer("insert").write(&(0..100).map(|key| message(&key.to_string())).collect::<Vec<_>>());
            writer("upsert").write(&[message("'"), message("new"), r#""0" => "#.to_owned()]);
            writer("update").write(&[message("\\")]);
            let columns = NAMES.map(|name| select_hex(&site, name)).join(", ");
            let rows = site.sql(&format!("SELECT {columns} FROM {}", quote(table)));
            assert_eq!(rows, vec![VALUES.map(hex).join("|"); 102].join("; "));
        }
    }
}

#[test]
fn a_default_stays_data() {
    for site in sites() {
        let kinds = VALUES.map(|value| format!(r#""string","default":{}"#, json(value.trim_end_matches('😀'))));
        let mut fields: Vec<_> =
            NAMES.iter().zip(&kinds).map(|(name, kind)| (*name, kind.as_str(), r#""v""#)).collect();
        fields.extend([("id", INT, "1"), ("bytes", r#""bytes","default":"Jw==""#, r#""""#)]);
        site.writer(CREATE).write(&[envelope(&fields), r#"{"id":2}"#.to_owned()]);
        let columns = NAMES.map(|name| select_hex(&site, name)).join(", ");
        let expected = VALUES.map(|value| hex(value.trim_end_matches('😀'))).join("|");
        assert_eq!(site.sql(&format!("SELECT {columns} FROM t WHERE id = 2")), expected);
        assert_eq!(site.sql("SELECT bytes FROM t WHERE id = 2"), site.pick("\\x27", "'", "'"));
    }
}

#[test]
fn a_field_that_cannot_be_a_column_makes_only_its_record_bad() {
    for site in sites() {
        let many: Vec<_> = (0..1001).map(|at| format!(r#""f{at}":1"#)).collect();
        let messages =
            [r#"{"":1}"#.into(), r#"{"a\u0000":1}"#.into(), format!("{{{}}}", many.join(",")), r#"{"v":"a"}"#.into()];
        let mut writer = site.writer(CREATE);
        writer.write_rejecting(&messages, &[(0, "is empty"), (1, "NUL"), (2, "1000 columns")]);
        let long = [format!(r#"{{"{}":1}}"#, "n".repeat(65))];
        writer.write_rejecting(&long, site.pick(&[(0, "longer")], &[(0, "longer")], &[]));
        writer.write_rejecting(&[r#"{"xmin":1}"#], site.pick(&[(0, "system column")], &[], &[]));
    }
}

#[test]
fn no_topic_reaches_the_offsets_a_catalog_or_a_temporary_table() {
    for site in sites() {
        let put = |topic| site.try_writer(CREATE, topic, 1).unwrap().put(&[r#"{"epoch":9}"#]);
        assert_error(put("twinfeed_offsets"), "Failed", "holds the sink's offsets");
        assert_error(put(site.pick("pg_temp.t", "mysql.user", "temp.t")), "Failed", "cannot hold the sink's tables");
        if site.kind == Kind::Postgres {
            assert_error(put("pg_class"), "Blocked", "catalog");
        }
    }
}

#[test]
fn a_field_takes_the_only_column_that_differs_in_case() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT PRIMARY KEY, userid INT)");
        let messages =
            [envelope(&[("id", INT, "1"), ("userId", INT, "2")]), r#"{"id":2,"userId":3,"UserID":4}"#.into()];
        site.writer(&[CREATE, UPSERT].concat())
            .write_rejecting(&messages, &[(1, "two fields match the column userid")]);
        assert_eq!(site.rows(), "1|2");
    }
}

#[test]
fn an_exact_name_takes_precedence_over_one_that_differs_in_case() {
    for site in sites() {
        site.sql("CREATE TABLE t (e TEXT)");
        let message = [r#"{"E":"time","e":"trade"}"#];
        site.writer(&[]).write(&message);
        let bad: &[_] = &[(0, "only in case")];
        site.writer(CREATE).write_rejecting(&message, site.pick(&[], bad, bad));
        assert_eq!(site.sql("SELECT * FROM t"), site.pick("trade|; trade|time", "trade", "trade"));
    }
}

#[test]
fn without_quoting_postgres_folds_names_to_lower_case() {
    let site = Site::new(Kind::Postgres);
    let keys = [CREATE, &[("quote.sql.identifiers", "never"), ("table.name.format", "T")]].concat();
    site.writer(&keys).write(&[r#"{"userId":"a","Order By":"b"}"#]);
    assert_eq!(site.columns(), "order by text; userid text");
}

#[test]
fn the_schema_in_the_url_applies_to_every_statement() {
    let site = Site::new(Kind::Postgres);
    site.sql(r#"CREATE SCHEMA "it's\""#);
    let keys = [CREATE, &[("connection.currentSchema", r#""it's\""#)]].concat();
    let with_default = r#""string","default":"a\\b'""#;
    site.writer(&keys).write(&[envelope(&[("id", INT, "1"), ("v", with_default, r#""x""#)]), r#"{"id":2}"#.to_owned()]);
    assert_eq!(site.sql(r#"SELECT * FROM "it's\".t ORDER BY 1"#), r"1|x; 2|a\b'");
}
