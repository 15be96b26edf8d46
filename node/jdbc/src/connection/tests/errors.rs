//! The classes of the servers' errors.

use super::fixture::{MARIADB, Target, ask};
use crate::connection::{Connection, ErrorKind};

const TABLES: &str = "CREATE TABLE parent (id VARCHAR(20) PRIMARY KEY); INSERT INTO parent VALUES ('4711');
    CREATE TABLE t (
        number SMALLINT, short VARCHAR(3), day DATE, required INT NOT NULL DEFAULT 0, parent VARCHAR(20),
        CONSTRAINT lucky_number CHECK (number <> 4711), FOREIGN KEY (parent) REFERENCES parent (id))";

async fn assert_fails(connection: &mut Connection, sql: &str, kind: ErrorKind, text: &str) {
    let error = ask(connection, sql).await.expect_err(sql);
    assert!(error.kind == kind && error.message.contains(text), "{sql:.100}: {error:?}");
    assert!(!error.message.contains("4711"), "{error}");
}

#[tokio::test]
async fn a_bad_value_is_an_error_of_the_record_and_is_not_repeated() {
    for target in Target::both() {
        target.database.sql(TABLES);
        let mut connection = target.connect("").await.unwrap();
        for (row, text) in [
            ("parent VALUES ('4711')", "duplicate key"),
            ("t (number) VALUES (4711)", "number"),
            ("t (number) VALUES ('471100')", "range"),
            ("t (number) VALUES ('x4711')", "invalid"),
            ("t (short) VALUES ('4711')", "too long"),
            ("t (day) VALUES ('4711-13-40')", "invalid"),
            ("t (short, required) VALUES ('a', NULL)", "required"),
            ("t (parent) VALUES ('x4711')", "foreign key"),
        ] {
            assert_fails(&mut connection, &format!("INSERT INTO {row}"), ErrorKind::Record, text).await;
        }
    }
}

#[tokio::test]
async fn a_missing_permission_or_object_needs_an_operator() {
    for target in Target::both() {
        target.database.sql(TABLES);
        let mut connection = target.connect(&target.create_user("reader")).await.unwrap();
        for (sql, text) in [
            ("INSERT INTO parent VALUES ('a')", "grant the permission"),
            ("CREATE TABLE u (a INT)", "grant the permission"),
            ("SELECT * FROM missing", "missing"),
            ("SELECT missing FROM t", "missing"),
            ("SELECT parent FROM t, t u", "ambiguous"),
            ("SELECT 1 FROM FROM t WHERE number = 4711", "syntax"),
        ] {
            assert_fails(&mut connection, sql, ErrorKind::Blocked, text).await;
        }
    }
}

#[tokio::test]
async fn a_read_only_database_and_a_lock_are_waited_for() {
    for target in Target::both() {
        target.database.sql(TABLES);
        let mut holder = target.connect("").await.unwrap();
        let mut connection = target.connect("").await.unwrap();
        let lock = "SELECT id FROM parent FOR UPDATE NOWAIT";
        for sql in ["BEGIN", lock] {
            ask(&mut holder, sql).await.unwrap();
        }
        assert_fails(&mut connection, lock, ErrorKind::Locked, "ock").await;
        ask(&mut connection, "START TRANSACTION READ ONLY").await.unwrap();
        assert_fails(&mut connection, "DELETE FROM t", ErrorKind::Unavailable, "make the database writable").await;
    }
}

#[tokio::test]
async fn a_statement_above_the_packet_limit_names_the_setting() {
    let mut connection = Target::mariadb(&MARIADB).connect("sslmode=disable").await.unwrap();
    let sql = format!("SELECT '{}'", "x".repeat(17 << 20));
    assert_fails(&mut connection, &sql, ErrorKind::Blocked, "max_allowed_packet").await;
}
