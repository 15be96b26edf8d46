//! Fields whose schema names one of Debezium's logical types.

use crate::jdbc_sink::site::*;

fn named(kind: &str, name: &str) -> String {
    format!(r#""{kind}","name":"io.debezium.{name}""#)
}

#[test]
fn each_logical_type_is_written_in_its_own_unit() {
    let decimal = named("struct", "data.VariableScaleDecimal")
        + r#","fields":[{"field":"scale","type":"int32"},{"field":"value","type":"bytes"}]"#;
    let at = "2024-03-10 02:30:00.123456";
    // The type and value of a field, its column in PostgreSQL and MariaDB, and its content.
    let table = [
        (named("int32", "time.Date"), "-200000", ["date"; 2], "1422-06-03"),
        (named("int32", "time.Time"), "45296000", ["time", "time"], "12:34:56"),
        (named("int64", "time.MicroTime"), "45296000001", ["time", "time(6)"], "12:34:56.000001"),
        (named("int64", "time.MicroTime"), "86400000000", ["time"; 2], "24:00:00"),
        (named("int64", "time.NanoTime"), "45296000001000", ["time", "time(6)"], "12:34:56.000001"),
        (named("int64", "time.MicroDuration"), "-90000000000", ["interval", "time"], "-25:00:00"),
        (named("int64", "time.Timestamp"), "1710037800123", ["timestamp", "datetime(3)"], &at[..23]),
        (named("int64", "time.MicroTimestamp"), "1710037800123456", ["timestamp", "datetime(6)"], at),
        (named("int64", "time.NanoTimestamp"), "1710037800123456000", ["timestamp", "datetime(6)"], at),
        (named("string", "time.IsoTimestamp"), r#""2024-03-10T02:30:00.123456Z""#, ["timestamp", "datetime(6)"], at),
        (named("string", "time.IsoDate"), r#""2024-03-10Z""#, ["date"; 2], "2024-03-10"),
        (named("string", "time.IsoTime"), r#""12:34:56Z""#, ["time"; 2], "12:34:56"),
        (
            named("string", "time.ZonedTimestamp"),
            r#""2024-03-10T12:00:00Z""#,
            ["timestamp", "datetime"],
            "2024-03-10 08:00:00",
        ),
        (named("int32", "time.Year"), "1970", ["int", "year"], "1970"),
        (named("int64", "time.MicroTime"), "7", ["bigint"; 2], "7"),
        (decimal, r#"{"scale":2,"value":"+y4="}"#, ["numeric", "decimal(9,2)"], "-12.34"),
    ];
    let names: Vec<_> = (0..table.len()).map(|at| format!("c{at}")).collect();
    let fields: Vec<_> = names.iter().zip(&table).map(|(name, it)| (name.as_str(), it.0.as_str(), it.1)).collect();
    for site in servers() {
        let columns: Vec<_> =
            names.iter().zip(&table).map(|(name, it)| format!("{name} {}", it.2[site.pick(0, 1, 0)])).collect();
        site.sql(&format!("CREATE TABLE t ({})", columns.join(", ")));
        // A time without a zone stays as it is, whatever the zone of the database.
        site.writer(&[("db.timezone", "America/New_York")]).write(&[envelope(&fields)]);
        assert_eq!(site.rows(), table.each_ref().map(|it| it.3).join("|"));
    }
}

#[test]
fn bits_and_points_are_written_in_the_notation_of_their_column() {
    let point = named("struct", "data.geometry.Point")
        + r#","fields":[{"field":"x","type":"double"},{"field":"y","type":"double"},{"field":"wkb","type":"bytes"},
            {"field":"srid","type":"int32","optional":true}]"#;
    let value = r#"{"x":1.0,"y":2.0,"wkb":"AQEAAAAAAAAAAADwPwAAAAAAAABA","srid":null}"#;
    for site in servers() {
        site.sql("CREATE TABLE t (b bit(10), p point)");
        site.writer(&[]).write(&[envelope(&[("b", &named("bytes", "data.Bits"), r#""BQI=""#), ("p", &point, value)])]);
        let found = site.sql(site.pick("SELECT b, p FROM t", "SELECT BIN(b), ST_AsText(p) FROM t", ""));
        assert_eq!(found, site.pick("1000000101|(1,2)", "1000000101|POINT(1 2)", ""));
    }
}

#[test]
fn the_unit_of_an_unknown_logical_type_is_not_guessed() {
    for site in sites() {
        site.sql("CREATE TABLE t (at TIMESTAMP NULL)");
        let message = [envelope(&[("at", &named("int64", "time.CentiTimestamp"), "1710037800000000")])];
        assert_error(site.writer(&[]).put(&message), "Blocked", "io.debezium.time.CentiTimestamp");
        site.writer(&[("timestamp.fields.list", "at")]).write(&message);
        assert_eq!(site.rows(), "2024-03-10 02:30:00");
    }
}

#[test]
fn an_infinite_time_stays_infinite_in_every_unit_or_is_refused() {
    for site in servers() {
        site.sql(site.pick(
            "CREATE TABLE t (high TIMESTAMP, low DATE)",
            "CREATE TABLE t (high DATETIME, low DATE)",
            "",
        ));
        let messages = [
            (named("int64", "time.NanoTimestamp"), "9223372036854775807", "-9223372036854775808"),
            (named("int64", "time.MicroTimestamp"), "9223372036825200000", "-9223372036832400000"),
            (named("int64", "time.Timestamp"), "9223372036825200", "-9223372036832400"),
            (named("int32", "time.Date"), "-2147472692", "-2147472691"),
            (TIMESTAMP.to_owned(), "9223372036825200", "-9223372036832400"),
        ];
        let messages = messages.map(|(kind, high, low)| envelope(&[("high", &kind, high), ("low", &kind, low)]));
        let refused = [0, 1, 2, 3, 4].map(|index| (index, "is infinite"));
        site.writer(&[]).write_rejecting(&messages, site.pick(&[], &refused, &[]));
        assert_eq!(site.sql("SELECT DISTINCT * FROM t"), site.pick("infinity|-infinity", "", ""));
    }
}

#[test]
#[ignore = "needs PostGIS, which `./dev test full` installs"]
fn postgis_gets_a_geometry_with_its_reference_system() {
    let kind = named("struct", "data.geometry.Geometry")
        + r#","fields":[{"field":"wkb","type":"bytes"},{"field":"srid","type":"int32"}]"#;
    let array = format!(r#""array","items":{{"type":{kind}}}"#);
    let site = Site::new(Kind::Postgres);
    site.sql("CREATE EXTENSION postgis; CREATE TABLE t (a geometry(LineString, 4326), b geography, c geometry[], d geometry)");
    let line = "SRID=4326;LINESTRING(1 2,3 4)";
    for (function, order) in
        [("ST_AsEWKB", "NDR"), ("ST_AsEWKB", "XDR"), ("ST_AsBinary", "NDR"), ("ST_AsBinary", "XDR")]
    {
        let binary =
            site.sql(&format!("DELETE FROM t; SELECT encode({function}('{line}'::geometry, '{order}'), 'base64')"));
        let value = format!(r#"{{"wkb":"{binary}","srid":4326}}"#);
        let (both, text) = (format!("[{value},{value}]"), format!("{line:?}"));
        site.writer(&[]).write(&[envelope(&[
            ("a", &kind, &value),
            ("b", &kind, &value),
            ("c", &array, &both),
            ("d", STRING, &text),
        ])]);
        assert_eq!(
            site.sql("SELECT ST_AsEWKT(a), ST_AsEWKT(b), ST_AsEWKT(c[2]), ST_AsEWKT(d) FROM t"),
            [line; 4].join("|")
        );
    }
}
