//! Turns the scrapes of a scenario into time series. Its first seconds are extrapolated far into the past and its last
//! seconds into the future, so that an alert with a ten-minute wait can be tested without waiting.

use std::collections::{BTreeMap, BTreeSet};

use super::{fixture::RATE, scraper::Scrape};

/// The job name in deploy/observability/prometheus.yml.
const JOB: &str = "twinfeed";
/// Number of initial seconds that are extrapolated backwards.
pub(super) const BEFORE_S: usize = 3;
/// Lengths of the extrapolated past and future; longer than the longest wait of any rule.
pub(super) const HISTORY_S: u64 = 1_260;
pub(super) const TAIL_S: u64 = 1_600;
/// A time that stands still varies by less than this, because each report converts it from the monotonic clock.
const ROUNDING_S: f64 = 0.05;
/// The lag of a sink that keeps up varies by less than half a second of its feed.
const LAG_NOISE: f64 = RATE as f64 / 2.0;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Sample {
    /// There was no scrape in this second.
    Unasked,
    /// The node no longer exposes the series.
    Gone,
    Is(f64),
}

use Sample::{Gone, Is, Unasked};

/// How a metric changes over time, for extrapolation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Gauge,
    /// Counters, and the parts of histograms.
    Count,
    /// Unix time, shifted to match the time at which the evaluation places the scenario.
    Timestamp,
    /// A gauge that continues to grow if it has only grown at the end.
    Lag,
}

impl Kind {
    fn of(name: &str) -> Self {
        if name.ends_with("_timestamp_seconds") {
            Self::Timestamp
        } else if ["_total", "_bucket", "_count", "_sum"].iter().any(|end| name.ends_with(end)) {
            Self::Count
        } else if name.ends_with("_lag") {
            Self::Lag
        } else {
            Self::Gauge
        }
    }
}

/// The samples of each series over a whole scenario.
#[derive(Debug, Default)]
pub(super) struct Series {
    samples: BTreeMap<String, (Kind, Vec<Sample>)>,
    seconds: usize,
}

/// The period of a scenario.
#[derive(Debug, Clone, Copy)]
pub(super) struct Span {
    pub(super) from: u64,
    pub(super) to: u64,
    /// Unix time of `from`.
    pub(super) at: f64,
}

impl Series {
    /// Collects the `wanted` metrics, with the labels that a scrape adds.
    pub(super) fn of(scrapes: &[Scrape], span: Span, cluster: &str, wanted: &BTreeSet<String>) -> Self {
        let mut series = Self { samples: BTreeMap::new(), seconds: (span.to - span.from) as usize };
        let shift = HISTORY_S as f64 - span.at;
        for scrape in scrapes {
            let second = (scrape.second - span.from) as usize;
            let target = format!("cluster=\"{cluster}\",instance=\"{}\",job=\"{JOB}\"", scrape.node);
            let up = f64::from(u8::from(scrape.text.is_some()));
            series.end_all_of(&target, second);
            series.set(format!("up{{{target}}}"), "up", second, up);
            for line in scrape.text.iter().flat_map(|text| text.lines()).filter(|line| !line.starts_with('#')) {
                let Some((key, value)) = line.rsplit_once(' ') else { continue };
                let (name, labels) = key.split_once('{').map_or((key, ""), |(name, more)| (name, more));
                let Some(value) = value.parse().ok().filter(|_| wanted.contains(name)) else { continue };
                let labels = if labels.is_empty() { "}".to_owned() } else { format!(",{labels}") };
                let value = if Kind::of(name) == Kind::Timestamp { value + shift } else { value };
                series.set(format!("{name}{{{target}{labels}"), name, second, value);
            }
        }
        series
    }

    /// Marks a target's earlier series as stale in this second; those still exposed are then set again.
    fn end_all_of(&mut self, target: &str, second: usize) {
        for (key, (_, samples)) in &mut self.samples {
            if key.contains(target) && samples[..second].iter().any(|sample| matches!(sample, Is(_))) {
                samples[second] = Gone;
            }
        }
    }

    fn set(&mut self, key: String, name: &str, second: usize, value: f64) {
        let seconds = self.seconds;
        let (_, samples) = self.samples.entry(key).or_insert_with(|| (Kind::of(name), vec![Unasked; seconds]));
        samples[second] = Is(value);
    }

    /// Formats the series in promtool's notation, extrapolating the last `lasting` seconds.
    pub(super) fn lines(&self, lasting: usize) -> impl Iterator<Item = (&String, String)> {
        self.samples.iter().map(move |(key, (kind, samples))| (key, line(*kind, samples, lasting)))
    }

    /// Returns the length of the recording.
    pub(super) fn seconds(&self) -> u64 {
        self.seconds as u64
    }

    /// Returns only the first, healthy seconds, relabelled as another cluster.
    pub(super) fn healthy_copy(&self, cluster: &str, of: &str) -> Self {
        let seconds = BEFORE_S.min(self.seconds);
        let renamed = |key: &str| key.replace(&format!("cluster=\"{of}\""), &format!("cluster=\"{cluster}\""));
        let first = |samples: &Vec<Sample>| samples[..seconds].to_vec();
        let samples = self.samples.iter().map(|(key, (kind, samples))| (renamed(key), (*kind, first(samples))));
        Self { samples: samples.collect(), seconds }
    }
}

fn line(kind: Kind, samples: &[Sample], lasting: usize) -> String {
    let known = |samples: &[Sample]| -> Vec<(usize, f64)> {
        samples
            .iter()
            .enumerate()
            .filter_map(|(at, s)| if let Is(value) = s { Some((at, *value)) } else { None })
            .collect()
    };
    let mut parts = Vec::new();
    let beginning = known(&samples[..BEFORE_S.min(samples.len())]);
    match beginning.first() {
        Some((at, value)) => {
            let slope = slope(kind, &beginning);
            let back = HISTORY_S as f64 + *at as f64;
            parts.push(format!("{}+{slope}x{}", value - slope * back, HISTORY_S - 1));
        }
        None => parts.push(format!("_x{HISTORY_S}")),
    }
    parts.extend(samples.iter().map(|sample| match sample {
        Unasked => "_".to_owned(),
        Gone => "stale".to_owned(),
        Is(value) => value.to_string(),
    }));
    let Some(Is(_)) = samples.iter().rfind(|sample| **sample != Unasked) else { return parts.join(" ") };
    let end = known(&samples[samples.len().saturating_sub(lasting)..]);
    let Some((_, last)) = end.last() else { return parts.join(" ") };
    if kind == Kind::Gauge && end.iter().any(|(_, value)| value != last) {
        let again = end.iter().map(|(_, value)| value.to_string()).collect::<Vec<_>>().join(" ");
        parts.extend(vec![again; TAIL_S as usize / end.len()]);
    } else {
        let slope = slope(kind, &end);
        parts.push(format!("{}+{slope}x{}", last + slope, TAIL_S - 1));
    }
    parts.join(" ")
}

/// Returns the growth per second.
fn slope(kind: Kind, known: &[(usize, f64)]) -> f64 {
    let (Some((from, first)), Some((to, last))) = (known.first(), known.last()) else { return 0.0 };
    match kind {
        Kind::Gauge => 0.0,
        Kind::Timestamp => f64::from(u8::from(last - first > ROUNDING_S)),
        Kind::Count if to > from && last > first => (last - first) / (to - from) as f64,
        Kind::Lag if last - first > LAG_NOISE && known.is_sorted_by(|a, b| a.1 <= b.1) => {
            (last - first) / (to - from) as f64
        }
        Kind::Count | Kind::Lag => 0.0,
    }
}

/// Returns the metric names used in the rules.
pub(super) fn names(rules: &str) -> BTreeSet<String> {
    let words = rules.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.filter(|word| word.starts_with("twinfeed_")).map(str::to_owned).collect()
}
