//! Finding, creating and extending tables.

use crate::jdbc_sink::site::*;

const WITH_DEFAULT: &str = r#""int32","optional":true,"default":7"#;

#[test]
fn a_missing_table_or_column_holds_the_task() {
    for site in sites() {
        let message = [envelope(&[("id", INT, "1"), ("v", OPTIONAL_STRING, r#""a""#)])];
        assert_error(site.writer(&[]).put(&message), "Blocked", "auto.create");
        site.sql("CREATE TABLE t (id INT)");
        assert_error(site.writer(&[]).put(&message), "Blocked", "no column for the field v");
        let keyed = [CREATE, UPSERT, &[("pk.fields", "v")]].concat();
        assert_error(site.writer(&keyed).put(&message), "Blocked", "which is a key");
        assert_eq!((site.rows().as_str(), site.writer(&[]).position), ("", None));
    }
}

#[test]
fn only_fields_that_are_optional_or_have_a_default_are_added() {
    for site in sites() {
        let mut writer = site.writer(CREATE);
        let wider = envelope(&[("id", INT, "2"), ("a", OPTIONAL_STRING, r#""x""#), ("b", WITH_DEFAULT, "8")]);
        writer.write(&[envelope(&[("id", INT, "1")]), wider, envelope(&[("id", INT, "3")])]);
        assert_eq!(site.rows(), "1||7; 2|x|8; 3||7");
        assert_error(
            writer.put(&[envelope(&[("id", INT, "4"), ("c", INT, "1")])]),
            "Blocked",
            "optional or have a default",
        );
    }
}

#[test]
fn a_null_becomes_the_default_of_its_schema_unless_that_is_turned_off() {
    for site in sites() {
        for (id, replaces) in [("1", "true"), ("2", "false")] {
            let keys =
                [("value.converter.replace.null.with.default", "false"), ("replace.null.with.default", replaces)];
            site.writer(&[CREATE, &keys].concat()).write(&[envelope(&[("id", INT, id), ("v", WITH_DEFAULT, "null")])]);
        }
        assert_eq!(site.rows(), "1|7; 2|");
    }
}

#[test]
fn a_dot_in_a_topic_names_a_schema_and_the_error_names_the_remedy() {
    for site in sites() {
        let mut writer = site.try_writer(CREATE, "srv.orders", 1).unwrap();
        assert_error(writer.put(&ids(0..1)), site.pick("Blocked", "Blocked", "Failed"), "table.name.format");
        let mut writer = site.try_writer(CREATE, "srv.public.orders", 1).unwrap();
        assert_error(writer.put(&ids(0..1)), site.pick("Blocked", "Failed", "Failed"), "table.name.format");
        let schema = site.pick("public", site.database.as_ref().map_or("", |it| it.name()), "main");
        site.try_writer(CREATE, &format!("{schema}.t"), 1).unwrap().write(&[r#"{"v":"a"}"#]);
        assert_eq!(site.rows(), "a");
    }
}

#[test]
fn aivens_keys_name_the_table() {
    for site in sites() {
        let normalizing = [CREATE, &[("table.name.normalize", "true"), ("insert.mode", "multi")]].concat();
        site.try_writer(&normalizing, "srv.new-orders", 1).unwrap().write(&[r#"{"v":"a"}"#]);
        let mapping = [("topics.to.tables.mapping", "x:y, one:srv_new_orders")];
        site.try_writer(&mapping, "one", 1).unwrap().write(&[r#"{"v":"b"}"#]);
        assert_eq!(site.sql("SELECT v FROM srv_new_orders ORDER BY 1"), "a; b");
        assert_error(site.try_writer(&mapping, "two", 1).unwrap().put(&ids(0..1)), "Failed", "does not list it");
    }
}

#[test]
fn one_batch_writes_to_several_tables() {
    for site in sites() {
        let mut writer = site.writer(CREATE);
        let mut records = writer.records(&["a", "b", "c"].map(|it| format!(r#"{{"v":"{it}"}}"#)));
        records[1].record.topic = "u".into();
        assert_eq!(writer.put_records(&records), Ok(Vec::new()));
        writer.commit().unwrap();
        assert_eq!((site.rows(), site.sql("SELECT * FROM u")), ("a; c".to_owned(), "b".to_owned()));
    }
}

#[test]
fn a_view_is_written_if_table_types_lists_it() {
    for site in sites() {
        site.sql("CREATE TABLE base (id INT, v INT DEFAULT 5); CREATE VIEW t AS SELECT * FROM base");
        if site.kind == Kind::Sqlite {
            site.sql(
                "CREATE TRIGGER w INSTEAD OF INSERT ON t BEGIN INSERT INTO base VALUES (new.id, IFNULL(new.v, 5)); END",
            );
        }
        assert_error(site.writer(&[]).put(&ids(0..1)), "Blocked", "table.types");
        let mut writer = site.writer(&[("table.types", "VIEW")]);
        writer.write(&[ids(0..100), vec![r#"{"id":100,"v":1}"#.to_owned()]].concat());
        assert_eq!(site.sql("SELECT SUM(v) FROM base"), "501");
    }
}

#[test]
fn a_partitioned_table_is_found_by_default() {
    let site = Site::new(Kind::Postgres);
    site.sql(
        "CREATE TABLE t (id INT) PARTITION BY RANGE (id); CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (199)",
    );
    site.writer(&[]).write(&ids(0..199));
    assert_eq!(site.sql("SELECT COUNT(*) FROM low"), "199");
}

#[test]
fn a_large_batch_obeys_identity_columns_and_rules() {
    let site = Site::new(Kind::Postgres);
    site.sql("CREATE TABLE t (id INT GENERATED ALWAYS AS IDENTITY)");
    assert_error(site.writer(&[]).put(&ids(0..100)), "Blocked", "428C9");
    site.sql("DROP TABLE t; CREATE TABLE t (id INT); CREATE TABLE u (id INT)");
    site.sql("CREATE RULE r AS ON INSERT TO t DO INSTEAD INSERT INTO u VALUES (new.id)");
    site.writer(&[]).write(&ids(0..100));
    assert_eq!(site.sql("SELECT COUNT(*) FROM u"), "100");
}

#[test]
fn the_offsets_may_be_in_another_table() {
    for site in sites() {
        site.writer(&[CREATE, &[("twinfeed.offsets.table", "my offsets")]].concat()).write(&ids(0..3));
        assert_eq!(site.sql("SELECT connector, kafka_topic, next_offset FROM \"my offsets\""), "sink|t|3");
    }
}
