//! The table of Connect's transform classes, with the configuration reader of each.

use std::sync::Arc;

use super::{
    Transform, cast, extract_field, extract_new_record_state, flatten, header_from, headers, hoist_field, insert_field,
    mask_field, replace_field, routers, set_schema_metadata, timestamp_converter, value_to_key,
};
use crate::{record::RecordPart, section::Section};

/// Reads the keys of a transform. Returns None after recording an error.
type Reader = fn(&mut Section<'_>, RecordPart) -> Option<Arc<dyn Transform>>;

pub(crate) struct Class {
    pub(crate) name: &'static str,
    side: RecordPart,
    /// None for a filter, which drops every record that it is applied to.
    reader: Option<Reader>,
    /// True if it cannot process a plain text value.
    pub(crate) needs_fields: bool,
    pub(crate) is_router: bool,
}

pub(crate) const PACKAGE: &str = "org.apache.kafka.connect.transforms.";

const fn class(name: &'static str, side: RecordPart, reader: Reader) -> Class {
    Class { name, side, reader: Some(reader), needs_fields: false, is_router: false }
}

/// Describes a transform that needs fields.
const fn fields(name: &'static str, side: RecordPart, reader: Reader) -> Class {
    Class { needs_fields: true, ..class(name, side, reader) }
}

const fn router(name: &'static str, reader: Reader) -> Class {
    Class { is_router: true, ..class(name, RecordPart::Value, reader) }
}

/// All transform classes.
pub(crate) const CLASSES: [Class; 27] = [
    class(extract_new_record_state::CLASS, RecordPart::Value, extract_new_record_state::read),
    class("org.apache.kafka.connect.transforms.Cast$Key", RecordPart::Key, cast::read),
    class("org.apache.kafka.connect.transforms.Cast$Value", RecordPart::Value, cast::read),
    class("org.apache.kafka.connect.transforms.DropHeaders", RecordPart::Value, headers::read_drop),
    fields("org.apache.kafka.connect.transforms.ExtractField$Key", RecordPart::Key, extract_field::read),
    fields("org.apache.kafka.connect.transforms.ExtractField$Value", RecordPart::Value, extract_field::read),
    Class {
        name: "org.apache.kafka.connect.transforms.Filter",
        side: RecordPart::Value,
        reader: None,
        needs_fields: false,
        is_router: false,
    },
    fields("org.apache.kafka.connect.transforms.Flatten$Key", RecordPart::Key, flatten::read),
    fields("org.apache.kafka.connect.transforms.Flatten$Value", RecordPart::Value, flatten::read),
    fields("org.apache.kafka.connect.transforms.HeaderFrom$Key", RecordPart::Key, header_from::read),
    fields("org.apache.kafka.connect.transforms.HeaderFrom$Value", RecordPart::Value, header_from::read),
    class("org.apache.kafka.connect.transforms.HoistField$Key", RecordPart::Key, hoist_field::read),
    class("org.apache.kafka.connect.transforms.HoistField$Value", RecordPart::Value, hoist_field::read),
    fields("org.apache.kafka.connect.transforms.InsertField$Key", RecordPart::Key, insert_field::read),
    fields("org.apache.kafka.connect.transforms.InsertField$Value", RecordPart::Value, insert_field::read),
    class("org.apache.kafka.connect.transforms.InsertHeader", RecordPart::Value, headers::read_insert),
    fields("org.apache.kafka.connect.transforms.MaskField$Key", RecordPart::Key, mask_field::read),
    fields("org.apache.kafka.connect.transforms.MaskField$Value", RecordPart::Value, mask_field::read),
    router("org.apache.kafka.connect.transforms.RegexRouter", routers::read_regex),
    fields("org.apache.kafka.connect.transforms.ReplaceField$Key", RecordPart::Key, replace_field::read),
    fields("org.apache.kafka.connect.transforms.ReplaceField$Value", RecordPart::Value, replace_field::read),
    class("org.apache.kafka.connect.transforms.SetSchemaMetadata$Key", RecordPart::Key, set_schema_metadata::read),
    fields("org.apache.kafka.connect.transforms.SetSchemaMetadata$Value", RecordPart::Value, set_schema_metadata::read),
    class("org.apache.kafka.connect.transforms.TimestampConverter$Key", RecordPart::Key, timestamp_converter::read),
    class("org.apache.kafka.connect.transforms.TimestampConverter$Value", RecordPart::Value, timestamp_converter::read),
    router("org.apache.kafka.connect.transforms.TimestampRouter", routers::read_timestamp),
    fields("org.apache.kafka.connect.transforms.ValueToKey", RecordPart::Value, value_to_key::read),
];

impl Class {
    /// Finds a class by its full name, or by its simple name where Connect accepts that. `Value` alone is ambiguous.
    pub(crate) fn find(name: &str) -> Option<&'static Self> {
        let simple = |class: &&Self| {
            !name.contains('$') && class.name.strip_prefix(PACKAGE).is_some_and(|simple| simple == name)
        };
        CLASSES.iter().find(|class| class.name == name).or_else(|| CLASSES.iter().find(simple))
    }

    /// Returns true if it may filter a record out.
    pub(crate) fn may_drop(&self) -> bool {
        self.reader.is_none() || self.name == extract_new_record_state::CLASS
    }

    /// Returns true if it works on the record's value rather than its key.
    pub(crate) fn is_of_value(&self) -> bool {
        self.side == RecordPart::Value
    }

    /// Reads the transform's keys. Returns `Some(None)` for a filter, which has none.
    pub(crate) fn read(&self, section: &mut Section<'_>) -> Option<Option<Arc<dyn Transform>>> {
        match self.reader {
            Some(reader) => reader(section, self.side).map(Some),
            None => Some(None),
        }
    }
}
