//! A scenario: one kind of fault, with its requirements and invariants. `run` provides the rest: the fixture, the
//! repetition, the verification and the verdict.

use anyhow::{Result, anyhow};
use rand::rngs::StdRng;

use crate::{
    fixture::{Fixture, FixtureOptions},
    invariants::Invariant,
    tier::{MissingRequirement, shared},
};

/// Duration and size of a scenario.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Scale {
    /// Just enough to show the behaviour; used by the test suite.
    #[default]
    Quick,
    /// The durations and counts of the fault matrix.
    Full,
}

impl Scale {
    pub fn pick<T>(self, quick: T, full: T) -> T {
        match self {
            Self::Quick => quick,
            Self::Full => full,
        }
    }
}

/// Static description of a scenario.
#[derive(Debug, Clone, Copy)]
pub struct ScenarioInfo {
    /// Name on the command line.
    pub name: &'static str,
    /// Rows of the fault matrix that it covers; empty for measurements.
    pub rows: &'static [u8],
    /// One-line description for lists and tables.
    pub tells: &'static str,
    pub invariants: &'static [Invariant],
    /// Maximum silence around one fault, for a release build on an idle machine.
    pub silence_ms_max: Option<u64>,
    /// Maximum number of faults per fixture. A longer run sets up a new fixture with the next seed.
    pub faults_per_stage: usize,
    /// Uses network namespaces, mounts or clocks.
    pub needs_root: bool,
    /// Must run alone on two cores: it has three brokers or dozens of connectors, or its packets must not be delayed by other load.
    pub needs_all: bool,
    /// Runs the node binary with failpoints and seeded bugs instead of the real one.
    pub needs_faulty_node: bool,
    /// The nodes start with the binary of an older release.
    pub needs_old_node: bool,
    /// Replays the captures in `../shared/feeds`.
    pub needs_captures: bool,
}

impl ScenarioInfo {
    /// Describes a scenario with all single-fault invariants and ten faults per fixture.
    pub const fn new(name: &'static str, rows: &'static [u8], tells: &'static str) -> Self {
        Self {
            name,
            rows,
            tells,
            invariants: Invariant::ALL,
            silence_ms_max: None,
            faults_per_stage: 10,
            needs_root: false,
            needs_all: false,
            needs_faulty_node: false,
            needs_old_node: false,
            needs_captures: false,
        }
    }

    /// Returns whether concurrent scenarios would change its verdict or figures. `strict` means that silences are checked.
    pub fn is_exclusive(&self, strict: bool) -> bool {
        self.needs_all || self.rows.is_empty() || strict && self.silence_ms_max.is_some()
    }

    /// Returns a requirement of the scenario that this machine does not meet.
    pub fn missing(&self) -> Option<MissingRequirement> {
        let captures = self.needs_captures.then(|| MissingRequirement::data(&shared("feeds"))).flatten();
        captures.or_else(|| self.needs_root.then(MissingRequirement::root).flatten())
    }
}

/// Marks an error as "the fault did not demonstrably happen": `.context(Unproven)`. Every other error after `Fixture::fault` fails the run,
/// so use it only for the proof of the fault itself, never for the cluster's reaction to it.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("the fault is not proven")]
pub struct Unproven;

/// Requires evidence that the fault happened.
///
/// # Errors
/// `otherwise`, marked as [`Unproven`], unless the evidence `holds`.
pub fn proof(holds: bool, otherwise: &str) -> Result<()> {
    if holds { Ok(()) } else { Err(anyhow!("{otherwise}").context(Unproven)) }
}

/// A fault scenario.
pub trait Scenario: Sync {
    fn facts(&self) -> ScenarioInfo;

    /// Returns the fixture's settings. `seed` is the seed of the feed and of all random choices.
    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        Ok(FixtureOptions::default())
    }

    /// Like `stage`, for settings that depend on the scale.
    fn stage_at(&self, _scale: Scale, seed: u64) -> Result<FixtureOptions> {
        self.stage(seed)
    }

    /// Injects one fault from beginning to end. On entry traffic flows and the stream is redundant; the runner waits for both
    /// again afterwards. It calls `Fixture::fault` at the moment the fault begins, and returns an [`Unproven`] error if the
    /// fault cannot be proven. Any other error after that call fails the run.
    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()>;

    /// Runs final checks, once all faults are over and the stream is redundant again.
    fn epilogue(&self, _fixture: &mut Fixture) -> Result<()> {
        Ok(())
    }
}
