//! Finds the symbol of a message or a fetched book, in the spelling of the configuration.

use std::{borrow::Cow, collections::HashMap};

use crate::message_match::Pointer;

#[derive(Debug, Clone)]
pub struct SymbolReader {
    fields: Vec<Pointer>,
    /// The configured symbols, by their own names and by those in lower case.
    listed: HashMap<String, String>,
}

impl SymbolReader {
    /// The first of `fields` that a message has is its symbol.
    pub fn new<'a>(fields: Vec<Pointer>, names: impl IntoIterator<Item = &'a String>) -> Self {
        let spellings = |name: &String| [name.clone(), name.to_lowercase()].map(|spelling| (spelling, name.clone()));
        Self { fields, listed: names.into_iter().flat_map(spellings).collect() }
    }

    /// A text such as `btcusdt@trade` gives the configured symbol that is one of its words.
    pub fn read<'a>(&'a self, message: &'a [u8]) -> Option<Cow<'a, str>> {
        let text = self.fields.iter().find_map(|field| field.text(message))?;
        let mut words = std::iter::once(&*text).chain(text.split(['@', '.', ':', ' ']));
        let listed = words.find_map(|word| self.listed.get(word).or_else(|| self.listed.get(&word.to_lowercase())));
        Some(listed.map_or(text, |name| name.as_str().into()))
    }
}
