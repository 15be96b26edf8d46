//! The demo's Kafka: a real cluster given by the user, or librdkafka's in-process mock.

use std::time::Duration;

use rdkafka::{
    ClientConfig,
    consumer::{BaseConsumer, Consumer as _},
    mocking::MockCluster,
    producer::DefaultProducerContext,
};

use super::Error;

/// The Kafka cluster to write to. The mock runs until this value is dropped.
pub(super) enum Kafka {
    Real(String),
    Mock(MockCluster<'static, DefaultProducerContext>),
}

impl Kafka {
    pub(super) fn start(bootstrap: Option<String>, topic: &str) -> Result<Self, Error> {
        let Some(bootstrap) = bootstrap else {
            let mock = MockCluster::new(1).map_err(Error::Mock)?;
            mock.create_topic(topic, 1, 1).map_err(Error::Mock)?;
            return Ok(Self::Mock(mock));
        };
        Ok(Self::Real(bootstrap))
    }

    pub(super) fn bootstrap(&self) -> String {
        match self {
            Self::Real(bootstrap) => bootstrap.clone(),
            Self::Mock(mock) => mock.bootstrap_servers(),
        }
    }

    /// Returns the number of records that the mock has received, including those that it has deleted since. Blocks.
    pub(super) fn received_by_mock(&self, topic: &str) -> Option<u64> {
        let Self::Mock(mock) = self else { return None };
        let consumer: BaseConsumer =
            ClientConfig::new().set("bootstrap.servers", mock.bootstrap_servers()).create().ok()?;
        let (_, end) = consumer.fetch_watermarks(topic, 0, Duration::from_secs(10)).ok()?;
        end.try_into().ok()
    }

    /// Returns a note for the user on what this Kafka can demonstrate.
    pub(super) fn note(&self) -> &'static str {
        match self {
            Self::Real(_) => "Kafka: a real cluster; zombies are fenced, aborted transactions stay invisible.",
            Self::Mock(_) => {
                "Kafka: librdkafka's in-process mock. It does not fence zombies and it exposes aborted records. The kills\n\
                 are real, but protection against a paused owner needs a real Kafka: use --bootstrap HOST:PORT."
            }
        }
    }
}
