//! Translates the security settings of Kafka's Java clients into librdkafka's. Pure. No message quotes a value.

use std::collections::BTreeMap;

/// Settings that only choose among Java's TLS implementations and versions.
const JAVA_ONLY: [&str; 3] = ["ssl.enabled.protocols", "ssl.protocol", "ssl.provider"];
/// Java's name and librdkafka's.
const RENAMED: [(&str, &str); 4] = [
    ("ssl.truststore.location", "ssl.ca.location"),
    ("ssl.truststore.certificates", "ssl.ca.pem"),
    ("ssl.keystore.key", "ssl.key.pem"),
    ("ssl.keystore.certificate.chain", "ssl.certificate.pem"),
];
const JAAS: &str = "sasl.jaas.config";
const HOST_CHECK: &str = "ssl.endpoint.identification.algorithm";

pub(super) fn is_security_key(name: &str) -> bool {
    ["sasl.", "security.", "ssl."].iter().any(|prefix| name.starts_with(prefix))
}

/// Returns librdkafka's properties. Settings with the same name in both, and unknown ones, are checked later.
///
/// # Errors
/// A setting that has no counterpart, and what to do.
pub(super) fn translate(
    mut java: BTreeMap<&str, String>,
) -> Result<BTreeMap<String, String>, (&'static str, &'static str)> {
    let mut kind = |key| java.remove(key).unwrap_or_default().to_ascii_uppercase();
    let truststore = kind("ssl.truststore.type");
    let keystore = kind("ssl.keystore.type");
    if java.contains_key("ssl.truststore.location") && truststore != "PEM" {
        let what = "export the CAs with `keytool -list -rfc`, name that file, and set ssl.truststore.type=PEM";
        return Err(("ssl.truststore.location", what));
    }
    if keystore == "PEM"
        && let Some(file) = java.remove("ssl.keystore.location")
    {
        java.extend([("ssl.key.location", file.clone()), ("ssl.certificate.location", file)]);
    } else if java.contains_key("ssl.keystore.location") && keystore != "PKCS12" {
        let what = "convert it with `keytool -importkeystore -deststoretype pkcs12`, and set ssl.keystore.type=PKCS12";
        return Err(("ssl.keystore.location", what));
    }
    if let Some(config) = java.remove(JAAS) {
        let what = "only a login module with a username and a password is translated; see docs/standalone.md";
        let (user, password) =
            jaas_option(&config, "username").zip(jaas_option(&config, "password")).ok_or((JAAS, what))?;
        java.extend([("sasl.username", user), ("sasl.password", password)]);
    }
    if let Some(algorithm) = java.get_mut(HOST_CHECK) {
        *algorithm = if algorithm.is_empty() { "none".to_owned() } else { algorithm.to_ascii_lowercase() };
    }
    let renamed = |name: &str| RENAMED.iter().find(|(java, _)| *java == name).map_or(name, |(_, ours)| ours).to_owned();
    let kept = java.into_iter().filter(|(name, _)| !JAVA_ONLY.contains(name));
    Ok(kept.map(|(name, value)| (renamed(name), value)).collect())
}

/// Returns the value of an option in `Module required name="value" other='value' third=value;`.
fn jaas_option(config: &str, wanted: &str) -> Option<String> {
    let mut rest = config;
    loop {
        let (before, after) = rest.split_once('=')?;
        let mut letters = after.trim_start().chars();
        let mut value = String::new();
        match letters.next()? {
            quote @ ('"' | '\'') => loop {
                match letters.next()? {
                    '\\' => value.push(letters.next()?),
                    letter if letter == quote => break,
                    letter => value.push(letter),
                }
            },
            first => {
                value.push(first);
                value.extend(letters.by_ref().take_while(|letter| !letter.is_whitespace() && *letter != ';'));
            }
        }
        if before.split_whitespace().next_back() == Some(wanted) {
            return Some(value);
        }
        rest = letters.as_str();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jaas_options_may_be_quoted_in_any_way_and_contain_each_others_names() {
        let config = r#"a.ScramLoginModule required password = 'username="x" \' ;' username=bob;"#;
        assert_eq!(jaas_option(config, "password").as_deref(), Some(r#"username="x" ' ;"#));
        assert_eq!(jaas_option(config, "username").as_deref(), Some("bob"));
        assert_eq!(jaas_option(r#"a required password="open"#, "password"), None);
    }

    #[test]
    fn pem_stores_get_librdkafkas_names() {
        let java = [
            ("ssl.truststore.type", "pem"),
            ("ssl.truststore.location", "/ca"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", "/own"),
            ("ssl.protocol", "TLSv1.3"),
            (HOST_CHECK, ""),
        ];
        let ours = translate(java.map(|(name, value)| (name, value.to_owned())).into()).expect("translated");
        let expected = [
            ("ssl.ca.location", "/ca"),
            ("ssl.certificate.location", "/own"),
            (HOST_CHECK, "none"),
            ("ssl.key.location", "/own"),
        ];
        assert_eq!(ours, expected.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
    }
}
