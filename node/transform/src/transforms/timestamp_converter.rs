//! TimestampConverter: converts between timestamp representations.

use std::sync::Arc;

use super::{Transform, edit_map, require_struct};
use crate::{
    cache::SchemaCache,
    data::{Field, Schema, Type, Value, schema::Logical},
    exception::{Exception, connect, data, null_pointer},
    record::{ChainRecord, Data, RecordPart},
    section::Section,
    time::{DAY_MS, DateFormat, print_iso},
};

const PURPOSE: &str = "converting timestamp formats";
/// 1 January 2026: the time by which two-digit years are read in a record without a timestamp. It must not vary.
const WITHOUT_TIMESTAMP_MS: i64 = 1_767_225_600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    String,
    Unix,
    Date,
    Time,
    Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Precision {
    Seconds,
    Milliseconds,
    Microseconds,
    Nanoseconds,
}

#[derive(Debug)]
struct TimestampConverter {
    side: RecordPart,
    /// The field to convert; empty for the whole value.
    field: Arc<str>,
    target: Form,
    format: Option<DateFormat>,
    precision: Precision,
    uses_defaults: bool,
    /// A time that Connect would silently change is an error, as in a sink.
    is_strict: bool,
    schemas: SchemaCache<Arc<Schema>>,
}

const FORMS: [(&str, Form); 5] = [
    ("string", Form::String),
    ("unix", Form::Unix),
    ("Date", Form::Date),
    ("Time", Form::Time),
    ("Timestamp", Form::Timestamp),
];

const PRECISIONS: [(&str, Precision); 4] = [
    ("nanoseconds", Precision::Nanoseconds),
    ("microseconds", Precision::Microseconds),
    ("milliseconds", Precision::Milliseconds),
    ("seconds", Precision::Seconds),
];

fn pick<T: Copy>(table: &[(&str, T)], name: &str) -> Option<T> {
    table.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)
}

pub(super) fn read(section: &mut Section<'_>, side: RecordPart) -> Option<Arc<dyn Transform>> {
    let uses_defaults = section.uses_defaults();
    let field = Arc::from(section.optional("field").unwrap_or_default());
    let precision = section.choice("unix.precision", &PRECISIONS.map(|(name, _)| name), "milliseconds");
    let format = read_format(section);
    section.required("target.type")?;
    let target = pick(&FORMS, section.choice("target.type", &FORMS.map(|(name, _)| name), "")?)?;
    let format = format?;
    if target == Form::String && format.is_none() {
        let message = "TimestampConverter requires format option to be specified when using string timestamps";
        section.error("format", message, "for example yyyy-MM-dd'T'HH:mm:ss.SSSXXX");
        return None;
    }
    if let Some(letter) = format.as_ref().and_then(DateFormat::unread_letter).filter(|_| target != Form::String) {
        let message = format!("Twinfeed cannot parse timestamps by weeks (pattern letter `{letter}`)");
        section.error("format", message, "for years and days use yyyy and dd");
        return None;
    }
    Some(Arc::new(TimestampConverter {
        side,
        field,
        target,
        format,
        precision: pick(&PRECISIONS, precision?)?,
        uses_defaults,
        is_strict: section.is_sink,
        schemas: SchemaCache::default(),
    }))
}

/// Reads the optional `format`. Returns None after recording an error if it is invalid.
fn read_format(section: &mut Section<'_>) -> Option<Option<DateFormat>> {
    let pattern = section.optional("format").unwrap_or_default();
    if pattern.is_empty() {
        return Some(None);
    }
    match DateFormat::compile(&pattern) {
        Ok(format) => {
            format.mistake().into_iter().for_each(|why| section.warn("format", format!("can give wrong times: {why}")));
            Some(Some(format))
        }
        Err(why) => {
            let message = format!(
                "TimestampConverter requires a SimpleDateFormat-compatible pattern for string timestamps: {pattern}"
            );
            section.error("format", message, why.to_string());
            None
        }
    }
}

fn wrong_time(format: &DateFormat, effect: &str) -> Exception {
    let why =
        format.mistake().unwrap_or("a field is out of range, or a fraction of a second does not have three digits");
    data(format!("The pattern ({}) would {effect}: {why}", format.pattern))
}

fn form_of_schema(schema: &Schema) -> Result<Form, Exception> {
    match (schema.as_logical(), schema.kind) {
        (Some(Logical::Timestamp), _) => Ok(Form::Timestamp),
        (Some(Logical::Date), _) => Ok(Form::Date),
        (Some(Logical::Time), _) => Ok(Form::Time),
        (_, Type::String) => Ok(Form::String),
        (_, Type::Int64) => Ok(Form::Unix),
        _ => Err(connect(format!("Schema {schema} does not correspond to a known timestamp type format"))),
    }
}

fn form_of_value(value: &Value) -> Result<Form, Exception> {
    match value {
        Value::Date(_) => Ok(Form::Timestamp),
        Value::Int64(_) => Ok(Form::Unix),
        Value::String(_) => Ok(Form::String),
        _ => Err(data(format!("TimestampConverter does not support class {} objects as timestamps", value.class()))),
    }
}

impl TimestampConverter {
    fn target_schema(&self, is_optional: bool) -> Schema {
        let schema = match self.target {
            Form::String => Schema::new(Type::String),
            Form::Unix => Schema::new(Type::Int64),
            Form::Date => Schema::logical(Logical::Date),
            Form::Time => Schema::logical(Logical::Time),
            Form::Timestamp => Schema::logical(Logical::Timestamp),
        };
        schema.optional(is_optional)
    }

    fn read(&self, value: &Value, form: Form, now_ms: i64) -> Result<i64, Exception> {
        match (form, value) {
            (Form::String, Value::String(text)) => {
                let format = self.format.as_ref().ok_or_else(|| {
                    null_pointer(
                        "Cannot invoke \"java.text.SimpleDateFormat.parse(String)\" because \"config.format\" is null",
                    )
                })?;
                let pattern = &format.pattern;
                match format.parse(text, now_ms) {
                    Some((ms, is_exact)) if is_exact || !self.is_strict => Ok(ms),
                    Some((ms, _)) => Err(wrong_time(format, &format!("read value ({text}) as {}", print_iso(ms)))),
                    None => Err(data(format!(
                        "Could not parse timestamp: value ({text}) does not match pattern ({pattern})"
                    ))),
                }
            }
            (Form::Unix, Value::Int64(number)) => Ok(match self.precision {
                Precision::Seconds => number.saturating_mul(1000),
                Precision::Milliseconds => *number,
                Precision::Microseconds => number / 1000,
                Precision::Nanoseconds => number / 1_000_000,
            }),
            (Form::Date | Form::Time | Form::Timestamp, Value::Date(ms)) => Ok(*ms),
            (form, other) => {
                let expected = match form {
                    Form::String => "string timestamp to be a String",
                    Form::Unix => "Unix timestamp to be a Long",
                    Form::Date => "Date to be a java.util.Date",
                    Form::Time => "Time to be a java.util.Date",
                    Form::Timestamp => "Timestamp to be a java.util.Date",
                };
                Err(data(format!("Expected {expected}, but found class {}", other.class())))
            }
        }
    }

    fn write(&self, ms: i64) -> Value {
        match self.target {
            Form::String => Value::string(self.format.as_ref().map(|format| format.print(ms)).unwrap_or_default()),
            Form::Unix => Value::Int64(match self.precision {
                Precision::Seconds => ms / 1000,
                Precision::Milliseconds => ms,
                Precision::Microseconds => ms.saturating_mul(1000),
                Precision::Nanoseconds => ms.saturating_mul(1_000_000),
            }),
            Form::Date => Value::Date(ms.wrapping_sub(ms.rem_euclid(DAY_MS))),
            Form::Time => Value::Date(ms.rem_euclid(DAY_MS)),
            Form::Timestamp => Value::Date(ms),
        }
    }

    fn convert(&self, value: &Value, schema: Option<&Schema>, now_ms: i64) -> Result<Value, Exception> {
        // Connect checks the schema first, even if the value is null.
        let form = schema.map(form_of_schema).transpose()?;
        if *value == Value::Null {
            return Ok(Value::Null);
        }
        let form = form.map_or_else(|| form_of_value(value), Ok)?;
        let ms = self.read(value, form, now_ms)?;
        match self.format.as_ref().filter(|it| self.is_strict && self.target == Form::String && it.misprints(ms)) {
            Some(format) => Err(wrong_time(format, &format!("write {} as {}", print_iso(ms), format.print(ms)))),
            None => Ok(self.write(ms)),
        }
    }

    fn convert_field(&self, schema: &Arc<Schema>, value: &Value, now_ms: i64) -> Result<Data, Exception> {
        let old = if *value == Value::Null { None } else { Some(require_struct(value, PURPOSE)?) };
        let new_schema = self.schemas.get(schema, || {
            let field = |field: &Field| {
                let converted =
                    (field.name == self.field).then(|| Arc::new(self.target_schema(field.schema.is_optional)));
                Field::new(&field.name, converted.unwrap_or_else(|| Arc::clone(&field.schema)))
            };
            let new = Schema::of_fields(schema.fields()?.iter().map(field).collect())?;
            Ok(Arc::new(new.named_as(schema).optional(schema.is_optional)))
        })?;
        let Some(old) = old else { return Ok(Data { schema: Some(new_schema), value: Value::Null }) };
        let new = old.rebuild(&new_schema, self.uses_defaults, |field, value| {
            if field.name == self.field { self.convert(value, Some(&field.schema), now_ms) } else { Ok(value.clone()) }
        })?;
        Ok(Data { schema: Some(new_schema), value: Value::structure(new) })
    }
}

impl Transform for TimestampConverter {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
        let Data { schema, value } = record.get(self.side);
        let now_ms = record.timestamp_ms.unwrap_or(WITHOUT_TIMESTAMP_MS);
        let converted = match schema {
            Some(schema) if self.field.is_empty() => {
                let new_schema = self.schemas.get(schema, || Ok(Arc::new(self.target_schema(schema.is_optional))))?;
                Data { schema: Some(new_schema), value: self.convert(value, Some(schema), now_ms)? }
            }
            Some(schema) => self.convert_field(schema, value, now_ms)?,
            None if self.field.is_empty() || *value == Value::Null => {
                Data::schemaless(self.convert(value, None, now_ms)?)
            }
            None => {
                return edit_map(record, self.side, PURPOSE, |map, _| {
                    let moment = self.convert(map.get(&self.field).unwrap_or(&Value::Null), None, now_ms)?;
                    map.put(Arc::clone(&self.field), moment);
                    Ok(())
                });
            }
        };
        record.set(self.side, converted);
        Ok(())
    }
}
