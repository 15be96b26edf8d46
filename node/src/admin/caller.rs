//! The caller of a use case, and what the use case records about the call for the audit log and the response.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering},
};

use twinfeed_cluster::access::Principal;

use super::{Error, Subject, audit::AuditedChange};

/// A caller whose role permits the call. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    pub(crate) principal: Arc<Principal>,
    /// The caller asks for reads from this node's own state, without a quorum.
    pub(super) wants_stale: bool,
    details: Arc<CallDetails>,
}

/// The first value set for each field is kept: a call that makes two changes, such as one that rolls itself back, is
/// logged with the first.
#[derive(Debug, Default)]
struct CallDetails {
    /// Kind and name.
    subject: OnceLock<(&'static str, String)>,
    change: OnceLock<AuditedChange>,
    is_stale: AtomicBool,
    is_dry_run: AtomicBool,
}

impl Caller {
    pub(crate) fn new(principal: Principal, wants_stale: bool) -> Self {
        Self { principal: Arc::new(principal), wants_stale, details: Arc::default() }
    }

    /// Makes a connector the subject of the call.
    ///
    /// # Errors
    /// When the caller may not access it, whether or not it exists.
    pub(crate) fn access(&self, connector: &str) -> Result<(), Error> {
        self.note_subject(Subject::connector(connector));
        Ok(self.principal.check_access(connector)?)
    }

    /// Records the subject of the call.
    pub(crate) fn note_subject(&self, subject: Subject<'_>) {
        self.details.subject.get_or_init(|| (subject.kind, subject.name.to_owned()));
    }

    /// Records the change that is about to be made.
    pub(super) fn note_change(&self, change: AuditedChange) {
        let _ = self.details.change.set(change);
    }

    pub(crate) fn note_dry_run(&self, is_dry_run: bool) {
        self.details.is_dry_run.store(is_dry_run, Ordering::Relaxed);
    }

    pub(crate) fn is_dry_run(&self) -> bool {
        self.details.is_dry_run.load(Ordering::Relaxed)
    }

    pub(super) fn note_stale(&self) {
        self.details.is_stale.store(true, Ordering::Relaxed);
    }

    pub(crate) fn subject(&self) -> Option<Subject<'_>> {
        self.details.subject.get().map(|(kind, name)| Subject { kind, name })
    }

    pub(crate) fn change(&self) -> Option<&AuditedChange> {
        self.details.change.get()
    }

    /// Whether the call was answered from a state that no quorum has confirmed.
    pub(crate) fn is_stale(&self) -> bool {
        self.details.is_stale.load(Ordering::Relaxed)
    }
}
