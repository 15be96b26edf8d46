//! Gives canary secrets to connectors and nodes, and searches for them in all output of a cluster: trace-level logs, the
//! responses of each API, events, metrics, `wsctl` output, and the disks of nodes that were killed, restarted and took snapshots.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    os::unix::process::ExitStatusExt as _,
    path::Path,
    process::Command,
    time::Duration,
};

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};
use twinfeed_chaos::{
    harness::{Cluster, Feed, FeedOptions, binary, wait_for},
    testing::TestCluster,
};

/// Prefix of every secret.
const CANARY: &str = "CANARY";
/// Enough log entries to make a node take a snapshot.
const CHANGES: usize = 60;

fn secret(what: &str) -> String {
    format!("{CANARY}{what}")
}

/// Returns a node environment with trace logging and an encrypted store.
fn start_with_secrets(nodes: usize) -> TestCluster {
    let set = [
        ("TWINFEED_LOG", "trace".to_owned()),
        ("TWINFEED_SECRETS__STORE_KEY", secret("-of-the-store-0123456789")),
        ("TWINFEED_SECRET_FEED", secret("referred")),
        ("TWINFEED_KAFKA__PROPERTIES", "client.rack=${env:TWINFEED_SECRET_RACK}".to_owned()),
        ("TWINFEED_SECRET_RACK", "rack".to_owned()),
    ];
    TestCluster::start_with(nodes, &set.each_ref().map(|(name, value)| (*name, value.as_str())))
}

/// Returns the raw response. A failure shows the state of each process and the end of its log.
fn get(cluster: &Cluster, address: &str, page: &str) -> Vec<u8> {
    let exchange = || -> anyhow::Result<Vec<u8>> {
        let mut stream = TcpStream::connect(address)?;
        let request = format!("GET {page} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes())?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer)?;
        Ok(answer)
    };
    exchange().map_err(|error| cluster.explain(error.context(format!("GET {page} at {address}")))).unwrap()
}

/// Collects all files below a directory, or the file itself.
fn collect(path: &Path, found: &mut Vec<(String, Vec<u8>)>) {
    if path.is_dir() {
        fs::read_dir(path).unwrap().for_each(|entry| collect(&entry.unwrap().path(), found));
    } else {
        found.push((path.display().to_string(), fs::read(path).unwrap()));
    }
}

/// Starts a server that in turn quotes the request in an error, returns a token in the wrong member, and returns a token.
fn token_server() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for (number, mut stream) in listener.incoming().flatten().enumerate() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
            let quoted = lines.filter(|line| line.contains(CANARY)).collect::<Vec<_>>().join(" ");
            let token = |member| format!(r#"{{"{member}":"{}"}}"#, secret("fetched"));
            let (status, body) = [(403, quoted), (200, token("other")), (200, token("ticket"))][number % 3].clone();
            let _ = write!(stream, "HTTP/1.1 {status} x\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        }
    });
    address
}

/// Returns connectors with a secret in every setting that can hold one.
fn connectors(feed: &Feed) -> [(&'static str, Vec<(&'static str, String)>); 3] {
    let url = feed.url("a");
    let user = secret("user");
    let password = secret("password");
    let token = secret("query");
    let messages = format!(
        r#"[{{"op":"login","args":[{{"apiKey":"{}","sign":"{}"}}]}},{{"op":"subscribe","token":"${{env:TWINFEED_SECRET_FEED}}"}}]"#,
        secret("key"),
        secret("signature")
    );
    let plain = vec![
        ("websocket.url", format!("{}?token={token}", url.replace("ws://", &format!("ws://{user}:{password}@")))),
        ("kafka.topic", "t-canary".to_owned()),
        ("websocket.headers", format!("X-Api-Key:{},Cookie:sid={}", secret("header"), secret("cookie"))),
        ("twinfeed.websocket.subscription.messages", messages),
        ("somebody.elses.password", secret("foreign")),
    ];
    let unreachable = vec![
        ("websocket.url", format!("ws://127.0.0.1:9/{}?apikey={}", "path", secret("unreachable"))),
        ("kafka.topic", "t-canary-2".to_owned()),
        ("websocket.auth.token", secret("bearer")),
        ("twinfeed.websocket.ping.message", format!(r#"{{"op":"auth","secret":"{}"}}"#, secret("ping"))),
    ];
    let signed = vec![
        ("websocket.url", format!("{url}?ticket=${{var:ticket}}")),
        ("kafka.topic", "t-canary-3".to_owned()),
        ("websocket.reconnect.interval.ms", "500".to_owned()),
        ("twinfeed.vars.sign.type", "hmac".to_owned()),
        ("twinfeed.vars.sign.key", secret("signing")),
        ("twinfeed.vars.sign.message", "${time:ms}".to_owned()),
        ("twinfeed.vars.ticket.type", "http".to_owned()),
        ("twinfeed.vars.ticket.url", format!("http://{}/?key={}", token_server(), secret("call"))),
        (
            "twinfeed.vars.ticket.headers",
            format!(r#"{{"X-Api-Key":"{}","X-Sign":"${{var:sign}}"}}"#, secret("callheader")),
        ),
        ("twinfeed.vars.ticket.pointer", "/ticket".to_owned()),
    ];
    [("prices", plain), ("nobody", unreachable), ("signed", signed)]
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn no_secret_comes_out_of_a_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let feed = FeedOptions { rate: Some(200), ..FeedOptions::default() };
    let feed = Feed::start(dir.path(), IpAddr::V4(Ipv4Addr::LOCALHOST), &feed).unwrap();
    let mut cluster = start_with_secrets(3);
    for (name, config) in connectors(&feed) {
        cluster.admin.create(name, &config).unwrap();
    }
    cluster.wait_redundant("prices").unwrap();
    cluster.wait_redundant("signed").unwrap();
    for n in 0..CHANGES {
        cluster.admin.configure("nobody", &[("websocket.auth.token", secret(&format!("bearer{n}")))]).unwrap();
    }
    cluster.admin.pause("nobody").unwrap();
    let owner = cluster.leader().unwrap();
    cluster.kill(&owner).unwrap();
    cluster.start_node(&owner).unwrap();
    cluster.wait_redundant("prices").unwrap();

    let mut found = Vec::new();
    // Each node reports what it has received since its own start.
    for node in &cluster.nodes {
        for arguments in [
            ["connector", "describe", "prices"].as_slice(),
            &["connector", "get", "nobody", "-o", "json"],
            &["connector", "describe", "signed"],
            &["connector", "compare", "prices"],
            &["events", "--last", "1000", "--audit", "-o", "jsonl"],
            &["events", "--last", "1000"],
            &["status"],
        ] {
            let mut command = Command::new(binary("wsctl").unwrap());
            let output = command.args(arguments).env("WSCTL_ENDPOINTS", &node.admin).output().unwrap();
            found.push((format!("wsctl {arguments:?} at {}", node.name), [output.stdout, output.stderr].concat()));
        }
    }
    for node in &cluster.nodes {
        found.push((format!("metrics of {}", node.name), get(&cluster, &node.http, "/metrics")));
        for page in ["/connectors?expand=info&expand=status", "/connectors/nobody/config", "/connectors/prices/tasks"] {
            found.push((format!("{page} of {}", node.name), get(&cluster, &node.connect, page)));
        }
    }
    // Stop the nodes, so that buffered output reaches the disk.
    for name in ["n1", "n2", "n3"] {
        cluster.terminate(name).unwrap();
        collect(&cluster.data(name), &mut found);
        collect(&cluster.dir().join(format!("{name}.log")), &mut found);
    }
    let text = |name: &str| found.iter().find(|(origin, _)| origin.contains(name)).map(|(_, bytes)| bytes.len());
    assert!(text("n1.log").is_some_and(|bytes| bytes > 100_000), "the logs exist and are at trace level");
    let names_key =
        |(origin, bytes): &(String, Vec<u8>)| origin.contains("--audit") && contains(bytes, "websocket.auth.token");
    assert!(found.iter().any(names_key), "the audit trail names the redacted key");
    let leaks: Vec<String> =
        found.iter().filter_map(|(origin, bytes)| Some(format!("{origin}: {}", leak(bytes)?))).collect();
    assert!(leaks.is_empty(), "{} outputs leak secrets:\n{}", leaks.len(), leaks.join("\n"));
}

/// A core dump would contain all secrets.
#[test]
fn a_node_that_crashes_leaves_no_copy_of_its_memory() {
    let limit = getrlimit(Resource::Core);
    setrlimit(Resource::Core, Rlimit { current: limit.maximum, ..limit }).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let other = Command::new("sh").args(["-c", "kill -ABRT $$"]).current_dir(dir.path()).status().unwrap();
    assert!(
        other.core_dumped(),
        "core dumps are disabled on this host, so the test proves nothing: try `ulimit -Hc unlimited`"
    );
    let mut cluster = start_with_secrets(1);
    kill_process(Pid::from_raw(cluster.pid("n1").unwrap().cast_signed()).unwrap(), Signal::ABORT).unwrap();
    wait_for("the crash", Duration::from_secs(20), || cluster.has_ended("n1").then_some(())).unwrap();
    cluster.sample_nodes();
    let died = cluster.node_histories()[0].died.clone().unwrap();
    let how = died.lines().next().unwrap();
    assert!(how.contains("SIGABRT") && !how.contains("core dumped"), "{how}");
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

/// Returns the text around the first secret, if there is one.
fn leak(bytes: &[u8]) -> Option<String> {
    let at = bytes.windows(CANARY.len()).position(|window| window == CANARY.as_bytes())?;
    let around = &bytes[at.saturating_sub(120)..(at + 40).min(bytes.len())];
    Some(String::from_utf8_lossy(around).replace('\n', " "))
}
