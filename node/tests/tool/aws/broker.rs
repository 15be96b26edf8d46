//! The whole path of a login: a real node fetches credentials and presents their token to a scripted broker over TLS.

use std::process::Stdio;

use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    process::Command,
    time::timeout,
};

use super::mock::{HOUR, Mock, TlsListener, decoded, json};
use crate::{
    kit::DEADLINE,
    tool::config_check::{Machine, NODE},
};

const SASL_HANDSHAKE: u8 = 17;
const API_VERSIONS: u8 = 18;
const SASL_AUTHENTICATE: u8 = 36;
/// Version 3 of the response: no error, versions 0 and 1 of both SASL requests, and no throttling.
const VERSIONS: &[u8] =
    &[0, 0, 3, 0, SASL_HANDSHAKE, 0, 0, 0, 1, 0, 0, SASL_AUTHENTICATE, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
/// No error, and one mechanism.
const MECHANISMS: &[u8] = b"\0\0\0\0\0\x01\0\x0bOAUTHBEARER";

/// Answers a client until it authenticates, and returns its token.
async fn presented_token(broker: &TlsListener) -> String {
    let mut client = broker.accept().await;
    loop {
        let mut request = vec![0; client.read_u32().await.expect("a length") as usize];
        client.read_exact(&mut request).await.expect("a request");
        let key = request[1];
        let correlation_id = &request[4..8];
        let text = String::from_utf8_lossy(&request);
        let body = match key {
            API_VERSIONS => VERSIONS,
            SASL_HANDSHAKE if text.ends_with("OAUTHBEARER") => MECHANISMS,
            SASL_AUTHENTICATE => {
                let token = text.split('\u{1}').find_map(|field| field.strip_prefix("auth=Bearer "));
                return token.expect("a bearer token").to_owned();
            }
            _ => panic!("unexpected request {key}: {text}"),
        };
        let length = (correlation_id.len() + body.len()) as u32;
        client.write_all(&[&length.to_be_bytes(), correlation_id, body].concat()).await.expect("written");
        client.flush().await.expect("flushed");
    }
}

#[tokio::test]
async fn a_node_presents_a_token_of_its_credentials_to_the_broker() {
    let agent = Mock::start(|_| json("FROMAGENT", HOUR)).await;
    let broker = TlsListener::bind().await;
    let mut machine = Machine::new();
    machine.environment = vec![
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", agent.base.clone()),
        ("AWS_REGION", "eu-west-1".to_owned()),
        ("TWINFEED_KAFKA__BOOTSTRAP", broker.address()),
    ];
    let toml =
        format!("kafka.aws_credentials = \"container\"\nkafka.properties.ssl.ca.location = \"{}\"", broker.ca_file());
    let mut command = Command::from(machine.command(NODE, &toml));
    let mut node = command.stdin(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn().expect("it starts");
    let mut lines = BufReader::new(node.stderr.take().expect("piped")).lines();
    let login = async {
        let mut line = String::new();
        while !line.contains("node.started") {
            line = lines.next_line().await.expect("text").expect("a running node");
        }
        // The root of the REST API asks Kafka for its cluster id.
        let rest = line.split("http://").nth(1).and_then(|page| page.split('/').next()).expect("the page's URL");
        let mut client = TcpStream::connect(rest).await.expect("connected");
        client.write_all(format!("GET / HTTP/1.1\r\nHost: {rest}\r\n\r\n").as_bytes()).await.expect("written");
        presented_token(&broker).await
    };
    let url = decoded(&timeout(DEADLINE, login).await.expect("a login within the deadline"));
    assert!(url.starts_with("https://kafka.eu-west-1.amazonaws.com/?Action=kafka-cluster%3AConnect&"), "{url}");
    assert!(url.contains("&X-Amz-Credential=FROMAGENT%2F") && url.contains("-Token=canary-session&"), "{url}");
}
