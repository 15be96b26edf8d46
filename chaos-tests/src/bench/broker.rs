//! The broker for measurements, which has the JVM options that Kafka ships with.

use std::{sync::OnceLock, time::Duration};

use anyhow::Result;

use super::{TYPICAL_RATE, baseline::PacedLoop, topics::Topics};
use crate::{broker::Broker, harness::sleep_for};

/// Java's optimising compiler takes a method after some thousand calls, and most methods are called once for each request.
const WARM_UP: Duration = Duration::from_secs(60);
const WARM_UP_TOPICS: usize = 4;

/// Returns the broker's address. The first call starts it and warms it up, unless the environment names a running one.
pub fn warm() -> Result<&'static str> {
    static WARMED: OnceLock<()> = OnceLock::new();
    let broker = Broker::shared_as(true);
    if broker.pid().is_some() && WARMED.set(()).is_ok() {
        let topics = Topics::create(broker.bootstrap(), WARM_UP_TOPICS)?;
        let load = PacedLoop::start(broker.bootstrap(), &topics.names, TYPICAL_RATE, Duration::ZERO)?;
        sleep_for(WARM_UP);
        load.stop()?;
    }
    Ok(broker.bootstrap())
}
