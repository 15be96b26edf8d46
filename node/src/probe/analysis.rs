//! Turns what two connections delivered into findings and keys. Pure.

use twinfeed_model::{
    connection_keys::SPLIT_DELIMITER,
    connector::Config,
    feed_keys::{IGNORE_MATCH, PAYLOAD_COMPRESSION, REPLY_MATCH},
    frame::FrameKind,
    rule_keys::{DEDUP_FIELDS_PATTERN, PERMESSAGE_DEFLATE, SPLIT, SPLIT_FIELD},
    spec::ConnectorSpec,
    spec_keys::{DEDUP_FIELDS_EXCLUDE, DEDUP_FIELDS_INCLUDE, DEDUP_MODE, DEDUP_SEQUENCE_FIELD},
};
use twinfeed_net::Redactor;
use twinfeed_websocket::FailureCause;

use super::{
    Report, Verdict, clauses,
    copies::{self, Agreement, Lists},
    delimiters::{self, Delimiter},
    kinds::{ControlKinds, Message, PREAMBLE_MS},
    observation::Observation,
    refusals,
    shares::{self, Relation},
};

/// The first bytes of each compression format.
const MAGIC: [(&[u8], &str); 5] = [
    (b"\x1f\x8b", "gzip"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\x78\x9c", "zlib"),
    (b"\x78\x01", "zlib"),
    (b"\x78\xda", "zlib"),
];
const KINDS_SHOWN_MAX: usize = 8;

/// Returns whether the server broke the protocol, as one does that compresses without having been asked to.
pub(super) fn breaks_protocol(observed: &[Observation; 2]) -> bool {
    observed[0].cause == Some(FailureCause::ProtocolViolation)
}

/// Returns a key that may make the messages readable, if they are not.
pub(super) fn framing(observed: &[Observation; 2]) -> Option<(&'static str, &'static str)> {
    if breaks_protocol(observed) {
        return Some((PERMESSAGE_DEFLATE, "true"));
    }
    let binary: Vec<_> = observed[0].first.iter().filter(|frame| frame.kind == FrameKind::Binary).collect();
    let has_all =
        |(magic, _): &&(&[u8], &str)| !binary.is_empty() && binary.iter().all(|it| it.payload.starts_with(magic));
    MAGIC.iter().find(has_all).map(|(_, format)| (PAYLOAD_COMPRESSION, *format))
}

pub(super) fn analyse(spec: &ConnectorSpec, config: &Config, observed: &[Observation; 2], sent: &Redactor) -> Report {
    let delimiter = delimiters::find(observed).filter(|_| !config.contains_key(SPLIT_DELIMITER));
    let split = delimiter.map(|delimiter| observed.each_ref().map(|seen| seen.split(delimiter)));
    let observed = split.as_ref().unwrap_or(observed);
    let began_ms =
        observed.each_ref().map(|seen| seen.first.first().map_or(0, |frame| frame.received_at_ns / 1_000_000));
    let first: Vec<Message> = observed[0].first.iter().map(Message::of).collect();
    let mut data: Lists = observed.each_ref().map(|seen| seen.last.iter().map(Message::of).collect());
    let kinds = ControlKinds::of(&first, &data, began_ms);
    for (messages, began_ms) in data.iter_mut().zip(began_ms) {
        messages.retain(|message| kinds.is_data(message) && message.at_ms > began_ms + PREAMBLE_MS);
    }
    let mut report = Report {
        verdict: Verdict::Redundant,
        summary: String::new(),
        findings: Vec::new(),
        keys: Config::new(),
        assumptions: Vec::new(),
    };
    report.describe_control(&kinds, config);
    let found = copies::search(&data, &spec.identity, spec.feed.rules.messages.split.is_none());
    let is_distributed = spec.feed.rules.messages.is_distributed;
    if found.has_enough() {
        report.describe_data(&data, &found, &observed[0]);
        if let Some(delimiter) = delimiter {
            report.advise_delimiter(delimiter, &data[0]);
        }
        if found.holds() {
            report.advise(&found, config, is_distributed);
        } else {
            (report.verdict, report.summary) = explain_difference(shares::relation(&data, began_ms[1]), is_distributed);
        }
    } else {
        (report.verdict, report.summary) = refusals::explain(observed, sent);
    }
    let skew_ms = (found.has_enough() && found.holds()).then_some(found.skew_ms);
    let broken = clauses::broken(observed, &data, skew_ms, spec.records.timestamp.as_ref());
    report.findings.extend(broken.iter().map(|clause| ("contract", clause.to_string())));
    if broken.is_empty() && skew_ms.is_some() {
        report.findings.push(("contract", "no clause was seen to be broken".to_owned()));
    }
    for (number, seen) in (1..).zip(observed) {
        for (subject, problem) in [("ended", &seen.error), ("warning", &seen.warning)] {
            report.findings.extend(problem.iter().map(|text| (subject, format!("connection {number}: {text}"))));
        }
    }
    if report.verdict == Verdict::Redundant && observed.iter().any(|seen| seen.error.is_some()) {
        report.summary.push_str(", but one ended early: the server may expect pings or answers (docs/feeds.md)");
    }
    report.findings.iter_mut().for_each(|(_, text)| *text = sent.redact(text));
    report
}

/// Returns the verdict and its summary for connections that agree under none of the keys that were tried.
fn explain_difference(relation: Relation, is_distributed: bool) -> (Verdict, String) {
    let remedy = format!(
        "Select the part that is equal on both with {DEDUP_FIELDS_INCLUDE} or {DEDUP_FIELDS_PATTERN} (docs/feeds.md)"
    );
    let summary = match (relation, is_distributed) {
        (Relation::Distributed | Relation::Unknown, true) => {
            return (Verdict::Redundant, "each connection delivers its own share of the messages".into());
        }
        (Relation::Similar, true) => {
            format!("the connections deliver similar messages. If they are copies, {DEDUP_MODE}=none writes them twice")
        }
        (Relation::Distributed, false) => format!(
            "the connections deliver different messages, and the first delivered fewer once the second was open. If the \
             server sends each message to only one connection, set {DEDUP_MODE}=none"
        ),
        (Relation::Similar, false) => {
            format!("the connections deliver similar messages, but no keys were found under which they agree. {remedy}")
        }
        (Relation::Unknown, false) => format!(
            "no keys were found under which the connections agree, and the probe cannot tell whether their messages are \
             copies. {remedy}"
        ),
    };
    (Verdict::Differs, summary)
}

impl Report {
    fn describe_control(&mut self, kinds: &ControlKinds, config: &Config) {
        let preamble = kinds.preamble.iter().take(KINDS_SHOWN_MAX).map(|(kind, count)| {
            let messages = if *count == 1 { "message" } else { "messages" };
            if kind.is_empty() {
                format!("{count} {messages} without a type field")
            } else {
                format!("{count} {messages} with {kind}")
            }
        });
        self.findings.push(("preamble", or_none(preamble.collect::<Vec<_>>().join("; "))));
        let heartbeats: Vec<&str> = kinds.heartbeats.iter().take(KINDS_SHOWN_MAX).map(String::as_str).collect();
        self.findings.push(("heartbeats", or_none(heartbeats.join("; "))));
        if heartbeats.iter().any(|kind| kind.to_ascii_lowercase().contains("ping")) {
            let text =
                format!("the server sends pings; if it expects answers, set {REPLY_MATCH} instead of ignoring them");
            self.findings.push(("pings", text));
        }
        if !heartbeats.is_empty() {
            let all: Vec<&str> = config.get(IGNORE_MATCH).map(String::as_str).into_iter().chain(heartbeats).collect();
            self.keys.insert(IGNORE_MATCH.to_owned(), all.join(" || "));
        }
    }

    fn describe_data(&mut self, data: &Lists, found: &Agreement, first: &Observation) {
        let times = first
            .first
            .first()
            .zip(first.last.back())
            .map(|(first, last)| last.received_at_ns.saturating_sub(first.received_at_ns));
        let rate = first.messages as f64 * 1e9 / times.unwrap_or(0).max(1) as f64;
        self.findings.push(("rate", format!("{rate:.1} messages a second")));
        self.findings
            .push(("copies", format!("{} of {} messages arrived on both connections", found.matched, found.compared)));
        if found.holds() {
            self.findings.push(("skew", format!("{} ms", found.skew_ms)));
        }
        let batching = found.split.as_deref().map(|list| match list {
            "" => "each message is a list, packed differently on each connection".to_owned(),
            list => format!("the list at {list} is packed differently on each connection"),
        });
        self.findings.push(("batching", or_none(batching.unwrap_or_default())));
        if found.pattern.is_some() {
            self.findings.push(("wrapping", "the text around each message differs per connection".to_owned()));
        }
        self.findings.push(("fields that differ", or_none(found.excluded.join(", "))));
        let mut counters = match &found.split {
            Some(list) => copies::counters(&copies::split(&data[0], list)),
            None => copies::counters(&data[0]),
        };
        counters.retain(|pointer| found.holds() && !found.excluded.contains(pointer));
        let hint =
            format!("; if one never skips, {DEDUP_MODE}=sequence with {DEDUP_SEQUENCE_FIELD} reports missing messages");
        self.findings.push((
            "sequence numbers",
            if counters.is_empty() { or_none(String::new()) } else { counters.join(", ") + &hint },
        ));
    }

    fn advise_delimiter(&mut self, delimiter: &Delimiter, messages: &[Message]) {
        let mut text = format!("a frame can hold several messages, separated by {}", delimiter.escaped);
        let texts = messages.iter().filter(|message| message.json.is_none()).count();
        if (1..messages.len()).contains(&texts) {
            let share = format!("{texts} of {} are not JSON", messages.len());
            text = format!("{text}; {share}, and become records too unless {IGNORE_MATCH} drops them");
        }
        self.findings.push(("delimiter", text));
        self.keys.insert(SPLIT_DELIMITER.to_owned(), delimiter.escaped.to_owned());
    }

    /// Sets the verdict and the keys for connections that agree.
    fn advise(&mut self, found: &Agreement, config: &Config, is_distributed: bool) {
        let value = |key| config.get(key).map(|value| value.trim());
        let mode = value(DEDUP_MODE).unwrap_or_default().to_ascii_lowercase();
        let takes_fields =
            matches!(mode.as_str(), "" | "content" | "fields" | "distinct") && value(DEDUP_FIELDS_INCLUDE).is_none();
        (self.verdict, self.summary) = if is_distributed {
            (
                Verdict::Differs,
                format!("both connections deliver the same messages, which {DEDUP_MODE}=none would write twice"),
            )
        } else if found.needs_fields() && !takes_fields {
            (
                Verdict::Differs,
                format!("the messages differ under the configured {DEDUP_MODE}; probe without the twinfeed.dedup keys"),
            )
        } else {
            (Verdict::Redundant, "both connections deliver the same messages".into())
        };
        if self.verdict != Verdict::Redundant {
            return;
        }
        let mut set = |key: &str, value: &str| drop(self.keys.insert(key.to_owned(), value.to_owned()));
        if let Some(list) = &found.split {
            set(SPLIT, "true");
            if !list.is_empty() {
                set(SPLIT_FIELD, list);
            }
        }
        if found.needs_fields() {
            set(DEDUP_MODE, if mode == "distinct" { "distinct" } else { "fields" });
        }
        if let Some(pattern) = found.pattern {
            set(DEDUP_FIELDS_PATTERN, pattern);
        }
        if !found.excluded.is_empty() {
            set(DEDUP_FIELDS_EXCLUDE, &found.excluded.join(","));
        }
    }
}

fn or_none(text: String) -> String {
    if text.is_empty() { "none seen".to_owned() } else { text }
}

#[cfg(test)]
#[path = "analysis_test.rs"]
mod tests;
