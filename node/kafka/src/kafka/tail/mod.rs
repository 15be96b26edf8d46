//! Reads the tail of a topic for all streams of a writer at once: what the predecessor committed after the last ack
//! that the new owner knows of. `pipeline` keeps a `TailReader` warm and reads once per takeover, after its own
//! producer is open. Records are returned as stamped, without interpretation. `reading` does the work, on a dedicated
//! thread. `history` searches whole partitions for what they say about one stream's completeness.

mod found;
mod history;
mod location;
mod reader;
mod reading;
mod scan;

pub use found::{StreamTail, Tail, TailRecord};
pub use history::read_history;
pub use location::{HistoryScope, StreamLocation};
pub use reader::TailReader;
pub use scan::{ScanRange, ScannedRecord, scan_records};
