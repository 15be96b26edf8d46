//! The process `twinfeed feed market`, and requests to it.

use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;
use twinfeed_chaos::harness::{
    Process, binary,
    http::{self, HttpResponse, Request},
};

pub(crate) struct Venue {
    pub(crate) address: String,
    _process: (Process, TempDir),
}

impl Venue {
    /// Starts the venue with these flags and their values.
    pub(crate) fn start(flags: &[(&str, usize)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new(binary("twinfeed").unwrap());
        command.args(["feed", "market"]).args(flags.iter().map(|(flag, value)| format!("--{flag}={value}")));
        let mut process = Process::start("venue", directory.path(), &mut command).unwrap();
        Self { address: process.stdout_line("listening").unwrap(), _process: (process, directory) }
    }

    pub(crate) fn get(&self, path: &str) -> HttpResponse {
        http::send(&self.address, &Request::get(path)).unwrap()
    }

    pub(crate) fn control(&self, path: &str) {
        let response = http::send(&self.address, &Request { method: "POST", ..Request::get(path) }).unwrap();
        assert_eq!(response.status, 200, "{path}: {response:?}");
    }

    /// Returns the items of the list `name` on all pages.
    pub(crate) fn all_pages(&self, path: &str, name: &str) -> Vec<Value> {
        let mut items = Vec::new();
        let mut next = Some(0);
        while let Some(page) = next {
            let mut body = self.get(&format!("{path}&page={page}")).body;
            items.append(body[name].as_array_mut().unwrap());
            next = body["next"].as_u64();
        }
        items
    }

    /// Returns every message that the venue has had for this symbol.
    pub(crate) fn history(&self, symbol: &str) -> Vec<Value> {
        self.all_pages(&format!("/history?symbol={symbol}"), "messages")
    }
}
