//! `wsctl connector describe NAME`: the full details of one connector, in human-readable sections.

use std::{fmt::Write as _, time::SystemTime};

use twinfeed_proto::admin::{
    Connector, ConnectorState, ConnectorStatus, Event, StreamEventsRequest, Subscription, Task,
};

use super::{WAITING, feeds, fetch, item, redundancy_word, state_name, state_word};
use crate::{
    commands::events,
    error::Error,
    histories::Histories,
    invocation::Invocation,
    text::{age_of, count, millis, or_dash, percent, printable, rate},
};

const EVENTS_LAST: i32 = 10;

pub(crate) async fn run(invocation: &mut Invocation, name: &str) -> Result<(), Error> {
    let call = invocation.read();
    let connector = fetch(invocation, call, name).await?;
    let histories = Histories::fetch(invocation, Some(name)).await;
    // The description is still useful if the events cannot be fetched.
    let wanted =
        StreamEventsRequest { last: EVENTS_LAST, no_follow: true, connector: name.to_owned(), ..Default::default() };
    let recent = events::past(invocation, wanted).await.unwrap_or_default();
    let now = SystemTime::now();
    let mut item = item(&connector, now);
    histories.add_to(&mut item.json);
    Ok(invocation.output.one(&item, &text(&connector, histories.notes(name), &recent, now))?)
}

fn text(connector: &Connector, history_notes: &[String], recent: &[Event], now: SystemTime) -> String {
    let nothing = ConnectorStatus::default();
    let status = connector.status.as_ref().unwrap_or(&nothing);
    let mut page = Page::default();
    page.field("Name", &connector.name);
    page.field("State", state_word(connector));
    if !status.message.is_empty() {
        page.field("Message", &status.message);
    }
    if !status.note.is_empty() {
        page.field("Note", &status.note);
    }
    history_notes.iter().for_each(|note| page.field("History", note));
    page.field("Target state", connector.target_state().as_str_name().trim_start_matches("TARGET_STATE_"));
    page.field("Topic", &or_dash(&status.topic));
    if status.tasks.is_empty() {
        roles(&mut page, status);
    } else {
        page.field("Lag", &or_dash(&status.lag.map(count).unwrap_or_default()));
        page.field("Records per second", &rate(status.records_per_second));
    }
    page.field("Etag", &connector.etag);
    page.field("Created", &format!("{} ago", age_of(connector.create_time.as_ref(), now)));
    page.field("Changed", &format!("{} ago", age_of(connector.update_time.as_ref(), now)));
    if status.tasks.is_empty() {
        page.title(&format!("Subscriptions ({})", feeds(status)));
        status.subscriptions.iter().for_each(|feed| page.line(&subscription(feed, now)));
        if status.state() != ConnectorState::Unknown {
            traffic(&mut page, status);
        }
    } else {
        page.title("Tasks");
        status.tasks.iter().for_each(|it| page.line(&task(it, now)));
    }
    page.title("Configuration");
    let mut keys: Vec<_> = connector.config.iter().collect();
    keys.sort();
    keys.iter().for_each(|(key, value)| page.line(&format!("{key} = {value}")));
    if !recent.is_empty() {
        page.title("Recent events");
        recent.iter().for_each(|event| page.line(&events::line(event)));
    }
    page.text
}

fn roles(page: &mut Page, status: &ConnectorStatus) {
    page.field("Owner", &or_dash(&status.owner));
    page.field("Standby", &or_dash(&status.standby));
    if !status.reserve.is_empty() {
        page.field("Second standby", &status.reserve);
    }
    page.field("Epoch", &status.epoch.to_string());
    page.field("Redundancy", &redundancy_word(status));
    if status.state() != ConnectorState::Unknown {
        page.field("Aligned", if status.aligned { "yes" } else { "no" });
    }
}

fn task(task: &Task, now: SystemTime) -> String {
    let state = match &task.waiting_since {
        Some(since) => format!("{WAITING} for {}", age_of(Some(since), now)),
        None => state_name(task.state()).to_owned(),
    };
    let mut parts = vec![format!("{} at {}: {state}", task.index, or_dash(&task.node))];
    parts.extend(task.lag.map(|lag| format!("lag {}", count(lag))));
    let counters = [
        (task.records_committed, "written"),
        (task.records_filtered, "filtered"),
        (task.records_skipped, "bad"),
        (task.dead_letters, "dead letters"),
    ];
    parts.extend(
        counters
            .iter()
            .filter(|(records, _)| *records > 0)
            .map(|(records, what)| format!("{} {what}", count(*records))),
    );
    parts.extend(task.last_commit_time.as_ref().map(|at| format!("last commit {} ago", age_of(Some(at), now))));
    parts.extend([&task.message, &task.note].into_iter().filter(|text| !text.is_empty()).cloned());
    parts.join(", ")
}

fn traffic(page: &mut Page, status: &ConnectorStatus) {
    page.title("Traffic of the current owner");
    let copies = percent(status.frames_deduplicated, status.frames_received);
    page.field("  Records committed", &count(status.records_committed));
    page.field("  Records per second", &rate(status.records_per_second));
    page.field("  Frames received", &count(status.frames_received));
    page.field("  Copies recognised", &format!("{} ({copies})", count(status.frames_deduplicated)));
    page.field("  Frames discarded", &discarded(status));
    page.field("  Waiting for Kafka", &count(status.unacked_records));
    if status.spilled_bytes > 0 {
        page.field("  Spilled to disk", &format!("{} bytes", count(status.spilled_bytes)));
    }
    page.field("  Retained at standby", &count(status.retained_frames));
    let p50 = millis(status.latency_p50_ms);
    let p99 = millis(status.latency_p99_ms);
    page.field("  Read to commit", &format!("p50 {p50}, p99 {p99}"));
}

/// Formats the number of discarded frames, with a count for each reason that occurred.
fn discarded(status: &ConnectorStatus) -> String {
    let mut reasons: Vec<_> = status.frames_discarded.iter().filter(|(_, frames)| **frames > 0).collect();
    reasons.sort();
    let total = count(reasons.iter().map(|(_, frames)| **frames).sum());
    let reasons: Vec<_> = reasons.iter().map(|(reason, frames)| format!("{reason} {}", count(**frames))).collect();
    if reasons.is_empty() { total } else { format!("{total} ({})", reasons.join(", ")) }
}

fn subscription(feed: &Subscription, now: SystemTime) -> String {
    let state = if feed.connected {
        format!("connected for {}", age_of(feed.connected_since.as_ref(), now))
    } else {
        "NOT CONNECTED".to_owned()
    };
    let last_message = match &feed.last_message {
        Some(_) => format!("last message {} ago", age_of(feed.last_message.as_ref(), now)),
        None => "no message yet".to_owned(),
    };
    let error = match feed.last_error.as_str() {
        "" => String::new(),
        // A warning is about the present connection, and has a label of its own.
        warning if warning.starts_with("warning: ") => format!(", {warning}"),
        error => format!(", last error: {error}"),
    };
    let node = or_dash(&feed.node);
    let reconnects = feed.reconnects;
    format!("{} at {node}: {state}, {last_message}, {reconnects} reconnects, {}{error}", feed.role, feed.url)
}

#[derive(Default)]
struct Page {
    text: String,
}

impl Page {
    fn field(&mut self, name: &str, value: &str) {
        let name = format!("{name}:");
        writeln!(self.text, "{name:<24}{}", printable(value)).expect("writing to a String cannot fail");
    }

    fn title(&mut self, title: &str) {
        writeln!(self.text, "{title}:").expect("writing to a String cannot fail");
    }

    fn line(&mut self, line: &str) {
        writeln!(self.text, "  {}", printable(line)).expect("writing to a String cannot fail");
    }
}
