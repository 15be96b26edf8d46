//! Frames and the events of a subscription, re-exported from the writer crate.

#[allow(deprecated, reason = "the released name stays available")]
pub use twinfeed_writer::frame::FeedEvent;
#[doc(hidden)]
pub use twinfeed_writer::frame::SubscriptionEvent;
pub use twinfeed_writer::frame::{EndKind, Frame, FrameKind};
