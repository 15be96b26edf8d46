//! Which books a stream has, according to its list of symbols and to the snapshots of its own connection. Pure.

use std::collections::{BTreeMap, HashMap};

use crate::{
    fill::{plain, words},
    frame::Frame,
    history::Symbol,
    reader::{Reader, TextReader},
};

/// A symbol has as many books as it gets snapshots until this long after the subscription.
const COUNTING_MS: u64 = 2_000;
const SYMBOLS_MAX: usize = 65_536;

#[derive(Debug, Default)]
pub(super) struct Inventory {
    pub(super) reader: Option<TextReader>,
    pub(super) names: Vec<Symbol>,
    /// The listed symbols by their names, and by their plain forms.
    listed: HashMap<String, Symbol>,
    pub(super) connection: Connection,
}

/// What the own connection has shown.
#[derive(Debug, Default)]
pub(super) struct Connection {
    pub(super) subscribed_ms: Option<u64>,
    pub(super) refused: Vec<Symbol>,
    /// The number of each symbol's snapshots. The empty symbol has those that name none.
    snapshots: BTreeMap<Symbol, usize>,
    has_named_update: bool,
    has_unnamed_update: bool,
}

impl Inventory {
    pub(super) fn configure(&mut self, reader: Option<TextReader>, names: &[Symbol]) {
        let plain_forms = names.iter().map(|name| (plain(name), name.clone()));
        self.listed = plain_forms.chain(names.iter().map(|name| (name.to_string(), name.clone()))).collect();
        (self.reader, self.names) = (reader, names.to_vec());
    }

    /// Returns a message's symbol, in the spelling of the list if that has the symbol.
    pub(super) fn symbol_of(&self, frame: &Frame) -> Option<Symbol> {
        let text = self.reader.as_ref()?.read(&frame.payload)?;
        let listed = words(&text).find_map(|word| self.listed.get(word).or_else(|| self.listed.get(&plain(word))));
        Some(listed.cloned().unwrap_or_else(|| Symbol::from(&*text)))
    }

    pub(super) fn is_listed(&self, symbol: &Symbol) -> bool {
        self.listed.get(&**symbol) == Some(symbol)
    }

    pub(super) fn observe(&mut self, frames: &[Frame], is_snapshot: &Reader<bool>, now_ms: u64) {
        let is_counting = self.connection.subscribed_ms.is_none_or(|at_ms| now_ms < at_ms + COUNTING_MS);
        let knows_all = self.reader.is_none() || !self.names.is_empty() && self.connection.has_named_update;
        for frame in frames.iter().take_while(|_| is_counting || !knows_all) {
            if is_snapshot.read(&frame.payload) {
                let symbol = self.symbol_of(frame).unwrap_or_default();
                if self.connection.snapshots.len() < SYMBOLS_MAX {
                    let count = self.connection.snapshots.entry(symbol).or_default();
                    *count += usize::from(is_counting || *count == 0);
                }
            } else if !self.connection.has_named_update {
                self.connection.has_named_update = self.symbol_of(frame).is_some();
                self.connection.has_unnamed_update = true;
            }
        }
    }

    /// Returns how many snapshots each symbol gets. If the messages cannot be told apart by symbol, all belong to the empty symbol.
    pub(super) fn books(&self) -> BTreeMap<Symbol, usize> {
        let Connection { snapshots, refused, has_named_update, has_unnamed_update, .. } = &self.connection;
        let has_listed_names = snapshots.is_empty() || snapshots.keys().any(|symbol| self.is_listed(symbol));
        let listed = self.names.iter().filter(|name| has_listed_names && !refused.contains(*name));
        let mut books: BTreeMap<Symbol, usize> = listed.map(|name| (name.clone(), 1)).collect();
        books.extend(snapshots.clone());
        let are_named = self.reader.is_some() && (*has_named_update || !has_unnamed_update);
        if are_named && !books.is_empty() && !books.contains_key("") {
            return books;
        }
        [(Symbol::default(), snapshots.values().sum::<usize>().max(1))].into()
    }
}
