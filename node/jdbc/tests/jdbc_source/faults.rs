//! Databases and tables that cannot be read.

use twinfeed_connectors::TaskError;
use twinfeed_test_databases::{MariaDb, PgBouncer, Postgres, Server};

use crate::jdbc_source::site::{ALL, Engine, SERVERS, Site, assert_contains, each};

fn survive_outages(server: &Server, site: &Site) {
    site.create("a");
    let mut run = site.run("mode=incrementing\nconnection.socketTimeout=3000\nconnection.connectTimeout=3000");
    if site.db == Engine::Postgres {
        run = site.run("mode=incrementing\nconnection.socketTimeout=3\nconnection.connectTimeout=3");
    }
    let outages: [[fn(&Server); 2]; 2] = [[Server::stop, Server::start_again], [Server::freeze, Server::thaw]];
    for (turn, [begin, end]) in outages.into_iter().enumerate() {
        site.sql("INSERT INTO a (v) VALUES ('x')");
        run.read(turn + 1);
        begin(server);
        assert!(matches!(run.error(), TaskError::Unavailable(_)));
        assert_contains(run.error(), "cannot connect");
        end(server);
    }
    site.sql("INSERT INTO a (v) VALUES ('x')");
    assert_eq!(run.read(3).column("id"), ["1", "2", "3"]);
}

#[test]
fn a_restarted_or_frozen_postgres_is_reported_and_reading_continues() {
    let server = Postgres::start();
    survive_outages(&server, &Site::on(Engine::Postgres, Some(server.create_database())));
}

#[test]
fn a_restarted_or_frozen_mariadb_is_reported_and_reading_continues() {
    let server = MariaDb::start();
    survive_outages(&server, &Site::on(Engine::MariaDb, Some(server.create_database())));
}

#[test]
fn a_missing_database_or_table_blocks_the_task_until_it_exists() {
    each(ALL, |db| {
        let site = Site::new(db);
        let error = site.run(&format!("mode=bulk\nconnection.url={}absent", site.url())).error();
        assert!(matches!(&error, TaskError::Blocked(text) if text.contains("absent")), "{error:?}");
        let mut run = site.run("mode=incrementing\ntable.whitelist=a");
        let error = run.error();
        assert!(matches!(&error, TaskError::Blocked(text) if text.contains("table a was not found")), "{error:?}");
        site.create("a");
        site.sql("INSERT INTO a (v) VALUES ('x')");
        assert_eq!(run.read(1).column("v"), ["x"]);
    });
}

#[test]
fn a_forbidden_locked_or_missing_table_is_named_and_the_others_are_read() {
    each(SERVERS, |db| {
        let site = Site::new(db);
        let user = site.name();
        for table in ["forbidden", "locked", "fine"] {
            site.create(table);
            site.sql(&format!("INSERT INTO {table} (v) VALUES ('x')"));
        }
        let login = site.pick("PASSWORD", "IDENTIFIED BY", "");
        site.sql(&format!(
            "CREATE USER {user} {login} 'secret'; GRANT SELECT ON locked TO {user}; GRANT SELECT ON fine TO {user};
             GRANT INSERT ON forbidden TO {user}"
        ));
        let mut holder = site.session();
        holder.sql(site.pick("BEGIN; LOCK locked", "LOCK TABLES locked WRITE", ""));
        let keys = format!("connection.user={user}\nconnection.password=secret");
        let mut run = site.run(&format!("mode=incrementing\ntable.whitelist=forbidden,locked,gone,fine\n{keys}"));
        let parts = ["grant the permission", "has locked it", "gone was not found"];
        run.until(|run| run.count() == 1 && parts.iter().all(|part| run.seen.remark.contains(part)));
        drop(holder);
        site.sql(&format!("GRANT SELECT ON forbidden TO {user}"));
        assert_eq!(run.read(3).topics(), ["fine", "forbidden", "locked"]);
    });
}

#[test]
fn an_unsuitable_column_fails_the_task_with_the_remedy() {
    each(ALL, |db| {
        let site = Site::new(db);
        site.sql("CREATE TABLE a (n int, d date NOT NULL); INSERT INTO a VALUES (1, '2020-01-01')");
        let cases = [
            ("mode=incrementing", "no auto-increment column"),
            ("mode=incrementing\nincrementing.column.name=n", "validate.non.null=false"),
            ("mode=incrementing\nincrementing.column.name=d", "does not hold whole numbers"),
            ("mode=timestamp\ntimestamp.column.name=d", "is not a timestamp"),
            ("mode=timestamp\ntimestamp.column.name=x", "has no column x"),
        ];
        for (keys, part) in cases {
            let error = site.run(&format!("table.whitelist=a\n{keys}")).error();
            assert!(matches!(&error, TaskError::Failed(text) if text.contains(part)), "{error:?}");
        }
        site.run("mode=incrementing\nincrementing.column.name=n\nvalidate.non.null=false").read(1);
    });
}

#[test]
fn an_error_does_not_reveal_a_masked_query() {
    each(ALL, |db| {
        let error = Site::new(db).run("mode=bulk\ntopic.prefix=q\nquery.masked=SELECT hidden_name").error().to_string();
        assert!(error.contains("cannot read the query") && !error.contains("hidden_name"), "{error}");
    });
}

#[test]
fn a_statement_that_always_fails_on_a_row_blocks_the_task() {
    let site = Site::new(Engine::Postgres);
    site.create("a");
    site.sql("INSERT INTO a (v) VALUES ('private')");
    let error = site.run("mode=incrementing\ntopic.prefix=q\nquery=SELECT id, v::int FROM a").error();
    assert!(
        matches!(&error, TaskError::Blocked(text) if text.contains("22P02") && !text.contains("private")),
        "{error}"
    );
}

#[test]
fn no_setting_stays_in_a_session_that_pgbouncer_lends_to_other_clients() {
    let server = Postgres::start();
    let pooler = PgBouncer::start(&server.create_database());
    let site = Site::on(Engine::Postgres, Some(pooler.database.clone()));
    site.sql("CREATE SCHEMA shop; CREATE TABLE shop.a (id serial); INSERT INTO shop.a DEFAULT VALUES");
    let settings = || site.query("SELECT name, setting FROM pg_settings");
    let before = settings();
    let keys = "connection.currentSchema=shop\ntransaction.isolation.mode=SERIALIZABLE\ntopic.prefix=q";
    for mode in ["bulk", "incrementing"] {
        site.run(&format!("mode={mode}\nquery=TABLE a\n{keys}")).read(1);
    }
    site.run(&format!("mode=bulk\nquery=SELECT 1 / (id - 1) FROM a\n{keys}")).error();
    assert!(settings() == before, "{}", site.query("SELECT name FROM pg_settings WHERE source = 'session'"));
}
