//! The keys of a market's definition. Those that begin with `twinfeed.market.` are for `wsctl` alone and reach no node.

use std::path::PathBuf;

use http::Uri;
use twinfeed_recipes::symbols::{FIELD, Filter, LIST, MATCH, Selection};

use crate::definitions::Config;

/// The symbols of a connector, and one of the ways to list those of a market.
pub(crate) const SYMBOLS: &str = "twinfeed.symbols";
/// The key in which a connector names its market. The status page and `twinfeed export` group connectors by it.
pub(crate) const MARKET: &str = "wsctl.market";

/// The market of a definition that is only a part of it, such as its books.
pub(crate) const MARKET_NAME: &str = "twinfeed.market.name";
const PREFIX: &str = "twinfeed.market.";
pub(super) const PER_CONNECTION: &str = "twinfeed.market.symbols.per.connection";
const FILE: &str = "twinfeed.market.symbols.file";
const URL: &str = "twinfeed.market.symbols.url";
const ALL: [&str; 7] = [MARKET_NAME, PER_CONNECTION, FILE, URL, LIST, FIELD, MATCH];

/// How a market finds and divides its symbols.
pub(super) struct Settings {
    pub(super) market: String,
    /// At least 1.
    pub(super) per_connection: usize,
    pub(super) source: Source,
    pub(super) selection: Selection,
}

/// Where the symbols are listed.
pub(super) enum Source {
    Inline(String),
    /// A path that is absolute, or relative to the definition's file.
    File(PathBuf),
    Url(Uri),
}

/// Returns whether the configuration defines a market.
pub(crate) fn is_market(config: &Config) -> bool {
    config.keys().any(|key| key.starts_with(PREFIX))
}

/// Removes the source of the symbols from `config` if `overrides` names another. Another URL keeps the format of the list.
pub(crate) fn forget_replaced_source(config: &mut Config, overrides: &Config) {
    let is_set = |key| overrides.get(key).is_some_and(|value| !value.is_empty());
    let replaced: &[&str] = match (is_set(SYMBOLS) || is_set(FILE), is_set(URL)) {
        (true, _) => &[SYMBOLS, FILE, URL, LIST, FIELD, MATCH],
        (false, true) => &[SYMBOLS, FILE],
        (false, false) => &[],
    };
    config.retain(|key, _| !replaced.contains(&key.as_str()));
}

impl Settings {
    /// Removes the market's keys from `config` and reads them. An empty value counts as not set.
    pub(super) fn take(name: &str, config: &mut Config) -> Result<Self, String> {
        if let Some(key) = config.keys().find(|key| key.starts_with(PREFIX) && !ALL.contains(&key.as_str())) {
            let nearest = ALL.into_iter().min_by_key(|known| strsim::osa_distance(key, known));
            return Err(format!("{key} is unknown; did you mean {}?", nearest.unwrap_or(PER_CONNECTION)));
        }
        let mut take = |key| config.remove(key).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty());
        let market = take(MARKET_NAME).unwrap_or_else(|| name.to_owned());
        if name != market && !name.starts_with(&format!("{market}-")) {
            return Err(format!("{MARKET_NAME} is {market}, so the name must begin with {market}-"));
        }
        let per_connection = take(PER_CONNECTION).and_then(|text| text.parse().ok()).filter(|number| *number > 0);
        let per_connection = per_connection.ok_or(format!("{PER_CONNECTION} must be set to a number of at least 1"))?;
        let source = match (take(SYMBOLS), take(FILE), take(URL)) {
            (Some(text), None, None) => Source::Inline(text),
            (None, Some(path), None) => Source::File(path.into()),
            (None, None, Some(url)) => Source::Url(parse_url(&url)?),
            _ => return Err(format!("it needs exactly one of {SYMBOLS}, {FILE} and {URL}")),
        };
        let filter = take(MATCH).map(|text| Filter::parse(&text)).transpose();
        let selection = Selection {
            list: pointer(LIST, take(LIST))?,
            field: pointer(FIELD, take(FIELD))?,
            filter: filter.map_err(|why| format!("{MATCH} is invalid: {why}"))?,
        };
        if matches!(source, Source::Inline(_)) && selection.needs_json() {
            return Err(format!("{LIST}, {FIELD} and {MATCH} apply only to a file or a URL"));
        }
        Ok(Self { market, per_connection, source, selection })
    }
}

fn pointer(key: &str, value: Option<String>) -> Result<Option<String>, String> {
    match value {
        Some(text) if !text.starts_with('/') => Err(format!("{key} must be a JSON pointer, such as /{text}")),
        value => Ok(value),
    }
}

/// The errors do not repeat the URL, because it may contain a secret.
fn parse_url(text: &str) -> Result<Uri, String> {
    let is_http = |url: &Uri| matches!(url.scheme_str(), Some("http" | "https")) && url.host().is_some();
    let has_login = |url: &Uri| url.authority().is_some_and(|authority| authority.as_str().contains('@'));
    let url = text.parse::<Uri>().ok().filter(is_http);
    if text.contains("${") || url.as_ref().is_some_and(has_login) {
        return Err(format!("{URL} cannot contain a login or a reference; download the list and set {FILE}"));
    }
    url.ok_or(format!("{URL} must be an http:// or https:// URL"))
}
