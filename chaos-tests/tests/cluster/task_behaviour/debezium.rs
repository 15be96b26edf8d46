//! The JDBC sink behind a real Debezium source.

use serde_json::{Value, json};
use twinfeed_test_databases::{Database, MariaDb, Postgres};

use super::{
    environment::{Environment, jdbc},
    workers::{self, Program},
};

/// Copies the table `t`, whose first row exists, through a snapshot, inserts, an update and a delete.
fn assert_copied(mut source: Value, [from, to]: [&Database; 2], schema: &str, second_row: &str, query: &str) {
    let ours = Environment::new();
    let theirs = Environment::new();
    let port = from.jdbc_url().rsplit_once(':').unwrap().1.split_once('/').unwrap().0.to_owned();
    let common = json!({
        "database.hostname": "127.0.0.1", "database.port": port, "database.user": from.user(), "database.password": from.password(),
        "topic.prefix": ours.name("cdc"), "table.include.list": format!("{schema}.t"),
        "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.replace.null.with.default": "false",
    });
    source.as_object_mut().unwrap().extend(common.as_object().unwrap().clone());
    let topic = format!("cdc.{schema}.t");
    ours.create_topic(&topic, &[]);
    ours.create_topic("cdc", &[]);
    let sink = json!({
        "topics": ours.name(&topic), "table.name.format": "t", "insert.mode": "upsert", "pk.mode": "record_key",
        "delete.enabled": "true", "transforms": "unwrap", "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState",
    });
    let _workers = [
        workers::start(Program::Connect, &theirs, &[("source", source)]),
        workers::start(Program::Twinfeed, &ours, &[("sink", jdbc("Sink", to, &sink))]),
    ];
    theirs.wait_equal(&false, || ours.records(&topic).is_empty());
    ours.wait_equal(&from.sql(query), || to.sql(query));
    from.sql(&format!(
        "insert into t values ({second_row}); insert into t (id) values (3), (4);
         update t set name = 'updated', at = null where id = 1; delete from t where id = 3; update t set id = 5 where id = 4"
    ));
    ours.wait_equal(&from.sql(query), || to.sql(query));
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn the_copy_of_a_postgres_table_equals_it() {
    let server = Postgres::start_with("wal_level = logical");
    let databases = [(); 2].map(|()| server.create_database());
    for database in &databases {
        database.sql(
            "create table t (id int primary key, name text, at timestamp, millis timestamp(3), zoned timestamptz, day date,
                clock time, short time(3), span interval, amount numeric(9, 2), exact numeric, flag bit, bits bit(10),
                place point, tag uuid, document jsonb, numbers int[], raw bytea, absent int default 7)",
        );
    }
    let row = r"'ä', '1969-12-31 23:59:59.999999', '2024-03-10 02:30:00.123', '2024-11-03 01:30:00.000001-04', '1500-01-01',
        '12:34:56.000001', '23:59:59.999', '-25:00:00.000001', -12.34, 1.000000000000000000001, '1', '1000000101', '(1.5,-2)',
        'ffffffff-ffff-ffff-ffff-ffffffffffff', '[1]', '{1,NULL}', '\x00ff', null";
    databases[0].sql(&format!("insert into t values (1, {row})"));
    let source = json!({
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
        "database.dbname": databases[0].name(),
    });
    assert_copied(source, databases.each_ref(), "public", &format!("2, {row}"), "select * from t order by id");
}

#[test]
#[ignore = "runs in `./dev test full`, which sets TWINFEED_TEST_MYSQL"]
fn the_copy_of_a_mysql_table_equals_it() {
    assert!(std::env::var_os("TWINFEED_TEST_MYSQL").is_some(), "TWINFEED_TEST_MYSQL must name MySQL's programs");
    let server = MariaDb::start();
    let databases = [(); 2].map(|()| server.create_database());
    for database in &databases {
        database.sql(
            "create table t (id int primary key, name text, at datetime(6), seconds datetime, zoned timestamp(6) null, day date,
                clock time(6), era year, amount decimal(9, 2), flag bit(1), bits bit(10), place point, side enum('a', 'b'),
                sides set('a', 'b'), document json, raw blob)",
        );
    }
    let row = "'ä', '1969-12-31 23:59:59.999999', '2024-03-10 02:30:00', '2024-11-03 05:30:00.000001', '1900-01-01',
        '100:34:56.000001', 1970, -12.34, 1, 517, point(1.5, -2), 'b', 'a,b', '[1]', x'00ff'";
    databases[0].sql(&format!("insert into t values (1, {row})"));
    let source = json!({
        "connector.class": "io.debezium.connector.mysql.MySqlConnector", "database.server.id": "7", "database.connectionTimeZone": "UTC",
        "schema.history.internal": "io.debezium.relational.history.MemorySchemaHistory",
    });
    let query = "select id, name, at, seconds, zoned, day, clock, era, amount, flag + 0, bits + 0, st_astext(place), side, sides,
        document, hex(raw) from t order by id";
    assert_copied(source, databases.each_ref(), databases[0].name(), &format!("2, {row}"), query);
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn infinite_times_and_geometries_are_copied_in_every_precision_mode() {
    let server = Postgres::start_with("wal_level = logical");
    for mode in ["adaptive", "connect", "isostring", "nanoseconds"] {
        println!("time.precision.mode={mode}");
        let databases = [(); 2].map(|()| server.create_database());
        for database in &databases {
            database.sql(
                "create extension postgis;
                 create table t (id int primary key, name text, at timestamp, a timestamp, b timestamp(3), c timestamp(3),
                    d timestamptz, e timestamptz, f date, g date, shape geometry, area geography)",
            );
        }
        let row = format!(
            "'', {} 'SRID=3857;POINT(1 2 3)', 'POLYGON((0 0,0 1,1 1,0 0))'",
            "'infinity', '-infinity',".repeat(4)
        );
        databases[0].sql(&format!("insert into t values (1, {row})"));
        let source = json!({
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
            "database.dbname": databases[0].name(), "slot.name": mode, "time.precision.mode": mode,
        });
        assert_copied(source, databases.each_ref(), "public", &format!("2, {row}"), "select * from t order by id");
    }
}
