//! The message types that stand for a scalar.

use prost_reflect::{FieldDescriptor, MapKey, MessageDescriptor};

pub(super) enum Known {
    Timestamp,
    Date,
    TimeOfDay,
    Decimal,
    /// With its only field.
    Wrapper(FieldDescriptor),
}

impl Known {
    pub(super) fn of(message: &MessageDescriptor) -> Option<Self> {
        match message.full_name() {
            "google.protobuf.Timestamp" => Some(Self::Timestamp),
            "google.type.Date" => Some(Self::Date),
            "google.type.TimeOfDay" => Some(Self::TimeOfDay),
            "confluent.type.Decimal" => Some(Self::Decimal),
            name if name.starts_with("google.protobuf.") && name.ends_with("Value") => {
                let is_scalar = |field: &FieldDescriptor| field.kind().as_message().is_none();
                message.get_field_by_name("value").filter(is_scalar).map(Self::Wrapper)
            }
            _ => None,
        }
    }
}

/// Returns the scale that the option `confluent.field_meta` gives a decimal field.
pub(super) fn declared_scale(field: &FieldDescriptor) -> Option<i32> {
    let options = field.options();
    let (_, meta) = options.extensions().find(|(extension, _)| extension.full_name() == "confluent.field_meta")?;
    let parameters = meta.as_message()?.get_field_by_name("params")?;
    parameters.as_map()?.get(&MapKey::String("scale".to_owned()))?.as_str()?.parse().ok()
}
