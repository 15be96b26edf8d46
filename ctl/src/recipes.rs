//! Turns a built-in recipe and the user's overrides into connector definitions.

use twinfeed_recipes::{RECIPES, Recipe};

use crate::{
    definitions::{self, Config, Definition},
    error::Error,
    market::{self, MARKET_NAME, SYMBOLS},
};

/// What the user changes in a recipe.
#[derive(Debug, Default)]
pub(crate) struct Overrides {
    pub(crate) name: Option<String>,
    /// A later value replaces an earlier one, and an empty value removes the key.
    pub(crate) keys: Vec<(String, String)>,
}

/// Returns the recipe with this name, which may have its file's extension.
///
/// # Errors
/// [`Error::Usage`] if there is none.
pub(crate) fn find(name: &str) -> Result<&'static Recipe, Error> {
    let is_named = |recipe: &&Recipe| recipe.name == name || recipe.path.ends_with(&format!("/{name}"));
    RECIPES.iter().find(is_named).ok_or_else(|| {
        let typed = name.to_lowercase();
        let is_similar = |known: &&str| known.starts_with(&typed) || strsim::osa_distance(known, &typed) <= 2;
        let similar: Vec<&str> = RECIPES.iter().map(|recipe| recipe.name).filter(is_similar).collect();
        let hint = if similar.is_empty() || name.is_empty() {
            "see: wsctl recipe ls".to_owned()
        } else {
            format!("did you mean {}?", similar.join(" or "))
        };
        Error::usage(format!("there is no recipe {name:?}"), hint)
    })
}

/// Returns the definitions with their names. An override applies to each of them.
///
/// # Errors
/// [`Error::Usage`] if an override does not fit the recipe.
pub(crate) fn definitions(recipe: &Recipe, overrides: &Overrides) -> Result<Vec<(String, Definition)>, Error> {
    let mut keys: Config = overrides.keys.iter().cloned().collect();
    let new_name = keys.remove("name").or_else(|| overrides.name.clone());
    if new_name.as_ref().is_some_and(|name| name.trim().is_empty()) {
        return Err(Error::usage("the name is empty", "give a name, or leave it out to keep that of the recipe"));
    }
    let mut all = Vec::new();
    for mut definition in definitions::of_text(recipe.text, recipe.path.as_ref())? {
        let mut name = definition.name.take().unwrap_or_default();
        let config = &mut definition.config;
        if keys.contains_key(SYMBOLS) && !recipe.is_market() && !config.contains_key(SYMBOLS) {
            let subscribe = "twinfeed.symbols.subscribe";
            if !keys.contains_key(subscribe) {
                let hint = format!("change its subscription with --set; see: wsctl recipe show {}", recipe.name);
                return Err(Error::usage(format!("the recipe {} has no list of symbols", recipe.name), hint));
            }
        }
        if let Some(new_name) = &new_name {
            name = rename(config, &name, new_name);
        }
        market::forget_replaced_source(config, &keys);
        config.extend(keys.clone());
        config.retain(|key, value| !value.is_empty() || !keys.contains_key(key));
        all.push((name, definition));
    }
    Ok(all)
}

/// Returns the definition's new name. A part of a market keeps its suffix, such as `-books`.
fn rename(config: &mut Config, name: &str, new_name: &str) -> String {
    let market = config.get_mut(MARKET_NAME).map(|market| std::mem::replace(market, new_name.to_owned()));
    let suffix = market.and_then(|market| name.strip_prefix(&market)).unwrap_or_default();
    let renamed = format!("{new_name}{suffix}");
    config.entry("name".to_owned()).and_modify(|inside| inside.clone_from(&renamed));
    renamed
}
