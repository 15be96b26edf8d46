//! Creates and deletes topics directly in Kafka, as an operator would.

use anyhow::{Result, anyhow};
use rdkafka::{
    ClientConfig,
    admin::{AdminClient, AdminOptions, NewTopic, TopicReplication, TopicResult},
    client::DefaultClientContext,
};

/// Creates a topic with one partition and these settings.
pub fn create_topic(bootstrap: &str, topic: &str, settings: &[(&str, &str)]) -> Result<()> {
    create_topics(bootstrap, &[topic], settings)
}

pub fn create_topics(bootstrap: &str, topics: &[&str], settings: &[(&str, &str)]) -> Result<()> {
    create_partitioned(bootstrap, topics, 1, settings)
}

pub(super) fn create_partitioned(
    bootstrap: &str,
    topics: &[&str],
    partitions: i32,
    settings: &[(&str, &str)],
) -> Result<()> {
    let new = topics.iter().map(|topic| {
        let new = NewTopic::new(topic, partitions, TopicReplication::Fixed(1));
        settings.iter().fold(new, |new, (key, value)| new.set(key, value))
    });
    done(wait(admin(bootstrap)?.create_topics(&new.collect::<Vec<_>>(), &AdminOptions::new()))??)
}

pub fn delete_topic(bootstrap: &str, topic: &str) -> Result<()> {
    delete_topics(bootstrap, &[topic])
}

pub fn delete_topics(bootstrap: &str, topics: &[&str]) -> Result<()> {
    done(wait(admin(bootstrap)?.delete_topics(topics, &AdminOptions::new()))??)
}

fn admin(bootstrap: &str) -> Result<AdminClient<DefaultClientContext>> {
    Ok(ClientConfig::new().set("bootstrap.servers", bootstrap).create()?)
}

fn done(outcome: Vec<TopicResult>) -> Result<()> {
    outcome.into_iter().try_for_each(|each| each.map(drop)).map_err(|(topic, code)| anyhow!("{topic}: {code}"))
}

fn wait<T>(future: impl Future<Output = T>) -> Result<T> {
    Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(future))
}
