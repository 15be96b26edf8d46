//! A feed whose name has two addresses on loopback, of which the first swallows SYNs.

use std::{
    io::ErrorKind,
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use anyhow::{Result, bail};
use tokio::net::TcpSocket;
use twinfeed_chaos::{
    harness::build_shim,
    testing::{ScriptedServer, TestCluster},
};

use crate::completeness::{
    exchange::{Exchange, FeedOptions, Path, now_ms},
    oracle::Outcome,
    stream::{SINGLE, Stream},
};

const SHIM: &str = include_str!("two_addresses.c");
/// A client that tries the addresses in turn spends minutes on the first, which is longer than any wait of the test.
const CONNECT_TIMEOUT: (&str, &str) = ("websocket.connection.timeout.ms", "600000");
const QUEUED_MAX: usize = 64;

pub(crate) fn first_address_swallows_syns() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let library = build_shim(directory.path(), SHIM)?;
    let cluster = TestCluster::start_with(1, &[("LD_PRELOAD", library.to_str().unwrap())]);
    let server = ScriptedServer::start(Exchange::new(FeedOptions::trades(1)));
    let port = server.address.port();

    // The kernel drops the SYNs for a listener whose queue is full.
    let first_address = SocketAddr::from(([127, 0, 0, 2], port));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let _listener = runtime.block_on(async {
        let socket = TcpSocket::new_v4()?;
        socket.bind(first_address)?;
        socket.listen(1)
    })?;
    let _queued = fill_queue(first_address)?;

    let url = format!("ws://two-addresses.test:{port}/primary");
    let created_ms = now_ms();
    let stream = Stream::create_on(&cluster, server, &[SINGLE, CONNECT_TIMEOUT, ("websocket.url", &url)])?;
    let opened_ms = stream.wait("a connection to the second address", || {
        stream.exchange().current(Path::Primary).map(|connection| connection.opened_ms)
    })?;
    eprintln!("connected to the second address {} ms after the creation", opened_ms - created_ms);
    stream.wait_subscribed()?;
    stream.finish(Outcome::Exact).map(drop)
}

/// Connects to a listener that accepts nothing, until an attempt gets no answer.
fn fill_queue(address: SocketAddr) -> Result<Vec<TcpStream>> {
    let mut queued = Vec::new();
    while queued.len() < QUEUED_MAX {
        match TcpStream::connect_timeout(&address, Duration::from_secs(2)) {
            Ok(connection) => queued.push(connection),
            Err(error) if error.kind() == ErrorKind::TimedOut => return Ok(queued),
            Err(error) => return Err(error.into()),
        }
    }
    bail!("the fault is not proven: {address} still answers")
}
