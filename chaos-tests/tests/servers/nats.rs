//! NATS puts as many messages into a frame as are waiting, so its frames differ between connections.

use twinfeed_chaos::{harness::Process, port::Port};

use crate::servers::{
    programs,
    publisher::Protocol,
    reader::{Reader, config, recipe},
};

const TOKEN: &str = "nats-test-token";
const PROTOCOL: Protocol = Protocol {
    login: b"CONNECT {\"verbose\":false,\"auth_token\":\"nats-test-token\"}\r\n",
    // The publisher reads nothing, so it answers the pings in advance.
    publish: |payload| format!("PUB trades.btc {}\r\n{payload}\r\nPONG\r\n", payload.len()).into_bytes(),
};

struct Nats {
    url: String,
    clients: Port,
    _running: (Process, Port, tempfile::TempDir),
}

impl Nats {
    /// Starts a server that closes an idle connection which has not answered its pings for five seconds.
    fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let [clients, websocket] = [(); 2].map(|()| Port::reserve().unwrap());
        let settings = format!(
            "listen: \"{}\"\nwebsocket {{ listen: \"{}\", no_tls: true }}\nauthorization {{ token: \"{TOKEN}\" }}\n\
             ping_interval: \"1s\"\nping_max: 5\n",
            clients.on_loopback(),
            websocket.on_loopback()
        );
        std::fs::write(directory.path().join("nats.conf"), settings).unwrap();
        let mut command = programs::installed("nats-server");
        let server =
            programs::start("nats", directory.path(), command.args(["-c", "nats.conf"]), &[&clients, &websocket]);
        Self { url: format!("ws://{}", websocket.on_loopback()), clients, _running: (server, websocket, directory) }
    }
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn the_recipe_writes_each_payload_once_through_kills() {
    let nats = Nats::start();
    let mut reader = Reader::start(&[("TWINFEED_SECRET_NATS_TOKEN", TOKEN)]);
    reader.create(recipe("nats", &[("websocket.url", &nats.url)]));
    reader.assert_exact_through_kills(&nats.clients, PROTOCOL, |record| {
        vec![String::from_utf8_lossy(record).into_owned()]
    });
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn the_probe_finds_the_delimiter() {
    let nats = Nats::start();
    let reader = Reader::start(&[]);
    let subscription = format!("CONNECT {{\"verbose\":false,\"auth_token\":\"{TOKEN}\"}}\r\nSUB trades.> 1\r\n");
    let given = config(&[("websocket.url", &nats.url), ("websocket.subscription.message", &subscription)]);
    let advised = reader.probe(&given, &nats.clients, PROTOCOL);
    assert_eq!(advised.get("twinfeed.split.delimiter").map(String::as_str), Some(r"\r\n"), "{advised:?}");
}
