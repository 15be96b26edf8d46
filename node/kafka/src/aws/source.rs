//! The four sources of credentials, and the requests that each takes. A token file is read for every request, because
//! the platform replaces it.

use std::path::{Path, PathBuf};

use http::Method;
use twinfeed_model::secret::Secret;
use twinfeed_telemetry::cause;

use super::{
    credentials::Credentials,
    error::Error,
    response,
    service::{Call, Service, ServiceUrl},
};

/// Maximum size of a token file, in bytes. STS accepts tokens of up to 20,000 characters.
const TOKEN_FILE_BYTES_MAX: u64 = 64 * 1024;
/// Lifetime of a session with the instance metadata service. It serves only the next two requests.
const METADATA_SESSION_S: &str = "60";
const METADATA_ROLES: &str = "/latest/meta-data/iam/security-credentials/";

/// Where a node gets its credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// The node's variables, as they were when it started.
    Environment(Credentials),
    /// STS, in exchange for an OpenID Connect token.
    WebIdentity {
        sts: ServiceUrl,
        role_arn: String,
        /// Must not change while the node runs: a broker refuses another principal on an open connection.
        session_name: String,
        token_file: PathBuf,
    },
    /// The credential endpoint of ECS or of EKS Pod Identity.
    Container { url: ServiceUrl, authorization: Option<Authorization> },
    /// The role of an EC2 instance, through IMDSv2.
    InstanceMetadata { url: ServiceUrl },
}

/// The `Authorization` header for the container endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Authorization {
    Token(Secret),
    File(PathBuf),
}

impl Source {
    /// Gets the current credentials. `ca_file` has CAs to trust in addition to the public ones.
    ///
    /// # Errors
    /// When a token file is unusable, or the service does not answer with credentials.
    pub async fn fetch(&self, ca_file: Option<&str>) -> Result<Credentials, Error> {
        let service = |name, url| Service { name, url, ca_file };
        match self {
            Self::Environment(credentials) => Ok(credentials.clone()),
            Self::WebIdentity { sts, role_arn, session_name, token_file } => {
                let secret = read_token(token_file).await?;
                let body = form_urlencoded::Serializer::new(String::new())
                    .append_pair("Action", "AssumeRoleWithWebIdentity")
                    .append_pair("Version", "2011-06-15")
                    .append_pair("RoleArn", role_arn)
                    .append_pair("RoleSessionName", session_name)
                    .append_pair("WebIdentityToken", secret.expose())
                    .finish();
                let header = Some(("content-type", "application/x-www-form-urlencoded"));
                credentials(&service("STS", sts), Call { method: Method::POST, path: "", header, body, secret }).await
            }
            Self::Container { url, authorization } => {
                let token = match authorization {
                    Some(Authorization::Token(token)) => Some(token.clone()),
                    Some(Authorization::File(path)) => Some(read_token(path).await?),
                    None => None,
                };
                let header = token.as_ref().map(|token| ("authorization", token.expose()));
                let call = Call { header, secret: token.clone().unwrap_or_default(), ..Call::default() };
                credentials(&service("the container credential endpoint", url), call).await
            }
            Self::InstanceMetadata { url } => of_instance(&service("the instance metadata service", url)).await,
        }
    }
}

async fn credentials(service: &Service<'_>, call: Call<'_>) -> Result<Credentials, Error> {
    response::credentials(&service.call(call).await?).map_err(|field| service.malformed(field))
}

/// Opens a session, asks for the name of the instance's role, and then for its credentials. Never falls back to IMDSv1.
async fn of_instance(service: &Service<'_>) -> Result<Credentials, Error> {
    let header = Some(("x-aws-ec2-metadata-token-ttl-seconds", METADATA_SESSION_S));
    let open = Call { method: Method::PUT, path: "/latest/api/token", header, ..Call::default() };
    let session = service.call(open).await.map_err(|error| match error {
        Error::NoResponse { service, why } => {
            let why = format!("{why}; in a container, the instance needs a metadata hop limit of 2");
            Error::NoResponse { service, why }
        }
        other => other,
    })?;
    let session = session.trim();
    let header = Some(("x-aws-ec2-metadata-token", session));
    let get = |path| Call { path, header, secret: Secret::new(session), ..Call::default() };
    let roles = service.call(get(METADATA_ROLES)).await.map_err(|error| match error {
        Error::Refused { service, status: 404, .. } => {
            Error::Refused { service, status: 404, detail: "; attach an IAM role to the instance".to_owned() }
        }
        other => other,
    })?;
    let is_name = |name: &&str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte));
    let role = roles.split_whitespace().next().filter(is_name).ok_or_else(|| service.malformed("role name"))?;
    let path = format!("{METADATA_ROLES}{role}");
    credentials(service, get(&path)).await
}

async fn read_token(path: &Path) -> Result<Secret, Error> {
    let unusable = |why: String| Error::TokenFile { path: path.to_owned(), why };
    let unreadable = |error: std::io::Error| unusable(format!("cannot be read: {}", cause::describe(&error)));
    let kind = tokio::fs::metadata(path).await.map_err(unreadable)?;
    if !kind.is_file() || kind.len() > TOKEN_FILE_BYTES_MAX {
        return Err(unusable(format!("must be a regular file of at most {TOKEN_FILE_BYTES_MAX} bytes")));
    }
    match tokio::fs::read_to_string(path).await.map_err(unreadable)?.trim() {
        "" => Err(unusable("is empty".to_owned())),
        token => Ok(Secret::new(token)),
    }
}
