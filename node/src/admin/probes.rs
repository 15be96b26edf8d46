//! Probing a feed that no connector reads yet. The caller needs the right to create that connector.

use std::{ops::RangeInclusive, time::Duration};

use twinfeed_model::{connector::Config, defaults::with_defaults};

use super::{Admin, AuditedChange, Caller, Error, Subject, validation::Validated};
use crate::probe::{Report, probe};

/// Maximum number of probes that a node runs at once. Each keeps up to 16 MiB of messages, and parses them.
pub(super) const PROBES_MAX: usize = 4;
const SECONDS: RangeInclusive<u32> = 2..=300;
const SECONDS_DEFAULT: u32 = 5;

impl Admin {
    /// Reads the feed of `config` on two connections for `seconds`, or by default for five.
    pub(crate) async fn probe(
        &self,
        caller: &Caller,
        name: &str,
        config: &Config,
        seconds: u32,
        checks_assumptions: bool,
    ) -> Result<Report, Error> {
        caller.access(name)?;
        caller.note_subject(Subject::connector(name));
        let seconds = if seconds == 0 { SECONDS_DEFAULT } else { seconds };
        if !SECONDS.contains(&seconds) {
            return Err(Error::invalid_field(
                "seconds",
                &format!("must be from {} to {}", SECONDS.start(), SECONDS.end()),
            ));
        }
        let (Validated::Stream(settings), _) = self.validate_for_any_topics(name, config).await? else {
            return Err(Error::precondition(
                "NO_FEED",
                format!("{name} reads no WebSocket feed, so there is nothing to probe"),
            ));
        };
        // It changes nothing, but may send secrets to these URLs.
        let feed = &settings.spec.feed;
        let urls = [Some(&feed.primary_url), feed.secondary_url.as_ref()].into_iter().flatten().map(|url| &*url.public);
        caller.note_change(AuditedChange {
            before: String::new(),
            after: format!("probed {}", urls.collect::<Vec<_>>().join(" and ")),
        });
        let Ok(_permit) = self.probes.try_acquire() else {
            return Err(Error::Unavailable {
                reason: "TOO_MANY_PROBES",
                text: format!("this node is running {PROBES_MAX} probes"),
            });
        };
        let config = with_defaults(config, &self.defaults);
        let duration = Duration::from_secs(seconds.into());
        let dial = self.dial.for_connector(name);
        let probing = probe(*settings, config, &dial, duration, checks_assumptions);
        let report = self.stop.run_until_cancelled(Box::pin(probing)).await.flatten();
        report.ok_or_else(|| Error::Unavailable {
            reason: "PROBE_ENDED",
            text: "the probe ended without a result".to_owned(),
        })
    }
}
