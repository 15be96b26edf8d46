//! Adapts our listener to `axum`, and makes the peer of each request available.

use std::{io, net::SocketAddr};

use axum::{extract::connect_info::Connected, serve::IncomingStream};
use twinfeed_wire::{Connection, Listener, Peer};

pub(super) struct Accepting(pub(super) Listener);

/// The peer that sent a request.
#[derive(Debug, Clone)]
pub(super) struct From(pub(super) Peer);

impl Connected<IncomingStream<'_, Accepting>> for From {
    fn connect_info(stream: IncomingStream<'_, Accepting>) -> Self {
        Self(stream.io().peer().clone())
    }
}

impl axum::serve::Listener for Accepting {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        let connection = self.0.accept().await;
        let address = connection.peer().address;
        (connection, address)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}
