//! Connect's type inference for an untyped text, used for `value.literal` of InsertHeader. `1.0` is the number 1,
//! `2024-01-01` is a date, `[1,2]` is an array, and anything else is a string.

mod common_schema;
mod tokens;

use std::sync::Arc;

use common_schema::{CommonSchema, align};
use tokens::Tokens;

use crate::{
    data::{Decimal, JavaMap, Schema, Type, Value, number::digit, schema::Logical},
    record::Data,
    time::DateFormat,
};

/// The date and time formats. Connect selects one by the length of the text.
const MOMENTS: [(usize, Logical, &str); 3] = [
    (13, Logical::Time, "HH:mm:ss.SSS'Z'"),
    (24, Logical::Timestamp, "yyyy-MM-dd'T'HH:mm:ss.SSS'Z'"),
    (10, Logical::Date, "yyyy-MM-dd"),
];

/// Maximum number of arrays and maps, which bounds the nesting depth.
const CONTAINERS_MAX: usize = 100;

/// An array or map failed to parse. Connect then treats the whole literal as a string.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct NoValue;

/// `Values.parseString`.
///
/// # Errors
/// A description of a literal that Connect supports and this parser does not.
pub(crate) fn parse_literal(text: &str) -> Result<Data, &'static str> {
    if text.is_empty() {
        return Ok(string(text));
    }
    if text.matches(['[', '{']).count() > CONTAINERS_MAX {
        return Err("more than 100 arrays and maps");
    }
    let mut parser = Parser { tokens: Tokens::new(text), text, has_other_keys: false };
    let parsed = parser.parse(false).unwrap_or_else(|NoValue| Some(string(text)));
    if parser.has_other_keys {
        return Err("a map whose keys are no texts");
    }
    Ok(parsed.unwrap_or(Data::NULL))
}

fn typed(kind: Type, value: Value) -> Data {
    Data { schema: Some(Arc::new(Schema::new(kind))), value }
}

fn string(text: &str) -> Data {
    typed(Type::String, Value::string(text))
}

struct Parser<'a> {
    tokens: Tokens,
    text: &'a str,
    has_other_keys: bool,
}

impl Parser<'_> {
    /// Consumes the keyword `word`. Outside of arrays and maps, it must end the literal.
    fn word(&mut self, is_embedded: bool, word: &str) -> bool {
        let start = self.tokens.mark();
        if self.tokens.take(word) && (is_embedded || !self.tokens.has_next()) {
            return true;
        }
        self.tokens.rewind(start);
        false
    }

    /// Parses the next value. `Ok(None)` is null.
    fn parse(&mut self, is_embedded: bool) -> Result<Option<Data>, NoValue> {
        if !self.tokens.has_next() {
            return Ok(None);
        }
        if is_embedded && self.tokens.take("\"") {
            return Ok(Some(self.quoted()));
        }
        if self.word(is_embedded, "null") {
            return Ok(None);
        }
        for (word, value) in [("true", true), ("false", false)] {
            if self.word(is_embedded, word) {
                return Ok(Some(typed(Type::Boolean, Value::Boolean(value))));
            }
        }
        let start = self.tokens.mark();
        let had_other_keys = self.has_other_keys;
        let container = if self.tokens.take("[") {
            Some(self.array())
        } else if self.tokens.take("{") {
            Some(self.map())
        } else {
            None
        };
        match container {
            Some(Ok(container)) => return Ok(Some(container)),
            Some(Err(NoValue)) => {
                self.tokens.rewind(start);
                self.has_other_keys = had_other_keys;
            }
            None => {}
        }
        let token = self.tokens.next();
        match token.trim_matches(|letter| letter <= ' ') {
            "" => Ok(Some(string(&token))),
            trimmed => self.scalar(is_embedded, trimmed).map(Some),
        }
    }

    fn scalar(&mut self, is_embedded: bool, token: &str) -> Result<Data, NoValue> {
        let is_digit = token.chars().next().is_some_and(|letter| digit(letter).is_some());
        if is_digit {
            // The colons split a time into five tokens.
            let start = self.tokens.mark();
            if let Some(moment) = self.tokens.next_four().and_then(|rest| moment(&format!("{token}{rest}"))) {
                return Ok(moment);
            }
            self.tokens.rewind(start);
            if let Some(moment) = moment(token) {
                return Ok(moment);
            }
        }
        if (is_digit || token.starts_with(['+', '-']))
            && let Ok(decimal) = Decimal::parse(token)
        {
            return Ok(number(decimal));
        }
        if is_embedded { Err(NoValue) } else { Ok(string(self.text)) }
    }

    fn quoted(&mut self) -> Data {
        let mut text = String::new();
        while self.tokens.has_next() && !self.tokens.take("\"") {
            text.push_str(&self.tokens.next());
        }
        moment(&text).unwrap_or_else(|| string(&text))
    }

    fn array(&mut self) -> Result<Data, NoValue> {
        let mut values = Vec::new();
        let mut common = CommonSchema::default();
        while self.tokens.has_next() {
            if self.tokens.take("]") {
                let mut schema = Schema::new(Type::Array);
                if let Some(of_values) = common.schema() {
                    values = values.into_iter().map(|value| align(&of_values, value)).collect::<Result<_, _>>()?;
                    schema.values = Some(of_values);
                }
                return Ok(Data { schema: Some(Arc::new(schema)), value: Value::Array(Arc::new(values)) });
            }
            if self.tokens.take(",") {
                return Err(NoValue);
            }
            let value = self.parse(true)?;
            common.merge(value.as_ref());
            values.push(value.map_or(Value::Null, |data| data.value));
            let end = self.tokens.mark();
            if self.tokens.take("]") {
                self.tokens.rewind(end);
            } else if !self.tokens.take(",") {
                return Err(NoValue);
            }
        }
        Err(NoValue)
    }

    fn map(&mut self) -> Result<Data, NoValue> {
        let mut members: JavaMap<Value> = JavaMap::linked();
        let mut of_keys = CommonSchema::default();
        let mut of_values = CommonSchema::default();
        while self.tokens.has_next() {
            if self.tokens.take("}") {
                return finish_map(&members, &of_keys, &of_values);
            }
            if self.tokens.take(",") {
                return Err(NoValue);
            }
            let key = self.parse(true)?.filter(|key| key.value != Value::Null).ok_or(NoValue)?;
            if !self.tokens.take(":") {
                return Err(NoValue);
            }
            let value = self.parse(true)?;
            match &key.value {
                Value::String(name) => {
                    members.put(Arc::clone(name), value.as_ref().map_or(Value::Null, |data| data.value.clone()));
                }
                _ => self.has_other_keys = true,
            }
            self.tokens.take(",");
            of_keys.merge(Some(&key));
            of_values.merge(value.as_ref());
        }
        Err(NoValue)
    }
}

fn finish_map(members: &JavaMap<Value>, of_keys: &CommonSchema, of_values: &CommonSchema) -> Result<Data, NoValue> {
    let mut schema = Schema::new(Type::Map);
    schema.keys = of_keys.schema();
    schema.values = of_values.schema().filter(|_| schema.keys.is_some());
    let mut aligned = JavaMap::linked();
    for (key, value) in members.iter() {
        let value = value.clone();
        aligned.put(Arc::clone(key), schema.values.as_ref().map_or(Ok(value.clone()), |schema| align(schema, value))?);
    }
    Ok(Data { schema: Some(Arc::new(schema)), value: Value::map(aligned) })
}

fn moment(text: &str) -> Option<Data> {
    let text = text.replace("\\:", ":");
    let length = text.chars().count();
    let (_, logical, pattern) = MOMENTS.into_iter().find(|(known, ..)| *known == length)?;
    let (ms, _) = DateFormat::compile(pattern).ok()?.parse(&text, 0)?;
    Some(Data { schema: Some(Arc::new(Schema::logical(logical))), value: Value::Date(ms) })
}

/// Converts a number to the smallest type that holds it.
fn number(decimal: Decimal) -> Data {
    if let Some(long) = decimal.as_exact_long() {
        return if let Ok(small) = i8::try_from(long) {
            typed(Type::Int8, Value::Int8(small))
        } else if let Ok(small) = i16::try_from(long) {
            typed(Type::Int16, Value::Int16(small))
        } else if let Ok(small) = i32::try_from(long) {
            typed(Type::Int32, Value::Int32(small))
        } else {
            typed(Type::Int64, Value::Int64(long))
        };
    }
    let float: f32 = decimal.to_float();
    let double: f64 = decimal.to_float();
    if float.is_finite() && decimal.scale != 0 {
        typed(Type::Float32, Value::Float32(float))
    } else if double.is_finite() && decimal.scale != 0 {
        typed(Type::Float64, Value::Float64(double))
    } else {
        let mut schema = Schema::logical(Logical::Decimal);
        schema.scale = Some(decimal.scale);
        Data { schema: Some(Arc::new(schema)), value: Value::Decimal(Arc::new(decimal)) }
    }
}
