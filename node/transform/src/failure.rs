//! The reason a message could not be converted to a record, in Kafka Connect's wording.

use std::fmt;

use crate::exception::{CONFIG, NO_ENVELOPE, RETRIABLE, SERIALIZATION};

/// The processing stage that failed, named as in Connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// A transform or its predicate.
    Transformation,
    KeyConverter,
    /// Includes parsing the payload, if `twinfeed.value.format` requires it.
    ValueConverter,
    HeaderConverter,
}

impl Stage {
    /// Returns the name that Connect uses.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Transformation => "TRANSFORMATION",
            Self::KeyConverter => "KEY_CONVERTER",
            Self::ValueConverter => "VALUE_CONVERTER",
            Self::HeaderConverter => "HEADER_CONVERTER",
        }
    }
}

/// What a failure is due to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The record, which fails the same way on every node and on every attempt. Only this cause obeys `errors.*`.
    Record,
    /// The schema registry has not answered. The record must be converted again later.
    RegistryUnavailable,
    /// There is no usable schema until an operator acts. The record must be converted again later.
    NoSchema,
}

/// The error for a message that cannot be written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub stage: Stage,
    /// The class of the transform or converter.
    pub class: &'static str,
    /// The class of the exception that Connect throws.
    pub exception: &'static str,
    /// The exception's message. It may quote the payload, so keep it out of logs that must not contain payloads.
    pub message: String,
}

impl Failure {
    /// Returns what the failure is due to.
    pub fn cause(&self) -> Cause {
        match self.exception {
            RETRIABLE => Cause::RegistryUnavailable,
            CONFIG => Cause::NoSchema,
            _ => Cause::Record,
        }
    }

    /// Returns false if the message is known to quote no value of the record.
    pub fn may_quote_record(&self) -> bool {
        ![SERIALIZATION, RETRIABLE, CONFIG].contains(&self.exception) && self.message != NO_ENVELOPE
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { stage, class, exception, message } = self;
        write!(f, "error in stage {} in {class}: {exception}: {message}", stage.name())
    }
}

impl std::error::Error for Failure {}
