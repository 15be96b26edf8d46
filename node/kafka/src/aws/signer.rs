//! Signs the token that Amazon MSK accepts: a URL for the action `kafka-cluster:Connect`, presigned with Signature
//! Version 4 and encoded in base64url. The URL is never requested; the broker verifies its signature. Pure.

use std::fmt;

use aws_lc_rs::{digest, hmac};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::credentials::{Credentials, format_time};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const SERVICE: &str = "kafka-cluster";
/// The lifetime that AWS's own signers give a token.
const LIFETIME_S_MAX: u64 = 900;
/// Signature Version 4 escapes all but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Only the client uses this name. The broker derives the principal from the signature.
const PRINCIPAL: &str = "twinfeed";

/// An OAUTHBEARER token. `Debug` omits its value.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    pub value: String,
    pub principal: String,
    /// Milliseconds since 1970; never after the expiry of the credentials.
    pub expires_at_ms: u64,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token").field("expires_at_ms", &self.expires_at_ms).finish_non_exhaustive()
    }
}

/// Signs a token that is valid from `now_ms`. Returns `None` if the credentials expire within the current second.
pub fn sign(credentials: &Credentials, region: &str, now_ms: u64) -> Option<Token> {
    let now_s = now_ms / 1_000;
    let left_s = credentials.expires_at_ms.map_or(u64::MAX, |at_ms| (at_ms / 1_000).saturating_sub(now_s));
    let lifetime_s = Some(left_s.min(LIFETIME_S_MAX)).filter(|seconds| *seconds > 0)?;
    let time = format_time(now_ms).replace(['-', ':'], "");
    let scope = [&time[..8], region, SERVICE, "aws4_request"];
    let host = format!("kafka.{region}.amazonaws.com");
    let scope_path = scope.join("/");
    // Sorted by name, as the canonical request requires.
    let parameters = [
        ("Action", Some(format!("{SERVICE}:Connect"))),
        ("X-Amz-Algorithm", Some(ALGORITHM.to_owned())),
        ("X-Amz-Credential", Some(format!("{}/{scope_path}", credentials.access_key_id))),
        ("X-Amz-Date", Some(time.clone())),
        ("X-Amz-Expires", Some(lifetime_s.to_string())),
        ("X-Amz-Security-Token", credentials.session_token.as_ref().map(|token| token.expose().to_owned())),
        ("X-Amz-SignedHeaders", Some("host".to_owned())),
    ];
    let pair =
        |(name, value): (&str, Option<String>)| Some(format!("{name}={}", utf8_percent_encode(&value?, ESCAPED)));
    let query = parameters.into_iter().filter_map(pair).collect::<Vec<_>>().join("&");
    let request = format!("GET\n/\n{query}\nhost:{host}\n\nhost\n{}", sha256(""));
    let signed = format!("{ALGORITHM}\n{time}\n{scope_path}\n{}", sha256(&request));
    let secret = format!("AWS4{}", credentials.secret_access_key.expose()).into_bytes();
    let key = scope.into_iter().fold(secret, |key, part| hmac_sha256(&key, part));
    let signature = hex(&hmac_sha256(&key, &signed));
    let version = env!("CARGO_PKG_VERSION");
    let url = format!("https://{host}/?{query}&X-Amz-Signature={signature}&User-Agent=twinfeed%2F{version}");
    let expires_at_ms = (now_s + lifetime_s) * 1_000;
    Some(Token { value: URL_SAFE_NO_PAD.encode(url), principal: PRINCIPAL.to_owned(), expires_at_ms })
}

fn hmac_sha256(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

fn sha256(text: &str) -> String {
    hex(digest::digest(&digest::SHA256, text.as_bytes()).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use twinfeed_model::secret::Secret;

    use super::*;

    /// 2026-01-02T03:04:05.678Z
    const NOW_MS: u64 = 1_767_323_045_678;

    fn credentials(session_token: Option<&str>, expires_at_ms: Option<u64>) -> Credentials {
        let access_key_id = "MADEUPKEYID".to_owned();
        let secret_access_key = Secret::new("made/up+secret");
        Credentials { access_key_id, secret_access_key, session_token: session_token.map(Secret::new), expires_at_ms }
    }

    fn url(token: &Token) -> String {
        String::from_utf8(URL_SAFE_NO_PAD.decode(&token.value).expect("base64url")).expect("text")
    }

    /// The signatures are those of aws-msk-iam-sasl-signer-python 1.0.2 for the same credentials and time.
    #[test]
    fn the_signature_is_that_of_the_reference_signer() {
        for (session_token, parameter, signature) in [
            (None, "", "523670ab652094881115a3609f58d5c5245a3653f0b79401cd07ee58a35e3108"),
            (
                Some("made/up+session=token"),
                "&X-Amz-Security-Token=made%2Fup%2Bsession%3Dtoken",
                "f54a3d343cfb7df8e6f77839843d9a135b479e789a24b87a0f3bfb8390db6003",
            ),
        ] {
            let token = sign(&credentials(session_token, None), "eu-west-1", NOW_MS).expect("no expiry");
            let expected = format!(
                "https://kafka.eu-west-1.amazonaws.com/?Action=kafka-cluster%3AConnect&X-Amz-Algorithm=AWS4-HMAC-SHA256\
                 &X-Amz-Credential=MADEUPKEYID%2F20260102%2Feu-west-1%2Fkafka-cluster%2Faws4_request\
                 &X-Amz-Date=20260102T030405Z&X-Amz-Expires=900{parameter}&X-Amz-SignedHeaders=host\
                 &X-Amz-Signature={signature}&User-Agent=twinfeed%2F{}",
                env!("CARGO_PKG_VERSION")
            );
            assert_eq!((url(&token), token.expires_at_ms), (expected, 1_767_323_945_000));
            assert!(!format!("{token:?}").contains(&token.value));
        }
    }

    #[test]
    fn a_token_never_outlives_its_credentials() {
        let signed = |left_ms| sign(&credentials(Some("t"), Some(NOW_MS + left_ms)), "eu-west-1", NOW_MS);
        for (left_ms, lifetime_s) in [(3_600_000, 900), (60_000, 60), (322, 1)] {
            let token = signed(left_ms).expect("valid");
            assert_eq!(token.expires_at_ms, (NOW_MS / 1_000 + lifetime_s) * 1_000);
            assert!(token.expires_at_ms <= NOW_MS + left_ms);
            assert!(url(&token).contains(&format!("&X-Amz-Expires={lifetime_s}&")));
        }
        assert_eq!(signed(321), None);
    }
}
