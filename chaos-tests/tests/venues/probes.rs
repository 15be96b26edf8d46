//! `wsctl connector probe` on every venue, given only its URL and subscription.

use std::process::Command;

use serde_json::Value;
use twinfeed_chaos::harness::binary;

use crate::venues::fixture::{Config, Venues};

/// The venues that must become redundant by the advice, or be reported as needing a login.
const SUCCESSES_MIN: usize = 24;

#[test]
#[ignore = "runs in `./dev test ci`"]
fn the_advice_makes_a_feed_redundant_or_names_its_login() {
    let (cluster, venues) = Venues::start();
    let names = Vec::from_iter(venues.all.keys());
    let wsctl = binary("wsctl").unwrap();
    let mut advised = Vec::new();
    let mut missed = Vec::new();
    // A node runs four probes at once.
    for group in names.chunks(4 * cluster.nodes.len() - 2) {
        let start = |(position, name): (usize, &&String)| {
            let probe = &venues.all[*name].probe;
            let mut command = Command::new(&wsctl);
            venues.control(name, "start");
            command.args([
                "connector",
                "probe",
                "-o",
                "json",
                &format!("ws://{}{}", venues.address(name), probe["path"].as_str().unwrap()),
            ]);
            for message in probe["messages"].as_array().unwrap() {
                command.args(["--subscribe", message.as_str().unwrap()]);
            }
            command.env("WSCTL_ENDPOINTS", &cluster.nodes[position % cluster.nodes.len()].admin);
            command.stdout(std::process::Stdio::piped()).stderr(std::process::Stdio::piped()).spawn().unwrap()
        };
        let running: Vec<_> = group.iter().enumerate().map(start).collect();
        for (name, probe) in group.iter().zip(running) {
            let output = probe.wait_with_output().unwrap();
            let report = String::from_utf8_lossy(&output.stderr);
            println!("{name}: {report}");
            assert_eq!(output.status.success(), report.contains("\nREDUNDANT: "), "{name}: {report}");
            match (venues.all[*name].needs_login, output.status.success()) {
                (true, _) if report.contains("\nNEEDS_LOGIN: ") => {}
                (false, true) => {
                    advised.push((*name, serde_json::from_slice::<Value>(&output.stdout).unwrap()["config"].take()))
                }
                (_, is_redundant) => {
                    assert!(!is_redundant && !report.contains("\nNEEDS_LOGIN: "), "{name} gets wrong advice: {report}");
                    missed.push(*name);
                }
            }
        }
    }
    assert!(names.len() - missed.len() >= SUCCESSES_MIN, "no advice for {missed:?}");
    advised
        .iter()
        .for_each(|(name, config)| venues.create(name, serde_json::from_value::<Config>(config.clone()).unwrap()));
    advised.iter().for_each(|(name, _)| venues.wait_redundant(name, &[]));
    println!("{} redundant, no advice for {missed:?}", advised.len());
}
