//! Step-by-step tests of the writer, mostly with one stream.

mod apart;
mod differing_lines;
mod first_start;
mod house;
mod limits;
mod membership;
mod numbered_feeds;
mod outage;
mod pauses;
#[path = "../../../../dedup/tests/simulation/prng.rs"]
#[expect(dead_code, reason = "the larger simulations use the rest")]
mod prng;
mod spilling;
mod stand_in;
mod takeovers;
mod usual;
