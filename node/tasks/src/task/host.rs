//! Applies the node's policies on addresses and secret files to tasks.

use std::{net::SocketAddr, time::Duration};

use async_trait::async_trait;
use twinfeed_connectors::{Host, TaskError};
use twinfeed_net::DialOptions;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct NodeHost {
    pub(super) dial: DialOptions,
}

#[async_trait]
impl Host for NodeHost {
    async fn resolve(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, TaskError> {
        let refused = |why: String| TaskError::Blocked(format!("this node may not connect to {host}:{port}: {why}"));
        self.dial.policy.refuses_port(port).map_or(Ok(()), |why| Err(refused(why)))?;
        let found = tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((host, port))).await;
        let found = found.unwrap_or_else(|elapsed| Err(elapsed.into()));
        let found = found.map_err(|error| TaskError::Unavailable(format!("cannot resolve {host}: {error}")))?;
        let (allowed, others): (Vec<_>, Vec<_>) = found.partition(|it| self.dial.policy.refuses(it.ip()).is_none());
        match others.first().and_then(|address| self.dial.policy.refuses(address.ip())) {
            Some(why) if allowed.is_empty() => Err(refused(why)),
            _ => Ok(allowed),
        }
    }

    async fn read_secret_file(&self, path: &str) -> Result<Vec<u8>, TaskError> {
        self.dial
            .secret_reader()
            .read_file(path)
            .await
            .map(String::into_bytes)
            .map_err(|error| TaskError::Blocked(error.to_string()))
    }
}
