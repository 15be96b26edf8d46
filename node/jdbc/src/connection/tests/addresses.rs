//! Which addresses are dialled, and which of several servers is used.

use std::net::TcpListener;

use tokio::net::TcpSocket;

use super::fixture::{POSTGRES, Target, ask, assert_blocked, assert_unavailable, context};

#[tokio::test]
async fn only_the_addresses_that_the_node_returns_are_dialled() {
    let decoy = TcpListener::bind("127.0.0.1:0").unwrap();
    decoy.set_nonblocking(true).unwrap();
    for mut target in Target::both() {
        let url = target.url(&decoy.local_addr().unwrap().to_string(), "");
        // The sleep outlasts the probe interval, so that the second connection is covered too.
        let sleep = target.pick("SELECT pg_sleep(6)", "SELECT SLEEP(6)");
        ask(&mut target.connect_to(&url).await.unwrap(), sleep).await.unwrap();
        target.context = context(&[]);
        assert_blocked(target.connect_to(&url).await, "the policy refuses 127.0.0.1");
        target.context = context(&[("127.0.0.1", &[])]);
        assert_unavailable(target.connect_to(&url).await, "no address");
    }
    assert!(decoy.accept().is_err());
}

#[tokio::test]
async fn hosts_and_their_addresses_are_tried_in_order() {
    // It holds a port without listening, so a connection is refused.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let closed = socket.local_addr().unwrap().port();
    for mut target in Target::both() {
        target.context = context(&[("down.invalid", &[closed]), ("up.invalid", &[closed, target.server.port()])]);
        target.connect_to(&target.url("refused.invalid,down.invalid,up.invalid", "")).await.unwrap();
        let url = target.url("refused.invalid,down.invalid", "");
        assert_unavailable(target.connect_to(&url).await, "refuses refused.invalid; cannot connect to");
    }
}

#[tokio::test]
async fn the_target_server_type_is_honoured() {
    let target = Target::postgres(&POSTGRES);
    let read_only = "options=-c+default_transaction_read_only=on";
    assert_unavailable(target.connect("targetServerType=secondary").await, "targetServerType");
    assert_unavailable(target.connect(&format!("targetServerType=primary&{read_only}")).await, "targetServerType");
    target.connect("targetServerType=primary").await.unwrap();
    target.connect("targetServerType=preferSecondary").await.unwrap();
    target.connect(&format!("targetServerType=secondary&{read_only}")).await.unwrap();
}
