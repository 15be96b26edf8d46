//! `kafka.aws_credentials` in `twinfeed config check` and in a real node.

use std::{
    process::Stdio,
    sync::atomic::{AtomicBool, Ordering},
};

use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::Command,
    time::timeout,
};

use super::mock::{HOUR, Mock, json};
use crate::{
    kit::DEADLINE,
    tool::config_check::{CHECK, Machine, NODE, PREFLIGHT},
};

fn toml(source: &str) -> String {
    format!("kafka.aws_credentials = \"{source}\"\nkafka.aws_region = \"eu-west-1\"\n")
}

#[test]
fn the_check_names_what_a_source_lacks_and_asks_no_service() {
    let mut machine = Machine::new();
    machine.assert_missing(&[PREFLIGHT, NODE], &toml("environment"), "AWS_SECRET_ACCESS_KEY: is not set");
    let url = format!("http://{}", machine.address());
    machine.environment = vec![
        ("AWS_ENDPOINT_URL_STS", url.clone()),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", url.clone()),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", url),
        ("AWS_ROLE_ARN", "arn:aws:iam::0:role/feeds".to_owned()),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", "secrets/long".to_owned()),
    ];
    for source in ["web_identity", "container", "instance_metadata"] {
        machine.assert_valid(&toml(source));
    }
    machine.environment.push(("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "absent".to_owned()));
    machine.assert_missing(&[PREFLIGHT], &toml("container"), "TOKEN_FILE: `absent` does not exist");
    machine.environment.push(("AWS_CA_BUNDLE", "garbage".to_owned()));
    machine.assert_refused(&[CHECK], &toml("web_identity"), "AWS_CA_BUNDLE: `garbage` holds no PEM certificate");
}

#[tokio::test]
async fn a_node_reports_a_failing_source_and_its_recovery_whatever_feeds_may_reach() {
    let is_up = AtomicBool::new(false);
    let agent = Mock::start(move |_| match is_up.swap(true, Ordering::Relaxed) {
        true => json("FROMAGENT", HOUR),
        false => (403, r#"{"message":"not canary-authorization"}"#.to_owned()),
    })
    .await;
    let mut machine = Machine::new();
    machine.environment = vec![
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", format!("{}/canary", agent.base)),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "canary-authorization".to_owned()),
        ("TWINFEED_LOG", "trace,openraft=off,sled=off".to_owned()),
    ];
    let mut command = Command::from(machine.command(NODE, &(toml("container") + "feeds.allow = []")));
    let mut node = command.stdin(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn().expect("it starts");
    let mut lines = BufReader::new(node.stderr.take().expect("piped")).lines();
    let mut log = String::new();
    let reading = async {
        // Searching the whole trace for each line would starve the mock, which shares this thread.
        let mut awaited = vec!["aws.credentials_recovered", "node.started"];
        while !awaited.is_empty() {
            let line = lines.next_line().await.expect("text").unwrap_or_else(|| panic!("the node ended: {log}"));
            awaited.retain(|text| !line.contains(text));
            log += &line;
        }
    };
    assert!(timeout(DEADLINE, reading).await.is_ok(), "{log}");
    let failure = format!("the container credential endpoint at {} answered 403: not [hidden]", agent.base);
    assert!(log.contains("aws.credentials_failed") && log.contains(&failure) && !log.contains("canary"), "{log}");
}
