//! Oversize requests are refused before Raft sees them, and every refusal fits into a response.

use std::collections::HashMap;

use serde_json::json;
use tonic::Code;
use twinfeed_proto::admin::{
    CreateConnectorRequest, DeleteConnectorRequest, PauseConnectorRequest, UpdateConnectorRequest,
};

use crate::api::{
    kit::{Node, refused, request},
    rest::{CLASS, send},
};

fn creation(name: &str, more: impl IntoIterator<Item = (String, String)>) -> CreateConnectorRequest {
    let mut creation = request(name);
    creation.config.extend(more.into_iter().chain([("connector.class".to_owned(), CLASS.to_owned())]));
    creation
}

fn keys(prefix: &str, count: usize) -> impl Iterator<Item = (String, String)> {
    (0..count).map(move |number| (format!("{prefix}{number}"), "v".to_owned()))
}

fn message(bytes: usize) -> [(String, String); 1] {
    [("websocket.subscription.message".to_owned(), "x".repeat(bytes))]
}

fn update(name: &str, config: &HashMap<String, String>, validate_only: bool) -> UpdateConnectorRequest {
    let name = name.to_owned();
    let config = config.clone();
    UpdateConnectorRequest { name, config, validate_only, allow_missing: true, ..Default::default() }
}

/// Returns the index of the last log entry, after adding one.
async fn log_index(node: &Node) -> u64 {
    let name = uuid::Uuid::new_v4().to_string();
    node.create(&name).await;
    node.raft.read().await.unwrap().connectors()[&name].revision
}

#[tokio::test]
async fn an_oversize_configuration_is_refused_on_every_path_and_never_enters_the_log() {
    let node = Node::start().await;
    node.connectors().create_connector(creation("old", [])).await.unwrap();
    let before = log_index(&node).await;
    for (large, why) in [
        (creation("new", message(3_000_000)), "the limit is 262144: shorten its largest entry, websocket.subscription"),
        (creation("new", keys("k", 10_000)), "10003 keys, and the limit is 10000"),
        (creation("new", [("transforms".to_owned(), ["t"; 251].join(","))]), "more than 250 names in transforms"),
    ] {
        let mut api = node.connectors();
        let config = &large.config;
        for status in [
            api.create_connector(large.clone()).await.unwrap_err(),
            api.create_connector(CreateConnectorRequest { validate_only: true, ..large.clone() }).await.unwrap_err(),
            api.update_connector(update("new", config, true)).await.unwrap_err(),
            api.update_connector(update("old", config, false)).await.unwrap_err(),
        ] {
            assert!(status.code() == Code::InvalidArgument && status.message().contains(why), "{status:?}");
        }
        for (method, path, body) in [
            ("POST", "/connectors", json!({"name": "new", "config": config})),
            ("PUT", "/connectors/new/config", json!(config)),
            ("PATCH", "/connectors/old/config", json!(config)),
            ("PUT", "/connector-plugins/WebSocketSourceConnector/config/validate", json!(config)),
        ] {
            let (status, answer) = send(&node, method, path, body.to_string().as_bytes()).await;
            assert!(status == 400 && answer["message"].as_str().unwrap().contains(why), "{method} {path}: {answer}");
        }
    }
    assert_eq!(log_index(&node).await, before + 1);
}

#[tokio::test]
async fn the_limit_is_that_of_the_cluster_and_counts_the_stored_keys() {
    let node = Node::start().await;
    let empty: usize = creation("c", message(0)).config.iter().map(|(key, value)| key.len() + value.len()).sum();
    node.connectors().create_connector(creation("c", message(262_144 - empty))).await.unwrap();
    let before = log_index(&node).await;
    let mut one_more = update("c", &keys("k", 1).collect(), false);
    one_more.update_mask = Some(prost_types::FieldMask { paths: vec!["config.k0".to_owned()] });
    refused(node.connectors().update_connector(one_more.clone()).await, Code::InvalidArgument, "INVALID");
    one_more.update_mask = Some(prost_types::FieldMask { paths: vec!["config.".to_owned(); 1_000] });
    refused(node.connectors().update_connector(one_more).await, Code::InvalidArgument, "INVALID");
    assert_eq!(log_index(&node).await, before + 1);
}

#[tokio::test]
async fn an_oversize_name_enters_neither_the_log_nor_an_event() {
    let node = Node::start().await;
    let before = log_index(&node).await;
    // The first has few enough characters, but too many bytes.
    for name in ["é".repeat(200), "é".repeat(500_000)] {
        let mut api = node.connectors();
        refused(api.create_connector(request(&name)).await, Code::InvalidArgument, "INVALID");
        let pause = PauseConnectorRequest { name: name.clone(), ..Default::default() };
        refused(api.pause_connector(pause).await, Code::NotFound, "NOT_FOUND");
        let delete = DeleteConnectorRequest { name, ..Default::default() };
        refused(api.delete_connector(delete).await, Code::NotFound, "NOT_FOUND");
    }
    assert_eq!(log_index(&node).await, before + 1);
    assert!(node.events.follow().0.iter().all(|entry| format!("{:?}", entry.event).len() < 10_000));
}

#[tokio::test]
async fn many_or_long_errors_give_the_first_ones_and_a_count() {
    let node = Node::start().await;
    let many = creation("c", keys("twinfeed.k", 160));
    let answer = node.connectors().create_connector(many.clone()).await;
    let text = answer.as_ref().unwrap_err().message().to_owned();
    let shown = refused(answer, Code::InvalidArgument, "INVALID").bad_request().unwrap().field_violations.clone();
    assert!(shown.len() > 10 && shown[0].field == "config.twinfeed.k0", "{shown:?}");
    assert!(text.ends_with(&format!("; {} more of its 160 errors are not shown", 160 - shown.len())), "{text}");

    let body = json!({"name": "c", "config": many.config}).to_string();
    let (status, answer) = send(&node, "POST", "/connectors", body.as_bytes()).await;
    let text = answer["message"].as_str().unwrap();
    assert!(status == 400 && text.contains("160 error(s)") && text.contains("\nand 60 more\n"), "{text}");

    let long = creation("c", [("tasks.max".to_owned(), "é".repeat(50_000))]);
    let details = refused(node.connectors().create_connector(long).await, Code::InvalidArgument, "INVALID");
    let why = &details.bad_request().unwrap().field_violations[0].description;
    assert!(why.ends_with("Not a number of type INT (use 1)"), "{why}");
}

#[tokio::test]
async fn a_name_that_is_hard_to_address_gets_a_warning() {
    let node = Node::start().await;
    for (name, is_hard) in
        [("..", true), (".", true), ("a*", true), ("-a", true), ("a\u{202e}b", true), ("a..b", false)]
    {
        let warnings = node.connectors().create_connector(request(name)).await.unwrap().into_inner().warnings;
        assert_eq!(warnings.iter().any(|warning| warning.starts_with("name: ")), is_hard, "{name}: {warnings:?}");
    }
}
