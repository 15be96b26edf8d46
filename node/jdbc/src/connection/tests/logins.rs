//! Passwords, and the state of a new session.

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use super::fixture::{MARIADB, POSTGRES, Target, ask, assert_blocked, context, read};
use crate::connection::{Access, Connection};

#[tokio::test]
async fn a_password_may_contain_any_character_in_a_key_or_in_the_url() {
    let password = "p&w =%+@?é€";
    for target in Target::both() {
        target.database.sql(&target.pick(
            format!("CREATE USER special PASSWORD '{password}'"),
            format!("CREATE USER special IDENTIFIED BY '{password}'; GRANT SELECT ON *.* TO special"),
        ));
        let url = target.database.jdbc_url();
        let keys =
            [("connection.url", url.as_str()), ("connection.user", "special"), ("connection.password", password)];
        let by_keys = read(&keys).unwrap().connect(&target.context, Access::Read).await;
        let by_url = target.connect("user=special&password=p%26w+=%25%2B@?%C3%A9€").await;
        for connection in [by_keys, by_url] {
            assert!(ask(&mut connection.unwrap(), "SELECT current_user").await.unwrap().starts_with("special"));
        }
    }
}

#[tokio::test]
async fn a_mariadb_url_is_not_decoded() {
    let target = Target::mariadb(&MARIADB);
    target.database.sql("CREATE USER literal IDENTIFIED BY 'a+%41%'; GRANT SELECT ON *.* TO literal");
    target.connect_to(&format!("{}?user=literal&password=a+%41%", target.database.jdbc_url())).await.unwrap();
}

#[tokio::test]
async fn a_refused_login_blocks_the_task_and_does_not_show_the_password() {
    for target in Target::both() {
        for parameters in ["password=hunter2", "password=", "user=unknown&password=hunter2"] {
            let result = target.connect(parameters).await.map(drop);
            assert!(!format!("{result:?}").contains("hunter2"));
            assert_blocked(result, "check connection.user, connection.password");
        }
        let url = target.database.jdbc_url().replace(target.database.name(), "missing");
        assert_blocked(target.connect_to(&url).await, "missing");
    }
}

#[tokio::test]
async fn a_postgres_transaction_has_the_settings_of_the_url_and_fixed_formats() {
    let target = Target::postgres(&POSTGRES);
    target.database.sql(&format!("ALTER DATABASE {} SET DateStyle = 'German'", target.database.name()));
    let parameters = "currentSchema=a,b&ApplicationName=my+app&options=-c%20work_mem=7MB+-c+client_encoding=LATIN1";
    let mut connection = target.connect(parameters).await.unwrap();
    assert_eq!(
        ask(&mut connection, "SELECT DATE '2024-03-10'").await.unwrap(),
        "10.03.2024",
        "the session is unchanged"
    );
    let Connection::Postgres(postgres) = &connection else { panic!("the URL is PostgreSQL's") };
    postgres.client.batch_execute(&format!("BEGIN; {}", postgres.local_settings)).await.unwrap();
    for (sql, expected) in [
        ("SHOW search_path", "a,b"),
        ("SHOW application_name", "my app"),
        ("SHOW work_mem", "7MB"),
        ("SELECT chr(233)", "é"),
        ("SELECT DATE '2024-03-10'", "2024-03-10"),
    ] {
        assert_eq!(ask(&mut connection, sql).await.unwrap(), expected);
    }
    assert_blocked(target.connect("options=-c+work_mem=much").await, "work_mem");
    assert_blocked(target.connect("currentSchema=a+b").await, "search_path");
}

#[tokio::test]
async fn a_mysql_session_uses_utc_and_counts_the_rows_that_it_finds() {
    let target = Target::mariadb(&MARIADB);
    target.database.sql("CREATE TABLE t (a INT); INSERT INTO t VALUES (1)");
    let mut connection = target.connect("").await.unwrap();
    for (sql, expected) in [
        ("SELECT @@time_zone", "+00:00"),
        ("SELECT CHAR_LENGTH('😀')", "1"),
        ("UPDATE t SET a = 1", ""),
        ("SELECT ROW_COUNT()", "1"),
    ] {
        assert_eq!(ask(&mut connection, sql).await.unwrap(), expected);
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "2\n").unwrap();
    let load = format!("LOAD DATA LOCAL INFILE '{}' INTO TABLE t", file.path().display());
    ask(&mut connection, &load).await.unwrap_err();
    assert_eq!(target.database.sql("SELECT a FROM t"), "1");
}

/// Acts as a MySQL server that asks a client to use an authentication plugin.
async fn demand_plugin(listener: &TcpListener, plugin: &str) {
    let packet = |number: u8, body: &[u8]| [&[body.len() as u8, 0, 0, number], body].concat();
    let (mut stream, _) = listener.accept().await.unwrap();
    let greeting: [&[u8]; 4] = [
        b"\x0a8.0.0\0\x01\0\0\0abcdefgh\0",
        b"\x01\x82\x2d\x02\0\x08\0\x15",
        &[0; 10],
        b"ijklmnopqrst\0mysql_native_password\0",
    ];
    stream.write_all(&packet(0, &greeting.concat())).await.unwrap();
    stream.read_u8().await.unwrap();
    stream.write_all(&packet(2, &[b"\xfe", plugin.as_bytes(), b"\0", &[7; 32]].concat())).await.unwrap();
    let mut received = Vec::new();
    let _ = stream.read_to_end(&mut received).await;
    assert!(!String::from_utf8_lossy(&received).contains("hunter2"));
}

#[tokio::test]
async fn an_unsupported_authentication_plugin_blocks_the_task() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let context = context(&[("127.0.0.1", &[address.port()])]);
    let settings = read(&[("connection.url", &format!("jdbc:mariadb://{address}?user=u&password=hunter2"))]).unwrap();
    for plugin in ["client_ed25519", "mysql_clear_password"] {
        let (result, ()) = tokio::join!(settings.connect(&context, Access::Read), demand_plugin(&listener, plugin));
        assert_blocked(result, "the user is unknown, or its authentication plugin is not supported");
    }
}
