//! Compiles a registered `.proto` file with its imports.

use std::collections::BTreeMap;

use prost_reflect::FileDescriptor;
use protox::{
    Compiler, Error,
    file::{File, FileResolver, GoogleFileResolver},
};

use super::{
    super::{RegisteredSchema, UnusableSchema},
    built_in,
};
use crate::json::from_base64;

const ROOT: &str = "registered-schema.proto";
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

pub(super) fn compile(schema: &RegisteredSchema) -> Result<FileDescriptor, UnusableSchema> {
    let given = schema.references.iter().cloned().chain([(ROOT.to_owned(), schema.text.clone())]);
    let files = Files(built_in::files().chain(given).collect());
    if files.0.values().any(|text| nesting(text) > NESTING_MAX) {
        return Err(UnusableSchema::TooDeep { levels_max: NESTING_MAX });
    }
    let mut compiler = Compiler::with_file_resolver(files);
    let pool =
        compiler.open_file(ROOT).map_err(|error| UnusableSchema::NotCompiled(error.to_string()))?.descriptor_pool();
    pool.get_file_by_name(ROOT).ok_or_else(|| UnusableSchema::NotCompiled("it cannot be compiled".to_owned()))
}

/// Returns the greatest number of brackets that are open at once, outside comments and strings.
fn nesting(text: &str) -> usize {
    // A bracket closes only one of its own kind.
    let mut open = [0_usize; 3];
    let mut deepest = 0;
    let mut rest = text.as_bytes();
    while let Some(byte) = rest.split_off_first() {
        let after = |end: &[u8], from: usize| {
            let found = rest[from..].windows(end.len()).position(|window| window == end);
            found.map_or(rest.len(), |at| from + at + end.len())
        };
        let skipped = match (byte, rest.first()) {
            (b'/', Some(b'/')) => after(b"\n", 1),
            (b'/', Some(b'*')) => after(b"*/", 1),
            (b'"' | b'\'', _) => string_length(rest, *byte),
            _ => 0,
        };
        rest = &rest[skipped..];
        if let Some(kind) = b"{[<".iter().position(|bracket| bracket == byte) {
            open[kind] += 1;
            deepest = deepest.max(open.iter().sum());
        } else if let Some(kind) = b"}]>".iter().position(|bracket| bracket == byte) {
            open[kind] = open[kind].saturating_sub(1);
        }
    }
    deepest
}

/// Returns the length of the rest of a string, with its closing quote. The parser also ends a string at the end of its line.
fn string_length(rest: &[u8], quote: u8) -> usize {
    let mut is_escaped = false;
    let end = rest.iter().position(|byte| {
        let is_end = *byte == b'\n' || *byte == quote && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        is_end
    });
    end.map_or(rest.len(), |at| at + 1)
}
