//! InsertHeader and DropHeaders.

use std::sync::Arc;

use super::Transform;
use crate::{
    data::Value,
    exception::{Exception, data},
    literal::parse_literal,
    record::{ChainRecord, Data, Header, OWN_HEADER, RecordPart},
    section::Section,
};

#[derive(Debug)]
struct InsertHeader {
    name: Arc<str>,
    literal: Data,
}

#[derive(Debug)]
struct DropHeaders {
    names: Vec<Arc<str>>,
}

pub(super) fn add_header(record: &mut ChainRecord, name: &Arc<str>, value: Data) -> Result<(), Exception> {
    if let Some(schema) = value.schema.as_ref().filter(|schema| value.value == Value::Null && !schema.is_optional) {
        return Err(data(format!("A null value requires an optional schema but was {schema}")));
    }
    record.headers.push(Header { key: Arc::clone(name), data: value });
    Ok(())
}

/// Rejects reserved header names. Returns None after recording an error under `key`.
pub(super) fn free_names(section: &mut Section<'_>, key: &str, names: Vec<Arc<str>>) -> Option<Vec<Arc<str>>> {
    if names.iter().any(|name| **name == *OWN_HEADER) {
        let message = format!("The header {OWN_HEADER} is Twinfeed's own, and records the origin of each record");
        section.error(key, message, "give the header another name");
        return None;
    }
    Some(names)
}

pub(super) fn read_insert(section: &mut Section<'_>, _side: RecordPart) -> Option<Arc<dyn Transform>> {
    let name = section.required("header").map(Arc::from);
    let name = name.and_then(|name| free_names(section, "header", vec![name])?.pop());
    let text = section.required("value.literal")?;
    match parse_literal(&text) {
        Ok(literal) => Some(Arc::new(InsertHeader { name: name?, literal })),
        Err(why) => {
            section.error(
                "value.literal",
                format!("Connect accepts this value, but Twinfeed does not support it: {why}"),
                "",
            );
            None
        }
    }
}

pub(super) fn read_drop(section: &mut Section<'_>, _side: RecordPart) -> Option<Arc<dyn Transform>> {
    let names = section.names("headers", None)?;
    Some(Arc::new(DropHeaders { names }))
}

impl Transform for InsertHeader {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
        add_header(record, &self.name, self.literal.clone())
    }
}

impl Transform for DropHeaders {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
        record.headers.retain(|header| !self.names.contains(&header.key));
        Ok(())
    }
}
