//! The tables of the recipes, on the captures of real feeds in `../shared/feeds`. `exchange/captures.py` has the checks.

use std::{path::PathBuf, process::Command};

use serde_json::Value;
use tempfile::TempDir;
use twinfeed_chaos::{
    broker::Broker,
    cache,
    harness::{Origin, SyntheticRecording},
    testing::unique,
};

use super::readers::{expect_code, installed, python, run, time};

const VENUES: [&str; 3] = ["binance", "coinbase", "kraken"];
/// With the packages that hftbacktest's loader imports.
const BACKTESTERS: [&str; 3] = ["nautilus_trader==1.231.0", "numba==0.68.1", "polars==2.2.0"];
const HFTBACKTEST: &str = "hftbacktest==2.4.4";

fn captures(command: &str, venue: &str) -> Command {
    let mut python = python("captures.py");
    python.args([command, venue, concat!(env!("CARGO_MANIFEST_DIR"), "/../../shared/feeds")]);
    python
}

/// Records a capture and exports it in parts of ten seconds. Returns the market's directory.
fn export(venue: &str, directory: &TempDir) -> PathBuf {
    let capture: Value = serde_json::from_str(&expect_code(&mut captures("records", venue), 0)).unwrap();
    let records: Vec<(bool, String, String, u64)> = serde_json::from_value(capture["records"].clone()).unwrap();
    let (from_ms, to_ms) = (records[0].3 / 1_000 - 1_000, records.last().unwrap().3 / 1_000 + 1_000);
    let (bootstrap, cluster) = (Broker::shared().bootstrap(), unique("capture"));
    let mut recording =
        SyntheticRecording::create(bootstrap, &cluster, venue, from_ms, capture["description"].clone()).unwrap();
    for (is_snapshot, symbol, payload, received_us) in &records {
        recording
            .add(if *is_snapshot { Origin::Snapshot } else { Origin::Live }, symbol, payload, *received_us)
            .unwrap();
    }
    recording.checkpoint(to_ms + 60_000, true).unwrap();
    let flags = format!("--cluster {cluster} --into . --every 10s --tables {venue}-spot --to {}", time(to_ms));
    let (code, printed) = run(directory.path(), "twinfeed", &format!("export {venue} --bootstrap {bootstrap} {flags}"));
    assert_eq!(code, 0, "{printed}");
    directory.path().join(format!("market={venue}"))
}

#[test]
#[ignore = "needs the captures in ../shared/feeds"]
fn the_tables_have_the_candles_and_the_books_of_real_feeds() {
    let directory = tempfile::tempdir().unwrap();
    for venue in VENUES {
        println!("{venue}: {}", expect_code(captures("check", venue).arg(export(venue, &directory)), 0));
    }
}

#[test]
#[ignore = "installs two backtesters"]
fn backtesters_load_the_tables_as_csv() {
    // Its requirements name a NumPy that has no build for Python 3.14.
    let hftbacktest = cache::filled(HFTBACKTEST, |directory| {
        let mut pip = Command::new("python3");
        pip.args(["-m", "pip", "install", "--quiet", "--no-deps", HFTBACKTEST, "--target"]).arg(directory);
        cache::run(&mut pip)
    });
    let packages = std::env::join_paths([installed(&BACKTESTERS), hftbacktest.unwrap()]).unwrap();
    let directory = tempfile::tempdir().unwrap();
    for venue in VENUES {
        let market = export(venue, &directory);
        expect_code(captures("csv", venue).arg(&market), 0);
        let mut load = python("backtesters.py");
        println!("{venue}: {}", expect_code(load.arg(market).env("PYTHONPATH", &packages), 0));
    }
}
