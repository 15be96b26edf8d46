//! The field and the value that each type of column yields.

use twinfeed_transform::data::Schema;

use crate::jdbc_source::site::{ALL, Engine, SERVERS, Site, assert_contains, each};

fn name(schema: &Schema) -> String {
    match (schema.as_logical(), &schema.values) {
        (Some(logical), _) => format!("{logical:?}{}", schema.scale.map(|it| format!("({it})")).unwrap_or_default()),
        (None, Some(element)) => format!("{}[]", name(element)),
        (None, None) => schema.kind.to_string(),
    }
}

/// Each line has a column's type, a literal, and the field with its JSON or a part of the reason why the row is unreadable.
fn check(site: &Site, keys: &str, lines: &str) {
    let cases: Vec<Vec<&str>> = lines.trim().lines().map(|line| line.split('|').map(str::trim).collect()).collect();
    let create = |(at, case): (usize, &Vec<&str>)| {
        let of = case[0];
        let value = case[1];
        format!("DROP TABLE IF EXISTS t{at}; CREATE TABLE t{at} (c {of}); INSERT INTO t{at} VALUES ({value}), (NULL);")
    };
    let script: String = cases.iter().enumerate().map(create).collect();
    site.sql(&format!("{}{script}", site.pick("", "SET sql_mode = '';", "")));
    let tables: Vec<_> = (0..cases.len()).map(|at| format!("t{at}")).collect();
    let mut run =
        site.run(&format!("mode=bulk\npoll.interval.ms=1000000\ntable.whitelist={}\n{keys}", tables.join(",")));
    run.until(|run| run.count() >= 2 * cases.len() || !run.seen.remark.is_empty());
    assert_eq!(run.seen.remark, "");
    let mut wrong = Vec::new();
    for (case, table) in cases.iter().zip(&tables) {
        let bad = run.seen.unreadable.iter().find(|bad| bad.reason.contains(&format!("{table}:")));
        let data = &run.seen.records.iter().find(|record| *record.topic == **table).unwrap().value;
        let schema = data.schema.as_deref().unwrap();
        schema.check(&data.value, table).unwrap();
        let json = data.value.to_json(Some(schema)).unwrap();
        let found = format!("{} {}", name(&schema.fields().unwrap()[0].schema), &json[5..json.len() - 1]);
        if bad.map_or(found != case[2], |bad| !bad.reason.contains(case[2])) {
            wrong.push(format!("{case:?}: {found} {bad:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn postgres_types_arrive_as_listed_and_arrays_are_delivered() {
    let site = Site::new(Engine::Postgres);
    site.sql(
        "CREATE TYPE mood AS ENUM ('ok'); CREATE DOMAIN price AS numeric(6, 2); CREATE TYPE pair AS (a int, b int)",
    );
    let lines = r#"
        smallint | -3 | INT16 -3
        int | 3 | INT32 3
        bigint | 5000000000 | INT64 5000000000
        real | 1.1 | FLOAT32 1.1
        float8 | 0.1 | FLOAT64 0.1
        money | 12.34 | FLOAT64 12.34
        bool | true | BOOLEAN true
        bit | '1' | BOOLEAN true
        bit(8) | '00000101' | STRING "00000101"
        numeric(10, 2) | -12.3 | Decimal(2) -12.30
        numeric(3, -2) | 1200 | Decimal(-2) 1.2E+3
        numeric | 'NaN' | not a finite number
        numeric | 1e-200 | more digits
        price | 1.5 | Decimal(2) 1.50
        char(3) | 'a' | STRING "a  "
        text | 'ü€' | STRING "ü€"
        mood | 'ok' | STRING "ok"
        json | '{"a":  1}' | STRING "{\"a\":  1}"
        jsonb | '[1,2]' | STRING "[1, 2]"
        xml | '<a/>' | STRING "<a/>"
        uuid | 'a0eebc999c0b4ef8bb6d6bb9bd380a11' | STRING "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
        bytea | '\x00ff' | BYTES "AP8="
        date | '2024-03-10' | Date 19792
        date | '0001-01-01' | Date -719164
        date | 'infinity' | is infinite
        time | '00:00:01.2349' | Time 1234
        timetz | '01:00:00+02' | Time 82800000
        timestamp | '1969-12-31 23:59:59.9995' | Timestamp -1
        timestamptz | '1970-01-01 01:00:01+01' | Timestamp 1000
        timestamptz | '-infinity' | is infinite
        interval | '1 day' | STRING "1 day"
        inet | '192.0.2.1' | STRING "192.0.2.1"
        int4range | '[1,3)' | STRING "[1,3)"
        pair | '(,)' | STRING "(,)"
        int[] | '{1,NULL}' | INT32[] [1,null]
        int[] | '{{1},{2}}' | several dimensions
        varchar(3)[] | '{}' | STRING[] []
        mood[] | '{ok}' | STRING[] ["ok"]
        numeric(4, 1)[] | '{1}' | Decimal(1)[] [1.0]
        timestamptz[] | '{1970-01-01}' | Timestamp[] [0]"#;
    check(&site, "", lines);
}

#[test]
fn mariadb_types_arrive_as_listed() {
    let site = Site::new(Engine::MariaDb);
    let lines = r#"
        tinyint | -3 | INT8 -3
        tinyint unsigned | 255 | INT16 255
        smallint unsigned | 65535 | INT32 65535
        mediumint | -3 | INT32 -3
        int unsigned | 4294967295 | INT64 4294967295
        bigint unsigned | 9223372036854775808 | above 2^63
        tinyint(1) | 1 | BOOLEAN true
        tinyint(1) | 2 | tinyInt1isBit=false
        bit(1) | 1 | BOOLEAN true
        bit(8) | 5 | BYTES "BQ=="
        float | 1.2345678 | FLOAT32 1.2345678
        double | 0.1 | FLOAT64 0.1
        decimal(10, 2) | 12.34 | Decimal(2) 12.34
        text charset latin1 | 'ü' | STRING "ü"
        varchar(3) collate utf8mb4_bin | '€' | STRING "€"
        enum('a') | 'a' | STRING "a"
        set('a', 'b') | 'a,b' | STRING "a,b"
        json | '[1]' | STRING "[1]"
        blob | x'00ff' | BYTES "AP8="
        point | point(0, 0) | BYTES "AAAAAAEBAAAAAAAAAAAAAAAAAAAAAAAAAA=="
        date | '2024-03-10' | Date 19792
        date | '0000-00-00' | zero date
        date | '2024-00-10' | not a date that exists
        year | 1971 | Date 365
        time(3) | '00:00:01.234' | Time 1234
        time | '25:00:00' | not a time of day
        datetime(6) | '1970-01-01 00:00:01.234567' | Timestamp 1234
        timestamp NULL | '1970-01-01 00:00:01' | Timestamp 1000"#;
    check(&site, "", lines);
    let url = site.url().replace("mariadb", "mysql");
    let lines = "tinyint(1) | 2 | INT8 2\n bit(1) | 1 | INT8 1\n datetime | '0000-00-00' | Timestamp null";
    check(&site, &format!("connection.url={url}?zeroDateTimeBehavior=CONVERT_TO_NULL"), lines);
}

/// The run on MySQL skips the tests whose names begin like this.
#[test]
fn only_mariadb_has_a_type_for_addresses() {
    check(&Site::new(Engine::MariaDb), "", r#"inet6 | '::1' | STRING "::1""#);
}

#[test]
fn sqlite_types_arrive_as_listed() {
    let lines = r#"
        integer | 5000000000 | INT64 5000000000
        integer | 'text' | does not have the column's type
        integer | 1.5 | does not have the column's type
        real | 0.1 | FLOAT64 0.1
        boolean | 1 | BOOLEAN true
        text | 'ü' | STRING "ü"
        text | x'ff' | not valid UTF-8
        blob | x'00ff' | BYTES "AP8="
        decimal(10, 2) | 12.3 | Decimal(2) 12.30
        decimal(10, 2) | 12.345 | more digits
        | 7 | INT64 7
        date | '2024-03-10' | Date 19792
        date | 86400000 | Date 1
        time | '00:00:01' | Time 1000
        timestamp | 1234 | Timestamp 1234
        datetime | '1970-01-01 00:00:01.5' | Timestamp 1500
        datetime | '1970-01-01T01:00:01+01:00' | Timestamp 1000
        datetime | 2440587.75 | Timestamp 21600000
        datetime | 'soon' | does not have the column's type"#;
    check(&Site::new(Engine::Sqlite), "", lines);
}

#[test]
fn numeric_mapping_never_cuts_a_fraction() {
    let site = Site::new(Engine::Postgres);
    let integers = "numeric(2) | 99 | INT8 99\n numeric(4) | 1 | INT16 1\n numeric(9) | 1 | INT32 1
        numeric(18) | 1 | INT64 1\n numeric(19) | 1 | Decimal(0) 1\n numeric(2, -2) | 9900 | INT16 9900";
    let unbounded = format!("numeric | 12.75 | Decimal(127) 12.75{}", "0".repeat(125));
    let cases = [
        ("precision_only", format!("numeric(4, 2) | 12.34 | Decimal(2) 12.34\n{unbounded}")),
        (
            "best_fit",
            format!("numeric(4, 2) | 12.34 | FLOAT64 12.34\n numeric(19, 1) | 1 | Decimal(1) 1.0\n{unbounded}"),
        ),
        (
            "best_fit_eager_double",
            "numeric(30, 2) | 12.34 | FLOAT64 12.34\n numeric | 12.75 | FLOAT64 12.75".to_owned(),
        ),
    ];
    for (mapping, lines) in cases {
        check(&site, &format!("numeric.mapping={mapping}"), &format!("{integers}\n{lines}"));
    }
}

#[test]
fn a_finer_granularity_keeps_microseconds_and_the_zone_applies_to_times_but_not_dates() {
    each(ALL, |db| {
        let site = Site::new(db);
        let column = format!("{} | '1970-01-01 12:00:00.123456'", site.pick("timestamp", "datetime(6)", "datetime"));
        let cases = [
            (
                "connect_logical",
                "Timestamp 39600123\n date | '1970-01-02' | Date 1\n time | '00:00:00' | Time 82800000",
            ),
            ("micros_long", "INT64 39600123456"),
            ("nanos_string", "STRING \"39600123456000\""),
            ("micros_iso_datetime_string", "STRING \"1970-01-01T12:00:00.123456\""),
        ];
        for (name, field) in cases {
            check(
                &site,
                &format!("timestamp.granularity={name}\ndb.timezone=Europe/Paris"),
                &format!("{column} | {field}"),
            );
        }
    });
}

#[test]
fn an_unreadable_row_is_located_without_its_content_and_is_not_read_again() {
    each(SERVERS, |db| {
        let site = Site::new(db);
        let of = site.pick("numeric(5)", "time", "");
        let bad = site.pick("NaN", "25:00:00", "");
        site.sql(&format!(
            "CREATE TABLE a (id decimal(12) PRIMARY KEY, c {of}, v text);
             INSERT INTO a VALUES (100000000, '{bad}', 'private'), (100000001, NULL, 'good')"
        ));
        let mut run = site.run("mode=incrementing\nincrementing.column.name=id\nbatch.max.rows=1");
        run.read(1).kill();
        assert_eq!(run.read(2).column("v"), ["good"]);
        let bad = &run.seen.unreadable[0];
        assert_contains(&bad.reason, ".a with id 100000000: the value in column c");
        assert!(!bad.reason.contains("private"));
        assert_contains(String::from_utf8_lossy(&bad.content), r#""v":"private""#);
    });
}
