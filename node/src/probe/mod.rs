//! Works out the configuration of a feed (`wsctl connector probe`): `observation` reads it on two connections without
//! writing anything, and the pure `analysis` compares them. `delimiters` finds frames with several messages, `kinds` tells
//! data from preambles and heartbeats, and `copies` finds the keys under which the data is equal. `shares` judges a feed
//! for which there are no such keys, `refusals` explains one that sent no data, and `clauses` checks the
//! contract of the guarantee. `assumptions` checks a recipe, with the answers that `requests` gets.

mod analysis;
mod assumptions;
mod clauses;
mod copies;
mod delimiters;
mod kinds;
mod observation;
mod refusals;
mod requests;
mod shares;

use std::time::Duration;

use futures_util::future::OptionFuture;
use twinfeed_model::{connector::Config, spec::ConnectorSettings};
use twinfeed_websocket::DialOptions;

pub(crate) use self::assumptions::{Assumption, Outcome};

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
    pub(crate) assumptions: Vec<Assumption>,
}

/// Probes a feed for `duration`, and once more if its messages seem to be compressed. `settings` are those of `config`.
pub(crate) async fn probe(
    mut settings: ConnectorSettings,
    mut config: Config,
    dial: &DialOptions,
    duration: Duration,
    checks_assumptions: bool,
) -> Option<Report> {
    let books = OptionFuture::from(checks_assumptions.then(|| requests::books(&settings, dial, duration / 2)));
    let (mut observed, books) = tokio::join!(observation::observe(&settings, dial, duration), books);
    let mut framing = Config::new();
    if let Some((key, value)) = analysis::framing(&observed).filter(|(key, _)| !config.contains_key(*key)) {
        config.insert(key.to_owned(), value.to_owned());
        (settings, _) = ConnectorSettings::parse(&settings.spec.name, &config).ok()?;
        observed = observation::observe(&settings, dial, duration).await;
        if !analysis::breaks_protocol(&observed) {
            framing.insert(key.to_owned(), value.to_owned());
        }
    }
    let mut sent = observed[0].sent.clone();
    sent.note_all(&observed[1].sent);
    let archive =
        OptionFuture::from(checks_assumptions.then(|| requests::archive(&settings, dial, &observed[0]))).await;
    let analysing = tokio::task::spawn_blocking(move || {
        let mut report = analysis::analyse(&settings.spec, &config, &observed, &sent);
        if let Some(books) = books {
            report.assumptions = assumptions::check(&settings, &observed, &books, archive.flatten().as_ref());
            report.assumptions.iter_mut().for_each(|assumption| assumption.text = sent.redact(&assumption.text));
        }
        report
    });
    let mut report = analysing.await.ok()?;
    report.keys.extend(framing);
    Some(report)
}
