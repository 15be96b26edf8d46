//! `wsctl recipe`: lists and prints the built-in recipes. It needs no cluster.

use std::collections::BTreeSet;

use clap::Subcommand;
use serde_json::json;
use twinfeed_recipes::{RECIPES, Recipe};

use crate::{
    completion,
    error::Error,
    output::{
        Column::{self, Left, Wide},
        Item, Output,
    },
    recipes::{self, Overrides},
    text::or_dash,
};

/// Verbs of `recipe`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the recipes; -o wide adds the secrets that each needs on the nodes
    #[command(visible_alias = "list", after_help = "Examples:\n  wsctl recipe ls")]
    Ls,
    /// Print a recipe, as a file that `apply -f` accepts
    #[command(after_help = "Examples:\n  wsctl recipe show binance-spot")]
    Show {
        /// Name of the recipe
        #[arg(add = completion::recipes())]
        name: String,
    },
}

const COLUMNS: &[Column] = &[Left("NAME"), Left("KIND"), Left("DESCRIPTION"), Wide("SECRETS")];

pub(crate) fn run(output: Output, command: &Command) -> Result<(), Error> {
    match command {
        Command::Ls => Ok(output.list(COLUMNS, &RECIPES.iter().map(item).collect::<Vec<_>>())?),
        Command::Show { name } => {
            let recipe = recipes::find(name)?;
            let definitions = recipes::definitions(recipe, &Overrides::default())?;
            let json = definitions.iter().map(|(name, it)| json!({ "name": name, "config": it.config })).collect();
            Ok(output.one(&Item { json, ..item(recipe) }, recipe.text)?)
        }
    }
}

fn item(recipe: &Recipe) -> Item {
    let Recipe { name, description, text, .. } = *recipe;
    let kind = if recipe.is_market() { "market" } else { "connector" };
    let secrets: BTreeSet<&str> = text.split("${env:").skip(1).filter_map(|rest| rest.split('}').next()).collect();
    Item {
        name: format!("recipe/{name}"),
        json: json!({ "name": name, "kind": kind, "description": description, "secrets": secrets }),
        cells: vec![name.into(), kind.into(), description.into(), or_dash(&Vec::from_iter(secrets).join(","))],
    }
}
