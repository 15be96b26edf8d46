//! `chaos NAME --runs N --seed S`: runs scenarios against a real broker. Prints one line per fixture: verdict, seed,
//! silences, lost and duplicated messages, and the command to reproduce it.

use std::{
    path::PathBuf,
    process::ExitCode,
    sync::{
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use clap::{Parser, Subcommand, value_parser};
use twinfeed_chaos::{
    bench, results,
    run::{self, Settings},
    scenario::{Scale, Scenario, ScenarioInfo},
    scenarios, self_test,
    tier::MissingRequirement,
    verdict::{RunResult, Verdict},
};

/// The benchmarks run parts of the node in this process, so it has the node's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Run failover scenarios against a real broker. Exit code 0: all PASS; 1: at least one FAIL; 2: no FAIL, but an INVALID.
#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    /// Scenario names, or `all` for every scenario that needs no older binary.
    #[arg(required = true)]
    names: Vec<String>,
    /// Number of faults per scenario.
    #[arg(long, default_value_t = 3)]
    runs: usize,
    /// Number of scenarios to run at once. A scenario that measures or checks timing always runs alone.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..))]
    jobs: u16,
    /// Seed of each scenario's first run.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Feed rate, in messages per second.
    #[arg(long, default_value_t = 5_000)]
    rate: u64,
    /// Number of connectors, each at --rate. In a single-connector scenario, each must write the whole feed unchanged.
    #[arg(long)]
    streams: Option<usize>,
    /// Number of topics that these connectors share. Default: set by the scenario.
    #[arg(long, requires = "streams", value_parser = value_parser!(u16).range(1..))]
    topics: Option<u16>,
    /// Do not check how long the topic was silent. For debug builds and busy machines.
    #[arg(long)]
    lenient: bool,
    /// Use the fault durations and counts of the fault matrix, instead of the shorter ones of the test suite.
    #[arg(long)]
    full: bool,
    /// Enable TLS and authentication on all listeners of the nodes.
    #[arg(long)]
    protected: bool,
    /// Run the nodes with this seeded bug: the scenario should FAIL.
    #[arg(long)]
    bug: Option<String>,
    /// Run the nodes from the older release in TWINFEED_BIN_TWINFEED_OLD. The feed and the verifier still come from this build.
    #[arg(long, conflicts_with = "bug")]
    old: bool,
    /// Append results to this file, one JSON object per line.
    #[arg(long)]
    results: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run random combinations of faults, each with the next seed, until the time is up.
    Soak {
        #[arg(long, default_value_t = 10)]
        minutes: u64,
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Append results to this file, one JSON object per line.
        #[arg(long)]
        results: Option<PathBuf>,
    },
    /// List the scenarios and their rows in the fault matrix.
    List,
    /// Run the nodes with each seeded bug and check that a scenario fails. Exit code 1: a bug went undetected.
    SelfTest {
        /// Bugs to test. Default: all.
        bugs: Vec<String>,
        #[arg(long, default_value_t = 2_000)]
        rate: u64,
    },
    /// Print results as a Markdown table.
    Table { files: Vec<PathBuf> },
    /// Benchmark Twinfeed against a bare librdkafka loop and Kafka Connect.
    Bench {
        /// Message sizes in bytes. Each takes about a minute.
        #[arg(long, value_delimiter = ',', default_value = "100,200,1000,2000", value_parser = value_parser!(u16).range(16..))]
        sizes: Vec<u16>,
        /// Write the tables into docs/contributing/benchmarks.md.
        #[arg(long)]
        write: bool,
        /// Measure only these parts.
        #[arg(long, value_delimiter = ',', conflicts_with_all = ["sizes", "write"])]
        only: Vec<bench::Part>,
        /// Number of rounds for `--only`.
        #[arg(long, requires = "only", default_value_t = bench::ROUNDS)]
        rounds: usize,
    },
    /// Benchmark the JDBC source and sink against psql's \copy on PostgreSQL.
    BenchDatabases {
        /// Number of rows, each 200 bytes as JSON.
        #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u64).range(1..))]
        rows: u64,
        /// Number of measurements of each kind.
        #[arg(long, default_value_t = 3, value_parser = value_parser!(u16).range(1..))]
        rounds: u16,
    },
    /// Benchmark checkpoints and `wsctl connector coverage` in a cluster of 1,000 streams.
    BenchCoverage,
    /// Benchmark `twinfeed export` beside kcat and gzip.
    BenchExport {
        /// The records of the smaller topic. The larger one has ten times as many.
        #[arg(long, default_value_t = 500_000)]
        records: u64,
    },
    /// Benchmark `twinfeed export --into` for 1,400 symbols, in a control group of 1 GB. It needs root.
    BenchDataset {
        /// The rows of the larger topic. The smaller one has a tenth of them.
        #[arg(long, default_value_t = 50_000_000)]
        rows: u64,
    },
    /// Benchmark the recording of 1,000 symbols beside cryptofeed.
    BenchMarket {
        /// Captures of Binance's trades and book updates, with one message on each line.
        #[arg(required = true)]
        captures: Vec<PathBuf>,
        /// Measure only the rows whose titles contain one of these texts.
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
    },
    /// Measure the bytes that messages take in Kafka, by codec and commit interval.
    BenchStorage {
        /// Captures of feeds, with one JSON message on each line.
        #[arg(required = true)]
        captures: Vec<PathBuf>,
    },
    /// Compare throughput and latency with the older release in TWINFEED_BIN_TWINFEED_OLD.
    Compare {
        /// Number of measurements per build. A pair takes about three minutes.
        #[arg(long, default_value_t = 7, value_parser = value_parser!(u16).range(1..))]
        pairs: u16,
        /// Compare idle nodes and many slow streams instead of one fast stream.
        #[arg(long, conflicts_with = "pairs")]
        slow_streams: bool,
        /// Compare one stream that commits every 100 ms.
        #[arg(long, conflicts_with = "slow_streams")]
        rare_commits: bool,
    },
}

fn main() -> Result<ExitCode> {
    let args = Args::parse();
    match args.command {
        Some(Command::List) => {
            for facts in scenarios::ALL.iter().map(|scenario| scenario.facts()) {
                let rows = facts.rows.iter().map(u8::to_string).collect::<Vec<_>>().join(",");
                println!("{:<26} {rows:<8} {}", facts.name, facts.tells);
            }
            Ok(ExitCode::SUCCESS)
        }
        Some(Command::Table { files }) => {
            let mut all = Vec::new();
            for file in files {
                all.extend(results::read(&file)?);
            }
            print!("{}", results::table(&all));
            Ok(ExitCode::SUCCESS)
        }
        Some(Command::Bench { only, rounds, .. }) if !only.is_empty() => {
            bench::run_parts(&only, rounds).map(|()| ExitCode::SUCCESS)
        }
        Some(Command::Bench { sizes, write, .. }) => {
            let sizes: Vec<usize> = sizes.into_iter().map(usize::from).collect();
            bench::run(&sizes, write).map(|()| ExitCode::SUCCESS)
        }
        Some(Command::BenchDatabases { rows, rounds }) => {
            bench::databases::run(rows, rounds.into()).map(|()| ExitCode::SUCCESS)
        }
        Some(Command::BenchDataset { rows }) => bench::dataset::run(rows).map(|()| ExitCode::SUCCESS),
        Some(Command::BenchExport { records }) => bench::export::run(records).map(|()| ExitCode::SUCCESS),
        Some(Command::BenchMarket { captures, only }) => {
            bench::market::run(&captures, &only).map(|()| ExitCode::SUCCESS)
        }
        Some(Command::BenchStorage { captures }) => bench::storage::run(&captures).map(|()| ExitCode::SUCCESS),
        Some(Command::Compare { rare_commits: true, pairs, .. }) => {
            bench::paired::run_rare_commits(pairs.into()).map(|()| ExitCode::SUCCESS)
        }
        Some(Command::BenchCoverage) => bench::run_coverage().map(|()| ExitCode::SUCCESS),
        Some(Command::Compare { slow_streams: true, .. }) => {
            bench::paired::run_slow_streams().map(|()| ExitCode::SUCCESS)
        }
        Some(Command::Compare { pairs, .. }) => bench::paired::run(pairs.into()).map(|()| ExitCode::SUCCESS),
        Some(Command::SelfTest { bugs, rate }) => self_test(&bugs, rate),
        Some(Command::Soak { minutes, seed, results }) => soak(Duration::from_secs(minutes * 60), seed, results),
        None => run_scenarios(&args),
    }
}

fn self_test(bugs: &[String], rate: u64) -> Result<ExitCode> {
    if let Some(unknown) = bugs.iter().find(|bug| self_test::bugs().all(|known| known != *bug)) {
        anyhow::bail!("unknown bug `{unknown}`; known: {}", self_test::bugs().collect::<Vec<_>>().join(", "));
    }
    let wanted = |bug: &str| bugs.is_empty() || bugs.iter().any(|wanted| wanted == bug);
    let noticed = self_test::run(rate, wanted, |outcome| println!("{outcome}"))?;
    Ok(if noticed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints results as they arrive and keeps the worst verdict.
struct ResultSink {
    results: Option<PathBuf>,
    worst: Verdict,
    unwritten: Option<anyhow::Error>,
}

impl ResultSink {
    fn new(results: Option<PathBuf>) -> Self {
        Self { results, worst: Verdict::Pass, unwritten: None }
    }

    fn record(&mut self, result: &RunResult) {
        println!("{}", result.line());
        if let Some(path) = &self.results {
            self.unwritten = results::append(path, result).err().or(self.unwritten.take());
        }
        self.worst = self.worst.max(result.verdict);
    }

    /// Runs the scenarios in order, `jobs` at a time.
    fn run_scenarios(&mut self, scenarios: &[&dyn Scenario], settings: &Settings, jobs: u16) {
        let next = AtomicUsize::new(0);
        let (sender, results) = mpsc::channel();
        thread::scope(|scope| {
            for sender in vec![sender; jobs.into()] {
                let next = &next;
                scope.spawn(move || {
                    while let Some(scenario) = scenarios.get(next.fetch_add(1, Ordering::Relaxed)) {
                        run::run(*scenario, settings, |result| drop(sender.send(result.clone())));
                    }
                });
            }
            results.iter().for_each(|result| self.record(&result));
        });
    }

    fn exit_code(self) -> Result<ExitCode> {
        match (self.unwritten, self.worst) {
            (Some(error), _) => Err(error.context("results were not written")),
            (None, Verdict::Pass) => Ok(ExitCode::SUCCESS),
            (None, Verdict::Fail) => Ok(ExitCode::FAILURE),
            (None, Verdict::Invalid) => Ok(ExitCode::from(2)),
        }
    }
}

fn soak(time: Duration, seed: u64, results: Option<PathBuf>) -> Result<ExitCode> {
    let scenario = scenarios::find("composition")?;
    let per_fixture = scenario.facts().faults_per_stage;
    let until = Instant::now() + time;
    let mut ledger = ResultSink::new(results);
    for seed in seed.. {
        ledger.run_scenarios(
            &[scenario],
            &Settings { runs: per_fixture, seed, scale: Scale::Full, ..Settings::default() },
            1,
        );
        if Instant::now() > until {
            break;
        }
    }
    ledger.exit_code()
}

fn run_scenarios(args: &Args) -> Result<ExitCode> {
    let scenarios: Vec<&dyn Scenario> = if args.names == ["all"] {
        let has_data = |facts: ScenarioInfo| match facts.missing() {
            Some(MissingRequirement::Data(path)) => {
                println!("IGNORED {} needs {}", facts.name, path.display());
                false
            }
            _ => !facts.needs_old_node,
        };
        scenarios::ALL.iter().copied().filter(|scenario| has_data(scenario.facts())).collect()
    } else {
        args.names.iter().map(|name| scenarios::find(name)).collect::<Result<_>>()?
    };
    let settings = Settings {
        runs: args.runs,
        seed: args.seed,
        rate: args.rate,
        streams: args.streams,
        topics: args.topics.map(usize::from),
        scale: if args.full { Scale::Full } else { Scale::Quick },
        strict: !args.lenient,
        bug: args.bug.clone(),
        protected: args.protected,
        old_node: args.old,
    };
    // The tests' broker has a serial collector, whose longest pauses alone nearly reach the tightest bound on silence.
    if settings.strict {
        eprintln!("Preparing the broker, which can take a minute");
        bench::broker::warm()?;
    }
    let mut ledger = ResultSink::new(args.results.clone());
    let (exclusive, others): (Vec<_>, Vec<_>) =
        scenarios.into_iter().partition(|scenario| args.jobs == 1 || scenario.facts().is_exclusive(settings.strict));
    ledger.run_scenarios(&exclusive, &settings, 1);
    ledger.run_scenarios(&others, &settings, args.jobs);
    ledger.exit_code()
}
