//! Values that a database would silently change.

use crate::jdbc_sink::site::*;

#[test]
fn sqlite_is_not_given_a_text_that_it_would_turn_into_another_number() {
    for declared in ["STRING", "UUID", "ANY"] {
        let site = Site::new(Kind::Sqlite);
        site.sql(&format!("CREATE TABLE t (id INT, v {declared})"));
        let texts = ["7", "1.5", "0x10", "inf", "007", "1e2", " 7", "1.50", "12345678901234567890123"];
        let messages = texts.iter().enumerate().map(|(id, text)| format!(r#"{{"id":{id},"v":"{text}"}}"#));
        site.writer(&[]).write_rejecting(&messages.collect::<Vec<_>>(), &[4, 5, 6, 7, 8].map(|at| (at, "TEXT column")));
        assert_eq!(site.rows(), "0|7; 1|1.5; 2|0x10; 3|inf");
    }
}

#[test]
fn spaces_beyond_the_length_of_a_column_are_not_cut() {
    for site in servers() {
        site.sql("CREATE TABLE t (id VARCHAR(3) PRIMARY KEY, v INT)");
        let messages = [r#"{"id":"äbc","v":1}"#, r#"{"id":"äbc ","v":2}"#];
        site.writer(UPSERT).write_rejecting(&messages, &[(1, "longer than")]);
        assert_eq!(site.rows(), "äbc|1");
    }
    let site = Site::new(Kind::Postgres);
    site.sql("CREATE DOMAIN short AS varchar(1); CREATE TABLE t (a short, b varchar(1)[], c short[])");
    let messages = [r#"{"a":"x "}"#, r#"{"b":["x "]}"#, r#"{"c":["x "]}"#];
    site.writer(&[]).write_rejecting(&messages, &[0, 1, 2].map(|at| (at, "longer than")));
}

#[test]
fn mysql_does_not_reinterpret_a_short_year_or_the_number_of_a_label() {
    let site = Site::new(Kind::MariaDb);
    site.sql("CREATE TABLE t (y YEAR, e ENUM('a', '7'))");
    let messages = [r#"{"y":2024,"e":"7"}"#, r#"{"y":24}"#, r#"{"e":"1"}"#];
    site.writer(&[]).write_rejecting(&messages, &[(1, "year"), (2, "label")]);
    assert_eq!(site.rows(), "2024|7");
}

#[test]
fn mysql_numbers_an_inserted_row_whose_id_is_zero() {
    let site = Site::new(Kind::MariaDb);
    site.sql("CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY)");
    site.writer(&[]).write(&[r#"{"id":0}"#; 2]);
    assert_eq!(site.rows(), "1; 2");
}
