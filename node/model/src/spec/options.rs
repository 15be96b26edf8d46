//! The settings of a feed that [`FeedSpec`](super::FeedSpec) does not hold. That struct is released with public fields, so
//! a new field would break the programs that construct it.

use super::{ArchiveSpec, BookSpec, ConfigReader, ConnectionRules, RequestWeights, SymbolRules, VariableSpec};
use crate::message_match::Pointer;

/// Further settings of a feed. The default has none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct FeedOptions {
    pub symbols: SymbolRules,
    pub connection: ConnectionRules,
    pub archive: Option<ArchiveSpec>,
    pub books: Option<BookSpec>,
    #[doc(hidden)]
    pub weights: RequestWeights,
    /// Each after those that it uses.
    #[doc(hidden)]
    pub variables: Vec<VariableSpec>,
}

impl FeedOptions {
    /// Returns where the feed's messages, and then the fetched books, have their symbol.
    #[doc(hidden)]
    pub fn symbol_fields(&self) -> Vec<Pointer> {
        let of_books = self.books.as_ref().and_then(BookSpec::symbol_of_book);
        let mut fields: Vec<Pointer> = self.symbols.field.clone().into_iter().chain(of_books).collect();
        fields.dedup();
        fields
    }

    /// Returns whether two subscriptions, one under each configuration, still recognise each other's messages.
    pub fn rolls_to(&self, next: &Self) -> bool {
        self.connection.yields_same_messages(&next.connection)
    }

    /// Returns whether `next` needs no reconnect.
    pub fn keeps_connections_for(&self, next: &Self) -> bool {
        self.symbols == next.symbols && self.connection == next.connection && self.variables == next.variables
    }
}

impl ConfigReader<'_> {
    pub(super) fn feed_options(&mut self) -> FeedOptions {
        let symbols = self.symbol_rules();
        FeedOptions {
            connection: self.connection_rules(),
            archive: self.archive(&symbols),
            books: self.books(&symbols),
            weights: self.request_weights(),
            variables: self.ordered_variables(),
            symbols,
        }
    }
}
