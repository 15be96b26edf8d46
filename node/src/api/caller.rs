//! The caller that the guard passes to a handler, and the details that the handler records for the audit log.

use std::sync::{Arc, OnceLock};

use tonic::{Request, Status};

use super::status::{self, Subject};
use crate::access::Principal;

/// Attached to every request that the guard has admitted. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Caller {
    pub(super) principal: Arc<Principal>,
    account: Arc<AuditDetails>,
}

/// Audit details of a call. The first value set for each field is kept.
#[derive(Debug, Default)]
struct AuditDetails {
    /// Kind and name.
    subject: OnceLock<(&'static str, String)>,
    change: OnceLock<AuditedChange>,
}

/// The values before and after a change, without secrets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct AuditedChange {
    pub(super) before: String,
    pub(super) after: String,
}

impl Caller {
    pub(super) fn new(principal: Principal) -> Self {
        Self { principal: Arc::new(principal), account: Arc::default() }
    }

    /// Records the subject of the call.
    pub(super) fn note_subject(&self, subject: Subject<'_>) {
        // A call that makes two changes, such as one that rolls itself back, is logged with the first.
        let _ = self.account.subject.set((subject.kind, subject.name.to_owned()));
    }

    /// Records the change that is about to be made.
    pub(super) fn note_change(&self, change: AuditedChange) {
        let _ = self.account.change.set(change);
    }

    pub(super) fn subject(&self) -> Option<Subject<'_>> {
        self.account.subject.get().map(|(kind, name)| Subject { kind, name })
    }

    pub(super) fn change(&self) -> Option<&AuditedChange> {
        self.account.change.get()
    }
}

/// Splits a request into its caller and its message.
///
/// # Errors
/// When the guard has not admitted the request: a service without its guard rejects every call.
pub(super) fn split_request<T>(mut request: Request<T>) -> Result<(Caller, T), Status> {
    let caller = request.extensions_mut().remove::<Caller>();
    let caller = caller.ok_or_else(|| Status::internal("internal error: the call bypassed authentication"))?;
    Ok((caller, request.into_inner()))
}

/// Like [`split_request`], for a request that names a connector.
///
/// # Errors
/// When the caller may not access the connector, whether or not it exists.
pub(super) fn split_connector_request<T>(
    request: Request<T>,
    name: impl Fn(&T) -> &str,
) -> Result<(Caller, T), Status> {
    let (caller, request) = split_request(request)?;
    let connector = name(&request);
    caller.note_subject(Subject::connector(connector));
    caller.principal.check_access(connector).map_err(|denial| status::of_denial(&denial))?;
    Ok((caller, request))
}
