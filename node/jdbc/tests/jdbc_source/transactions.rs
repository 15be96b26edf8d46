//! Rows that are committed out of the order of their keys.

use std::time::Duration;

use twinfeed_test_databases::MariaDb;

use crate::jdbc_source::site::{ALL, Engine, INCREMENTAL, SERVERS, Site, assert_contains, each, pairs, sorted};

#[test]
fn a_row_of_a_long_transaction_arrives_before_later_rows() {
    each(pairs(&SERVERS, &INCREMENTAL), |(db, mode)| {
        let site = Site::new(db);
        site.create("a");
        let mut long = site.session();
        long.sql("BEGIN; INSERT INTO a (v) VALUES ('first')");
        site.sql("INSERT INTO a (v) VALUES ('second')");
        let mut run = site.run(&format!("mode={mode}\ntimestamp.column.name=t"));
        run.until(|run| run.count() > 0 || run.seen.remark.contains("held back"));
        assert_contains(&run.seen.remark, site.pick("application \"psql\"", "transaction that has written", ""));
        long.sql("COMMIT");
        assert_eq!(run.read(2).linger().column("v"), ["first", "second"]);
        assert_eq!(run.seen.remark, "");
    });
}

#[test]
fn postgres_waits_for_an_early_key_and_a_prepared_transaction_without_any_privilege() {
    each(pairs(&INCREMENTAL, &["table.whitelist=a", "query=TABLE a\ntopic.prefix=q"]), |(mode, input)| {
        let site = Site::new(Engine::Postgres);
        let name = site.name();
        site.create("a");
        site.sql(&format!("CREATE ROLE {name} LOGIN PASSWORD 'secret'; GRANT SELECT ON a TO {name}"));
        let mut long = site.session();
        long.sql("BEGIN; SELECT nextval('a_id_seq')");
        site.sql("INSERT INTO a (v) VALUES ('second')");
        let keys = format!(
            "mode={mode}\ntimestamp.column.name=t\nconnection.user={name}\nconnection.password=secret\n{input}"
        );
        let mut run = site.run(&keys);
        run.until(|run| run.count() > 0 || run.seen.remark.contains("held back"));
        long.sql(&format!("INSERT INTO a (id, v) VALUES (1, 'first'); PREPARE TRANSACTION '{name}'"));
        run.linger().kill();
        run.until(|run| run.count() > 0 || run.seen.remark.contains(&format!("prepared transaction \"{name}\"")));
        site.sql(&format!("COMMIT PREPARED '{name}'"));
        assert_eq!(run.read(2).column("v"), ["first", "second"]);
    });
}

#[test]
fn postgres_says_where_rows_may_be_skipped() {
    let site = Site::new(Engine::Postgres);
    site.sql(
        "CREATE TABLE cached (id int GENERATED ALWAYS AS IDENTITY (CACHE 10)); CREATE TABLE manual (id int NOT NULL);
         CREATE TABLE good (id int GENERATED ALWAYS AS IDENTITY); CREATE VIEW seen AS TABLE good",
    );
    let mut run = site.run("mode=incrementing\nincrementing.column.name=id\ntable.types=TABLE,VIEW");
    let parts = ["give it CACHE 1", "does not set column id", "a view or query"];
    run.until(|run| parts.iter().all(|part| run.seen.remark.contains(part)));
    assert!(!run.seen.remark.contains("good"), "{}", run.seen.remark);
}

#[test]
fn waiting_for_transactions_can_be_switched_off() {
    each(SERVERS, |db| {
        let site = Site::new(db);
        site.create("a");
        let mut long = site.session();
        long.sql("BEGIN; INSERT INTO a (v) VALUES ('first')");
        site.sql("INSERT INTO a (v) VALUES ('second')");
        assert_eq!(site.run("mode=incrementing\ntwinfeed.wait.for.transactions=false").read(1).column("v"), ["second"]);
    });
}

#[test]
fn mysql_waits_for_an_update_that_waits_for_a_row_lock() {
    // The count of lock waits is that of the whole server, so this test has its own.
    let server = MariaDb::start();
    for privileges in ["SELECT, PROCESS", "SELECT"] {
        let site = Site::on(Engine::MariaDb, Some(server.create_database()));
        let user = site.name();
        site.sql(&format!(
            "CREATE TABLE a (id int PRIMARY KEY, v text, t timestamp(6) NOT NULL DEFAULT now(6) ON UPDATE now(6));
             INSERT INTO a (id, v) VALUES (1, 'old'), (2, 'old');
             CREATE USER {user} IDENTIFIED BY 'secret'; GRANT {privileges} ON *.* TO {user}"
        ));
        let login = format!("connection.user={user}\nconnection.password=secret");
        let mut run = site.run(&format!("mode=timestamp\ntimestamp.column.name=t\n{login}"));
        run.read(2);
        let mut holder = site.session();
        holder.sql("BEGIN; SELECT id FROM a WHERE id = 1 FOR UPDATE");
        std::thread::scope(|scope| {
            let holder = holder;
            scope.spawn(|| site.sql("UPDATE a SET v = 'blocked' WHERE id = 1"));
            run.until(|_| site.query("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'").ends_with('1'));
            site.sql("UPDATE a SET v = 'free' WHERE id = 2");
            run.until(|run| run.count() > 2 || run.seen.remark.contains("held back"));
            drop(holder);
            assert_eq!(run.count(), 2, "with {privileges}");
        });
        assert_eq!(run.read(4).column("v")[2..], ["blocked", "free"]);
    }
}

#[test]
fn ids_that_are_used_again_leave_a_notice_and_a_lasting_remark() {
    each(ALL, |db| {
        let site = Site::new(db);
        site.sql("CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1), (2), (3), (4)");
        let mut run = site.run("mode=incrementing\nincrementing.column.name=id\nvalidate.non.null=false");
        run.read(4);
        // Deleted rows alone are no loss.
        site.sql("DELETE FROM a WHERE id = 4");
        run.until(|run| run.seen.remark.contains("below its offset"));
        site.sql("INSERT INTO a VALUES (5)");
        assert_eq!(run.read(5).seen.notices, [""; 0]);
        site.sql("DELETE FROM a WHERE id > 2");
        run.until(|run| run.seen.remark.contains("ends at id 2"));
        site.sql("INSERT INTO a VALUES (3), (4), (5), (6)");
        run.read(6).linger();
        assert_eq!(run.seen.notices.len(), 1);
        assert_contains(&run.seen.notices[0], "set the offset to 2");
        assert_contains(&run.seen.remark, "were not read");
    });
}

/// Runs transactions, some long and some rolled back, and returns the values that were committed.
fn write(site: &Site, writer: u64) -> Vec<String> {
    let mut session = site.session();
    let mut committed = Vec::new();
    for turn in 0..25 {
        let random = xxhash_rust::xxh3::xxh3_64_with_seed(&[turn], writer);
        let values = [format!("{writer}-{turn}-a"), format!("{writer}-{turn}-b")];
        session.sql(site.pick("BEGIN", "BEGIN", "BEGIN IMMEDIATE"));
        session.sql(&format!("INSERT INTO a (v) VALUES ('{}')", values[0]));
        // SQLite's writers take turns, so their times add up.
        let (short, long) = if site.db == Engine::Sqlite { (5, 100) } else { (60, 2500) };
        let is_long = writer.is_multiple_of(4) && u64::from(turn) == 5 + 2 * writer;
        std::thread::sleep(Duration::from_millis(if is_long { long } else { random % short }));
        session.sql(&format!("INSERT INTO a (v) VALUES ('{}')", values[1]));
        let is_kept = is_long || !(random >> 32).is_multiple_of(5);
        session.sql(if is_kept { "COMMIT" } else { "ROLLBACK" });
        committed.extend(values.into_iter().filter(|_| is_kept));
        std::thread::sleep(Duration::from_millis(80));
    }
    committed
}

#[test]
fn every_committed_row_of_eight_writers_arrives_once_through_crashes() {
    each(ALL, |db| {
        let site = &Site::new(db);
        site.create("a");
        let mut runs =
            INCREMENTAL.map(|mode| site.run(&format!("mode={mode}\ntimestamp.column.name=t\nbatch.max.rows=9")));
        let committed: Vec<String> = std::thread::scope(|scope| {
            let writers: Vec<_> = (0..8).map(|writer| scope.spawn(move || write(site, writer))).collect();
            each(runs.iter_mut().zip(INCREMENTAL).map(Named), |Named((run, _))| {
                let mut count = 0;
                run.until(|run| {
                    if run.count() > count + 20 {
                        count = run.count();
                        run.kill();
                    }
                    writers.iter().all(|writer| writer.is_finished())
                });
            });
            writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
        });
        site.sql("INSERT INTO a (v) VALUES ('z')");
        let expected = sorted([committed, vec!["z".to_owned()]].concat());
        for (run, mode) in runs.iter_mut().zip(INCREMENTAL) {
            run.until(|run| run.column("v").last().is_some_and(|last| last == "z"));
            assert_eq!(sorted(run.column("v")), expected, "{mode}");
        }
    });
}

/// A value that is shown as its name.
struct Named<T>((T, &'static str));

impl<T> std::fmt::Debug for Named<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0.1)
    }
}
