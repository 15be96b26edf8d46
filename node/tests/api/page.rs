//! The status page from a browser's side: its files, its API calls and their permissions.

use serde_json::Value;
use twinfeed_node::model::report::{Role as WriterRole, WriterReport};
use twinfeed_proto::admin::Role;

use crate::api::{
    access::{ROOT, create_token, http, protected},
    kit::{Node, healthy, request},
};

const POLICY: &str =
    "content-security-policy: default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Sends a request as the page's script does.
async fn ask(node: &Node, method: &str, path: &str, secret: &str) -> (u16, Value) {
    let headers = format!("authorization: Bearer {secret}\r\nsec-fetch-site: same-origin\r\n");
    let answer = http(node.connect, method, path, &headers, "").await;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(head.contains(POLICY) && head.contains("cache-control: no-store"), "{head}");
    assert!(head.contains("nosniff") && head.contains("referrer-policy: no-referrer"), "{head}");
    (head.split(' ').nth(1).unwrap().parse().unwrap(), serde_json::from_str(body).unwrap())
}

async fn shown(node: &Node, query: &str) -> (Vec<String>, Value) {
    let (status, answer) = ask(node, "GET", &format!("/ui/api/status?{query}"), ROOT).await;
    assert_eq!(status, 200, "{answer}");
    let names = answer["streams"].as_array().unwrap().iter().map(|stream| stream["name"].as_str().unwrap().to_owned());
    (names.collect(), answer)
}

#[tokio::test]
async fn static_files_are_public_and_other_paths_are_not_found() {
    let node = protected().await;
    // A link from another site must open the page. The page fetches its data in separate requests.
    let from_elsewhere = "sec-fetch-site: cross-site\r\n";
    let get = async |path: &str| http(node.connect, "GET", path, from_elsewhere, "").await;
    let page = get("/ui/").await;
    assert!(page.starts_with("HTTP/1.1 200 ") && page.contains(POLICY), "{page}");
    let (_, html) = page.split_once("\r\n\r\n").unwrap();
    assert!(!html.contains("<style") && !html.contains("style=") && !html.contains("http"), "{html}");
    let named = html.split(['"']).filter(|word| [".js", ".css", ".svg"].iter().any(|kind| word.ends_with(kind)));
    for file in named.chain(["plot.js"]) {
        assert!(get(&format!("/ui/{file}")).await.starts_with("HTTP/1.1 200 "), "{file}");
    }
    let moved = get("/ui").await;
    assert!(moved.starts_with("HTTP/1.1 308 ") && moved.contains("location: ui/\r\n"), "{moved}");
    for path in ["/ui/none.js", "/ui/../secret", "/ui/api", "/ui/api/none", "/ui/api/streams"] {
        assert!(get(path).await.starts_with("HTTP/1.1 404 "), "{path}");
    }
    let posted = http(node.connect, "POST", "/ui/", "", "").await;
    assert!(posted.starts_with("HTTP/1.1 405 ") && posted.contains("allow: GET, HEAD"), "{posted}");
}

#[tokio::test]
async fn each_role_has_the_same_permissions_as_in_the_admin_api() {
    let node = protected().await;
    for name in ["btc", "eth"] {
        node.connectors().create_connector(with_root(request(name))).await.unwrap();
    }
    let reader = create_token(&node, "reader", Role::Read, "", None).await;
    let of_eth = create_token(&node, "of-eth", Role::Operate, "eth", None).await;
    for (who, method, path, expected) in [
        ("a-stranger", "GET", "/ui/api/status", 401),
        ("a-stranger", "GET", "/ui/api/events", 401),
        (&reader, "GET", "/ui/api/status", 200),
        (&reader, "GET", "/ui/api/streams/btc", 200),
        (&reader, "GET", "/ui/api/streams/none", 404),
        (&reader, "GET", "/ui/api/events?connector=btc", 200),
        (&reader, "POST", "/ui/api/streams/btc/failover", 403),
        (&reader, "POST", "/ui/api/nodes/n1/drain", 403),
        (&reader, "POST", "/ui/api/status", 405),
        (&of_eth, "GET", "/ui/api/streams/btc", 403),
        (&of_eth, "POST", "/ui/api/streams/btc/failover", 403),
        // The stream has no owner, so the admin API refuses.
        (&of_eth, "POST", "/ui/api/streams/eth/failover", 409),
        (&of_eth, "POST", "/ui/api/nodes/n1/undrain", 403),
        (ROOT, "POST", "/ui/api/nodes/n1/undrain", 200),
        (ROOT, "POST", "/ui/api/nodes/n9/undrain", 404),
    ] {
        let (status, answer) = ask(&node, method, path, who).await;
        assert_eq!(status, expected, "{method} {path}: {answer}");
        assert_eq!(answer["message"].is_string(), status != 200, "{answer}");
    }
    let (_, seen) = ask(&node, "GET", "/ui/api/status", &of_eth).await;
    assert_eq!((&seen["totals"]["streams"], &seen["streams"][0]["name"]), (&Value::from(1), &Value::from("eth")));
    assert_eq!(seen["head"]["caller"]["role"], "operate");
    assert!(!seen.to_string().contains("btc"), "{seen}");
}

fn with_root<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {ROOT}").parse().unwrap());
    request
}

#[tokio::test]
async fn requests_from_other_origins_are_refused() {
    let node = Node::start().await;
    for headers in
        ["origin: https://evil.example\r\n", "sec-fetch-site: cross-site\r\n", "sec-fetch-site: same-origin\r\n"]
    {
        // The last case is same-origin but uses a host name, which DNS rebinding could have pointed here.
        for (method, path) in [("GET", "/ui/api/status"), ("POST", "/ui/api/nodes/n1/drain")] {
            let answer = http(node.connect, method, path, headers, "").await;
            assert!(answer.starts_with("HTTP/1.1 403 "), "{headers} {method} {path}: {answer}");
        }
    }
}

#[tokio::test]
async fn secrets_are_redacted() {
    let node = protected().await;
    let mut secretive = request("btc");
    secretive.config.insert("websocket.auth.token".into(), "CANARY".into());
    secretive.config.insert("websocket.url".into(), "wss://feed.example/ws?key=CANARY".into());
    node.connectors().create_connector(with_root(secretive)).await.unwrap();
    for path in ["status", "streams/btc", "events"] {
        let (status, answer) = ask(&node, "GET", &format!("/ui/api/{path}"), ROOT).await;
        assert_eq!(status, 200);
        assert!(!answer.to_string().contains("CANARY"), "{answer}");
    }
    let (_, stream) = ask(&node, "GET", "/ui/api/streams/btc", ROOT).await;
    assert_eq!(stream["config"]["websocket.auth.token"], "[hidden]");
}

#[tokio::test]
async fn a_thousand_streams_are_searched_sorted_and_paged() {
    let node = protected().await;
    for number in 0..1_000 {
        node.connectors().create_connector(with_root(request(&format!("feed-{number:03}")))).await.unwrap();
    }
    let writers = node.raft.state().borrow().writers().clone();
    let (writer, shared) = writers.iter().find_map(|(id, writer)| Some((id, writer.connectors.get(..2)?))).unwrap();
    let id = node.raft.node_id();
    let epoch = node.assign(&writer.0, id, None).await;
    let owner =
        |rate: f64| WriterReport { records_per_second: rate, unacked_records: 2, ..healthy(WriterRole::Owner, epoch) };
    node.report(id, &shared[0], owner(10.0));
    node.report(id, &shared[1], owner(30.0));

    let (names, first) = shown(&node, "sort=name").await;
    assert_eq!((names.len(), names[0].as_str(), names[49].as_str()), (50, "feed-000", "feed-049"));
    assert_eq!((&first["found"], &first["pages"]), (&Value::from(1_000), &Value::from(20)));
    assert!(first.to_string().len() < 100_000, "{} bytes", first.to_string().len());
    let (names, _) = shown(&node, "sort=name&page=1").await;
    assert_eq!(names[0], "feed-050");
    // A page number beyond the end returns the last page.
    let (names, last) = shown(&node, "sort=name&page=99&reverse=true").await;
    assert_eq!((names[49].as_str(), &last["page"]), ("feed-000", &Value::from(19)));
    let (names, _) = shown(&node, "sort=rate").await;
    assert_eq!(names[..2], [shared[1].clone(), shared[0].clone()]);
    let (_, all) = shown(&node, "").await;
    assert_eq!((&all["totals"]["rate"], &all["totals"]["waiting"]), (&Value::from(40.0), &Value::from(4)));
    let (names, found) = shown(&node, "search=FEED-99&sort=name").await;
    assert_eq!((names.len(), &found["found"]), (10, &Value::from(10)));
    let (names, _) = shown(&node, "show=stopped").await;
    assert!(names.is_empty());
    let (status, _) = ask(&node, "GET", "/ui/api/status?sort=bogus", ROOT).await;
    assert_eq!(status, 400);
}
