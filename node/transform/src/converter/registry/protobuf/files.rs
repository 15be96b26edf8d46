//! Compiles a registered `.proto` file with its imports.

use std::collections::BTreeMap;

use prost_reflect::FileDescriptor;
use protox::{
    Compiler, Error,
    file::{File, FileResolver, GoogleFileResolver},
};

use super::super::RegisteredSchema;
use crate::json::from_base64;

const ROOT: &str = "registered-schema.proto";
const DECIMAL: &str =
    "package confluent.type; message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }";
/// The files that a registry knows without a reference, besides `google/protobuf`, reduced to what conversion needs.
const BUILT_IN: [(&str, &str); 5] = [
    ("confluent/type/decimal.proto", DECIMAL),
    ("confluent/types/decimal.proto", DECIMAL),
    ("google/type/date.proto", "package google.type; message Date { int32 year = 1; int32 month = 2; int32 day = 3; }"),
    (
        "google/type/timeofday.proto",
        "package google.type; message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }",
    ),
    (
        "confluent/meta.proto",
        r#"package confluent; import "google/protobuf/descriptor.proto";
        message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; }
        extend google.protobuf.FileOptions { Meta file_meta = 1088; }
        extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
        extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
        extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
        extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }"#,
    ),
];
/// The parser is recursive, and has no limit of its own.
const NESTING_MAX: usize = 64;

struct Files(BTreeMap<String, String>);

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        if let Ok(file) = GoogleFileResolver::new().open_file(name) {
            return Ok(file);
        }
        let text = self.0.get(name).ok_or_else(|| Error::file_not_found(name))?;
        // Some clients register a serialised descriptor, and some registries return it as it came.
        match from_base64(text).and_then(|bytes| File::decode_file_descriptor_proto(&*renamed(bytes, name)).ok()) {
            Some(file) => Ok(file),
            None => File::from_source(name, text),
        }
    }
}

/// Appends the field `name` to a serialised file descriptor. The last occurrence of a field counts.
fn renamed(mut descriptor: Vec<u8>, name: &str) -> Vec<u8> {
    super::encode::put_sized(&mut descriptor, 1, name.as_bytes());
    descriptor
}

pub(super) fn compile(schema: &RegisteredSchema) -> Result<FileDescriptor, String> {
    let built_in = BUILT_IN.map(|(name, text)| (name.to_owned(), format!("syntax = \"proto3\"; {text}")));
    let given = schema.references.iter().cloned().chain([(ROOT.to_owned(), schema.text.clone())]);
    let files = Files(built_in.into_iter().chain(given).collect());
    if files.0.values().any(|text| nesting(text) > NESTING_MAX) {
        return Err(format!("it is nested more than {NESTING_MAX} levels"));
    }
    let mut compiler = Compiler::with_file_resolver(files);
    let pool = compiler.open_file(ROOT).map_err(|error| error.to_string())?.descriptor_pool();
    pool.get_file_by_name(ROOT).ok_or_else(|| "it cannot be compiled".to_owned())
}

fn nesting(text: &str) -> usize {
    let depths = text.bytes().scan(0_usize, |depth, letter| {
        *depth = (*depth + usize::from(letter == b'{')).saturating_sub(usize::from(letter == b'}'));
        Some(*depth)
    });
    depths.max().unwrap_or(0)
}
