//! The calls of Confluent's Schema Registry API.

use std::{sync::OnceLock, time::Duration};

use http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::json;
use twinfeed_model::{
    feed_url::FeedUrl,
    spec::{RegistryLogin, RegistrySpec},
};
use twinfeed_net::{Client, DialOptions, HttpError, Redactor, Request, Response, basic_authorization};
use twinfeed_transform::{RegisteredSchema, SchemaError, SchemaFormat, SchemaQuery, SchemaRequest};

const RESPONSE_BYTES_MAX: usize = 4 << 20;
const REFERENCES_MAX: usize = 200;
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// The characters of a subject that are percent-encoded in a path.
const ESCAPED: percent_encoding::AsciiSet = NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// The members of any response that are needed.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Body {
    id: Option<u32>,
    /// Includes the context, unless that is the default one.
    subject: Option<String>,
    schema: Option<String>,
    #[serde(rename = "schemaType")]
    format: Option<String>,
    references: Option<Vec<Reference>>,
    error_code: u32,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

/// A call without a result.
enum CallError {
    /// The registry itself says that there is no such thing. A bare 404 means a wrong URL instead.
    NotFound(String),
    Other(SchemaError),
}

impl From<CallError> for SchemaError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::NotFound(why) => Self::Refused(why),
            CallError::Other(error) => error,
        }
    }
}

pub(super) struct RegistryClient<'a> {
    spec: &'a RegistrySpec,
    dial: &'a DialOptions,
    http: Client<'a>,
    /// Receives the first `Retry-After` of a response.
    retry_after: &'a OnceLock<Duration>,
}

impl<'a> RegistryClient<'a> {
    pub(super) fn new(spec: &'a RegistrySpec, dial: &'a DialOptions, retry_after: &'a OnceLock<Duration>) -> Self {
        let proxy = spec.proxy.as_ref();
        let ca_file = spec.ca_file.as_deref();
        let http = Client { proxy, ca_file, connect_ms: spec.connect_ms, step_ms: spec.read_ms, ..dial.client() };
        Self { spec, dial, http, retry_after }
    }

    /// Fetches a schema. An id is looked up in the context that has `subject_of_id`.
    pub(super) async fn schema(
        &self,
        request: &SchemaRequest,
        subject_of_id: Option<&str>,
    ) -> Result<RegisteredSchema, SchemaError> {
        let body = match &request.query {
            SchemaQuery::OfRecord { id } | SchemaQuery::Configured { id } => {
                let query = subject_of_id.map(|subject| format!("?subject={}", utf8_percent_encode(subject, &ESCAPED)));
                match self.call(&format!("/schemas/ids/{id}{}", query.unwrap_or_default()), None).await {
                    Err(CallError::NotFound(_)) if matches!(request.query, SchemaQuery::OfRecord { .. }) => {
                        return Err(SchemaError::UnknownId(*id));
                    }
                    body => Body { id: Some(*id), ..body? },
                }
            }
            SchemaQuery::Latest { subject } => self.call(&path(subject, "/versions/latest"), None).await?,
            SchemaQuery::Register { subject, schema } => {
                self.post(&path(subject, "/versions"), schema, request.format).await?
            }
            SchemaQuery::LookUp { subject, schema } => self.post(&path(subject, ""), schema, request.format).await?,
        };
        let Body { id: Some(id), schema: Some(text), subject, format, references, .. } = body else {
            return Err(SchemaError::Refused("the schema registry's response has no id or no schema".to_owned()));
        };
        let asked = if let SchemaQuery::Latest { subject } = &request.query { Some(&**subject) } else { subject_of_id };
        let subject = subject.as_deref().or(asked).unwrap_or_default();
        Ok(RegisteredSchema {
            id,
            format,
            text,
            references: self.references(in_context_of(subject, references)).await?,
        })
    }

    async fn post(&self, path: &str, schema: &str, format: SchemaFormat) -> Result<Body, CallError> {
        let mut body = json!({ "schema": schema });
        if format != SchemaFormat::Avro {
            body["schemaType"] = format.name().into();
        }
        let path = format!("{path}{}", if self.spec.normalizes { "?normalize=true" } else { "" });
        let id = self.call(&path, Some(body.to_string())).await?.id;
        Ok(Body { id, schema: Some(schema.to_owned()), ..Body::default() })
    }

    /// Fetches the referenced schemas depth first, each once, and returns them with the deepest first.
    async fn references(&self, of_root: Vec<Reference>) -> Result<Vec<(String, String)>, SchemaError> {
        let mut done = Vec::new();
        let mut seen = Vec::new();
        let mut open = vec![(None, of_root.into_iter())];
        while let Some((parent, children)) = open.last_mut() {
            let Some(Reference { name, subject, version }) = children.find(|it| !seen.contains(&it.name)) else {
                done.extend(parent.take());
                open.pop();
                continue;
            };
            if seen.len() == REFERENCES_MAX {
                return Err(SchemaError::Refused(format!("the schema has more than {REFERENCES_MAX} references")));
            }
            let version = if version < 0 { "latest".to_owned() } else { version.to_string() };
            // Old records still need a version that has been soft-deleted.
            let body = self.call(&path(&subject, &format!("/versions/{version}?deleted=true")), None).await?;
            seen.push(name.clone());
            open.push((
                Some((name, body.schema.unwrap_or_default())),
                in_context_of(&subject, body.references).into_iter(),
            ));
        }
        Ok(done)
    }

    /// Calls each instance in turn, until one gives an answer of its own.
    async fn call(&self, path: &str, body: Option<String>) -> Result<Body, CallError> {
        let mut last = String::new();
        for url in &self.spec.urls {
            let mut sent = Redactor::default();
            let response = match self.send(url, path, body.as_deref(), &mut sent).await {
                Ok(response) => response,
                Err(why) => {
                    last = format!("the schema registry {} is unavailable: {why}", url.public);
                    continue;
                }
            };
            if let Some(delay) = response.retry_after() {
                self.retry_after.get_or_init(|| delay);
            }
            let status = response.status;
            let parsed = serde_json::from_slice::<Body>(&response.body).ok();
            last = format!("the schema registry {} {}, for {path}", url.public, response.refusal(&sent));
            match parsed {
                Some(body) if status.is_success() => return Ok(body),
                Some(body) if status == StatusCode::NOT_FOUND && body.error_code / 100 == 404 => {
                    return Err(CallError::NotFound(last));
                }
                _ if status.is_server_error() || matches!(status.as_u16(), 408 | 429) => {}
                _ => return Err(CallError::Other(SchemaError::Refused(last))),
            }
        }
        Err(CallError::Other(SchemaError::Unavailable(last)))
    }

    async fn send(
        &self,
        url: &FeedUrl,
        path: &str,
        body: Option<&str>,
        sent: &mut Redactor,
    ) -> Result<Response, String> {
        let reason = |error| HttpError::Connect(error).to_string();
        let mut endpoint = self.http.endpoint(url, sent).await.map_err(reason)?;
        endpoint.path_and_query = format!("{}{path}", endpoint.path_and_query.trim_end_matches('/'));
        let basic = |user_info: &[u8], sent: &mut Redactor| {
            basic_authorization(user_info, sent).to_str().ok().map(str::to_owned)
        };
        let mut bearer = None;
        let authorization = match &self.spec.login {
            None => endpoint.user_info.as_ref().and_then(|user_info| basic(user_info, sent)),
            Some(RegistryLogin::Basic(secret)) => {
                basic(self.http.secrets.resolve(secret, sent).await.map_err(reason)?.as_bytes(), sent)
            }
            Some(RegistryLogin::Token(secret)) => {
                Some(format!("Bearer {}", self.http.secrets.resolve(secret, sent).await.map_err(reason)?))
            }
            Some(RegistryLogin::OAuth2(oauth2)) => Some(format!(
                "Bearer {}",
                bearer.insert(self.dial.bearer(oauth2, self.http).await.map_err(reason)?).text
            )),
        };
        if let Some(value) = &authorization {
            sent.note_header("authorization", value);
        }
        let mut headers = self.spec.headers.clone();
        headers.extend(authorization.map(|value| ("Authorization".to_owned(), value)));
        headers.extend(body.map(|_| ("Content-Type".to_owned(), MEDIA_TYPE.to_owned())));
        let request = Request {
            method: if body.is_some() { Method::POST } else { Method::GET },
            headers,
            body: body.unwrap_or_default().to_owned().into(),
            response_bytes_max: RESPONSE_BYTES_MAX,
            client_pem: self.spec.client_pem.as_ref(),
            ..Request::get(&endpoint)
        };
        let response = self.http.send(&request, sent).await.map_err(|error| error.to_string())?;
        if let Some(bearer) = &bearer
            && response.status == StatusCode::UNAUTHORIZED
        {
            bearer.refused();
        }
        Ok(response)
    }
}

/// Gives the references that name no context that of the subject which refers to them, such as `:.shop:`.
fn in_context_of(subject: &str, references: Option<Vec<Reference>>) -> Vec<Reference> {
    let mut references = references.unwrap_or_default();
    if let Some((context, _)) = subject.strip_prefix(":.").and_then(|rest| rest.split_once(':')) {
        for reference in references.iter_mut().filter(|it| !it.subject.starts_with(":.")) {
            reference.subject = format!(":.{context}:{}", reference.subject);
        }
    }
    references
}

fn path(subject: &str, rest: &str) -> String {
    format!("/subjects/{}{rest}", utf8_percent_encode(subject, &ESCAPED))
}
