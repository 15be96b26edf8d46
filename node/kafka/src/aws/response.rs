//! Reads credentials and error descriptions from the responses of AWS's services: JSON from the container and instance
//! endpoints, XML from STS. Pure.

use serde_json::Value;
use twinfeed_model::secret::{HIDDEN, Secret};

use super::credentials::{Credentials, parse_time};

/// Maximum number of characters shown of a server's error description.
const DETAIL_CHARS_MAX: usize = 200;
const ENTITIES: [(&str, &str); 5] = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&apos;", "'"), ("&amp;", "&")];

/// Parses temporary credentials.
///
/// # Errors
/// The name of a field that is missing or invalid.
pub(super) fn credentials(body: &str) -> Result<Credentials, &'static str> {
    let required = |name| field(body, name).ok_or(name);
    Ok(Credentials {
        access_key_id: required("AccessKeyId")?,
        secret_access_key: Secret::new(required("SecretAccessKey")?),
        session_token: Some(Secret::new(required("Token").or_else(|_| required("SessionToken"))?)),
        expires_at_ms: Some(parse_time(&required("Expiration")?).ok_or("Expiration")?),
    })
}

/// Returns whether a response with status 200 reports a failure, as those of the instance metadata service can.
pub(super) fn is_failure(body: &str) -> bool {
    field(body, "Code").is_some_and(|code| code != "Success")
}

/// Returns the code and message of an error, each after a colon, without the secret that was `sent`. The rest of a body
/// is never shown, as it may hold credentials.
pub(super) fn detail(body: &str, sent: &Secret) -> String {
    let fields = ["Code", "code", "Message", "message"].into_iter().filter_map(|name| field(body, name));
    let text: String = fields.map(|text| format!(": {text}")).collect();
    let text = if sent.is_empty() { text } else { text.replace(sent.expose(), HIDDEN) };
    text.chars().map(|letter| if letter.is_ascii_graphic() { letter } else { ' ' }).take(DETAIL_CHARS_MAX).collect()
}

/// Returns the text of a top-level JSON field, or of the first XML element with this name, unless it is empty.
fn field(body: &str, name: &str) -> Option<String> {
    let text = if body.trim_start().starts_with('<') {
        let (text, _) = body.split_once(&format!("<{name}>"))?.1.split_once(&format!("</{name}>"))?;
        ENTITIES.iter().fold(text.trim().to_owned(), |text, (entity, letter)| text.replace(entity, letter))
    } else {
        serde_json::from_str::<Value>(body).ok()?.get(name)?.as_str()?.to_owned()
    };
    Some(text).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    const JSON: &str =
        r#"{"AccessKeyId":"id","SecretAccessKey":"a\/b","Token":"c&d","Expiration":"1970-01-01T00:00:02Z"}"#;

    #[test]
    fn json_and_xml_give_the_same_credentials() {
        let xml = "\n<Response xmlns=\"x\"><Credentials><SessionToken>\n  c&amp;d\n</SessionToken>\
                   <SecretAccessKey>a/b</SecretAccessKey><Expiration>1970-01-01T00:00:02.000+00:00</Expiration>\
                   <AccessKeyId>id</AccessKeyId></Credentials></Response>";
        let expected = Credentials {
            access_key_id: "id".to_owned(),
            secret_access_key: Secret::new("a/b"),
            session_token: Some(Secret::new("c&d")),
            expires_at_ms: Some(2_000),
        };
        assert_eq!([credentials(JSON), credentials(xml)], [Ok(expected.clone()), Ok(expected)]);
    }

    #[test]
    fn a_missing_or_invalid_field_is_named() {
        for (body, name) in [
            ("", "AccessKeyId"),
            ("<html><AccessKeyId>cut off", "AccessKeyId"),
            (&JSON.replace("a\\/b", ""), "SecretAccessKey"),
            (&JSON.replace("\"c&d\"", "7"), "SessionToken"),
            (&JSON.replace("1970-01-01T00:00:02Z", "tomorrow"), "Expiration"),
        ] {
            assert_eq!(credentials(body), Err(name), "{body}");
        }
    }

    #[test]
    fn an_error_description_is_short_printable_and_without_secrets() {
        let sent = Secret::new("canary");
        let body = "<Error><Code>Denied</Code><Message>canary\nis\u{202e}bad</Message><Token>t</Token></Error>";
        assert_eq!(detail(body, &sent), ": Denied: [hidden] is bad");
        assert_eq!(detail(JSON, &sent), "");
        assert_eq!(detail(&format!(r#"{{"message":"{}"}}"#, "x".repeat(999)), &sent).len(), DETAIL_CHARS_MAX);
    }
}
