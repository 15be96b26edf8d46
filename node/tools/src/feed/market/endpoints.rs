//! The HTTP endpoints of the test venue: those that a real venue has, and those that control and inspect it.

use serde_json::json;

use super::{
    symbol::Symbol,
    venue::{State, Venue},
};
use crate::feed::request::Request;

/// About a megabyte of messages.
const HISTORY_PAGE_MESSAGES: u64 = 10_000;

const OK: &str = "200 OK";
const BAD_REQUEST: &str = "400 Bad Request";
/// The allowance is full again after one second.
const TOO_MANY_REQUESTS: &str = "429 Too Many Requests\r\nRetry-After: 1";

/// The status of an error response, and its message.
type Refusal = (&'static str, String);

/// Returns the status, with any further header lines, and the body.
pub(super) fn respond(venue: &Venue, request: &Request) -> (&'static str, String) {
    let state = &mut *venue.state();
    let now_ms = venue.now_ms();
    let query = Query(&request.query);
    let body = match (request.method.as_str(), request.path.as_str()) {
        ("POST", path) => control(venue, state, path, now_ms).map(|()| "{}".to_owned()),
        ("GET", "/history") => history(state, &query, now_ms),
        ("GET", "/statistics") => Ok(json!(state.statistics).to_string()),
        _ if state.is_down => Err(("503 Service Unavailable", "the venue is down".to_owned())),
        ("GET", "/symbols") => Ok(symbols(state)),
        ("GET", "/depth") => depth(state, &query, now_ms),
        ("GET", "/trades") => trades(state, &query, venue.args.page_size.into(), now_ms),
        _ => Err(not_found()),
    };
    body.map_or_else(|(status, message)| (status, json!({ "message": message }).to_string()), |body| (OK, body))
}

fn not_found() -> Refusal {
    ("404 Not Found", "there is no such endpoint; see twinfeed feed market --help".to_owned())
}

fn control(venue: &Venue, state: &mut State, path: &str, now_ms: u64) -> Result<(), Refusal> {
    match path.split('/').collect::<Vec<_>>()[..] {
        ["", "list", name] if state.list(name, &venue.args, now_ms) => {}
        ["", "list", _] => {
            let why = "a symbol needs an unused name of letters and digits, and the venue must not be full";
            return Err(("409 Conflict", why.to_owned()));
        }
        ["", "delist", name] => {
            let position = state.position(name).ok_or_else(|| unknown(name))?;
            state.symbols[position].end_trading(now_ms);
            state.symbols[position].is_listed = false;
        }
        ["", "down"] => {
            state.statistics.outages += u64::from(!state.is_down);
            state.is_down = true;
        }
        ["", "up"] => state.is_down = false,
        ["", "finish"] => state.symbols.iter_mut().for_each(|symbol| symbol.end_trading(now_ms)),
        _ => return Err(not_found()),
    }
    Ok(())
}

fn symbols(state: &State) -> String {
    let entry = |symbol: &Symbol| {
        let status = if symbol.is_listed { "TRADING" } else { "DELISTED" };
        format!(r#"{{"symbol":"{}","status":"{status}"}}"#, symbol.name)
    };
    format!(r#"{{"symbols":[{}]}}"#, state.symbols.iter().map(entry).collect::<Vec<_>>().join(","))
}

fn depth(state: &mut State, query: &Query<'_>, now_ms: u64) -> Result<String, Refusal> {
    state.statistics.depth_requests += 1;
    if !state.depth_allowance.take(now_ms) {
        return Err(too_many_requests(state));
    }
    let symbol = query.symbol(state)?;
    if symbol.is_listed { Ok(symbol.snapshot(now_ms)) } else { Err(unknown(&symbol.name)) }
}

/// The archive keeps the trades of a delisted symbol. A page is named by the id of its first trade.
fn trades(state: &mut State, query: &Query<'_>, page_size: u64, now_ms: u64) -> Result<String, Refusal> {
    state.statistics.trades_requests += 1;
    if !state.trades_allowance.take(now_ms) {
        return Err(too_many_requests(state));
    }
    let symbol = query.symbol(state)?;
    let to_ms = query.number("to")?.unwrap_or(now_ms).min(now_ms);
    let ids = symbol.trade_ids(query.number("from")?.unwrap_or(0), to_ms);
    let first = ids.start.max(query.number("page")?.unwrap_or(0));
    Ok(page("trades", first, ids.end, page_size, |id| symbol.trade(id)))
}

fn history(state: &State, query: &Query<'_>, now_ms: u64) -> Result<String, Refusal> {
    let symbol = query.symbol(state)?;
    let first = query.number("page")?.unwrap_or(0);
    Ok(page("messages", first, symbol.count_through(now_ms), HISTORY_PAGE_MESSAGES, |number| symbol.message(number)))
}

/// Formats at most `size` of the items from `first` to just before `end`, and the number of the next one.
fn page(name: &str, first: u64, end: u64, size: u64, item: impl Fn(u64) -> String) -> String {
    let next = first.saturating_add(size);
    let items: Vec<String> = (first..end.min(next)).map(item).collect();
    format!(r#"{{"{name}":[{}],"next":{}}}"#, items.join(","), json!((next < end).then_some(next)))
}

fn too_many_requests(state: &mut State) -> Refusal {
    state.statistics.refused_requests += 1;
    (TOO_MANY_REQUESTS, "too many requests".to_owned())
}

fn unknown(name: &str) -> Refusal {
    (BAD_REQUEST, format!("unknown symbol {name}"))
}

/// The query of a request. An empty parameter counts as absent.
struct Query<'a>(&'a str);

impl Query<'_> {
    fn text(&self, name: &str) -> Option<&str> {
        let mut pairs = self.0.split('&').filter_map(|pair| pair.split_once('='));
        pairs.find(|(key, value)| *key == name && !value.is_empty()).map(|(_, value)| value)
    }

    fn number(&self, name: &str) -> Result<Option<u64>, Refusal> {
        self.text(name).map(str::parse).transpose().map_err(|_| (BAD_REQUEST, format!("{name} must be a number")))
    }

    fn symbol<'s>(&self, state: &'s State) -> Result<&'s Symbol, Refusal> {
        let name = self.text("symbol").ok_or((BAD_REQUEST, "the parameter symbol is missing".to_owned()))?;
        state.position(name).map(|position| &state.symbols[position]).ok_or_else(|| unknown(name))
    }
}
