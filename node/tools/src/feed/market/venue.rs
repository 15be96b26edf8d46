//! The state that all connections of the test venue share: its symbols, its outages and its counters.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use serde::Serialize;
use tokio::time::Instant;
use twinfeed_runtime::clock::wall_ms;

use super::{MarketArgs, symbol::Symbol};

/// As many as a market's definition can have.
pub(super) const SYMBOLS_MAX: usize = 100_000;

pub(super) struct Venue {
    pub(super) args: MarketArgs,
    /// The venue's clock starts at the wall clock's time, and never goes back.
    started: (Instant, u64),
    state: Mutex<State>,
}

pub(super) struct State {
    /// In the order of their listing. A delisted symbol keeps its place.
    pub(super) symbols: Vec<Symbol>,
    positions: HashMap<String, usize>,
    pub(super) is_down: bool,
    pub(super) depth_allowance: Allowance,
    pub(super) trades_allowance: Allowance,
    pub(super) statistics: Statistics,
}

/// The response of `/statistics`.
#[derive(Default, Serialize)]
pub(super) struct Statistics {
    pub(super) outages: u64,
    pub(super) depth_requests: u64,
    pub(super) trades_requests: u64,
    /// Requests that were answered with 429.
    pub(super) refused_requests: u64,
    /// Subscription messages that named a symbol which is not listed.
    pub(super) unknown_symbols: u64,
    /// Subscription messages that exceeded a limit per message, per connection or per second.
    pub(super) exceeded_limits: u64,
}

/// A token bucket that holds the uses of one second.
pub(super) struct Allowance {
    per_second: u64,
    thousandths: u64,
    at_ms: u64,
}

impl Allowance {
    pub(super) fn new(per_second: u32) -> Self {
        Self { per_second: per_second.into(), thousandths: 0, at_ms: 0 }
    }

    /// Returns whether one more use is within the rate, and counts it if so.
    pub(super) fn take(&mut self, now_ms: u64) -> bool {
        let elapsed_ms = now_ms.saturating_sub(self.at_ms).min(1_000);
        self.at_ms = self.at_ms.max(now_ms);
        self.thousandths = (self.thousandths + elapsed_ms * self.per_second).min(1_000 * self.per_second);
        self.thousandths.checked_sub(1_000).inspect(|left| self.thousandths = *left).is_some()
    }
}

impl Venue {
    pub(super) fn new(args: MarketArgs) -> Self {
        let started_ms = wall_ms();
        let mut state = State {
            symbols: Vec::new(),
            positions: HashMap::new(),
            is_down: false,
            depth_allowance: Allowance::new(args.requests_per_second),
            trades_allowance: Allowance::new(args.requests_per_second),
            statistics: Statistics::default(),
        };
        let started = (Instant::now(), started_ms);
        for number in 1..=args.symbols {
            state.list(&format!("S{number:04}"), &args, args.since_ms.unwrap_or(started_ms).min(started_ms));
        }
        Self { args, started, state: Mutex::new(state) }
    }

    /// Returns the Unix time. Read it while holding the state, so that no message is sent that a delisting then removes.
    pub(super) fn now_ms(&self) -> u64 {
        self.started.1 + self.started.0.elapsed().as_millis() as u64
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        // Poisoning can be ignored, because the state is consistent at all times.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Returns the index of a symbol, whatever the case of its name.
    pub(super) fn position(&self, name: &str) -> Option<usize> {
        self.positions.get(&name.to_ascii_uppercase()).copied()
    }

    /// Lists a new symbol. Returns false if the name is invalid or has been used, or if the venue is full.
    pub(super) fn list(&mut self, name: &str, args: &MarketArgs, now_ms: u64) -> bool {
        let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if !is_name || self.position(name).is_some() || self.symbols.len() == SYMBOLS_MAX {
            return false;
        }
        let name = name.to_ascii_uppercase();
        self.positions.insert(name.clone(), self.symbols.len());
        self.symbols.push(Symbol::new(name, args.seed, args.interval_ms.into(), now_ms));
        true
    }

    /// Returns the number of past outages, or None during one. A connection ends when this value changes.
    pub(super) fn outages_unless_down(&self) -> Option<u64> {
        (!self.is_down).then_some(self.statistics.outages)
    }
}
