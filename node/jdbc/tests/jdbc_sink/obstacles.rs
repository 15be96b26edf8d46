//! Databases that cannot take any record. They hold the task, and make no record bad.

use twinfeed_test_databases::{MariaDb, Postgres, Server};

use crate::jdbc_sink::site::*;

/// Creates a user who may use only the table of offsets, and returns its name.
fn create_user(site: &Site) -> String {
    drop(site.writer(&[]));
    let user = format!("user_{}", site.database.as_ref().unwrap().name());
    let password = site.pick("PASSWORD", "IDENTIFIED BY", "");
    site.sql(&format!(
        "CREATE USER {user} {password} 'word'; GRANT SELECT, INSERT, UPDATE ON twinfeed_offsets TO {user}"
    ));
    user
}

#[test]
fn a_missing_permission_holds_the_task_until_it_is_granted() {
    for site in servers() {
        let user = create_user(&site);
        site.sql(&format!("CREATE TABLE t (id INT); GRANT SELECT ON t TO {user}"));
        let keys = [("connection.user", &*user), ("connection.password", "word"), ("auto.evolve", "true")];
        for count in [1, 100] {
            assert_error(site.writer(&keys).put(&ids(0..count)), "Blocked", "grant the permission");
        }
        assert_error(site.writer(&keys).put(&[r#"{"id":1,"v":2}"#]), "Blocked", "add a column to the table t");
        site.sql(&format!("GRANT INSERT ON t TO {user}"));
        let mut frozen = site.writer(&keys);
        frozen.put(&ids(0..100)).unwrap();
        // Ending a session of one's own user needs no privilege.
        let mut writer = site.writer(&keys);
        assert_eq!(writer.position, None);
        writer.write(&ids(0..100));
        assert_eq!(site.sql("SELECT COUNT(*) FROM t"), "100");
        let elsewhere = [&keys[..], &[("twinfeed.offsets.table", "other")]].concat();
        assert_error(site.try_writer(&elsewhere, "t", 1), "Blocked", "twinfeed.offsets.table");
    }
}

#[test]
fn row_security_applies_to_a_large_batch() {
    let site = Site::new(Kind::Postgres);
    let user = create_user(&site);
    site.sql(&format!(
        "CREATE TABLE t (id INT); GRANT INSERT ON t TO {user}; ALTER TABLE t ENABLE ROW LEVEL SECURITY; \
         CREATE POLICY small ON t WITH CHECK (id < 150)"
    ));
    let mut writer = site.writer(&[("connection.user", &*user), ("connection.password", "word")]);
    writer.write(&ids(0..100));
    assert_error(writer.put(&ids(100..200)), "Blocked", "row-level security");
    assert_eq!(site.sql("SELECT COUNT(*) FROM t"), "100");
}

#[test]
fn a_full_database_holds_the_task_even_during_the_search_for_a_bad_record() {
    for site in servers() {
        site.sql("CREATE TABLE t (id INT CHECK (id > 0))");
        site.sql(site.pick(
            "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END'; \
             CREATE TRIGGER f BEFORE INSERT ON t FOR EACH ROW WHEN (new.id = 90) EXECUTE FUNCTION f()",
            "\nDELIMITER //\nCREATE TRIGGER f BEFORE INSERT ON t FOR EACH ROW \
             IF new.id = 90 THEN SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1114; END IF//",
            "",
        ));
        for first in [1, 0] {
            let mut writer = site.writer(&[]);
            assert_error(writer.put(&ids(first..100)), "Blocked", "free space");
            assert!(writer.commit().is_err());
        }
        assert_eq!((site.rows().as_str(), site.writer(&[]).position), ("", None));
    }
}

#[test]
fn a_table_without_transactions_is_refused() {
    let site = Site::new(Kind::MariaDb);
    for engine in ["MyISAM", if MariaDb::is_mysql() { "ARCHIVE" } else { "Aria" }, "MEMORY"] {
        site.sql(&format!("DROP TABLE IF EXISTS t; CREATE TABLE t (id INT) ENGINE={engine}"));
        assert_error(site.writer(&[]).put(&ids(0..1)), "Blocked", "ENGINE=InnoDB");
        assert_eq!(site.rows(), "");
    }
    site.sql(
        "ALTER TABLE twinfeed_offsets MODIFY cluster VARBINARY(9), MODIFY connector VARBINARY(9), \
         MODIFY kafka_topic VARBINARY(9), ENGINE=MyISAM",
    );
    assert_error(site.try_writer(&[], "t", 1), "Blocked", "no transactions");
}

#[test]
fn a_locked_sqlite_file_holds_the_task() {
    let site = Site::new(Kind::Sqlite);
    site.sql("CREATE TABLE t (id INT)");
    let mut waiting = site.writer(&[("connection.busy_timeout", "50"), ("name", "other")]);
    let mut holder = site.writer(&[]);
    holder.put(&ids(0..1)).unwrap();
    assert_error(waiting.put(&ids(1..2)), "Unavailable", "locked");
    holder.commit().unwrap();
    waiting.write(&ids(1..2));
    assert_eq!(site.rows(), "0; 1");
}

/// Restarts a server that is idle, and one that has an open transaction.
fn survive_restarts(site: &Site, server: &Server) {
    site.sql("CREATE TABLE t (id INT)");
    let mut idle = site.writer(&[]);
    idle.write(&ids(0..100));
    server.stop();
    assert_error(idle.check(), "Unavailable", "cannot read the offsets");
    assert_error(site.try_writer(&[], "t", 1), "Unavailable", "cannot connect");
    server.start_again();
    let mut busy = site.writer(&[]);
    busy.put(&ids(100..200)).unwrap();
    server.crash();
    assert_error(busy.commit(), "Unavailable", "cannot commit");
    server.start_again();
    let mut writer = site.writer(&[]);
    writer.write(&ids(writer.next()..200));
    assert_eq!(site.sql("SELECT COUNT(*), COUNT(DISTINCT id) FROM t"), "200|200");
}

#[test]
fn a_postgres_that_restarts_hangs_or_is_read_only_is_reported_and_loses_nothing() {
    let server = Postgres::start();
    let site = Site::of(Kind::Postgres, Some(server.create_database()));
    survive_restarts(&site, &server);
    let mut writer = site.writer(&[("connection.socketTimeout", "3")]);
    server.freeze();
    assert_error(writer.put(&ids(200..300)), "Unavailable", "did not answer");
    server.thaw();
    let mut writer = site.writer(&[]);
    site.sql("ALTER SYSTEM SET default_transaction_read_only = on; SELECT pg_reload_conf()");
    wait_until(|| site.sql("SHOW transaction_read_only") == "on");
    wait_until(|| writer.put(&ids(200..300)).is_err());
    assert_error(writer.put(&ids(200..300)), "Unavailable", "writable");
    assert_error(site.try_writer(&[], "t", 1), "Unavailable", "writable");
}

#[test]
fn a_mariadb_that_restarts_or_is_read_only_is_reported_and_loses_nothing() {
    let server = MariaDb::start();
    let site = Site::of(Kind::MariaDb, Some(server.create_database()));
    survive_restarts(&site, &server);
    let user = create_user(&site);
    site.sql(&format!("GRANT INSERT ON t TO {user}"));
    let mut writer = site.writer(&[("connection.user", &*user), ("connection.password", "word")]);
    site.sql("SET GLOBAL read_only = 1");
    assert_error(writer.put(&ids(200..300)), "Unavailable", "writable");
}
