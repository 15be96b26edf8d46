//! `wsctl connector history NAME`: the audit trail of a connector's changes.

use twinfeed_proto::admin::{Event, StreamEventsRequest};

use crate::{
    commands::events::past,
    error::Error,
    invocation::Invocation,
    json,
    output::{
        Column::{self, Left},
        Item,
    },
    text::{or_dash, rfc3339},
};

pub(super) const EXAMPLES: &str = "Examples:\n  wsctl connector history trades";

const COLUMNS: &[Column] = &[Left("TIME"), Left("WHO"), Left("CALL"), Left("OUTCOME"), Left("BEFORE"), Left("AFTER")];
/// Maximum number of events that the API returns.
const LAST: i32 = 1000;

pub(crate) async fn run(invocation: &mut Invocation, name: &str) -> Result<(), Error> {
    let call = invocation.read();
    super::fetch(invocation, call, name).await?;
    let wanted = StreamEventsRequest { last: LAST, no_follow: true, connector: name.to_owned(), audit: true };
    let changes = past(invocation, wanted).await?;
    let items: Vec<Item> = changes.iter().filter(|event| event.kind == "audit.change").map(item).collect();
    if items.is_empty() {
        invocation
            .output
            .progress("no changes recorded; the history is lost when a node restarts, but remains in its log");
    }
    Ok(invocation.output.list(COLUMNS, &items)?)
}

fn item(event: &Event) -> Item {
    let attribute = |name: &str| or_dash(event.attributes.get(name).map_or("", String::as_str));
    let time = event.time.as_ref().map_or_else(|| "-".to_owned(), rfc3339);
    let reported = ["who", "method", "outcome", "before", "after"].map(attribute);
    Item {
        name: format!("event/{}", event.kind),
        json: json::event(event),
        cells: std::iter::once(time).chain(reported).collect(),
    }
}
