//! Step-by-step tests of the writer, mostly with one stream.
#![allow(deprecated, reason = "these tests use the released interface, and so test its adapters too")]

mod batch_size;
mod defaults;
mod differing_subscriptions;
mod first_start;
mod limits;
mod local_secondary;
mod membership;
mod numbered_feeds;
mod outage;
mod owner_fixture;
mod pauses;
#[path = "../../../../dedup/tests/simulation/prng.rs"]
#[expect(dead_code, reason = "the larger simulations use the rest")]
mod prng;
mod quarantine;
mod spilling;
mod splitting;
mod takeovers;
