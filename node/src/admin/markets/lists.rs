//! Reads a venue's list of symbols, under the node's address policy and the host's budget. The leader does so at an interval.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use tokio::time::Instant;
use twinfeed_model::{
    feed_url::Endpoint,
    market::{Definition, MarketAction, only_in},
};
use twinfeed_net::{
    Redactor, Request,
    budget::{Priority, RequestCost},
};
use twinfeed_recipes::{
    market_keys::{LIST_BYTES_MAX, REFRESH_MS, Settings, Source, public_part},
    placement::looks_truncated,
    refusal_advice,
    symbols::some_of,
};
use twinfeed_runtime::clock::wall_ms;

use super::{Parsed, SYMBOLS_BYTES_MAX};
use crate::admin::Admin;

const EVERY: Duration = Duration::from_millis(500);
/// This includes the wait for the host's budget.
const READ_MAX: Duration = Duration::from_secs(120);
/// The weight that Binance gives its list. The other venues count a list as one request.
const LIST_WEIGHT: u64 = 20;
const HOST_LIMIT: &str = "twinfeed.host.weight.per.minute";
/// A refresh may double a list, or add this many symbols.
const ADDED_ALWAYS_PLAUSIBLE: usize = 100;

/// Returns the URL of a list, and its form without secrets.
fn endpoint(settings: &Settings) -> Result<(Endpoint, String), String> {
    let Source::Url(url) = &settings.source else { return Err("it has no URL".to_owned()) };
    let shown = public_part(url);
    Ok((Endpoint::parse_http(&url.to_string()).ok_or_else(|| format!("{shown} is not a valid URL"))?, shown))
}

/// Returns why a list that no operator has reviewed must not replace the present one. Pure.
fn doubt(present: &[String], listed: &[String]) -> Option<String> {
    let (added, removed) = (only_in(listed, present).len(), only_in(present, listed));
    let is_long = listed.iter().map(|symbol| symbol.len() + 3).sum::<usize>() > SYMBOLS_BYTES_MAX;
    let why = if looks_truncated(present, listed) {
        format!("may be truncated: it lacks {} of the {} symbols ({})", removed.len(), present.len(), some_of(&removed))
    } else if added > present.len().max(ADDED_ALWAYS_PLAUSIBLE) || is_long {
        format!("may be the wrong one: it adds {added} symbols to the {}", present.len())
    } else {
        return None;
    };
    Some(format!("the venue's list {why}; if it is right, run wsctl apply"))
}

impl Admin {
    /// Refuses a list that the leader would not be allowed to read.
    pub(super) async fn check_list_address(&self, settings: &Settings) -> Result<(), String> {
        if settings.refresh_ms == 0 {
            return Ok(());
        }
        let (endpoint, shown) = endpoint(settings)?;
        let refusal = self.dial.client().refusal(&endpoint).await;
        refusal.map_or(Ok(()), |why| {
            Err(format!("the nodes may not read {shown}: {why}; allow it, or set {REFRESH_MS}=0"))
        })
    }

    pub(super) async fn read_list(&self, Parsed { settings, common }: &Parsed) -> Result<Vec<String>, String> {
        let (endpoint, shown) = endpoint(settings)?;
        let host = endpoint.authority.trim_end_matches(":443").trim_end_matches(":80").to_lowercase();
        let limit: Option<u64> = common.get(HOST_LIMIT).and_then(|text| text.trim().parse().ok());
        let weight = LIST_WEIGHT.min(limit.unwrap_or(0) / 300).max(1);
        let budgets = self.dial.hosts.budgets();
        let reading = async {
            let turn =
                budgets.take_turn(&RequestCost { host: host.clone(), weight, limit, priority: Priority::Fill }).await;
            turn.map_err(|pause| format!("the host answered {} to an earlier request", pause.status))?;
            let (request, mut sent) =
                (Request { response_bytes_max: LIST_BYTES_MAX, ..Request::get(&endpoint) }, Redactor::default());
            let response = self.dial.client().send(&request, &mut sent).await.map_err(|error| error.to_string())?;
            match response.status.as_u16() {
                // Other successful statuses, such as 206, do not promise the whole list.
                200 => Ok(response.body),
                status @ (418 | 429) => {
                    Err(format!("the server answered {}", budgets.refused(&host, status, response.ban()).await.status))
                }
                status => Err(format!("the server answered {status}{}", refusal_advice(status))),
            }
        };
        let late = |_| format!("there was no complete response within {} s", READ_MAX.as_secs());
        let body = tokio::time::timeout(READ_MAX, reading).await.map_err(late).flatten();
        let listed = body.and_then(|body| settings.parse(body.into()));
        listed.map(|listed| listed.symbols).map_err(|why| format!("{shown} cannot be read: {why}"))
    }

    pub(super) async fn refresh_lists(&self) {
        let mut attempts: BTreeMap<String, Instant> = BTreeMap::new();
        loop {
            tokio::time::sleep(EVERY).await;
            let Some(state) = self.state_as_leader() else { continue };
            attempts.retain(|name, _| state.definition(name).is_some());
            let mut due = Vec::new();
            for (_, name, definition) in state.definitions() {
                let interval_ms =
                    definition.config.as_ref().and_then(|it| it.get(REFRESH_MS)?.trim().parse::<u64>().ok());
                let Some(interval_ms) = interval_ms.filter(|ms| *ms > 0) else { continue };
                let last_ms = definition.failure.as_ref().map_or(definition.listed_ms, |(at_ms, _)| *at_ms);
                let is_recent = attempts.get(name).is_some_and(|at| at.elapsed() < Duration::from_millis(interval_ms));
                // Another node's clock may have been ahead.
                if wall_ms().abs_diff(last_ms) >= interval_ms && !is_recent && state.derived(name).next().is_some() {
                    attempts.insert(name.to_owned(), Instant::now());
                    due.push(self.refresh(name, definition));
                }
            }
            join_all(due).await;
        }
    }

    async fn refresh(&self, name: &str, definition: &Definition) {
        let Some(parsed) = Parsed::of(name, definition) else { return };
        let present = &definition.symbols;
        let listed = self.read_list(&parsed).await.and_then(|listed| {
            doubt(present, &listed).map_or(Ok(()), Err).and(parsed.settings.check_count(listed.len())).map(|()| listed)
        });
        let (action, event) = match listed {
            Ok(symbols) => {
                let changes = [("added", only_in(&symbols, present)), ("removed", only_in(present, &symbols))];
                let changes =
                    changes.iter().filter(|it| !it.1.is_empty()).map(|(verb, it)| format!("{verb} {}", some_of(it)));
                let text = changes.reduce(|added, removed| format!("{added} and {removed}"));
                let event = text.map(|text| ("market.changed", format!("the venue's list has {text}")));
                // An unchanged list stays out of the log.
                (MarketAction::Refresh { symbols: event.as_ref().map(|_| symbols) }, event)
            }
            Err(why) => {
                let is_new = definition.failure.as_ref().is_none_or(|(_, known)| *known != why);
                (MarketAction::FailRefresh { why: why.clone() }, is_new.then_some(("market.refresh_failed", why)))
            }
        };
        let has_changed = matches!(action, MarketAction::Refresh { symbols: Some(_) });
        if self.change_market(name, definition.revision, action).await.is_ok() {
            event.into_iter().for_each(|(kind, text)| self.report_market(kind, name, text));
            if has_changed {
                self.derive_as_leader(name, true).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refresh_takes_a_few_changes_but_neither_half_a_list_nor_a_huge_one() {
        let list = |numbers: std::ops::Range<u32>| Vec::from_iter(numbers.map(|number| format!("S{number}X")));
        assert_eq!([doubt(&list(0..300), &list(20..400)), doubt(&list(0..3), &list(2..90))], [None, None]);
        assert!(doubt(&list(0..300), &list(0..200)).unwrap().contains("lacks 100 of the 300 symbols"));
        assert!(doubt(&list(0..300), &list(0..700)).unwrap().contains("adds 400 symbols"));
    }
}
