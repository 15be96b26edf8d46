//! Kafka's exceptions as users see them: a class and a message. `chain` adds the stage in which they occurred.

pub(crate) const SERIALIZATION: &str = "org.apache.kafka.common.errors.SerializationException";
pub(crate) const RETRIABLE: &str = "org.apache.kafka.connect.errors.RetriableException";
pub(crate) const CONFIG: &str = "org.apache.kafka.common.config.ConfigException";

/// The message for the commonest mistake. It quotes no record, and names the remedy.
pub(crate) const NO_ENVELOPE: &str = "JsonConverter with schemas.enable requires \"schema\" and \"payload\" fields and may not contain additional \
    fields. If you are trying to deserialize plain JSON data, set schemas.enable=false in your converter \
    configuration.";

/// An exception that Connect would throw.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exception {
    pub class: &'static str,
    pub message: String,
}

impl std::fmt::Display for Exception {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Exception {}

const fn of(class: &'static str, message: String) -> Exception {
    Exception { class, message }
}

/// Creates a `DataException`, for an unsuitable value.
pub(crate) fn data(message: impl Into<String>) -> Exception {
    of("org.apache.kafka.connect.errors.DataException", message.into())
}

/// Creates the exception for a record that does not fit its registered schema. `message` must not quote a value.
pub(crate) fn serialization(message: impl Into<String>) -> Exception {
    of(SERIALIZATION, message.into())
}

/// Creates the exception for a schema that has not arrived yet.
pub(crate) fn retriable(message: impl Into<String>) -> Exception {
    of(RETRIABLE, message.into())
}

/// Creates the exception for a schema that only an operator can provide.
pub(crate) fn blocked(message: impl Into<String>) -> Exception {
    of(CONFIG, message.into())
}

pub(crate) fn schema_builder(message: impl Into<String>) -> Exception {
    of("org.apache.kafka.connect.errors.SchemaBuilderException", message.into())
}

pub(crate) fn connect(message: impl Into<String>) -> Exception {
    of("org.apache.kafka.connect.errors.ConnectException", message.into())
}

pub(crate) fn illegal_argument(message: impl Into<String>) -> Exception {
    of("java.lang.IllegalArgumentException", message.into())
}

/// Creates the exception that Connect throws on an unexpected null.
pub(crate) fn null_pointer(message: impl Into<String>) -> Exception {
    of("java.lang.NullPointerException", message.into())
}

/// Creates the error for printing bytes. Connect would write a memory address, which differs on every attempt.
pub(crate) fn unprintable() -> Exception {
    data("Bytes have no text that is the same on every node; use JsonConverter, which writes them as Base64")
}
