//! Gives `twinfeed` and `wsctl` the commit that `--version` reports, unless `TWINFEED_COMMIT` names it already.

use std::{env, path::Path, process::Command};

/// What the programs are built from, relative to the workspace.
const SOURCES: [&str; 7] = ["Cargo.toml", "Cargo.lock", "ctl", "dedup", "deploy/examples", "node", "proto"];

fn main() {
    println!("cargo:rerun-if-env-changed=TWINFEED_COMMIT");
    if env::var_os("TWINFEED_COMMIT").is_none_or(|commit| commit.is_empty())
        && let Some(commit) = commit()
    {
        println!("cargo:rustc-env=TWINFEED_COMMIT={commit}");
    }
}

fn commit() -> Option<String> {
    let package = env::current_dir().ok()?;
    let root = package.parent()?;
    // Sources that are unpacked inside another repository must not report the commit of that one.
    if !root.join(".git").exists() {
        return None;
    }
    let head = || git(root, &["rev-parse", "--short", "HEAD"]);
    if root.join(".cargo-ok").exists() {
        // Cargo's own checkout never changes. Cargo needs no `git` program for it, and names it after the commit.
        return head().or_else(|| Some(root.file_name()?.to_str()?.to_owned()));
    }
    // In a developer's debug build, every commit would recompile the daemon and its tests.
    if env::var("PROFILE").ok()? != "release" {
        return None;
    }
    let moves_of_head = git(root, &["rev-parse", "--git-path", "logs/HEAD"])?;
    for path in SOURCES.into_iter().chain([moves_of_head.as_str()]) {
        println!("cargo:rerun-if-changed={}", root.join(path).display());
    }
    let changes = git(root, &[&["--no-optional-locks", "status", "--porcelain", "--"][..], &SOURCES].concat())?;
    Some(head()? + if changes.is_empty() { "" } else { "-dirty" })
}

fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).current_dir(root).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
