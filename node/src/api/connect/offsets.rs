//! `/connectors/NAME/offsets`: showing, altering and resetting offsets.

use serde::Deserialize;
use serde_json::{Value, json};
use twinfeed_model::{connector::TargetState, rule_keys::CURSOR_FIELD};

use super::{RestCall, RestResult, body, error::RestError, ok};
use crate::admin::{ConnectorOffset, find_connector};

/// The kind of offsets that a connector has.
#[derive(PartialEq, Eq)]
enum StoredOffsets {
    OfTasks,
    Cursor,
    None,
}

/// Connect's message for a connector that manages its offsets externally, as a feed does with its cursor, if it has one.
const FEED_OFFSETS_RESET: &str = "The Connect framework-managed offsets for this connector have been reset successfully. However, if \
     this connector manages offsets externally, they will need to be manually reset in the system that the connector uses.";

#[derive(Deserialize)]
struct Offsets {
    #[serde(default)]
    offsets: Vec<Value>,
}

impl RestCall<'_> {
    pub(super) async fn offsets(&self, name: &str) -> RestResult {
        // Waits for a leader. The request to Kafka below has its own timeout, and is not repeated.
        self.snapshot(name).await?;
        Ok(ok(&json!({"offsets": self.admin.offsets(self.caller, name).await?})))
    }

    pub(super) async fn alter_offsets(&self, name: &str, body: &str) -> RestResult {
        let Offsets { offsets } = body::parse(body)?;
        if offsets.is_empty() {
            return Err(RestError::bad_request(
                "Partitions / offsets need to be provided for an alter offsets request",
            ));
        }
        if self.stopped_offsets(name).await? == StoredOffsets::None {
            return Err(RestError::bad_request("a WebSocket feed has no offsets, because it cannot be replayed"));
        }
        let changes: Vec<ConnectorOffset> = serde_json::from_value(offsets.into()).map_err(|_| {
            RestError::bad_request("each of the offsets needs an object `partition`, and an object or null as `offset`")
        })?;
        self.admin.alter_offsets(self.caller, name, Some(changes)).await?;
        Ok(ok(&json!({"message": "The offsets for this connector have been altered successfully"})))
    }

    pub(super) async fn reset_offsets(&self, name: &str) -> RestResult {
        // A reset has never moved a feed's cursor, and doing so would write old messages again.
        if self.stopped_offsets(name).await? != StoredOffsets::OfTasks {
            return Ok(ok(&json!({"message": FEED_OFFSETS_RESET})));
        }
        self.admin.alter_offsets(self.caller, name, None).await?;
        Ok(ok(&json!({"message": "The offsets for this connector have been reset successfully"})))
    }

    /// Returns an error unless the connector is stopped.
    async fn stopped_offsets(&self, name: &str) -> Result<StoredOffsets, RestError> {
        let snapshot = self.snapshot(name).await?;
        let connector = find_connector(&snapshot, name)?;
        if connector.target == TargetState::Stopped {
            let has_cursor = connector.config.get(CURSOR_FIELD).is_some_and(|field| !field.trim().is_empty());
            return Ok(match (snapshot.state.task_sets().contains_key(name), has_cursor) {
                (true, _) => StoredOffsets::OfTasks,
                (false, true) => StoredOffsets::Cursor,
                (false, false) => StoredOffsets::None,
            });
        }
        Err(RestError::bad_request(format!(
            "Connectors must be in the STOPPED state before their offsets can be modified. This can be done for the specified \
             connector by issuing a 'PUT' request to the '/connectors/{name}/stop' endpoint"
        )))
    }
}
