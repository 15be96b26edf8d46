//! The table of Connect's transform classes, with the configuration reader of each.

use std::sync::Arc;

use super::{
    Transform, cast, extract_field, flatten, header_from, headers, hoist_field, insert_field, mask_field,
    replace_field, routers, set_schema_metadata, timestamp_converter, value_to_key,
};
use crate::{record::Side, section::Section};

/// Reads the keys of a transform. Returns None after recording an error.
type Reader = fn(&mut Section<'_>, Side) -> Option<Arc<dyn Transform>>;

pub(crate) struct Class {
    pub(crate) name: &'static str,
    side: Side,
    /// None for a filter, which drops every record that it is applied to.
    reader: Option<Reader>,
    /// True if it cannot process a plain text value.
    pub(crate) needs_fields: bool,
    pub(crate) is_router: bool,
}

pub(crate) const PACKAGE: &str = "org.apache.kafka.connect.transforms.";

const fn class(name: &'static str, side: Side, reader: Reader) -> Class {
    Class { name, side, reader: Some(reader), needs_fields: false, is_router: false }
}

/// Describes a transform that needs fields.
const fn fields(name: &'static str, side: Side, reader: Reader) -> Class {
    Class { needs_fields: true, ..class(name, side, reader) }
}

const fn router(name: &'static str, reader: Reader) -> Class {
    Class { is_router: true, ..class(name, Side::Value, reader) }
}

/// All transform classes.
pub(crate) const CLASSES: [Class; 26] = [
    class("org.apache.kafka.connect.transforms.Cast$Key", Side::Key, cast::read),
    class("org.apache.kafka.connect.transforms.Cast$Value", Side::Value, cast::read),
    class("org.apache.kafka.connect.transforms.DropHeaders", Side::Value, headers::read_drop),
    fields("org.apache.kafka.connect.transforms.ExtractField$Key", Side::Key, extract_field::read),
    fields("org.apache.kafka.connect.transforms.ExtractField$Value", Side::Value, extract_field::read),
    Class {
        name: "org.apache.kafka.connect.transforms.Filter",
        side: Side::Value,
        reader: None,
        needs_fields: false,
        is_router: false,
    },
    fields("org.apache.kafka.connect.transforms.Flatten$Key", Side::Key, flatten::read),
    fields("org.apache.kafka.connect.transforms.Flatten$Value", Side::Value, flatten::read),
    fields("org.apache.kafka.connect.transforms.HeaderFrom$Key", Side::Key, header_from::read),
    fields("org.apache.kafka.connect.transforms.HeaderFrom$Value", Side::Value, header_from::read),
    class("org.apache.kafka.connect.transforms.HoistField$Key", Side::Key, hoist_field::read),
    class("org.apache.kafka.connect.transforms.HoistField$Value", Side::Value, hoist_field::read),
    fields("org.apache.kafka.connect.transforms.InsertField$Key", Side::Key, insert_field::read),
    fields("org.apache.kafka.connect.transforms.InsertField$Value", Side::Value, insert_field::read),
    class("org.apache.kafka.connect.transforms.InsertHeader", Side::Value, headers::read_insert),
    fields("org.apache.kafka.connect.transforms.MaskField$Key", Side::Key, mask_field::read),
    fields("org.apache.kafka.connect.transforms.MaskField$Value", Side::Value, mask_field::read),
    router("org.apache.kafka.connect.transforms.RegexRouter", routers::read_regex),
    fields("org.apache.kafka.connect.transforms.ReplaceField$Key", Side::Key, replace_field::read),
    fields("org.apache.kafka.connect.transforms.ReplaceField$Value", Side::Value, replace_field::read),
    class("org.apache.kafka.connect.transforms.SetSchemaMetadata$Key", Side::Key, set_schema_metadata::read),
    fields("org.apache.kafka.connect.transforms.SetSchemaMetadata$Value", Side::Value, set_schema_metadata::read),
    class("org.apache.kafka.connect.transforms.TimestampConverter$Key", Side::Key, timestamp_converter::read),
    class("org.apache.kafka.connect.transforms.TimestampConverter$Value", Side::Value, timestamp_converter::read),
    router("org.apache.kafka.connect.transforms.TimestampRouter", routers::read_timestamp),
    fields("org.apache.kafka.connect.transforms.ValueToKey", Side::Value, value_to_key::read),
];

impl Class {
    /// Finds a class by its full name, or by its simple name where Connect accepts that. `Value` alone is ambiguous.
    pub(crate) fn find(name: &str) -> Option<&'static Self> {
        let simple = |class: &&Self| {
            !name.contains('$') && class.name.strip_prefix(PACKAGE).is_some_and(|simple| simple == name)
        };
        CLASSES.iter().find(|class| class.name == name).or_else(|| CLASSES.iter().find(simple))
    }

    pub(crate) const fn is_filter(&self) -> bool {
        self.reader.is_none()
    }

    /// Returns true if it works on the record's value rather than its key.
    pub(crate) fn is_of_value(&self) -> bool {
        self.side == Side::Value
    }

    /// Reads the transform's keys. Returns `Some(None)` for a filter, which has none.
    pub(crate) fn read(&self, section: &mut Section<'_>) -> Option<Option<Arc<dyn Transform>>> {
        match self.reader {
            Some(reader) => reader(section, self.side).map(Some),
            None => Some(None),
        }
    }
}
