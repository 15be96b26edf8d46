//! A market is one definition with many symbols, which `wsctl` expands into the connectors NAME-1, NAME-2 and so on.
//! `keys` reads the definition, `download` fetches its list of symbols, and `placement` divides the symbols among the connectors.

mod download;
mod keys;
mod placement;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::Read as _,
    path::Path,
    time::Duration,
};

use twinfeed_properties::encoding::{self, Decoded};
use twinfeed_proto::admin::Connector;
pub(crate) use twinfeed_recipes::symbols::split;
use twinfeed_recipes::symbols::{self, some_of};

pub(crate) use self::keys::{MARKET, MARKET_NAME, SYMBOLS, forget_replaced_source, is_market};
use self::{
    keys::{Settings, Source},
    placement::Shares,
};
use crate::{definitions::Definition, error::Error, output::Output};

/// A venue may describe each of some thousand symbols in several kilobytes of JSON.
const LIST_BYTES_MAX: usize = 64 * 1024 * 1024;
/// A tenth of what a cluster can hold. More than this is probably a mistake in the number of symbols per connection.
const CONNECTORS_MAX: usize = 1_000;

/// A market's definition and its current symbols.
pub(crate) struct Market {
    name: String,
    /// The definition without the keys that only `wsctl` reads.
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
        let settings =
            Settings::take(&name, &mut common.config).map_err(|why| invalid(why).hint("see docs/markets.md"))?;
        let (origin, listed) = match &settings.source {
            Source::Inline(text) => (SYMBOLS.to_owned(), symbols::of_key(text)),
            Source::File(path) => {
                let path = common.directory.join(path);
                (path.display().to_string(), read_file(&path).and_then(|bytes| parse(bytes, &settings)))
            }
            Source::Url(url) => {
                let body = download::get(url, LIST_BYTES_MAX, timeout).await;
                (download::public_part(url), body.and_then(|bytes| parse(bytes, &settings)))
            }
        };
        let listed = listed.map_err(|why| invalid(format!("cannot read the symbols from {origin}: {why}")))?;
        listed.warnings.iter().for_each(|warning| output.progress(&format!("warning: {origin}: {warning}")));
        let needed = listed.symbols.len().div_ceil(settings.per_connection);
        if needed > CONNECTORS_MAX {
            return Err(invalid(format!(
                "its {} symbols need {needed} connectors, but the limit is {CONNECTORS_MAX}; raise {}",
                listed.symbols.len(),
                keys::PER_CONNECTION
            )));
        }
        Ok(Self { name, common, settings, symbols: listed.symbols })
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
        let mut definition = self.common.clone();
        definition.config.insert(SYMBOLS.to_owned(), share.join(","));
        definition.config.insert(MARKET.to_owned(), self.settings.market.clone());
        definition.config.entry("name".to_owned()).and_modify(|inside| inside.clone_from(&name));
        Member { name, definition, etag: existing.map(|connector| connector.etag.clone()) }
    }

    fn doubts(&self, before: &Shares, placed: &placement::Placement) -> Vec<String> {
        let mut doubts = Vec::new();
        if !matches!(self.settings.source, Source::Inline(_)) && placement::looks_truncated(before, &self.symbols) {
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
                "the market {:?} moves {} symbols to other connectors ({}), so some of their messages may be missed or \
                 written twice",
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

fn parse(bytes: Vec<u8>, settings: &Settings) -> Result<symbols::Listed, String> {
    let text = encoding::decode(bytes).and_then(Decoded::unicode);
    symbols::of_document(&text.map_err(|error| format!("line {}: {error}", error.line()))?, &settings.selection)
}
