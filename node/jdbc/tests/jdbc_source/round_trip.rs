//! Tables that are copied by the source and the sink: each value arrives as it was, or its record is bad.

use std::collections::BTreeSet;

use twinfeed_config::KeyReader;
use twinfeed_connectors::{Advance, Connector, Position, SinkBatch, SinkRecord, TopicPartition};
use twinfeed_transform::{Chain, ChainKind};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::jdbc_source::site::{ALL, Engine, RUNTIME, Site, config, each};

/// Each line has a type and its values. A value after `?` may be refused; all others must arrive.
const POSTGRES: &str = r#"
    smallint | -32768 | 32767
    bigint | -9223372036854775807 | 9223372036854775807
    real | 3.4028235e38 | 1e-45 | 0.1 | ?'NaN' | ?'-Infinity'
    float8 | 1.7976931348623157e308 | 5e-324 | 0.30000000000000004
    numeric(38, 10) | -9999999999999999999999999999.9999999999 | 0.0000000001 | ?'NaN'
    numeric | 1e100 | 1e-127 | ?1e-128
    money | 12.34 | -0.01 | ?92233720368547758.07 | ?90071992547409.93
    bool | true | false
    bit | '1' | '0'
    bit(9) | '000000001' | '111111111'
    varbit(9) | '' | '001'
    char(3) | 'a' | ''
    varchar(3) | 'a  ' | '😀€ä'
    text | '' | E'\\N\t\n' | '007'
    bytea | '' | '\x00ff5c'
    uuid | 'ffffffff-ffff-ffff-ffff-ffffffffffff'
    jsonb | 'null' | '"x"' | '{"a":1.000000000000000000001}'
    date | '0001-01-01' | '9999-12-31' | ?'0044-03-15 BC' | ?'infinity' | ?'1582-10-10' | ?'5874897-12-31'
    time(3) | '00:00' | '23:59:59.999' | '24:00:00'
    timestamp | '0001-01-01' | '9999-12-31 23:59:59.999999' | '1969-12-31 23:59:59.000001' | ?'294276-01-01' | ?'0044-03-15 BC'
    timestamptz | '2024-11-03 01:30:00.000001-04' | ?'-infinity'
    interval | '-178000000 years' | '-1 day +00:00:00.000001'
    inet | '::ffff:1.2.3.4/128' | '10.0.0.1/8'
    int4range | 'empty' | '(,5]'
    int[] | '{}' | '{NULL,1}' | ?'{{1},{2}}'
    text[] | '{"NULL","","a,\"b"}'"#;
const MYSQL: &str = r#"
    tinyint | -128 | 127
    tinyint(1) | 0 | 1 | ?2
    int unsigned | 0 | 4294967295
    bigint unsigned | 9223372036854775807 | ?18446744073709551615
    float | 3.4e38 | 0.1
    double | 1.7976931348623157e308 | 2.2250738585072014e-308
    decimal(65, 30) | -99999999999999999999999999999999999.999999999999999999999999999999 | 0.000000000000000000000000000001
    bit(1) | 0 | 1
    bit(8) | 0 | 53 | 255
    bit(64) | 18446744073709551615 | 256
    year | 1901 | 1970 | 2024 | 2155 | ?0
    date | '1000-01-01' | '9999-12-31' | ?'0000-00-00' | ?'1582-10-10'
    time(3) | '00:00' | '23:59:59.999' | ?'24:00:00' | ?'-838:59:59'
    datetime(6) | '1000-01-01' | '9999-12-31 23:59:59.999999'
    timestamp(6) NULL | '1970-01-01 00:00:01' | '2038-01-19 03:14:07.999999'
    varchar(3) COLLATE utf8mb4_bin | 'a  ' | '😀€ä' | ''
    binary(2) | x'00' | x'ffff'
    blob | '' | x'00ff5c'
    enum('2', '1', '') | '1' | '2' | ''
    set('a', 'b') | '' | 'a,b'
    json | '[1]' | '"x"'
    point | POINT(1.5, -2)
    geometry | ST_GeomFromText('LINESTRING(0 0, 1 1)', 3857)"#;
const SQLITE: &str = r#"
    integer | -9223372036854775807 | 9223372036854775807 | ?'text' | ?1.5
    real | 1.7976931348623157e308 | 0.1 | ?9e999
    numeric | 9223372036854775807 | 0.1 | ?0.30000000000000004
    decimal(10, 2) | 12.3 | ?12.345
    boolean | 0 | 1 | ?2
    text | '' | '007' | '1e2' | ?x'ff'
    string | 'a' | 7 | 1.5
    uuid | 'ffffffff-ffff-ffff-ffff-ffffffffffff'
    blob | x'' | x'00ff'"#;

const TABLES_WITH_RANDOM_COLUMNS: u64 = 12;
const ROWS: u64 = 8;

/// A table `a…` to copy to the table `b…`, which has the same columns.
struct Case {
    types: Vec<&'static str>,
    rows: Vec<Vec<&'static str>>,
}

/// Returns a case for each type with all its values, and cases with random columns and values.
fn cases(lines: &'static str) -> Vec<Case> {
    let lines: Vec<Vec<_>> = lines.trim().lines().map(|line| line.split('|').map(str::trim).collect()).collect();
    let alone = |line: &Vec<_>| Case { types: vec![line[0]], rows: line[1..].iter().map(|it| vec![*it]).collect() };
    let mut cases: Vec<_> = lines.iter().map(alone).collect();
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut draws = 0_u64..;
    let mut below = |limit: usize| xxh3_64_with_seed(&draws.next().unwrap().to_le_bytes(), seed) as usize % limit;
    for _ in 0..TABLES_WITH_RANDOM_COLUMNS {
        let columns: Vec<_> = (0..=below(5)).map(|_| &lines[below(lines.len())]).collect();
        let mut value = |line: &&Vec<&'static str>| line.get(1 + below(line.len())).copied().unwrap_or("NULL");
        let rows = (0..ROWS).map(|_| columns.iter().map(&mut value).collect()).collect();
        cases.push(Case { types: columns.iter().map(|line| line[0]).collect(), rows });
    }
    cases
}

fn create(site: &Site, cases: &[Case]) {
    let mut script = site.pick("", "SET sql_mode = '';", "").to_owned();
    for (at, case) in cases.iter().enumerate() {
        let columns: String = case.types.iter().enumerate().map(|(at, of)| format!(", c{at} {of}")).collect();
        script += &format!("CREATE TABLE a{at} (id int{columns}); CREATE TABLE b{at} (id int{columns});");
        for (id, row) in case.rows.iter().enumerate() {
            script += &format!("INSERT INTO a{at} VALUES ({id}, {});", row.join(", ").replace('?', ""));
        }
    }
    site.sql(&script);
}

/// Copies the tables through JsonConverter, and returns the reasons for the bad records.
fn copy(site: &Site, cases: &[Case]) -> Vec<String> {
    let tables: Vec<_> = (0..cases.len()).map(|at| format!("a{at}")).collect();
    let mut run = site.run(&format!(
        "mode=bulk\npoll.interval.ms=1000000\ntimestamp.granularity=micros_iso_datetime_string\ntable.whitelist={}",
        tables.join(",")
    ));
    run.read(cases.iter().map(|case| case.rows.len()).sum());
    let mut reasons: Vec<_> = run.seen.unreadable.iter().map(|bad| bad.reason.clone()).collect();
    let keys = config(&site.connection_keys());
    let [encoder, decoder] = [ChainKind::Source, ChainKind::Sink].map(|kind| Chain::compile_for(&keys, kind).unwrap());
    let partition = TopicPartition { topic: "all".into(), partition: 0 };
    let mut records = Vec::new();
    for mut record in std::mem::take(&mut run.seen.records) {
        record.topic = record.topic.replace('a', "b").into();
        match encoder.encode(record).and_then(|encoded| decoder.decode(&encoded.unwrap(), 0)) {
            Ok(record) => records.push(SinkRecord { origin: partition.clone(), offset: 0, record: record.unwrap() }),
            Err(failure) => reasons.push(failure.message),
        }
    }
    let Some(Connector::Sink(sink)) = twinfeed_jdbc::SINK_CLASS.parse(&mut KeyReader::new(&keys, &[])) else {
        panic!()
    };
    RUNTIME.block_on(async {
        let mut task = sink.open(&run.context).await.unwrap();
        task.claim(std::slice::from_ref(&partition)).await.unwrap();
        let advances = &[Advance { partition, from: None, to: Position { next: 1, fingerprint: 1 } }];
        let rejected = task.put(SinkBatch { records: &records, advances, is_tolerant: true }).await.unwrap();
        reasons.extend(rejected.into_iter().map(|it| it.reason));
        task.commit().await.unwrap();
    });
    reasons
}

#[test]
fn each_value_of_random_columns_arrives_equal_or_makes_its_record_bad() {
    each(ALL, |db| {
        let site = Site::new(db);
        let cases = cases([POSTGRES, MYSQL, SQLITE][db as usize]);
        create(&site, &cases);
        let reasons = copy(&site, &cases);
        let mut wrong = Vec::new();
        let mut missing = 0;
        for (at, case) in cases.iter().enumerate() {
            let is = if db == Engine::MariaDb { "<=>" } else { "IS NOT DISTINCT FROM" };
            let equal: String = (0..case.types.len()).map(|at| format!(" AND a.c{at} {is} b.c{at}")).collect();
            // An id is 1000 higher if the row differs.
            let query = format!(
                "SELECT CASE WHEN 1 = 1{equal} THEN id ELSE id + 1000 END FROM a{at} a JOIN b{at} b USING (id)"
            );
            let found: BTreeSet<usize> = site.query(&query).lines().map(|id| id.parse().unwrap()).collect();
            for (id, row) in case.rows.iter().enumerate().filter(|(id, _)| !found.contains(id)) {
                if found.contains(&(id + 1000)) {
                    wrong.push(format!("changed: {:?} {row:?}", case.types));
                } else if row.iter().any(|value| value.starts_with('?')) {
                    missing += 1;
                } else {
                    wrong.push(format!("refused: {:?} {row:?}", case.types));
                }
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}\n{:#?}", BTreeSet::from_iter(reasons));
        assert_eq!(missing, reasons.len());
    });
}
