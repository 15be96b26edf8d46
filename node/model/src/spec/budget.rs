//! What a connector's requests cost of their host's budget (docs/markets.md).

use super::{ConfigReader, RequestSpec};
use crate::{archive_keys as keys, feed_url::UrlParts, spec_keys::BACKFILL_URL};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RequestWeights {
    /// The provider's limit, if this connector names it.
    pub per_minute: Option<u64>,
    pub book: u64,
    pub archive: u64,
}

impl RequestSpec {
    /// Returns the host as it is configured, with its port unless that is the default.
    #[doc(hidden)]
    pub fn host(&self) -> String {
        let UrlParts { host, .. } = UrlParts::of(&self.public_url);
        host.trim_end_matches(":443").trim_end_matches(":80").to_lowercase()
    }
}

impl ConfigReader<'_> {
    pub(super) fn request_weights(&mut self) -> RequestWeights {
        let per_minute =
            self.is_given(keys::HOST_WEIGHT_PER_MINUTE).then(|| self.unsigned(keys::HOST_WEIGHT_PER_MINUTE));
        if per_minute.is_some() && !self.is_given(BACKFILL_URL) && !self.is_given(keys::SNAPSHOT_URL) {
            self.lacks(keys::HOST_WEIGHT_PER_MINUTE, &format!("{} or {BACKFILL_URL}", keys::SNAPSHOT_URL));
        }
        let [book, archive] = [keys::SNAPSHOT_WEIGHT, keys::BACKFILL_WEIGHT].map(|key| {
            let weight = self.unsigned(key);
            if per_minute.is_some_and(|limit| (1..weight).contains(&limit)) {
                let why = format!("One request would exceed {}", keys::HOST_WEIGHT_PER_MINUTE);
                self.invalid(key, &weight.to_string(), &why, "take both numbers from the provider's documentation");
            }
            weight
        });
        RequestWeights { per_minute, book, archive }
    }

    /// Reads a connector's own limit on requests, whose default gives way to the host's budget.
    pub(super) fn requests_per_minute(&mut self, key: &str) -> u64 {
        let is_limited = self.is_given(key) || !self.is_given(keys::HOST_WEIGHT_PER_MINUTE);
        if is_limited { self.unsigned(key) } else { keys::RATE_MAX }
    }
}
