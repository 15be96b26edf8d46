//! Assembles the DuckDB SQL that stands beside a dataset, from the files of `deploy/examples/tables`. Pure.

use clap::builder::PossibleValuesParser;

use super::layout::Layout;

macro_rules! sql {
    ($name:literal) => {
        include_str!(concat!("../../../deploy/examples/tables/", $name, ".sql"))
    };
}

/// Each market recipe, the name of its market, and the macros that read its messages.
const VENUES: [(&str, &str, &str); 6] = [
    ("binance-spot", "binance-spot", sql!("binance-spot")),
    ("bybit-spot", "bybit-spot", sql!("bybit-spot")),
    ("coinbase-spot", "coinbase-spot", sql!("coinbase-spot")),
    ("kraken-spot", "kraken-spot", sql!("kraken-spot")),
    ("okx-spot", "okx-spot", sql!("okx-spot")),
    ("test-market", "market", sql!("test-market")),
];

pub(super) fn recipes() -> PossibleValuesParser {
    PossibleValuesParser::new(VENUES.map(|(recipe, ..)| recipe))
}

/// Returns the recipe that gives a market this name.
pub(super) fn recipe_of(market: &str) -> Option<&'static str> {
    VENUES.into_iter().find(|(_, name, _)| *name == market).map(|(recipe, ..)| recipe)
}

/// Returns the view `messages`, and with a recipe also its tables. `root` is the dataset, and `market` the directory in it.
pub(super) fn text(root: &str, market: &str, layout: Layout, recipe: Option<&str>) -> String {
    let quoted = |letter: char| match letter {
        '*' | '?' | '[' => format!("[{letter}]"),
        '\'' => "''".to_owned(),
        letter => letter.to_string(),
    };
    let (hours, hour_type) = if layout.has_hours() { ("/hour=*", ", 'hour': 'INTEGER'") } else { ("", "") };
    // The root is inserted last, so nothing in it is taken for a placeholder.
    let messages = sql!("messages")
        .replace("{files}", &format!("/{market}/date=*{hours}/*.parquet"))
        .replace("{hour_type}", hour_type)
        .replace("{root}", &root.chars().map(quoted).collect::<String>());
    let venue = VENUES.into_iter().find(|(name, ..)| Some(*name) == recipe);
    let tables = sql!("tables").replace("{partitions}", if layout.has_hours() { "date, hour" } else { "date" });
    let tables = venue.into_iter().flat_map(|(.., venue)| [sql!("defaults"), venue, &tables]);
    Vec::from_iter([&*messages].into_iter().chain(tables)).join("\n")
}
