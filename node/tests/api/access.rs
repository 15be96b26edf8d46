//! Access control on the admin listener: every method in its descriptors, called by every kind of caller.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::{Duration, SystemTime},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::{Buf as _, BufMut as _, Bytes};
use prost::Message as _;
use prost_types::FileDescriptorSet;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tonic::{
    Code, Request, Status,
    client::Grpc,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    transport::{Channel, Endpoint},
};
use tonic_types::StatusExt as _;
use twinfeed_node::{
    access::{Authenticator, hash_of},
    api::Limits,
};
use twinfeed_proto::admin::{
    CreateTokenRequest, DeleteConnectorRequest, GetConnectorRequest, GetStatusRequest, ListConnectorsRequest,
    ListStreamHistoriesRequest, ListTokensRequest, PauseConnectorRequest, RevokeTokenRequest, Role,
    StreamEventsRequest, WatchConnectorsRequest, WhoAmIRequest, access_service_client::AccessServiceClient,
    cluster_service_client::ClusterServiceClient, connector_service_client::ConnectorServiceClient,
    history_service_client::HistoryServiceClient,
};

use crate::api::kit::{Node, request, uuid};

pub(crate) const ROOT: &str = "root-secret-of-this-test-0123456789";

/// A codec that passes messages through as raw bytes.
#[derive(Clone, Copy, Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// Connects from a different loopback address for each `number`, because failed logins are counted per address.
async fn channel(node: SocketAddr, number: u8) -> Channel {
    let from = IpAddr::V4(Ipv4Addr::new(127, 0, 1, number));
    let endpoint = Endpoint::from_shared(format!("http://{node}")).unwrap().local_address(Some(from));
    endpoint.connect().await.unwrap()
}

/// Calls a method with `btc` in the first field of the request, and returns the initial status of the response.
async fn call(channel: &Channel, path: &str, secret: Option<&str>) -> Result<(), Status> {
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready().await.unwrap();
    let mut request = Request::new(tokio_stream::iter([Bytes::from_static(b"\x0a\x03btc")]));
    request.set_timeout(Duration::from_secs(20));
    if let Some(secret) = secret {
        request.metadata_mut().insert("authorization", format!("Bearer {secret}").parse().unwrap());
    }
    grpc.streaming(request, path.parse().unwrap(), Raw).await.map(drop)
}

/// Lists all served methods from their descriptors.
fn methods() -> Vec<String> {
    let sets = [
        twinfeed_proto::DESCRIPTOR_SET,
        tonic_health::pb::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
    ];
    let files = sets.into_iter().flat_map(|set| FileDescriptorSet::decode(set).unwrap().file);
    let mut paths = Vec::new();
    for file in files.filter(|file| file.package() != "twinfeed.internal.v1") {
        for service in &file.service {
            let name = format!("{}.{}", file.package(), service.name());
            paths.extend(service.method.iter().map(|method| format!("/{name}/{}", method.name())));
        }
    }
    assert!(paths.len() > 25, "{paths:?}");
    paths
}

/// Returns (role, whether for all connectors) that a method should require. Derived from its name, not the node's table.
fn needed(path: &str) -> Option<(Role, bool)> {
    let name = path.rsplit('/').next().unwrap();
    let read_prefixes = ["Get", "List", "Compare", "Examine", "Judge", "Watch", "Stream", "WhoAmI", "ServerReflection"];
    match name {
        _ if path.starts_with("/grpc.health.") => None,
        "ListTokens" | "CreateToken" | "RevokeToken" | "RemoveNode" | "UpgradeCluster" | "SetLogLevel" => {
            Some((Role::Admin, true))
        }
        "RetireNode" | "BackUpCluster" | "RestoreCluster" => Some((Role::Admin, true)),
        "DrainNode" | "UndrainNode" | "LeadCluster" => Some((Role::Operate, true)),
        _ if read_prefixes.iter().any(|prefix| name.starts_with(prefix)) => Some((Role::Read, false)),
        _ => Some((Role::Operate, false)),
    }
}

/// Creates a token through the API, as `wsctl` does, and returns its secret.
pub(crate) async fn create_token(
    node: &Node,
    name: &str,
    role: Role,
    connectors: &str,
    lifetime: Option<Duration>,
) -> String {
    let secret = format!("tf_{name}_{}", uuid());
    let create = CreateTokenRequest {
        name: name.into(),
        role: role.into(),
        connectors: connectors.into(),
        expire_time: lifetime.map(|lifetime| (SystemTime::now() + lifetime).into()),
        secret_sha256: hash_of(&secret).0.to_vec(),
        request_id: uuid(),
    };
    AccessServiceClient::new(node.channel.clone()).create_token(with(ROOT, create)).await.unwrap();
    secret
}

fn with<T>(secret: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {secret}").parse().unwrap());
    request
}

fn reason(status: &Status) -> String {
    status.get_error_details().error_info().map(|info| info.reason.clone()).unwrap_or_default()
}

pub(crate) async fn protected() -> Node {
    let gate = Authenticator { root: Some(hash_of(ROOT)), ..Authenticator::default() };
    Node::start_with_gate(gate, Limits::default()).await
}

#[tokio::test]
async fn every_method_lets_in_whom_it_should_and_nobody_else() {
    let node = protected().await;
    let lived = create_token(&node, "lived", Role::Admin, "", Some(Duration::from_millis(300))).await;
    let revoked = create_token(&node, "revoked", Role::Admin, "", None).await;
    let revoke = RevokeTokenRequest { name: "revoked".into(), request_id: uuid() };
    AccessServiceClient::new(node.channel.clone()).revoke_token(with(ROOT, revoke)).await.unwrap();
    let mut known = BTreeMap::new();
    for role in [Role::Read, Role::Operate, Role::Admin] {
        for connectors in ["", "btc", "eth-*"] {
            let name = format!("{}-{}", role as i32, connectors.trim_end_matches("-*"));
            known.insert((role as i32, connectors), create_token(&node, &name, role, connectors, None).await);
        }
    }
    tokio::time::sleep(Duration::from_millis(300)).await;

    let mut surprises = Vec::new();
    let mut calls = 0;
    for (number, path) in (1..).zip(methods()) {
        let channel = channel(node.address, number).await;
        let mut expect = async |who: &str, secret: Option<&str>, wanted: Option<(Code, &str)>| {
            calls += 1;
            let answer = call(&channel, &path, secret).await;
            let refusal = answer.err().filter(|status| {
                matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied | Code::ResourceExhausted)
            });
            let got = refusal.map(|status| (status.code(), reason(&status)));
            if got.as_ref().map(|(code, reason)| (*code, reason.as_str())) != wanted {
                surprises.push(format!("{path} called by {who}: {got:?} instead of {wanted:?}"));
            }
        };
        let needed = needed(&path);
        let unknown = |reason| needed.map(|_| (Code::Unauthenticated, reason));
        expect("an anonymous caller", None, unknown("NO_CREDENTIALS")).await;
        expect("an unknown token", Some("tf_guess"), unknown("TOKEN_UNKNOWN")).await;
        expect("a revoked token", Some(&revoked), unknown("TOKEN_REVOKED")).await;
        expect("an expired token", Some(&lived), unknown("TOKEN_EXPIRED")).await;
        expect("root", Some(ROOT), None).await;
        let is_about_btc = (path.contains("ConnectorService/")
            || path.contains("/Probe")
            || path.contains("CoverageService/")
            || path.contains("HistoryService/"))
            && !path.ends_with("ListConnectors")
            && !path.ends_with("WatchConnectors");
        for ((role, connectors), secret) in &known {
            let wanted = match needed {
                Some((needed, _)) if *role < needed as i32 => Some((Code::PermissionDenied, "ROLE_NEEDED")),
                Some((_, true)) if !connectors.is_empty() => Some((Code::PermissionDenied, "NOT_FOR_ALL_CONNECTORS")),
                // A market needs access to `btc-*`, which neither limited token has.
                Some(_)
                    if is_about_btc && *connectors == "eth-*" || path.ends_with("Market") && !connectors.is_empty() =>
                {
                    Some((Code::PermissionDenied, "CONNECTOR_NOT_REACHED"))
                }
                _ => None,
            };
            expect(&format!("role {role} for {connectors:?}"), Some(secret), wanted).await;
        }
    }
    assert!(surprises.is_empty(), "{} unexpected results in {calls} calls:\n{}", surprises.len(), surprises.join("\n"));
    let unlisted = call(&node.channel, "/twinfeed.admin.v1.ConnectorService/Unheard", Some(ROOT)).await.unwrap_err();
    assert_eq!((unlisted.code(), reason(&unlisted).as_str()), (Code::PermissionDenied, "METHOD_UNLISTED"));
}

#[tokio::test]
async fn lists_watches_and_events_show_only_permitted_connectors() {
    let node = protected().await;
    let mut connectors = ConnectorServiceClient::new(node.channel.clone());
    for name in ["btc", "eth-1", "eth-2"] {
        connectors.create_connector(with(ROOT, request(name))).await.unwrap();
    }
    let eth = create_token(&node, "eth", Role::Operate, "eth-*", None).await;
    let listed = connectors.list_connectors(with(&eth, ListConnectorsRequest::default())).await.unwrap().into_inner();
    let names: Vec<_> = listed.connectors.iter().map(|connector| connector.name.as_str()).collect();
    assert_eq!((names, listed.next_page_token.as_str()), (vec!["eth-1", "eth-2"], ""));
    let one = ListConnectorsRequest { page_size: 1, ..Default::default() };
    let page = connectors.list_connectors(with(&eth, one)).await.unwrap().into_inner();
    assert!(!page.next_page_token.is_empty() && page.connectors[0].name == "eth-1");

    let mut cluster = ClusterServiceClient::new(node.channel.clone());
    let status = cluster.get_status(with(&eth, GetStatusRequest {})).await.unwrap().into_inner();
    assert_eq!(status.connectors.len(), 2);
    assert!(!format!("{:?}", status.problems).contains("btc"), "{:?}", status.problems);
    let mut histories = HistoryServiceClient::new(node.channel.clone());
    for (name, wanted) in
        [("", None), ("eth-1", None), ("eth-9", Some(Code::NotFound)), ("btc", Some(Code::PermissionDenied))]
    {
        let answer =
            histories.list_stream_histories(with(&eth, ListStreamHistoriesRequest { name: name.into() })).await;
        assert_eq!(answer.err().map(|status| status.code()), wanted, "{name}");
    }

    let mut watch = connectors.watch_connectors(with(&eth, WatchConnectorsRequest {})).await.unwrap().into_inner();
    for wanted in ["eth-1", "eth-2", ""] {
        let change = watch.message().await.unwrap().unwrap();
        assert_eq!(change.connector.map(|connector| connector.name).unwrap_or_default(), wanted);
    }

    let past = StreamEventsRequest { last: 100, no_follow: true, ..Default::default() };
    let mut events = cluster.stream_events(with(&eth, past)).await.unwrap().into_inner();
    while let Some(event) = events.message().await.unwrap().and_then(|answer| answer.event) {
        assert!(event.connector.starts_with("eth-"), "{event:?}");
    }

    // Revoking the token ends its open streams, and new ones are refused.
    let revoke = RevokeTokenRequest { name: "eth".into(), request_id: uuid() };
    AccessServiceClient::new(node.channel.clone()).revoke_token(with(ROOT, revoke)).await.unwrap();
    let ended = async { while watch.message().await.unwrap().is_some() {} };
    tokio::time::timeout(Duration::from_secs(20), ended).await.expect("the stream ends");
    let refused = connectors.watch_connectors(with(&eth, WatchConnectorsRequest {})).await.unwrap_err();
    assert_eq!(reason(&refused), "TOKEN_REVOKED");
}

#[tokio::test]
async fn the_first_token_enables_authentication_and_the_last_admin_token_cannot_be_revoked() {
    let node = Node::start().await;
    let mut access = AccessServiceClient::new(node.channel.clone());
    let me = access.who_am_i(WhoAmIRequest {}).await.unwrap().into_inner();
    assert_eq!((me.name.as_str(), me.known_by.as_str(), me.role()), ("anybody", "nothing", Role::Admin));
    let create = |name: &str, secret: &str, role: Role| CreateTokenRequest {
        name: name.into(),
        role: role.into(),
        secret_sha256: hash_of(secret).0.to_vec(),
        request_id: uuid(),
        ..CreateTokenRequest::default()
    };
    let refused = access.create_token(create("reader", "r", Role::Read)).await.unwrap_err();
    assert_eq!((refused.code(), reason(&refused).as_str()), (Code::FailedPrecondition, "FIRST_TOKEN"));
    // Repeating the request yields the same token, so the client can retry after a lost response.
    let first = create("me", "m", Role::Admin);
    access.create_token(first.clone()).await.unwrap();
    access.create_token(with("m", first)).await.unwrap();
    assert_eq!(reason(&access.who_am_i(WhoAmIRequest {}).await.unwrap_err()), "NO_CREDENTIALS");
    assert_eq!(access.who_am_i(with("m", WhoAmIRequest {})).await.unwrap().into_inner().name, "me");

    let revoke = || RevokeTokenRequest { name: "me".into(), request_id: uuid() };
    let refused = access.revoke_token(with("m", revoke())).await.unwrap_err();
    assert_eq!(reason(&refused), "LAST_ADMIN");
    access.create_token(with("m", create("other", "o", Role::Admin))).await.unwrap();
    access.revoke_token(with("m", revoke())).await.unwrap();
    let tokens = access.list_tokens(with("o", ListTokensRequest {})).await.unwrap().into_inner().tokens;
    let shown: Vec<_> =
        tokens.iter().map(|token| (token.name.as_str(), token.valid, token.created_by.as_str())).collect();
    assert_eq!(shown, [("me", false, "anybody"), ("other", true, "me")]);
}

/// Sends one HTTP request and returns the whole response.
pub(crate) async fn http(node: SocketAddr, method: &str, page: &str, headers: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(node).await.unwrap();
    let kind = if body.is_empty() { "" } else { "content-type: application/json\r\n" };
    let length = body.len();
    let request = format!(
        "{method} {page} HTTP/1.1\r\nhost: n1\r\nconnection: close\r\n{headers}{kind}content-length: {length}\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

/// A role grants the same permissions on Connect's REST API, and no more.
#[tokio::test]
async fn the_rest_api_requires_the_same_roles() {
    let node = protected().await;
    let reader = create_token(&node, "reader", Role::Read, "", None).await;
    let worker = create_token(&node, "worker", Role::Operate, "btc-*", None).await;
    let basic = |name: &str, secret: &str| {
        format!("authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("{name}:{secret}")))
    };
    let reader = basic("reader", &reader);
    let worker = basic("worker", &worker);
    let class = "io.conduktor.connect.websocket.WebSocketSourceConnector";
    let new = |name: &str| {
        let config =
            format!(r#"{{"connector.class":"{class}","websocket.url":"ws://127.0.0.1:9/","kafka.topic":"t"}}"#);
        format!(r#"{{"name":"{name}","config":{config}}}"#)
    };
    let btc = new("btc-1");
    let eth = new("eth-1");
    let root = format!("authorization: Bearer {ROOT}\r\n");
    for (who, method, page, body, expected) in [
        ("", "GET", "/health", "", "200"),
        ("", "GET", "/connectors", "", "401"),
        ("", "POST", "/connectors", btc.as_str(), "401"),
        (reader.as_str(), "GET", "/connectors", "", "200"),
        (&reader, "POST", "/connectors", &btc, "403"),
        (&worker, "POST", "/connectors", &btc, "201"),
        (&worker, "POST", "/connectors", &eth, "403"),
        (&root, "POST", "/connectors", &eth, "201"),
        (&reader, "GET", "/connectors/eth-1/status", "", "200"),
        (&worker, "GET", "/connectors/eth-1/status", "", "403"),
        (&worker, "PUT", "/connectors/eth-1/pause", "", "403"),
        (&worker, "DELETE", "/connectors/eth-1", "", "403"),
        (&worker, "PUT", "/admin/loggers/openraft", r#"{"level":"INFO"}"#, "403"),
        (&root, "PUT", "/admin/loggers/openraft", r#"{"level":"INFO"}"#, "200"),
    ] {
        let answer = http(node.connect, method, page, who, body).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {expected} ")), "{method} {page} as {who:?}: {answer}");
    }
    let seen = http(node.connect, "GET", "/connectors", &worker, "").await;
    assert!(seen.ends_with(r#"["btc-1"]"#), "{seen}");
    let (audit_log, _) = node.events.follow();
    let reported = |kind: &str, who: &str| {
        audit_log.iter().any(|reported| {
            reported.event.kind == kind && reported.event.attributes.get("who").is_some_and(|name| name == who)
        })
    };
    assert!(reported("audit.change", "worker") && reported("audit.denied", "reader"), "{audit_log:?}");
}

#[tokio::test]
async fn metrics_require_the_read_role_and_probes_are_public() {
    let node = protected().await;
    let reader = create_token(&node, "prometheus", Role::Read, "", None).await;
    let get = async |page: &str, authorization: &str| http(node.http, "GET", page, authorization, "").await;
    for probe in ["/livez", "/readyz"] {
        assert!(get(probe, "").await.starts_with("HTTP/1.1 200 "), "{probe}");
    }
    let refused = get("/metrics", "").await;
    assert!(refused.starts_with("HTTP/1.1 401 ") && refused.contains("www-authenticate: Bearer"), "{refused}");
    assert!(!refused.contains("twinfeed_build_info"));
    assert!(get("/metrics", "authorization: Bearer stolen\r\n").await.starts_with("HTTP/1.1 401 "));
    let shown = get("/metrics", &format!("authorization: Bearer {reader}\r\n")).await;
    assert!(shown.contains("twinfeed_build_info"), "{shown}");
}

#[tokio::test]
async fn the_audit_log_records_changes_and_denials_with_the_caller() {
    let node = protected().await;
    let mut connectors = ConnectorServiceClient::new(node.channel.clone());
    let ann = create_token(&node, "ann", Role::Operate, "", None).await;
    let bob = create_token(&node, "bob", Role::Read, "", None).await;
    let mut secretive = request("btc");
    secretive.config.insert("websocket.auth.token".into(), "CANARY".into());
    connectors.create_connector(with(&ann, secretive)).await.unwrap();
    let pause = |name: &str| PauseConnectorRequest { name: name.into(), request_id: uuid() };
    connectors.pause_connector(with(&ann, pause("btc"))).await.unwrap();
    connectors.pause_connector(with(&ann, pause("none"))).await.unwrap_err();
    let tried = DeleteConnectorRequest { name: "btc".into(), validate_only: true, ..Default::default() };
    connectors.delete_connector(with(&ann, tried)).await.unwrap();
    connectors.get_connector(with(&ann, GetConnectorRequest { name: "btc".into() })).await.unwrap();
    for _ in 0..200 {
        connectors.pause_connector(with(&bob, pause("btc"))).await.unwrap_err();
    }
    let audit_request = StreamEventsRequest { last: 1_000, no_follow: true, audit: true, ..Default::default() };
    let mut stream = ClusterServiceClient::new(node.channel.clone())
        .stream_events(with(ROOT, audit_request))
        .await
        .unwrap()
        .into_inner();
    let mut reported = Vec::new();
    while let Some(event) = stream.message().await.unwrap().and_then(|answer| answer.event) {
        let text = format!("{event:?}");
        assert!(![ROOT, &ann, &bob, "CANARY"].iter().any(|secret| text.contains(*secret)), "{text}");
        let get = |key: &str| event.attributes.get(key).cloned().unwrap_or_default();
        assert!(get("from").starts_with("127.0.0.1:"), "{text}");
        reported.push((
            event.kind.clone(),
            get("who"),
            get("method"),
            get("on"),
            get("before"),
            get("after"),
            get("outcome"),
        ));
    }
    let line = |at: usize| {
        let (kind, who, method, on, before, after, outcome) = &reported[at];
        format!("{kind} {who} {method} {on}: {before} -> {after}: {outcome}")
    };
    assert_eq!(line(0), "audit.change root CreateToken token ann:  -> operate for all connectors: done");
    assert!(
        line(2).starts_with(
            "audit.change ann CreateConnector connector btc:  -> kafka.topic=ticks, websocket.auth.token=[hidden]"
        ),
        "{}",
        line(2)
    );
    assert_eq!(line(3), "audit.change ann PauseConnector connector btc: running -> paused: done");
    assert!(line(4).contains("PauseConnector connector none") && line(4).ends_with("does not exist"), "{}", line(4));
    assert!(line(5).starts_with("audit.denied bob PauseConnector"), "{}", line(5));
    assert!(reported.len() < 15, "a flood of denied calls is logged in few lines: {}", reported.len());
}
