//! Works out the configuration of a feed (`wsctl connector probe`): `observation` reads it on two connections without
//! writing anything, and the pure `analysis` compares them. `kinds` tells data from preambles and heartbeats, `copies`
//! finds the keys under which the data is equal, and `refusals` explains a feed that sent none.

mod analysis;
mod copies;
mod kinds;
mod observation;
mod refusals;

use std::time::Duration;

use crate::{
    feed::DialOptions,
    model::{connector::Config, spec::ConnectorSpec},
};

/// The overall result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// With the advised keys, both connections deliver the same messages.
    Redundant,
    NeedsLogin,
    /// Too few messages arrived to compare the connections.
    NoData,
    /// No keys were found under which the connections agree.
    Differs,
    Unreachable,
}

#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) verdict: Verdict,
    pub(crate) summary: String,
    /// What was seen, each with its subject.
    pub(crate) findings: Vec<(&'static str, String)>,
    /// The keys to set.
    pub(crate) keys: Config,
}

/// Probes the feed of a valid configuration for `duration`, and once more if its messages turn out to be compressed.
pub(crate) async fn probe(name: &str, config: &Config, dial: &DialOptions, duration: Duration) -> Option<Report> {
    let (mut config, mut framing) = (config.clone(), Config::new());
    loop {
        let (spec, _) = ConnectorSpec::parse(name, &config).ok()?;
        let observed = observation::observe(&spec.feed, dial, duration).await;
        match analysis::framing(&observed).filter(|(key, _)| framing.is_empty() && !config.contains_key(*key)) {
            Some((key, value)) => {
                framing.insert(key.to_owned(), value.to_owned());
                config.extend(framing.clone());
            }
            None => {
                let mut sent = observed[0].sent.clone();
                sent.note_all(&observed[1].sent);
                let analysing =
                    tokio::task::spawn_blocking(move || analysis::analyse(&spec, &config, &observed, &sent));
                let mut report = analysing.await.ok()?;
                report.keys.extend(framing);
                return Some(report);
            }
        }
    }
}
