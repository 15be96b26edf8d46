//! Calls to one of AWS's credential services, through `net`. They have their own address policy:
//! only the node's operator chooses these URLs, so `[feeds]` neither restricts them nor is widened by them.

use std::fmt;

use http::Method;
use twinfeed_model::{
    feed_url::Endpoint,
    network::{LINK_LOCAL, LOOPBACK, METADATA, NO_HOST, PRIVATE, TUNNELS},
    secret::Secret,
};
use twinfeed_net::{
    Client, HttpError, Policy, Redactor, Request, SecretAccess, SecretReader, SecretSources, TlsConfigs,
};

use super::{error::Error, response};

/// An `http` or `https` URL. It is shown without its path, which may identify a container's credentials.
#[derive(Clone, PartialEq, Eq)]
pub struct ServiceUrl(Endpoint);

impl ServiceUrl {
    /// Parses a URL. Returns `None` if it is invalid, has another scheme, or has user info.
    pub fn parse(url: &str) -> Option<Self> {
        let endpoint = Endpoint::parse_http(url)?;
        endpoint.user_info.is_none().then_some(Self(endpoint))
    }

    /// Returns the host if the URL does not use TLS.
    pub fn plain_host(&self) -> Option<&str> {
        (!self.0.secure).then_some(&self.0.host)
    }
}

impl fmt::Display for ServiceUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.0.secure { "https" } else { "http" }, self.0.authority)
    }
}

impl fmt::Debug for ServiceUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A credential service.
pub(super) struct Service<'a> {
    pub(super) name: &'static str,
    pub(super) url: &'a ServiceUrl,
    /// A file of CAs to trust in addition to the public ones.
    pub(super) ca_file: Option<&'a str>,
}

/// One request.
#[derive(Default)]
pub(super) struct Call<'a> {
    pub(super) method: Method,
    /// Appended to the path of the service's URL.
    pub(super) path: &'a str,
    pub(super) header: Option<(&'static str, &'a str)>,
    pub(super) body: String,
    /// The secret in the header or the body, which an error must not repeat.
    pub(super) secret: Secret,
}

impl Service<'_> {
    /// Returns the body of a successful response. Redirects are not followed.
    pub(super) async fn call(&self, call: Call<'_>) -> Result<String, Error> {
        let endpoint = &self.url.0;
        let service = self.to_string();
        let target = match call.path {
            "" => endpoint.path_and_query.clone(),
            path => format!("{}{path}", endpoint.path_and_query.trim_end_matches('/')),
        };
        let endpoint = Endpoint { path_and_query: target, ..endpoint.clone() };
        let headers = call.header.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let request = Request { method: call.method, headers, body: call.body.into(), ..Request::get(&endpoint) };
        let policy = policy();
        let sources = SecretSources::default();
        let tls = TlsConfigs::default();
        let secrets = SecretReader { sources: &sources, access: &SecretAccess::default() };
        let client = Client { ca_file: self.ca_file, ..Client::new(&policy, secrets, &tls) };
        let (status, body) = match client.send(&request, &mut Redactor::default()).await {
            Ok(response) => (response.status, String::from_utf8_lossy(&response.body).into_owned()),
            Err(HttpError::InvalidRequest) => {
                let why = "was not asked, because a token or name has characters that HTTP does not allow".to_owned();
                return Err(Error::NoResponse { service, why });
            }
            Err(why) => return Err(Error::NoResponse { service, why: format!("cannot be read: {why}") }),
        };
        if status.is_success() && !response::is_failure(&body) {
            return Ok(body);
        }
        Err(Error::Refused { service, status: status.as_u16(), detail: response::detail(&body, &call.secret) })
    }

    pub(super) fn malformed(&self, field: &'static str) -> Error {
        Error::Malformed { service: self.to_string(), field }
    }
}

impl fmt::Display for Service<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.name, self.url)
    }
}

/// Returns a policy that allows every address.
fn policy() -> Policy {
    Policy { allow: [METADATA, LINK_LOCAL, LOOPBACK, PRIVATE, NO_HOST, TUNNELS].concat(), ..Policy::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_addresses_of_credential_services_are_open_to_this_module_and_closed_to_feeds() {
        for address in ["169.254.169.254", "169.254.170.2", "169.254.170.23", "fd00:ec2::254", "fd00:ec2::23"] {
            let address = address.parse().expect("an address");
            assert_eq!(policy().refuses(address), None, "{address}");
            assert!(Policy::default().refuses(address).is_some(), "{address}");
        }
    }

    #[test]
    fn a_url_is_http_or_https_and_is_shown_without_its_path() {
        let shown = |url| ServiceUrl::parse(url).map(|url| format!("{url:?} {}", url.0.port));
        assert_eq!(shown("https://sts.example/id?x").as_deref(), Some("https://sts.example 443"));
        assert_eq!(shown("http://[::1]:81").as_deref(), Some("http://[::1]:81 81"));
        for wrong in ["", "sts.example", "ws://sts.example", "httpx://sts.example", "http://", "http://a:b@sts.example"]
        {
            assert_eq!(shown(wrong), None, "{wrong}");
        }
    }
}
