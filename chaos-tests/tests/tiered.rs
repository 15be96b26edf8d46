//! The tests that are listed at run time, because they come from a table or depend on the tier and the machine.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

mod completeness;
mod connect_clients;
mod network;
mod scenarios;
mod self_test;
mod status_page;

use std::process::ExitCode;

use anyhow::Result;
use libtest_mimic::Arguments;

fn main() -> Result<ExitCode> {
    let mut arguments = Arguments::from_args();
    // Two cores carry three clusters.
    arguments.test_threads = arguments.test_threads.or(Some(3));
    let modules =
        [completeness::trials, connect_clients::trials, network::trials, self_test::trials, status_page::trials];
    let trials = modules.into_iter().flat_map(|trials| trials()).chain(scenarios::trials()?).collect();
    Ok(libtest_mimic::run(&arguments, trials).exit_code())
}
