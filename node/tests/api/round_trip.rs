//! A configuration that is read and sent back, through gRPC and through Connect's REST API.

use std::collections::{BTreeMap, HashMap};

use serde_json::{Value, json};
use tonic::{Code, Status};
use twinfeed_proto::admin::{
    CreateConnectorRequest, Effect, GetConnectorRequest, UpdateConnectorRequest, UpdateConnectorResponse,
};

use crate::api::{
    access::http,
    kit::{Node, config, refused, request},
};

/// Each key has a secret. No node runs the connector, so nothing is dialled.
const SECRETS: [(&str, &str); 17] = [
    ("websocket.url", "ws://u:CANARY@127.0.0.1:1/feed?channel=trades&k=CANARY"),
    ("twinfeed.websocket.secondary.url", "ws://127.0.0.1:1/token/CANARY?apikey=CANARY#CANARY"),
    ("twinfeed.websocket.proxy.url", "http://u:CANARY@127.0.0.1:1"),
    ("twinfeed.backfill.url", "http://127.0.0.1:1/trades?fromId={from}&k=CANARY"),
    ("twinfeed.websocket.oauth2.token.url", "http://127.0.0.1:1/oauth?CANARY"),
    ("twinfeed.websocket.oauth2.client.secret", "CANARY"),
    ("twinfeed.websocket.oauth2.token.parameters", r#"{"password":"CANARY"}"#),
    ("twinfeed.websocket.auth.user", "CANARY"),
    ("twinfeed.websocket.auth.password", "CANARY"),
    ("websocket.headers", "X-Plain:a,X-Api-Key:CANARY"),
    ("twinfeed.websocket.headers", r#"{"Cookie":"a=CANARY"}"#),
    ("twinfeed.websocket.subprotocols", "bearer, CANARYabcdefghij1234567890"),
    ("websocket.subscription.message", "AUTH CANARY ${oauth2:token}"),
    ("twinfeed.websocket.subscription.messages", r#"[{"op":"login","args":["CANARY"]}]"#),
    ("twinfeed.websocket.ping.message", r#"{"token":"CANARY"}"#),
    ("twinfeed.tls.client.pem", "CANARY"),
    ("somebodys.registry", "http://u:CANARY@127.0.0.1:1/"),
];
const OTHERS: [(&str, &str); 4] = [
    ("kafka.topic", "ticks"),
    ("twinfeed.websocket.oauth2.client.id", "me"),
    ("twinfeed.dedup.mode", "sequence"),
    ("twinfeed.dedup.sequence.field", "/n"),
];

async fn node_with(pairs: &[(&str, &str)]) -> Node {
    let node = Node::start().await;
    let create = CreateConnectorRequest { config: config(pairs), ..request("btc") };
    node.connectors().create_connector(create).await.unwrap();
    node
}

async fn exported(node: &Node) -> HashMap<String, String> {
    let get = GetConnectorRequest { name: "btc".into() };
    node.connectors().get_connector(get).await.unwrap().into_inner().connector.unwrap().config
}

async fn apply(node: &Node, config: HashMap<String, String>) -> Result<UpdateConnectorResponse, Status> {
    let update = UpdateConnectorRequest { name: "btc".into(), config, allow_missing: true, ..Default::default() };
    node.connectors().update_connector(update).await.map(tonic::Response::into_inner)
}

async fn stored(node: &Node) -> BTreeMap<String, String> {
    node.raft.read().await.unwrap().connectors()["btc"].config.clone().into_iter().collect()
}

async fn rest(node: &Node, method: &str, body: &Value) -> (u16, Value) {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let answer = http(node.connect, method, "/connectors/btc/config", "", &body).await;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(!body.contains("CANARY"), "{body}");
    (head.split(' ').nth(1).unwrap().parse().unwrap(), serde_json::from_str(body).unwrap())
}

#[tokio::test]
async fn an_export_changes_nothing_in_its_cluster_and_another_cluster_names_each_hidden_value() {
    let node = node_with(&[&SECRETS[..], &OTHERS].concat()).await;
    let before = stored(&node).await;
    let shown = exported(&node).await;
    assert!(!format!("{shown:?}").contains("CANARY"), "{shown:?}");
    assert_eq!(apply(&node, shown.clone()).await.unwrap().effect(), Effect::None);
    assert_eq!(stored(&node).await, before);

    let details = refused(apply(&Node::start().await, shown).await, Code::InvalidArgument, "INVALID");
    let fields = &details.bad_request().unwrap().field_violations;
    for (key, _) in SECRETS {
        let field = fields.iter().find(|field| field.field == format!("config.{key}"));
        assert!(
            field.is_some_and(|field| field.description.contains("stands for no stored secret")),
            "{key}: {fields:?}"
        );
    }
}

#[tokio::test]
async fn a_configuration_from_the_rest_api_can_be_put_back_in_its_cluster_only() {
    let node = node_with(&[&SECRETS[..], &OTHERS].concat()).await;
    let before = stored(&node).await;
    let (_, shown) = rest(&node, "GET", &Value::Null).await;
    for method in ["PUT", "PATCH"] {
        let (status, answer) = rest(&node, method, &shown).await;
        assert_eq!((status, &answer["config"]), (200, &shown), "{answer}");
        let mut after = stored(&node).await;
        after.retain(|key, _| !matches!(key.as_str(), "name" | "connector.class"));
        assert_eq!(after, before);
    }
    let (status, answer) = rest(&Node::start().await, "PUT", &shown).await;
    assert_eq!(status, 400);
    for (key, _) in SECRETS {
        assert!(answer["message"].as_str().unwrap().contains(&format!("[hidden] in {key} ")), "{key}: {answer}");
    }
}

#[tokio::test]
async fn a_query_is_exported_and_removing_or_changing_it_is_a_change() {
    let with = |url: &str| config(&[("websocket.url", url), ("kafka.topic", "ticks")]);
    let node = node_with(&[("websocket.url", "ws://127.0.0.1:1/ws?channel=trades"), ("kafka.topic", "ticks")]).await;
    assert_eq!(exported(&node).await, with("ws://127.0.0.1:1/ws?channel=trades"));
    for rest_of_url in ["", "?k=1", "?k=2", "", "?channel=quotes"] {
        let url = format!("ws://127.0.0.1:1/ws{rest_of_url}");
        assert_eq!(apply(&node, with(&url)).await.unwrap().changes.len(), 1, "{url}");
        assert_eq!(stored(&node).await["websocket.url"], url);
    }
    let (_, mut shown) = rest(&node, "GET", &Value::Null).await;
    shown["websocket.url"] = json!("ws://127.0.0.1:1/ws");
    assert_eq!(rest(&node, "PUT", &shown).await.0, 200);
    assert_eq!(stored(&node).await["websocket.url"], "ws://127.0.0.1:1/ws");
}

#[tokio::test]
async fn a_stored_secret_is_kept_when_the_url_changes() {
    const OTHER: &str = "ws://127.0.0.1:2/";
    let node = node_with(&[
        ("connector.class", "WebSocketSource"),
        ("websocket.url", "ws://127.0.0.1:1/"),
        ("kafka.topic", "ticks"),
        ("websocket.auth.token", "CANARY"),
    ])
    .await;
    assert_eq!(rest(&node, "PATCH", &json!({"websocket.url": OTHER})).await.0, 200);
    let after = stored(&node).await;
    assert_eq!((after["websocket.url"].as_str(), after["websocket.auth.token"].as_str()), (OTHER, "CANARY"));
}
