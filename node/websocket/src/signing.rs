//! Hashes, HMACs, signatures and JSON web tokens (RFC 7515, 7518, 8037). Pure, except that ECDSA and RSA-PSS signatures are random.
//! Errors never quote a key.

use aws_lc_rs::{
    digest, hmac,
    rand::SystemRandom,
    signature::{
        ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, RSA_PKCS1_SHA256, RSA_PSS_SHA256, RsaEncoding,
        RsaKeyPair,
    },
};
use rustls::pki_types::{PrivateKeyDer, pem::PemObject};
use serde_json::{Map, Value};
use twinfeed_model::{
    encoding::Encoding,
    spec::{Hash, JwtAlgorithm, SignatureAlgorithm},
};

/// Why a text or a token cannot be signed.
#[derive(Debug, thiserror::Error)]
pub(super) enum SigningError {
    #[error("the {part} is not a JSON object")]
    NotAnObject { part: &'static str },
    #[error("the key is not an unencrypted private key for {algorithm}")]
    UnusableKey { algorithm: &'static str },
}

/// Returns the HMAC of `message`, or its plain hash if there is no key.
pub(super) fn digest(hash: Hash, key: Option<&[u8]>, message: &[u8]) -> Vec<u8> {
    let algorithm = match hash {
        Hash::Sha1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        Hash::Sha256 => hmac::HMAC_SHA256,
        Hash::Sha384 => hmac::HMAC_SHA384,
        Hash::Sha512 => hmac::HMAC_SHA512,
    };
    match key {
        Some(key) => hmac::sign(&hmac::Key::new(algorithm, key), message).as_ref().to_vec(),
        None => digest::digest(algorithm.digest_algorithm(), message).as_ref().to_vec(),
    }
}

/// Returns a signed token. `header` and `claims` are JSON objects; `alg` and a default `typ` are added to the header.
pub(super) fn jwt(algorithm: JwtAlgorithm, key: &[u8], header: &[u8], claims: &[u8]) -> Result<Vec<u8>, SigningError> {
    let object = |text, part| serde_json::from_slice::<Map<_, _>>(text).map_err(|_| SigningError::NotAnObject { part });
    let mut header = object(header, "header")?;
    object(claims, "set of claims")?;
    header.insert("alg".into(), algorithm.name().into());
    header.entry("typ").or_insert("JWT".into());
    let encode = |bytes: &[u8]| Encoding::Base64Url.encode(bytes);
    let signed = [encode(Value::Object(header).to_string().as_bytes()), encode(claims)].join(&b'.');
    let signature = match algorithm {
        JwtAlgorithm::Hs256 => digest(Hash::Sha256, Some(key), &signed),
        JwtAlgorithm::Es256 => ecdsa(key, &signed).ok_or(SigningError::UnusableKey { algorithm: algorithm.name() })?,
        JwtAlgorithm::EdDsa => signature(SignatureAlgorithm::EdDsa, key, &signed)?,
        JwtAlgorithm::Rs256 => signature(SignatureAlgorithm::Rs256, key, &signed)?,
    };
    Ok([signed, encode(&signature)].join(&b'.'))
}

pub(super) fn signature(algorithm: SignatureAlgorithm, key: &[u8], message: &[u8]) -> Result<Vec<u8>, SigningError> {
    let signature = match algorithm {
        SignatureAlgorithm::Ps256 => rsa(&RSA_PSS_SHA256, key, message),
        SignatureAlgorithm::Rs256 => rsa(&RSA_PKCS1_SHA256, key, message),
        SignatureAlgorithm::EdDsa => ed25519(key, message),
    };
    signature.ok_or(SigningError::UnusableKey { algorithm: algorithm.name() })
}

/// Providers hand keys out in JSON files, from which the line breaks are often copied as `\n`.
fn pem(key: &[u8]) -> Option<PrivateKeyDer<'static>> {
    PrivateKeyDer::from_pem_slice(String::from_utf8_lossy(key).replace("\\n", "\n").as_bytes()).ok()
}

fn ecdsa(key: &[u8], message: &[u8]) -> Option<Vec<u8>> {
    let pair = EcdsaKeyPair::from_private_key_der(&ECDSA_P256_SHA256_FIXED_SIGNING, pem(key)?.secret_der()).ok()?;
    Some(pair.sign(&SystemRandom::new(), message).ok()?.as_ref().to_vec())
}

fn ed25519(key: &[u8], message: &[u8]) -> Option<Vec<u8>> {
    let pair = match key.len() {
        32 => Ed25519KeyPair::from_seed_unchecked(key),
        64 => Ed25519KeyPair::from_seed_and_public_key(&key[..32], &key[32..]),
        _ => Ed25519KeyPair::from_pkcs8_maybe_unchecked(pem(key)?.secret_der()),
    };
    Some(pair.ok()?.sign(message).as_ref().to_vec())
}

fn rsa(padding: &'static dyn RsaEncoding, key: &[u8], message: &[u8]) -> Option<Vec<u8>> {
    let der = pem(key)?;
    let pair = RsaKeyPair::from_pkcs8(der.secret_der()).or_else(|_| RsaKeyPair::from_der(der.secret_der())).ok()?;
    let mut signature = vec![0; pair.public_modulus_len()];
    pair.sign(padding, &SystemRandom::new(), message, &mut signature).ok()?;
    Some(signature)
}
