//! The libFuzzer entry point. `TWINFEED_FUZZ` selects the target; `just fuzz` builds and runs it.

#![no_main]
#![allow(unsafe_code, reason = "libFuzzer calls the target through a C symbol")]

#[path = "../websocket/tests/feed/kit.rs"]
mod kit;
mod targets;

use std::{env, sync::OnceLock};

use libfuzzer_sys::fuzz_target;

static TARGET: OnceLock<fn(&[u8])> = OnceLock::new();

fuzz_target!(|bytes: &[u8]| {
    let target = TARGET.get_or_init(|| {
        let name = env::var("TWINFEED_FUZZ").unwrap_or_default();
        let found = targets::TARGETS.iter().find(|(target, _)| *target == name);
        found.unwrap_or_else(|| panic!("unknown target in TWINFEED_FUZZ: {name:?}")).1
    });
    target(bytes);
});
