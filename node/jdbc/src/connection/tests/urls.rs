//! The forms of URLs and their parameters.

use proptest::prelude::*;

use super::fixture::read;
use crate::connection::{
    parameters,
    url::{TlsMode, Url},
};

fn refusal(url: &str) -> String {
    read(&[("connection.url", url)]).expect_err(url)
}

#[test]
fn hosts_ports_and_databases_are_found() {
    for (text, hosts, database) in [
        ("jdbc:postgresql://a/d", vec![("a", 5432)], Some("d")),
        ("jdbc:postgresql://a:1,[::1],[::1]:2/d+%C3%A9?a=b", vec![("a", 1), ("::1", 5432), ("::1", 2)], Some("d é")),
        ("jdbc:postgresql:d", vec![("localhost", 5432)], Some("d")),
        ("jdbc:postgresql:/", vec![("localhost", 5432)], None),
        ("jdbc:mysql://my_db?user=a/b", vec![("my_db", 3306)], None),
        ("jdbc:mariadb://a:7/d", vec![("a", 7)], Some("d")),
    ] {
        let (url, _) = Url::parse(text).unwrap();
        assert_eq!(url.hosts.iter().map(|(host, port)| (host.as_str(), *port)).collect::<Vec<_>>(), hosts, "{text}");
        assert_eq!(url.database.as_deref(), database, "{text}");
    }
}

#[test]
fn invalid_urls_are_explained() {
    for (url, why) in [
        ("postgres://h/d", "must start with"),
        ("jdbc:oracle:thin:@h:1521:d", "must start with"),
        ("jdbc:postgresql://h:0/d", "port"),
        ("jdbc:postgresql://h:65536/d", "port"),
        ("jdbc:postgresql://[h]/d", "a host"),
        ("jdbc:postgresql://%2Frun/d", "a host"),
        ("jdbc:postgresql://h/d%00", "percent escape"),
        ("jdbc:postgresql://h/d?user=%zz", "percent escape"),
        (&format!("jdbc:postgresql://{}h/d", "h,".repeat(16)), "16 hosts"),
        ("jdbc:mysql:loadbalance://a,b/d", "loadbalance"),
        ("jdbc:mariadb:replication://a,b/d", "replication"),
        ("jdbc:sqlite:", "memory"),
        ("jdbc:sqlite::memory:", "memory"),
        ("jdbc:sqlite:file:a?mode=memory", "plain path"),
    ] {
        assert!(refusal(url).contains(why), "{url}: {}", refusal(url));
    }
}

#[test]
fn parameters_that_cannot_be_honoured_are_refused_in_the_url_and_as_keys() {
    for (url, name, value, why) in [
        ("jdbc:postgresql:d", "socketFactory", "a.B", "not supported"),
        ("jdbc:postgresql:d", "sslfactory", "a.B", "PEM"),
        ("jdbc:postgresql:d", "sslmode", "sometimes", "must be"),
        ("jdbc:postgresql:d", "sslmode", "verify-ca", "sslrootcert"),
        ("jdbc:postgresql:d", "sslcert", "/a", "together"),
        ("jdbc:postgresql:d", "channelBinding", "require", "must be"),
        ("jdbc:postgresql:d", "connectTimeout", "-1", "whole number"),
        ("jdbc:postgresql:d", "useSSL", "true", "useSSL is unknown"),
        ("jdbc:mysql://h", "allowLoadLocalInfile", "true", "must be false"),
        ("jdbc:mysql://h", "trustCertificateKeyStoreUrl", "a", "PEM"),
        ("jdbc:mysql://h", "tlsVersions", "TLSv1.1", "TLSv1.2"),
        ("jdbc:mariadb://h", "localSocket", "/a", "not supported"),
        ("jdbc:mariadb://h", "user", "a\0b", "NUL"),
        ("jdbc:sqlite:a", "enable_load_extension", "true", "must be false"),
        ("jdbc:sqlite:a", "journal_mode", "OFF", "must be"),
    ] {
        let as_key = read(&[("connection.url", url), (&format!("connection.{name}"), value)]).expect_err(name);
        for text in [refusal(&format!("{url}?{name}={value}")), as_key] {
            assert!(text.contains(why), "{name}: {text}");
        }
    }
}

#[test]
fn parameters_that_tune_a_java_driver_are_accepted() {
    for url in [
        "jdbc:postgresql:d?reWriteBatchedInserts=true&stringtype=unspecified&prepareThreshold=0&tcpKeepAlive=true",
        "jdbc:mysql://h?useCursorFetch=true&rewriteBatchedStatements=true&characterEncoding=UTF-8",
        "jdbc:mysql://h?allowLoadLocalInfile=false&allowPublicKeyRetrieval=true&",
    ] {
        read(&[("connection.url", url)]).unwrap();
    }
}

#[test]
fn the_tls_mode_follows_each_drivers_parameters() {
    for (text, mode) in [
        ("jdbc:postgresql:d", TlsMode::Prefer),
        ("jdbc:postgresql:d?ssl", TlsMode::VerifyFull),
        ("jdbc:postgresql:d?ssl=true", TlsMode::VerifyFull),
        ("jdbc:postgresql:d?sslmode=require&ssl=true", TlsMode::Require),
        ("jdbc:postgresql:d?sslmode=require&sslrootcert=a", TlsMode::VerifyCa),
        ("jdbc:mysql://h", TlsMode::Prefer),
        ("jdbc:mysql://h?useSSL=false", TlsMode::Disable),
        ("jdbc:mysql://h?useSSL=true&verifyServerCertificate=false", TlsMode::Require),
        ("jdbc:mysql://h?verifyServerCertificate=true&useSSL=true", TlsMode::VerifyCa),
        ("jdbc:mysql://h?sslMode=VERIFY_IDENTITY&useSSL=false", TlsMode::VerifyFull),
        ("jdbc:mariadb://h", TlsMode::Disable),
        ("jdbc:mariadb://h?useSsl=true", TlsMode::VerifyFull),
        ("jdbc:mariadb://h?sslMode=trust", TlsMode::Require),
    ] {
        let (mut url, given) = Url::parse(text).unwrap();
        given.iter().for_each(|(name, value)| parameters::apply(&mut url, name, value).unwrap());
        assert_eq!(url.tls.mode(), mode, "{text}");
    }
}

#[test]
fn a_misplaced_password_is_refused_and_not_repeated() {
    for url in [
        "jdbc:sqlserver://h;password=hunter2",
        "jdbc:mysql://u:hunter2@h/d",
        "jdbc:mysql://u:1?hunter2=x@h/d",
        "jdbc:mysql://h/d&password=hunter2",
        "jdbc:mysql://h/d%3Fpassword%3Dhunter2",
        "jdbc:mysql://h/d?user=u;password=hunter2",
        "jdbc:mysql://h/d?user=u?Password=hunter2",
        "jdbc:mysql://h/d?password=a&hunter2",
        "jdbc:mysql://h/d?pwd=a&hunter2",
        "jdbc:mysql://h/d?password:hunter2",
        "jdbc:mysql://h/d?password=hunter2%",
        "jdbc:postgresql:d?sslpassword=hunter2",
        "jdbc:postgresql:d?sslmode=hunter2",
        "jdbc:sqlite:a.db;password=hunter2",
    ] {
        assert!(!refusal(url).contains("hunter2"), "{}", refusal(url));
    }
    let settings = read(&[("connection.url", "jdbc:mysql://h?password=hunter2"), ("connection.password", "hunter2")]);
    assert!(!format!("{:#?}", settings.unwrap()).contains("hunter2"));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_error_repeats_a_password_that_was_not_escaped(
        start in "jdbc:(postgresql|mysql|mariadb)://h/d\\?password=",
        password in "([&=?%+@;:/é]{0,2}hunter2){1,4}",
    ) {
        let outcome = format!("{:?}", read(&[("connection.url", &(start + &password))]));
        prop_assert!(!outcome.contains("hunter2"), "{outcome}");
    }
}
