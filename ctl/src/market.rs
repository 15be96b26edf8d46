//! A market's definition has many symbols, and stands for the connectors NAME-1, NAME-2 and so on. This reads its list, and says
//! which connectors it needs. The cluster derives the same connectors, unless it is too old to store markets.

mod download;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::Read as _,
    path::Path,
    time::Duration,
};

use twinfeed_proto::admin::{ApplyMarketRequest, Connector};
use twinfeed_recipes::{
    market_keys::{self, LIST_BYTES_MAX, Settings, Source},
    placement::{self, Shares},
    symbols::{self, some_of},
};
pub(crate) use twinfeed_recipes::{
    market_keys::{MARKET, MARKET_NAME, SYMBOLS, forget_replaced_source, is_market},
    symbols::split,
};

use crate::{
    definitions::{Config, Definition},
    error::Error,
    output::Output,
};

/// A market's definition and its current symbols.
pub(crate) struct Market {
    name: String,
    config: Config,
    /// The definition without the market's own keys.
    common: Definition,
    settings: Settings,
    symbols: Vec<String>,
}

/// The connectors that a market needs.
#[derive(Default)]
pub(crate) struct Expansion {
    /// The connectors that keep or get symbols, in the order in which to apply them.
    pub(crate) members: Vec<Member>,
    /// The connectors that have no symbol left.
    pub(crate) emptied: Vec<Connector>,
    /// The reasons for which the user must confirm the change.
    pub(crate) doubts: Vec<String>,
}

/// One connector of a market.
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) definition: Definition,
    /// The version of the connector on which its share is based; None for a new connector.
    pub(crate) etag: Option<String>,
}

impl Market {
    /// Reads the market's keys and its list of symbols. Prints the warnings.
    ///
    /// # Errors
    /// [`Error::Usage`] for an invalid key, and for a list that is unreadable, invalid or empty.
    pub(crate) async fn read(
        name: String,
        mut common: Definition,
        timeout: Duration,
        output: Output,
    ) -> Result<Self, Error> {
        let invalid = |why: String| Error::usage(format!("market {name:?}: {why}"), "nothing was changed");
        let config = common.config.clone();
        let settings =
            Settings::take(&name, &mut common.config).map_err(|why| invalid(why).hint("see docs/markets.md"))?;
        let (origin, listed) = match &settings.source {
            Source::Inline(text) => (SYMBOLS.to_owned(), symbols::of_key(text)),
            Source::File(path) => {
                let path = common.directory.join(path);
                (path.display().to_string(), read_file(&path).and_then(|bytes| settings.parse(bytes)))
            }
            Source::Url(url) => {
                let body = download::get(url, LIST_BYTES_MAX, timeout).await;
                (market_keys::public_part(url), body.and_then(|bytes| settings.parse(bytes)))
            }
        };
        let listed = listed.map_err(|why| invalid(format!("cannot read the symbols from {origin}: {why}")))?;
        listed.warnings.iter().for_each(|warning| output.progress(&format!("warning: {origin}: {warning}")));
        settings.check_count(listed.symbols.len()).map_err(invalid)?;
        Ok(Self { name, config, common, settings, symbols: listed.symbols })
    }

    /// Returns the request that stores the definition in the cluster.
    pub(crate) fn request(&self) -> ApplyMarketRequest {
        ApplyMarketRequest {
            name: self.name.clone(),
            config: self.config.clone().into_iter().collect(),
            symbols: self.symbols.clone(),
            initial_state: self.common.initial_state.unwrap_or_default().into(),
            ..ApplyMarketRequest::default()
        }
    }

    /// Divides the symbols among connectors, given those that the cluster has and the names of all other definitions.
    ///
    /// # Errors
    /// [`Error::Usage`] if another definition has the name of one of the market's connectors.
    pub(crate) fn expand(&self, existing: &[Connector], defined: &BTreeSet<String>) -> Result<Expansion, Error> {
        let own: BTreeMap<u32, &Connector> =
            existing.iter().filter_map(|connector| Some((self.number_of(connector)?, connector))).collect();
        if let Some(twice) = own.values().find(|connector| defined.contains(&connector.name)) {
            let what = format!("connector {:?} belongs to the market {:?}, and is defined too", twice.name, self.name);
            return Err(Error::usage(what, "remove or rename its own definition"));
        }
        let taken: BTreeSet<&String> = existing.iter().map(|connector| &connector.name).chain(defined).collect();
        let before: Shares = own.iter().map(|(number, connector)| (*number, share_of(connector))).collect();
        let is_free = |number| !taken.contains(&self.connector_name(number));
        let placed = placement::place(&before, &self.symbols, self.settings.per_connection, is_free);

        let mut expansion = Expansion { doubts: self.doubts(&before, &placed), ..Expansion::default() };
        // A connector that gives symbols to others comes last, so that a failed apply leaves no symbol without a connector.
        let mut shares: Vec<(&u32, &Vec<String>)> = placed.shares.iter().collect();
        shares.sort_by_key(|(number, _)| before.get(number).is_some_and(|it| it.len() > self.settings.per_connection));
        for (number, share) in shares {
            expansion.members.push(self.member(*number, share, own.get(number).copied()));
        }
        let emptied = own.iter().filter(|(number, _)| !placed.shares.contains_key(number));
        expansion.emptied = emptied.map(|(_, connector)| (*connector).clone()).collect();
        Ok(expansion)
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn symbols(&self) -> &[String] {
        &self.symbols
    }

    /// Returns the configuration of a connector with these symbols.
    pub(crate) fn connector_with(&self, symbols: &[String]) -> Config {
        self.settings.derive(&self.common.config, &self.name, symbols)
    }

    fn connector_name(&self, number: u32) -> String {
        format!("{}-{number}", self.name)
    }

    /// Returns the connector's number if it belongs to this market. It needs both the name and the key, because a user may
    /// choose such a name, and a renamed copy has the key.
    fn number_of(&self, connector: &Connector) -> Option<u32> {
        let number = connector.name.rsplit_once('-')?.1.parse().ok()?;
        let market = connector.config.get(MARKET)?;
        let is_own =
            connector.name == self.connector_name(number) && [&self.name, &self.settings.market].contains(&market);
        is_own.then_some(number)
    }

    fn member(&self, number: u32, share: &[String], existing: Option<&Connector>) -> Member {
        let name = self.connector_name(number);
        let config = self.settings.derive(&self.common.config, &name, share);
        let definition = Definition { config, ..self.common.clone() };
        Member { name, definition, etag: existing.map(|connector| connector.etag.clone()) }
    }

    fn doubts(&self, before: &Shares, placed: &placement::Placement) -> Vec<String> {
        let mut doubts = Vec::new();
        if !matches!(self.settings.source, Source::Inline(_))
            && placement::looks_truncated(before.values().flatten(), &self.symbols)
        {
            doubts.push(format!(
                "the list of the market {:?} may be truncated: it lacks {} of its {} symbols ({})",
                self.name,
                placed.removed.len(),
                before.values().map(Vec::len).sum::<usize>(),
                some_of(&placed.removed)
            ));
        }
        if !placed.moved.is_empty() {
            doubts.push(format!(
                "the market {:?} moves {} symbols to other connectors ({}), so some of their messages may be written twice",
                self.name,
                placed.moved.len(),
                some_of(&placed.moved)
            ));
        }
        doubts
    }
}

fn share_of(connector: &Connector) -> Vec<String> {
    split(connector.config.get(SYMBOLS).map_or("", String::as_str)).map(str::to_owned).collect()
}

fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(LIST_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? > LIST_BYTES_MAX {
        return Err(format!("the file has more than the limit of {LIST_BYTES_MAX} bytes"));
    }
    Ok(bytes)
}
