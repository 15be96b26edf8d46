//! Runs `twinfeed export`, and the programs that read its files.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use serde_json::Value;
use twinfeed_chaos::{cache, harness::binary, testing::TestCluster};

const PACKAGES: [&str; 5] =
    ["aiohttp==3.14.5", "duckdb==2.0.1", "duckdb-cli==2.0.1", "polars==2.2.0", "pyarrow==27.0.0"];

/// Returns the directory of the Python packages. Their programs are in its `bin`.
pub(crate) fn packages() -> PathBuf {
    installed(&PACKAGES)
}

pub(super) fn installed(packages: &[&str]) -> PathBuf {
    cache::python_packages(&packages.join("\n")).unwrap()
}

pub(super) fn python(script: &str) -> Command {
    let mut python = Command::new("python3");
    python.args(["-B", &format!("{}/tests/exports/exchange/{script}", env!("CARGO_MANIFEST_DIR"))]);
    python.env("PYTHONPATH", packages());
    python
}

pub(crate) fn time(at_ms: u64) -> String {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(at_ms)).to_string()
}

/// Returns `twinfeed export` in the cluster's directory.
pub(super) fn command(cluster: &TestCluster, arguments: &str) -> Command {
    let mut command = Command::new(binary("twinfeed").unwrap());
    command.current_dir(cluster.dir()).args(["export", "--bootstrap", cluster.bootstrap()]).args(arguments.split(' '));
    command
}

/// Runs a binary in a directory, and returns its exit code and what it has printed.
pub(super) fn run(directory: &Path, program: &str, arguments: &str) -> (i32, String) {
    let mut command = Command::new(binary(program).unwrap());
    command.current_dir(directory).env("WSCTL_CONFIG", directory.join("contexts.json"));
    let output = command.args(arguments.split(' ')).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Returns what the command has printed.
#[track_caller]
pub(super) fn expect_code(command: &mut Command, code: i32) -> String {
    let output = command.output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(code), "{command:?}: {printed}");
    printed
}

#[track_caller]
pub(crate) fn export(cluster: &TestCluster, arguments: &str, code: i32) -> String {
    expect_code(&mut command(cluster, arguments), code)
}

/// Returns the rows of a file in the cluster's directory, on which DuckDB, pyarrow and the manifest agree.
#[track_caller]
pub(crate) fn rows(cluster: &TestCluster, file: &str) -> Vec<Value> {
    serde_json::from_str(&expect_code(python("read.py").arg(cluster.dir().join(file)), 0)).unwrap()
}

/// Returns the result of a query on a market's directory in a dataset, with each value as text.
#[track_caller]
pub(super) fn query(market: &Path, sql: &str) -> Value {
    serde_json::from_str(&expect_code(python("dataset.py").arg("query").arg(market).arg(sql), 0)).unwrap()
}

/// Returns each file below a directory, with the time of its last change.
pub(super) fn files(directory: &Path) -> BTreeMap<PathBuf, SystemTime> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let own = |path: PathBuf| match path.metadata() {
        Ok(file) if file.is_file() => [(path, file.modified().unwrap())].into(),
        _ => files(&path),
    };
    entries.flat_map(|entry| own(entry.path())).collect()
}

/// Waits until some time is known to be complete. A subscription counts only some seconds after it was made.
pub(super) fn wait_started(cluster: &TestCluster, connector: &str) {
    let coverage = || cluster.wsctl("n1", None, &format!("connector coverage {connector} -o json")).unwrap().1;
    cluster.wait_until("a complete period", || coverage().contains("STATE_COMPLETE"));
}
