//! Timestamp columns that follow another clock than UTC.

use std::time::Duration;

use serde_json::json;
use twinfeed_connectors::TaskError;
use twinfeed_test_databases::{MariaDb, Postgres};

use crate::jdbc_source::site::{ALL, Engine, Run, SERVERS, Site, assert_contains, each, pairs, sorted};

const BY_TIME: &str = "mode=timestamp\ntimestamp.column.name=t\n";

/// Runs a test on a server of its own, in a POSIX time zone. It also gets the statement that puts a session into that zone.
fn in_zone(db: Engine, zone: &str, test: impl FnOnce(&Site, &str)) {
    if db == Engine::Postgres {
        let server = Postgres::start_in_zone(zone);
        test(&Site::on(db, Some(server.create_database())), &format!("SET TimeZone = '{zone}'"));
    } else {
        let server = MariaDb::start_in_zone(zone);
        test(&Site::on(db, Some(server.create_database())), "SET time_zone = 'SYSTEM'");
    }
}

/// Creates a table whose column `t` has whole seconds and no zone.
fn create(site: &Site, table: &str) {
    site.sql(&format!(
        "CREATE TABLE {table} (v int, t {} NOT NULL)",
        site.pick("timestamp(0) DEFAULT now()", "datetime", "timestamp")
    ));
}

/// Inserts five rows per second with the timestamp `time` while the source reads, and checks that each arrives once.
fn assert_all_arrive(site: &Site, run: &mut Run, set_up: &str, time: &str, count: u32) {
    let mut session = site.session();
    session.sql(set_up);
    for v in 0..count {
        session.sql(&format!("INSERT INTO a VALUES ({v}, {time})"));
        run.poll().unwrap();
        std::thread::sleep(Duration::from_millis(200));
    }
    std::thread::sleep(Duration::from_secs(1));
    session.sql(&format!("INSERT INTO a VALUES ({count}, {time})"));
    run.until(|run| run.column("v").contains(&count.to_string()));
    let found = run.column("v").iter().map(|v| v.parse().unwrap()).collect();
    assert_eq!(sorted::<u32>(found), Vec::from_iter(0..=count));
}

#[test]
fn a_column_that_follows_the_zone_of_the_server_loses_no_row() {
    each(SERVERS, |db| {
        for zone in ["EST5", "IST-5:30"] {
            in_zone(db, zone, |site, set_zone| {
                create(site, "a");
                let mut run = site.run(&format!("{BY_TIME}timestamp.initial=-1"));
                run.until(|run| !run.seen.offsets.is_empty());
                std::thread::sleep(Duration::from_secs(1));
                assert_all_arrive(site, &mut run, set_zone, "CURRENT_TIMESTAMP", 12);
                assert_eq!(run.seen.remark, "");
            });
        }
    });
}

/// Returns a POSIX time zone whose summer time is 6 s ahead, and has lasted for half a year at this time.
fn zone_whose_summer_time_ends_at(at: jiff::Timestamp) -> String {
    let end = at.to_zoned_datetime(jiff::tz::TimeZone::fixed(jiff::tz::offset(-5)));
    let start = (end.day_of_year() + 180) % 360;
    // PostgreSQL refuses a zone whose offset was not a whole minute when the year 2000 began, which was 19:00 on day 365 here.
    let covers_new_year = start >= end.day_of_year() || (end.day_of_year(), end.hour()) >= (365, 19);
    let (offsets, end) =
        if covers_new_year { ("STD5:00:06DST5", end) } else { ("STD5DST4:59:54", &end + Duration::from_secs(6)) };
    format!("{offsets},{start}/0,{}/{}", end.day_of_year() - 1, end.strftime("%H:%M:%S"))
}

#[test]
fn no_row_is_lost_when_the_summer_time_of_the_server_ends() {
    each(SERVERS, |db| {
        let zone = zone_whose_summer_time_ends_at(jiff::Timestamp::now() + Duration::from_secs(12));
        in_zone(db, &zone, |site, set_zone| {
            create(site, "a");
            assert_all_arrive(site, &mut site.run(BY_TIME), set_zone, "CURRENT_TIMESTAMP", 100);
        });
    });
}

#[test]
fn a_column_in_an_unknown_zone_or_unit_loses_no_row_and_is_reported() {
    each(ALL, |db| {
        let site = Site::new(db);
        create(&site, "a");
        let time = site.pick("now() - interval '9 hours'", "now() - INTERVAL 9 HOUR", "unixepoch()");
        let mut run = site.run(BY_TIME);
        assert_all_arrive(&site, &mut run, site.pick("SELECT 1", "SELECT 1", ""), time, 12);
        assert_contains(&run.seen.remark, "behind the database's clock");
    });
}

#[test]
fn rows_in_the_future_are_reported_and_do_not_move_the_offset() {
    each(ALL, |db| {
        let site = Site::new(db);
        create(&site, "a");
        let future = site.pick("now() + interval '20 hours'", "now() + INTERVAL 20 HOUR", "unixepoch() * 1000000");
        site.sql(&format!("INSERT INTO a VALUES (1, {future}), (2, '2020-01-01 00:00:00')"));
        let mut run = site.run(BY_TIME);
        assert_eq!(run.read(1).linger().column("v"), ["2"]);
        assert_contains(&run.seen.remark, "ahead of the database's clock");
        if db != Engine::Sqlite {
            let mut early = site.run(&format!("{BY_TIME}timestamp.delay.interval.ms=-100000000"));
            assert_eq!(early.read(2).column("v"), ["2", "1"]);
        }
    });
}

#[test]
fn an_offset_of_the_original_on_a_server_east_of_greenwich_continues_or_is_refused() {
    in_zone(Engine::MariaDb, "CST-8", |site, set_zone| {
        site.sql(&format!(
            "{set_zone}; CREATE TABLE a (v int, t datetime NOT NULL, u timestamp NOT NULL);
             INSERT INTO a VALUES (1, now() - INTERVAL 60 SECOND, now() - INTERVAL 60 SECOND), (2, now(), now())"
        ));
        // For both types, the original stores what the server's clock showed, as if that were UTC.
        let seconds: i64 =
            site.query("SELECT TIMESTAMPDIFF(SECOND, '1970-01-01', t) FROM a WHERE v = 1").parse().unwrap();
        let run_by = |column: &str| {
            let mut run = site.run(&format!("mode=timestamp\ntimestamp.column.name={column}\ntable.whitelist=a"));
            run.store(json!({"table": "a"}), json!({"timestamp": seconds * 1000}));
            run
        };
        let error = run_by("u").error();
        assert!(matches!(&error, TaskError::Failed(text) if text.contains("is in the future")), "{error:?}");
        assert_eq!(run_by("t").read(1).column("v"), ["2"]);
    });
}

#[test]
fn the_zone_in_a_url_changes_no_value_and_no_stored_offset() {
    each(pairs(&[Engine::MariaDb], &["serverTimezone", "connectionTimeZone"]), |(db, name)| {
        let site = Site::new(db);
        create(&site, "a");
        site.sql("INSERT INTO a VALUES (1, '1970-01-02 00:00:00')");
        let mut run = site.run(&format!("{BY_TIME}connection.{name}=Asia/Shanghai"));
        assert_eq!(run.read(1).column("t"), ["86400000"]);
        assert_eq!(run.offset()["timestamp"], 16 * 3_600_000);
    });
}
