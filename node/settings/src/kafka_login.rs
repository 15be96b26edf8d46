//! Checks that the SASL properties describe a login that can succeed. librdkafka accepts several that cannot, and
//! words its refusals for developers. Pure. No message quotes a value.

use twinfeed_model::connector::Config;

/// librdkafka's two names for the mechanism.
pub(super) const MECHANISM_NAMES: [&str; 2] = ["sasl.mechanism", "sasl.mechanisms"];
const WITH_PASSWORD: [&str; 4] = ["PLAIN", "SCRAM-SHA-1", "SCRAM-SHA-256", "SCRAM-SHA-512"];
const SUPPORTED: &str = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER";

/// Why the login cannot succeed, and what to set.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum LoginError {
    #[error("`sasl.mechanism` and `sasl.mechanisms` are one setting, but differ; remove one")]
    TwoMechanisms,
    #[error("`sasl.mechanism`: remove it and set `kafka.aws_credentials` for IAM")]
    MskMechanism,
    #[error("`sasl.mechanism` is unknown: use {SUPPORTED}, in upper case")]
    UnknownMechanism,
    #[error("`security.protocol` asks for SASL, so set `sasl.mechanism` to {SUPPORTED}")]
    NoMechanism,
    #[error("`sasl.mechanism`: Kerberos is not supported; use {SUPPORTED}")]
    Kerberos,
    #[error("OAUTHBEARER has no source of tokens: set `sasl.oauthbearer.method` to oidc, or `kafka.aws_credentials`")]
    NoTokenSource,
    #[error("{mechanism} needs `{property}`, which is not set or empty")]
    MissingProperty { mechanism: String, property: &'static str },
}

/// Returns the security protocol in lower case.
pub(super) fn protocol(properties: &Config) -> String {
    properties.get("security.protocol").map_or("plaintext".to_owned(), |name| name.to_ascii_lowercase())
}

/// Returns whether librdkafka fetches tokens from an OpenID Connect provider.
pub(super) fn is_oidc(properties: &Config) -> bool {
    properties.get("sasl.oauthbearer.method").is_some_and(|method| method.eq_ignore_ascii_case("oidc"))
}

/// Returns a warning if there are SASL properties that have no effect. `has_tokens` says that the node itself supplies
/// OAUTHBEARER tokens.
pub(super) fn check(properties: &Config, has_tokens: bool) -> Result<Option<&'static str>, LoginError> {
    let [mechanism, alias] = MECHANISM_NAMES.map(|name| properties.get(name).map(String::as_str));
    if mechanism.zip(alias).is_some_and(|(mechanism, alias)| mechanism != alias) {
        return Err(LoginError::TwoMechanisms);
    }
    let is_empty = |name: &&str| properties.get(*name).is_none_or(String::is_empty);
    match mechanism.or(alias) {
        Some("AWS_MSK_IAM") => Err(LoginError::MskMechanism),
        Some(name) if !WITH_PASSWORD.contains(&name) && !matches!(name, "OAUTHBEARER" | "GSSAPI") => {
            Err(LoginError::UnknownMechanism)
        }
        _ if !protocol(properties).starts_with("sasl_") => {
            let is_ignored = properties.keys().any(|name| name.starts_with("sasl."));
            Ok(is_ignored.then_some("`sasl.*` has no effect unless `security.protocol` is sasl_ssl or sasl_plaintext"))
        }
        None => Err(LoginError::NoMechanism),
        Some("GSSAPI") => Err(LoginError::Kerberos),
        Some("OAUTHBEARER") if has_tokens || is_oidc(properties) => Ok(None),
        Some("OAUTHBEARER") => Err(LoginError::NoTokenSource),
        Some(name) => match ["sasl.username", "sasl.password"].into_iter().find(is_empty) {
            Some(empty) => Err(LoginError::MissingProperty { mechanism: name.to_owned(), property: empty }),
            None => Ok(None),
        },
    }
}
