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

#[test]
fn a_value_that_the_database_supplies_and_refuses_holds_the_task() {
    let on = |kind, tables: &[&str]| {
        for table in tables {
            let site = Site::new(kind);
            println!("{table}");
            site.sql(table);
            for keys in [&[][..], UPSERT] {
                assert_error(site.writer(keys).put(&ids(1..21)), "Blocked", "own");
            }
        }
    };
    let beyond_int =
        "CREATE SEQUENCE s START 2147483640; CREATE TABLE t (id INT NOT NULL UNIQUE, own INT DEFAULT nextval('s'))";
    on(
        Kind::Postgres,
        &[
            beyond_int,
            "CREATE TABLE t (id INT UNIQUE, own SMALLSERIAL); SELECT setval('t_own_seq', 32767)",
            "CREATE TABLE t (id INT UNIQUE, own SERIAL PRIMARY KEY); INSERT INTO t (own) SELECT generate_series(1, 999)",
            "CREATE TABLE t (id INT UNIQUE, own INT DEFAULT 1); CREATE UNIQUE INDEX ON t (abs(own))",
            "CREATE TABLE t (id INT UNIQUE, own VARCHAR(2) DEFAULT current_user)",
            "CREATE DOMAIN d INT CHECK (VALUE < 0); CREATE TABLE t (id INT UNIQUE, own d DEFAULT 1)",
            "CREATE TABLE t (id INT UNIQUE, own TEXT NOT NULL DEFAULT current_setting('app.tenant', true))",
        ],
    );
    on(
        Kind::MariaDb,
        &["CREATE TABLE t (id INT UNIQUE, own TINYINT AUTO_INCREMENT PRIMARY KEY); INSERT INTO t VALUES (0, 127)"],
    );
    for kind in [Kind::Postgres, Kind::MariaDb] {
        on(
            kind,
            &[
                "CREATE TABLE p (id INT PRIMARY KEY); CREATE TABLE t (id INT UNIQUE, own INT DEFAULT 1, FOREIGN KEY (own) REFERENCES p (id))",
            ],
        );
    }
    for kind in [Kind::Postgres, Kind::MariaDb, Kind::Sqlite] {
        on(
            kind,
            &[
                "CREATE TABLE t (id INT UNIQUE, own INT DEFAULT 1 CHECK (own < 0))",
                "CREATE TABLE t (id INT UNIQUE, own INT DEFAULT 1 UNIQUE)",
            ],
        );
    }
}

#[test]
fn a_record_is_bad_beside_a_default_if_another_record_can_succeed() {
    for site in servers() {
        site.sql(
            "CREATE TABLE t (id SMALLINT, own INT DEFAULT 9, v INT DEFAULT 0, twice INT GENERATED ALWAYS AS (2 * id) STORED,
             CHECK (id <> own), CHECK (v > 0), CHECK (twice <> 10))",
        );
        let messages =
            [r#"{"id":1,"v":1}"#, r#"{"id":99999,"v":1}"#, r#"{"id":9,"v":1}"#, r#"{"id":2}"#, r#"{"id":5,"v":1}"#];
        site.writer(&[]).write_rejecting(&messages, &[(1, "range"), (2, ""), (3, ""), (4, "")]);
        assert_eq!(site.rows(), "1|9|1|2");
    }
}
