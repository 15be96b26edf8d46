//! Signatures against the examples that venues publish, and the sharing of values within a message.

use aws_lc_rs::{
    encoding::AsDer,
    rsa::{KeyPair as RsaKeyPair, KeySize},
    signature::{self, KeyPair as _, UnparsedPublicKey},
};
use twinfeed_model::{connector::Config, spec::ConnectorSettings};

use super::*;

/// `keys` follow `twinfeed.vars.`.
async fn values(keys: &[(&str, &str)]) -> Values {
    let mut config =
        Config::from([("websocket.url", "ws://h/"), ("kafka.topic", "t")].map(|(k, v)| (k.into(), v.into())));
    config.extend(keys.iter().map(|(key, value)| (format!("{VARIABLE_PREFIX}{key}"), (*value).to_owned())));
    let (settings, _) = ConnectorSettings::parse("c", &config).expect("valid");
    Values::new(
        &settings.options.variables_with(&settings.spec.feed.rules),
        crate::DialOptions::default().secret_reader(),
    )
    .await
    .expect("no references to secrets")
}

fn message(values: &mut Values, text: &str, at_ms: u64) -> Result<String, String> {
    let template = Template::parse(text).expect("valid");
    values.at(at_ms * 1_000_000).text(&template, Place::Message).map_err(|error| error.reason())
}

/// Keys and signatures are the examples in the API documentation of Binance, BitMEX, Deribit and KuCoin.
#[tokio::test]
async fn hmacs_equal_the_published_examples() {
    for (key, text, encoding, at_ms, expected) in [
        (
            "NhqPtmdSJYdKjVHjA7PZj4Mge3R5YNiP1e3UZjInClVN65XAbvqqM6A7H5fATj0j",
            "symbol=LTCBTC&side=BUY&type=LIMIT&timeInForce=GTC&quantity=1&price=0.1&recvWindow=5000&timestamp=${time:ms}",
            "hex",
            1_499_827_319_559,
            "c8db56825ae71d6d79447849e617115f4a920fa2acdcab2b053c4b2838bd6b71",
        ),
        (
            "chNOOS4KvNXR_Xq4k4c9qsfoKWvnDecLATCRlcBwyKDYnWgO",
            "GET/api/v1/instrument${time:s+5}",
            "hex",
            1_518_064_231_900,
            "c7682d435d0cfe87c16098df34ef2eb5a549d4c5a3c2b1f0f77b8af73423bf00",
        ),
        (
            "AMANDASECRECT",
            "${time:ms}\n1iqt2wls\n",
            "hex",
            1_576_074_319_000,
            "56590594f97921b09b18f166befe0d1319b198bbcdad7ca73382de2f88fe9aa1",
        ),
        (
            "f03a5284-5c39-4aaa-9b20-dea10bdcf8e3",
            r#"${time:ms}POST/api/v1/deposit-addresses{"currency":"BTC"}"#,
            "",
            1_547_015_186_532,
            "7QP/oM0ykidMdrfNEUmng8eZjg/ZvPafjIqmxiVfYu4=",
        ),
    ] {
        let mut values =
            values(&[("s.type", "hmac"), ("s.key", key), ("s.message", text), ("s.encoding", encoding)]).await;
        assert_eq!(message(&mut values, "${var:s}", at_ms).as_deref(), Ok(expected));
    }
}

/// The example in Kraken's API documentation.
#[tokio::test]
async fn an_hmac_of_a_raw_digest_equals_the_published_example() {
    let mut values = values(&[
        ("d.type", "digest"),
        ("d.message", "${time:ms}nonce=${time:ms}&ordertype=limit&pair=XBTUSD&price=37500&type=buy&volume=1.25"),
        ("d.encoding", "raw"),
        ("a.type", "hmac"),
        ("a.algorithm", "sha512"),
        ("a.key", "kQH5HW/8p1uGOVjbgWA7FunAmGO8lsSUXNsu3eow76sz84Q18fWxnyRzBHCd3pd5nE9qa99HAZtuZuj6F1huXg=="),
        ("a.key.encoding", "base64"),
        ("a.message", "/0/private/AddOrder${var:d}"),
    ])
    .await;
    let expected = "4/dpxb3iT4tp/ZCVEwSnEsLxx0bqyhLpdfOpc6fn7OR8+UClSV5n9E6aSS8MPtnRfp32bAb0nmbRn6H8ndwLUQ==";
    assert_eq!(message(&mut values, "${var:a}", 1_616_492_376_594).as_deref(), Ok(expected));
}

#[tokio::test]
async fn a_message_has_one_time_one_counter_value_and_one_value_of_each_variable() {
    let mut values = values(&[("r.type", "random")]).await;
    let text = "${counter:next} ${counter:next} ${time:iso-60} ${time:us}";
    assert_eq!(
        message(&mut values, text, 1_607_418_537_715).as_deref(),
        Ok("1 1 2020-12-08T09:07:57.715Z 1607418537715000")
    );
    let [first, second] = [(); 2].map(|()| message(&mut values, "${var:r}${var:r}", 0).expect("valid"));
    assert!(first[..32] == first[32..] && first != second, "{first} {second}");
    assert_eq!(message(&mut values, "${counter:next}", 0).as_deref(), Ok("2"));
    assert_eq!(values.sent.redact(&format!("bad nonce {}", &second[..32])), "bad nonce [hidden]");
}

#[tokio::test]
async fn tokens_verify_with_the_public_key_of_each_algorithm() {
    let [ec, ed] = [&rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ED25519]
        .map(|it| rcgen::KeyPair::generate_for(it).expect("a key"));
    let rsa = RsaKeyPair::generate(KeySize::Rsa2048).expect("a key");
    let base64 = |bytes: &[u8]| String::from_utf8(Encoding::Base64.encode(bytes)).expect("ascii");
    let rsa_pem = format!(
        "-----BEGIN PRIVATE KEY-----\n{}\n-----END PRIVATE KEY-----",
        base64(rsa.as_der().expect("DER").as_ref())
    );
    let seeded = signature::Ed25519KeyPair::from_seed_unchecked(&[7; 32]).expect("a key");
    let cases: [(_, _, _, &dyn signature::VerificationAlgorithm, &[u8]); 4] = [
        (
            "ES256",
            ec.serialize_pem().replace('\n', "\\n"),
            "text",
            &signature::ECDSA_P256_SHA256_FIXED,
            ec.public_key_raw(),
        ),
        ("EdDSA", ed.serialize_pem(), "text", &signature::ED25519, ed.public_key_raw()),
        (
            "EdDSA",
            base64(&[&[7; 32], seeded.public_key().as_ref()].concat()),
            "base64",
            &signature::ED25519,
            seeded.public_key().as_ref(),
        ),
        ("RS256", rsa_pem, "text", &signature::RSA_PKCS1_2048_8192_SHA256, rsa.public_key().as_ref()),
    ];
    for (algorithm, key, encoding, verification, public) in cases {
        let keys = [("t.type", "jwt"), ("t.algorithm", algorithm), ("t.key", &key), ("t.key.encoding", encoding)];
        let contents = [("t.claims", r#"{"exp":${time:s+120}}"#), ("t.header", r#"{"kid":"k"}"#)];
        let token = message(&mut values(&[&keys[..], &contents].concat()).await, "${var:t}", 1_000).expect(algorithm);
        let parts: Vec<Vec<u8>> =
            token.split('.').map(|part| Encoding::Base64Url.decode(part.as_bytes()).expect("Base64")).collect();
        let header: serde_json::Value = serde_json::from_slice(&parts[0]).expect("JSON");
        assert_eq!(header, serde_json::json!({"alg": algorithm, "kid": "k", "typ": "JWT"}));
        assert_eq!(parts[1], br#"{"exp":121}"#);
        let signed = token.rsplit_once('.').expect("three parts").0;
        UnparsedPublicKey::new(verification, public).verify(signed.as_bytes(), &parts[2]).expect(algorithm);
    }
}

#[tokio::test]
async fn signatures_verify_with_the_public_key_of_each_algorithm() {
    let ed = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).expect("a key");
    let rsa = RsaKeyPair::generate(KeySize::Rsa2048).expect("a key");
    let der = String::from_utf8(Encoding::Base64.encode(rsa.as_der().expect("DER").as_ref())).expect("ascii");
    let rsa_pem = format!("-----BEGIN PRIVATE KEY-----\n{der}\n-----END PRIVATE KEY-----");
    let cases: [(_, _, &dyn signature::VerificationAlgorithm, &[u8]); 3] = [
        ("PS256", &rsa_pem, &signature::RSA_PSS_2048_8192_SHA256, rsa.public_key().as_ref()),
        ("RS256", &rsa_pem, &signature::RSA_PKCS1_2048_8192_SHA256, rsa.public_key().as_ref()),
        ("EdDSA", &ed.serialize_pem(), &signature::ED25519, ed.public_key_raw()),
    ];
    for (algorithm, key, verification, public) in cases {
        let keys = |key| {
            [("s.type", "signature"), ("s.algorithm", algorithm), ("s.key", key), ("s.message", "${time:ms}GET/")]
        };
        let text = message(&mut values(&keys(key.as_str())).await, "${var:s}", 7).expect(algorithm);
        let signature = Encoding::Base64.decode(text.as_bytes()).expect("base64");
        UnparsedPublicKey::new(verification, public).verify(b"7GET/", &signature).expect(algorithm);
        let refusal = message(&mut values(&keys("canary")).await, "${var:s}", 7).expect_err(algorithm);
        assert!(refusal.ends_with(&format!("is not an unencrypted private key for {algorithm}")), "{refusal}");
    }
}

#[tokio::test]
async fn an_hs256_token_is_accepted_by_another_implementation_and_a_wrong_key_is_not_quoted() {
    let keys = |algorithm| {
        [("t.type", "jwt"), ("t.algorithm", algorithm), ("t.key", "canary"), ("t.claims", r#"{"exp":${time:s+60}}"#)]
    };
    let token =
        message(&mut values(&keys("HS256")).await, "${var:t}", twinfeed_runtime::clock::wall_ms()).expect("valid");
    let key = jsonwebtoken::DecodingKey::from_secret(b"canary").expect("a key");
    let rules = jsonwebtoken::Validation::default();
    jsonwebtoken::decode::<serde_json::Value>(&token, &key, &rules).expect("a valid token");
    let refusal = message(&mut values(&keys("ES256")).await, "${var:t}", 0);
    assert_eq!(
        refusal,
        Err("cannot connect: twinfeed.vars.t: the key is not an unencrypted private key for ES256".into())
    );
}
