//! Nothing is broken, and many streams are busy. In turns nobody calls, and every node is asked by a tool for Kafka Connect and by status
//! pages: how long the answers take, and whether a stream's messages are later for them. Short turns, so that a machine whose speed
//! drifts does so for both.

use std::{
    collections::BTreeMap,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, ensure};
use rand::rngs::StdRng;

use super::calm::LATENCY;
use crate::{
    harness::{
        Distribution, FeedOptions, exposition,
        http::{self, Request},
        let_pass,
    },
    stage::{CONNECTOR, Stage, StageOptions},
    story::{Facts, Scale, Story},
};

pub(super) struct Watched;

/// Messages a second of each stream.
const RATE: u64 = 400;
const TURN: Duration = Duration::from_secs(3);
/// Each path of each node is asked so often: as a page does, and far more often than tools.
const EVERY: Duration = Duration::from_secs(1);
const CALL_P99_MS_MAX: f64 = 200.0;
/// A stream is slower if the mean of its latency is higher by this factor in more than half of the rounds. One stall of the machine decides nothing.
const SLOWER: f64 = 1.1;
/// The same at full scale, where the streams saturate two cores and every call takes processor time from them.
const SLOWER_SATURATED: f64 = 1.25;
/// `{}` is a connector.
const CALLERS: [(&str, [&str; 3]); 2] = [
    ("rest", ["/connectors?expand=status&expand=info", "/connectors/{}/status", "/connectors"]),
    ("page", ["/ui/api/status", "/ui/api/streams/{}", "/ui/api/events"]),
];

/// Milliseconds of each call, by caller.
type Calls = BTreeMap<&'static str, Vec<f64>>;

impl Story for Watched {
    fn facts(&self) -> Facts {
        let tells =
            "nothing is broken: many busy streams, in turns with and without callers of REST API and status page";
        Facts { faults_per_stage: 1, ..Facts::new("watched-streams", &[], tells) }
    }

    fn stage_at(&self, scale: Scale, _seed: u64) -> Result<StageOptions> {
        let feed = FeedOptions { rate: Some(RATE), ..FeedOptions::default() };
        let mut options = StageOptions { feed, sharing: scale.pick(7, 99), ..StageOptions::default() };
        options.feed.subscribers = 2 * options.running();
        Ok(options)
    }

    fn fault(&self, stage: &mut Stage, _random: &mut StdRng) -> Result<()> {
        stage.fault("none");
        // What the first start cost is not what is asked for.
        let_pass(TURN);
        let (mut alone, mut watched, mut calls) = (Turns::default(), Turns::default(), Calls::new());
        for round in 0..stage.scale.pick(6, 30) {
            // Either comes first as often as the other.
            for is_watched in [round % 2 == 1, round % 2 == 0] {
                let before = latencies(stage)?;
                if is_watched {
                    call(stage, &mut calls)?;
                    watched.add(&before, &latencies(stage)?);
                } else {
                    let_pass(TURN);
                    alone.add(&before, &latencies(stage)?);
                }
            }
        }
        for (caller, took_ms) in calls {
            note(stage, &format!("{caller}_calls"), took_ms.len() as f64);
            let p99_ms = quantile(took_ms, 0.99).context("no call")?;
            note(stage, &format!("{caller}_p99_ms"), p99_ms);
            if p99_ms > CALL_P99_MS_MAX {
                stage.found(format!("p99 of {caller} calls is {p99_ms:.0} ms, more than {CALL_P99_MS_MAX}"));
            }
        }
        compare(stage, &alone, &watched)
    }
}

/// From read to commit, in all turns of one kind.
#[derive(Default)]
struct Turns {
    before: Distribution,
    after: Distribution,
    /// By connector, of each turn; infinite where it wrote nothing.
    means: BTreeMap<String, Vec<f64>>,
}

impl Turns {
    fn add(&mut self, before: &str, after: &str) {
        self.before.add(before, LATENCY);
        self.after.add(after, LATENCY);
        let [sums, counts] = ["_sum{", "_count{"].map(|series| {
            let mut grown = BTreeMap::<&str, f64>::new();
            by_connector(after, series).for_each(|(name, value)| *grown.entry(name).or_default() += value);
            by_connector(before, series).for_each(|(name, value)| *grown.entry(name).or_default() -= value);
            grown
        });
        for ((name, sum), count) in sums.into_iter().zip(counts.into_values()) {
            self.means.entry(name.to_owned()).or_default().push(if count > 0.0 { sum / count } else { f64::INFINITY });
        }
    }

    /// For each stream, its latency as a multiple of that in the other turns: the median of the rounds.
    fn ratios_to(&self, other: &Self) -> Vec<f64> {
        let ratios = self.means.iter().filter_map(|(name, means)| {
            quantile(means.iter().zip(other.means.get(name)?).map(|(own, other)| own / other).collect(), 0.5)
        });
        ratios.collect()
    }
}

fn by_connector<'a>(text: &'a str, series: &'a str) -> impl Iterator<Item = (&'a str, f64)> {
    text.lines().filter_map(move |line| {
        let (labels, value) = line.strip_prefix(LATENCY)?.strip_prefix(series)?.rsplit_once("} ")?;
        Some((labels.split_once("connector=\"")?.1.split_once('"')?.0, value.parse().ok()?))
    })
}

fn latencies(stage: &Stage) -> Result<String> {
    stage.cluster.nodes.iter().map(|node| exposition(&node.http)).collect()
}

fn compare(stage: &mut Stage, alone: &Turns, watched: &Turns) -> Result<()> {
    for (kind, turns) in [("alone", alone), ("watched", watched)] {
        let latency = turns.after.clone().since(&turns.before);
        for (name, part) in [("p50", 0.5), ("p99", 0.99)] {
            note(stage, &format!("latency_{name}_{kind}_ms"), latency.quantile_ms(part).context("no message")?);
        }
    }
    let (ratios, streams) = (watched.ratios_to(alone), 1 + stage.seen.further_connectors);
    ensure!(ratios.len() == streams, "{} of {streams} streams were measured", ratios.len());
    for (name, part) in [("best", 0.0), ("median", 0.5), ("worst", 1.0)] {
        let ratio = quantile(ratios.clone(), part).context("no stream")?;
        note(stage, &format!("{name}_stream_slower_percent"), (ratio - 1.0) * 100.0);
    }
    let bound = stage.scale.pick(SLOWER, SLOWER_SATURATED);
    let slower = ratios.iter().filter(|ratio| **ratio > bound).count();
    if slower > 0 {
        stage.found(format!(
            "{slower} of {streams} streams take more than {bound} times as long while the nodes are asked"
        ));
    }
    Ok(())
}

/// All callers at all nodes, for one turn.
fn call(stage: &Stage, calls: &mut Calls) -> Result<()> {
    let callers = stage.cluster.nodes.iter().flat_map(|node| CALLERS.map(|caller| (node.connect.as_str(), caller)));
    thread::scope(|scope| {
        let running: Vec<_> =
            callers.map(|(address, (name, paths))| (name, scope.spawn(move || keep_asking(address, &paths)))).collect();
        for (name, caller) in running {
            calls.entry(name).or_default().extend(caller.join().map_err(|_| anyhow!("a caller panicked"))??);
        }
        Ok(())
    })
}

fn keep_asking(address: &str, paths: &[&str]) -> Result<Vec<f64>> {
    let (began, mut took_ms) = (Instant::now(), Vec::new());
    for path in paths.iter().cycle().take_while(|_| began.elapsed() < TURN) {
        let asked = Instant::now();
        let answer = http::ask(address, &Request::get(&path.replace("{}", CONNECTOR)))?;
        ensure!(answer.status == 200, "{path}: {} {}", answer.status, answer.body);
        took_ms.push(asked.elapsed().as_secs_f64() * 1e3);
        let_pass(EVERY.div_f64(paths.len() as f64).saturating_sub(asked.elapsed()));
    }
    Ok(took_ms)
}

fn quantile(mut values: Vec<f64>, part: f64) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    values.get(((values.len() as f64 * part).ceil() as usize).saturating_sub(1)).copied()
}

fn note(stage: &mut Stage, name: &str, figure: f64) {
    stage.seen.figures.insert(name.to_owned(), (figure * 10.0).round() / 10.0);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_slower_stream_shows_and_one_stall_does_not() {
        let series = |name: &str, sum: u32, count: u32| {
            format!("{LATENCY}_sum{{connector=\"{name}\"}} {sum}\n{LATENCY}_count{{connector=\"{name}\"}} {count}\n")
        };
        let turns = |sums: [(u32, u32); 3]| {
            let (mut turns, before) = (Turns::default(), [series("a", 50, 10), series("b", 50, 10)].concat());
            for (a, b) in sums {
                turns.add(&before, &[series("a", 50 + a, 18), series("b", 50 + b, 18)].concat());
            }
            turns
        };
        assert_eq!(turns([(2, 3), (90, 3), (2, 3)]).ratios_to(&turns([(2, 2); 3])), [1.0, 1.5]);
    }
}
