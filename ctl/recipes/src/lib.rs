//! The recipes of `deploy/examples`, built into `wsctl` and the status page (docs/venues.md), and how `wsctl`
//! and the nodes read a market's definition and divide its symbols.

#![doc(hidden)]

pub mod market_keys;
pub mod placement;
pub mod symbols;

use std::collections::BTreeMap;

/// Returns what to add to the status with which a venue has refused its public list of symbols.
pub const fn refusal_advice(status: u16) -> &'static str {
    match status {
        403 | 451 => {
            "; a venue answers so to an address in a country that it does not serve. Run wsctl and the nodes in another country, or \
             record another venue: coinbase-spot and kraken-spot serve the US"
        }
        _ => "",
    }
}

/// A part of a market, such as its trades.
#[derive(Debug, serde::Deserialize)]
pub struct Definition {
    pub name: String,
    pub config: BTreeMap<String, String>,
}

/// A file that `wsctl apply -f` accepts.
#[derive(Debug)]
pub struct Recipe {
    pub name: &'static str,
    pub description: &'static str,
    /// The path below `deploy/examples`.
    pub path: &'static str,
    pub text: &'static str,
}

impl Recipe {
    /// Returns whether it stands for several connectors. Any other recipe is JSON.
    pub fn is_market(&self) -> bool {
        self.path.starts_with("markets/")
    }

    /// Returns the name and the definitions of a market, or `None` for any other recipe.
    pub fn market(&self) -> Option<(String, Vec<Definition>)> {
        let definitions: Vec<Definition> = match self.path.rsplit_once('.')?.1 {
            "yaml" => serde_saphyr::from_multiple(self.text).ok()?,
            "properties" => {
                let mut config = twinfeed_properties::read(self.text).ok()?;
                vec![Definition { name: config.remove("name")?, config }]
            }
            _ => return None,
        };
        let first = definitions.first()?;
        Some((first.config.get(market_keys::MARKET_NAME).unwrap_or(&first.name).clone(), definitions))
    }
}

macro_rules! recipe {
    ($directory:literal, $name:literal, $extension:literal, $description:literal) => {
        Recipe {
            name: $name,
            description: $description,
            path: concat!($directory, "/", $name, ".", $extension),
            text: include_str!(concat!("../../../deploy/examples/", $directory, "/", $name, ".", $extension)),
        }
    };
}

/// All recipes, in the order in which they are offered.
pub static RECIPES: &[Recipe] = &[
    recipe!("markets", "binance-spot", "yaml", "Trades and order books of all Binance spot symbols"),
    recipe!("markets", "bybit-spot", "yaml", "Trades and order books of all Bybit spot symbols"),
    recipe!("markets", "coinbase-spot", "yaml", "Trades and order books of all Coinbase spot symbols"),
    recipe!("markets", "kraken-spot", "yaml", "Trades and order books of all Kraken spot symbols"),
    recipe!("markets", "okx-spot", "yaml", "Trades and order books of all OKX spot symbols"),
    recipe!("markets", "test-market", "properties", "The test venue of `twinfeed feed market`"),
    recipe!("feeds", "aisstream", "json", "Ship positions from aisstream.io"),
    recipe!("feeds", "alpaca", "json", "Stock market data from Alpaca"),
    recipe!("feeds", "binance-book", "json", "Binance spot order books"),
    recipe!("feeds", "binance-futures-book", "json", "Binance USD-M futures order books"),
    recipe!("feeds", "binance-trades", "json", "Binance spot trades, with the archive"),
    recipe!("feeds", "binance-user-data", "json", "The events of a Binance USD-M futures account"),
    recipe!("feeds", "bitfinex", "json", "Bitfinex trades"),
    recipe!("feeds", "bybit", "json", "The executions of a Bybit account"),
    recipe!("feeds", "bybit-book", "json", "Bybit order books of linear contracts"),
    recipe!("feeds", "coinbase-advanced", "json", "The orders of a Coinbase Advanced Trade account"),
    recipe!("feeds", "coinbase-book", "json", "Coinbase order books"),
    recipe!("feeds", "coinbase-exchange", "json", "The full channel of Coinbase Exchange"),
    recipe!("feeds", "deribit", "json", "Deribit trades"),
    recipe!("feeds", "discord", "json", "The gateway events of a Discord bot"),
    recipe!("feeds", "ethereum", "json", "The logs of an Ethereum contract, with the archive"),
    recipe!("feeds", "home-assistant", "json", "State changes in Home Assistant"),
    recipe!("feeds", "hyperliquid", "json", "Hyperliquid trades"),
    recipe!("feeds", "jetstream", "json", "Bluesky events from Jetstream"),
    recipe!("feeds", "kalshi", "json", "The trades of all Kalshi markets"),
    recipe!("feeds", "kraken", "json", "The executions of a Kraken account"),
    recipe!("feeds", "kraken-book", "json", "Kraken order books"),
    recipe!("feeds", "kraken-futures", "json", "The fills of a Kraken Futures account"),
    recipe!("feeds", "kucoin", "json", "The orders of a KuCoin account"),
    recipe!("feeds", "kucoin-book", "json", "KuCoin order books"),
    recipe!("feeds", "nats", "json", "The messages of a NATS subject"),
    recipe!("feeds", "okx", "json", "The orders of an OKX account"),
    recipe!("feeds", "okx-book", "json", "OKX order books"),
    recipe!("feeds", "polymarket", "json", "Order books and trades of Polymarket tokens"),
    recipe!("feeds", "slack", "json", "The events of a Slack app"),
    recipe!("feeds", "twitch", "json", "The events of a Twitch channel"),
];
