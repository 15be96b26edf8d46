//! Opens a tunnel to the feed through an HTTP proxy with CONNECT. `dial` connects to the proxy first and then uses the
//! tunnel. The proxy is responsible for what it can reach: only literal addresses, in any spelling, are checked here.

use tokio::net::TcpStream;

use super::{
    error::Error,
    headers::basic,
    policy::{Policy, literal_address},
    redactor::Redactor,
    upgrade::{self, UpgradeRequest},
};
use crate::model::{feed_url::Endpoint, frame::EndKind};

/// Turns `tcp`, a connection to `proxy`, into a tunnel to the feed at `to`.
pub(super) async fn tunnel(
    tcp: &mut TcpStream,
    proxy: &Endpoint,
    to: &Endpoint,
    policy: &Policy,
    sent: &mut Redactor,
) -> Result<(), Error> {
    if let Some(why) = literal_address(&to.host).and_then(|address| policy.refuses(address)) {
        return Err(Error::Refused { host: to.host.clone(), why });
    }
    let authorization = proxy.user_info.as_ref().map(|user_info| basic(user_info, sent)).transpose()?;
    let failed = |why: String| Error::ended(EndKind::Connect, format!("the proxy {}: {why}", proxy.authority));
    let request = UpgradeRequest::tunnel(to, authorization.as_ref());
    let answered = upgrade::exchange(tcp, &request).await.map_err(|error| failed(error.reason()))?;
    match answered.status() {
        // The client sends first in the tunnel, so extra bytes cannot be from the feed.
        200..300 if answered.has_rest() => Err(failed("it sent unexpected data after the response to CONNECT".into())),
        200..300 => Ok(()),
        407 => Err(failed("it answered 407 (check the credentials in twinfeed.websocket.proxy.url)".into())),
        status => Err(failed(format!("it answered {status} to CONNECT"))),
    }
}
