//! Adapts our listener to `axum`, and makes the peer of each request available.

use std::{io, net::SocketAddr};

use axum::{extract::connect_info::Connected, serve::IncomingStream};
use twinfeed_wire::{ConnectionPeer, Listener, WireConnection};

pub(super) struct AxumListener(pub(super) Listener);

/// The peer that sent a request.
#[derive(Debug, Clone)]
pub(super) struct RequestPeer(pub(super) ConnectionPeer);

impl Connected<IncomingStream<'_, AxumListener>> for RequestPeer {
    fn connect_info(stream: IncomingStream<'_, AxumListener>) -> Self {
        Self(stream.io().peer().clone())
    }
}

impl axum::serve::Listener for AxumListener {
    type Io = WireConnection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (WireConnection, SocketAddr) {
        let connection = self.0.accept().await;
        let address = connection.peer().address;
        (connection, address)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}
