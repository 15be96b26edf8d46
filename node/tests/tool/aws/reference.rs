//! Compares the signer with AWS's signer for Python, which comes from PyPI in the versions of `requirements.txt`.

use std::{collections::BTreeSet, path::Path, process::Command};

use twinfeed_chaos::cache;
use twinfeed_node::{
    aws::{Credentials, sign},
    model::secret::Secret,
};

use super::mock::decoded;

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tool/aws");
/// The lifetime of the reference's tokens.
const LIFETIME_MS: u64 = 900_000;

/// Returns the token and expiry that the reference gives now.
fn reference(libraries: &Path, region: &str, credentials: &Credentials) -> (String, u64) {
    let home = tempfile::tempdir().expect("a directory");
    let mut python = Command::new("python3");
    python.arg(format!("{HERE}/sign.py")).arg(region).env_clear();
    python.env("PATH", std::env::var_os("PATH").expect("a PATH")).env("HOME", home.path()).env("PYTHONPATH", libraries);
    python.env("AWS_EC2_METADATA_DISABLED", "true").env("AWS_ACCESS_KEY_ID", &credentials.access_key_id);
    python.env("AWS_SECRET_ACCESS_KEY", credentials.secret_access_key.expose());
    python.envs(credentials.session_token.iter().map(|token| ("AWS_SESSION_TOKEN", token.expose())));
    let output = python.output().expect("python3 runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("a token and its expiry")
}

/// Returns the address and the parameters of a token, whose order has no meaning, without the signer's name.
fn parts(token: &str) -> BTreeSet<String> {
    decoded(token).split(['?', '&']).filter(|part| !part.starts_with("User-Agent=")).map(str::to_owned).collect()
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn tokens_equal_those_of_the_signer_of_aws() {
    let libraries = cache::python_packages(include_str!("requirements.txt")).expect("the signer is installed");
    let every_character: String = ('!'..='~').chain([' ', 'é', 'x']).collect();
    for (region, secret, session_token) in [
        ("us-east-1", "made/up+secret", None),
        ("eu-central-2", "made/up+secret", Some("made/up+session==".repeat(80))),
        ("us-gov-west-1", every_character.as_str(), Some(every_character.clone())),
        ("cn-north-1", "s", None),
    ] {
        let credentials = Credentials {
            access_key_id: "MADEUPKEYID".to_owned(),
            secret_access_key: Secret::new(secret),
            session_token: session_token.map(Secret::new),
            expires_at_ms: None,
        };
        let (theirs, expires_at_ms) = reference(&libraries, region, &credentials);
        let ours = sign(&credentials, region, expires_at_ms - LIFETIME_MS).expect("no expiry");
        assert_eq!((parts(&ours.value), ours.expires_at_ms), (parts(&theirs), expires_at_ms), "{region}");
    }
}
