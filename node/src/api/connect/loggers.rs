//! `/admin/loggers`: reads and changes log levels at run time, on this node or on all nodes.

use std::collections::BTreeMap;

use axum::{
    http::StatusCode,
    response::{IntoResponse, Response},
};
use serde::Deserialize;
use serde_json::{Value, json};
use twinfeed_telemetry::levels::Logger;

use super::{RestCall, RestResult, body, error::RestError, ok};
use crate::api::log_levels::LogLevels;

#[derive(Deserialize)]
struct SetLevelBody {
    #[serde(default)]
    level: Option<String>,
}

impl RestCall<'_> {
    pub(super) fn loggers(&self) -> Response {
        let loggers = self.admin.levels.loggers();
        ok(&loggers.iter().map(|logger| (logger.name, shown(logger))).collect::<BTreeMap<_, _>>())
    }

    pub(super) fn logger(&self, name: &str) -> RestResult {
        let loggers = self.admin.levels.loggers();
        let logger = loggers.iter().find(|logger| logger.name == name);
        logger.map(|logger| ok(&shown(logger))).ok_or_else(|| RestError::not_found(format!("Logger {name} not found.")))
    }

    /// Returns the loggers that changed: none for a name that only Connect has. With cluster scope the response has no body.
    pub(super) async fn set_level(&self, name: &str, query: &[(String, String)], body: &str) -> RestResult {
        let SetLevelBody { level } = body::parse(body)?;
        let level =
            level.ok_or_else(|| RestError::bad_request("Desired 'level' parameter was not specified in request."))?;
        let parsed = match level.to_ascii_uppercase().as_str() {
            "ALL" => "trace",
            "FATAL" => "error",
            _ => level.as_str(),
        };
        let parsed = parsed.parse().map_err(|_| RestError::not_found(format!("invalid log level '{level}'.")))?;
        let changed = self.admin.set_level(self.caller, name, parsed);
        if query.iter().any(|(key, value)| key == "scope" && value == "cluster") {
            LogLevels { raft: self.admin.raft.clone(), levels: self.admin.levels.clone() }
                .set_on_peers(name, parsed)
                .await;
            return Ok(StatusCode::NO_CONTENT.into_response());
        }
        Ok(ok(&changed))
    }
}

fn shown(logger: &Logger) -> Value {
    json!({"level": logger.level.to_string().to_ascii_uppercase(), "last_modified": logger.changed_at_ms})
}
