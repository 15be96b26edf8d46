//! Bulk mode: one copy for each interval.

use std::time::Duration;

use crate::jdbc_source::site::{ALL, Engine, Site, assert_contains, each};

const DAILY: &str = "mode=bulk\npoll.interval.ms=86400000\n";

#[test]
fn a_slow_reader_does_not_exceed_the_statement_timeout_of_postgres() {
    let site = Site::new(Engine::Postgres);
    site.sql("CREATE TABLE a AS SELECT n, repeat(md5(n::text), 30) AS v FROM generate_series(1, 40000) n");
    let mut run = site.run(&format!("{DAILY}connection.options=-c statement_timeout=3s"));
    run.read(1);
    std::thread::sleep(Duration::from_secs(4));
    assert_eq!(run.read(40_000).count(), 40_000);
}

#[test]
fn a_task_that_reconnects_keeps_its_interval_and_one_that_is_restarted_polls_at_once() {
    each(ALL, |db| {
        let site = Site::new(db);
        site.sql("CREATE TABLE a (v int); INSERT INTO a VALUES (1), (2), (3)");
        let mut run = site.run(DAILY);
        run.read(3).kill();
        assert_eq!(run.linger().count(), 3);
        run.kill();
        run.context.epoch += 1;
        assert_eq!(run.read(6).count(), 6);
    });
}

#[test]
fn an_interrupted_poll_is_repeated_once_and_then_waits_for_its_interval() {
    each(ALL, |db| {
        let site = Site::new(db);
        site.sql("CREATE TABLE a (v int); INSERT INTO a VALUES (1), (2), (3)");
        let mut run = site.run(&format!("{DAILY}batch.max.rows=1"));
        run.read(1).kill();
        run.read(2).kill();
        assert_eq!(run.linger().column("v"), ["1", "1"]);
        assert_contains(&run.seen.remark, "interrupted");
    });
}

#[test]
fn a_query_may_end_in_a_semicolon_and_a_comment() {
    each(ALL, |db| {
        let site = Site::new(db);
        for end in ["; -- it's all", " ; /* ; */ ;", " -- ; no end"] {
            let mut run = site.run(&format!("{DAILY}topic.prefix=q\nquery=/* a */ SELECT '; -- ' AS v{end}"));
            assert_eq!(run.read(1).column("v"), ["; -- "]);
        }
    });
}
