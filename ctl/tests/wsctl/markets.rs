//! Markets: one definition that `apply` expands into connectors, and the lists of symbols that it reads.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    thread,
};

use tempfile::TempDir;

use crate::cluster::{Cluster, Ended, running};

const FILE: &str = "twinfeed.market.symbols.file=symbols.txt";
const SELECTION: &str = "twinfeed.market.symbols.list=/symbols\ntwinfeed.market.symbols.field=/name";
const JSON: &str = r#"{"symbols":[{"name":"A","status":"TRADING","spot":true},{"name":"X","status":"BREAK","spot":true},
    {"name":"Y","status":"TRADING","spot":false},{"name":"B","status":"a || b"}]}"#;

/// The market `m`, with two symbols for each connector unless its keys say otherwise.
struct Market {
    cluster: Cluster,
    directory: TempDir,
}

impl Market {
    fn new() -> Self {
        Self { cluster: Cluster::start(), directory: tempfile::tempdir().expect("a directory") }
    }

    fn run(&self, command: &[&str], keys: &str) -> Ended {
        let path = self.directory.path().join("m.properties");
        let text = format!("name=m\nwebsocket.url=wss://h/\ntwinfeed.market.symbols.per.connection=2\n{keys}\n");
        fs::write(&path, text).expect("written");
        self.cluster.facts().calls.clear();
        self.cluster.wsctl(&[command, &["-f", path.to_str().expect("UTF-8")]].concat())
    }

    fn apply(&self, symbols: &str) -> Ended {
        self.run(&["apply"], &format!("twinfeed.symbols={symbols}"))
    }

    fn apply_file(&self, content: impl AsRef<[u8]>, keys: &str) -> Ended {
        fs::write(self.directory.path().join("symbols.txt"), content).expect("written");
        self.run(&["apply"], &format!("{FILE}\n{keys}"))
    }

    /// Returns each connector's symbols, as in `m-1=A,B m-2=C`.
    fn shares(&self) -> String {
        let facts = self.cluster.facts();
        let shares = facts.connectors.iter().map(|(name, it)| format!("{name}={}", it.config["twinfeed.symbols"]));
        shares.collect::<Vec<_>>().join(" ")
    }

    fn changes(&self) -> Vec<String> {
        let calls = std::mem::take(&mut self.cluster.facts().calls);
        calls.into_iter().map(|(method, _)| method).filter(|method| method != "list" && method != "plan").collect()
    }

    #[track_caller]
    fn assert_refused(&self, ended: &Ended, why: &str) {
        assert!(ended.code == 2 && ended.stderr.contains(why), "{why}: {ended:?}");
        assert_eq!(self.changes(), [""; 0], "{why}");
    }
}

#[test]
fn a_changed_list_changes_only_the_connectors_that_it_must() {
    let market = Market::new();
    assert_eq!(
        market.apply("A,B,C,D,E").stdout,
        "connector/m-1 created\nconnector/m-2 created\nconnector/m-3 created\n"
    );
    assert_eq!(market.shares(), "m-1=A,B m-2=C,D m-3=E");
    let config = market.cluster.facts().connectors["m-2"].config.clone();
    assert_eq!((config["name"].as_str(), config["websocket.url"].as_str()), ("m-2", "wss://h/"));
    assert!(config.keys().all(|key| !key.starts_with("twinfeed.market.")), "{config:?}");

    assert_eq!((market.apply("E,D,C,B,A").code, market.changes()), (0, vec![]));

    let diff = market.run(&["diff"], "twinfeed.symbols=F,A,B,D");
    let expected = "\
connector/m-2 differs: its subscriptions are reopened one at a time, without a gap
  ~ twinfeed.symbols adds F and removes C
connector/m-3 has no symbol left
  - twinfeed.symbols = E
";
    assert_eq!((diff.code, diff.stdout.as_str()), (1, expected));
    assert_eq!(market.run(&["diff"], "twinfeed.symbols=A,B,C,D").code, 1, "a deletion is a difference");
    let dry = market.run(&["apply", "--dry-run"], "twinfeed.symbols=F,A,B,D");
    assert!(dry.stdout.contains("connector/m-3 would be deleted (dry run)\n"), "{dry:?}");
    assert_eq!(market.shares(), "m-1=A,B m-2=C,D m-3=E");

    assert!(market.apply("F,A,B,D").stdout.ends_with("connector/m-3 deleted\n"));
    assert_eq!(market.changes(), ["update", "delete"]);
    let updated = market.cluster.facts().updated.take().expect("an update");
    assert_eq!([&*updated.name, &updated.config["twinfeed.symbols"], &updated.etag], ["m-2", "D,F", "41"]);
}

#[test]
fn a_connector_that_is_not_of_the_market_is_never_changed() {
    let market = Market::new();
    for (name, of) in [("m-1", None), ("m-3", Some("other")), ("copy-2", Some("m")), ("m-02", Some("m"))] {
        let mut connector = running(name);
        connector.config.insert("twinfeed.symbols".into(), "Z".into());
        connector.config.extend(of.map(|of| ("wsctl.market".to_owned(), of.to_owned())));
        market.cluster.add(connector);
    }
    market.apply("A,B,C");
    assert_eq!(market.changes(), ["create", "create"]);
    assert_eq!(market.shares(), "copy-2=Z m-02=Z m-1=Z m-2=A,B m-3=Z m-4=C");

    let other = market.directory.path().join("other.properties");
    fs::write(&other, "name=m-2\nwebsocket.url=wss://h/\n").expect("written");
    let twice = market.run(&["apply", "-f", other.to_str().expect("UTF-8")], "twinfeed.symbols=A,B,C");
    market.assert_refused(&twice, "belongs to the market");
}

#[test]
fn a_symbol_file_is_read_as_people_save_it() {
    let utf16: Vec<u8> = "\u{feff}A\r\nB\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let texts = [
        "A\nB",
        "\u{feff}A\r\n\r\n  B \r\n\u{1a}",
        "A\rB\r",
        "# spot\nA # first, for now\nB\na\nB\n",
        "sep=;\nSymbol;\n\"A\";\n'B';\n;\n",
        "A, B\n",
        "[\"A\", \"B\"]",
    ];
    let market = Market::new();
    for content in texts.map(str::as_bytes).into_iter().chain([&utf16[..]]) {
        market.cluster.facts().connectors.clear();
        let ended = market.apply_file(content, "");
        assert_eq!(market.shares(), "m-1=A,B", "{:?}: {ended:?}", String::from_utf8_lossy(content));
    }
    market.cluster.facts().connectors.clear();
    market.apply_file(r#"{"result":{"A":{},"B":{}}}"#, "twinfeed.market.symbols.list=/result");
    assert_eq!(market.shares(), "m-1=A,B");
}

#[test]
fn a_heading_or_a_section_is_no_symbol_and_a_doubt_is_named() {
    let market = Market::new();
    for (content, shares, warning) in [
        ("Pair\nA\nB\n", "A,B", "as a heading"),
        ("instId\nA-X\nB-X\n", "A-X,B-X", "as a heading"),
        ("product_id\na\nb\n", "a,b", "as a heading"),
        ("TRADING PAIRS\nA\nB\n", "A,B", "as a heading"),
        ("Name, A, B", "A,B", "as a heading"),
        ("COIN\nID\n", "COIN,ID", ""),
        ("kPEPE\nB\n", "kPEPE,B", "remove it if it is a heading"),
        ("A, ###ALTS, B, C", "A,B m-2=C", ""),
        ("###MY COINS,A,###ALTS,B\n", "A,B", ""),
        ("### majors, mostly\nA\nB\n", "A,B", ""),
        ("A, B, # C, D", "A,B", "the rest of the line is not read"),
    ] {
        market.cluster.facts().connectors.clear();
        let Ended { stderr, .. } = market.apply_file(content, "");
        assert_eq!(market.shares(), format!("m-1={shares}"), "{content:?}: {stderr}");
        assert!(stderr.contains(warning) && stderr.contains("line 1") != warning.is_empty(), "{content:?}: {stderr}");
    }
}

#[test]
fn an_unusable_list_or_key_changes_nothing() {
    let market = Market::new();
    market.apply("A,B,C");
    let none_matches = format!("{SELECTION}\ntwinfeed.market.symbols.match=/status=OPEN");
    let many: String = (0..100_001).map(|n| format!("S{n}\n")).collect();
    for (content, keys, why) in [
        ("", "", "the list is empty"),
        ("# none\n\n", "", "the list is empty"),
        ("[]", "", "the list is empty"),
        ("A,TRADING\nB,TRADING\n", "", "line 1 has 2 columns"),
        ("My symbols\nA\n", "", "line 1: \"My symbols\" contains a space"),
        ("```csv\nA\n```\n", "", "is not a symbol"),
        ("<html>\n", "", "is not a symbol"),
        ("[\"${env:HOME}\"]", "", "is not a symbol"),
        (&JSON[..60], SELECTION, "the JSON is truncated"),
        (r#"{"code":-1003,"msg":"banned"}"#, SELECTION, "no list at /symbols"),
        (r#"{"error":{"code":1}}"#, "", "is not a list"),
        (r#"{"symbols":[{"name":"A"},{}]}"#, SELECTION, "entry 2: it has no name at /name"),
        ("maintenance", SELECTION, "it is not a JSON list"),
        (JSON, &none_matches, "none of its 4 entries matches"),
        (&"A".repeat(129), "", "must have 1 to 128"),
        (&"[".repeat(100_000), "", "recursion limit"),
        (&"\n".repeat((64 << 20) + 1), "", "more than the limit of 67108864 bytes"),
        (&many, "", "the limit is 100000"),
        (&many[..20_000], "", "the limit is 1000"),
        ("A", "twinfeed.market.symbols.per.connection=0", "at least 1"),
        ("A", "twinfeed.market.symbol.field=/s", "did you mean twinfeed.market.symbols.field?"),
        ("A", "twinfeed.market.symbols.match=TRADING", "expected a condition"),
        ("A", "name=", "name is empty"),
        ("A", "twinfeed.symbols=A", "exactly one of"),
    ] {
        market.assert_refused(&market.apply_file(content, keys), why);
    }
    market.assert_refused(&market.run(&["apply"], "twinfeed.market.symbols.file=absent.txt"), "absent.txt");
    market.assert_refused(&market.apply(" , "), "the list is empty");
    let path = market.directory.path().join("m.properties");
    let created = market.cluster.wsctl(&["connector", "create", "--from-file", path.to_str().expect("UTF-8")]);
    market.assert_refused(&created, "wsctl apply -f");
}

#[test]
fn a_list_that_may_be_truncated_and_a_move_need_a_confirmation() {
    let market = Market::new();
    market.apply_file("AA\nBB\nCC\nDD\nEE\n", "");
    market.assert_refused(&market.apply_file("AA\nBB\nCC\nDD\nE", ""), "may be truncated");
    market.assert_refused(&market.apply_file("AA\nBB\n", ""), "it lacks 3 of its 5 symbols (CC, DD, EE)");
    assert_eq!(market.run(&["apply", "--yes"], FILE).code, 0);
    assert_eq!(market.shares(), "m-1=AA,BB");

    let smaller = format!("{FILE}\ntwinfeed.market.symbols.per.connection=1");
    market.assert_refused(&market.run(&["apply"], &smaller), "moves 1 symbols to other connectors (BB)");
    assert_eq!(market.run(&["apply", "--yes"], &smaller).code, 0);
    assert_eq!(market.changes(), ["create", "update"]);
}

#[test]
fn a_list_is_fetched_from_a_url_completely_or_not_at_all() {
    let market = Market::new();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let keys = format!(
        "twinfeed.market.symbols.url=http://{}/info?key=CANARY\n{SELECTION}\n\
         twinfeed.market.symbols.match=/status=TRADING && /spot=true || /status='a || b'",
        listener.local_addr().expect("bound")
    );
    let apply = |status: &str, missing_bytes: usize| {
        thread::scope(|scope| {
            scope.spawn(|| {
                let (mut stream, _) = listener.accept().expect("a client");
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                assert_eq!(head[0], "GET /info?key=CANARY HTTP/1.1");
                let length = JSON.len() + missing_bytes;
                let response = format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n\r\n{JSON}");
                stream.write_all(response.as_bytes()).expect("sent");
            });
            market.run(&["apply"], &keys)
        })
    };
    for (status, missing_bytes, why) in [
        ("200 OK", 1, "the response is truncated"),
        ("429 Too Many Requests", 0, "answered 429"),
        ("301 Moved Permanently", 0, "use the final URL"),
    ] {
        let ended = apply(status, missing_bytes);
        market.assert_refused(&ended, why);
        assert!(!ended.stderr.contains("CANARY"), "{ended:?}");
    }
    let ended = apply("200 OK", 0);
    assert_eq!(market.shares(), "m-1=A,B", "{ended:?}");
}
