//! A foreign producer that takes over one of the cluster's transactional ids, as a copy of the cluster would.

use std::time::Duration;

use anyhow::{Context as _, Result};
use rdkafka::{
    ClientConfig,
    producer::{BaseProducer, Producer as _},
};

/// An open transaction must end first, which librdkafka checks twice a second.
const INIT_MAX: Duration = Duration::from_secs(10);

/// Fences the current producer of this id.
pub(super) fn fence(bootstrap: &str, transactional_id: &str) -> Result<()> {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("transactional.id", transactional_id)
        .create()
        .context("cannot create the foreign producer")?;
    producer
        .init_transactions(INIT_MAX)
        .with_context(|| format!("the foreign producer cannot take over {transactional_id}"))
}
