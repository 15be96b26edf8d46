//! Compares docs/twinfeed.md with the command tree in `main.rs`. Under `just docs`, regenerates the page instead.

use std::path::Path;

use clap::CommandFactory as _;
use twinfeed_chaos::reference;

use super::Arguments;

/// The introduction of the reference page, which applies to every command.
const PREFACE: &str = "\
One binary contains the node and the tools that need no cluster. A test runs the examples below, in this order, against a
real Kafka and a real cluster.

## Exit codes

| code | `node` | `config` | `healthcheck` | `demo`, `feed`, `verify`, `compare` |
|---|---|---|---|---|
| 0 | clean shutdown | the configuration is valid | the probe passes | nothing was lost, duplicated or reordered |
| 1 | fatal error; the last log line gives the reason | | the probe fails | something was lost, duplicated or reordered |
| 2 | usage error | usage error | usage error | usage error, or no result; the message gives the reason |
| 78 | invalid configuration | invalid configuration | | |

`recover` exits with 0 if it succeeds or has nothing to do, 1 if it is refused, declined or fails, 2 after a usage error or if it
has neither a terminal nor `--yes`, and 78 for an invalid configuration.
";

#[test]
fn the_document_has_not_drifted() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/twinfeed.md");
    reference::check_page(&file, &reference::page(Arguments::command(), PREFACE)).unwrap();
}

#[test]
fn every_argument_has_help_and_every_command_an_example() {
    assert_eq!(reference::undocumented(Arguments::command()), Vec::<String>::new());
}
