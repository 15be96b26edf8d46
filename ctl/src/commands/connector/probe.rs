//! `wsctl connector probe`: has a node read a feed on two connections, and prints the keys that make it redundant.

mod recipe;

use std::{fmt::Write as _, path::PathBuf, time::Duration};

use clap::{Args, builder::ArgPredicate};
use serde_json::json;
use twinfeed_proto::admin::{
    ProbeFeedRequest, ProbeFeedResponse, feed_service_client::FeedServiceClient, probe_feed_response::Verdict,
};

use super::{create, set::key_value};
use crate::{
    completion,
    connection::Call,
    definitions::{Config, Definition},
    error::{EXIT_FAILURE, EXIT_OK, Error},
    invocation::Invocation,
    output::Format,
    text::printable,
};

const DEFAULT_NAME: &str = "feed";
const TOPIC_KEY: &str = "kafka.topic";
/// The time that a probe may take beyond two rounds of reading.
const DEADLINE_MARGIN: Duration = Duration::from_secs(15);

pub(super) const EXAMPLES: &str = "\
Examples:
  wsctl connector probe wss://feed.example/ws --subscribe '{\"op\":\"subscribe\",\"channel\":\"trades\"}' --seconds 2
  wsctl connector probe --from-file connector.json --seconds 2 -o json";

/// Arguments of `connector probe`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// WebSocket URL of the feed, ws:// or wss://
    #[arg(required_unless_present_any = ["from_file", "url", "recipe"], value_name = "URL")]
    feed: Option<String>,
    /// The same, as in `connector create`
    #[arg(long, hide = true, conflicts_with = "feed")]
    url: Option<String>,
    /// File with one connector, in any format that `apply -f` accepts; - for stdin
    #[arg(long, short = 'f', value_name = "FILE")]
    from_file: Option<PathBuf>,
    /// Check what a built-in recipe, or one part such as okx-spot-books, assumes about its venue
    #[arg(long, value_name = "NAME", add = completion::recipes(), conflicts_with_all = ["feed", "url", "from_file", "subscribe", "header", "name", "topic"])]
    recipe: Option<String>,
    /// With --recipe: the symbols to try, separated by commas. Default: a few of the venue's list
    #[arg(long, requires = "recipe", value_name = "LIST")]
    symbols: Option<String>,
    /// Message to send after connecting, as text or @FILE; repeatable, sent in order
    #[arg(long, value_name = "JSON|@FILE")]
    subscribe: Vec<String>,
    /// HTTP header for the WebSocket upgrade request; repeatable
    #[arg(long, value_name = "NAME:VALUE")]
    header: Vec<String>,
    /// Any other configuration key; repeatable
    #[arg(long, visible_alias = "set", value_name = "KEY=VALUE", value_parser = key_value)]
    config: Vec<(String, String)>,
    /// Connector name for the resulting configuration. Default: that of the file, or `feed`
    #[arg(long)]
    name: Option<String>,
    /// Topic for the resulting configuration. Default: that of the file, or the name
    #[arg(long)]
    topic: Option<String>,
    /// How long to read; a slow feed needs longer. With --recipe, the default is 15
    #[arg(long, default_value_t = 5, default_value_if("recipe", ArgPredicate::IsPresent, "15"), value_parser = clap::value_parser!(u32).range(2..=300))]
    seconds: u32,
}

/// Returns 0 if the feed is redundant with the printed keys, and 1 otherwise.
pub(crate) async fn run(invocation: &mut Invocation, arguments: Arguments) -> Result<u8, Error> {
    let Arguments { feed, url, from_file, recipe, symbols, subscribe, header, config, name, topic, seconds } =
        arguments;
    if let Some(recipe) = recipe {
        return recipe::run(invocation, &recipe, config, symbols.as_deref(), seconds).await;
    }
    let name = name.or_else(|| from_file.is_none().then(|| DEFAULT_NAME.to_owned()));
    let given = create::Arguments {
        name,
        url: feed.or(url),
        topic,
        subscribe,
        header,
        config,
        from_file,
        ..Default::default()
    };
    let (name, Definition { mut config, .. }) = create::read(given, invocation.output)?;
    config.entry(TOPIC_KEY.to_owned()).or_insert_with(|| name.clone());
    invocation.output.progress(&format!("Reading the feed on two connections for {seconds} s ..."));
    let call = Call { deadline: 2 * Duration::from_secs(seconds.into()) + DEADLINE_MARGIN, change: None };
    let request = ProbeFeedRequest { name: name.clone(), config: config.clone().into_iter().collect(), seconds };
    let send = async |channel, request| FeedServiceClient::new(channel).probe_feed(request).await;
    let probed = invocation.connection.call(call, request, send).await?;
    let keys: Config = probed.keys.clone().into_iter().collect();
    if matches!(invocation.output.format, Format::Json | Format::Yaml) {
        text(&probed, &keys).lines().for_each(|line| invocation.output.progress(line));
        config.extend(keys);
        invocation.output.document(&json!({ "name": name, "config": config }))?;
    } else {
        invocation.output.text(&text(&probed, &keys))?;
    }
    Ok(if probed.verdict() == Verdict::Redundant { EXIT_OK } else { EXIT_FAILURE })
}

fn text(probed: &ProbeFeedResponse, keys: &Config) -> String {
    let verdict = probed.verdict().as_str_name().trim_start_matches("VERDICT_");
    let mut text = format!("{verdict}: {}\n\n", printable(&probed.summary));
    let width = probed.findings.iter().map(|finding| finding.subject.len()).max().unwrap_or(0);
    for finding in &probed.findings {
        let _ = writeln!(text, "  {:width$}  {}", printable(&finding.subject), printable(&finding.text));
    }
    if !keys.is_empty() {
        text.push_str("\nKeys to set (-o json prints the whole configuration):\n");
    } else if probed.verdict() == Verdict::Redundant {
        text.push_str("\nNo further keys are needed.\n");
    }
    for (key, value) in keys {
        let _ = writeln!(text, "  {}={}", printable(key), printable(value));
    }
    text
}
