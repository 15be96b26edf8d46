//! Runs the queries of dashboards, rules and docs against a Prometheus that has scraped the nodes during the scenarios.
//! Each query must be valid, and each series that it selects must have existed.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::prometheus::Prometheus;

pub(super) const NAME: &str = "every-query-finds-its-series";
/// The scenarios that produce the necessary series: a takeover, a gap with its alert, and a stuck fill.
pub(super) const SCENARIOS: [&str; 4] =
    ["roles-change-as-planned", "stopped-and-resumed", "an-archive-fails", "a-sink-misses-deleted-records"];

const DASHBOARD: &str = include_str!("../../../deploy/observability/dashboards/twinfeed.json");

const FROM_JMX: &str = include_str!("../../../docs/metrics-from-jmx.md");

/// Queries of third-party dashboards and alerts, with their label selectors, on the names that `metrics.compat` provides.
const OF_OTHERS: &[(&str, &[&str])] = &[
    (
        "conduktor-readme",
        &[
            "rate(kafka_connect_source_task_metrics_source_record_poll_total[5m])",
            "rate(kafka_connect_source_task_metrics_source_record_poll_total[5m]) \
             - rate(kafka_connect_source_task_metrics_source_record_write_total[5m])",
            "kafka_connect_source_task_metrics_source_record_active_count",
            "kafka_connect_source_task_metrics_poll_batch_avg_time_ms{connector!=\"\",task!=\"\"}",
        ],
    ),
    (
        "conduktor-runbook",
        &[
            "websocket_isConnected{connector_name!=\"\",url!=\"\"}",
            "websocket_DropRate",
            "websocket_LagCount",
            "rate(websocket_MessagesReceived[5m])",
            "websocket_MillisSinceLastMessage >= 0",
            "websocket_UptimeMillis > 0",
            "websocket_QueueUtilizationPercent",
            "increase(websocket_TotalReconnects[5m])",
        ],
    ),
    (
        "strimzi",
        &[
            "kafka_connect_worker_connector_count{STRIMZI}",
            "kafka_connect_worker_task_count{STRIMZI}",
            "kafka_connect_worker_connector_running_task_count{STRIMZI,connector!=\"\"}",
            "kafka_connect_worker_connector_paused_task_count{STRIMZI,connector!=\"\"}",
            "kafka_connect_worker_connector_failed_task_count{STRIMZI,connector!=\"\"}",
            "kafka_connect_worker_connector_unassigned_task_count{STRIMZI,connector!=\"\"}",
            "kafka_connect_worker_connector_destroyed_task_count{STRIMZI,connector!=\"\"}",
            "kafka_connect_connector_status{STRIMZI,connector!=\"\",status=\"running\"}",
            "kafka_connect_connector_task_status{STRIMZI,connector!=\"\",task!=\"\",status=\"running\"}",
        ],
    ),
];
/// Selector on the labels that the scrape configuration adds.
const STRIMZI: &str = r#"strimzi_io_kind=~"KafkaConnect.*",strimzi_io_cluster="connect",namespace="kafka""#;

/// Selector of series that exist only after a defect in the node, which no scenario causes.
const NEVER: &str = r#"outcome=~"error|panic""#;

/// A query and its source.
#[derive(Debug)]
struct Query {
    origin: String,
    text: String,
    /// Whether it must return data in a healthy cluster. Alerts need not: their scenarios test them.
    expects_data: bool,
}

/// Checks all queries.
///
/// # Errors
/// Lists all queries that are invalid or select series that do not exist.
pub(super) fn check(prometheus: &Prometheus) -> Result<()> {
    let rules = prometheus.rules()?;
    let ill = rules.iter().find(|rule| rule["health"] != "ok");
    ensure!(ill.is_none() && !rules.is_empty(), "a rule cannot be evaluated: {ill:?}");
    let queries = rules.iter().map(of_rule).collect::<Option<Vec<_>>>().context("a rule without a query")?;
    let queries = queries.into_iter().chain(of_dashboard()?).chain(of_page()?).chain(of_others());
    let wrong: Vec<String> = queries.flat_map(|query| wrong(prometheus, &query)).collect();
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

fn wrong(prometheus: &Prometheus, query: &Query) -> Vec<String> {
    let Query { origin, text, expects_data } = query;
    let mut wrong = Vec::new();
    match prometheus.ever(text) {
        Err(error) => wrong.push(format!("{origin}: {text}: {error}")),
        Ok(series) if series.is_empty() && *expects_data && !text.contains(NEVER) => {
            wrong.push(format!("{origin}: {text}: returns nothing"));
        }
        Ok(_) => {}
    }
    // A query can return data even though one of its selectors matches nothing.
    for selector in selectors(text).into_iter().filter(|selector| !selector.contains(NEVER)) {
        if prometheus.ever(selector).is_ok_and(|series| series.is_empty()) {
            wrong.push(format!("{origin}: there is no {selector}"));
        }
    }
    wrong
}

fn of_rule(rule: &Value) -> Option<Query> {
    let origin = rule["name"].as_str()?.to_owned();
    Some(Query { origin, text: rule["query"].as_str()?.to_owned(), expects_data: rule["type"] == "recording" })
}

/// Returns the queries of all panels, annotations and variables, with every variable set to "All".
fn of_dashboard() -> Result<Vec<Query>> {
    let dashboard: Value = serde_json::from_str(DASHBOARD)?;
    let variables = dashboard["templating"]["list"].as_array().context("no variables")?;
    let all = |variable: &Value| {
        Some((format!("${}", variable["name"].as_str()?), variable["allValue"].as_str()?.to_owned()))
    };
    let times = [("$__rate_interval", "10s"), ("$__range_s", "3600"), ("$__range", "1h")];
    let times = times.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let chosen: Vec<(String, String)> = variables.iter().filter_map(all).chain(times).collect();
    let mut queries = Vec::new();
    let mut add = |origin: &Value, text: &Value| -> Result<()> {
        let text = text.as_str().with_context(|| format!("{origin}: no query"))?.to_owned();
        let text = chosen.iter().fold(text, |text, (name, value)| text.replace(name, value));
        ensure!(!text.contains('$'), "{origin}: an unknown variable in {text}");
        queries.push(Query { origin: origin.to_string(), text, expects_data: true });
        Ok(())
    };
    for panel in dashboard["panels"].as_array().context("no panels")? {
        let targets = panel["targets"].as_array();
        targets.into_iter().flatten().try_for_each(|target| add(&panel["title"], &target["expr"]))?;
    }
    for annotation in dashboard["annotations"]["list"].as_array().context("no annotations")? {
        add(&annotation["name"], &annotation["expr"])?;
    }
    for variable in variables.iter().filter(|variable| variable["type"] == "query") {
        let query = variable["definition"].as_str().context("a variable without a query")?;
        let (series, label) = query
            .strip_prefix("label_values(")
            .and_then(|query| query.strip_suffix(')')?.rsplit_once(", "))
            .context("not label_values")?;
        // If no series has the label, the grouped count has no labels either, so `unless` removes it.
        add(&variable["name"], &format!("count by ({label}) ({series}) unless count({series})").into())?;
    }
    Ok(queries)
}

/// Returns the queries in the second column of the tables in docs/metrics-from-jmx.md.
fn of_page() -> Result<Vec<Query>> {
    let rows =
        FROM_JMX.lines().skip_while(|line| *line != "## The original's MBean").filter(|line| line.starts_with('|'));
    let queries = rows.filter_map(|row| {
        let mut cells = row.split(" | ");
        let attribute = cells.next()?;
        let query = cells.next()?;
        let text = query.strip_prefix('`')?.strip_suffix('`')?.to_owned();
        Some(Query { origin: attribute.to_owned(), text, expects_data: true })
    });
    let queries: Vec<Query> = queries.collect();
    ensure!(queries.len() > 25, "the tables of docs/metrics-from-jmx.md have changed: {queries:?}");
    Ok(queries)
}

fn of_others() -> impl Iterator<Item = Query> {
    let query = |(origin, text): (&str, &&str)| Query {
        origin: origin.to_owned(),
        text: text.replace("STRIMZI", STRIMZI),
        expects_data: true,
    };
    OF_OTHERS.iter().flat_map(move |(origin, queries)| queries.iter().map(move |text| query((origin, text))))
}

/// Returns a query's selectors: metric names with their label matchers.
fn selectors(query: &str) -> Vec<&str> {
    const BEGIN: [&str; 6] = ["twinfeed_", "process_", "connector:", "up{", "kafka_connect_", "websocket_"];
    let mut selectors = Vec::new();
    let mut rest = query;
    while let Some(at) = BEGIN.iter().filter_map(|begin| rest.find(begin)).min() {
        let name = &rest[at..];
        let end = name.find(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != ':').unwrap_or(name.len());
        let labels = name[end..].strip_prefix('{').and_then(|labels| labels.find('}'));
        let end = labels.map_or(end, |labels| end + labels + 2);
        selectors.push(&name[..end]);
        rest = &name[end..];
    }
    selectors
}
