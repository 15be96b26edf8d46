//! Runs scenarios: sets up the fixture, repeats the fault, waits for recovery, verifies the topic and checks the invariants.

use std::time::Instant;

use anyhow::{Result, ensure};
use rand::{SeedableRng as _, rngs::StdRng};

use crate::{
    harness,
    observation::Observation,
    stage::{Stage, StageOptions},
    story::{Scale, Story, Unproven},
    verdict::{RunResult, Verdict},
};

/// Settings for running a scenario.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Total number of faults.
    pub runs: usize,
    /// Seed of the first fixture; each further one uses the next seed.
    pub seed: u64,
    /// Messages per second of the numbered feed, unless the scenario sets a rate.
    pub rate: u64,
    /// Number of connectors, each at `rate`; `None` leaves both to the scenario.
    pub streams: Option<usize>,
    /// Number of topics that these write to; `None` leaves it to the scenario.
    pub topics: Option<usize>,
    pub scale: Scale,
    /// Also check silences. Only meaningful with a release build on an idle machine.
    pub strict: bool,
    /// A seeded bug to enable, for the suite's self-test.
    pub bug: Option<String>,
    /// Enable TLS and authentication on all listeners.
    pub protected: bool,
    /// Start the nodes with the binary of an older release. The feed and the verifier still come from this build.
    pub old_node: bool,
}

impl Default for Settings {
    /// One fault and no seeded bug, as in the test suite.
    fn default() -> Self {
        Self {
            runs: 1,
            seed: 1,
            rate: 2_000,
            streams: None,
            topics: None,
            scale: Scale::Quick,
            strict: false,
            bug: None,
            protected: false,
            old_node: false,
        }
    }
}

/// Runs a scenario on as many fixtures as needed and passes each result to `report`. Returns the worst verdict.
pub fn run(story: &dyn Story, settings: &Settings, mut report: impl FnMut(&RunResult)) -> Verdict {
    let per_stage = story.facts().faults_per_stage.max(1);
    let mut worst = Verdict::Pass;
    let (mut left, mut seed) = (settings.runs.max(1), settings.seed);
    while left > 0 {
        let faults = left.min(per_stage);
        let result = stage(story, settings, seed, faults);
        worst = worst.max(result.verdict);
        report(&result);
        left -= faults;
        seed += 1;
    }
    worst
}

/// Runs a scenario with consecutive seeds until a run is valid, at most `runs_max` times.
#[deprecated(note = "a retry hides the cause of an INVALID run; use `run`")]
pub fn until_valid(
    story: &dyn Story,
    settings: &Settings,
    runs_max: u64,
    mut report: impl FnMut(&RunResult),
) -> Verdict {
    let mut verdict = Verdict::Invalid;
    for retry in 0..runs_max {
        verdict = run(story, &Settings { seed: settings.seed + retry, ..settings.clone() }, &mut report);
        if verdict != Verdict::Invalid {
            break;
        }
    }
    verdict
}

fn stage(story: &dyn Story, settings: &Settings, seed: u64, faults: usize) -> RunResult {
    let (facts, began) = (story.facts(), Instant::now());
    let mut result = play(story, settings, seed, faults)
        .unwrap_or_else(|error| RunResult::invalid(&facts, seed, cause(&error, settings)));
    result.took_s = began.elapsed().as_secs();
    result.repeat = format!("just chaos {} --runs {faults} --seed {seed} --rate {}", facts.name, settings.rate);
    if let Some(streams) = settings.streams {
        result.repeat.push_str(&format!(" --streams {streams}"));
    }
    if let Some(topics) = settings.topics {
        result.repeat.push_str(&format!(" --topics {topics}"));
    }
    if settings.scale == Scale::Full {
        result.repeat.push_str(" --full");
    }
    if settings.protected {
        result.repeat.push_str(" --protected");
    }
    if settings.old_node {
        result.repeat.push_str(" --old");
    }
    if let Some(bug) = &settings.bug {
        result.repeat.push_str(&format!(" --bug {bug}"));
    }
    result
}

/// Runs one fixture. Once the cluster is up, the topic is verified whatever else goes wrong.
///
/// # Errors
/// Only if the fixture could not be set up.
fn play(story: &dyn Story, settings: &Settings, seed: u64, faults: usize) -> Result<RunResult> {
    let options = options(story, settings, seed)?;
    let mut stage = Stage::set(&options)?;
    let error = inject(story, &mut stage, &options, faults).err();
    // `Unproven` withdraws the latest fault only: earlier ones did happen.
    let withdrawn = error.as_ref().is_some_and(|error| error.is::<Unproven>());
    let fault_proven = stage.faults() > usize::from(withdrawn);
    if error.is_some() && fault_proven && settings.bug.is_none() {
        stage.cluster.keep();
    }
    let mut errors: Vec<String> = error.iter().map(|error| cause(error, settings)).collect();
    stage.cluster.look_at_nodes();
    let unverified = Observation { nodes: stage.cluster.lives(), ..stage.seen.clone() };
    let seen = stage.close().unwrap_or_else(|error| {
        errors.push(format!("the topic could not be verified: {}", cause(&error, settings)));
        unverified
    });
    Ok(RunResult::judge(&story.facts(), seed, settings.strict, &seen).with_errors(errors, fault_proven))
}

fn options(story: &dyn Story, settings: &Settings, seed: u64) -> Result<StageOptions> {
    let facts = story.facts();
    let mut options = story.stage_at(settings.scale, seed)?;
    options.scale = settings.scale;
    options.feed.seed = seed;
    if let Some(streams) = settings.streams {
        options.unbidden = options.sharing == 0;
        options.sharing = streams.saturating_sub(1).max(1);
        options.feed.rate = Some(settings.rate);
        if !options.on_running_feed {
            options.feed.subscribers = 2 * options.running();
        }
    }
    options.topics = settings.topics.or(options.topics);
    options.feed.rate = options.feed.rate.or(Some(settings.rate));
    options.faulty_node |= facts.needs_faulty_node || settings.bug.is_some();
    options.old_node |= facts.needs_old_node || settings.old_node;
    options.bug.clone_from(&settings.bug);
    options.protected |= settings.protected;
    if options.faulty_node {
        // Otherwise a binary built from older sources would be tested.
        harness::build_faulty_node()?;
    }
    Ok(options)
}

/// Injects the faults one after the other, then runs the scenario's final checks.
fn inject(story: &dyn Story, stage: &mut Stage, options: &StageOptions, faults: usize) -> Result<()> {
    let mut random = StdRng::seed_from_u64(options.feed.seed);
    for n in 0..faults {
        stage.wait_traffic()?;
        let before = stage.faults();
        story.fault(stage, &mut random).map_err(|error| stage.explain(error))?;
        ensure!(stage.faults() > before, "fault {n} did not happen");
        if !stage.converge() {
            // Further faults would start from a state that the scenario does not expect.
            break;
        }
    }
    story.epilogue(stage).map_err(|error| stage.explain(error))?;
    if options.unbidden {
        stage.compare_streams().map_err(|error| stage.explain(error))?;
    }
    Ok(())
}

/// Prints the error with the cluster's state, which is long, and returns its cause for the result line.
fn cause(error: &anyhow::Error, settings: &Settings) -> String {
    if settings.bug.is_none() {
        eprintln!("{error:#}");
    }
    error.root_cause().to_string()
}
