//! Recognises the values that Debezium writes for PostgreSQL's `infinity` and `-infinity`. They depend on its
//! `time.precision.mode`, on the column's precision, and on whether the row is in a snapshot. Pure.

use twinfeed_transform::data::{Schema, Value};

const MILLIS_PER_DAY: i64 = 86_400_000;
/// The numbers of PostgreSQL's JDBC driver, which Debezium takes for microseconds. In each pair, `infinity` comes first.
const DRIVER: [i64; 2] = [9_223_372_036_825_200_000, -9_223_372_036_832_400_000];
const MILLIS: [[i64; 2]; 2] = [DRIVER, [DRIVER[0] / 1_000, DRIVER[1] / 1_000]];
/// In Debezium 3.4 the multiplication overflows, to two instants within 30 s of 1970.
const NANOS: [[i64; 2]; 2] = [[i64::MAX, i64::MIN], [DRIVER[0].wrapping_mul(1_000), DRIVER[1].wrapping_mul(1_000)]];
/// Those of a snapshot are the driver's, cut to 32 bits.
const DAYS: [[i64; 2]; 2] = [[-2_147_472_692, -2_147_472_691], [-622_191_234, -625_821_272]];
const DATES: [[&str; 2]; 3] = [
    ["-5877611-06-21", "-5877611-06-22"],
    ["+292278994-", "+292269055-"],
    ["+294247-01-10T04:00:25.2", "-290308-12-21T19:59:27.6"],
];

/// Returns PostgreSQL's notation of the value, if that is infinite.
pub(super) fn of(value: &Value, schema: &Schema) -> Option<&'static str> {
    let among = |pairs: &[[i64; 2]], count: i64| pairs.as_flattened().iter().position(|it| *it == count);
    // The driver's instants fall on another day in another zone.
    let day = |days: i64| among(&DAYS, days).or_else(|| DAYS[1].iter().position(|it| it.abs_diff(days) == 1));
    let position = match (schema.name.as_deref()?, value) {
        ("io.debezium.time.Date", _) => day(value.as_integer()?),
        ("io.debezium.time.Timestamp", _) => among(&MILLIS, value.as_integer()?),
        ("io.debezium.time.MicroTimestamp", _) => among(&[DRIVER], value.as_integer()?),
        ("io.debezium.time.NanoTimestamp", _) => among(&NANOS, value.as_integer()?),
        ("io.debezium.time.IsoDate" | "io.debezium.time.IsoTimestamp", Value::String(text)) => {
            DATES.as_flattened().iter().position(|date| text.starts_with(date))
        }
        (_, Value::Date(millis)) => among(&MILLIS, *millis).or_else(|| day(millis.div_euclid(MILLIS_PER_DAY))),
        _ => None,
    };
    position.map(|at| ["infinity", "-infinity"][at % 2])
}
