//! The version of what the nodes of a cluster share: messages between them, entries of the Raft log, the cluster state.
//!
//! It is one number, kept in the cluster state, and never that of a release. A new binary speaks and writes as the old ones do until
//! `wsctl cluster upgrade` has raised it, which the state allows once every member speaks the next one (docs/adr/0018). What a record
//! in Kafka says is read by others, too, and has a version of its own: `kafka::record`.

use std::fmt;

use serde::{Deserialize, Serialize};

/// What this binary speaks. `max` grows with the first command, message or field that an older binary would misread; `min` when
/// nobody has to understand an older version any more, which leaves at least the last release's in.
pub const SPEAKS: Speaks = Speaks { min: 1, max: 1 };

/// The versions that a binary speaks, both bounds included. Persisted: never rename a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Speaks {
    pub min: u32,
    pub max: u32,
}

/// The version of the cluster is none that a binary speaks. Whose binary it is stands before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("speaks {speaks}, and the cluster has version {version}: {}", remedy(*speaks, *version))]
pub struct Unspoken {
    pub speaks: Speaks,
    pub version: u32,
}

fn remedy(speaks: Speaks, version: u32) -> &'static str {
    if version > speaks.max { "upgrade it" } else { "run a release in between, then `wsctl cluster upgrade`" }
}

impl Speaks {
    /// A binary from before cluster versions.
    pub(crate) const fn format_0() -> Self {
        Self { min: 0, max: 0 }
    }

    /// Whether a cluster of this version can be understood, and is served.
    ///
    /// # Errors
    /// [`Unspoken`] says what to upgrade.
    pub fn check(self, version: u32) -> Result<(), Unspoken> {
        if (self.min..=self.max).contains(&version) { Ok(()) } else { Err(Unspoken { speaks: self, version }) }
    }

    /// The same of a log or a snapshot. However old, it stays readable: a node may have been away while the version rose.
    ///
    /// # Errors
    /// [`Unspoken`] where a later release wrote it.
    pub fn check_stored(self, version: u32) -> Result<(), Unspoken> {
        self.check(version.max(self.min))
    }
}

/// That of this binary: whoever does not say otherwise is this node, or was started with it.
impl Default for Speaks {
    fn default() -> Self {
        SPEAKS
    }
}

impl fmt::Display for Speaks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.min == self.max {
            write!(f, "version {}", self.max)
        } else {
            write!(f, "versions {} to {}", self.min, self.max)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ends_of_a_mismatch_hear_what_to_do() {
        let speaks = Speaks { min: 2, max: 3 };
        assert_eq!((speaks.check(2), speaks.check(3)), (Ok(()), Ok(())));
        let text = |version| speaks.check(version).expect_err("not spoken").to_string();
        assert_eq!(text(4), "speaks versions 2 to 3, and the cluster has version 4: upgrade it");
        assert_eq!((speaks.check_stored(1), speaks.check_stored(4)), (Ok(()), speaks.check(4)));
        assert!(text(1).ends_with("version 1: run a release in between, then `wsctl cluster upgrade`"), "{}", text(1));
    }
}
