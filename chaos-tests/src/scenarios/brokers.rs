//! Faults of a three-broker cluster in which every topic has three replicas and needs two acks: one broker is killed
//! and restarted; all are restarted in turn, as in an upgrade; the transaction coordinator is killed or paused during
//! `EndTxn`; two brokers are killed, leaving too few replicas. The writer must wait, determine the outcome of its
//! transaction, and write everything once.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rand::{RngExt as _, rngs::StdRng};
use rdkafka::{
    ClientConfig,
    producer::{BaseProducer, BaseRecord, Producer as _},
};

use crate::{
    broker::TRANSACTION_STATE,
    fixture::{Fixture, FixtureOptions},
    harness::{
        KafkaOptions, create_topic,
        kafka_proxy::{Api, RequestFault},
        sleep_for, wait_for,
    },
    scenario::{Scenario, ScenarioInfo, Unproven, proof},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Brokers {
    /// Any one of the three.
    Killed,
    /// Each in turn, by SIGTERM, waiting in between until all replicas are in sync.
    Rolled,
    CoordinatorKilled,
    CoordinatorFrozen,
    /// Two of three, leaving fewer replicas than `min.insync.replicas`.
    TooFew,
}

const DOWN_MS: std::ops::RangeInclusive<u64> = 1_000..=6_000;
/// Pause between a broker's exit and its start, which briefly saturates the machine. A real broker has its own machine.
const STOPPED: Duration = Duration::from_secs(1);
const REACHED_MAX: Duration = Duration::from_secs(90);

impl Scenario for Brokers {
    fn facts(&self) -> ScenarioInfo {
        let (name, row, description): (_, &'static [u8], _) = match self {
            Self::Killed => ("kill-broker", &[19], "kill -9 and restart of one of three brokers"),
            Self::Rolled => ("rolling-brokers", &[19], "rolling restart of three brokers with SIGTERM"),
            Self::CoordinatorKilled => {
                ("kill-coordinator", &[20], "kill -9 of the transaction coordinator during EndTxn")
            }
            Self::CoordinatorFrozen => {
                ("freeze-coordinator", &[20], "SIGSTOP of the transaction coordinator during EndTxn")
            }
            Self::TooFew => ("too-few-replicas", &[23], "kill -9 of two of three brokers: below min.insync.replicas"),
        };
        let facts = ScenarioInfo { faults_per_stage: 5, needs_all: true, ..ScenarioInfo::new(name, row, description) };
        match self {
            // A write may meet a former partition leader and a former coordinator, and librdkafka waits 500 ms after each.
            Self::Rolled => ScenarioInfo { faults_per_stage: 3, silence_ms_max: Some(1_500), ..facts },
            _ => facts,
        }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        let proxied = matches!(self, Self::CoordinatorKilled | Self::CoordinatorFrozen);
        // With three controllers, killing two brokers would also lose the controller quorum, and out-of-sync replicas
        // would go undetected.
        let controllers = if *self == Self::TooFew { 1 } else { 3 };
        Ok(FixtureOptions { kafka: KafkaOptions::Three { proxied, controllers }, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let down = Duration::from_millis(random.random_range(DOWN_MS));
        match self {
            Self::Killed => kill(fixture, &[random.random_range(0..3)], down)?,
            Self::Rolled => roll(fixture)?,
            Self::TooFew => kill(fixture, &[1, 2], down)?,
            Self::CoordinatorKilled | Self::CoordinatorFrozen => self.coordinator(fixture, down, random)?,
        }
        let back_since = Instant::now();
        wait_back(fixture)?;
        if *self == Self::TooFew {
            wake_coordinator(fixture.kafka.three()?.bootstrap(), &format!("other-{}", random.random::<u64>()))?;
        }
        // Most of the silence is the brokers' own recovery time.
        let back_ms = back_since.elapsed().as_secs_f64() * 1_000.0;
        let longest = fixture.seen.figures.entry("brokers_back_ms_max".to_owned()).or_default();
        *longest = longest.max(back_ms);
        Ok(())
    }
}

impl Brokers {
    fn coordinator(self, fixture: &mut Fixture, down: Duration, random: &mut StdRng) -> Result<()> {
        let coordinator = wait_for("a transaction coordinator", REACHED_MAX, || {
            fixture.kafka.three().ok()?.transaction_coordinator()
        })?;
        fixture.fault(&format!("{} broker {coordinator} for {} ms", self.facts().name, down.as_millis()));
        fixture.kafka.proxies[coordinator].set(Api::EndTxn, RequestFault::HoldUntilReleased, 1);
        let proxy = &fixture.kafka.proxies[coordinator];
        wait_for("an EndTxn", REACHED_MAX, || (proxy.held() > 0).then_some(())).context(Unproven)?;
        // If the request is released before the fault, the coordinator may process it without responding. Otherwise it
        // does not get the request in time.
        let before = random.random_bool(0.5);
        if before {
            fixture.kafka.proxies[coordinator].release();
        }
        if self == Self::CoordinatorKilled {
            fixture.kafka.three()?.kill(coordinator);
        } else {
            fixture.kafka.three()?.pause(coordinator)?;
        }
        if !before {
            fixture.kafka.proxies[coordinator].release();
        }
        sleep_for(down);
        if self == Self::CoordinatorKilled {
            fixture.kafka.three()?.restart(coordinator)?;
        } else {
            fixture.kafka.three()?.resume(coordinator)?;
        }
        Ok(())
    }
}

/// Waits until all brokers respond and every replica is in sync.
fn wait_back(fixture: &mut Fixture) -> Result<()> {
    let topic = fixture.topic.clone();
    let brokers = fixture.kafka.three()?;
    (0..3).try_for_each(|broker| brokers.wait_answer(broker))?;
    brokers.wait_members(3)?;
    let is_in_sync = |topic: &&str| brokers.in_sync_of(topic) == Some(3);
    wait_for("all replicas to be in sync", REACHED_MAX, || {
        [&topic, TRANSACTION_STATE].iter().all(is_in_sync).then_some(())
    })
}

/// Commits another client's transaction to a new topic. If the coordinator has failed to record the end of a transaction for lack
/// of replicas, it tries again only when it sends the next markers, or after the broker's `request.timeout.ms` of 30 s.
fn wake_coordinator(bootstrap: &str, name: &str) -> Result<()> {
    create_topic(bootstrap, name, &[("min.insync.replicas", "1")])?;
    let producer: BaseProducer =
        ClientConfig::new().set("bootstrap.servers", bootstrap).set("transactional.id", name).create()?;
    producer.init_transactions(REACHED_MAX)?;
    producer.begin_transaction()?;
    producer.send(BaseRecord::<(), _>::to(name).payload(name)).map_err(|(error, _)| error)?;
    Ok(producer.commit_transaction(REACHED_MAX)?)
}

fn roll(fixture: &mut Fixture) -> Result<()> {
    fixture.fault("restart brokers 0, 1 and 2, one after the other");
    for broker in 0..3 {
        let brokers = fixture.kafka.three()?;
        brokers.stop(broker)?;
        sleep_for(STOPPED);
        brokers.restart(broker).with_context(|| format!("broker {broker}"))?;
        wait_back(fixture)?;
    }
    fixture.fault_over();
    Ok(())
}

fn kill(fixture: &mut Fixture, victims: &[usize], down: Duration) -> Result<()> {
    fixture.fault(&format!("kill brokers {victims:?} for {} ms", down.as_millis()));
    let brokers = fixture.kafka.three()?;
    for victim in victims {
        brokers.kill(*victim);
        proof(!brokers.is_alive(*victim), &format!("broker {victim} survived SIGKILL"))?;
    }
    sleep_for(down);
    for victim in victims {
        brokers.restart(*victim).with_context(|| format!("broker {victim}"))?;
    }
    Ok(())
}
