//! The open gaps, fills and checkpoint problems of streams, which a second call adds to the status of connectors.

use std::{collections::HashMap, time::Duration};

use serde_json::Value;
use tonic::{Request, Response, Status, transport::Channel};
use twinfeed_proto::admin::{
    ListStreamHistoriesRequest, ListStreamHistoriesResponse, StreamHistory,
    history_service_client::HistoryServiceClient,
};

use crate::{
    invocation::Invocation,
    json,
    output::{Format, Item},
};

/// The node has just responded and answers from its memory, so a longer wait would only hold the status back.
const DEADLINE: Duration = Duration::from_secs(1);
/// Response size limit, the same as that of the status.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The histories of the connectors that have something to report, by name.
#[derive(Default)]
pub(crate) struct Histories(HashMap<String, StreamHistory>);

impl Histories {
    /// Asks the node that has just given the status, about one connector or all. A failure is only a warning, and an older
    /// node, which has no histories, is not even that.
    pub(crate) async fn fetch(invocation: &Invocation, name: Option<&str>) -> Self {
        if invocation.output.format == Format::Name {
            return Self::default();
        }
        let request = ListStreamHistoriesRequest { name: name.unwrap_or_default().to_owned() };
        match invocation.connection.follow_up(DEADLINE, request, list).await {
            Ok(response) => Self(response.histories),
            Err(error) => {
                if !error.is_unknown_method() {
                    invocation.output.progress(&format!("warning: open gaps and fills are not shown: {error}"));
                }
                Self::default()
            }
        }
    }

    pub(crate) fn notes(&self, name: &str) -> &[String] {
        self.0.get(name).map_or(&[], |history| &history.notes)
    }

    /// Sets `status.history` in the JSON of a connector.
    pub(crate) fn add_to(&self, connector: &mut Value) {
        let history = connector["name"].as_str().and_then(|name| self.0.get(name)).map_or(Value::Null, json::history);
        if let Some(Value::Object(status)) = connector.get_mut("status") {
            status.insert("history".to_owned(), history);
        }
    }
}

/// Adds the histories to the JSON of connectors. Their table has no place for them, so it causes no call.
pub(crate) async fn add_to_items(invocation: &Invocation, name: Option<&str>, items: &mut [Item]) {
    if !matches!(invocation.output.format, Format::Table | Format::Wide) {
        let histories = Histories::fetch(invocation, name).await;
        items.iter_mut().for_each(|item| histories.add_to(&mut item.json));
    }
}

/// Sends `ListStreamHistories`.
pub(crate) async fn list(
    channel: Channel,
    request: Request<ListStreamHistoriesRequest>,
) -> Result<Response<ListStreamHistoriesResponse>, Status> {
    HistoryServiceClient::new(channel)
        .max_decoding_message_size(RESPONSE_BYTES_MAX)
        .list_stream_histories(request)
        .await
}
