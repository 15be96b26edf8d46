//! Dynamic shell completion of names, fetched from the cluster. If the cluster does not respond quickly, there are no
//! candidates.

use std::{ffi::OsStr, time::Duration};

use clap::Parser as _;
use clap_complete::engine::{ArgValueCompleter, CompletionCandidate};

use crate::{
    cli::Cli,
    commands::{cluster, connector},
    error::Error,
    invocation::Invocation,
};

/// Timeout for fetching names. Short, because the user is waiting on a key press.
const FETCH_TIMEOUT: Duration = Duration::from_millis(800);

/// Completes connector names.
pub(crate) fn connectors() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| {
        candidates_with_prefix(typed, "", &fetch_names(async |mut to| connector::names(&mut to).await))
    })
}

/// Completes `connector/NAME`.
pub(crate) fn connector_paths() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| {
        candidates_with_prefix(typed, "connector/", &fetch_names(async |mut to| connector::names(&mut to).await))
    })
}

/// Completes node names.
pub(crate) fn nodes() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| {
        candidates_with_prefix(typed, "", &fetch_names(async |mut to| cluster::names(&mut to).await))
    })
}

/// Completes the names of recipes.
pub(crate) fn recipes() -> ArgValueCompleter {
    let names: Vec<String> = twinfeed_recipes::RECIPES.iter().map(|recipe| recipe.name.to_owned()).collect();
    ArgValueCompleter::new(move |typed: &OsStr| candidates_with_prefix(typed, "", &names))
}

fn candidates_with_prefix(typed: &OsStr, prefix: &str, names: &[String]) -> Vec<CompletionCandidate> {
    let typed = typed.to_string_lossy();
    let whole = names.iter().map(|name| format!("{prefix}{name}"));
    whole.filter(|name| name.starts_with(&*typed)).map(CompletionCandidate::new).collect()
}

/// Fetches names from the cluster given by the context and environment. Flags being typed are not available here.
fn fetch_names(request: impl AsyncFn(Invocation) -> Result<Vec<String>, Error>) -> Vec<String> {
    let Ok(cli) = Cli::try_parse_from(["wsctl", "status"]) else { return Vec::new() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let (Ok(runtime), Ok(invocation)) = (runtime, Invocation::new(&cli.global)) else { return Vec::new() };
    let answer = runtime.block_on(async { tokio::time::timeout(FETCH_TIMEOUT, request(invocation)).await });
    answer.ok().and_then(Result::ok).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_completed_by_prefix() {
        let names = ["btc".to_owned(), "btc-usd".to_owned(), "eth".to_owned()];
        let found = |typed: &str, prefix: &str| {
            let candidates = candidates_with_prefix(OsStr::new(typed), prefix, &names);
            candidates.iter().map(|one| one.get_value().to_string_lossy().into_owned()).collect::<Vec<_>>()
        };
        assert_eq!(found("b", ""), ["btc", "btc-usd"]);
        assert_eq!(found("connector/e", "connector/"), ["connector/eth"]);
        assert!(found("x", "").is_empty());
    }
}
