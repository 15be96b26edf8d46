//! Evaluates the rules over the series of a scenario, with Prometheus's own engine.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};

use super::series::{BEFORE_S, HISTORY_S, Series, TAIL_S};

/// Evaluation times after the end of a scenario. Alerts that wait at most three minutes fire by the first, and all others
/// by the second, when alerts on one-off events have resolved.
const SOON_S: u64 = 240;
const LATE_S: u64 = TAIL_S - 30;
const EVALUATE_EVERY: &str = "30s";
pub(super) const CLUSTER: &str = "test";
/// A second cluster, with healthy connectors of the same names.
pub(super) const HEALTHY_CLUSTER: &str = "twin";
const FIRING: &str = "ALERTS{alertstate=\"firing\"}";
const GROUP_LABELS: &str = "alertname, cluster, connector, feed";

/// An alert name, its connector and its subscription, as in `LineBehind prices secondary`.
pub(super) type Alert = &'static str;

/// The alerts that fire in a scenario. All others must never fire.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Expected {
    pub(super) soon: &'static [Alert],
    pub(super) late: &'static [Alert],
    /// Alerts that may or may not fire along the way.
    pub(super) passing: &'static [Alert],
}

/// The shipped alert rules.
#[derive(Debug)]
pub(super) struct Rules {
    pub(super) path: std::path::PathBuf,
    pub(super) text: String,
}

impl Rules {
    pub(super) fn read() -> Result<Self> {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/alerts/alert-rules.yml").canonicalize()?;
        let text = fs::read_to_string(&path)?;
        Ok(Self { path, text })
    }

    pub(super) fn alerts(&self) -> BTreeSet<&str> {
        self.text.split("alert: ").skip(1).filter_map(|rule| rule.split(',').next()).collect()
    }

    /// Evaluates the rules over a scenario.
    ///
    /// # Errors
    /// Lists the alerts that fire unexpectedly, and the expected ones that do not.
    pub(super) fn evaluate(&self, file: &Path, scenario: &RecordedScenario<'_>) -> Result<()> {
        let RecordedScenario { series, other_side, lasting, expected } = scenario;
        let lines = series.lines(*lasting).chain(other_side.lines(BEFORE_S));
        let input: Vec<Value> = lines.map(|(series, values)| json!({"series": series, "values": values})).collect();
        let end = HISTORY_S + series.seconds();
        let others = except(&[expected.soon, expected.late, expected.passing].concat());
        let lasting = except(expected.passing);
        let test = json!({
            "rule_files": [self.path],
            "evaluation_interval": EVALUATE_EVERY,
            "tests": [{
                "interval": "1s",
                "input_series": input,
                "promql_expr_test": [
                    fires(&lasting, HISTORY_S - 5, &[]),
                    fires(&lasting, end + SOON_S, expected.soon),
                    fires(&lasting, end + LATE_S, expected.late),
                    never(&others, end + LATE_S),
                ],
            }],
        });
        fs::write(file, test.to_string())?;
        // Low priority: the next scenario runs meanwhile and must not be starved of CPU.
        let output = Command::new("nice").args(["-n", "19", "promtool", "test", "rules"]).arg(file).output();
        let output = output.context("cannot run promtool")?;
        if !output.status.success() {
            bail!("{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
        }
        Ok(())
    }
}

/// The recorded series of a scenario, and the expected alerts.
#[derive(Debug)]
pub(super) struct RecordedScenario<'a> {
    pub(super) series: &'a Series,
    pub(super) other_side: &'a Series,
    /// Number of final seconds that are extrapolated.
    pub(super) lasting: usize,
    pub(super) expected: &'a Expected,
}

/// Returns a query for all firing alerts except these.
fn except(alerts: &[Alert]) -> String {
    let alerts = alerts.iter().map(|alert| format!(" unless ALERTS{{{}}}", selector(alert)));
    format!("{FIRING}{}", alerts.collect::<String>())
}

fn fires(what: &str, at_s: u64, alerts: &[Alert]) -> Value {
    let samples: Vec<Value> =
        alerts.iter().map(|alert| json!({"labels": format!("{{{}}}", selector(alert)), "value": 1})).collect();
    json!({"expr": format!("group by ({GROUP_LABELS})({what})"), "eval_time": format!("{at_s}s"), "exp_samples": samples})
}

fn never(what: &str, until_s: u64) -> Value {
    fires(&format!("max_over_time(({what})[{until_s}s:{EVALUATE_EVERY}])"), until_s, &[])
}

fn selector(alert: &str) -> String {
    let labels = ["alertname", "connector", "feed"].into_iter().zip(alert.split(' '));
    let labels: Vec<String> = labels.map(|(label, value)| format!("{label}=\"{value}\"")).collect();
    format!("cluster=\"{CLUSTER}\",{}", labels.join(","))
}
