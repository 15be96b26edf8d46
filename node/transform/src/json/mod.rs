//! JSON parsing and writing compatible with Connect's JsonConverter, which uses Jackson.

mod names;
mod read;
mod scan;
mod write;

pub(crate) use read::{Numbers, Reader, invalid, read};
pub(crate) use write::{base64, from_base64, write_string};
