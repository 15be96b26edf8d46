//! The walk-through "Record a market", on the single node that it asks for, and the consumer `book.py` of the same page.

use std::{net::TcpListener, process::Command};

use anyhow::Result;
use serde_json::{Value, json};
use twinfeed_chaos::{
    harness::{KafkaOptions, Process, binary},
    testing::TestCluster,
};

use super::{
    follow,
    page::{Block, Page, Step},
    pages,
};
use crate::exports::readers::packages;

const PAGE: &str = "docs/walkthroughs.md";
/// The last section of the page.
const HEADING: &str = "## Record a market";
/// The built-in recipe has this address.
const VENUE: &str = "127.0.0.1:9002";

pub(super) fn runs(page: &Page, block: &Block) -> bool {
    page.name == PAGE && block.runs() && page.text.lines().take(block.line).any(|line| line == HEADING)
}

fn page() -> Page {
    pages().into_iter().find(|page| page.name == PAGE).unwrap()
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_market_reaches_duckdb_in_five_commands() {
    let page = page();
    let steps: Vec<Step> = page.blocks.iter().filter(|block| runs(&page, block)).flat_map(Block::steps).collect();
    assert!(steps[..5].iter().any(|step| step.command.starts_with("duckdb ")));
    drop(TcpListener::bind(VENUE).expect("the venue's port is free"));
    // In the shared broker, another cluster may have a market of this name.
    let cluster = TestCluster::with_own_kafka(KafkaOptions::Own { proxied: false }, 1);
    let programs = [binary("twinfeed").unwrap().parent().unwrap().to_owned(), packages().join("bin")];
    let path = format!("{}:{}:{}", programs[0].display(), programs[1].display(), std::env::var("PATH").unwrap());
    let mut background = Vec::new();
    let mut type_in = |command: &str| -> Result<(i32, String)> {
        let mut shell = Command::new("sh");
        shell.current_dir(cluster.dir()).env("PATH", &path).env("PYTHONPATH", packages()).arg("-c");
        shell
            .env("WSCTL_ENDPOINTS", &cluster.node("n1")?.admin)
            .env("WSCTL_CONFIG", cluster.dir().join("contexts.json"));
        if let Some(command) = command.strip_suffix('&') {
            let mut venue = Process::start("venue", cluster.dir(), shell.arg(format!("exec {command}")))?;
            let address = venue.stdout_line("listening")?;
            background.push(venue);
            return Ok((0, format!("listening {address}")));
        }
        let output = shell.arg(command.replace("10.0.0.11:9092", cluster.bootstrap())).output()?;
        Ok((output.status.code().unwrap_or(-1), String::from_utf8([output.stdout, output.stderr].concat())?))
    };
    steps.iter().for_each(|step| follow(&mut type_in, step).unwrap());
}

#[test]
fn the_consumer_keeps_its_book_at_a_filled_gap_and_drops_it_at_a_new_one() {
    let script = page().blocks.iter().find(|block| block.tag == "file=book.py").unwrap().lines.join("\n");
    let comparisons = |gaps: Value| {
        let record =
            |headers: Value, message: Value| json!({"ts": 0, "headers": headers, "payload": message.to_string()});
        let snapshot = |levels| record(json!(["tf", "", "tf.snapshot", "true"]), json!({"levels": [levels]}));
        let update = record(json!(["tf", "", "tf.gap", gaps.to_string()]), json!({"level": 0, "quantity": 2}));
        let input = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&input, format!("{}\n{update}\n{}\n", snapshot(1), snapshot(2))).unwrap();
        let output = Command::new("python3").args(["-c", &script]).stdin(input.reopen().unwrap()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().lines().count()
    };
    let (filled, open) = (json!({"from_ms": 1, "to_ms": 2, "filled": true}), json!({"from_ms": 3, "to_ms": 4}));
    assert_eq!([json!([filled]), json!([open]), json!([filled, open])].map(comparisons), [1, 0, 0]);
}
