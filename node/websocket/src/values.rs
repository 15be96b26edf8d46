//! The values that one connection's templates refer to, and the filling in of those templates. Secrets are resolved once,
//! when the connection is dialed; times and signatures are computed for each message.

use std::collections::BTreeMap;

use bytes::Bytes;
use twinfeed_model::{
    encoding::Encoding,
    message_match::Pointer,
    rule_keys::VARIABLE_PREFIX,
    secret::Secret,
    spec::{Computation, HttpCall, SigningKey, VariableSpec},
    template::{Piece, Reference, ServerMessages, Template, TimeFormat},
};
use twinfeed_net::{Error, Redactor, SecretReader};

use super::{
    escaping::{EscapedText, Place},
    server_values::ServerValues,
    signing,
};

/// No `Debug`: nearly all of it is secret.
#[derive(Default)]
pub(super) struct Values {
    /// With their secrets resolved.
    variables: Vec<VariableSpec>,
    responses: BTreeMap<String, Bytes>,
    pub(super) greeting: Bytes,
    pub(super) cursor: Option<String>,
    counter: u64,
    pub(super) sent: Redactor,
}

impl Values {
    pub(super) async fn new(variables: &[VariableSpec], secrets: SecretReader<'_>) -> Result<Self, Error> {
        let mut values = Self::default();
        for mut named in variables.iter().cloned() {
            for template in named.variable.templates_mut() {
                values.resolve_secrets(template, secrets).await?;
            }
            values.variables.push(named);
        }
        Ok(values)
    }

    /// Parses a configured text and resolves its secrets.
    pub(super) async fn template(&mut self, text: &Secret, secrets: SecretReader<'_>) -> Result<Template, Error> {
        let mut template = Template::parse(text.expose()).map_err(|error| Error::Unusable(error.to_string()))?;
        self.resolve_secrets(&mut template, secrets).await?;
        Ok(template)
    }

    pub(super) async fn resolve_secrets(
        &mut self,
        template: &mut Template,
        secrets: SecretReader<'_>,
    ) -> Result<(), Error> {
        resolve_secrets(template, secrets, &mut self.sent).await
    }

    /// Returns the HTTP calls, each after those that it uses, and whether each follows the greeting.
    pub(super) fn calls(&self) -> impl Iterator<Item = (&str, &HttpCall, bool)> {
        self.variables.iter().filter_map(|named| match &named.variable {
            Computation::Http(call) => Some((named.name.as_str(), call, named.follows_greeting)),
            _ => None,
        })
    }

    /// Returns the texts that the variables are computed from.
    pub(super) fn templates(&self) -> impl Iterator<Item = &Template> {
        self.variables.iter().flat_map(|named| named.variable.templates())
    }

    pub(super) fn set_response(&mut self, name: &str, body: Bytes) {
        self.responses.insert(name.to_owned(), body);
    }

    /// Begins a message or request that is sent at `now_ns`.
    pub(super) fn at(&mut self, now_ns: u64) -> Moment<'_> {
        let Self { variables, responses, greeting, cursor, counter, sent } = self;
        let (counted, computed, answered) = Default::default();
        Moment {
            variables,
            responses,
            greeting,
            cursor: cursor.as_deref(),
            counter,
            sent,
            now_ns,
            counted,
            computed,
            answered,
            server_values: None,
        }
    }
}

/// The values of one message or request: it has one time, one counter value and one value of each variable.
pub(super) struct Moment<'a> {
    variables: &'a [VariableSpec],
    responses: &'a BTreeMap<String, Bytes>,
    greeting: &'a [u8],
    cursor: Option<&'a str>,
    counter: &'a mut u64,
    pub(super) sent: &'a mut Redactor,
    now_ns: u64,
    counted: bool,
    computed: BTreeMap<&'a str, Vec<u8>>,
    /// The message that this one answers.
    pub(super) answered: &'a [u8],
    /// Set for a message on an open connection.
    pub(super) server_values: Option<&'a ServerValues>,
}

impl Moment<'_> {
    pub(super) fn text(&mut self, template: &Template, place: Place) -> Result<String, Error> {
        let bytes = self.bytes(template, place).map_err(Error::Unusable)?;
        String::from_utf8(bytes).map_err(|_| Error::Unusable("a variable's value is not text".into()))
    }

    /// Like `text`, for a configured text whose secrets are not resolved yet.
    pub(super) async fn resolve(
        &mut self,
        text: &Secret,
        place: Place,
        secrets: SecretReader<'_>,
    ) -> Result<String, Error> {
        let mut template = Template::parse(text.expose()).map_err(|error| Error::Unusable(error.to_string()))?;
        resolve_secrets(&mut template, secrets, self.sent).await?;
        self.text(&template, place)
    }

    fn bytes(&mut self, template: &Template, place: Place) -> Result<Vec<u8>, String> {
        let mut text = EscapedText::new(place);
        for piece in &template.0 {
            match piece {
                Piece::Text(literal) => text.literal(literal.expose().as_bytes()),
                Piece::Value(Reference::Field(field)) => {
                    text.literal(field.find(self.answered).unwrap_or("null").as_bytes())
                }
                Piece::Value(reference) => text.value(self.value(reference)?.as_deref()),
            }
        }
        Ok(text.finish())
    }

    fn value(&mut self, reference: &Reference) -> Result<Option<Vec<u8>>, String> {
        if let Some((messages, pointer)) = reference.server_member() {
            let latest = self.server_values.and_then(|values| values.latest(messages, pointer));
            if messages == ServerMessages::Acknowledgements {
                let secret = latest.ok_or_else(|| format!("no acknowledgement has had {pointer} yet"))?;
                self.sent.note_computed(&String::from_utf8_lossy(secret));
            }
            return Ok(latest.map(<[u8]>::to_vec));
        }
        let secret = match reference {
            Reference::Time { format, offset_ns } => {
                return time(i128::from(self.now_ns) + offset_ns, *format).map(Some);
            }
            Reference::Counter => {
                *self.counter += u64::from(!std::mem::replace(&mut self.counted, true));
                return Ok(Some(self.counter.to_string().into()));
            }
            Reference::Cursor => return Ok(self.cursor.map(Into::into)),
            Reference::Field(_) => return Ok(None),
            Reference::Greeting(pointer) => {
                member(self.greeting, pointer).ok_or_else(|| format!("the greeting has no {pointer}"))?
            }
            Reference::Variable { name, member } => {
                self.variable(name, member.as_ref()).map_err(|why| format!("{VARIABLE_PREFIX}{name}: {why}"))?
            }
        };
        match reference {
            Reference::Variable { name, .. } if !self.responses.contains_key(name) => {
                self.sent.note_computed(&String::from_utf8_lossy(&secret))
            }
            // These last as long as the connection.
            _ => self.sent.note(&String::from_utf8_lossy(&secret)),
        }
        Ok(Some(secret))
    }

    fn variable(&mut self, name: &str, pointer: Option<&Pointer>) -> Result<Vec<u8>, String> {
        if let Some(value) = self.computed.get(name) {
            return Ok(value.clone());
        }
        let named = self.variables.iter().find(|named| named.name == name).ok_or("it is not defined")?;
        let value = match &named.variable {
            Computation::Http(call) => {
                let body = self.responses.get(name).ok_or("it has not been called on this connection")?;
                let Some(pointer) = pointer.or(call.pointer.as_ref()) else { return Ok(body.trim_ascii().to_vec()) };
                return member(body, pointer).ok_or_else(|| format!("the response has no {pointer}"));
            }
            Computation::Random => Encoding::Hex.encode(&rand::random::<[u8; 16]>()),
            Computation::Digest { key, message, hash, encoding } => {
                let key = key.as_ref().map(|key| self.key(key)).transpose()?;
                encoding.encode(&signing::digest(*hash, key.as_deref(), &self.bytes(message, Place::Verbatim)?))
            }
            Computation::Signature { key, message, algorithm, encoding } => {
                let (key, message) = (self.key(key)?, self.bytes(message, Place::Verbatim)?);
                encoding.encode(&signing::signature(*algorithm, &key, &message).map_err(|error| error.to_string())?)
            }
            Computation::Jwt { key, algorithm, header, claims } => {
                let header = self.bytes(header, Place::Message)?;
                let claims = self.bytes(claims, Place::Message)?;
                signing::jwt(*algorithm, &self.key(key)?, &header, &claims).map_err(|error| error.to_string())?
            }
        };
        self.computed.insert(&named.name, value.clone());
        Ok(value)
    }

    fn key(&mut self, key: &SigningKey) -> Result<Vec<u8>, String> {
        let text = self.bytes(&key.text, Place::Verbatim)?;
        key.encoding.decode(&text).ok_or_else(|| "the key does not have the encoding in .key.encoding".into())
    }
}

async fn resolve_secrets(template: &mut Template, secrets: SecretReader<'_>, sent: &mut Redactor) -> Result<(), Error> {
    for piece in &mut template.0 {
        if let Piece::Text(text) = piece {
            *text = Secret::new(secrets.resolve(text, sent).await?);
        }
    }
    Ok(())
}

/// Returns a member of a JSON document, unless it is missing or `null`.
pub(super) fn member(json: &[u8], pointer: &Pointer) -> Option<Vec<u8>> {
    pointer.find(json).filter(|raw| *raw != "null")?;
    pointer.text(json).map(|text| text.as_bytes().to_vec())
}

fn time(at_ns: i128, format: TimeFormat) -> Result<Vec<u8>, String> {
    let text = match format {
        TimeFormat::Units(unit_ns) => (at_ns / i128::from(unit_ns)).to_string(),
        TimeFormat::Iso => {
            let at =
                jiff::Timestamp::from_nanosecond(at_ns).map_err(|_| "the offset of ${time:iso} is out of range")?;
            format!("{at:.3}")
        }
    };
    Ok(text.into())
}

#[cfg(test)]
#[path = "values_test.rs"]
mod tests;
