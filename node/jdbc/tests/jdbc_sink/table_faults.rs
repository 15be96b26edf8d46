//! Errors that the database reports for a row, but that the row is not to blame for.

use crate::jdbc_sink::site::*;

#[test]
fn a_missing_partition_holds_the_task() {
    for site in servers() {
        site.sql(site.pick(
            "CREATE TABLE t (id INT) PARTITION BY RANGE (id); CREATE TABLE a PARTITION OF t FOR VALUES FROM (0) TO (50)",
            "CREATE TABLE t (id INT) PARTITION BY RANGE (id) (PARTITION a VALUES LESS THAN (50))",
            "",
        ));
        assert_error(site.writer(&[]).put(&ids(0..100)), "Blocked", "create the partition");
        site.sql(site.pick(
            "CREATE TABLE b PARTITION OF t FOR VALUES FROM (50) TO (100)",
            "ALTER TABLE t ADD PARTITION (PARTITION b VALUES LESS THAN (100))",
            "",
        ));
        site.writer(&[]).write(&ids(0..100));
    }
}

#[test]
fn a_required_column_that_the_schema_lacks_holds_the_task() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT, v VARCHAR(9) NOT NULL)");
        assert_error(site.writer(&[]).put(&[envelope(&[("id", INT, "1")])]), "Blocked", "requires the column v");
        // In these two, another record could have a value.
        let messages = [envelope(&[("id", INT, "1"), ("v", OPTIONAL_STRING, "null")]), r#"{"id":1}"#.to_owned()];
        site.writer(&[]).write_rejecting(&messages, &[(0, ""), (1, "")]);
    }
}

#[test]
fn an_sqlite_trigger_that_rolls_the_transaction_back_makes_only_its_record_bad() {
    let site = Site::new(Kind::Sqlite);
    site.sql(
        "CREATE TABLE t (id INT);
         CREATE TRIGGER odd BEFORE INSERT ON t WHEN new.id IN (3, 7) BEGIN SELECT RAISE(ROLLBACK, 'unlucky'); END",
    );
    site.writer(&[]).write_rejecting(&ids(0..10), &[(3, "unlucky"), (7, "unlucky")]);
    assert_eq!(site.rows(), "0; 1; 2; 4; 5; 6; 8; 9");
    assert_eq!(site.writer(&[]).next(), 10);
}
