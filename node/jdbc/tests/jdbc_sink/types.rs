//! The type of a new column, and the value that arrives in it.

use crate::jdbc_sink::site::*;

fn decimal(parameters: &str) -> String {
    format!(r#""bytes","name":"org.apache.kafka.connect.data.Decimal","version":1,"parameters":{{{parameters}}}"#)
}

#[test]
fn each_type_has_its_column_and_keeps_its_value() {
    let short = decimal(r#""scale":"2""#);
    let long = decimal(r#""scale":"2","connect.decimal.precision":"30""#);
    let [array, structure] =
        [r#""array","items":{"type":"int32"}"#, r#""struct","fields":[{"field":"a","type":"int8"}]"#];
    let digits = "12345678901234567890.12";
    // The type and value of a field; then its column and content in PostgreSQL, MariaDB and SQLite.
    let table = [
        (r#""int8""#, "-128", ["smallint", "tinyint(4)", "INTEGER"], ["-128"; 3]),
        (r#""int16""#, "32767", ["smallint", "smallint(6)", "INTEGER"], ["32767"; 3]),
        (INT, "-2147483648", ["integer", "int(11)", "INTEGER"], ["-2147483648"; 3]),
        (LONG, "9223372036854775807", ["bigint", "bigint(20)", "INTEGER"], ["9223372036854775807"; 3]),
        (r#""float""#, "1.25", ["real", "float", "REAL"], ["1.25"; 3]),
        (r#""double""#, "0.30000000000000004", ["double precision", "double", "REAL"], ["0.30000000000000004"; 3]),
        (r#""boolean""#, "true", ["boolean", "tinyint(4)", "INTEGER"], ["t", "1", "1"]),
        (STRING, r#""ä😀""#, ["text", "text", "TEXT"], ["ä😀"; 3]),
        (r#""bytes""#, r#""AGE=""#, ["bytea", "varbinary(1024)", "BLOB"], ["\\x0061", "\0a", "\0a"]),
        (&short, r#""BNI=""#, ["numeric", "decimal(65,2)", "NUMERIC"], ["12.34"; 3]),
        (&long, digits, ["numeric", "decimal(65,2)", "TEXT"], [digits; 3]),
        (DATE, "19792", ["date", "date", "NUMERIC"], ["2024-03-10", "2024-03-10", "1710028800000"]),
        (
            TIME,
            "45296789",
            ["time without time zone", "time(3)", "NUMERIC"],
            ["12:34:56.789", "12:34:56.789", "45296789"],
        ),
        (TIMESTAMP, "-1", ["timestamp without time zone", "datetime(3)", "NUMERIC"], [BEFORE_1970, BEFORE_1970, "-1"]),
        (array, "[1,2]", ["integer[]", "longtext", "TEXT"], ["{1,2}", "[1,2]", "[1,2]"]),
        (structure, r#"{"a":1}"#, ["jsonb", "longtext", "TEXT"], [r#"{"a": 1}"#, r#"{"a":1}"#, r#"{"a":1}"#]),
    ];
    let names: Vec<_> = (0..table.len()).map(|at| format!("c{at}")).collect();
    let fields: Vec<_> = names.iter().zip(&table).map(|(name, it)| (name.as_str(), it.0, it.1)).collect();
    for site in sites() {
        let mut writer = site.writer(CREATE);
        writer.write(&[envelope(&fields)]);
        writer.write(&vec![envelope(&fields); 100]);
        let at = site.pick(0, 1, 2);
        let columns: Vec<_> = names.iter().zip(&table).map(|(name, it)| format!("{name} {}!", it.2[at])).collect();
        assert_eq!(site.columns(), site.shown(&columns.join("; ")));
        assert_eq!(site.rows(), vec![table.map(|it| site.shown(it.3[at])).join("|"); 101].join("; "));
    }
}

const BEFORE_1970: &str = "1969-12-31 23:59:59.999";

#[test]
fn microseconds_arrive_from_numbers_and_strings() {
    for site in sites() {
        let keys = [CREATE, &[("timestamp.fields.list", "a,b,c")]].concat();
        let message = |number: &str, iso| {
            envelope(&[("a", LONG, number), ("b", STRING, &format!("\"{number}\"")), ("c", STRING, iso)])
        };
        site.writer(&keys).write(&[message("1710072000123456", r#""2024-03-10T12:00:00.123456""#)]);
        let nanoseconds = [&keys[..], &[("timestamp.precision.mode", "nanoseconds")]].concat();
        site.writer(&nanoseconds).write(&[message("1710072000123456000", r#""2024-03-10T12:00:00.123456000""#)]);
        assert_eq!(site.rows(), vec![["2024-03-10 12:00:00.123456"; 3].join("|"); 2].join("; "));
    }
}

#[test]
fn a_date_keeps_its_day_in_every_time_zone() {
    for site in servers() {
        for zone in ["America/New_York", "Pacific/Kiritimati"] {
            let keys = [CREATE, &[("db.timezone", zone)]].concat();
            site.writer(&keys).write(&[
                envelope(&[("day", DATE, "19792")]),
                r#"{"day":19792}"#.into(),
                r#"{"day":"2024-03-10"}"#.into(),
            ]);
        }
        assert_eq!(site.sql("SELECT day, COUNT(*) FROM t GROUP BY day"), "2024-03-10|6");
    }
}

#[test]
fn the_time_zone_applies_only_where_a_column_or_a_value_has_none() {
    for site in servers() {
        let (local, instant) = site.pick(("TIMESTAMP", "TIMESTAMPTZ"), ("DATETIME", "TIMESTAMP NULL"), ("", ""));
        site.sql(&format!("CREATE TABLE t (id INT, l {local}, i {instant}, d DATE)"));
        let message = |id, time: &str| format!(r#"{{"id":{id},"l":{time},"i":{time},"d":{time}}}"#);
        let zone = ("db.timezone", "America/New_York");
        site.writer(&[zone]).write(&[message(1, r#""2024-07-01T02:00:00Z""#), message(2, r#""2024-06-30 22:00""#)]);
        site.writer(&[zone, ("date.timezone", "UTC")]).write(&[message(3, "1719799200000")]);
        let times = format!("2024-06-30 22:00:00|2024-07-01 02:00:00{}", site.pick("+00", "", ""));
        assert_eq!(site.rows(), format!("1|{times}|2024-06-30; 2|{times}|2024-06-30; 3|{times}|2024-07-01"));
    }
}

#[test]
fn the_calendar_decides_about_early_dates() {
    let site = Site::new(Kind::Postgres);
    for calendar in ["LEGACY", "PROLEPTIC_GREGORIAN"] {
        let messages = ["-200000", "-800000"].map(|days| envelope(&[("day", DATE, days)]));
        site.writer(&[CREATE, &[("date.calendar.system", calendar)]].concat()).write(&messages);
    }
    assert_eq!(site.sql("SELECT * FROM t"), "1422-05-25; 0222-09-08 BC; 1422-06-03; 0222-09-04 BC");
}

#[test]
fn postgres_reads_strings_and_arrays_as_the_types_of_their_columns() {
    let site = Site::new(Kind::Postgres);
    site.sql(
        "CREATE TYPE \"Si\"\"de\" AS ENUM ('buy'); CREATE TABLE t (id INT PRIMARY KEY, e \"Si\"\"de\", u uuid, j jsonb, \
         span interval, n numeric, f float8, texts text[], grid int[], at timestamptz[])",
    );
    let message = |id| {
        format!(
            r#"{{"id":{id},"e":"buy","u":"00000000-0000-0000-0000-00000000000a","j":{{"a":"\t"}},"span":"P1D","n":"NaN",
            "f":"-Infinity","texts":["a,\"b\\",null,"NULL",""],"grid":[[1,2],[3,4]],"at":[0]}}"#
        )
    };
    site.writer(&[]).write(&(0..100).map(message).collect::<Vec<_>>());
    site.writer(UPSERT).write(&(50..150).map(message).collect::<Vec<_>>());
    site.sql("ALTER TABLE t DROP COLUMN id");
    let expected = concat!(
        r#"buy|00000000-0000-0000-0000-00000000000a|{"a": "\t"}|1 day|NaN|-Infinity|"#,
        r#"{"a,\"b\\",NULL,"NULL",""}|{{1,2},{3,4}}|{"1970-01-01 00:00:00+00"}"#
    );
    assert_eq!(site.sql("SELECT DISTINCT * FROM t"), expected);
}

#[test]
fn mariadb_keeps_unsigned_numbers_binary_data_and_an_id_of_zero() {
    let site = Site::new(Kind::MariaDb);
    site.sql(
        "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, u BIGINT UNSIGNED, b BLOB, flag BIT(1), e ENUM('a', 'b'))",
    );
    let messages = [r#"{"id":0,"u":18446744073709551615,"b":"/4A=","flag":true,"e":"b"}"#, r#"{"id":1,"e":"c"}"#];
    site.writer(UPSERT).write_rejecting(&messages, &[(1, "1265")]);
    assert_eq!(site.sql("SELECT id, u, HEX(b), flag + 0, e FROM t"), "0|18446744073709551615|FF80|1|b");
}

#[test]
fn sqlite_is_not_given_a_decimal_that_it_would_round() {
    let site = Site::new(Kind::Sqlite);
    site.sql("CREATE TABLE t (n NUMERIC, untyped)");
    let messages = [
        r#"{"n":"1.500000000000000000000","untyped":1}"#,
        r#"{"n":"9007199254740993","untyped":"1"}"#,
        r#"{"n":"0.12345678901234567890"}"#,
    ];
    site.writer(&[]).write_rejecting(&messages, &[(2, "TEXT column")]);
    assert_eq!(site.sql("SELECT n, typeof(untyped) FROM t"), "1.5|integer; 9007199254740993|text");
}

#[test]
fn defaults_have_the_clock_of_the_mysql_server_and_timestamps_keep_their_instant() {
    let server = twinfeed_test_databases::MariaDb::start_in_zone("EST5EDT,M3.2.0,M11.1.0");
    let site = Site::of(Kind::MariaDb, Some(server.create_database()));
    site.sql("CREATE TABLE t (id TIMESTAMP(3) PRIMARY KEY DEFAULT '2000-01-01', plain DATETIME, made DATETIME DEFAULT CURRENT_TIMESTAMP)");
    let mut writer = site.writer(UPSERT);
    for zone in ["SYSTEM", "+08:00", "-03:30"] {
        site.sql(&format!("DELETE FROM t; SET GLOBAL time_zone = '{zone}'"));
        // The system's clock shows 01:30 at both instants.
        writer.write(
            &["05", "06"].map(|hour| format!(r#"{{"id":"2024-11-03T{hour}:30:00.5Z","plain":"2024-01-01T00:00Z"}}"#)),
        );
        let found = site.sql("SET time_zone = DEFAULT; SELECT UNIX_TIMESTAMP(id), plain, TIMESTAMPDIFF(HOUR, made, NOW()) FROM t ORDER BY 1");
        assert_eq!(found, "1730611800.500|2024-01-01 00:00:00|0; 1730615400.500|2024-01-01 00:00:00|0", "{zone}");
    }
}
