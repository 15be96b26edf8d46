//! Tokens signed by an OpenID Connect provider. `jsonwebtoken` verifies them, and rules map their claims to roles.
//! The provider's keys are fetched elsewhere and passed in.

use std::{
    fmt,
    str::FromStr,
    sync::{
        Arc, PoisonError, RwLock,
        atomic::{AtomicBool, Ordering},
    },
};

use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header, Validation, decode, decode_header, errors::ErrorKind, jwk};
use serde::Deserialize;
use serde_json::Value;

use super::{
    authenticator::CertificateRule,
    denial::Denial,
    principal::{AuthMethod, Principal},
};

/// Claims that name the caller, in order of preference. `sub` is always present but rarely readable.
const NAMES: [&str; 3] = ["preferred_username", "email", "sub"];

/// A trusted issuer, and the roles that its tokens grant.
#[derive(Debug, Clone)]
pub struct Issuer {
    /// The expected `iss` claim.
    pub url: String,
    /// A value that the `aud` claim must contain.
    pub audience: String,
    pub rules: Vec<ClaimRule>,
    pub keys: IssuerKeys,
}

/// `CLAIM:VALUE=ROLE` or `CLAIM:VALUE=ROLE:CONNECTORS`; a claim that begins with `/` is a JSON pointer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimRule {
    claim: String,
    /// The rule's name pattern is matched against the claim's value.
    rule: CertificateRule,
}

impl FromStr for ClaimRule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let malformed = || format!("`{text}` is not of the form claim:value=role");
        let (left, _) = text.split_once('=').ok_or_else(malformed)?;
        // The claim's name may be a URL, which contains colons.
        let (claim, value) = left.rsplit_once(':').ok_or_else(malformed)?;
        if claim.trim().is_empty() {
            return Err(malformed());
        }
        let rule = format!("{value}{}", &text[left.len()..]).parse()?;
        Ok(Self { claim: claim.trim().to_owned(), rule })
    }
}

/// The issuer's current signing keys. Clones share them.
#[derive(Clone, Default)]
pub struct IssuerKeys {
    keys: Arc<RwLock<Vec<jwk::Jwk>>>,
    is_one_missing: Arc<AtomicBool>,
}

impl IssuerKeys {
    /// Replaces the keys with those of a JSON Web Key Set, and returns how many are usable.
    ///
    /// # Errors
    /// When the set is malformed or has no usable key. The previous keys are kept.
    pub fn replace(&self, set: &[u8]) -> Result<usize, String> {
        let set: RawKeySet =
            serde_json::from_slice(set).map_err(|error| format!("is not a JSON Web Key Set: {error}"))?;
        let keys = set.keys.into_iter().filter_map(|key| serde_json::from_value(key).ok());
        let keys: Vec<jwk::Jwk> = keys.filter(is_for_signatures).collect();
        if keys.is_empty() {
            return Err("has no usable signing key".to_owned());
        }
        let count = keys.len();
        *self.keys.write().unwrap_or_else(PoisonError::into_inner) = keys;
        Ok(count)
    }

    /// Returns and clears the flag that a token signed with an unknown key was presented.
    pub fn take_missing(&self) -> bool {
        self.is_one_missing.swap(false, Ordering::Relaxed)
    }

    fn find(&self, header: &Header) -> Result<DecodingKey, Denial> {
        let keys = self.keys.read().unwrap_or_else(PoisonError::into_inner);
        let found = match &header.kid {
            Some(kid) => keys.iter().find(|key| key.common.key_id.as_ref() == Some(kid)),
            None => keys.first().filter(|_| keys.len() == 1),
        };
        let key = found.and_then(|key| DecodingKey::from_jwk(key).ok());
        key.ok_or_else(|| {
            self.is_one_missing.store(true, Ordering::Relaxed);
            untrusted("its signing key is not among the issuer's known keys; if the key is new, try again in a minute")
        })
    }
}

impl fmt::Debug for IssuerKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("IssuerKeys")
    }
}

/// A key set. Keys of unknown types are ignored rather than treated as errors (RFC 7517, section 5).
#[derive(Deserialize)]
struct RawKeySet {
    keys: Vec<Value>,
}

/// Not all providers name an algorithm, so the key's type and use decide.
fn is_for_signatures(key: &jwk::Jwk) -> bool {
    let is_other = matches!(key.common.public_key_use, Some(jwk::PublicKeyUse::Encryption));
    let is_shared = matches!(key.algorithm, jwk::AlgorithmParameters::OctetKey(_));
    !is_other && !is_shared && DecodingKey::from_jwk(key).is_ok()
}

/// Whether a secret is a JWT. Cluster tokens are not.
pub(super) fn is_signed(secret: &str) -> bool {
    decode_header(secret).is_ok()
}

fn untrusted(why: &str) -> Denial {
    Denial::unauthenticated("TOKEN_UNTRUSTED", format!("the signed token was rejected: {why}"))
}

impl Issuer {
    /// Verifies a token and returns its principal.
    pub(super) fn authenticate(&self, token: &str) -> Result<Principal, Denial> {
        let header = decode_header(token).map_err(|error| untrusted(&error.to_string()))?;
        // Any party that can verify an HMAC can also forge it.
        if header.alg.family() == AlgorithmFamily::Hmac {
            return Err(untrusted("HMAC algorithms are not accepted"));
        }
        let key = self.keys.find(&header)?;
        let mut validation = Validation::new(header.alg);
        validation.validate_nbf = true;
        validation.set_issuer(&[&self.url]);
        validation.set_audience(&[&self.audience]);
        validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        let claims = decode::<Value>(token, &key, &validation).map_err(|error| match error.kind() {
            ErrorKind::ExpiredSignature => {
                Denial::unauthenticated("TOKEN_EXPIRED", "the signed token has expired: log in again")
            }
            ErrorKind::InvalidAudience => untrusted(&format!("its audience is not `{}`", self.audience)),
            ErrorKind::InvalidIssuer => untrusted(&format!("its issuer is not `{}`", self.url)),
            _ => untrusted(&error.to_string()),
        })?;
        self.principal_of(&claims.claims)
    }

    /// The first matching rule applies.
    fn principal_of(&self, claims: &Value) -> Result<Principal, Denial> {
        let name = NAMES.into_iter().find_map(|claim| claims.get(claim)?.as_str()).unwrap_or("nobody").to_owned();
        let found =
            self.rules.iter().find(|rule| values(claims, &rule.claim).any(|value| rule.rule.name.matches(value)));
        let Some(ClaimRule { rule, .. }) = found else {
            let why = format!("{name} has no role: add a rule to access.claims, or use a cluster token");
            return Err(Denial::unauthenticated("CLAIMS_WITHOUT_ROLE", why));
        };
        Ok(Principal { name, role: rule.role, connectors: rule.connectors.clone(), known_by: AuthMethod::Issuer })
    }
}

/// The values of a claim, which is a string or an array of strings.
fn values<'a>(claims: &'a Value, claim: &str) -> impl Iterator<Item = &'a str> {
    let found = if claim.starts_with('/') { claims.pointer(claim) } else { claims.get(claim) };
    let several = found.and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
    found.into_iter().chain(several).filter_map(Value::as_str)
}

#[cfg(test)]
mod tests {
    use jsonwebtoken::{Algorithm, EncodingKey, encode, get_current_timestamp};
    use serde_json::json;

    use super::*;

    const URL: &str = "https://login.example/ops";

    struct Signer(EncodingKey, &'static str);

    impl Signer {
        fn new(kid: &'static str) -> Self {
            let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
            Self(EncodingKey::from_ec_der(&key.serialize_der()), kid)
        }

        fn public(&self) -> Value {
            let mut key = jwk::Jwk::from_encoding_key(&self.0, Algorithm::ES256).expect("a public key");
            key.common.key_id = Some(self.1.to_owned());
            serde_json::to_value(key).expect("JSON")
        }

        fn sign(&self, changes: &Value) -> String {
            let mut claims = json!({
                "iss": URL, "aud": ["account", "twinfeed"], "exp": get_current_timestamp() + 600, "sub": "7f3a",
                "preferred_username": "ann", "groups": ["staff", "ops"], "realm_access": {"roles": ["reader"]},
            });
            for (name, value) in changes.as_object().expect("an object") {
                claims[name] = value.clone();
            }
            let header = Header { kid: Some(self.1.to_owned()), ..Header::new(Algorithm::ES256) };
            encode(&header, &claims, &self.0).expect("signed")
        }
    }

    fn issuer(rules: &[&str], signers: &[&Signer]) -> Issuer {
        let keys = IssuerKeys::default();
        let set = json!({"keys": signers.iter().map(|signer| signer.public()).collect::<Vec<_>>()});
        assert_eq!(keys.replace(set.to_string().as_bytes()), Ok(signers.len()));
        let rules = rules.iter().map(|rule| rule.parse().expect("a rule")).collect();
        Issuer { url: URL.to_owned(), audience: "twinfeed".to_owned(), rules, keys }
    }

    fn outcome(issuer: &Issuer, token: &str) -> Result<String, &'static str> {
        let known = issuer.authenticate(token).map_err(|denial| denial.reason())?;
        Ok(format!("{} {} {}", known.name, known.role, known.connectors.as_str()))
    }

    #[test]
    fn a_token_of_the_issuer_for_our_audience_authenticates() {
        let signer = Signer::new("a");
        let stranger = Signer::new("a");
        let issuer = issuer(&["groups:ops=operate:btc-*"], &[&signer, &Signer::new("b")]);
        let now = get_current_timestamp();
        for (changes, expected) in [
            (json!({}), Ok("ann operate btc-*")),
            (json!({"aud": "twinfeed", "groups": "ops", "preferred_username": null}), Ok("7f3a operate btc-*")),
            (json!({"groups": ["staff"]}), Err("CLAIMS_WITHOUT_ROLE")),
            (json!({"exp": now - 3_600}), Err("TOKEN_EXPIRED")),
            (json!({"nbf": now + 3_600}), Err("TOKEN_UNTRUSTED")),
            (json!({"exp": null}), Err("TOKEN_UNTRUSTED")),
            (json!({"aud": "another"}), Err("TOKEN_UNTRUSTED")),
            (json!({"iss": "https://evil.example"}), Err("TOKEN_UNTRUSTED")),
        ] {
            assert_eq!(outcome(&issuer, &signer.sign(&changes)).as_deref(), expected.as_deref(), "{changes}");
        }
        assert_eq!(
            outcome(&issuer, &stranger.sign(&json!({}))),
            Err("TOKEN_UNTRUSTED"),
            "another key with the same id"
        );
        assert!(!issuer.keys.take_missing());
        assert_eq!(outcome(&issuer, &Signer::new("new").sign(&json!({}))), Err("TOKEN_UNTRUSTED"));
        assert!(issuer.keys.take_missing() && !issuer.keys.take_missing());
    }

    /// With the public key as the HMAC secret, any caller could sign.
    #[test]
    fn an_hmac_signature_is_rejected() {
        let signer = Signer::new("a");
        let issuer = issuer(&["groups:ops=admin"], &[&signer]);
        let header = Header { kid: Some("a".to_owned()), ..Header::new(Algorithm::HS256) };
        let public = signer.public().to_string();
        let claims = json!({"iss": URL, "aud": "twinfeed", "exp": get_current_timestamp() + 600, "groups": ["ops"]});
        let forged = encode(&header, &claims, &EncodingKey::from_secret(public.as_bytes()).expect("a secret"));
        assert_eq!(outcome(&issuer, &forged.expect("signed")), Err("TOKEN_UNTRUSTED"));
    }

    #[test]
    fn rules_name_claims_at_any_depth() {
        let signer = Signer::new("a");
        let token = signer.sign(&json!({"https://example.com/teams": ["a-7"]}));
        for (rule, expected) in [
            ("/realm_access/roles:reader=read", Ok("ann read ")),
            ("https://example.com/teams:a-*=read:a-*", Ok("ann read a-*")),
            ("preferred_username:ann=admin", Ok("ann admin ")),
            ("roles:reader=read", Err("CLAIMS_WITHOUT_ROLE")),
        ] {
            assert_eq!(outcome(&issuer(&[rule], &[&signer]), &token).as_deref(), expected.as_deref(), "{rule}");
        }
        for wrong in ["ops=admin", "groups:ops", ":ops=admin", "groups:=admin", "groups:ops=king"] {
            assert!(wrong.parse::<ClaimRule>().is_err(), "{wrong}");
        }
    }

    /// Like Microsoft's and Keycloak's sets: no `alg`, and encryption keys. Also covers future key types.
    #[test]
    fn keys_are_found_among_others_and_without_an_algorithm() {
        let signer = Signer::new("a");
        let mut bare = signer.public();
        bare.as_object_mut().expect("an object").remove("alg");
        bare["use"] = json!("sig");
        let mut other = Signer::new("b").public();
        other["use"] = json!("enc");
        let strange = [
            json!({"kty": "AKP", "alg": "ML-DSA-65", "kid": "c", "pub": "AAAA"}),
            json!({"kty": "EC", "crv": "secp256k1", "kid": "d", "x": "AA", "y": "AA"}),
            json!({"kty": "oct", "kid": "e", "k": "c2VjcmV0"}),
            json!("nonsense"),
        ];
        let keys = IssuerKeys::default();
        let set = json!({"keys": strange.into_iter().chain([other, bare]).collect::<Vec<_>>()});
        assert_eq!(keys.replace(set.to_string().as_bytes()), Ok(1));
        let issuer = Issuer { keys, ..issuer(&["groups:ops=admin"], &[&signer]) };
        assert_eq!(outcome(&issuer, &signer.sign(&json!({}))).as_deref(), Ok("ann admin "));
    }

    #[test]
    fn an_invalid_key_set_keeps_the_previous_keys() {
        let signer = Signer::new("a");
        let issuer = issuer(&["groups:ops=admin"], &[&signer]);
        for wrong in ["", "{}", "{\"keys\":[]}", "<html>"] {
            assert!(issuer.keys.replace(wrong.as_bytes()).is_err(), "{wrong}");
        }
        assert!(outcome(&issuer, &signer.sign(&json!({}))).is_ok());
    }
}
