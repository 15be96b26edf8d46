//! Each row once, from whichever offset a task starts.

use serde_json::json;

use crate::jdbc_source::site::{ALL, Engine, INCREMENTAL, Run, SERVERS, Site, each, pairs, sorted};

/// Reads with a crash after every batch, and returns column `v` in numeric order.
fn read_with_crashes(mut run: Run, rows: usize) -> Vec<usize> {
    let mut count = 0;
    run.until(|run| {
        if std::mem::replace(&mut count, run.count()) < count {
            run.kill();
        }
        count >= rows
    });
    sorted(run.linger().column("v").iter().map(|text| text.parse().unwrap()).collect())
}

#[test]
fn a_crash_after_any_batch_repeats_and_loses_nothing() {
    each(pairs(&ALL, &INCREMENTAL), |(db, mode)| {
        let site = Site::new(db);
        site.create("a");
        let time = "CASE WHEN n < 30 THEN '2020-01-01 00:00:00.123456' ELSE '2020-01-02 00:00:00' END";
        let time = format!("{time}{}", site.pick("::timestamptz", "", ""));
        site.sql(&format!("INSERT INTO a (t, v) SELECT {time}, n FROM {}", site.numbers(40)));
        let run = site.run(&format!("mode={mode}\ntimestamp.column.name=t\nbatch.max.rows=7"));
        assert_eq!(read_with_crashes(run, 40), Vec::from_iter(1..=40));
    });
}

#[test]
fn rows_with_one_timestamp_and_no_key_arrive_once_even_if_they_are_identical() {
    each(pairs(&ALL, &["", "query=SELECT * FROM a; \ntopic.prefix=q\nquery.suffix=LIMIT 4"]), |(db, keys)| {
        let site = Site::new(db);
        site.sql(&format!(
            "CREATE TABLE a (t timestamp NOT NULL, v int);
             INSERT INTO a SELECT '2020-01-01 00:00:00', n % 4 FROM {}",
            site.numbers(20)
        ));
        let run = site.run(&format!("mode=timestamp\ntimestamp.column.name=t\nbatch.max.rows=3\n{keys}"));
        assert_eq!(read_with_crashes(run, 20), sorted((1..=20).map(|n| n % 4).collect()));
    });
}

#[test]
fn deleting_rows_that_were_read_does_not_shift_the_place_within_a_timestamp() {
    each(ALL, |db| {
        let site = Site::new(db);
        site.sql("CREATE TABLE a (v varchar(9) PRIMARY KEY, t timestamp NOT NULL)");
        site.sql(&format!("INSERT INTO a SELECT n, '2020-01-01 00:00:00' FROM {}", site.numbers(9)));
        let mut run = site.run("mode=timestamp\ntimestamp.column.name=t\nbatch.max.rows=3");
        run.read(3).kill();
        site.sql(&format!("DELETE FROM a WHERE v IN ('{}')", run.column("v").join("', '")));
        assert_eq!(read_with_crashes(run, 9), Vec::from_iter(1..=9));
    });
}

#[test]
fn a_join_that_repeats_an_id_loses_no_row_and_may_yield_nulls() {
    each(ALL, |db| {
        let site = Site::new(db);
        site.sql(&format!(
            "CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1), (2);
             CREATE TABLE b (v int NOT NULL); INSERT INTO b SELECT n FROM {}",
            site.numbers(7)
        ));
        let query = "SELECT id, COALESCE(v, 8) AS v, v AS w FROM a LEFT JOIN b ON id = 1 -- comment";
        let keys =
            format!("mode=incrementing\nincrementing.column.name=ID\nquery={query}\ntopic.prefix=q\nbatch.max.rows=2");
        assert_eq!(read_with_crashes(site.run(&keys), 8), Vec::from_iter(1..=8));
        let mut run = site.run(&keys);
        let last = &run.read(8).seen.records[7];
        last.value.schema.as_ref().unwrap().check(&last.value.value, &"record").unwrap();
        assert_eq!(run.topics(), ["q"; 8]);
        assert_eq!(json!(run.seen.offsets[0].partition), json!({"query": "query"}));
    });
}

#[test]
fn partitions_and_offsets_are_those_of_the_original() {
    each(ALL, |db| {
        let site = Site::new(db);
        site.create("orders");
        site.sql("INSERT INTO orders (id, t) VALUES (-5, '1960-01-01 00:00:00'), (3, '2020-01-01 00:00:00.094553')");
        let mut run = site.run("mode=timestamp+incrementing\ntimestamp.column.name=t");
        assert_eq!(run.read(2).column("id"), ["-5", "3"]);
        let table = site.pick("public.orders", &format!("{}.orders", site.name()), "orders").to_owned();
        assert_eq!(json!(run.seen.offsets[0].partition), json!({"protocol": "1", "table": table}));
        let (millis, nanos) = if db == Engine::Sqlite { (95, 95_000_000) } else { (94, 94_553_000) };
        let time = 1_577_836_800_000_i64 + millis;
        assert_eq!(run.offset(), json!({"incrementing": 3, "timestamp": time, "timestamp_nanos": nanos}));

        let mut run = site.run("mode=incrementing");
        run.store(json!({"table": "orders"}), json!({"incrementing": -5}));
        assert_eq!(run.read(1).column("id"), ["3"]);
        assert_eq!((run.offset(), run.seen.lag), (json!({"incrementing": 3}), Some(0)));
    });
}

#[test]
fn local_times_that_the_zone_skips_or_repeats_arrive_once() {
    each(SERVERS, |db| {
        let site = Site::new(db);
        site.sql(&format!("CREATE TABLE a (v int, t {} NOT NULL)", site.pick("timestamp", "datetime", "")));
        let times = ["03-10 01:59", "03-10 02:30", "03-10 02:45", "03-10 03:10", "11-03 01:30", "11-03 01:45"];
        site.sql(
            &times.iter().zip(1..).map(|(t, v)| format!("INSERT INTO a VALUES ({v}, '2024-{t}');")).collect::<String>(),
        );
        let run = site.run("mode=timestamp\ntimestamp.column.name=t\nbatch.max.rows=1\ndb.timezone=America/New_York");
        assert_eq!(read_with_crashes(run, 6), Vec::from_iter(1..=6));
    });
}

#[test]
fn initial_values_and_the_delay_bound_what_is_read() {
    each(ALL, |db| {
        let site = Site::new(db);
        site.create("a");
        site.sql("INSERT INTO a (t) VALUES ('2001-01-01 00:00:00'), ('2020-01-01 00:00:00')");
        let by_time = "mode=timestamp\ntimestamp.column.name=t\n";
        let mut from_now = site.run(&format!("{by_time}timestamp.initial=-1"));
        from_now.until(|run| !run.seen.offsets.is_empty());
        from_now.kill();
        std::thread::sleep(std::time::Duration::from_millis(5));
        site.sql("INSERT INTO a (v) VALUES ('new')");
        assert_eq!(from_now.read(1).column("id"), ["3"]);
        let delayed = format!("{by_time}timestamp.initial=1000000000000\ntimestamp.delay.interval.ms=3600000");
        assert_eq!(site.run(&delayed).read(1).linger().column("id"), ["2"]);
        assert_eq!(site.run("mode=incrementing\nincrementing.initial=2").read(1).column("id"), ["3"]);
    });
}

#[test]
fn an_update_arrives_by_the_first_timestamp_that_is_not_null() {
    each(ALL, |db| {
        let site = Site::new(db);
        site.create("a");
        site.sql("ALTER TABLE a ADD u timestamp NULL; INSERT INTO a (t, v) VALUES ('2020-01-01 00:00:00', 'old')");
        let keys =
            "mode=timestamp+incrementing\ntimestamp.columns.mapping=.*a:[u|t]\nincrementing.column.mapping=.*:id";
        let mut run = site.run(keys);
        run.read(1);
        site.sql("ALTER TABLE a ADD w int; UPDATE a SET u = '2021-01-01 00:00:00', v = 'new', w = 1");
        assert_eq!(run.read(2).column("v"), ["old", "new"]);
        assert_eq!(run.rows()[1]["w"], 1);
    });
}
