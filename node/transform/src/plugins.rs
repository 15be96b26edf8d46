//! The classes that a configuration can use: transforms, predicates and converters.

use crate::{converter, predicates, transforms::CLASSES};

/// The kind of a plugin class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PluginKind {
    Transformation,
    Predicate,
    Converter,
    HeaderConverter,
}

/// Lists all classes by their full names. A converter is listed for keys and values, and again for headers.
pub fn plugins() -> impl Iterator<Item = (String, PluginKind)> {
    let transforms = CLASSES.iter().map(|class| (class.name.to_owned(), PluginKind::Transformation));
    let predicates = predicates::classes().map(|class| (class, PluginKind::Predicate));
    let converters = converter::classes().map(|class| (class.to_owned(), PluginKind::Converter));
    let header_converters = converter::header_classes().map(|class| (class.to_owned(), PluginKind::HeaderConverter));
    transforms.chain(predicates).chain(converters).chain(header_converters)
}
