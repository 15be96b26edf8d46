//! Bounds of the cluster state. Every replica must refuse alike, so they are constants of the log format, not options:
//! raising one needs a new version of the cluster, lowering one must not touch what is stored already.

use crate::model::ids::Epoch;

/// Highest floor of epochs: what is above it lasts longer than any log.
pub(super) const EPOCH_FLOOR_MAX: Epoch = Epoch(1 << 62);
/// Longest name of a cluster, node or connector, and longest address or zone, in bytes.
pub(super) const NAME_BYTES_MAX: usize = 255;
/// Longest request id in bytes; a UUID has 36.
pub(super) const REQUEST_ID_BYTES_MAX: usize = 128;
/// Most members, dead ones included until they are removed.
pub(super) const NODES_MAX: usize = 64;
/// Most connectors.
pub(super) const CONNECTORS_MAX: usize = 10_000;
/// Writers that connectors share, per node: each costs a producer, its threads and its transactions, and their streams move together.
/// Below that number a new connector has a writer to itself, unless its topic has one for each node.
pub(super) const SHARED_WRITERS_PER_NODE: usize = 8;
/// A smaller cluster gives a topic as many as one of so many nodes, which it may become.
pub(super) const WRITERS_FOR_TOPIC_MIN: usize = 3;
/// With so many connectors in each of its writers a topic gets a further one, while there are any.
pub(super) const FILLED_FOR_TOPIC: usize = 64;
/// A writer may have so many connectors more than twice those of the others, for the sake of a topic that it writes to already.
pub(super) const CROWD_FOR_TOPIC: usize = 8;
/// Connectors of a writer whose topics are looked at for that: a creation must not take longer where there are thousands.
pub(super) const LATEST_LOOKED_AT: usize = 64;
/// Largest configuration of one connector: sum of its keys and values in bytes. Real ones have about 2 KiB; the rest is
/// room for inline certificates. An entry must also fit one append between nodes, see `raft::network`.
pub(super) const CONFIG_BYTES_MAX: usize = 256 * 1024;
/// Largest sum of all configurations in bytes: the state is held in memory and sent as one snapshot.
pub(super) const CONFIGS_BYTES_MAX: usize = 32 * 1024 * 1024;
/// How long an outcome is remembered for a repeated request id, in milliseconds: 24 h.
pub(super) const REQUEST_AGE_MS_MAX: u64 = 24 * 60 * 60 * 1000;
/// Most remembered outcomes, oldest forgotten first.
pub(super) const REQUESTS_MAX: usize = 4096;
/// Outcomes that are kept whatever their age: one proposer with a clock days ahead must not erase the memory that makes
/// a retry over an election safe.
pub(super) const REQUESTS_KEPT_MIN: usize = 512;
/// Most tokens, those that were revoked or have expired included while there is room for them.
pub(super) const TOKENS_MAX: usize = 1024;
/// Most removed node ids remembered. An id is random and never comes back, so this only refuses late zombies.
pub(super) const REMOVED_NODES_MAX: usize = 1024;
