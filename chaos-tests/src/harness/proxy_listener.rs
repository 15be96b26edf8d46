//! The listener of a proxy: accepts connections on its own thread and connects to the target service. `proxy` and
//! `kafka_proxy` do the forwarding.

use std::{future::Future, net::SocketAddr};

use anyhow::Result;
use tokio::{
    net::{TcpListener, TcpStream},
    runtime::Runtime,
    task::JoinSet,
};

/// A listener and its connections. Dropping it closes all of them.
#[derive(Debug)]
pub(super) struct ProxyListener {
    address: SocketAddr,
    /// Dropped without waiting: its tasks own nothing but sockets.
    runtime: Option<Runtime>,
}

impl ProxyListener {
    /// Listens on `listen` (port 0 picks a free one) and serves each connection in its own task.
    pub(super) fn open<F, S>(listen: SocketAddr, serve: F) -> Result<Self>
    where
        F: Fn(TcpStream) -> S + Send + 'static,
        S: Future<Output = ()> + Send + 'static,
    {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let listener = runtime.block_on(TcpListener::bind(listen))?;
        let address = listener.local_addr()?;
        runtime.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                #[expect(
                    clippy::disallowed_methods,
                    reason = "the suite has no supervisor: tasks end with the runtime"
                )]
                connections.spawn(serve(client));
            }
        });
        Ok(Self { address, runtime: Some(runtime) })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for ProxyListener {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Connects to the service. If that fails, the client gets a reset, as from a closed port.
pub(super) async fn dial(client: &TcpStream, target: SocketAddr) -> Option<TcpStream> {
    let Ok(server) = TcpStream::connect(target).await else {
        reset(client);
        return None;
    };
    // A socket that is already closed fails on its first read.
    let _ = (client.set_nodelay(true), server.set_nodelay(true));
    Some(server)
}

/// Sets zero linger, so that the kernel sends a reset when the connection is closed.
pub(super) fn reset(connection: &TcpStream) {
    // A socket that is already closed needs no reset.
    let _ = connection.set_zero_linger();
}
