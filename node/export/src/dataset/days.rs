//! Sums up a dataset's parts for each day. Pure.

use std::{collections::BTreeMap, fmt, ops::Range};

use super::parts::Parts;
use crate::layout::{DAY_MS, Layout, date};

/// The parts that an export can still write.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) enum Reach {
    From(u64),
    /// Kafka has not been asked, so retention may have removed any record.
    #[default]
    Unknown,
}

#[derive(Debug, Default)]
pub(super) struct Day {
    pub(super) start_ms: u64,
    /// The finished parts, and those of them that the dataset has.
    due: u64,
    parts: u64,
    rows: u64,
    /// For each kind of message: whether it is complete in those parts, and whether waiting can help.
    kinds: BTreeMap<String, (bool, bool)>,
    /// Kafka still has a part that the dataset lacks.
    can_catch_up: bool,
    reach: Reach,
    problem: Option<String>,
}

/// Returns the days of a period.
pub(super) fn days(layout: Layout, parts: &Parts, period: &Range<u64>, reach: Reach) -> Vec<Day> {
    let mut days: BTreeMap<u64, Day> = BTreeMap::new();
    for start_ms in layout.starts(period) {
        let day_ms = start_ms - start_ms % DAY_MS;
        let day = days.entry(day_ms).or_insert_with(|| Day { start_ms: day_ms, reach, ..Day::default() });
        day.due += 1;
        let Some(part) = parts.get(&start_ms).filter(|part| part.damage.is_none()) else {
            let damage = parts.get(&start_ms).and_then(|part| part.damage).unwrap_or("is missing");
            day.problem.get_or_insert_with(|| format!("the part {} {damage}", layout.data_path(start_ms).display()));
            day.can_catch_up |= !matches!(reach, Reach::From(from_ms) if start_ms < from_ms);
            continue;
        };
        (day.parts, day.rows) = (day.parts + 1, day.rows.saturating_add(part.rows));
        for (kind, own) in &part.kinds {
            let (is_complete, can_improve) = day.kinds.entry(kind.clone()).or_insert((true, false));
            (*is_complete, *can_improve) = (*is_complete && own.complete, *can_improve || own.can_improve);
            day.problem = day.problem.take().or_else(|| own.problems.first().cloned());
        }
    }
    days.into_values().collect()
}

impl Day {
    pub(super) fn is_complete(&self) -> bool {
        self.parts == self.due && self.kinds.values().all(|(is_complete, _)| *is_complete)
    }
}

impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = |(is_complete, can_improve): (bool, bool)| match is_complete && self.parts == self.due {
            true => "complete",
            false if (can_improve || self.can_catch_up) && self.reach == Reach::Unknown => {
                "INCOMPLETE (an export may help if Kafka still has the records)"
            }
            false if can_improve => "INCOMPLETE (waiting may help)",
            false if self.can_catch_up => "INCOMPLETE (another export may help)",
            false => "INCOMPLETE (waiting cannot help)",
        };
        let mut kinds = Vec::from_iter(self.kinds.iter().rev().map(|(kind, it)| format!("{kind} {}", verdict(*it))));
        kinds.extend(kinds.is_empty().then(|| verdict((false, false)).to_owned()));
        let Self { parts, due, rows, .. } = self;
        write!(f, "{}: {}; {parts} of {due} parts, {rows} rows", date(self.start_ms), kinds.join(", "))?;
        self.problem.iter().try_for_each(|problem| write!(f, "; {problem}"))
    }
}

#[cfg(test)]
mod tests {
    use super::{super::parts::Part, *};
    use crate::manifest::Completeness;

    #[test]
    fn a_day_is_complete_for_a_kind_only_if_it_has_all_its_parts_and_each_is() {
        let part = |books: Option<bool>| {
            let complete = Completeness { complete: true, ..Completeness::default() };
            let lacking =
                |can_improve| Completeness { complete: false, can_improve, problems: vec!["a gap".to_owned()] };
            let kinds =
                vec![("books".to_owned(), books.map_or(complete.clone(), lacking)), ("trades".to_owned(), complete)];
            Part { kinds, rows: 5, ..Part::default() }
        };
        let layout = Layout::parse("12h").unwrap();
        let parts = [(1, None), (2, None), (3, Some(false)), (4, Some(true)), (5, None), (7, None)];
        let parts = Parts::from_iter(parts.map(|(number, books)| (number * layout.every_ms, part(books))));
        let without_kafka = days(layout, &parts, &layout.period(2 * DAY_MS), Reach::Unknown)[0].to_string();
        assert!(without_kafka.contains("books INCOMPLETE (an export may help if Kafka still has"), "{without_kafka}");
        let days = days(layout, &parts, &(layout.every_ms..9 * layout.every_ms), Reach::From(4 * DAY_MS));
        assert_eq!(
            Vec::from_iter(days.iter().map(Day::to_string)),
            [
                "1970-01-01: trades complete, books complete; 1 of 1 parts, 5 rows",
                "1970-01-02: trades complete, books INCOMPLETE (waiting cannot help); 2 of 2 parts, 10 rows; a gap",
                "1970-01-03: trades complete, books INCOMPLETE (waiting may help); 2 of 2 parts, 10 rows; a gap",
                "1970-01-04: trades INCOMPLETE (waiting cannot help), books INCOMPLETE (waiting cannot help); 1 of 2 parts, 5 rows; \
                 the part date=1970-01-04/19700104T000000Z.parquet is missing",
                "1970-01-05: INCOMPLETE (another export may help); 0 of 1 parts, 0 rows; the part \
                 date=1970-01-05/19700105T000000Z.parquet is missing",
            ]
        );
        assert_eq!(days.iter().filter(|day| day.is_complete()).count(), 1);
    }
}
