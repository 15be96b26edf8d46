//! What the nodes of a cluster do together: the replicated state (`control`) and its log (`raft`), the leader's
//! assignments (`coordinator`), the relay from a standby to an owner, the event log, permissions, and the health that
//! follows from all of these. This crate knows neither Kafka nor the WebSocket client.
//!
//! | subject | files |
//! |---|---|
//! | applying a command; its limits; repeated requests | `control/state.rs`; `control/limits.rs`; `control/requests.rs` |
//! | placing streams, second standbys and tasks | `control/placement.rs`, `control/second_standby.rs`, `control/task_placement.rs` |
//! | which writer a connector has | `control/state/sharing.rs`, `control/state/own_writer.rs`, `control/state/merging.rs` |
//! | what a node must start or stop | `control/reconcile.rs` |
//! | failure detection | `coordinator/failure_detector.rs`, `coordinator/watchdog.rs`; the nodes' reports in `coordinator/facts.rs` |
//! | planned moves | `coordinator/handover.rs`, `coordinator/leave.rs`, `coordinator/rolling_update.rs`, `coordinator/damping.rs` |
//! | rebalancing | `control/balance.rs` (what), `coordinator/balance.rs` (when) |
//! | proposals; the log; its encryption; elections | `raft/handle.rs`; `raft/log_store.rs`; `raft/seal.rs`; `raft/campaign.rs` |
//! | first start, membership | `raft/first_start.rs`, `raft/driver.rs`, `raft/leader.rs` |
//! | recovery from one survivor | `raft/recovery.rs`, `raft/recovery_plan.rs`; stopping the old nodes in `raft/superseded.rs` |
//! | relay from standby to owner | `relay/client.rs`, `relay/server.rs`, `relay/convert.rs` |
//! | at risk; connector state; status text | `health/stream.rs`; `health/condition.rs`; `health/messages.rs` |
//! | authentication; OpenID Connect; the role that a method needs | `access/authenticator.rs`; `access/issuer.rs`; `access/methods.rs` |

pub mod access;
pub mod control;
pub mod coordinator;
mod deprecated;
pub mod events;
pub mod health;
pub mod raft;
pub mod relay;
pub mod relay_session;
