//! The HTTP listener over real sockets: metrics in both formats, probes that change state, bounded connections.

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::{Duration, timeout},
};
use tokio_util::sync::CancellationToken;
use twinfeed_node::{
    api::http::{self, Checks},
    supervise::{JobHandle, JobKind, Outcome, Supervisor},
    telemetry::Metrics,
};
use twinfeed_wire::{ClientAuth, Credentials, Listener, ListenerConfig, Protection, TlsFiles};

const DEADLINE: Duration = Duration::from_secs(10);

struct Server {
    address: std::net::SocketAddr,
    live: Checks,
    ready: Checks,
    task: JobHandle,
    _supervisor: Supervisor,
}

impl Server {
    async fn start(connections_max: usize) -> Self {
        Self::start_with(|tcp| Listener::plain("http", tcp, connections_max)).await
    }

    async fn start_with(listener: impl FnOnce(TcpListener) -> Listener) -> Self {
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = tcp.local_addr().unwrap();
        let live = Checks::default();
        let ready = Checks::default();
        let metrics = Metrics::new("n1", "1.2.3");
        let options = http::Options { metrics, live: live.clone(), ready: ready.clone(), guard: None };
        let listener = listener(tcp);
        let supervisor = Supervisor::default();
        let task = supervisor.spawner().spawn(JobKind::HttpServer, "http", |stop: CancellationToken| async move {
            http::serve(listener, options, stop).await?;
            Ok(())
        });
        Self { address, live, ready, task, _supervisor: supervisor }
    }

    async fn ask(&self, method: &str, target: &str, headers: &str) -> String {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        let request = format!("{method} {target} HTTP/1.1\r\nhost: test\r\nconnection: close\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        timeout(DEADLINE, stream.read_to_string(&mut answer)).await.expect("answers").unwrap();
        answer
    }

    async fn get(&self, target: &str) -> String {
        self.ask("GET", target, "").await
    }
}

#[tokio::test]
async fn metrics_use_the_requested_format() {
    let server = Server::start(8).await;
    let plain = server.get("/metrics").await;
    assert!(plain.contains("content-type: text/plain; version=0.0.4; charset=utf-8\r\n"), "{plain}");
    assert!(plain.contains("twinfeed_build_info{version=\"1.2.3\"} 1\n") && !plain.contains("# EOF"), "{plain}");
    let open = server.ask("GET", "/metrics", "accept: application/openmetrics-text;version=1.0.0\r\n").await;
    assert!(open.contains("content-type: application/openmetrics-text; version=1.0.0; charset=utf-8\r\n"), "{open}");
    assert!(open.ends_with("# EOF\n"), "{open}");
    assert!(open.contains("twinfeed_http_requests_total{path=\"/metrics\",code=\"200\"} 1\n"), "{open}");
}

#[tokio::test]
async fn readiness_follows_its_checks_and_liveness_does_not() {
    let server = Server::start(8).await;
    let storage = server.live.add("storage");
    storage.pass();
    let raft = server.ready.add("raft");
    let config = server.ready.add("config");
    config.pass();
    let starting = server.get("/readyz").await;
    assert!(starting.starts_with("HTTP/1.1 503 "), "{starting}");
    assert!(starting.ends_with("[+]config ok\n[-]raft failed: not ready yet\nfailed\n"), "{starting}");
    raft.pass();
    let ready = server.get("/readyz").await;
    assert!(ready.starts_with("HTTP/1.1 200 ") && ready.ends_with("\r\n\r\nok\n"), "{ready}");
    assert!(server.get("/readyz?verbose").await.ends_with("[+]config ok\n[+]raft ok\nok\n"));
    raft.fail("no leader");
    assert!(server.get("/readyz").await.contains("[-]raft failed: no leader\n"));
    assert!(server.get("/readyz?exclude=raft").await.starts_with("HTTP/1.1 200 "));
    for alive in ["/livez", "/healthz"] {
        assert!(server.get(alive).await.starts_with("HTTP/1.1 200 "), "{alive}");
    }
    storage.fail("fsync hangs");
    assert!(server.get("/livez").await.starts_with("HTTP/1.1 503 "));
}

#[tokio::test]
async fn other_pages_and_methods_are_refused_and_counted_without_their_names() {
    let server = Server::start(8).await;
    assert!(server.get("/admin/secret-path").await.starts_with("HTTP/1.1 404 "));
    assert!(server.ask("POST", "/metrics", "content-length: 0\r\n").await.starts_with("HTTP/1.1 405 "));
    let metrics = server.get("/metrics").await;
    assert!(metrics.contains("path=\"other\",code=\"404\"} 1\n"), "{metrics}");
    assert!(!metrics.contains("secret-path"));
}

#[tokio::test]
async fn a_new_client_evicts_a_silent_connection() {
    let server = Server::start(1).await;
    let mut half_asked = TcpStream::connect(server.address).await.unwrap();
    half_asked.write_all(b"GET /livez HTTP/1.1\r\n").await.unwrap();
    assert!(server.get("/livez").await.starts_with("HTTP/1.1 200 "));
    let mut rest = Vec::new();
    // A read error also means that the connection was closed.
    let _ = timeout(DEADLINE, half_asked.read_to_end(&mut rest)).await.expect("the connection was evicted");
}

#[tokio::test]
async fn a_stop_ends_the_server() {
    let server = Server::start(8).await;
    assert_eq!(server.task.stop().await, Outcome::Exit);
    assert!(TcpStream::connect(server.address).await.is_err());
}

/// Runs `twinfeed healthcheck`, and returns its exit code and all its output.
fn healthcheck(arguments: &[&str], environment: &[(&str, &str)]) -> (Option<i32>, String) {
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_twinfeed"));
    // A busy machine can exceed the default.
    let patience = if arguments.contains(&"--timeout") { None } else { Some("--timeout=60s") };
    let output =
        command.arg("healthcheck").args(arguments).args(patience).envs(environment.iter().copied()).output().unwrap();
    (output.status.code(), String::from_utf8(output.stdout).unwrap() + &String::from_utf8(output.stderr).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_healthcheck_reports_the_result_of_the_probes() {
    let server = Server::start(8).await;
    server.live.add("storage").pass();
    let raft = server.ready.add("raft");
    let address = server.address.to_string();
    let (code, printed) = healthcheck(&["--http", &address], &[]);
    assert_eq!(
        (code, printed.as_str()),
        (Some(1), &*format!("error: http://{address}/readyz returned: the `raft` check failed: not ready yet\n"))
    );
    assert_eq!(healthcheck(&["--http", &address, "--live"], &[]).0, Some(0));
    raft.pass();
    assert_eq!(healthcheck(&["--http", &address], &[]), (Some(0), format!("ok: http://{address}/readyz\n")));
    // The address comes from the node's configuration, even a container's wildcard address.
    let wildcard = format!("0.0.0.0:{}", server.address.port());
    let configured = [("TWINFEED_LISTEN__HTTP", wildcard.as_str()), ("TWINFEED_ACCESS__METRICS", "open")];
    assert_eq!(healthcheck(&[], &configured).0, Some(0));
}

/// A container whose probe does not support TLS would be restarted for ever.
#[tokio::test(flavor = "multi_thread")]
async fn a_healthcheck_uses_tls_where_it_is_required() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("tls");
    let made = std::process::Command::new(env!("CARGO_BIN_EXE_twinfeed"))
        .args(["tls", "init", "n1=10.0.0.1", "--out"])
        .arg(&out)
        .output()
        .unwrap();
    assert!(made.status.success(), "{made:?}");
    let own = out.join("n1");
    let files = TlsFiles {
        own: Some((own.join("certificate.pem"), own.join("key.pem"))),
        authority: Some(own.join("authority.pem")),
    };
    let terms = ListenerConfig {
        name: "http",
        protection: Protection::Required(Credentials::load(files).unwrap()),
        clients: ClientAuth::Anybody,
        protocols: &["http/1.1"],
        connections_max: 8,
    };
    let server = Server::start_with(|tcp| Listener::new(tcp, terms)).await;
    server.ready.add("raft").pass();
    let address = server.address.to_string();
    let own = own.display().to_string();
    let configured = [
        ("TWINFEED_NAME", "n1"),
        ("TWINFEED_LISTEN__HTTP", address.as_str()),
        ("TWINFEED_TLS__HTTP", "required"),
        ("TWINFEED_TLS__DIRECTORY", own.as_str()),
    ];
    assert_eq!(healthcheck(&[], &configured), (Some(0), format!("ok: https://{address}/readyz\n")));
    let stranger = [("TWINFEED_NAME", "n2"), configured[1], configured[2], configured[3]];
    let (code, printed) = healthcheck(&[], &stranger);
    assert!(code == Some(1) && printed.contains("n2"), "another node answers: {printed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_healthcheck_without_a_response_prints_one_line_and_exits_with_1() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = silent.local_addr().unwrap().to_string();
    let (code, printed) = healthcheck(&["--http", &address, "--timeout", "200ms"], &[]);
    assert!(
        code == Some(1)
            && printed.lines().count() == 1
            && printed.contains(&format!("no response from http://{address}/readyz within 200ms")),
        "{printed}"
    );
    drop(silent);
    let (code, printed) = healthcheck(&["--http", &address], &[]);
    assert!(code == Some(1) && printed.lines().count() == 1, "{printed}");
    let (code, printed) = healthcheck(&[], &[("TWINFEED_LISTEN__HTTP", "nowhere")]);
    assert!(code == Some(1) && printed.contains("listen.http"), "{printed}");
}
