//! The modules of the Twinfeed daemon, in layers. Imports must point to a strictly lower level; `tests/layering.rs`
//! enforces it. Most modules are in the crates below this one, and are imported here under the names that they were released with.
//!
//! | level | modules |
//! |---|---|
//! | 0 | `model` shared types · `telemetry` metrics and logs · `supervise` background jobs · `clock` · `queue` byte-bounded channel · `faults` for tests |
//! | 1 | `net` outbound connections and HTTP |
//! | 2 | `control` state machine · `feed` WebSocket input · `records` message conversion · `coverage` the ledger in records · `events` event log · `relay_session` channels · `access` permissions · `taps` live message listeners · `spill` backlogs on disk |
//! | 3 | `raft` replicated log · `kafka` fenced producer · `relay` standby to owner · `health` condition of streams and nodes · `aws` login to Amazon MSK · `probe` works out a feed's keys |
//! | 4 | `pipeline` one actor per writer · `coordinator` assignments, on the leader · `registry` schemas for converters · `admin` the operator's use cases |
//! | 5 | `worker` runs this node's roles · `task` file and database tasks · `config` configuration file and environment · `api` gRPC, REST, page and probes |
//! | 6 | `node` composition root · `tools` demo, feed, verify · `healthcheck` queries a health probe |

mod admin;
pub mod api;
mod deprecated;
pub mod healthcheck;
pub mod node;
pub mod pipeline;
mod probe;
pub mod spill;
pub mod taps;
pub mod worker;

use twinfeed_cluster::health;
pub use twinfeed_cluster::{access, control, coordinator, events, raft, relay, relay_session};
use twinfeed_kafka::coverage;
pub use twinfeed_kafka::{aws, kafka, records};
pub use twinfeed_model as model;
use twinfeed_net as net;
pub use twinfeed_runtime::{clock, faults, queue, supervise};
pub use twinfeed_settings as config;
use twinfeed_tasks::{registry, task};
pub use twinfeed_telemetry as telemetry;
pub use twinfeed_tools as tools;
pub use twinfeed_websocket as feed;
