//! What is decided without a database.

use serde_json::{Value, json};

use crate::jdbc_source::site::{assert_contains, parse};

const BASE: &str = "connection.url=jdbc:postgresql://127.0.0.1/db\nmode=incrementing\n";

#[test]
fn a_configuration_that_cannot_work_is_refused_with_the_reason() {
    let cases = [
        ("mode=", "mode: Missing required"),
        ("mode=timestamp", "needs timestamp.column.name"),
        ("query=SELECT 1", "a query needs topic.prefix"),
        ("query=SELECT 1\ntopic.prefix=q\ntable.whitelist=a", "table.whitelist cannot be combined with query"),
        ("table.whitelist=a\ntable.blacklist=b", "cannot be combined"),
        ("table.whitelist=a\ntable.include.list=b", "cannot be combined"),
        ("table.include.list=(", "table.include.list: Invalid value"),
        ("incrementing.column.mapping=.*", "A column name is missing"),
        ("query.suffix=DESC", "only LIMIT n"),
        ("topic.prefix=a b", "topic.prefix: Invalid value"),
        ("transaction.isolation.mode=SQL_SERVER_SNAPSHOT", "Only SQL Server"),
        ("query=CALL p()\ntopic.prefix=q", "must be a SELECT"),
        ("query=/* report */ {call p()}\ntopic.prefix=q", "must be a SELECT"),
        ("query=SELECT 1; SELECT 2\ntopic.prefix=q", "one statement"),
        (
            "mode=bulk\ntopic.prefix=q\nquery=WITH m AS (DELETE FROM a RETURNING *) SELECT * FROM m",
            "must not change data",
        ),
        (
            "topic.prefix=q\nquery=with a as (select 1), b as materialized (/**/update a set v=1) table a",
            "must not change data",
        ),
        (
            "topic.prefix=q\nquery=WITH a AS (SELECT 1) INSERT INTO b SELECT * FROM a RETURNING *",
            "must not change data",
        ),
        ("batch.max.rows=0", "batch.max.rows: Invalid value"),
    ];
    for (keys, error) in cases {
        assert_contains(parse(&format!("{BASE}{keys}")).err().unwrap_or_default(), error);
    }
}

#[test]
fn what_the_drivers_accept_is_accepted() {
    let mysql = "connection.url=jdbc:mysql://127.0.0.1/db?";
    for keys in [
        "timestamp.delay.interval.ms=-3600000".to_owned(),
        "connection.readOnly=true".to_owned(),
        "topic.prefix=q\nquery=WITH a AS (SELECT (replace(v, 'AS (DELETE', '')) FROM b FOR UPDATE) SELECT max(v) merge FROM a".to_owned(),
        format!("{mysql}enabledTLSProtocols=TLSv1.2,TLSv1.3&useTimezone=true&connectionTimeZone=SERVER"),
    ] {
        assert_eq!(parse(&format!("{BASE}{keys}")).err(), None);
    }
    assert_contains(parse(&format!("{BASE}{mysql}tlsVersions=TLSv1.1")).err().unwrap_or_default(), "TLSv1.2");
}

#[test]
fn there_is_a_task_per_listed_table_and_one_for_a_query() {
    let count = |keys: &str, max| parse(&format!("{BASE}{keys}")).unwrap().task_count(max);
    assert_eq!([count("table.whitelist=a,b,a", 8), count("table.whitelist=a,b,c", 2)], [2, 2]);
    assert_eq!([count("", 8), count("query=SELECT 1\ntopic.prefix=q", 8)], [8, 1]);
}

#[test]
fn an_offset_from_which_no_task_could_start_is_refused() {
    let source = parse(&format!("{BASE}table.whitelist=orders")).unwrap();
    let check =
        |partition: &Value, offset: Value| source.check_offset(partition.as_object().unwrap(), offset.as_object());
    let orders = json!({"protocol": "1", "table": "public.orders"});
    let id = || json!({"incrementing": 3});
    assert_eq!(check(&orders, id()), Ok(()));
    assert_eq!(check(&json!({"table": "orders"}), id()), Ok(()));
    assert_eq!(check(&json!({"any": "thing"}), Value::Null), Ok(()));
    for table in ["orders", "public.other", ""] {
        assert!(check(&json!({"protocol": "1", "table": table}), id()).is_err(), "{table}");
    }
    assert!(check(&json!({"query": "query"}), id()).is_err());
    let nanos = json!({"incrementing": 3, "timestamp": 1, "timestamp_nanos": -1});
    for offset in [json!({}), json!({"incrementing": "3"}), json!({"incrementing": 3, "id": 1}), nanos] {
        assert!(check(&orders, offset.clone()).is_err(), "{offset}");
    }
}
