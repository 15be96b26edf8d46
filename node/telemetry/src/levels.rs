//! Log levels that can be changed at run time. `logging` creates them at startup, and the admin API changes them.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, PoisonError},
};

use tracing::level_filters::LevelFilter;
use tracing_subscriber::{EnvFilter, Registry, reload::Handle};

use super::targets::translate_filter;

/// The logger for every target that has no level of its own.
const ROOT: &str = "root";
/// The loggers that can be set, each including its descendants. The Kafka client's own log has a separate name.
const LOGGERS: [&str; 15] = [
    ROOT,
    "openraft",
    "twinfeed::kafka",
    "twinfeed_node",
    "twinfeed_node::admin",
    "twinfeed_node::api",
    "twinfeed_node::coordinator",
    "twinfeed_node::events",
    "twinfeed_node::feed",
    "twinfeed_node::kafka",
    "twinfeed_node::node",
    "twinfeed_node::pipeline",
    "twinfeed_node::raft",
    "twinfeed_node::relay",
    "twinfeed_node::worker",
];

/// The levels of the process's log. Cheap to clone.
#[derive(Clone)]
pub struct Levels {
    /// The configured directives.
    configured: Arc<str>,
    changed: Arc<Mutex<BTreeMap<&'static str, LevelChange>>>,
    filter: Handle<EnvFilter, Registry>,
}

#[derive(Debug, Clone, Copy)]
struct LevelChange {
    level: LevelFilter,
    at_ms: u64,
}

/// A logger and its current level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Logger {
    pub name: &'static str,
    pub level: LevelFilter,
    /// `None` if the level is still as configured.
    pub changed_at_ms: Option<u64>,
}

impl Levels {
    pub(super) fn new(configured: &str, filter: Handle<EnvFilter, Registry>) -> Self {
        Self { configured: configured.into(), changed: Arc::default(), filter }
    }

    /// Returns all loggers.
    pub fn loggers(&self) -> Vec<Logger> {
        let changed = self.changed.lock().unwrap_or_else(PoisonError::into_inner);
        let directives = directives(&self.configured, &changed);
        let logger = |name: &&'static str| Logger {
            name,
            level: level(&directives, name),
            changed_at_ms: changed.get(*name).map(|change| change.at_ms),
        };
        LOGGERS.iter().map(logger).collect()
    }

    /// Sets the level of a logger and its descendants, and returns their names. An unknown name changes nothing.
    pub fn set(&self, name: &str, level: LevelFilter, now_ms: u64) -> Vec<&'static str> {
        let is_meant = |logger: &&'static str| {
            *logger == name || logger.strip_prefix(name).is_some_and(|rest| rest.starts_with("::"))
        };
        let meant: Vec<&'static str> = LOGGERS.into_iter().filter(is_meant).collect();
        let mut changed = self.changed.lock().unwrap_or_else(PoisonError::into_inner);
        changed.extend(meant.iter().map(|logger| (*logger, LevelChange { level, at_ms: now_ms })));
        let filter = EnvFilter::builder().parse_lossy(translate_filter(&directives(&self.configured, &changed)));
        // Fails only if the subscriber is gone, and then nothing is logged anyway.
        let _ = self.filter.reload(filter);
        meant
    }
}

impl fmt::Debug for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.loggers()).finish()
    }
}

/// Appends the changes to the configured directives: for the same target, the later directive wins.
fn directives(configured: &str, changed: &BTreeMap<&'static str, LevelChange>) -> String {
    let directive = |(name, change): (&&'static str, &LevelChange)| match *name {
        ROOT => format!(",{}", change.level),
        name => format!(",{name}={}", change.level),
    };
    let changed: String = changed.iter().map(directive).collect();
    format!("{configured}{changed}")
}

/// Returns the level of the most specific directive. Span and field directives are ignored: they cover no whole logger.
fn level(directives: &str, name: &str) -> LevelFilter {
    let mut best = (0, LevelFilter::ERROR);
    for directive in directives.split(',').map(str::trim).filter(|directive| !directive.contains(['[', '{'])) {
        let (target, level) = directive.split_once('=').unwrap_or(match directive.parse::<LevelFilter>() {
            Ok(_) => ("", directive),
            Err(_) => (directive, "trace"),
        });
        if name.starts_with(target)
            && target.len() >= best.0
            && let Ok(level) = level.parse()
        {
            best = (target.len(), level);
        }
    }
    best.1
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::reload;

    use super::*;

    fn levels(configured: &str) -> (Levels, reload::Layer<EnvFilter, Registry>) {
        let (layer, handle) = reload::Layer::new(EnvFilter::builder().parse_lossy(configured));
        (Levels::new(configured, handle), layer)
    }

    fn level_of(levels: &Levels, name: &str) -> LevelFilter {
        levels.loggers().into_iter().find(|logger| logger.name == name).expect("a logger").level
    }

    #[test]
    fn the_longest_directive_wins_and_a_change_applies_to_descendants() {
        let (levels, _layer) = levels("info,openraft=off,twinfeed_node::raft=debug");
        assert_eq!(level_of(&levels, "root"), LevelFilter::INFO);
        assert_eq!(level_of(&levels, "openraft"), LevelFilter::OFF);
        assert_eq!(level_of(&levels, "twinfeed_node::raft"), LevelFilter::DEBUG);
        let changed = levels.set("twinfeed_node", LevelFilter::WARN, 7);
        assert!(changed.contains(&"twinfeed_node::raft") && !changed.contains(&"root"), "{changed:?}");
        assert_eq!(level_of(&levels, "twinfeed_node::raft"), LevelFilter::WARN);
        assert_eq!(level_of(&levels, "twinfeed::kafka"), LevelFilter::INFO);
        assert_eq!(levels.set("root", LevelFilter::ERROR, 8), ["root"]);
        assert_eq!(level_of(&levels, "twinfeed::kafka"), LevelFilter::ERROR);
        assert!(levels.set("org.apache.kafka", LevelFilter::ERROR, 9).is_empty());
    }
}
