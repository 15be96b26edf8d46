//! Redaction of a configured URL. Unlike the public form in a status, it marks each part that it leaves out, so that an
//! exported URL is never mistaken for a complete one.

use crate::{
    feed_url::UrlParts,
    secret::{HIDDEN, Secret},
    sensitive::{looks_like_token, sensitive, suspicious},
    spec::request_placeholders,
};

/// Query parameters that select data or its format. The value of any other parameter may be a credential.
const PUBLIC_PARAMETERS: [&str; 39] = [
    "assetversion",
    "category",
    "channel",
    "channels",
    "compress",
    "compression",
    "count",
    "depth",
    "eio",
    "encoding",
    "exchange",
    "feed",
    "format",
    "heartbeat",
    "instrument",
    "instruments",
    "interval",
    "lang",
    "level",
    "limit",
    "market",
    "markets",
    "pair",
    "pairs",
    "product",
    "products",
    "protocol",
    "stream",
    "streams",
    "subscribe",
    "symbol",
    "symbols",
    "timeunit",
    "topic",
    "topics",
    "transport",
    "type",
    "v",
    "version",
];
/// Longest parameter name that is shown. A longer one may be a token.
const NAME_BYTES_MAX: usize = 24;

/// Returns the URL with `[hidden]` for each part that may be secret, and otherwise unchanged.
pub(super) fn redacted_url(url: &str) -> String {
    let UrlParts { scheme, user_info, host, path, query, fragment } = UrlParts::of(url.trim());
    let mut shown = scheme.to_owned();
    if let Some(user_info) = user_info {
        let has_literal = !matches!(Secret::new(user_info).with_references_as("").as_str(), "" | ":");
        shown.extend([if has_literal { HIDDEN } else { user_info }, "@"]);
    }
    shown.extend([host, &shown_path(path)]);
    if let Some(query) = query {
        shown.extend(["?", &query.split('&').map(shown_parameter).collect::<Vec<_>>().join("&")]);
    }
    if let Some(fragment) = fragment {
        shown.extend(["#", if fragment.is_empty() { "" } else { HIDDEN }]);
    }
    if shown == url.trim() { url.to_owned() } else { shown }
}

/// Returns whether a part of the URL looks like a secret. [`redacted_url`] also hides the parts that it cannot judge.
pub(super) fn looks_secret(url: &str) -> bool {
    let UrlParts { user_info, path, query, fragment, .. } = UrlParts::of(url.trim());
    let mut parameters = [query, fragment].into_iter().flatten().flat_map(|text| text.split('&'));
    user_info.is_some() || shown_path(path) != path || parameters.any(holds_secret)
}

/// Also finds a token in a list, such as the listen key in `streams=btcusdt@trade/KEY`.
fn holds_secret(parameter: &str) -> bool {
    suspicious(parameter) || parameter.split(['=', '/', ',', '@', ':', '|']).any(looks_like_token)
}

/// Returns whether a text has only placeholders of a request, with punctuation, or the zeros that change a time's unit.
pub(super) fn is_placeholders(text: &str) -> bool {
    let rest = request_placeholders().into_iter().fold(text.to_owned(), |text, name| text.replace(name, ""));
    rest.len() < text.len() && rest.chars().all(|letter| "0.,:-_/".contains(letter))
}

fn shown_parameter(parameter: &str) -> String {
    let is_indirect = |text: &str| Secret::new(text).is_reference() || is_placeholders(text);
    if parameter.is_empty() || is_indirect(parameter) {
        return parameter.to_owned();
    }
    let is_name = |name: &str| {
        name.len() <= NAME_BYTES_MAX && name.chars().all(|c| c.is_ascii_alphabetic() || matches!(c, '_' | '-' | '.'))
    };
    let Some((name, value)) = parameter.split_once('=').filter(|(name, _)| is_name(name)) else {
        return HIDDEN.to_owned();
    };
    // A further `=` is another parameter after a `;`, or the padding of Base64.
    let is_public = PUBLIC_PARAMETERS.contains(&name.to_ascii_lowercase().as_str())
        && !value.contains('=')
        && !holds_secret(parameter);
    if is_public || is_indirect(value) {
        parameter.to_owned()
    } else if value.trim_matches('=').is_empty() {
        // What looks like a name is then the secret, in Base64.
        HIDDEN.to_owned()
    } else {
        format!("{name}={HIDDEN}")
    }
}

/// Returns a URL's path with token-like segments, such as listen keys, hidden. References stay.
pub(crate) fn shown_path(path: &str) -> String {
    let shown = |(text, is_reference): (&str, bool)| if is_reference { text.to_owned() } else { shown_segments(text) };
    Secret::new(path).segments().map(shown).collect()
}

fn shown_segments(path: &str) -> String {
    const BEFORE_A_SECRET: [&str; 4] = ["key", "password", "secret", "token"];
    let mut before = "";
    let mut shown = Vec::new();
    for segment in path.split('/') {
        let follows = BEFORE_A_SECRET.iter().any(|word| before.to_ascii_lowercase().ends_with(word));
        before = segment;
        shown.push(match segment.split_once('=') {
            _ if is_placeholders(segment) => segment.to_owned(),
            _ if looks_like_token(segment) || (follows && !segment.is_empty()) => HIDDEN.to_owned(),
            Some((name, value)) if sensitive(name) && !value.is_empty() => format!("{name}={HIDDEN}"),
            _ => segment.to_owned(),
        });
    }
    shown.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_hidden_part_of_a_url_is_marked() {
        for (url, expected) in [
            ("wss://u:CANARY@h:1/p", "wss://[hidden]@h:1/p"),
            ("wss://${file:/s/user}:CANARY@h/p", "wss://[hidden]@h/p"),
            ("wss://h/p?channel=trades&token=CANARY", "wss://h/p?channel=trades&token=[hidden]"),
            ("wss://h?k=CANARY&x=${env:A}CANARY", "wss://h?k=[hidden]&x=[hidden]"),
            ("wss://h/?CANARY", "wss://h/?[hidden]"),
            ("wss://h/?CANARY==", "wss://h/?[hidden]"),
            ("wss://h/?CANARY1=x", "wss://h/?[hidden]"),
            ("https://h/?k={page}CANARY", "https://h/?k=[hidden]"),
            ("wss://h/?k={CANARY}", "wss://h/?k=[hidden]"),
            ("wss://h/?channel=a;k=CANARY", "wss://h/?channel=[hidden]"),
            ("wss://h/?channel=private-CANARY", "wss://h/?channel=[hidden]"),
            ("wss://h/?streams=btcusdt@trade/CANARYma19a5s61cv6a81va65", "wss://h/?streams=[hidden]"),
            (" wss://h/p#CANARY?a=b ", "wss://h/p#[hidden]"),
        ] {
            assert_eq!(redacted_url(url), expected);
        }
    }

    #[test]
    fn a_url_without_a_secret_is_shown_as_configured() {
        for url in [
            " WSS://Exämple.org:443 ",
            "wss://h/ws?channel=trades&&EIO=4#",
            "wss://h/stream?streams=btcusdt@trade/ethusdt@trade",
            "wss://${env:USER}:${file:/s/login:password}@h/?token=${oauth2:token}&${env:MORE}",
            "https://h/trades?symbol={channel}&fromId={from}&limit=1000",
            "https://h/token/{symbol}?instId={symbol_upper}&from={from_ms}&ns={to_ms}000000&pageToken={page}",
        ] {
            assert_eq!(redacted_url(url), url);
        }
    }
}
