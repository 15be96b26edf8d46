//! The notes on a stream's open gaps, fills, books, checkpoints and clocks, which affect neither its state nor the cluster's health,
//! and the problems of its requests to the provider.

use std::time::{Duration, UNIX_EPOCH};

use twinfeed_writer::{
    history::CLOCK_TOLERANCE_MS,
    report::{BookStatus, FillProgress, HistoryStatus},
};

use super::condition::Condition;

/// The last time that RFC 3339 can express.
const TIME_MS_MAX: u64 = 253_402_300_799_999;

impl Condition<'_> {
    /// Returns one line per finding; empty for a healthy stream.
    #[doc(hidden)]
    pub fn history_notes(&self) -> Vec<String> {
        let (Some(owner), Some(now)) = (self.owner(), self.assignment()) else { return Vec::new() };
        let history = owner.tally.history();
        let interruption = history
            .interrupted_since_ms
            .map(|since_ms| format!("interrupted since {}: no subscription has continued the stream", time(since_ms)));
        let checkpoints =
            history.checkpoint_problem.as_ref().map(|why| format!("checkpoints cannot be written: {why}"));
        let replicas = history.too_few_replicas.map(|[checkpoints, data]| {
            format!(
                "the topic twinfeed-checkpoints-{} has a replication factor of {checkpoints}, and the data has {data}, so a broker that \
                 is down can stop all exports; add replicas with kafka-reassign-partitions.sh (docs/coverage.md#replicas)",
                self.snapshot.state.cluster_id()
            )
        });
        let name = |id| self.snapshot.node_name(id);
        let kafka = clock_difference(history.clock_ahead_ms)
            .map(|by| format!("the clock of {} is {by} Kafka's; synchronise the clocks", name(now.owner)));
        let clocks = &self.snapshot.clocks_ahead_ms;
        let standbys = [now.standby, now.reserve].into_iter().flatten().filter_map(|id| {
            let by = clock_difference(clocks.get(&id)?.saturating_sub(*clocks.get(&now.owner)?))?;
            Some(format!("the clock of {} is {by} that of {}; synchronise the clocks", name(id), name(now.owner)))
        });
        let notes = [
            open_gaps(history, &self.connector.name),
            interruption,
            self.fill_note(),
            missing_books(&history.books),
            overdue_books(&history.books),
            checkpoints,
            replicas,
            kafka,
        ];
        notes.into_iter().flatten().chain(standbys).collect()
    }

    /// Returns the progress of the fill that is running, or why that fill is stuck.
    #[doc(hidden)]
    pub fn fill_note(&self) -> Option<String> {
        self.owner()?.tally.history().fill.as_ref().map(fill)
    }

    /// Returns why books or fills do not get their answers.
    pub(super) fn request_problems(&self) -> Option<String> {
        let history = self.owner()?.tally.history();
        let pause =
            history.pause.as_ref().map(|it| format!("requests are paused until {}: {}", time(it.until_ms), it.reason));
        pause.or_else(|| Some(format!("an order book cannot be written: {}", history.books.problem.as_ref()?)))
    }
}

fn missing_books(BookStatus { symbols, missing, .. }: &BookStatus) -> Option<String> {
    (*missing > 0).then(|| format!("symbols without a valid order book: {missing} of {symbols}"))
}

fn overdue_books(BookStatus { symbols, overdue, overdue_reason, .. }: &BookStatus) -> Option<String> {
    let reason = overdue_reason.as_ref().map(|why| format!(" ({why})")).unwrap_or_default();
    (*overdue > 0).then(|| format!("order books whose fresh snapshot is overdue: {overdue} of {symbols}{reason}"))
}

fn open_gaps(history: &HistoryStatus, connector: &str) -> Option<String> {
    let oldest = time(history.oldest_gap_ms?);
    let gaps = match history.open_gaps {
        1 => format!("1 open gap, from {oldest}"),
        many => format!("{many} open gaps, the oldest from {oldest}"),
    };
    Some(format!("{gaps}; see: wsctl connector coverage {connector}"))
}

fn fill(fill: &FillProgress) -> String {
    let FillProgress { symbols_done, symbols, written, reason, .. } = fill;
    let period = format!("{} to {}", time(fill.from_ms), time(fill.to_ms));
    if fill.is_stuck {
        return format!("the fill of {period} is stuck: {reason}");
    }
    let symbols = if *symbols > 1 { format!("{symbols_done} of {symbols} symbols done, ") } else { String::new() };
    let messages = if *written == 1 { "message" } else { "messages" };
    let separator = if reason.is_empty() { "" } else { "; " };
    format!("filling {period}: {symbols}{written} {messages} written{separator}{reason}")
}

/// Returns words such as `60 s ahead of`, or `None` if the difference is tolerable.
fn clock_difference(ahead_ms: i64) -> Option<String> {
    let by_ms = Some(ahead_ms.unsigned_abs()).filter(|by_ms| *by_ms >= CLOCK_TOLERANCE_MS)?;
    Some(format!("{} s {}", (by_ms + 500) / 1_000, if ahead_ms > 0 { "ahead of" } else { "behind" }))
}

pub(super) fn time(at_ms: u64) -> String {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(at_ms.min(TIME_MS_MAX))).to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::health::{
        ConnectorState,
        condition_test::{Case, OWNER, SPARE, STANDBY},
        differ_in_state, problems,
    };

    /// Returns a stream whose owner has sent this history.
    fn reported(history: Value) -> Case {
        let mut case = Case::new();
        case.report(OWNER).tally = serde_json::from_value(json!({ "history": history })).expect("a report");
        case
    }

    fn notes(case: &Case) -> Vec<String> {
        let condition = Condition::of(&case.snapshot, case.connector());
        assert_eq!(
            (condition.state, condition.message() + &condition.note()),
            (ConnectorState::Running, String::new())
        );
        assert_eq!(problems(&case.snapshot, |_| true), Vec::<String>::new());
        condition.history_notes()
    }

    #[test]
    fn every_finding_is_a_note_and_none_is_a_problem() {
        assert_eq!(notes(&Case::new()), Vec::<String>::new());
        let case = reported(json!({
            "open_gaps": 2,
            "oldest_gap_ms": 1_000,
            "interrupted_since_ms": 9_000,
            "fill": { "from_ms": 1_000, "to_ms": 2_000, "symbols_done": 3, "symbols": 21, "written": 120 },
            "checkpoint_problem": "no ACL",
            "clock_ahead_ms": -60_000,
        }));
        let expected = [
            "2 open gaps, the oldest from 1970-01-01T00:00:01Z; see: wsctl connector coverage trades",
            "interrupted since 1970-01-01T00:00:09Z: no subscription has continued the stream",
            "filling 1970-01-01T00:00:01Z to 1970-01-01T00:00:02Z: 3 of 21 symbols done, 120 messages written",
            "checkpoints cannot be written: no ACL",
            "the clock of n1 is 60 s behind Kafka's; synchronise the clocks",
        ];
        assert_eq!(notes(&case), expected);
        let stuck = reported(json!({ "fill": { "is_stuck": true, "reason": "400" }, "clock_ahead_ms": 1_000 }));
        assert_eq!(notes(&stuck), ["the fill of 1970-01-01T00:00:00Z to 1970-01-01T00:00:00Z is stuck: 400"]);
    }

    #[test]
    fn missing_books_are_a_note_and_a_problem_only_if_requests_fail() {
        let waiting = reported(json!({ "books": { "symbols": 200, "missing": 3 } }));
        assert_eq!(notes(&waiting), ["symbols without a valid order book: 3 of 200"]);
        let overdue = reported(json!({ "books": { "symbols": 25, "overdue": 2, "overdue_reason": "A: 429" } }));
        assert_eq!(notes(&overdue), ["order books whose fresh snapshot is overdue: 2 of 25 (A: 429)"]);
        let problems = |history| problems(&reported(history).snapshot, |_| true);
        assert_eq!(
            problems(json!({ "books": { "problem": "A: 400" } })),
            ["trades: an order book cannot be written: A: 400"]
        );
        let paused = problems(json!({ "pause": { "until_ms": 9_000, "reason": "403" } }));
        assert_eq!(paused, ["trades: requests are paused until 1970-01-01T00:00:09Z: 403"]);
    }

    #[test]
    fn a_standbys_clock_is_compared_with_the_owners() {
        let mut case = Case::new();
        case.snapshot.clocks_ahead_ms = [(OWNER, -60_000), (STANDBY, -60_100), (SPARE, 0)].into();
        assert_eq!(notes(&case), Vec::<String>::new());
        case.snapshot.clocks_ahead_ms.insert(STANDBY, -3);
        assert_eq!(notes(&case), ["the clock of n2 is 60 s ahead of that of n1; synchronise the clocks"]);
    }

    #[test]
    fn a_gap_or_a_stuck_fill_is_sent_at_once_and_progress_with_the_counters() {
        let differs =
            |history| differ_in_state(reported(json!({ "fill": {} })).report(OWNER), reported(history).report(OWNER));
        assert!(!differs(json!({ "fill": { "written": 5, "symbols_done": 1 } })));
        assert!(differs(json!({ "fill": { "is_stuck": true } })));
        assert!(differs(json!({ "fill": {}, "open_gaps": 1 })));
        assert!(differs(json!({})));
    }
}
