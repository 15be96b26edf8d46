//! The delivery guarantee on realistic feeds: preambles, control messages, order books, sequence resets, slow and quiet streams.
//!
//! Two [`twinfeed_writer::Writer`]s run against a simulated server, relay and topic. `examples`, `late_relay` and `ordinary_servers`
//! hold named inputs; `random`, `redundancy`, `limits` and `silence` draw feeds (`contract`) and `faults` from a seed. `TWINFEED_SEEDS` sets the
//! number of seeds and `TWINFEED_SEEDS_FROM` the first. `TWINFEED_SEED` runs one and prints its events, and with `TWINFEED_FRAMES=1` also every
//! frame and record.

#[path = "../../../../dedup/tests/simulation/agenda.rs"]
mod agenda;
mod cluster;
mod completeness;
mod connections;
mod contract;
mod draw;
mod examples;
mod faults;
mod freezes;
mod late_relay;
mod limits;
mod oracle;
mod ordinary_servers;
#[path = "../../../../dedup/tests/simulation/prng.rs"]
mod prng;
mod random;
mod redundancy;
mod server;
mod silence;
