//! Step-by-step tests of the writer, mostly with one stream. They run it as the daemon does (see `node`), unless a test
//! also names another `Mode`. Only `deprecated` uses the deprecated interface.

mod batch_size;
mod connection;
mod defaults;
mod deprecated;
mod differing_subscriptions;
mod first_start;
mod limits;
mod lists;
mod local_secondary;
mod membership;
mod node;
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
