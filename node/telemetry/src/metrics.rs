//! `Metrics`: the handle through which modules increment counters and a scrape is rendered. `node.rs` creates it once,
//! and it is cheap to clone. Stream and cluster metrics are not counted here but derived from reports; see `derived`.

use std::{fmt, sync::Arc};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeLabelSet, text},
    metrics::{counter::Counter, family::Family, info::Info},
    registry::{Metric, Registry},
};

use super::{
    compat::{CompatCollector, CompatNames},
    derived::Derived,
    exposition::{self, Exposition},
    facts::{Facts, Risks},
    process::Process,
};

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct HttpLabels {
    path: &'static str,
    code: u16,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct JobLabels {
    kind: &'static str,
    outcome: &'static str,
}

/// All metrics of the process. Cheap to clone.
#[derive(Clone)]
pub struct Metrics {
    inner: Arc<Inner>,
}

struct Inner {
    registry: Registry,
    process: Registry,
    foreign: Registry,
    derived: Arc<Derived>,
    leader_changes: Counter,
    http_requests: Family<HttpLabels, Counter>,
    jobs_ended: Family<JobLabels, Counter>,
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

/// A shared collector: the registry owns its collectors, but this one's source is set later.
#[derive(Debug)]
struct Shared(Arc<Derived>);

impl Collector for Shared {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        self.0.encode(encoder)
    }
}

impl Metrics {
    /// Creates the metrics of the node `node_name`, which runs build `version`.
    pub fn new(node_name: &str, version: &str) -> Self {
        Self::with_compat(node_name, version, &[])
    }

    /// Like [`Self::new`], with compatibility metrics in addition.
    pub fn with_compat(node_name: &str, version: &str, compat_names: &[CompatNames]) -> Self {
        let mut registry = Registry::with_prefix("twinfeed");
        let build = Info::new([("version".to_owned(), version.to_owned())]);
        registry.register("build", "The running build", build);
        let derived = Arc::new(Derived { node_name: node_name.to_owned(), ..Derived::default() });
        registry.register_collector(Box::new(Shared(Arc::clone(&derived))));
        let leader_changes = add(&mut registry, "raft_leader_changes", "Leader changes this node saw");
        let http_requests = add(&mut registry, "http_requests", "HTTP requests served, by path and status code");
        let jobs_ended = add(&mut registry, "tasks_ended", "Supervised tasks that ended, by kind and outcome");
        let mut process = Registry::with_prefix("process");
        process.register_collector(Box::new(Process::started_now()));
        let mut foreign = Registry::default();
        if !compat_names.is_empty() {
            let compat_names = compat_names.to_vec();
            foreign.register_collector(Box::new(CompatCollector { derived: Arc::clone(&derived), compat_names }));
        }
        let inner = Inner { registry, process, foreign, derived, leader_changes, http_requests, jobs_ended };
        Self { inner: Arc::new(inner) }
    }

    /// Sets the source of facts, which is called at every scrape. Only the first call has an effect.
    pub fn derive_from(&self, source: impl Fn() -> Facts + Send + Sync + 'static) {
        let _ = self.inner.derived.source.set(Box::new(source));
    }

    /// Sets the source of the health model's verdicts, like [`Self::derive_from`].
    pub fn derive_risks_from(&self, source: impl Fn() -> Risks + Send + Sync + 'static) {
        let _ = self.inner.derived.risks.set(Box::new(source));
    }

    /// Sets the source of the reports of this node's tasks, like [`Self::derive_from`].
    pub fn derive_tasks_from(&self, source: impl Fn() -> Vec<super::TaskFacts> + Send + Sync + 'static) {
        let _ = self.inner.derived.tasks.set(Box::new(source));
    }

    /// Sets the source of the Unix time from which this node warns of a certificate's expiry, like [`Self::derive_from`].
    #[doc(hidden)]
    pub fn derive_certificate_warning_from(&self, source: impl Fn() -> Option<u64> + Send + Sync + 'static) {
        let _ = self.inner.derived.certificate_warning_s.set(Box::new(source));
    }

    /// Returns the current verdicts.
    pub(super) fn risks(&self) -> Risks {
        self.inner.derived.risks()
    }

    /// Returns the current facts.
    pub(super) fn facts(&self) -> Facts {
        self.inner.derived.facts()
    }

    /// Counts a change of the Raft leader.
    pub fn leader_changed(&self) {
        self.inner.leader_changes.inc();
    }

    /// Counts a served HTTP request. `path` is the route, never client input.
    pub fn http_handled(&self, path: &'static str, code: u16) {
        self.inner.http_requests.get_or_create(&HttpLabels { path, code }).inc();
    }

    /// Counts an ended job.
    pub fn task_ended(&self, kind: &'static str, outcome: &'static str) {
        self.inner.jobs_ended.get_or_create(&JobLabels { kind, outcome }).inc();
    }

    /// Renders all metrics in the requested format.
    pub fn render(&self, exposition: Exposition) -> String {
        let mut text = String::with_capacity(64 * 1024);
        let written = text::encode_registry(&mut text, &self.inner.registry)
            .and_then(|()| text::encode_registry(&mut text, &self.inner.process))
            .and_then(|()| text::encode_registry(&mut text, &self.inner.foreign))
            .and_then(|()| text::encode_eof(&mut text));
        written.expect("writing to a String cannot fail");
        exposition::finish(text, exposition)
    }
}

fn add<M: Metric + Default + Clone>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

#[cfg(test)]
#[path = "metrics_test.rs"]
mod tests;
