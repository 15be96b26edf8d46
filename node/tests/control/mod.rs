//! Control plane decisions without sockets: the replicated state, placement, and failure storms on a thousand nodes.

mod placement;
mod reconcile;
mod state;
mod storms;
