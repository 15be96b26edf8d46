//! Tests of `aws_login.rs`: which variables each source reads, their precedence, and what is refused. They only parse.

use super::*;
use crate::{LoadedConfig, parse};

const ROLE: &str = "AWS_ROLE_ARN=arn:role AWS_WEB_IDENTITY_TOKEN_FILE=/token";
const KEYS: &str = "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=canary";

/// `variables` has the form `NAME=value NAME=value`.
fn load(toml: &str, variables: &str) -> Result<LoadedConfig, String> {
    let pairs = variables.split_whitespace().filter_map(|pair| pair.split_once('='));
    let environment: Vec<_> = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    parse(toml, &environment, "n1").map_err(|problems| crate::lines(&problems))
}

fn login(source: &str, variables: &str) -> Result<AwsLogin, String> {
    let toml = format!("kafka.aws_credentials = \"{source}\"");
    load(&toml, &format!("{variables} AWS_DEFAULT_REGION=eu-west-1")).map(|loaded| loaded.aws)
}

fn source(name: &str, variables: &str) -> Source {
    match login(name, variables) {
        Ok(AwsLogin::On(options)) => options.source,
        other => panic!("{variables}: {other:?}"),
    }
}

fn url(text: &str) -> ServiceUrl {
    ServiceUrl::parse(text).expect("a URL")
}

#[test]
fn no_source_is_used_unless_the_configuration_names_it() {
    let loaded = load("", &format!("{KEYS} {ROLE} AWS_REGION=no_region")).expect("valid");
    assert!(matches!(loaded.aws, AwsLogin::Off) && loaded.config.kafka.properties.is_empty());
    let Ok(AwsLogin::Incomplete(missing)) = login("container", &format!("{KEYS} {ROLE}")) else { panic!("complete") };
    assert!(missing.len() == 1 && missing[0].to_string().starts_with(RELATIVE_URI), "{missing:?}");
}

#[test]
fn the_keys_select_the_region_and_oauthbearer_over_tls() {
    let toml = "kafka.aws_credentials = \"environment\"\nkafka.aws_region = \"us-east-2\"\n";
    let loaded = load(toml, &format!("{KEYS} AWS_REGION=eu-west-1 AWS_SESSION_TOKEN=canary")).expect("valid");
    assert!(matches!(&loaded.aws, AwsLogin::On(options) if options.region == "us-east-2"));
    let properties = &loaded.config.kafka.properties;
    assert_eq!([&properties["security.protocol"], &properties["sasl.mechanism"]], ["sasl_ssl", "OAUTHBEARER"]);
    assert!(!format!("{loaded:?} {}", loaded.effective()).contains("canary"));
    let with = |property: &str| load(&format!("{toml}kafka.properties.{property}"), KEYS).map(drop);
    for agreeing in ["security.protocol = 'SASL_SSL'", "sasl.mechanisms = 'OAUTHBEARER'", "ssl.ca.location = '/ca'"] {
        assert_eq!(with(agreeing), Ok(()));
    }
    for other in ["security.protocol = 'ssl'", "sasl.mechanism = 'PLAIN'", "sasl.oauthbearer.method = 'oidc'"] {
        assert!(with(other).is_err_and(|problem| problem.contains("contradicts `kafka.aws_credentials`")), "{other}");
    }
    assert!(load("kafka.aws_region = \"us-east-2\"", "").is_err_and(|problem| problem.contains("has no effect")));
    assert!(
        load(&toml.replace("us-east-2", "us-east-2a"), KEYS).is_err_and(|problem| problem.contains("not a region"))
    );
}

#[test]
fn endpoints_have_the_defaults_and_overrides_of_the_sdks() {
    for (variables, expected) in [
        ("", "https://sts.eu-west-1.amazonaws.com"),
        ("AWS_REGION=cn-north-1", "https://sts.cn-north-1.amazonaws.com.cn"),
        ("AWS_ENDPOINT_URL=http://all.example", "http://all.example"),
        ("AWS_ENDPOINT_URL=http://all.example AWS_ENDPOINT_URL_STS=https://sts.example", "https://sts.example"),
    ] {
        let role_arn = "arn:role".to_owned();
        let session_name = "twinfeed-n1".to_owned();
        let expected = Source::WebIdentity { sts: url(expected), role_arn, session_name, token_file: "/token".into() };
        assert_eq!(source("web_identity", &format!("{ROLE} {variables}")), expected);
    }
    for (variables, expected) in [
        ("", "http://169.254.169.254"),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE=IPv6", "http://[fd00:ec2::254]"),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT=http://imds.example", "http://imds.example"),
    ] {
        assert_eq!(source("instance_metadata", variables), Source::InstanceMetadata { url: url(expected) });
    }
    let full = format!("{FULL_URI}=http://169.254.170.23/v1 AWS_CONTAINER_AUTHORIZATION_TOKEN=t");
    let token = Some(Authorization::Token(Secret::new("t")));
    assert_eq!(
        source("container", &full),
        Source::Container { url: url("http://169.254.170.23/v1"), authorization: token }
    );
    let both = source("container", &format!("{full} {RELATIVE_URI}=/v2/id {CONTAINER_TOKEN_FILE}=/token"));
    let file = Some(Authorization::File("/token".into()));
    assert_eq!(both, Source::Container { url: url("http://169.254.170.2/v2/id"), authorization: file });
}

#[test]
fn an_invalid_variable_is_named_and_not_shown() {
    for (source, name, value) in [
        ("environment", "AWS_REGION", "canary.example/-1"),
        ("environment", "AWS_CREDENTIAL_EXPIRATION", "canary"),
        ("web_identity", "AWS_ENDPOINT_URL_STS", "https://me:canary@sts.example"),
        ("web_identity", "AWS_ROLE_SESSION_NAME", "canary/1"),
        ("container", FULL_URI, "http://canary.example/credentials"),
        ("container", RELATIVE_URI, ".canary.example/"),
        ("instance_metadata", "AWS_EC2_METADATA_SERVICE_ENDPOINT", "canary"),
        ("instance_metadata", "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "canary"),
        ("instance_metadata", "AWS_EC2_METADATA_DISABLED", "TRUE"),
    ] {
        let problem = login(source, &format!("{name}={value} {KEYS} {ROLE}")).expect_err(name);
        assert!(problem.trim_start().starts_with(&format!("{name}: ")) && !problem.contains("canary"), "{problem}");
    }
}
