//! `twinfeed export --into`: keeps a dataset up to date (docs/datasets.md). Everything here blocks.
//!
//! | subject | files |
//! |---|---|
//! | one round for one market; which parts it writes | `market.rs`; `parts.rs` |
//! | the files, and how a part is replaced | `store.rs` |
//! | which parts are due, and the warning about retention | `horizon.rs` |
//! | the line for each day; `--verify` | `days.rs`; `verification.rs` |

mod days;
pub(crate) mod fuzzing;
mod horizon;
mod market;
mod parts;
mod store;
mod verification;

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Write as _},
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use twinfeed_runtime::clock::wall_ms;

pub(super) use self::verification::verify;
use self::{market::Market, store::Refusal};
use super::{
    Args,
    catalog::CheckpointTopics,
    progress::say,
    topics::{Removed, Topics},
};

/// With `--watch`: the longest time between two rounds, and the pause after a failed round.
const ROUND_EVERY_MS: u64 = 60_000;
const RETRY_MS: u64 = 5_000;
/// With `--watch`, a warning that still holds is repeated at this interval.
const WARN_EVERY: Duration = Duration::from_secs(600);
/// Retention may overtake the oldest part while it is read. The round then begins again.
const ATTEMPTS: usize = 5;
const POLL: Duration = Duration::from_millis(100);

struct Dataset<'a> {
    args: &'a Args,
    directory: &'a Path,
    topics: &'a Topics,
    catalog: CheckpointTopics,
    markets: BTreeMap<String, Market>,
    /// The last line of each market and day, and when each warning was printed.
    printed: BTreeMap<(String, u64), String>,
    warned: BTreeMap<String, Instant>,
}

/// Returns whether all parts are complete. With `--watch`, it returns true when it is interrupted.
pub(super) fn export(args: &Args, directory: &Path, topics: &Topics) -> Result<bool> {
    args.bounds_ms(wall_ms())?;
    let (catalog, markets, printed, warned) = Default::default();
    let mut dataset = Dataset { args, directory, topics, catalog, markets, printed, warned };
    if !args.watch {
        let result = dataset.round();
        let is_complete = dataset.report();
        return result.map(|()| is_complete);
    }
    let mut has_failed = false;
    while !topics.stop.is_cancelled() {
        let began_ms = wall_ms();
        let next_ms = match dataset.round() {
            Err(_) if topics.stop.is_cancelled() => break,
            Err(error) if error.is::<Refusal>() => return Err(error),
            Err(error) => {
                // A connector that has just been created is described only a moment later.
                if std::mem::replace(&mut has_failed, true) {
                    dataset.warn(format!("{error:#}; trying again"));
                }
                wall_ms() + RETRY_MS
            }
            Ok(()) => {
                has_failed = false;
                let ends = dataset.markets.values().map(|market| market.layout().ceil(began_ms + 1));
                ends.fold(began_ms + ROUND_EVERY_MS, u64::min)
            }
        };
        dataset.report();
        // The clock may be set back meanwhile.
        let next = Instant::now() + Duration::from_millis(next_ms.saturating_sub(wall_ms()).min(ROUND_EVERY_MS));
        while Instant::now() < next && topics.sleep(POLL).is_ok() {}
    }
    Ok(true)
}

/// Prints on stdout. The exit code gives the verdict, even if stdout is closed.
fn print(line: &str) {
    let _ = writeln!(io::stdout(), "{line}");
}

impl Dataset<'_> {
    /// Updates every market, even if another fails.
    fn round(&mut self) -> Result<()> {
        self.catalog.update(self.topics, self.args.cluster.as_deref(), |_, _, _| {})?;
        let scope = self.catalog.named(self.args)?;
        let results = Vec::from_iter(scope.names().into_iter().map(|name| self.update(name)));
        results.into_iter().collect()
    }

    fn update(&mut self, name: &str) -> Result<()> {
        if !self.markets.contains_key(name) {
            self.markets.insert(name.to_owned(), Market::open(self.args, name, self.directory)?);
        }
        let market = self.markets.get_mut(name).context("no such market")?;
        let mut results = (0..ATTEMPTS).map(|_| market.update(self.topics, &mut self.catalog));
        let result = results.find(|result| !result.as_ref().is_err_and(|error| error.is::<Removed>()));
        result.unwrap_or_else(|| Err(Removed.into()))
    }

    /// Prints the warnings, and the lines of the days that have changed. Returns whether all days are complete.
    fn report(&mut self) -> bool {
        let (mut is_complete, mut warnings) = (true, BTreeSet::new());
        for (name, market) in &self.markets {
            warnings.extend(market.warnings(wall_ms()));
            for day in market.days() {
                is_complete &= day.is_complete();
                let line = format!("{name} {day}");
                if self.printed.insert((name.clone(), day.start_ms), line.clone()).as_ref() != Some(&line) {
                    print(&line);
                }
            }
            market.notes().iter().filter(|_| !self.args.watch && !self.args.quiet).for_each(|note| say(note));
        }
        warnings.into_iter().for_each(|warning| self.warn(warning));
        is_complete
    }

    fn warn(&mut self, warning: String) {
        self.warned.retain(|_, at| at.elapsed() < WARN_EVERY);
        self.warned.entry(warning).or_insert_with_key(|warning| {
            say(&format!("warning: {warning}"));
            Instant::now()
        });
    }
}
