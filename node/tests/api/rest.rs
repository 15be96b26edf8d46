//! Request bodies of the REST API as people save them, and its place in the audit log.

use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::api::kit::Node;

pub(crate) const CLASS: &str = "WebSocketSourceConnector";

/// Sends a JSON body, and returns the status and the body of the response.
pub(crate) async fn send(node: &Node, method: &str, path: &str, body: &[u8]) -> (u16, Value) {
    let mut stream = TcpStream::connect(node.connect).await.unwrap();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nhost: n1\r\nconnection: close\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(&[head.as_bytes(), body].concat()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), serde_json::from_str(body).unwrap_or_default())
}

fn config() -> Value {
    json!({
        "connector.class": CLASS, "websocket.url": "ws://127.0.0.1:1/", "kafka.topic": "t",
        "websocket.subscription.message": "é € 𝄞",
    })
}

#[tokio::test]
async fn a_body_in_any_encoding_that_connect_reads_gives_the_same_connector() {
    type Encode = fn(&str) -> Vec<u8>;
    let encodings: [Encode; 5] = [
        |text| text.into(),
        |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        |text| text.chars().map(u32::from).flat_map(u32::to_le_bytes).collect(),
        |text| text.chars().map(u32::from).flat_map(u32::to_be_bytes).collect(),
    ];
    let node = Node::start().await;
    for (number, encode) in encodings.into_iter().enumerate() {
        for start in ["", "\u{feff}", "\r\n"] {
            let name = format!("c{number}-{}", start.len());
            let body = encode(&format!("{start}{}\r\n", json!({"name": name, "config": config()})));
            let (status, answer) = send(&node, "POST", "/connectors", &body).await;
            assert_eq!(status, 201, "{name}: {answer}");
            let stored = node.raft.state().borrow().connectors()[&name].config.clone();
            assert_eq!(json!(stored), config(), "{name}");
            let body = encode(&format!("{start}{}", config()));
            assert_eq!(send(&node, "PUT", &format!("/connectors/{name}/config"), &body).await.0, 200, "{name}");
        }
    }
}

#[tokio::test]
async fn a_body_that_is_no_connector_is_refused_with_its_cause() {
    let resource =
        json!({"apiVersion": "kafka.strimzi.io/v1", "metadata": {"name": "c"}, "spec": {"config": config()}});
    let node = Node::start().await;
    for (body, cause) in [
        (b"{\"name\":\"caf\xe9\"}".to_vec(), "byte 13 is not valid UTF-8"),
        (b"\xff\xfe{\0}".to_vec(), "UTF-16"),
        (b"{\0\0\0\xff\xff\xff\xff".to_vec(), "UTF-32"),
        (resource.to_string().into(), "Kubernetes resource"),
        (json!({"apiVersion": "v1", "items": [resource]}).to_string().into(), "Kubernetes resource"),
        (b"---\napiVersion: v1\nkind: List\n".to_vec(), "Kubernetes resource"),
        (b"name=c\nkafka.topic=t\n".to_vec(), "one JSON object"),
        (b"[]".to_vec(), "one JSON object"),
    ] {
        for (method, path) in [("POST", "/connectors"), ("PUT", "/connectors/c/config")] {
            let (status, answer) = send(&node, method, path, &body).await;
            assert!(status == 400 && answer["message"].as_str().unwrap().contains(cause), "{cause}: {answer}");
        }
    }
}

#[tokio::test]
async fn an_empty_patch_changes_nothing() {
    let node = Node::start().await;
    let (_, created) = send(&node, "PUT", "/connectors/c/config", config().to_string().as_bytes()).await;
    let (status, patched) = send(&node, "PATCH", "/connectors/c/config", b"{}").await;
    assert_eq!((status, &patched["config"]), (200, &created["config"]), "{patched}");
}

#[tokio::test]
async fn changes_through_rest_and_the_page_are_audited() {
    let node = Node::start().await;
    let creation = json!({"name": "c", "config": config()}).to_string();
    for (method, path, body, status) in [
        ("POST", "/connectors", creation.as_str(), 201),
        ("POST", "/connectors", &creation, 409),
        ("PUT", "/connectors/c/pause", "", 202),
        ("GET", "/connectors/c/status", "", 200),
        ("POST", "/ui/api/streams/c/failover", "", 409),
        ("POST", "/ui/api/nodes/n1/undrain", "", 200),
        ("DELETE", "/connectors/c", "", 204),
    ] {
        assert_eq!(send(&node, method, path, body.as_bytes()).await.0, status, "{method} {path}");
    }
    let (events, _) = node.events.follow();
    let audited = events.iter().map(|entry| &entry.event.attributes);
    let audited: Vec<_> =
        audited.map(|it| (it["method"].as_str(), it["on"].as_str(), it["outcome"] == "done")).collect();
    let expected = [
        ("CreateConnector", "connector c", true),
        ("CreateConnector", "connector c", false),
        ("PauseConnector", "connector c", true),
        ("FailoverConnector", "connector c", false),
        ("UndrainNode", "node n1", true),
        ("DeleteConnector", "connector c", true),
    ];
    assert_eq!(audited, expected);
}
