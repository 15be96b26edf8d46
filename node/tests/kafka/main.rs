//! The kafka room against a real broker: commits, fencing, takeover, the tail, topics. One broker for all tests of this
//! binary; each test has its own topic and transactional id.

mod conversion;
mod many;
mod markers;
mod outcome;
mod producer;
mod recovery;
mod rights;
mod single;
mod sizes;
mod support;
mod tail;
mod topic;
