//! The Twinfeed daemon: it runs streams and serves the APIs, with the crates that docs/architecture.md lists.
//!
//! | subject | files |
//! |---|---|
//! | start-up and shutdown; recovery from one survivor | `node.rs`, `node/`; `node/recover.rs` |
//! | starting and stopping writers; a connector's keys on their way to the writer | `worker/mod.rs`; `worker/start.rs` |
//! | merging slow writers, separating a fast stream | `worker/regrouping.rs` decides, and `worker/moves.rs` acts |
//! | running a writer against feed, relay and Kafka | `pipeline/actor.rs` |
//! | takeovers; Kafka's errors | `pipeline/producer_init.rs`, `pipeline/tails.rs`; `pipeline/failure.rs` |
//! | cursors; gap flags; checkpoints | `pipeline/cursors.rs`; `pipeline/ledger.rs`; `pipeline/actor/history.rs` |
//! | requests for fills and order books | `pipeline/rules.rs`, `pipeline/actor/fetching.rs` |
//! | backlogs on disk | `spill/disk.rs` |
//! | the operator's use cases | `admin/`; the effect of a change in `admin/effect.rs`, size limits in `admin/validation.rs` |
//! | authenticating a request | `api/guard.rs` |
//! | gRPC | `api/grpc/`, with the messages in `api/grpc/convert.rs` |
//! | Kafka Connect's REST API | `api/connect/resource.rs` (routes), `api/connect/openapi.json` |
//! | errors of the APIs | `admin/error.rs`, mapped in `api/grpc/status.rs` and `api/connect/error.rs` |
//! | status page | `api/page/` (endpoints), `../page/` (browser) |
//!
//! A module imports only from a lower level, which `../tests/layering.rs` enforces. The levels span the daemon's crates:
//!
//! | level | in this crate | in the crates below |
//! |---|---|---|
//! | 0 | | `model`, `telemetry`; `supervise`, `clock`, `queue` and `faults` of runtime |
//! | 1 | | `net` |
//! | 2 | `taps`, `spill` | `websocket`; `control`, `events`, `relay_session` and `access` of cluster; `records` and `coverage` of kafka |
//! | 3 | `probe` | `raft`, `relay` and `health` of cluster; `kafka` and `aws` of kafka |
//! | 4 | `pipeline`, `admin` | `coordinator` of cluster; `registry` of tasks |
//! | 5 | `worker`, `api` | `settings`; `task` of tasks |
//! | 6 | `node`, `healthcheck` | `tools` |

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

// The released paths of modules that are now in other crates. The daemon imports them from those crates.
pub use twinfeed_cluster::{access, control, coordinator, events, raft, relay, relay_session};
pub use twinfeed_kafka::{aws, kafka, records};
pub use twinfeed_model as model;
pub use twinfeed_runtime::{clock, faults, queue, supervise};
pub use twinfeed_settings as config;
pub use twinfeed_telemetry as telemetry;
pub use twinfeed_tools as tools;
pub use twinfeed_websocket as feed;
