//! Has the exchange judge random windows of a schedule's recording, with `exchange/ledger.py`.

use std::{fs, ops::Range, path::Path, time::Duration};

use rand::{RngExt as _, seq::IndexedRandom as _};
use rdkafka::Message as _;
use serde_json::json;
use twinfeed_chaos::{harness::sleep_for, testing::unique};

use super::{
    exchange::{Exchange, bounds},
    readers::run,
    schedule::Run,
    tampering,
};
use crate::providers::provider::now_ms;

/// A fill that a delisting has made impossible never ends.
const FILL_MS_MAX: u64 = 150_000;
/// An export mostly waits for Kafka.
const WINDOWS_AT_ONCE: usize = 3;
const CHECKPOINT_PARTITIONS: i32 = 16;

/// What `twinfeed export` has said about a window.
pub(super) struct Answer {
    pub(super) is_complete: bool,
    pub(super) printed: String,
    /// Where the ledger or `wsctl connector coverage` contradicts it.
    pub(super) faults: Vec<String>,
}

/// What several threads need of a schedule to check its windows.
pub(super) struct Checker<'a> {
    exchange: &'a Exchange,
    dir: &'a Path,
    bootstrap: &'a str,
    admin: &'a str,
    /// Without it, an export reads the checkpoints of every cluster on the shared broker.
    cluster_id: &'a str,
}

impl Checker<'_> {
    pub(super) fn check(&self, window: &Range<u64>, symbol: Option<&String>, kind: Option<&str>) -> Answer {
        let asked = [("symbol", symbol.map(String::as_str)), ("kind", kind)];
        let asked = || asked.iter().filter_map(|(name, value)| Some((name, (*value)?)));
        let flags: String = asked().map(|(name, value)| format!(" --{name}s {value}")).collect();
        let question = format!("{} {}{flags}", self.exchange.name, bounds(window));
        // A pattern has the verdict of the market's name.
        let question = question.replacen(' ', if window.start.is_multiple_of(2) { " " } else { "-* " }, 1);
        let coverage =
            || run(self.dir, "wsctl", &format!("--endpoints {} connector coverage {question} --strict", self.admin));
        let (code_before, table) = coverage();
        let file = self.dir.join(unique("window") + ".jsonl");
        let arguments =
            format!("{question} --books --quiet --wait 0s --cluster {} -o {}", self.cluster_id, file.display());
        let (code, printed) = run(self.dir, "twinfeed", &format!("export --bootstrap {} {arguments}", self.bootstrap));
        let (printed, mut faults) = (format!("{question}: {printed}"), Vec::new());
        let is_unrecorded =
            ["did not exist in that period", "no connector has recorded"].iter().any(|it| printed.contains(it));
        if code > 1 && !is_unrecorded || printed.contains("disagrees with the checkpoints") {
            faults.push("the export has failed".to_owned());
        }
        if code == 0 {
            let query: String = asked().map(|(name, value)| format!("&{name}={value}")).collect();
            let judged = self.exchange.control(&format!("judge?file={}{query}", file.display()));
            faults.extend((judged["faults"] != json!([])).then(|| judged["faults"].to_string()));
        }
        // Evidence may arrive between the two commands.
        let differs = |coverage_code: i32| (coverage_code == 0) != (code == 0);
        if differs(code_before) && !printed.contains("retention has removed") && differs(coverage().0) {
            faults.push(format!("coverage disagrees:\n{table}"));
        }
        Answer { is_complete: code == 0, printed, faults }
    }
}

impl Run {
    /// Returns a window, half of which begin or end beside an event.
    fn window(&mut self, whole: &Range<u64>) -> Range<u64> {
        let mut bounds = [(); 2].map(|()| self.random.random_range(whole.clone()));
        if self.random.random() {
            bounds[0] = self.marks_ms.choose(&mut self.random).unwrap() + self.random.random_range(0..8_000) - 2_000;
        }
        if self.random.random() {
            bounds[1] = bounds[0] + self.random.random_range(0..20_000) - 10_000;
        }
        bounds.sort_unstable();
        bounds[0].clamp(whole.start, whole.end - 1)..(bounds[1] + 1).clamp(whole.start + 1, whole.end)
    }

    pub(super) fn checker(&self) -> Checker<'_> {
        let Self { cluster, exchange, .. } = self;
        Checker {
            exchange,
            dir: cluster.dir(),
            bootstrap: cluster.bootstrap(),
            cluster_id: self.checkpoint_topic.trim_start_matches("twinfeed-checkpoints-"),
            admin: &cluster.node("n1").unwrap().admin,
        }
    }

    /// Waits until waiting can complete nothing more of the time until now.
    pub(super) fn wait_filled(&self) {
        let question =
            format!("connector coverage {} {} -o json", self.exchange.name, bounds(&(self.from_ms..now_ms())));
        let deadline_ms = now_ms() + FILL_MS_MAX;
        self.cluster.wait_until("the fills", || {
            sleep_for(Duration::from_secs(1));
            let (code, printed) = self.cluster.wsctl("n1", None, &question).unwrap();
            code < 2 && !printed.contains(r#""canImprove": true"#) || now_ms() > deadline_ms
        });
    }

    /// Judges random windows, once the fills have ended.
    pub(super) fn judge(&mut self, windows: usize) {
        let whole = self.from_ms..now_ms();
        self.wait_filled();
        println!("{} the fills have ended", now_ms());
        let symbols: Vec<String> = serde_json::from_value(self.exchange.control("state")["symbols"].take()).unwrap();
        let questions = Vec::from_iter((0..windows).map(|number| {
            let window = if number == 0 { whole.clone() } else { self.window(&whole) };
            let symbol = symbols.choose(&mut self.random).filter(|_| number % 3 == 2);
            (window, symbol, [Some("trades"), None, Some("trades"), Some("books")][number % 4])
        }));
        let (checker, is_ordinary) = (self.checker(), self.is_ordinary);
        let answer = |(window, symbol, kind): &(Range<u64>, Option<&String>, Option<&str>)| {
            let mut answer = checker.check(window, *symbol, *kind);
            // A quiet symbol's next trade can reveal a hole in its numbers, and so begin another fill.
            if answer.printed.contains("(missing_numbers)") && answer.printed.contains("A later export may be more") {
                sleep_for(Duration::from_secs(3));
                answer = checker.check(window, *symbol, *kind);
            }
            let mut problems = answer.printed.lines().filter(|line| line.starts_with('!'));
            let is_excused = symbol.is_some() && problems.all(|it| it.contains("was not recorded for"));
            if is_ordinary && *kind == Some("trades") && !answer.is_complete && !is_excused {
                answer.faults.push("the window is refused after ordinary events".to_owned());
            }
            answer
        };
        let answers: Vec<Answer> = std::thread::scope(|scope| {
            let shares = questions.chunks(windows.div_ceil(WINDOWS_AT_ONCE));
            let threads = Vec::from_iter(shares.map(|share| scope.spawn(|| Vec::from_iter(share.iter().map(answer)))));
            threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
        });
        let complete = answers.iter().filter(|it| it.is_complete).count();
        let failures = answers.iter().filter(|it| !it.faults.is_empty());
        let failures = Vec::from_iter(failures.map(|it| format!("fault: {}\n{}", it.faults.join("; "), it.printed)));
        println!("{} {complete} of {windows} windows are complete", now_ms());
        if !failures.is_empty() {
            self.save_checkpoints();
        }
        assert!(failures.is_empty(), "{} windows fail:\n{}", failures.len(), failures.join("\n"));
    }

    fn save_checkpoints(&self) {
        let partitions =
            (0..CHECKPOINT_PARTITIONS).map(|it| tampering::read(self.cluster.bootstrap(), &self.checkpoint_topic, it));
        let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned();
        let lines = partitions.flatten().flatten().map(|record| text(record.key()) + " " + &text(record.payload()));
        fs::write(self.cluster.dir().join("checkpoints.txt"), Vec::from_iter(lines).join("\n")).unwrap();
    }
}
