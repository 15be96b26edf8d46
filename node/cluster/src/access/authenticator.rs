//! Authentication by the node's root token, the cluster's tokens, signed tokens (JWTs) and client certificates.

use std::{collections::BTreeMap, str::FromStr};

use aws_lc_rs::{constant_time::verify_slices_are_equal, digest};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use twinfeed_model::access::{AccessRole, Pattern, SecretHash, Token};

use super::{
    denial::{Denial, TOKEN_UNKNOWN},
    issuer::{Issuer, is_signed},
    principal::{AuthMethod, Principal},
};

/// The principal name for the root token.
const ROOT: &str = "root";
/// Certificates issued for a cluster name their holder as `twinfeed://CLUSTER/client/NAME`.
const SCHEME: &str = "twinfeed://";

/// A node's own authentication settings. They apply in addition to the cluster's tokens.
#[derive(Debug, Clone, Default)]
pub struct Authenticator {
    /// The cluster name, as it appears in certificates issued for the cluster.
    pub cluster: String,
    pub root: Option<SecretHash>,
    pub certificates: Vec<CertificateRule>,
    pub issuer: Option<Issuer>,
}

/// A rule that gives certificate holders a role: `NAME=ROLE` or `NAME=ROLE:CONNECTORS`. In both patterns `*` matches any text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateRule {
    pub name: Pattern,
    pub role: AccessRole,
    pub connectors: Pattern,
}

impl FromStr for CertificateRule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, rest) = text.split_once('=').ok_or_else(|| format!("`{text}` is not of the form name=role"))?;
        let (role, connectors) = rest.split_once(':').unwrap_or((rest, ""));
        if name.trim().is_empty() {
            return Err(format!("`{text}` has an empty name; use * to match every certificate"));
        }
        Ok(Self { name: Pattern::new(name), role: role.trim().parse()?, connectors: Pattern::new(connectors) })
    }
}

/// The credentials that a caller presented.
#[derive(Debug, Clone, Copy, Default)]
pub struct PresentedCredentials<'a> {
    /// The `Authorization` header.
    pub authorization: Option<&'a str>,
    /// The names in the verified client certificate; empty if there is none.
    pub certificate: &'a [String],
}

/// Returns the hash under which a secret is stored.
pub fn hash_of(secret: &str) -> SecretHash {
    let digest = digest::digest(&digest::SHA256, secret.as_bytes());
    SecretHash(digest.as_ref().try_into().expect("SHA-256 has 32 bytes"))
}

impl Authenticator {
    /// Whether this node has authentication configured, independently of the cluster's tokens.
    pub fn is_configured(&self) -> bool {
        self.root.is_some() || !self.certificates.is_empty() || self.issuer.is_some()
    }

    /// Whether authentication is off.
    pub fn is_open(&self, tokens: &BTreeMap<String, Token>) -> bool {
        !self.is_configured() && tokens.is_empty()
    }

    /// Authenticates a caller. A token takes precedence over a certificate, because it is sent deliberately.
    ///
    /// # Errors
    /// [`Denial::Unknown`], with what to do next.
    pub fn authenticate(
        &self,
        tokens: &BTreeMap<String, Token>,
        presented: PresentedCredentials<'_>,
        now_ms: u64,
    ) -> Result<Principal, Denial> {
        if self.is_open(tokens) {
            return Ok(Principal::anonymous());
        }
        match presented.authorization {
            Some(header) => {
                let (user, secret) = credentials(header)?;
                match self.issuer.as_ref().filter(|_| is_signed(&secret)) {
                    Some(issuer) => issuer.authenticate(&secret),
                    None => self.by_secret(tokens, user.as_deref(), &secret, now_ms),
                }
            }
            None if presented.certificate.is_empty() => {
                Err(Denial::unauthenticated("NO_CREDENTIALS", "authentication required: no token was given"))
            }
            None => self.by_certificate(presented.certificate),
        }
    }

    /// Compares every hash, each in constant time, so that timing reveals nothing about any of them.
    fn by_secret(
        &self,
        tokens: &BTreeMap<String, Token>,
        user: Option<&str>,
        secret: &str,
        now_ms: u64,
    ) -> Result<Principal, Denial> {
        let hash = hash_of(secret);
        let same = |known: &SecretHash| verify_slices_are_equal(&known.0, &hash.0).is_ok();
        let is_root = self.root.as_ref().is_some_and(same);
        let found = tokens.iter().filter(|(_, token)| same(&token.hash)).fold(None, |_, found| Some(found));
        let unknown = || Denial::unauthenticated(TOKEN_UNKNOWN, "the token is unknown to this cluster");
        if is_root && user.is_none_or(|user| user == ROOT) {
            let anonymous = Principal::anonymous();
            return Ok(Principal { name: ROOT.to_owned(), known_by: AuthMethod::RootToken, ..anonymous });
        }
        let (name, token) = found.filter(|(name, _)| user.is_none_or(|user| user == *name)).ok_or_else(unknown)?;
        if token.revoked_at_ms > 0 {
            return Err(Denial::unauthenticated(
                "TOKEN_REVOKED",
                format!("the token {name} has been revoked: ask for a new one"),
            ));
        }
        if !token.is_valid(now_ms) {
            return Err(Denial::unauthenticated(
                "TOKEN_EXPIRED",
                format!("the token {name} has expired: ask for a new one"),
            ));
        }
        let role = token.role;
        let connectors = token.connectors.clone();
        Ok(Principal { name: name.clone(), role, connectors, known_by: AuthMethod::Token })
    }

    /// The first rule that matches one of the names applies.
    fn by_certificate(&self, names: &[String]) -> Result<Principal, Denial> {
        let names = self.client_names(names);
        let fitting =
            self.certificates.iter().find_map(|rule| Some((rule, names.iter().find(|name| rule.name.matches(name))?)));
        let Some((rule, name)) = fitting else {
            let why = format!(
                "the certificate of {} has no role: add a rule to access.certificates, or use a token",
                names.first().copied().unwrap_or("this caller")
            );
            return Err(Denial::unauthenticated("CERTIFICATE_WITHOUT_ROLE", why));
        };
        let role = rule.role;
        let connectors = rule.connectors.clone();
        Ok(Principal { name: (*name).to_owned(), role, connectors, known_by: AuthMethod::Certificate })
    }

    /// A certificate issued for a cluster identifies only a client of that cluster. Node certificates identify no caller.
    fn client_names<'a>(&self, names: &'a [String]) -> Vec<&'a str> {
        if !names.iter().any(|name| name.starts_with(SCHEME)) {
            return names.iter().map(String::as_str).collect();
        }
        let client =
            |name: &'a String| name.strip_prefix(SCHEME)?.strip_prefix(&self.cluster)?.strip_prefix("/client/");
        names.iter().filter_map(client).collect()
    }
}

/// Parses an `Authorization` header into the user (basic scheme only) and the secret.
fn credentials(header: &str) -> Result<(Option<String>, String), Denial> {
    let malformed = || {
        Denial::unauthenticated(
            "CREDENTIALS_MALFORMED",
            "malformed authorization header: expected `Bearer TOKEN`, or `Basic` with NAME:TOKEN in base64",
        )
    };
    let (scheme, value) = header.trim().split_once(' ').ok_or_else(malformed)?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Ok((None, value.trim().to_owned()));
    }
    if !scheme.eq_ignore_ascii_case("basic") {
        return Err(malformed());
    }
    let decoded = BASE64_STANDARD.decode(value.trim()).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let (user, secret) = decoded.as_deref().and_then(|text| text.split_once(':')).ok_or_else(malformed)?;
    Ok((Some(user.to_owned()), secret.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(secret: &str, expires_at_ms: u64, revoked_at_ms: u64) -> Token {
        Token {
            hash: hash_of(secret),
            role: AccessRole::Operate,
            connectors: Pattern::new("btc-*"),
            created_by: "root".into(),
            created_at_ms: 1,
            expires_at_ms,
            revoked_at_ms,
        }
    }

    fn gate() -> Authenticator {
        let rules = ["alice=admin", "ci-*=operate:team-a-*", "*.example.com=read"];
        Authenticator {
            cluster: "prod".into(),
            root: Some(hash_of("the root's")),
            certificates: rules.iter().map(|rule| rule.parse().expect("a rule")).collect(),
            issuer: None,
        }
    }

    fn outcome(
        authenticator: &Authenticator,
        tokens: &BTreeMap<String, Token>,
        credentials: PresentedCredentials<'_>,
    ) -> Result<String, &'static str> {
        let known = authenticator.authenticate(tokens, credentials, 100).map_err(|denial| denial.reason())?;
        Ok(format!("{} {} {}", known.name, known.role, known.connectors.as_str()))
    }

    #[test]
    fn the_hash_is_standard_sha256() {
        let hash = String::from(hash_of("abc"));
        assert_eq!(hash, "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
    }

    #[test]
    fn secrets_authenticate_and_only_their_holders_learn_of_expiry_or_revocation() {
        let tokens = [("ann", token("a", 0, 0)), ("old", token("o", 100, 0)), ("bad", token("b", 0, 5))];
        let tokens: BTreeMap<String, Token> = tokens.map(|(name, token)| (name.to_owned(), token)).into();
        let basic = |text: &str| format!("Basic {}", BASE64_STANDARD.encode(text));
        for (header, expected) in [
            ("Bearer a".to_owned(), Ok("ann operate btc-*")),
            ("bearer  a ".to_owned(), Ok("ann operate btc-*")),
            (basic("ann:a"), Ok("ann operate btc-*")),
            (basic("bob:a"), Err("TOKEN_UNKNOWN")),
            (basic("old:a"), Err("TOKEN_UNKNOWN")),
            ("Bearer the root's".to_owned(), Ok("root admin ")),
            (basic("root:the root's"), Ok("root admin ")),
            (basic("ann:the root's"), Err("TOKEN_UNKNOWN")),
            ("Bearer o".to_owned(), Err("TOKEN_EXPIRED")),
            ("Bearer b".to_owned(), Err("TOKEN_REVOKED")),
            ("Bearer c".to_owned(), Err("TOKEN_UNKNOWN")),
            ("Bearer ".to_owned(), Err("CREDENTIALS_MALFORMED")),
            ("a".to_owned(), Err("CREDENTIALS_MALFORMED")),
            ("Digest a".to_owned(), Err("CREDENTIALS_MALFORMED")),
            (basic("a"), Err("CREDENTIALS_MALFORMED")),
            ("Basic !".to_owned(), Err("CREDENTIALS_MALFORMED")),
        ] {
            let presented = PresentedCredentials { authorization: Some(&header), certificate: &["alice".to_owned()] };
            let found = outcome(&gate(), &tokens, presented);
            assert_eq!(found.as_deref().map_err(|why| *why), expected, "{header}");
        }
        assert_eq!(outcome(&gate(), &tokens, PresentedCredentials::default()), Err("NO_CREDENTIALS"));
    }

    #[test]
    fn certificates_have_the_role_of_the_first_matching_rule() {
        for (names, expected) in [
            (&["alice"][..], Ok("alice admin ")),
            (&["ci-7"], Ok("ci-7 operate team-a-*")),
            (&["x", "a.example.com"], Ok("a.example.com read ")),
            (&["bob"], Err("CERTIFICATE_WITHOUT_ROLE")),
            (&["twinfeed://prod/client/alice"], Ok("alice admin ")),
            (&["twinfeed://test/client/alice"], Err("CERTIFICATE_WITHOUT_ROLE")),
            (&["twinfeed://production/client/alice"], Err("CERTIFICATE_WITHOUT_ROLE")),
            (&["twinfeed://prod/node/alice", "alice"], Err("CERTIFICATE_WITHOUT_ROLE")),
        ] {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let found =
                outcome(&gate(), &BTreeMap::new(), PresentedCredentials { authorization: None, certificate: &names });
            assert_eq!(found.as_deref().map_err(|why| *why), expected, "{names:?}");
        }
        for bad in ["alice", "=admin", "alice=root", "alice=admin-ish"] {
            assert!(bad.parse::<CertificateRule>().is_err(), "{bad}");
        }
    }

    #[test]
    fn a_cluster_is_open_until_it_has_a_key_or_a_token() {
        let open = Authenticator::default();
        assert_eq!(outcome(&open, &BTreeMap::new(), PresentedCredentials::default()).as_deref(), Ok("anybody admin "));
        // An expired token counts too: the expiry of the last token must not turn authentication off.
        let tokens = BTreeMap::from([("old".to_owned(), token("o", 1, 0))]);
        assert_eq!(outcome(&open, &tokens, PresentedCredentials::default()), Err("NO_CREDENTIALS"));
        assert_eq!(outcome(&gate(), &BTreeMap::new(), PresentedCredentials::default()), Err("NO_CREDENTIALS"));
    }
}
