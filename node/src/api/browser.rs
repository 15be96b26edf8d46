//! Protection against cross-site requests. A third-party page can reach whatever its visitor can, loopback included, with
//! the browser's saved password. Browsers mark such requests with headers that no other client sends.

use std::net::{IpAddr, SocketAddr};

use axum::http::{HeaderMap, StatusCode, header};
use twinfeed_cluster::access::{AuthMethod, Denial};
use twinfeed_wire::ConnectionPeer;

use super::guard::{AdmittedCall, CallOutcome, Guard};

const SITE: &str = "sec-fetch-site";

/// Authorises an HTTP request as the admin API method `does`, and denies it if it is cross-site.
///
/// # Errors
/// The status and the message of the denial.
pub(super) async fn admit(
    guard: &Guard,
    does: &str,
    headers: &HeaderMap,
    peer: &ConnectionPeer,
) -> Result<AdmittedCall, (StatusCode, String)> {
    let visit =
        guard.enter(does, headers, Some(peer)).await.map_err(|denial| (denial_status(&denial), denial.to_string()))?;
    let is_unauthenticated =
        visit.caller.as_ref().is_some_and(|caller| caller.principal.known_by == AuthMethod::Nothing);
    if is_cross_site(headers, is_unauthenticated) {
        let why = "cross-site request denied: it comes from a web page that this node did not serve";
        visit.end(CallOutcome::Denied(why));
        return Err((StatusCode::FORBIDDEN, why.to_owned()));
    }
    Ok(visit)
}

/// Returns the HTTP status of a denial.
pub(super) fn denial_status(denial: &Denial) -> StatusCode {
    match denial {
        Denial::Unknown { .. } => StatusCode::UNAUTHORIZED,
        Denial::TooOften { .. } => StatusCode::TOO_MANY_REQUESTS,
        Denial::Role { .. } | Denial::NotForAll { .. } | Denial::Connector { .. } | Denial::Unlisted => {
            StatusCode::FORBIDDEN
        }
    }
}

/// With authentication off (`is_unauthenticated`), a matching host name is not trusted either, because of DNS rebinding.
fn is_cross_site(headers: &HeaderMap, is_unauthenticated: bool) -> bool {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let host = text(header::HOST.as_str()).unwrap_or_default();
    let origin = text(header::ORIGIN.as_str());
    let site = text(SITE);
    let is_from_elsewhere = site.is_some_and(|site| !matches!(site, "same-origin" | "none"))
        || origin.is_some_and(|origin| origin.split_once("://").is_none_or(|(_, from)| from != host));
    let is_page = origin.is_some() || site.is_some();
    is_from_elsewhere || (is_page && is_unauthenticated && !is_address(host))
}

/// Whether a `Host` header is an IP address or `localhost`.
fn is_address(host: &str) -> bool {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    host.parse::<SocketAddr>().is_ok() || bare.parse::<IpAddr>().is_ok() || name.eq_ignore_ascii_case("localhost")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cross_site_requests_are_distinguished_from_tools_and_typed_urls() {
        for (headers, is_unauthenticated, expected) in [
            (&[("host", "n1.internal:8083")][..], true, false),
            (&[("host", "localhost:8083"), ("sec-fetch-site", "none")], true, false),
            (&[("host", "127.0.0.1:8083"), ("origin", "http://127.0.0.1:8083")], true, false),
            (
                &[("host", "[::1]:8083"), ("origin", "http://[::1]:8083"), ("sec-fetch-site", "same-origin")],
                true,
                false,
            ),
            (&[("host", "127.0.0.1:8083"), ("origin", "https://evil.example")], true, true),
            (&[("host", "127.0.0.1:8083"), ("origin", "null")], false, true),
            (&[("host", "n1.internal:8083"), ("sec-fetch-site", "cross-site")], false, true),
            // DNS rebinding: the page's own host name now resolves to this node.
            (&[("host", "evil.example:8083"), ("origin", "http://evil.example:8083")], true, true),
            (&[("host", "evil.example:8083"), ("sec-fetch-site", "same-origin")], true, true),
            (&[("host", "n1.internal:8083"), ("origin", "http://n1.internal:8083")], false, false),
        ] {
            let mut map = HeaderMap::new();
            for (name, value) in headers {
                map.insert(*name, value.parse().expect("a value"));
            }
            assert_eq!(is_cross_site(&map, is_unauthenticated), expected, "{headers:?} {is_unauthenticated}");
        }
    }
}
