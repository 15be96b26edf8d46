//! Several cases that share a cluster, each with a result of its own.

use std::panic::{AssertUnwindSafe, catch_unwind};

use twinfeed_chaos::tier::Tier;

/// The names of the cases that have failed. Dropping it fails the test if there is one.
#[derive(Default)]
pub(crate) struct Cases(Vec<String>);

impl Cases {
    /// Checks one case. Its failure does not keep the later ones from running.
    pub(crate) fn check<T>(&mut self, name: &str, check: impl FnOnce() -> T) {
        if catch_unwind(AssertUnwindSafe(check)).is_err() {
            eprintln!("the case `{name}` has failed");
            self.0.push(name.to_owned());
        }
    }
}

impl Drop for Cases {
    fn drop(&mut self) {
        assert!(self.0.is_empty() || std::thread::panicking(), "these cases have failed: {:?}", self.0);
    }
}

/// Returns the size of a case in this tier.
pub(crate) fn sized<T>(usual: T, in_full_tier: T) -> T {
    if Tier::current() == Tier::Full { in_full_tier } else { usual }
}
