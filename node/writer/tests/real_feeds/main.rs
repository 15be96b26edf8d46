//! The guarantee on feeds as they really are: preambles, control messages, order books, sequence resets, slow and quiet streams.
//!
//! Two [`twinfeed_writer::Writer`]s run against a simulated server, relay and topic. `examples` holds named inputs, `random` draws feeds
//! and faults from a seed. `TWINFEED_SEEDS` sets the number of seeds, `TWINFEED_SEEDS_FROM` the first, and `TWINFEED_SEED` runs one and
//! prints its events.

#[path = "../../../../dedup/tests/simulation/agenda.rs"]
mod agenda;
mod cluster;
mod examples;
mod oracle;
#[path = "../../../../dedup/tests/simulation/prng.rs"]
mod prng;
mod random;
mod server;
