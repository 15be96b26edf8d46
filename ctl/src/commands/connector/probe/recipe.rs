//! `wsctl connector probe --recipe`: tries a few symbols of each part of a recipe, and prints whether its assumptions hold.

use std::{fmt::Write as _, time::Duration};

use serde_json::json;
use twinfeed_proto::admin::{
    ProbeAssumption, ProbeRecipeRequest, probe_assumption::State, recipe_service_client::RecipeServiceClient,
};
use twinfeed_recipes::{RECIPES, market_keys::URL};

use crate::{
    connection::Call,
    definitions::{Config, Definition},
    error::{EXIT_FAILURE, EXIT_OK, Error},
    invocation::Invocation,
    market::{self, Market, SYMBOLS},
    output::Format,
    recipes::{self, Overrides},
    text::printable,
};

const SYMBOLS_MAX: usize = 8;
/// Most symbols of a list are too quiet to show anything in some seconds. Those that begin like this are tried first.
const BUSY: [&str; 4] = ["BTCUSD", "ETHUSD", "SOLUSD", "XRPUSD"];
/// The time that a probe may take beyond two rounds of reading, for its requests.
const DEADLINE_MARGIN: Duration = Duration::from_secs(60);

/// Returns 0 if every assumption holds, and 1 otherwise.
pub(super) async fn run(
    invocation: &mut Invocation,
    name: &str,
    keys: Vec<(String, String)>,
    symbols: Option<&str>,
    seconds: u32,
) -> Result<u8, Error> {
    let mut parts = Vec::new();
    for (name, definition) in definitions(name, keys)? {
        invocation.output.progress(&format!("Reading {name} on two connections for {seconds} s ..."));
        let assumptions = check(invocation, &name, definition, symbols, seconds).await?;
        parts.push((name, assumptions));
    }
    if matches!(invocation.output.format, Format::Json | Format::Yaml) {
        let item = |it: &ProbeAssumption| json!({ "subject": it.subject, "state": state(it).to_lowercase(), "text": it.text, "key": it.key });
        let part = |(name, all): &(String, Vec<_>)| json!({ "name": name, "assumptions": Vec::from_iter(all.iter().map(item)) });
        invocation.output.document(&json!(Vec::from_iter(parts.iter().map(part))))?;
    } else {
        invocation.output.text(&text(&parts))?;
    }
    let all_hold = parts.iter().flat_map(|(_, all)| all).all(|it| it.state() == State::Holds);
    Ok(if all_hold { EXIT_OK } else { EXIT_FAILURE })
}

/// Returns the definitions of a recipe, or the single definition that has this name.
fn definitions(name: &str, keys: Vec<(String, String)>) -> Result<Vec<(String, Definition)>, Error> {
    let overrides = Overrides { name: None, keys };
    let whole =
        RECIPES.iter().find(|it| it.market().is_some_and(|(_, parts)| parts.iter().any(|part| part.name == name)));
    let mut all = recipes::definitions(whole.map_or_else(|| recipes::find(name), Ok)?, &overrides)?;
    all.retain(|(part, _)| whole.is_none_or(|recipe| recipe.name == name) || part == name);
    Ok(all)
}

async fn check(
    invocation: &mut Invocation,
    name: &str,
    definition: Definition,
    symbols: Option<&str>,
    seconds: u32,
) -> Result<Vec<ProbeAssumption>, Error> {
    let given: Option<Vec<String>> = symbols.map(|list| market::split(list).map(str::to_owned).collect());
    let mut assumptions = Vec::new();
    let mut config: Config = definition.config.clone();
    if market::is_market(&config) {
        let list = |state: State, text, key: &str| ProbeAssumption {
            subject: "list of symbols".to_owned(),
            state: state.into(),
            text,
            key: key.to_owned(),
        };
        let market = match Market::read(name.to_owned(), definition, invocation.wait_timeout(), invocation.output).await
        {
            Ok(market) => market,
            Err(error) => {
                let text = error.to_string();
                let named = text.split([' ', ',', ';']).rfind(|word| word.starts_with("twinfeed.market."));
                return Ok(vec![list(State::Broken, text.clone(), named.unwrap_or(URL))]);
            }
        };
        let tried = given.unwrap_or_else(|| busiest(market.symbols()));
        let text = format!("it has {} symbols; {} are tried", market.symbols().len(), tried.join(", "));
        assumptions.push(list(State::Holds, text, ""));
        config = market.connector_with(&tried);
    } else if let Some(given) = given {
        config.insert(SYMBOLS.to_owned(), given.join(","));
    }
    let call = Call { deadline: 2 * Duration::from_secs(seconds.into()) + DEADLINE_MARGIN, change: None };
    let config = config.into_iter().collect();
    let request = ProbeRecipeRequest { name: name.to_owned(), config, seconds };
    let send = async |channel, request| RecipeServiceClient::new(channel).probe_recipe(request).await;
    let probed = match invocation.connection.call(call, request, send).await {
        Err(error) if error.is_unknown_method() => {
            let advice = "upgrade the node, or name another node with --endpoints";
            return Err(Error::usage("the node is too old to check a recipe", advice));
        }
        probed => probed?,
    };
    assumptions.extend(probed.assumptions);
    Ok(assumptions)
}

fn busiest(symbols: &[String]) -> Vec<String> {
    let mut symbols = symbols.to_vec();
    symbols.sort_by_cached_key(|symbol| {
        let plain: String = symbol.chars().filter(char::is_ascii_alphanumeric).collect();
        let rank = BUSY.iter().position(|start| [*start, &format!("{start}T")].contains(&&*plain.to_uppercase()));
        rank.unwrap_or(BUSY.len())
    });
    symbols.truncate(SYMBOLS_MAX);
    symbols
}

fn state(assumption: &ProbeAssumption) -> &'static str {
    match assumption.state() {
        State::Holds => "holds",
        State::Broken => "BROKEN",
        State::Unspecified => "UNKNOWN",
    }
}

fn text(parts: &[(String, Vec<ProbeAssumption>)]) -> String {
    let mut text = String::new();
    for (name, assumptions) in parts {
        let _ = writeln!(text, "{name}");
        for it in assumptions {
            let _ = writeln!(text, "  {:7}  {:16}  {}", state(it), printable(&it.subject), printable(&it.text));
            if !it.key.is_empty() {
                let _ = writeln!(text, "{:29}the key to change is {}", "", printable(&it.key));
            }
        }
    }
    text
}
