//! Builds a connector's upgrade request headers, with references resolved. `dial` calls it for each attempt. A request
//! has one Authorization header, by precedence: the token or user and password, the configured headers, the URL.

use base64::{Engine, prelude::BASE64_STANDARD};
use http::{HeaderName, HeaderValue};

use super::{error::Error, redactor::Redactor, secrets::SecretSources};
use crate::model::{
    feed_url::Endpoint,
    secret::{Secret, SecretPart},
    sensitive::looks_like_token,
    spec::{FeedSpec, LoginSpec},
};

const AUTHORIZATION: &str = "Authorization";

/// Header names, spelt as configured, and their values.
pub(super) type Headers = Vec<(String, HeaderValue)>;

/// The configured headers that are still sent after a redirect to another server.
const CROSS_ORIGIN_HEADERS: [&str; 2] = ["origin", "user-agent"];

/// Builds the headers for `endpoint`. `is_home` is false for a server other than the configured one: it gets no
/// credentials.
pub(super) async fn headers(
    spec: &FeedSpec,
    endpoint: &Endpoint,
    is_home: bool,
    secrets: &SecretSources,
    sent: &mut Redactor,
) -> Result<Headers, Error> {
    let mut headers = Headers::with_capacity(spec.headers.len() + 2);
    let may_see =
        |name: &str| is_home || CROSS_ORIGIN_HEADERS.iter().any(|harmless| harmless.eq_ignore_ascii_case(name));
    for (name, value) in spec.headers.iter().filter(|(name, _)| may_see(name)) {
        let unusable = |what: &str| Error::Unusable(format!("header {name}: {what}"));
        HeaderName::from_bytes(name.as_bytes()).map_err(|_| unusable("bad name"))?;
        let value = secrets.resolve(value, sent).await?;
        if !name.eq_ignore_ascii_case("user-agent") {
            sent.note(&value);
        }
        headers.push((name.clone(), HeaderValue::from_bytes(value.as_bytes()).map_err(|_| unusable("bad value"))?));
    }
    if let Some(names) = spec.login.subprotocols.as_ref().filter(|names| is_home || !may_hold_token(names)) {
        let names = secrets.resolve(names, sent).await?;
        sent.note_tokens(&names);
        headers.push(("Sec-WebSocket-Protocol".into(), value(&names, "twinfeed.websocket.subprotocols")?));
    }
    if !is_home {
        return Ok(headers);
    }
    let is_given = headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(AUTHORIZATION));
    let authorization = match login(&spec.login, secrets, sent).await? {
        None if !is_given => endpoint.user_info.as_ref().map(|user_info| basic(user_info, sent)).transpose()?,
        login => login,
    };
    if let Some(authorization) = authorization {
        headers.retain(|(name, _)| !name.eq_ignore_ascii_case(AUTHORIZATION));
        headers.push((AUTHORIZATION.into(), authorization));
    }
    Ok(headers)
}

fn may_hold_token(subprotocols: &Secret) -> bool {
    let is_text = |part: &SecretPart<'_>| matches!(part, SecretPart::Literal(_));
    !subprotocols.parts().iter().all(is_text)
        || subprotocols.expose().split(',').any(|name| looks_like_token(name.trim()))
}

async fn login(login: &LoginSpec, secrets: &SecretSources, sent: &mut Redactor) -> Result<Option<HeaderValue>, Error> {
    if let Some(token) = &login.token {
        let token = format!("Bearer {}", secrets.resolve(token, sent).await?);
        sent.note(&token);
        return value(&token, "websocket.auth.token").map(Some);
    }
    let Some((user, password)) = &login.basic else { return Ok(None) };
    let (user, password) = (secrets.resolve(user, sent).await?, secrets.resolve(password, sent).await?);
    if user.contains(':') {
        return Err(Error::Unusable(
            "twinfeed.websocket.auth.user contains a colon once its references are resolved".into(),
        ));
    }
    basic(format!("{user}:{password}").as_bytes(), sent).map(Some)
}

/// Basic authentication (RFC 7617) with `user:password`.
pub(super) fn basic(user_info: &[u8], sent: &mut Redactor) -> Result<HeaderValue, Error> {
    let text = String::from_utf8_lossy(user_info);
    let (user, password) = text.split_once(':').unwrap_or((&text, ""));
    sent.note(user);
    sent.note(password);
    let basic = format!("Basic {}", BASE64_STANDARD.encode(user_info));
    sent.note(&basic);
    value(&basic, "the user info of the URL")
}

fn value(text: &str, what: &str) -> Result<HeaderValue, Error> {
    let bad = |_| Error::Unusable(format!("{what} contains characters that are not allowed in a header"));
    HeaderValue::from_bytes(text.as_bytes()).map_err(bad)
}
