//! `wsctl connector create NAME ...`: creates a connector from flags, a Kafka Connect file, or a file overridden by flags.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use clap::Args;
use serde_json::Value;
use tonic::Code;
use twinfeed_proto::admin::{
    Connector, ConnectorState, CreateConnectorRequest, TargetState, connector_service_client::ConnectorServiceClient,
};

use super::{changed, expect_connector, fetch, set::key_value};
use crate::{
    commands::wait::{Condition, until},
    definitions::{Config, Definition, contents, read_one},
    error::Error,
    invocation::Invocation,
    market::is_market,
    output::Output,
};

/// Time to wait for the first connection attempt. Most feeds accept or refuse sooner.
const FIRST_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The keys that can hold the request headers.
const HEADER_KEYS: [&str; 2] = ["websocket.headers", "twinfeed.websocket.headers"];
const FEED_KEYS: (&str, &str) = ("websocket.url", "kafka.topic");
const CONNECTOR_CLASS: &str = "io.conduktor.connect.websocket.WebSocketSourceConnector";

pub(super) const EXAMPLES: &str = "\
Examples:
  wsctl connector create trades --url wss://feed.example/ws --topic trades --wait
  wsctl connector create quotes --url wss://a.example/ws --secondary-url wss://b.example/ws --topic quotes \
     --subscribe '{\"op\":\"subscribe\",\"channel\":\"quotes\"}'
  wsctl connector create --from-file connector.json --dry-run";

/// Arguments of `connector create`.
#[derive(Debug, Args, Default)]
pub(crate) struct Arguments {
    /// Connector name; optional if the file has one
    #[arg(required_unless_present = "from_file")]
    pub(super) name: Option<String>,
    /// WebSocket URL of the feed, ws:// or wss://
    #[arg(long, required_unless_present_any = ["from_file", "config"])]
    pub(super) url: Option<String>,
    /// URL for the secondary subscription, if the feed offers a second one
    #[arg(long, value_name = "URL", conflicts_with = "single")]
    pub(super) secondary_url: Option<String>,
    /// Kafka topic
    #[arg(long, required_unless_present_any = ["from_file", "config"])]
    pub(super) topic: Option<String>,
    /// Message to send after each connect, as text or @FILE; repeatable, sent in order
    #[arg(long, value_name = "JSON|@FILE")]
    pub(super) subscribe: Vec<String>,
    /// HTTP header for the WebSocket upgrade request; repeatable
    #[arg(long, value_name = "NAME:VALUE")]
    pub(super) header: Vec<String>,
    /// File containing the bearer token (a file, because other users can see command lines)
    #[arg(long, value_name = "FILE")]
    pub(super) auth_token_file: Option<PathBuf>,
    /// Any other configuration key; repeatable
    #[arg(long, visible_alias = "set", value_name = "KEY=VALUE", value_parser = key_value)]
    pub(super) config: Vec<(String, String)>,
    /// Use one subscription instead of two; if its node crashes, messages are lost until the takeover
    #[arg(long)]
    pub(super) single: bool,
    /// File with one connector, in any format that `apply -f` accepts; - for stdin
    #[arg(long, value_name = "FILE")]
    pub(super) from_file: Option<PathBuf>,
    /// Create the connector stopped; start it with `wsctl connector resume`
    #[arg(long)]
    pub(super) stopped: bool,
    /// Validate the request without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Wait until records reach Kafka
    #[arg(long, conflicts_with_all = ["dry_run", "stopped"])]
    pub(super) wait: bool,
}

pub(crate) async fn run(invocation: &mut Invocation, arguments: Arguments) -> Result<(), Error> {
    let dry_run = arguments.dry_run;
    let wait = arguments.wait;
    let stopped = arguments.stopped.then_some(TargetState::Stopped);
    let has_file = arguments.from_file.is_some();
    let (name, definition) = read(arguments, invocation.output)?;
    if is_market(&definition.config) {
        let what = format!("{name:?} is a market, which has several connectors");
        return Err(Error::usage(what, "create them from a file with: wsctl apply -f FILE"));
    }
    if !has_file {
        check_feed_flags(&definition.config)?;
    }
    let config = definition.config.clone();
    let initial_state = definition.initial_state;
    let initial_state = stopped.or(initial_state).unwrap_or(TargetState::Running);
    let call = invocation.change(format!("wsctl connector get {name}"));
    let request = CreateConnectorRequest {
        name: name.clone(),
        config: config.into_iter().collect(),
        request_id: invocation.request_id.clone(),
        validate_only: dry_run,
        initial_state: initial_state.into(),
    };
    let response = invocation
        .connection
        .call(call, request, async |channel, request| {
            ConnectorServiceClient::new(channel).create_connector(request).await
        })
        .await
        .map_err(|error| match error.code() {
            Some(Code::AlreadyExists) => error.hint(format!("change it with: wsctl connector set {name} KEY=VALUE")),
            _ => error,
        })?;
    let connector = expect_connector(response.connector)?;
    let words = if dry_run { "would be created (dry run)" } else { "created" };
    let mut warnings = response.warnings;
    warnings.extend(definition.converter_warning(|key| connector.config.contains_key(key)));
    changed(invocation, &connector, words, &warnings)?;
    if wait {
        invocation.output.progress(&format!("Waiting until {name} delivers ..."));
        until(invocation, &name, Condition::Delivering).await?;
    } else if !dry_run && initial_state == TargetState::Running && !invocation.output.quiet {
        warn_if_unreachable(invocation, &name).await;
    }
    Ok(())
}

/// Warns if the first connection attempt fails, so that a wrong URL or token shows up even without `--wait`.
async fn warn_if_unreachable(invocation: &mut Invocation, name: &str) {
    let until = Instant::now() + FIRST_CONNECT_TIMEOUT;
    while Instant::now() < until {
        let call = invocation.read_within(FIRST_CONNECT_TIMEOUT);
        // The connector has been created, so a failure of this request is not an error.
        let Ok(Connector { status: Some(status), .. }) = fetch(invocation, call, name).await else { return };
        if status.subscriptions.iter().any(|feed| feed.connected) {
            return;
        }
        if !status.tasks.is_empty() && status.state() != ConnectorState::Starting {
            let why = Some(status.message + &status.note).filter(|why| !why.is_empty());
            if let Some(why) = why {
                invocation.output.progress(&format!("warning: {why}"));
            }
            return;
        }
        if !status.tasks.is_empty() && status.waiting {
            return invocation.output.progress(&format!("warning: {}", status.message));
        }
        if let Some(feed) = status.subscriptions.iter().find(|feed| !feed.last_error.is_empty()) {
            let why = &feed.last_error;
            invocation.output.progress(&format!("warning: cannot read the feed yet, retrying: {why}"));
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Merges the file and the flags. Flags take precedence.
pub(super) fn read(arguments: Arguments, output: Output) -> Result<(String, Definition), Error> {
    let Definition { name: file_name, mut config, initial_state, is_from_connect, directory } =
        match &arguments.from_file {
            Some(path) => read_one(path, output)?,
            None => {
                let config = Config::from([("connector.class".to_owned(), CONNECTOR_CLASS.to_owned())]);
                Definition { config, ..Definition::default() }
            }
        };
    let name = arguments.name.clone().or(file_name).ok_or_else(|| {
        Error::usage(
            "the file has no connector name",
            "pass NAME, or add \"name\" to the file (in JSON, next to \"config\")",
        )
    })?;
    let class = arguments.config.iter().rfind(|(key, _)| key == "connector.class").map(|(_, class)| class);
    let (url_key, topic_key) = flag_keys(class.or(config.get("connector.class")).map_or("", String::as_str));
    let mut put = |key: &str, value: Option<String>| value.map(|value| config.insert(key.to_owned(), value));
    put(url_key, arguments.url.clone());
    put("twinfeed.websocket.secondary.url", arguments.secondary_url.clone());
    put(topic_key, arguments.topic.clone());
    put("websocket.auth.token", arguments.auth_token_file.as_deref().map(token).transpose()?);
    put("twinfeed.redundancy", arguments.single.then(|| "single".to_owned()));
    let messages = arguments.subscribe.iter().map(|text| message(text)).collect::<Result<Vec<_>, _>>()?;
    match messages.as_slice() {
        [] => {}
        [one] => drop(put("websocket.subscription.message", Some(one.clone()))),
        several => drop(put("twinfeed.websocket.subscription.messages", Some(Value::from(several).to_string()))),
    }
    if let Some((key, value)) = headers(&arguments.header)? {
        config.retain(|key, _| !HEADER_KEYS.contains(&key.as_str()));
        config.insert(key.to_owned(), value);
    }
    config.extend(arguments.config);
    Ok((name, Definition { name: None, config, initial_state, is_from_connect, directory }))
}

/// Checks that a WebSocket connector has its URL and topic. The flags are optional for other classes.
fn check_feed_flags(config: &Config) -> Result<(), Error> {
    let is_feed = flag_keys(config.get("connector.class").map_or("", String::as_str)) == FEED_KEYS;
    for (flag, key) in [("--url", FEED_KEYS.0), ("--topic", FEED_KEYS.1)] {
        if is_feed && !config.contains_key(key) {
            let hint = "pass it, or name another class with --config connector.class=CLASS";
            return Err(Error::usage(format!("a WebSocket connector needs {flag}"), hint));
        }
    }
    Ok(())
}

/// Returns the keys that `--url` and `--topic` set in a connector of this class.
fn flag_keys(class: &str) -> (&'static str, &'static str) {
    match class.rsplit('.').next().unwrap_or(class).trim_end_matches("Connector") {
        "JdbcSink" | "FileStreamSink" => ("connection.url", "topics"),
        "JdbcSource" => ("connection.url", "topic.prefix"),
        "FileStreamSource" => ("connection.url", "topic"),
        _ => FEED_KEYS,
    }
}

/// Encodes headers as a configuration key and value: in the original connector's `name:value,name:value` form, or as a
/// JSON object if a value contains a comma, which that form cannot represent.
fn headers(headers: &[String]) -> Result<Option<(&'static str, String)>, Error> {
    let [plain, object] = HEADER_KEYS;
    let mut values: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for header in headers {
        let Some((name, value)) = header.split_once(':').filter(|(name, _)| !name.contains(',')) else {
            return Err(Error::usage("invalid header", "expected NAME:VALUE"));
        };
        values.entry(name.trim()).or_default().push(value.trim());
    }
    if headers.is_empty() {
        return Ok(None);
    }
    if headers.iter().any(|header| header.contains(',')) {
        let value = |values: Vec<&str>| if let [one] = values[..] { Value::from(one) } else { Value::from(values) };
        let object_of: serde_json::Map<String, Value> =
            values.into_iter().map(|(name, values)| (name.to_owned(), value(values))).collect();
        return Ok(Some((object, Value::Object(object_of).to_string())));
    }
    Ok(Some((plain, headers.join(","))))
}

fn token(path: &Path) -> Result<String, Error> {
    Ok(contents(path)?.trim_end().to_owned())
}

fn message(text: &str) -> Result<String, Error> {
    match text.strip_prefix('@') {
        Some(path) => Ok(contents(Path::new(path))?.trim_end().to_owned()),
        None => Ok(text.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_may_hold_commas() {
        let [plain, object] = HEADER_KEYS;
        assert_eq!(headers(&[]).expect("valid"), None);
        assert_eq!(headers(&["A:1".into(), "B: 2".into()]).expect("valid"), Some((plain, "A:1,B: 2".to_owned())));
        let given = ["Cookie: a=b; c=d,e".into(), "X:1".into(), "X: 2".into()];
        let expected = r#"{"Cookie":"a=b; c=d,e","X":["1","2"]}"#;
        assert_eq!(headers(&given).expect("valid"), Some((object, expected.to_owned())));
        for bad in ["A", "A,B:1"] {
            assert!(headers(&[bad.into()]).is_err(), "{bad}");
        }
    }
}
