//! Checks what a recipe assumes about its venue, against what two connections and a few requests have delivered. Pure.

use std::collections::{BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use twinfeed_dedup::{Fingerprint, FrameKind, MessageIdentity};
use twinfeed_kafka::records::event_time;
use twinfeed_model::{frame::Frame, spec::ConnectorSettings};

use super::{
    copies::leaves,
    kinds::Message,
    observation::Observation,
    requests::{ArchiveSample, Book},
};

/// A message this close to the start or the end of what both connections have read may have its copy beyond that.
const EDGE_MS: u64 = 750;
/// A message that seems to take less or more time than this shows a wrong clock, or a field with another time.
const DELAYS_MS: std::ops::RangeInclusive<i64> = -500..=2_000;
/// An archive may have the time of the trade where the feed has the time of the message.
const TIME_DIFFERENCE_MS_MAX: u64 = 1_000;
const QUOTED_CHARS_MAX: usize = 200;
const TOO_FEW: &str = "too few messages arrived; probe for longer, or name busy symbols with --symbols";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Holds,
    /// `key` is the key to change, or empty.
    Broken {
        key: &'static str,
    },
    Unknown,
}

#[derive(Debug)]
pub(crate) struct Assumption {
    pub(crate) subject: &'static str,
    pub(crate) outcome: Outcome,
    pub(crate) text: String,
}

type Finding = (Outcome, String);

fn holds(count: usize, text: String) -> Finding {
    if count == 0 { (Outcome::Unknown, TOO_FEW.to_owned()) } else { (Outcome::Holds, text) }
}

fn broken(key: &'static str, text: String) -> Finding {
    (Outcome::Broken { key }, text)
}

fn received_ms(frame: &Frame) -> u64 {
    frame.received_at_ns / 1_000_000
}

struct Evidence<'a> {
    settings: &'a ConnectorSettings,
    observed: &'a [Observation; 2],
}

/// Returns the assumptions that this configuration makes.
pub(super) fn check(
    settings: &ConnectorSettings,
    observed: &[Observation; 2],
    books: &[Book],
    archive: Option<&ArchiveSample>,
) -> Vec<Assumption> {
    let evidence = Evidence { settings, observed };
    let subscription = evidence.subscription();
    // Nothing else can be judged without both connections.
    let is_subscribed = observed.iter().all(|seen| seen.subscribed_ms.is_some());
    let mut findings = vec![("acknowledgements", Some(subscription))];
    if is_subscribed {
        findings.extend([
            ("equal messages", Some(evidence.copies())),
            ("symbol field", evidence.symbols()),
            ("time field", evidence.times()),
            ("clock", evidence.clock()),
            ("numbers", evidence.numbers()),
            ("snapshots", evidence.feed_snapshots().or_else(|| evidence.fetched_books(books))),
            ("archive", settings.options.archive.as_ref().map(|_| evidence.archive(archive))),
        ]);
    }
    let assumption = |(subject, finding): (&'static str, Option<Finding>)| {
        finding.map(|(outcome, text)| Assumption { subject, outcome, text })
    };
    findings.into_iter().filter_map(assumption).collect()
}

impl Evidence<'_> {
    fn is_snapshot(&self, frame: &Frame) -> bool {
        self.settings.spec.feed.rules.snapshot.as_ref().is_some_and(|it| it.is_snapshot.is(&frame.payload))
    }

    /// Returns a connection's messages except the snapshots.
    fn data(&self, side: usize) -> impl Iterator<Item = &Frame> + Clone {
        self.observed[side].frames().filter(|frame| !self.is_snapshot(frame))
    }

    fn fingerprint(&self, message: &[u8]) -> Fingerprint {
        self.settings.spec.identity.of(FrameKind::Text, message)
    }

    fn symbol(&self, message: &[u8]) -> Option<String> {
        Some(self.settings.options.symbols.field.as_ref()?.text(message)?.to_lowercase())
    }

    fn time_ms(&self, message: &[u8]) -> Option<i64> {
        event_time::of_message(self.settings.spec.records.timestamp.as_ref()?, message)
    }

    /// Quotes a message without the values that the connection has sent.
    fn quote(&self, message: &[u8]) -> String {
        let text = self.observed[0].sent.quoted_safely(&String::from_utf8_lossy(message));
        text.chars().take(QUOTED_CHARS_MAX).collect()
    }

    fn subscription(&self) -> Finding {
        let first =
            |problem: fn(&Observation) -> &Option<String>| self.observed.iter().find_map(|it| problem(it).clone());
        let is_subscribed = self.observed.iter().all(|seen| seen.subscribed_ms.is_some());
        let acknowledgement = "twinfeed.websocket.subscription.ack.match";
        match (first(|seen| &seen.warning), first(|seen| &seen.error)) {
            (Some(warning), _) => broken("twinfeed.symbols.subscribe", warning),
            (_, Some(error)) if error.contains(acknowledgement) => broken(acknowledgement, error),
            (_, Some(error)) => broken(if self.observed[0].is_opened { "" } else { "websocket.url" }, error),
            _ if is_subscribed => (Outcome::Holds, "both connections were subscribed".to_owned()),
            _ => {
                let first = self.observed[0]
                    .frames()
                    .next()
                    .map(|it| format!("; the first message is {}", self.quote(&it.payload)));
                broken(
                    acknowledgement,
                    format!("a subscription was not acknowledged in time{}", first.unwrap_or_default()),
                )
            }
        }
    }

    fn copies(&self) -> Finding {
        let began_ms = |seen: &Observation| seen.subscribed_ms.max(seen.last.front().map(received_ms)).unwrap_or(0);
        let from_ms = self.observed.iter().map(began_ms).max().unwrap_or(0) + EDGE_MS;
        let to_ms = self.observed.iter().filter_map(|seen| seen.last.back().map(received_ms)).max().unwrap_or(0);
        let (mut compared, mut lone) = (Vec::new(), Vec::new());
        for side in [0, 1] {
            let others: HashSet<Fingerprint> = self.data(1 - side).map(|it| self.fingerprint(&it.payload)).collect();
            for frame in
                self.data(side).filter(|it| (from_ms..to_ms.saturating_sub(EDGE_MS)).contains(&received_ms(it)))
            {
                compared.push(frame);
                lone.extend((!others.contains(&self.fingerprint(&frame.payload))).then_some(frame));
            }
        }
        if let Some(example) = lone.first() {
            let counts = format!("{} of {} messages arrived on only one connection", lone.len(), compared.len());
            return broken(
                "twinfeed.dedup.fields.exclude",
                format!("{counts}, such as {}", self.quote(&example.payload)),
            );
        }
        let is_update =
            |frame: &&&Frame| self.settings.options.books.as_ref().is_none_or(|it| it.update(&frame.payload).is_some());
        holds(
            compared.iter().filter(is_update).count(),
            format!("all {} messages arrived on both connections", compared.len()),
        )
    }

    fn symbols(&self) -> Option<Finding> {
        let symbols = &self.settings.options.symbols;
        symbols.field.as_ref()?;
        let is_listed = |name: String| symbols.names.iter().any(|listed| name.contains(&listed.to_lowercase()));
        let frames = self.observed[0].frames();
        let lacks =
            |frame: &&Frame| !self.symbol(&frame.payload).is_some_and(|it| symbols.names.is_empty() || is_listed(it));
        Some(match frames.clone().find(lacks) {
            Some(frame) => {
                broken("twinfeed.symbol.field", format!("it has no listed symbol in {}", self.quote(&frame.payload)))
            }
            None => holds(frames.count(), "every message names a listed symbol".to_owned()),
        })
    }

    fn times(&self) -> Option<Finding> {
        self.settings.spec.records.timestamp.as_ref()?;
        Some(match self.data(0).find(|frame| self.time_ms(&frame.payload).is_none()) {
            Some(frame) => {
                broken("twinfeed.timestamp.field", format!("it has no time in {}", self.quote(&frame.payload)))
            }
            None => holds(self.data(0).count(), "every message has a time".to_owned()),
        })
    }

    fn clock(&self) -> Option<Finding> {
        let delay_ms = |frame: &Frame| Some(received_ms(frame).cast_signed() - self.time_ms(&frame.payload)?);
        let mut delays_ms: Vec<i64> = self.data(0).filter_map(delay_ms).collect();
        delays_ms.sort_unstable();
        let median_ms = *delays_ms.get(delays_ms.len() / 2)?;
        let side = if median_ms < 0 { "before" } else { "after" };
        let text = format!("messages arrive {} ms {side} their own time", median_ms.abs());
        Some(if DELAYS_MS.contains(&median_ms) {
            (Outcome::Holds, text)
        } else {
            broken("twinfeed.timestamp.field", format!("{text}; synchronise the node's clock, or name another field"))
        })
    }

    fn numbers(&self) -> Option<Finding> {
        let MessageIdentity::Numbered(fields) = &self.settings.spec.identity else { return None };
        let key = "twinfeed.dedup.sequence.field";
        let is_update =
            |frame: &Frame| self.settings.options.books.as_ref().is_some_and(|it| it.update(&frame.payload).is_some());
        let (mut last, mut joined) = (HashMap::new(), 0);
        let from_ms = self.observed[0].last.front().map_or(0, received_ms);
        for frame in self.data(0).filter(|frame| !is_update(frame) && received_ms(frame) >= from_ms) {
            let Some(range) = fields.range(&frame.payload) else {
                return Some(broken(key, format!("it has no number in {}", self.quote(&frame.payload))));
            };
            match last.insert(range.channel, range.to) {
                Some(before) if before.checked_add(1) != Some(range.from) => {
                    return Some(broken(key, format!("the number {} has followed {before}", range.from)));
                }
                before => joined += usize::from(before.is_some()),
            }
        }
        Some(holds(joined, format!("{joined} messages continued the numbers of their symbols")))
    }

    /// The second connection stands for the one that delivers fresh snapshots.
    fn feed_snapshots(&self) -> Option<Finding> {
        self.settings.spec.feed.rules.snapshot.as_ref()?;
        let key = "twinfeed.snapshot.match";
        let first: HashSet<Fingerprint> = self.data(0).map(|it| self.fingerprint(&it.payload)).collect();
        let (mut with_snapshot, mut joined) = (BTreeSet::new(), BTreeSet::new());
        // Only the first frames of a connection are certain to be kept.
        for frame in &self.observed[1].first {
            let symbol = self.symbol(&frame.payload);
            if self.is_snapshot(frame) {
                with_snapshot.insert(symbol);
            } else if !with_snapshot.contains(&symbol) {
                return Some(broken(key, format!("no snapshot has come before {}", self.quote(&frame.payload))));
            } else if first.contains(&self.fingerprint(&frame.payload)) {
                joined.insert(symbol);
            }
        }
        let text = format!(
            "{} of {} snapshots were followed by an update that both connections had",
            joined.len(),
            with_snapshot.len()
        );
        Some(holds(joined.len(), text))
    }

    fn fetched_books(&self, books: &[Book]) -> Option<Finding> {
        let spec = self.settings.options.books.as_ref()?;
        let updates: Vec<_> =
            self.data(0).filter_map(|it| Some((spec.update(&it.payload)?, received_ms(it)))).collect();
        let mut joined = 0;
        for Book { symbol, result } in books {
            let (number, at_ms) = match result {
                Ok(book) => *book,
                Err(why) if why.contains("twinfeed.snapshot.sequence.field") => {
                    return Some(broken("twinfeed.snapshot.sequence.field", why.clone()));
                }
                Err(why) => return Some(broken("twinfeed.snapshot.url", why.clone())),
            };
            let mut own = updates.iter().filter(|(update, _)| update.symbol.eq_ignore_ascii_case(symbol));
            let is_ahead = own.clone().any(|(update, update_ms)| *update_ms > at_ms + EDGE_MS && update.last <= number);
            let next = own.find(|(update, _)| update.last > number).map(|(update, _)| update);
            if is_ahead || next.is_some_and(|update| update.first > number.checked_add(1)) {
                let text = format!("the book of {symbol} has the number {number}, which no update continues");
                return Some(broken("twinfeed.snapshot.sequence.field", text));
            }
            joined += usize::from(next.is_some());
        }
        Some(holds(joined, format!("{joined} of {} books were continued by an update", books.len())))
    }

    fn archive(&self, sample: Option<&ArchiveSample>) -> Finding {
        let Some(ArchiveSample { live, result }) = sample else { return holds(0, String::new()) };
        let items = match result {
            Ok(items) => items,
            Err(why) if why.contains("without a list") => return broken("twinfeed.backfill.list", why.clone()),
            Err(why) => return broken("twinfeed.backfill.url", why.clone()),
        };
        let mut other_notation = BTreeSet::new();
        for message in live {
            let item = items.iter().find(|item| self.fingerprint(item) == self.fingerprint(message));
            let Some(item) = item else {
                let Some(example) = items.first() else {
                    return broken("twinfeed.backfill.url", format!("it has no item for {}", self.quote(message)));
                };
                let text =
                    format!("none of its items, such as {}, equals {}", self.quote(example), self.quote(message));
                return broken("twinfeed.backfill.message", text);
            };
            match self.differences(message, item) {
                Ok(pointers) => other_notation.extend(pointers),
                Err(pointer) => {
                    let text =
                        format!("{pointer} differs between its {} and {}", self.quote(item), self.quote(message));
                    return broken("twinfeed.backfill.message", text);
                }
            }
        }
        let notation = Vec::from_iter(other_notation).join(", ");
        let notation = if notation.is_empty() { notation } else { format!(", with another notation at {notation}") };
        holds(live.len(), format!("it has all {} live messages that were compared{notation}", live.len()))
    }

    /// Returns the fields that both messages have in different words. The error is a field with another number or time.
    fn differences(&self, live: &Bytes, item: &Bytes) -> Result<Vec<String>, String> {
        let frame = |payload: &Bytes| Frame {
            kind: twinfeed_model::frame::FrameKind::Text,
            payload: payload.clone(),
            received_at_ns: 0,
        };
        let [own, others] = [live, item].map(|message| leaves(&Message::of(&frame(message))));
        let time_field = self.settings.spec.records.timestamp.as_ref().map(ToString::to_string);
        let number = |text: &str| text.trim_matches('"').parse::<f64>().ok();
        let mut differing = Vec::new();
        for (pointer, value) in own {
            let Some(other) = others.get(&pointer).filter(|other| **other != value) else { continue };
            let is_equal = if Some(&pointer) == time_field.as_ref() {
                self.time_ms(live).zip(self.time_ms(item)).is_some_and(|(a, b)| a.abs_diff(b) <= TIME_DIFFERENCE_MS_MAX)
            } else {
                number(&value).is_none_or(|value| number(other).is_some_and(|other| other.total_cmp(&value).is_eq()))
            };
            if !is_equal {
                return Err(pointer);
            }
            differing.push(pointer);
        }
        Ok(differing)
    }
}
