//! The table of a comparison. Each figure is the median of the rounds, and each ratio is that of two figures. Pure.

use super::{Comparison, Results, chart, observer::Sample, slow};
use crate::bench::{
    BUSY_RATE, TYPICAL_RATE,
    figure::{Figure, cell, digits},
    table::Table,
};

/// One figure of one producer, by round.
type Rounds = Vec<Option<f64>>;

pub(super) fn table(all: &Comparison) -> Table {
    let columns = ["Twinfeed, dual", "bare librdkafka", "ratio", "Kafka Connect", "ratio"];
    let mut table = Table::new("", columns.map(str::to_owned));
    let mut row = |name: &str, of: &dyn Fn(&Results) -> Rounds, bare: Option<Rounds>| {
        let own = of(&all.twinfeed);
        let bare = bare.unwrap_or_else(|| of(&all.bare));
        let connect = of(&all.connect);
        table.row(name, [median(&own), median(&bare), ratio(&own, &bare), median(&connect), ratio(&own, &connect)]);
    };
    let typical = digits(TYPICAL_RATE as f64);
    let busy = digits(BUSY_RATE as f64);
    let cpu_us = |sample: &Sample| Some(sample.cpu_us());
    let p50 = |it: &Sample| Some(it.reception?.p50_ms);
    let p99 = |it: &Sample| Some(it.reception?.p99_ms);
    let commits = |sample: &Sample| Some(sample.reception?.markers_per_second);
    row(&format!("{typical}/s: latency p50, ms"), &|it| each(&it.typical, p50), None);
    row("… p99, ms", &|it| each(&it.typical, p99), None);
    row("… CPU, µs per message", &|it| each(&it.typical, cpu_us), Some(each(&all.bare_paced, cpu_us)));
    row("… at transactions per second", &|it| each(&it.typical, commits), Some(each(&all.bare_paced, commits)));
    row(&format!("{busy}/s: CPU, µs per message"), &|it| each(&it.busy, cpu_us), None);
    row("highest rate, messages per second", &|it| it.highest.clone(), None);
    row(
        &format!("{} topics at {}/s: cores", slow::STREAMS, slow::RATE),
        &|it| each(&it.many, |it| Some(it.cores)),
        None,
    );
    let cores = |it: &Sample| Some(it.cores);
    row("… in the first minute", &|it| each(&it.many_new, cores), Some(each(&all.bare.many, cores)));
    row("… latency p50, ms", &|it| each(&it.many, p50), None);
    row("… p99, ms", &|it| each(&it.many, p99), None);
    row("no connector: % of one core", &|it| it.idle_percent.clone(), None);
    row("one connector: requests per transaction", &|it| vec![it.kafka.map(|it| it.requests_per_transaction)], None);
    row("… connections to the broker", &|it| vec![it.kafka.map(|it| it.connections as f64)], None);
    table
}

pub(super) fn chart(all: &Comparison) -> String {
    let median = |samples: &[Option<Sample>]| Some(Figure::of(samples.iter().flatten().map(Sample::cpu_us))?.median);
    let ratios = |bare, of: fn(&Results) -> &[Option<Sample>]| {
        [&all.twinfeed, &all.connect].map(|results| Some(median(of(results))? / median(bare)?))
    };
    let one_stream = |rate: u64| format!("one stream of {}/s", digits(rate as f64));
    chart::draw(&[
        (format!("{} streams of {}/s", slow::STREAMS, slow::RATE), ratios(&all.bare.many, |it| &it.many)),
        (one_stream(TYPICAL_RATE), ratios(&all.bare_paced, |it| &it.typical)),
        (one_stream(BUSY_RATE), ratios(&all.bare.busy, |it| &it.busy)),
    ])
}

fn each(samples: &[Option<Sample>], of: impl Fn(&Sample) -> Option<f64>) -> Rounds {
    samples.iter().map(|sample| of(sample.as_ref()?)).collect()
}

/// Formats the median, and says so if some rounds have no figure.
fn median(rounds: &Rounds) -> String {
    match (Figure::of(rounds.iter().flatten().copied()), rounds.iter().flatten().count()) {
        (Some(figure), 1) if rounds.len() == 1 => digits(figure.median),
        (Some(figure), measured) if measured < rounds.len() => format!("{figure} ({measured} of {})", rounds.len()),
        (figure, _) => cell(figure),
    }
}

fn ratio(own: &Rounds, other: &Rounds) -> String {
    let [own, other] = [own, other].map(|rounds| Figure::of(rounds.iter().flatten().copied()));
    cell(own.zip(other).map(|(own, other)| format!("{:.2}", own.median / other.median)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_is_that_of_the_figures_beside_it_and_failed_rounds_are_shown() {
        let mut all = Comparison::default();
        all.twinfeed.highest = vec![Some(100.0), Some(300.0), Some(200.0), None];
        all.bare.highest = vec![Some(400.0), Some(400.0), Some(250.0), Some(400.0)];
        let text = table(&all).to_string();
        let line = text.lines().find(|line| line.contains("highest rate")).unwrap();
        let cells: Vec<&str> = line.split('|').skip(2).take(5).map(str::trim).collect();
        assert_eq!(cells, ["200 ±50 % (3 of 4)", "400 ±38 %", "0.50", "-", "-"]);
    }
}
