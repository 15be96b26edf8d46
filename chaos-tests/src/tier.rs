//! The three test tiers, and the handling of tests that cannot run. `TWINFEED_TIER` selects the tier; `./dev test` sets it.

pub use crate::deprecated::tier::*;
use std::{
    env,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::Result;
use libtest_mimic::{Completion, Trial};

/// Each tier includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    /// What `cargo test` runs. It needs no root.
    Default,
    /// Adds one scenario for each class of fault.
    Ci,
    /// Everything.
    Full,
}

/// Reason why a test cannot run on this machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MissingRequirement {
    /// A program or a privilege, which the `ci` and `full` tiers must have.
    Tool(String),
    /// Data that is not part of the repository.
    Data(PathBuf),
}

impl Tier {
    const NAMES: [(&str, Self); 3] = [("default", Self::Default), ("ci", Self::Ci), ("full", Self::Full)];

    /// Returns the tier that is being run.
    ///
    /// # Panics
    /// If `TWINFEED_TIER` is not the name of a tier.
    pub fn current() -> Self {
        let Ok(name) = env::var("TWINFEED_TIER") else { return Self::Default };
        let found = Self::NAMES.into_iter().find(|(known, _)| *known == name);
        found.unwrap_or_else(|| panic!("TWINFEED_TIER is `{name}`: expected default, ci or full")).1
    }

    /// Creates a test of this tier. It is ignored, with the reason, in a lower tier or if something is `missing`.
    pub fn trial(
        self,
        name: impl Into<String>,
        missing: impl FnOnce() -> Option<MissingRequirement> + Send + 'static,
        test: impl FnOnce() -> Result<()> + Send + 'static,
    ) -> Trial {
        let reason = self.reason_to_ignore(Self::current(), missing);
        // cargo-nextest takes a test that ends without an error for passed, so it must learn from the list which are ignored.
        let is_listed_as_ignored = env::var_os("NEXTEST").is_some() && matches!(reason, Ok(Some(_)));
        let run = move || match reason? {
            Some(reason) if is_listed_as_ignored => Err(format!("this test {reason}").into()),
            Some(reason) => Ok(Completion::ignored_with(reason)),
            None => test().map(|()| Completion::Completed).map_err(|error| format!("{error:#}").into()),
        };
        Trial::ignorable_test(name, run).with_ignored_flag(is_listed_as_ignored)
    }

    /// Returns the reason to ignore the test, or an error if it must run and cannot.
    fn reason_to_ignore(
        self,
        current: Self,
        missing: impl FnOnce() -> Option<MissingRequirement>,
    ) -> Result<Option<String>, String> {
        if current < self {
            return Ok(Some(format!("runs in `./dev test {}`", Self::NAMES[self as usize].0)));
        }
        match missing() {
            None => Ok(None),
            Some(MissingRequirement::Data(path)) => Ok(Some(format!("needs {}", path.display()))),
            Some(MissingRequirement::Tool(tool)) if current == Self::Default => Ok(Some(format!("needs {tool}"))),
            Some(MissingRequirement::Tool(tool)) => Err(format!("needs {tool}, which this tier must have")),
        }
    }
}

impl MissingRequirement {
    /// Returns the first of these programs that is not on the `PATH`.
    pub fn program(programs: &[&str]) -> Option<Self> {
        let exists = |program: &str| {
            Command::new(program).arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok()
        };
        programs.iter().find(|program| !exists(program)).map(|program| Self::Tool((*program).to_owned()))
    }

    /// Checks for root, and for the programs with which tests create networks and disks.
    pub fn root() -> Option<Self> {
        let is_root = rustix::process::geteuid().is_root();
        if is_root { Self::program(&["ip", "iptables", "mkfs.ext4"]) } else { Some(Self::Tool("root".to_owned())) }
    }

    /// Returns the path if it does not exist.
    pub fn data(path: &Path) -> Option<Self> {
        (!path.exists()).then(|| Self::Data(path.to_owned()))
    }
}

/// A path in `../shared`, the optional directory beside the repository that holds third-party captures.
pub fn shared(path: &str) -> PathBuf {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../shared")).join(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_that_does_not_run_is_ignored_with_a_reason_or_fails() {
        let tool = || Some(MissingRequirement::Tool("root".to_owned()));
        let ignored = |reason: &str| Ok(Some(reason.to_owned()));
        assert_eq!(Tier::Ci.reason_to_ignore(Tier::Full, || None), Ok(None));
        assert_eq!(Tier::Full.reason_to_ignore(Tier::Ci, tool), ignored("runs in `./dev test full`"));
        assert_eq!(Tier::Default.reason_to_ignore(Tier::Default, tool), ignored("needs root"));
        assert!(Tier::Default.reason_to_ignore(Tier::Ci, tool).is_err());
        assert_eq!(
            Tier::Ci.reason_to_ignore(Tier::Full, || MissingRequirement::data(Path::new("/none"))),
            ignored("needs /none")
        );
    }

    #[test]
    fn a_program_is_missing_only_if_it_cannot_be_started() {
        assert_eq!(
            MissingRequirement::program(&["false", "no-such-program"]),
            Some(MissingRequirement::Tool("no-such-program".to_owned()))
        );
    }
}
