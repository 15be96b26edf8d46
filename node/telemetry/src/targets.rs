//! The names of modules in log filters and log lines. Users know the daemon as `twinfeed_node`, whichever crate has the code.

use std::{borrow::Cow, fmt};

use tracing::{Event, Subscriber};
use tracing_subscriber::{
    fmt::{FmtContext, FormatEvent, FormatFields, format::Writer},
    registry::LookupSpan,
};

/// A path in the code, and its name for users. A filter may use any row, and a line shows the first one that matches.
const NAMES: [(&str, &str); 18] = [
    ("twinfeed_node", "twinfeed_node"),
    ("twinfeed_cluster", "twinfeed_node"),
    ("twinfeed_kafka", "twinfeed_node"),
    ("twinfeed_runtime", "twinfeed_node"),
    ("twinfeed_tasks", "twinfeed_node"),
    ("twinfeed_net", "twinfeed_node::feed"),
    ("twinfeed_websocket", "twinfeed_node::feed"),
    ("twinfeed_settings", "twinfeed_node::config"),
    ("twinfeed_telemetry", "twinfeed_node::telemetry"),
    ("twinfeed_tools", "twinfeed_node::tools"),
    // The names that single files had in 0.1.0.
    ("twinfeed_node::admin::error", "twinfeed_node::api::status"),
    ("twinfeed_node::pipeline::producer_init", "twinfeed_node::pipeline::opening"),
    ("twinfeed_node::pipeline::warm_up", "twinfeed_node::pipeline::actor"),
    ("twinfeed_node::pipeline::warm_up", "twinfeed_node::pipeline::options"),
    ("twinfeed_kafka::kafka::metadata::client", "twinfeed_node::kafka::questions"),
    ("twinfeed_kafka::kafka::metadata::topic_client", "twinfeed_node::kafka::topics"),
    ("twinfeed_kafka::kafka::producer::client", "twinfeed_node::kafka::client"),
    ("twinfeed_kafka::kafka::tail", "twinfeed_node::kafka::reading"),
];

/// Returns the name that users see for the target of a line.
pub(super) fn public_name(target: &str) -> Cow<'_, str> {
    let renamed = NAMES.iter().find_map(|(path, name)| Some(format!("{name}{}", target.strip_prefix(path)?)));
    renamed.map_or(target.into(), Cow::from)
}

/// Returns a user's filter, followed by the same directives for the paths in the code.
pub(super) fn translate_filter(filter: &str) -> String {
    let directives = filter.split(',').map(str::trim);
    let mut directives: Vec<_> = directives.map(|it| it.split_at(it.find(['=', '[']).unwrap_or(it.len()))).collect();
    // Two directives can translate to one path. The later one then wins, and it must be the more specific.
    directives.sort_by_key(|(target, _)| target.len());
    let mut translated = vec![filter.to_owned()];
    for (target, rest) in directives.into_iter().filter(|(target, _)| !target.is_empty()) {
        for (path, name) in NAMES {
            let contains_crate = !path.contains("::") && name.starts_with(target);
            let below = if contains_crate { Some("") } else { target.strip_prefix(name) };
            translated.extend(below.map(|below| format!("{path}{below}{rest}")));
        }
    }
    translated.join(",")
}

/// Formats a line with the public name of its target. The target of an event itself cannot be changed.
pub(super) struct PublicTarget<F> {
    pub(super) format: F,
    /// What precedes the target in a line, if a value that quotes the target can come first.
    pub(super) prefix: &'static str,
}

impl<S, N, F> FormatEvent<S, N> for PublicTarget<F>
where
    S: Subscriber + for<'s> LookupSpan<'s>,
    N: for<'w> FormatFields<'w> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let target = event.metadata().target();
        let name = public_name(target);
        if name == target {
            return self.format.format_event(context, writer, event);
        }
        let mut line = String::new();
        self.format.format_event(context, Writer::new(&mut line), event)?;
        writer.write_str(&line.replacen(&[self.prefix, target].concat(), &[self.prefix, &name].concat(), 1))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{captured::Captured, logging::Format};

    fn in_the_code() {
        tracing::debug!(target: "twinfeed_cluster::raft::driver", "twinfeed_cluster::raft::driver");
        tracing::info!(target: "twinfeed_websocket::session", event = "e", "line");
        tracing::debug!(target: "twinfeed_net::token", "line");
        tracing::debug!(target: "twinfeed_kafka::kafka::producer::client", "line");
        tracing::debug!(target: "twinfeed_node::admin::error", "line");
        tracing::debug!(target: "twinfeed_wire::listener", "line");
    }

    fn as_released() {
        tracing::debug!(target: "twinfeed_node::raft::driver", "twinfeed_cluster::raft::driver");
        tracing::info!(target: "twinfeed_node::feed::session", event = "e", "line");
        tracing::debug!(target: "twinfeed_node::feed::token", "line");
        tracing::debug!(target: "twinfeed_node::kafka::producer::client", "line");
        tracing::debug!(target: "twinfeed_node::admin::error", "line");
        tracing::debug!(target: "twinfeed_wire::listener", "line");
    }

    /// Returns the lines without their times.
    fn logged(filter: &str, format: Format, log: fn()) -> Vec<String> {
        let (captured, _here) = Captured::begin(filter, format);
        log();
        captured.text().lines().map(|line| line.split_once('Z').unwrap().1.to_owned()).collect()
    }

    #[test]
    fn any_two_directives_give_the_lines_that_the_released_targets_gave() {
        let modules = ["", "::", "::f", "::feed", "::feed::token", "::raft", "::kafka", "::kafka::producer", "::api"];
        let targets = modules.map(|module| format!("twinfeed_node{module}")).into_iter().chain(["twinfeed".to_owned()]);
        let directives = targets.flat_map(|target| ["", "=off", "=info"].map(|level| format!("{target}{level}")));
        let directives: Vec<String> = directives.chain(["debug".to_owned(), "warn".to_owned()]).collect();
        for filter in
            directives.iter().flat_map(|first| directives.iter().map(move |second| format!("{first},{second}")))
        {
            for format in [Format::Text, Format::Json] {
                assert_eq!(logged(&filter, format, in_the_code), logged(&filter, format, as_released), "{filter}");
            }
        }
        assert_eq!(logged("twinfeed_node=debug", Format::Json, in_the_code).len(), 5);
    }

    #[test]
    fn a_filter_may_name_a_file_as_the_first_release_did() {
        let lines = logged("warn,twinfeed_node::kafka::client=debug", Format::Text, in_the_code);
        assert_eq!(lines, [" DEBUG twinfeed_node::kafka::producer::client: line"]);
    }
}
