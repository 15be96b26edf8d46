//! Reads the settings of the login to Amazon MSK: two keys, and the variables of AWS's SDKs for the one source that
//! `kafka.aws_credentials` names. Pure. Errors never quote a variable's value.

use std::{net::IpAddr, path::PathBuf};

use twinfeed_kafka::aws::{Authorization, Credentials, Options, ServiceUrl, Source, parse_time};
use twinfeed_model::{connector::Config, secret::Secret};

use super::{NodeConfig, check::Checker, kafka_login, source::Problem};

const KEY: &str = "kafka.aws_credentials";
const REGION_KEY: &str = "kafka.aws_region";
pub(super) const WEB_IDENTITY_TOKEN_FILE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
pub(super) const CONTAINER_TOKEN_FILE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
pub(super) const CA_BUNDLE: &str = "AWS_CA_BUNDLE";
const RELATIVE_URI: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";

/// The credential endpoints of ECS, and of EKS Pod Identity over IPv4 and IPv6.
const CONTAINER_HOSTS: [&str; 3] = ["169.254.170.2", "169.254.170.23", "fd00:ec2::23"];
/// The longest session name that STS accepts.
const SESSION_NAME_CHARS_MAX: usize = 64;
const A_URL: &str = "must be an http or https URL without a user name";

/// The login as configured.
#[derive(Debug, Clone)]
pub(super) enum AwsLogin {
    Off,
    On(Box<Options>),
    /// It needs variables that this environment does not have.
    Incomplete(Vec<Problem>),
}

/// Reads the login, and adds the Kafka properties that it implies to `config`.
pub(super) fn read(checker: &mut Checker<'_>, environment: &[(String, String)], config: &mut NodeConfig) -> AwsLogin {
    let source = checker.text(KEY);
    let region = checker.text(REGION_KEY);
    if !region.is_empty() && !is_region(&region) {
        checker.problem(REGION_KEY, format!("`{region}` is not a region such as eu-west-1"));
    }
    if source.is_empty() {
        if !region.is_empty() {
            checker.problem(REGION_KEY, format!("has no effect without `{KEY}`; set that too, or remove this"));
        }
        return AwsLogin::Off;
    }
    imply_properties(checker, &mut config.kafka.properties);
    let mut variables = Variables { environment, source: &source, invalid: &mut checker.problems, missing: Vec::new() };
    let region = Some(region).filter(|region| !region.is_empty()).or_else(|| variables.region());
    let source = match source.as_str() {
        "environment" => variables.credentials(),
        "web_identity" => variables.web_identity(region.as_deref(), &config.name),
        "container" => variables.container(),
        "instance_metadata" => variables.instance_metadata(),
        _ => None,
    };
    let ca_file = variables.find(CA_BUNDLE).map(str::to_owned);
    match region.zip(source) {
        Some((region, source)) => AwsLogin::On(Box::new(Options { region, source, ca_file })),
        None => AwsLogin::Incomplete(variables.missing),
    }
}

/// Selects OAUTHBEARER over TLS, and refuses the properties of any other login.
fn imply_properties(checker: &mut Checker<'_>, properties: &mut Config) {
    for (name, value) in &*properties {
        let agrees = match name.as_str() {
            "security.protocol" => value.eq_ignore_ascii_case("sasl_ssl"),
            name if kafka_login::MECHANISM_NAMES.contains(&name) => value == "OAUTHBEARER",
            name => !name.starts_with("sasl."),
        };
        if !agrees {
            let what = format!("`{name}` contradicts `{KEY}`, which logs in with OAUTHBEARER over TLS; remove it");
            checker.problem("kafka.properties", what);
        }
    }
    properties.insert("security.protocol".to_owned(), "sasl_ssl".to_owned());
    properties.insert("sasl.mechanism".to_owned(), "OAUTHBEARER".to_owned());
}

/// The region becomes part of a host name.
fn is_region(text: &str) -> bool {
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9'));
    text.split('-').all(is_word) && text.contains('-') && text.ends_with(|last: char| last.is_ascii_digit())
}

/// The container endpoint gets a secret and returns others, so without TLS it must be on this host.
fn is_protected(url: &ServiceUrl) -> bool {
    let is_loopback =
        |host: &str| host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
    url.plain_host().is_none_or(|host| is_loopback(host) || CONTAINER_HOSTS.contains(&host))
}

struct Variables<'a> {
    environment: &'a [(String, String)],
    /// The value of `KEY`.
    source: &'a str,
    invalid: &'a mut Vec<Problem>,
    missing: Vec<Problem>,
}

impl<'a> Variables<'a> {
    /// Returns a variable's value. An empty one counts as unset.
    fn find(&self, name: &str) -> Option<&'a str> {
        let found = self.environment.iter().find(|(other, _)| other == name);
        found.map(|(_, value)| value.trim()).filter(|value| !value.is_empty())
    }

    /// Returns the name and value of the first of these variables that is set.
    fn first(&self, names: &[&'static str]) -> Option<(&'static str, &'a str)> {
        names.iter().find_map(|name| Some((*name, self.find(name)?)))
    }

    fn required(&mut self, name: &str) -> Option<&'a str> {
        let value = self.find(name);
        if value.is_none() {
            self.add_missing(name, "it");
        }
        value
    }

    fn add_missing(&mut self, name: &str, needed: &str) {
        let what = format!("is not set, but {KEY} = \"{}\" needs {needed}", self.source);
        self.missing.push(Problem::of_variable(name, what));
    }

    /// Passes `parsed` through, and records a problem if it is `None`.
    fn checked<T>(&mut self, name: &str, wanted: &str, parsed: Option<T>) -> Option<T> {
        if parsed.is_none() {
            self.invalid.push(Problem::of_variable(name, wanted));
        }
        parsed
    }

    fn region(&mut self) -> Option<String> {
        let Some((name, region)) = self.first(&["AWS_REGION", "AWS_DEFAULT_REGION"]) else {
            self.add_missing("AWS_REGION", &format!("it or `{REGION_KEY}`"));
            return None;
        };
        self.checked(name, "must be a region such as eu-west-1", is_region(region).then(|| region.to_owned()))
    }

    fn credentials(&mut self) -> Option<Source> {
        const EXPIRATION: &str = "AWS_CREDENTIAL_EXPIRATION";
        let id = self.required("AWS_ACCESS_KEY_ID");
        let secret = self.required("AWS_SECRET_ACCESS_KEY");
        let expires_at_ms = match self.find(EXPIRATION) {
            Some(time) => {
                Some(self.checked(EXPIRATION, "must be a time such as 2030-01-31T12:00:00Z", parse_time(time))?)
            }
            None => None,
        };
        Some(Source::Environment(Credentials {
            access_key_id: id?.to_owned(),
            secret_access_key: Secret::new(secret?),
            session_token: self.find("AWS_SESSION_TOKEN").map(Secret::new),
            expires_at_ms,
        }))
    }

    fn web_identity(&mut self, region: Option<&str>, node: &str) -> Option<Source> {
        const SESSION_NAME: &str = "AWS_ROLE_SESSION_NAME";
        let role_arn = self.required("AWS_ROLE_ARN");
        let token_file = self.required(WEB_IDENTITY_TOKEN_FILE);
        let default_name = || format!("twinfeed-{node}").chars().take(SESSION_NAME_CHARS_MAX).collect();
        let name: String = self.find(SESSION_NAME).map_or_else(default_name, str::to_owned);
        let is_valid = (2..=SESSION_NAME_CHARS_MAX).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte));
        let session_name =
            self.checked(SESSION_NAME, "must be 2 to 64 letters, digits or +=,.@_-", is_valid.then_some(name));
        let sts = match self.first(&["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"]) {
            Some((name, url)) => self.checked(name, A_URL, ServiceUrl::parse(url)),
            None => region.and_then(|region| {
                let country = if region.starts_with("cn-") { ".cn" } else { "" };
                ServiceUrl::parse(&format!("https://sts.{region}.amazonaws.com{country}"))
            }),
        };
        Some(Source::WebIdentity {
            sts: sts?,
            role_arn: role_arn?.to_owned(),
            session_name: session_name?,
            token_file: token_file?.into(),
        })
    }

    fn container(&mut self) -> Option<Source> {
        let url = match self.first(&[RELATIVE_URI, FULL_URI]) {
            Some((RELATIVE_URI, path)) => {
                let url = ServiceUrl::parse(&format!("http://{}{path}", CONTAINER_HOSTS[0]));
                self.checked(RELATIVE_URI, "must be a path that starts with /", url.filter(|_| path.starts_with('/')))
            }
            Some((name, url)) => {
                let wanted = "must be an https URL, or an http URL of a loopback address or of the ECS or EKS agent";
                self.checked(name, wanted, ServiceUrl::parse(url).filter(is_protected))
            }
            None => {
                self.add_missing(RELATIVE_URI, &format!("it or {FULL_URI}"));
                None
            }
        };
        let file = self.find(CONTAINER_TOKEN_FILE).map(PathBuf::from).map(Authorization::File);
        let token = self.find("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(Secret::new).map(Authorization::Token);
        Some(Source::Container { url: url?, authorization: file.or(token) })
    }

    fn instance_metadata(&mut self) -> Option<Source> {
        const DISABLED: &str = "AWS_EC2_METADATA_DISABLED";
        const ENDPOINT: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
        const MODE: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE";
        let is_enabled = !self.find(DISABLED).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        self.checked(DISABLED, &format!("forbids the source that `{KEY}` names; unset it"), is_enabled.then_some(()))?;
        let default = match self.find(MODE).map(str::to_ascii_lowercase).as_deref() {
            None | Some("ipv4") => Some("http://169.254.169.254"),
            Some("ipv6") => Some("http://[fd00:ec2::254]"),
            Some(_) => None,
        };
        let default = self.checked(MODE, "must be IPv4 or IPv6", default)?;
        let url = ServiceUrl::parse(self.find(ENDPOINT).unwrap_or(default));
        Some(Source::InstanceMetadata { url: self.checked(ENDPOINT, A_URL, url)? })
    }
}

#[cfg(test)]
#[path = "aws_login_test.rs"]
mod tests;
