//! The HTTP/1.1 upgrade of RFC 6455: builds the request and validates the response. `dial` calls it with an open stream.
//! It replaces tungstenite's handshake, which treats header lists as single values and discards the body of a refusal.

use std::time::SystemTime;

use bytes::Bytes;
use http::HeaderValue;
use tokio::io::AsyncRead;
use tokio_tungstenite::tungstenite::handshake::{client::generate_key, derive_accept_key};
use twinfeed_model::{feed_url::Endpoint, frame::EndKind};
use twinfeed_net::{
    Error, Redactor, USER_AGENT, UpgradeRefusal,
    error::printable,
    response::{PartialResponse, ResponseHead, body, elements, excerpt},
};

use super::deflate;

/// A serialised request, and the values that its response is checked against.
pub(super) struct UpgradeRequest {
    pub(super) head: Vec<u8>,
    accept: String,
    /// The requested subprotocols.
    protocols: Vec<String>,
    offers_deflate: bool,
}

impl UpgradeRequest {
    /// Builds the upgrade request for `endpoint`. A header in `headers` replaces the default of the same name.
    pub(super) fn new(endpoint: &Endpoint, headers: &[(String, HeaderValue)]) -> Self {
        let key = generate_key();
        let own = [
            ("Host", endpoint.authority.as_str()),
            ("Connection", "Upgrade"),
            ("Upgrade", "websocket"),
            ("Sec-WebSocket-Version", "13"),
            ("Sec-WebSocket-Key", key.as_str()),
            ("User-Agent", USER_AGENT),
        ];
        let mut head = format!("GET {} HTTP/1.1\r\n", endpoint.path_and_query).into_bytes();
        let mut line = |name: &str, value: &[u8]| {
            for part in [name.as_bytes(), b": ", value, b"\r\n"] {
                head.extend_from_slice(part);
            }
        };
        for (name, value) in own {
            if !headers.iter().any(|(given, _)| given.eq_ignore_ascii_case(name)) {
                line(name, value.as_bytes());
            }
        }
        // Keep the configured spelling of names: some servers are case-sensitive.
        headers.iter().for_each(|(name, value)| line(name, value.as_bytes()));
        head.extend_from_slice(b"\r\n");
        let asked = headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case("sec-websocket-protocol"));
        let protocols = asked.flat_map(|(_, value)| elements(&String::from_utf8_lossy(value.as_bytes()))).collect();
        let offers_deflate = headers.iter().any(|(name, _)| name == deflate::HEADER);
        Self { head, accept: derive_accept_key(key.as_bytes()), protocols, offers_deflate }
    }

    /// Checks that `answer` upgrades the connection to what was requested.
    fn check(&self, answer: &ResponseHead) -> Result<(), String> {
        let missing = |what: &str| Err(format!("the server answered 101 without {what}"));
        // A protocol may carry a version after a slash.
        let is_websocket =
            |token: &String| token.split('/').next().is_some_and(|name| name.eq_ignore_ascii_case("websocket"));
        if !answer.elements("upgrade").iter().any(is_websocket) {
            return missing("`Upgrade: websocket`");
        }
        if !answer.elements("connection").iter().any(|token| token.eq_ignore_ascii_case("upgrade")) {
            return missing("`Connection: Upgrade`");
        }
        let mut accepts = answer.values("sec-websocket-accept").peekable();
        if accepts.peek().is_none() {
            return missing("`Sec-WebSocket-Accept`");
        }
        if accepts.any(|accept| accept != self.accept) {
            return Err(
                "the server's Sec-WebSocket-Accept does not match the request; check for a cache or proxy that does not \
                 support websockets"
                    .into(),
            );
        }
        deflate::check_selection(&answer.elements(deflate::HEADER_LOWER_CASE), self.offers_deflate)
            .map_err(|error| error.to_string())?;
        match answer.elements("sec-websocket-protocol").as_slice() {
            [] => Ok(()),
            [chosen] if self.protocols.contains(chosen) => Ok(()),
            chosen => Err(format!(
                "the server chose the subprotocol {}, which was not requested; request it with \
                 twinfeed.websocket.subprotocols",
                printable(&chosen.join(", "), 60)
            )),
        }
    }
}

/// Validates the response, and returns the bytes that follow it and whether the server may compress messages. Fails
/// with the server's refusal, or with the defect found.
pub(super) async fn accepted<S>(
    stream: &mut S,
    request: &UpgradeRequest,
    answered: PartialResponse,
    sent: &Redactor,
) -> Result<(Bytes, bool), Error>
where
    S: AsyncRead + Unpin,
{
    let PartialResponse { answer, rest } = answered;
    if answer.status != 101 {
        let retry_after = answer.retry_after(SystemTime::now());
        let body = excerpt(&body(stream, &answer, rest).await, sent);
        return Err(Error::NotUpgraded(UpgradeRefusal { status: answer.status, retry_after, body }));
    }
    request.check(&answer).map_err(|why| Error::ended(EndKind::Handshake, sent.redact(&why)))?;
    Ok((rest.freeze(), !answer.elements(deflate::HEADER_LOWER_CASE).is_empty()))
}

#[cfg(test)]
#[path = "upgrade_test.rs"]
mod tests;
