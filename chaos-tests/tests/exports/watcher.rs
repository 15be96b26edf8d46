//! Runs `twinfeed export --into --watch` during a schedule, kills it now and then, and has the exchange judge the dataset.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use rdkafka::Message as _;
use serde_json::Value;
use twinfeed_chaos::harness::{Process, binary, sleep_for};

use super::{
    readers::{files, run, time},
    schedule::Run,
    tampering,
};
use crate::providers::provider::now_ms;

const PART_MS: u64 = 10_000;

pub(super) struct Watcher {
    directory: PathBuf,
    arguments: String,
    is_done: Arc<AtomicBool>,
    /// The end of the last part that is judged.
    to_ms: u64,
    thread: Option<JoinHandle<Seen>>,
}

/// The last manifest of each part.
#[derive(Default)]
struct Seen(BTreeMap<PathBuf, Value>);

impl Seen {
    /// A part must never lose a message. It may become incomplete only through a gap that was reported late.
    fn look(&mut self, directory: &Path) {
        for path in
            files(&directory.join("data")).into_keys().filter(|path| path.to_string_lossy().ends_with(".manifest.json"))
        {
            let Ok(text) = fs::read(&path) else { continue };
            let new: Value = serde_json::from_slice(&text).unwrap();
            let Some(old) = self.0.insert(path, new.clone()) else { continue };
            let messages = |it: &Value| it["rows"]["live"].as_u64().unwrap() + it["rows"]["filled"].as_u64().unwrap();
            let is_doubted = |kind: &str| {
                let [old, new] = [&old["kinds"][kind], &new["kinds"][kind]];
                old["complete"] == true
                    && new["complete"] == false
                    && !new["problems"].to_string().contains("it has a gap")
            };
            assert!(
                messages(&new) >= messages(&old) && !is_doubted("trades") && !is_doubted("books"),
                "{old:#}\nbecame {new:#}"
            );
        }
    }
}

impl Watcher {
    pub(super) fn start(run: &Run, seed: u64) -> Self {
        let Run { cluster, exchange, .. } = run;
        let id = run.checkpoint_topic.trim_start_matches("twinfeed-checkpoints-");
        let flags = format!("--cluster {id} --into data --every {PART_MS}ms --tables {}", exchange.recipe);
        let arguments = format!("export {} --bootstrap {} {flags}", exchange.name, cluster.bootstrap());
        let (directory, is_done) = (cluster.dir().to_owned(), Arc::new(AtomicBool::new(false)));
        let mut command = Command::new("sh");
        command.args(["-c", "exec \"$0\" \"$@\" >&2"]).arg(binary("twinfeed").unwrap());
        command.current_dir(&directory).args(arguments.split(' ')).arg("--watch");
        let (own, ends) = (directory.clone(), Arc::clone(&is_done));
        let thread = thread::spawn(move || {
            let (mut random, mut seen) = (StdRng::seed_from_u64(seed), Seen::default());
            while !ends.load(Ordering::Relaxed) {
                let mut export = Process::start("watch", &own, &mut command).unwrap();
                let until = Instant::now() + Duration::from_millis(random.random_range(500..30_000));
                while Instant::now() < until && !ends.load(Ordering::Relaxed) {
                    sleep_for(Duration::from_millis(250));
                    seen.look(&own);
                }
                assert!(export.ended().is_none(), "{}", export.log_tail());
                export.kill().unwrap();
            }
            seen
        });
        Self { directory, arguments, is_done, to_ms: 0, thread: Some(thread) }
    }

    /// Ends the watching export once the fills have ended.
    pub(super) fn finish(&mut self, schedule: &Run) {
        self.to_ms = now_ms() / PART_MS * PART_MS;
        schedule.wait_filled();
        self.is_done.store(true, Ordering::Relaxed);
    }

    /// Kills the nodes, brings the dataset up to date, and returns what the export has printed. A running node could record further
    /// evidence between two exports.
    pub(super) fn judge(mut self, schedule: &mut Run) -> String {
        let (to_ms, mut seen) = (self.to_ms, self.thread.take().unwrap().join().unwrap());
        assert!(!seen.0.is_empty(), "--watch has written nothing");
        ["n1", "n2", "n3"].into_iter().for_each(|node| schedule.cluster.kill(node).unwrap());
        let export = || run(&self.directory, "twinfeed", &format!("{} --to {}", self.arguments, time(to_ms)));
        let (code, printed) = export();
        assert!(code < 2, "{printed}");
        seen.look(&self.directory);
        let (dataset, before) = (self.directory.join("data"), files(&self.directory.join("data")));
        assert_eq!((export().0, files(&dataset)), (code, before), "a second run has changed something");
        let (_, verified) = run(&self.directory, "twinfeed", "export --into data --verify");
        assert!(!verified.contains("! "), "{verified}");
        let judged = schedule.exchange.judge_dataset(&schedule.cluster, &dataset, schedule.from_ms);
        assert!(!schedule.is_ordinary || judged["complete"]["trades"] == judged["parts"], "{judged} {printed}");
        printed
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.is_done.store(true, Ordering::Relaxed);
        self.thread.take().into_iter().for_each(|thread| drop(thread.join()));
    }
}

/// Returns whether the market's first topic has filled trades, and the checkpoints list each of them as late.
pub(super) fn are_fills_listed(run: &Run) -> bool {
    let (bootstrap, topic) = (run.cluster.bootstrap(), &run.exchange.name);
    let values = (0..16).flat_map(|partition| tampering::read(bootstrap, &run.checkpoint_topic, partition)).flatten();
    let values = Vec::from_iter(values.filter_map(|record| serde_json::from_slice::<Value>(record.payload()?).ok()));
    let late = Vec::from_iter(values.iter().filter_map(|value| value["late"].as_array()).flatten());
    let records = (0..3).flat_map(|partition| tampering::read(bootstrap, topic, partition)).flatten();
    let fills = records.filter_map(|record| {
        let header = rdkafka::message::Headers::iter(record.headers()?).find(|header| header.key == "tf")?.value?;
        let at_ms = serde_json::from_slice::<Value>(record.payload()?).ok()?["E"]
            .as_i64()
            .filter(|_| header[33..41] == [0; 8])?;
        let lists = |entry: &&Value| {
            let offset = |name: &str| entry[name][topic][record.partition().to_string()].as_i64().unwrap_or(0);
            (offset("start_offsets")..offset("end_offsets")).contains(&record.offset())
                && (entry["from_ms"].as_i64()..entry["to_ms"].as_i64()).contains(&Some(at_ms))
        };
        Some(late.iter().any(lists))
    });
    fills.min() == Some(true)
}
