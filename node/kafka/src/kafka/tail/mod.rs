//! Reads the tail of a topic for all streams of a writer at once: what the predecessor committed after the last ack
//! that the new owner knows of. `pipeline` keeps a `TailReader` warm and reads once per takeover, after its own
//! producer is open. Records are returned as stamped, without interpretation. `reading` does the work, on a dedicated
//! thread. `history` searches whole partitions for what they say about one stream's completeness, and `scan` reads its
//! records for a fill.

mod found;
mod history;
mod location;
mod reader;
mod reading;
mod scan;

pub use found::{StreamTail, Tail, TailRecord};
pub(super) use history::ledger_record;
pub(crate) use history::{Extent, HistoryReader};
pub use location::{HistoryScope, StreamLocation};
pub use reader::TailReader;
pub(crate) use reading::read_failure;
pub(crate) use scan::ScanStart;
