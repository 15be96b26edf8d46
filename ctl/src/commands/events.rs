//! `wsctl events`: prints past events, and with `-f` follows new ones. An interrupted stream resumes at the next
//! endpoint without printing duplicates.

use std::{
    collections::{HashSet, VecDeque},
    time::{Duration, SystemTime},
};

use clap::{Args, builder::ArgPredicate};
use serde_json::{Value, json};
use twinfeed_proto::admin::{
    Event, StreamEventsRequest, StreamEventsResponse, cluster_service_client::ClusterServiceClient,
};

use crate::{
    error::Error,
    invocation::Invocation,
    json,
    output::{
        Column::{self, Left, Right},
        Format, Item, Output,
    },
    period,
    text::{or_dash, printable, rfc3339},
};

const COLUMNS: &[Column] =
    &[Left("TIME"), Left("KIND"), Left("NODE"), Left("CONNECTOR"), Right("EPOCH"), Left("MESSAGE")];
/// Number of past events requested on resuming. More than can occur while switching endpoints.
const RESUME_LAST: i32 = 1000;
/// Delay between attempts while no endpoint responds, long enough not to overload a restarting node.
const RESUME_PAUSE: Duration = Duration::from_millis(500);

pub(crate) const EXAMPLES: &str = "\
Examples:
  wsctl events --last 20
  wsctl events -f --connector trades   # until Ctrl-C
  wsctl events --since 2h
  wsctl events --audit
  wsctl events -o jsonl";

/// Arguments of `events`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Keep printing new events as they occur
    #[arg(short, long)]
    follow: bool,
    /// Number of past events to print first
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(i32).range(0..=1000))]
    #[arg(default_value_if("since", ArgPredicate::IsPresent, "1000"))]
    last: i32,
    /// Show only events from this time on: a time with its zone, such as 2026-01-05T14:00:00Z, or a duration before now,
    /// such as 90m. It raises the default of --last to 1000
    #[arg(long, value_name = "TIME", value_parser = period::time)]
    since: Option<SystemTime>,
    /// Show only the events of this connector
    #[arg(long, value_name = "NAME")]
    connector: Option<String>,
    /// Show only audit events: changes and denied requests
    #[arg(long)]
    audit: bool,
}

impl Arguments {
    /// Returns false for an event from before `--since`.
    fn is_recent(&self, event: &Event) -> bool {
        let time = event.time.and_then(|time| SystemTime::try_from(time).ok());
        self.since.zip(time).is_none_or(|(since, time)| time >= since)
    }
}

pub(crate) async fn run(invocation: &mut Invocation, arguments: &Arguments) -> Result<(), Error> {
    let mut request = StreamEventsRequest {
        last: arguments.last,
        no_follow: !arguments.follow,
        connector: arguments.connector.clone().unwrap_or_default(),
        audit: arguments.audit,
    };
    if !arguments.follow {
        let events = past(invocation, request).await?;
        let items: Vec<Item> = events.iter().filter(|event| arguments.is_recent(event)).map(item).collect();
        if arguments.since.is_some() && usize::try_from(arguments.last) == Ok(items.len()) {
            let warning = format!("warning: only the last {} events are shown; the period may have more", items.len());
            invocation.output.progress(&warning);
        }
        return Ok(invocation.output.list(COLUMNS, &items)?);
    }
    let mut printed = Printed::default();
    loop {
        let call = invocation.read();
        let opened = invocation.connection.call(call, request.clone(), async |channel, request| {
            ClusterServiceClient::new(channel).stream_events(request).await
        });
        match opened.await {
            Ok(mut stream) => {
                // A broken stream is treated like a closed one: both are resumed.
                while let Ok(Some(response)) = stream.message().await {
                    let Some(event) =
                        response.event.filter(|event| printed.is_new(event) && arguments.is_recent(event))
                    else {
                        continue;
                    };
                    print(invocation.output, &event)?;
                }
            }
            Err(error) if !error.is_transient() => return Err(error),
            Err(error) if !printed.any => return Err(error),
            Err(_) => {}
        }
        invocation.output.progress("the event stream was interrupted, reconnecting ...");
        request.last = RESUME_LAST;
        tokio::time::sleep(RESUME_PAUSE).await;
    }
}

/// Fetches past events, oldest first.
pub(crate) async fn past(invocation: &mut Invocation, request: StreamEventsRequest) -> Result<Vec<Event>, Error> {
    let call = invocation.read();
    let mut stream: tonic::Streaming<StreamEventsResponse> = invocation
        .connection
        .call(call, request, async |channel, request| ClusterServiceClient::new(channel).stream_events(request).await)
        .await?;
    let mut events = Vec::new();
    while let Some(response) = stream.message().await? {
        events.extend(response.event);
    }
    Ok(events)
}

/// The events already printed, as far back as a resumed stream can replay.
#[derive(Default)]
struct Printed {
    any: bool,
    order: VecDeque<String>,
    known: HashSet<String>,
}

impl Printed {
    fn is_new(&mut self, event: &Event) -> bool {
        self.any = true;
        let key = json::event(event).to_string();
        if !self.known.insert(key.clone()) {
            return false;
        }
        self.order.push_back(key);
        if self.order.len() > RESUME_LAST as usize {
            self.order.pop_front().inspect(|oldest| {
                self.known.remove(oldest);
            });
        }
        true
    }
}

fn print(output: Output, event: &Event) -> Result<(), Error> {
    let item = item(event);
    match output.format {
        // The widths of future rows are unknown, so print plain lines instead of a table.
        Format::Table | Format::Wide => output.text(&format!("{}\n", line(event)))?,
        Format::Yaml => {
            output.text("---\n")?;
            output.document(&item.json)?;
        }
        Format::Json | Format::Jsonl => output.text(&format!("{}\n", item.json))?,
        Format::Name => output.text(&format!("{}\n", printable(&item.name)))?,
    }
    Ok(())
}

/// Formats an event as one line, for `events -f` and `describe`.
pub(crate) fn line(event: &Event) -> String {
    printable(item(event).cells.join("  ").trim_end())
}

fn item(event: &Event) -> Item {
    let time = event.time.as_ref().map_or_else(|| "-".to_owned(), rfc3339);
    let json: Value = json!(json::event(event));
    let epoch = if event.epoch == 0 { "-".to_owned() } else { event.epoch.to_string() };
    let cells =
        vec![time, event.kind.clone(), or_dash(&event.node), or_dash(&event.connector), epoch, event.message.clone()];
    Item { name: format!("event/{}", event.kind), json, cells }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resumed_stream_prints_nothing_twice() {
        let mut printed = Printed::default();
        let event = |epoch| Event { kind: "takeover.done".into(), epoch, ..Event::default() };
        assert!(printed.is_new(&event(1)));
        assert!(printed.is_new(&event(2)));
        assert!(!printed.is_new(&event(1)));
        for epoch in 3..3 + RESUME_LAST as u64 {
            assert!(printed.is_new(&event(epoch)));
        }
        assert_eq!(printed.order.len(), RESUME_LAST as usize);
        assert_eq!(printed.known.len(), RESUME_LAST as usize);
    }
}
