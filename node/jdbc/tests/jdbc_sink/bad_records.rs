//! Records that the database refuses.

use crate::jdbc_sink::site::*;

#[test]
fn a_row_that_is_too_long_is_left_out_and_the_others_are_written() {
    for site in sites() {
        let check = site.pick("", "", "CHECK (length(v) <= 3)");
        site.sql(&format!("CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(3) {check})"));
        for keys in [&[], UPSERT] {
            site.sql("DELETE FROM t");
            let messages = [r#"{"id":1,"v":"a"}"#, r#"{"id":2,"v":"secret"}"#, r#"{"id":3,"v":"c"}"#];
            let rejected = site.writer(keys).write_rejecting(&messages, &[(1, site.pick("long", "long", "CHECK"))]);
            assert!(!rejected[0].reason.contains("secret"), "{rejected:?}");
            assert_eq!(site.rows(), "1|a; 3|c");
        }
    }
}

#[test]
fn every_bad_record_of_a_large_batch_is_found_in_order() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT PRIMARY KEY CHECK (id >= 0))");
        let mut messages = ids(0..1000);
        let bad = [(0, "-1"), (1, "-2"), (300, r#""text""#), (301, "299"), (640, "1.5"), (999, "2")];
        bad.iter().for_each(|(at, id)| messages[*at] = format!(r#"{{"id":{id}}}"#));
        let mut writer = site.writer(&[]);
        writer.write_rejecting(&messages, &bad.map(|(at, _)| (at, "")));
        assert_eq!(site.sql("SELECT COUNT(*) FROM t"), "994");
        writer.write_rejecting(&ids(2..72), &(0..70).map(|at| (at, "")).collect::<Vec<_>>());
        assert_eq!(site.writer(&[]).next(), 1070);
    }
}

#[test]
fn without_tolerance_the_first_bad_record_is_named_and_its_batch_cannot_commit() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT PRIMARY KEY)");
        let mut writer = site.writer(&[]);
        writer.is_tolerant = false;
        let messages = [r#"{"id":1}"#, r#"{"id":1}"#, r#"{"id":2}"#, r#"{"id":2}"#, r#"{"id":"text"}"#];
        assert_eq!(writer.put(&messages).unwrap().iter().map(|it| it.index).collect::<Vec<_>>(), [1]);
        assert_error(writer.commit(), "Unavailable", "incomplete");
        writer.write(&messages[..1]);
        assert_eq!(site.rows(), "1");
    }
}

#[test]
fn a_bad_upsert_does_not_take_the_earlier_one_of_its_key_with_it() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT PRIMARY KEY, v INT CHECK (v > 0))");
        site.writer(UPSERT).write_rejecting(&[r#"{"id":1,"v":1}"#, r#"{"id":1,"v":0}"#], &[(1, "")]);
        assert_eq!(site.rows(), "1|1");
    }
}

#[test]
fn a_deferred_constraint_rejects_its_record_and_not_the_commit() {
    let site = Site::new(Kind::Postgres);
    site.sql("CREATE TABLE t (id INT PRIMARY KEY, parent INT REFERENCES t DEFERRABLE INITIALLY DEFERRED)");
    let mut writer = site.writer(UPSERT);
    writer.write(&[r#"{"id":1,"parent":2}"#, r#"{"id":2}"#]);
    writer.write_rejecting(&[r#"{"id":3,"parent":1}"#, r#"{"id":4,"parent":9}"#, r#"{"id":5}"#], &[(1, "foreign key")]);
    assert_eq!(site.sql("SELECT id FROM t ORDER BY 1"), "1; 2; 3; 5");
}

#[test]
fn no_cast_cuts_a_value() {
    let site = Site::new(Kind::Postgres);
    site.sql(
        "CREATE DOMAIN short AS varchar(3); CREATE DOMAIN shorter AS short; \
         CREATE TABLE t (id INT PRIMARY KEY, a char(3), b shorter, c varchar(3)[], d short[], e bit(3))",
    );
    let messages = [
        r#"{"id":0,"a":"abc","b":"abc","c":["abc"],"d":["abc"],"e":"101"}"#,
        r#"{"id":1,"a":"abcd"}"#,
        r#"{"id":2,"b":"abcd"}"#,
        r#"{"id":3,"c":["abcd"]}"#,
        r#"{"id":4,"d":["abcd"]}"#,
        r#"{"id":5,"e":"1010"}"#,
    ];
    site.writer(UPSERT).write_rejecting(&messages, &[1, 2, 3, 4, 5].map(|at| (at, "SQLSTATE 22")));
    assert_eq!(site.rows(), "0|abc|abc|{abc}|{abc}|101");
}

#[test]
fn a_nul_character_is_bad_only_where_it_cannot_be_stored() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT, v TEXT)");
        let mut messages = ids(0..200);
        messages[7] = r#"{"id":7,"v":"a\u0000b"}"#.to_owned();
        site.writer(&[]).write_rejecting(&messages, site.pick(&[(7, "cannot store")], &[], &[]));
        assert_eq!(site.sql("SELECT v FROM t WHERE id = 7"), site.pick("", "a\0b", "a\0b"));
    }
}

#[test]
fn a_batch_is_divided_to_fit_the_packets_of_mariadb() {
    let site = Site::new(Kind::MariaDb);
    site.sql("CREATE TABLE t (id INT, v LONGTEXT)");
    let limit: usize = site.sql("SELECT @@max_allowed_packet").parse().unwrap();
    let messages = [limit / 2, limit / 2, limit + 1].map(|bytes| format!(r#"{{"v":"{}"}}"#, "x".repeat(bytes)));
    site.writer(&[]).write_rejecting(&messages, &[(2, "max_allowed_packet")]);
    assert_eq!(site.sql("SELECT SUM(LENGTH(v)) FROM t"), limit.to_string());
}
