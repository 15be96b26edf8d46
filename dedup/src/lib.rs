//! Merges the two copies of a stream into one, so that any node can fail without a message being lost or duplicated.
//!
//! The owner of a stream runs a [`Merge`]. It takes the frames of both subscriptions, finds the new messages, returns
//! them in batches, and reports commits to the standby. The standby runs a [`Retention`]. It keeps every frame until the
//! owner resolves it, and is passed to [`Merge::take_over`] when the standby becomes the owner.
//!
//! This crate is pure: it has no sockets, clock, randomness or runtime. Time is an argument (`now_ms`, from any
//! monotonic clock), and payloads are opaque.
//!
//! For the design, see `docs/architecture.md`, ADR 4 (matching) and ADR 9 (subscriptions that fall behind) in `docs/adr/`.
//! `tests/takeover_simulation.rs` runs it through random kills, reconnects and silences.
//!
//! | subject | files |
//! |---|---|
//! | fingerprints; new or duplicate | `identify.rs`; `merge.rs` |
//! | alignment | `alignment.rs`, `evidence.rs`, `merge/joins.rs` |
//! | whether a frame is held, written or discarded | `hold_rules.rs` |
//! | a subscription that is behind | `lag.rs` |
//! | completeness and gap bounds | `ledger.rs`, with its inputs in `merge/marks.rs` |
//! | cursors and distributed feeds | `merge/delivery.rs` |
//! | the standby's frames; a takeover | `retention.rs`; `merge/takeover.rs` |
#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod accounting;
mod acks;
mod alignment;
mod bug;
mod chain;
mod deprecated;
mod distinct_cut;
mod evidence;
mod fingerprint;
mod history;
mod hold_rules;
mod identify;
mod inspector;
mod joining;
mod lag;
mod ledger;
mod mark;
mod member;
mod merge;
mod message;
mod notice;
mod options;
mod overlap;
mod probation;
mod queue;
mod ranges;
mod record;
mod recurring;
mod retention;
mod ring;
mod shape;
mod shrink;
mod silence;
mod slots;
pub mod snapshot;
mod window;

pub use accounting::{DiscardReason, FrameCounts};
#[cfg(feature = "faults")]
pub use bug::{Experiment, LedgerBug, MergeBug};
pub use deprecated::*;
pub use fingerprint::{Fingerprint, FrameKind};
pub use identify::{Fields, MessageIdentity, PointerError, Predecessor, SequenceFields, SequenceRange, pointer_names};
pub use inspector::Inspector;
pub use ledger::Gap;
pub use mark::{Confirmation, Mark};
pub use member::Side;
pub use merge::{Merge, TakeoverContinuity, TakeoverTimes};
pub use message::{Ack, Resolved, ToStandby};
pub use notice::{Ignored, MergeStatus, MessageShare, Notice, Observed, UnmatchedMessage};
pub use options::{Delivery, Distinct, MergeOptions};
pub use ranges::Ranges;
pub use record::{Frame, HeldBytes, Record, RecordId, SubscriptionId, TailRecord};
pub use retention::{Dropped, ReconciledSpill, Retention, SpillReconciler};
pub use shape::Shape;
pub use snapshot::SnapshotError;
