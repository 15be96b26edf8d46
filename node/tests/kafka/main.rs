//! The `kafka` module against a real broker: commits, fencing, takeover, the tail, topics. The tests of this binary
//! share one broker; each has its own topic and transactional id.

mod acls;
mod conversion;
mod many;
mod markers;
mod outcome;
mod producer;
mod recovery;
mod single;
mod sizes;
mod support;
mod tail;
mod topic;
