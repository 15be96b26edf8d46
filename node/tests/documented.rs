//! Consistency of the documentation with the code: docs/operations.md explains every alert and event, docs/metrics.md
//! every metric, and the metrics, files and tests that pages name exist.

use std::{collections::BTreeSet, fs, path::Path};

const METRICS: &str = include_str!("metrics.golden");
const RULES: &str = include_str!("../../deploy/alerts/alert-rules.yml");
const OPERATIONS: &str = include_str!("../../docs/operations.md");
const METRICS_PAGE: &str = include_str!("../../docs/metrics.md");

/// Words of letters, digits and underscores that start with `twinfeed_`.
fn metric_names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && !matches!(letter, '_' | ':'));
    words.filter(|word| word.starts_with("twinfeed_") && !word.contains("::")).collect()
}

fn families() -> BTreeSet<&'static str> {
    METRICS.lines().filter_map(|line| line.split(' ').next()).collect()
}

/// Whether a sample name belongs to a metric family. Only a histogram's samples have suffixes.
fn exists(name: &str) -> bool {
    let base = ["_bucket", "_sum", "_count"].iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name);
    families().contains(name) || METRICS.contains(&format!("{base} histogram\n"))
}

#[test]
fn every_metric_in_an_alert_exists() {
    let used = metric_names(RULES);
    assert!(used.len() > 10, "{used:?}");
    let missing: Vec<_> = used.iter().filter(|name| !exists(name)).collect();
    assert!(missing.is_empty(), "alert rules name metrics that the node does not have: {missing:?}");
}

/// chaos-tests/tests/alerts checks with a real Prometheus that the queries also return data.
#[test]
fn every_metric_of_the_dashboard_and_of_the_page_from_jmx_exists() {
    let dashboard = include_str!("../../deploy/observability/dashboards/twinfeed.json");
    let from_jmx = include_str!("../../docs/metrics-from-jmx.md");
    for text in [dashboard, from_jmx] {
        let used = metric_names(text);
        assert!(used.len() > 20, "{used:?}");
        let missing: Vec<_> = used.iter().filter(|name| !exists(name)).collect();
        assert!(missing.is_empty(), "a query names metrics that the node does not have: {missing:?}");
    }
}

#[test]
fn every_alert_has_a_summary_and_links_to_a_section_of_the_manual() {
    for rule in RULES.split("{alert: ").skip(1) {
        let link =
            rule.split_once("summary: '").and_then(|(_, rest)| rest.split_once("runbook_url: '")?.1.split('\'').next());
        let (page, anchor) = link.map(|link| link.split_once('#').unwrap_or((link, ""))).expect(rule);
        let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(page)).expect(page);
        let mut headings = text.lines().filter_map(|line| line.strip_prefix("## "));
        let is_named = |heading: &str| heading.to_lowercase().replace('`', "").replace(' ', "-") == anchor;
        assert!(anchor.is_empty() || headings.any(is_named), "{page} has no section {anchor}");
    }
}

#[test]
fn every_metric_and_every_alert_is_explained() {
    let unexplained: Vec<_> = families()
        .into_iter()
        .filter(|name| name.starts_with("twinfeed_") && !METRICS_PAGE.contains(&format!("`{name}`")))
        .collect();
    assert!(unexplained.is_empty(), "docs/metrics.md does not explain {unexplained:?}");
    let alerts = RULES.split("alert: ").skip(1).filter_map(|rule| rule.split(',').next());
    let unexplained: Vec<_> = alerts.filter(|alert| !OPERATIONS.contains(&format!("`{alert}`"))).collect();
    assert!(unexplained.is_empty(), "docs/operations.md does not explain {unexplained:?}");
    let invented: Vec<_> = metric_names(OPERATIONS).into_iter().filter(|name| !exists(name)).collect();
    assert!(invented.is_empty(), "docs/operations.md names metrics that do not exist: {invented:?}");
}

#[test]
fn every_event_is_explained() {
    let mut kinds = BTreeSet::new();
    for module in ["/src", "/cluster/src", "/kafka/src", "/tasks/src", "/writer/src"] {
        collect(Path::new(&format!("{}{module}", env!("CARGO_MANIFEST_DIR"))), &mut kinds);
    }
    // The kinds of the merge's events are in one table.
    let words = include_str!("../writer/src/reporting/texts.rs").split("#[cfg(test)]").next().unwrap();
    let dotted = |text: &&str| text.contains('.') && text.chars().all(|c| c.is_ascii_lowercase() || "._".contains(c));
    kinds.extend(words.split('"').filter(dotted).map(str::to_owned));
    assert!(kinds.len() > 20 && kinds.contains("line.behind"), "{kinds:?}");
    let unexplained: Vec<_> = kinds.iter().filter(|kind| !OPERATIONS.contains(&format!("`{kind}`"))).collect();
    assert!(unexplained.is_empty(), "docs/operations.md does not explain the events {unexplained:?}");
}

/// Each file and crate that docs/architecture.md names must exist.
#[test]
fn every_file_of_the_architecture_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let architecture = fs::read_to_string(root.join("docs/architecture.md")).unwrap();
    let files: Vec<&str> =
        architecture.split('`').skip(1).step_by(2).filter(|word| word.ends_with(".rs") || word.contains('/')).collect();
    assert!(files.len() > 12, "{files:?}");
    let missing: Vec<_> = files.iter().filter(|file| !root.join(file).exists()).collect();
    assert!(missing.is_empty(), "docs/architecture.md names files that do not exist: {missing:?}");
}

/// Collects the string literals that are the first argument of a function called `event`.
fn collect(directory: &Path, kinds: &mut BTreeSet<String>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            collect(&path, kinds);
        } else {
            let text = fs::read_to_string(&path).unwrap();
            for rest in text.split("event(").skip(1) {
                if let Some(kind) = rest.trim_start().strip_prefix('"').and_then(|rest| rest.split('"').next()) {
                    kinds.insert(kind.to_owned());
                }
            }
        }
    }
}

/// Names in the last column of a page's tables.
fn named_tests(page: &str) -> BTreeSet<&str> {
    let last_cell = |row: &'_ str| row.trim_end_matches(" |").rfind("| ").map(|at| at + 2);
    let cells = page.lines().filter(|line| line.starts_with("| ")).filter_map(|line| Some((line, last_cell(line)?)));
    let names = cells.flat_map(|(line, at)| line[at..].split('`').skip(1).step_by(2));
    names.filter(|name| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')).collect()
}

#[test]
fn every_test_that_a_page_names_exists() {
    let mut sources = String::new();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    for module in ["node", "ctl", "dedup", "chaos-tests"] {
        read(&root.join(module), &mut sources);
    }
    let pages = [
        include_str!("../../docs/contributing/parity-tests.md"),
        include_str!("../../docs/contributing/security-tests.md"),
    ];
    for page in pages {
        let named = named_tests(page);
        assert!(named.len() > 20, "{named:?}");
        let missing: Vec<_> = named.iter().filter(|name| !sources.contains(&format!("fn {name}("))).collect();
        assert!(missing.is_empty(), "a page names tests that do not exist: {missing:?}");
    }
}

/// A requirement that is met names a test, and one that is not gives the reason.
#[test]
fn every_security_requirement_has_a_test_or_a_reason() {
    let page = include_str!("../../docs/contributing/security-tests.md");
    let rows: Vec<Vec<&str>> = page
        .lines()
        .filter(|line| line.starts_with("| S"))
        .map(|line| line.split(" | ").map(str::trim).collect())
        .collect();
    assert_eq!(rows.len(), 33);
    for (number, row) in (1..).zip(&rows) {
        assert_eq!(row[0], format!("| S{number}"));
        let verdict = row[2];
        let tests = row[3];
        let explained = verdict.strip_prefix("partly: ").or_else(|| verdict.strip_prefix("no: ")).is_some();
        assert!(explained || (verdict == "yes" && tests.contains('`')), "{row:?}");
    }
}

fn read(module: &Path, into: &mut String) {
    for entry in fs::read_dir(module).unwrap().map(Result::unwrap) {
        let path = entry.path();
        if path.is_dir() {
            read(&path, into);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            into.push_str(&fs::read_to_string(&path).unwrap());
        }
    }
}
