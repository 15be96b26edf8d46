//! The keys that both connectors have.

use jiff::Timestamp;
use twinfeed_config::KeyReader;
use twinfeed_connectors::TaskError;

use super::fixture::{Keys, config, context, read};
use crate::connection::{Access, Calendar, Settings, TableType, ZeroDates};

fn with(url: &str, keys: Keys<'_>) -> Result<Settings, String> {
    read(&[&[("connection.url", url)], keys].concat())
}

#[test]
fn the_defaults_are_those_of_connect() {
    let settings = with("jdbc:postgresql:d", &[("connection.attempts", "9"), ("connection.backoff.ms", "1")]).unwrap();
    assert_eq!((settings.calendar, settings.fold("Ab")), (Calendar::Legacy, "Ab".into()));
    assert_eq!((settings.zone.iana_name(), settings.is_local()), (Some("UTC"), false));
    assert_eq!(settings.table_types, [TableType::Table]);
    assert!(with("jdbc:sqlite:a", &[]).unwrap().is_local());
}

#[test]
fn invalid_values_name_their_key() {
    assert!(read(&[]).unwrap_err().contains("connection.url"));
    for (key, value) in [
        ("connection.attempts", "0"),
        ("connection.pasword", "x"),
        ("connection.username", "x"),
        ("connection.current_schema", "x"),
        ("connection.sslNegotiation", "direct"),
        ("db.timezone", "Europe/Nowhere"),
        ("db.timezone", "+02:60"),
        ("quote.sql.identifiers", "sometimes"),
        ("table.types", "TABLE,ALIAS"),
        ("dialect.name", "OracleDatabaseDialect"),
        ("dialect.name", "MySqlDatabaseDialect"),
        ("date.calendar.system", "JULIAN"),
        ("jdbc.credentials.provider.class", "a.B"),
    ] {
        assert!(with("jdbc:postgresql:d", &[(key, value)]).expect_err(value).contains(key), "{key}");
    }
}

#[test]
fn only_postgres_folds_names_that_are_not_quoted() {
    for key in [("quote.sql.identifiers", "NEVER"), ("sql.quote.identifiers", "false")] {
        assert_eq!(with("jdbc:postgresql:d", &[key]).unwrap().fold("AbÉ"), "abÉ");
        assert_eq!(with("jdbc:mysql://h", &[key]).unwrap().fold("Ab"), "Ab");
    }
}

#[test]
fn the_time_zone_is_that_of_the_key_or_else_of_a_mysql_url() {
    for (parameters, key, minutes) in [
        ("", "America/New_York", -300),
        ("", "GMT+2", 120),
        ("", "-0330", -210),
        ("serverTimezone=Asia/Tokyo", "", 540),
        ("connectionTimeZone=+05:30", "", 330),
        ("connectionTimeZone=LOCAL", "", 0),
        ("serverTimezone=Asia/Tokyo", "UTC", 0),
    ] {
        let zone = with(&format!("jdbc:mysql://h?{parameters}"), &[("db.timezone", key)]).unwrap().offset_zone();
        assert_eq!(zone.to_offset(Timestamp::UNIX_EPOCH).seconds(), minutes * 60, "{parameters} {key}");
    }
}

#[test]
fn mysql_parameters_choose_how_values_are_read() {
    for (url, is_boolean, zero_dates) in [
        ("jdbc:mysql://h?zeroDateTimeBehavior=convertToNull", false, ZeroDates::Null),
        ("jdbc:mariadb://h", true, ZeroDates::Exception),
        ("jdbc:mariadb://h?tinyInt1isBit=false&zeroDateTimeBehavior=ROUND", false, ZeroDates::Round),
    ] {
        let settings = with(url, &[]).unwrap();
        assert_eq!((settings.is_tinyint_boolean(), settings.zero_dates()), (is_boolean, zero_dates), "{url}");
    }
}

#[test]
fn an_authority_that_is_not_used_causes_a_warning() {
    for (url, count) in [("jdbc:mariadb://h?serverSslCert=a", 1), ("jdbc:postgresql:d?sslrootcert=a&ssl=true", 0)] {
        let config = config(&[("connection.url", url)]);
        let mut reader = KeyReader::new(&config, &[]);
        Settings::read(&mut reader).unwrap();
        assert_eq!(reader.warnings.len(), count, "{url}");
    }
}

#[tokio::test]
async fn a_reference_is_valid_but_never_used_unresolved() {
    let config = config(&[("connection.url", "${env:URL}")]);
    let settings = Settings::read(&mut KeyReader::new(&config, &["connection.url"])).unwrap();
    assert!(matches!(settings.connect(&context(&[]), Access::Read).await, Err(TaskError::Failed(_))));
}
