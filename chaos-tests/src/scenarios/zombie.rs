//! Zombies at the two moments that matter for fencing. Each is partitioned from its peers when it resumes, so only Kafka
//! can reveal that it was replaced.
//!
//! In the first scenario the owner is paused after Kafka has acknowledged all records of its transaction, before EndTxn.
//! Another node takes over, which aborts the open transaction and unblocks consumers. Then the zombie sends its commit
//! and tries to write what it still receives.
//!
//! In the second the owner dies, and its standby is paused between applying the assignment and `init_transactions`. A
//! third node takes over with a later epoch and writes, and then the zombie initialises last. Kafka lets the last init
//! win, so only the epoch check after the init keeps the zombie from writing.

use std::{fs, path::PathBuf, time::Duration};

use anyhow::{Context as _, Result};
use rand::{RngExt as _, rngs::StdRng};

use crate::{
    fixture::{CONNECTOR, Fixture, FixtureOptions},
    harness::{
        ArmedFailpoint, FailpointAction,
        firewall::DropRule,
        network::{Host, Network},
        sleep_for, wait_for,
    },
    invariants::Invariant,
    scenario::{Scenario, ScenarioInfo, Unproven, proof},
};

/// The moment at which the zombie is paused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Zombie {
    MidTransaction,
    BeforeInit,
}

/// How long the zombie stays paused after another owner, which delivers within a second, was assigned. This is within
/// Kafka's transaction timeout (10 s), since only then could the zombie still commit its transaction.
const OUTLIVED_MS: std::ops::RangeInclusive<u64> = 1_000..=3_000;
/// The leader's timeout for a silent node, plus a margin for a loaded machine.
const REPLACED_MAX: Duration = Duration::from_secs(10);
/// Timeout for a takeover after the cluster has lost two of three nodes and regained one.
const TAKEN_OVER_MAX: Duration = Duration::from_secs(30);
/// Time within which an unfenced zombie would read the topic's tail and write.
const WRITES_MAX: Duration = Duration::from_secs(4);
/// Timeout for the zombie to initialise its producer, and for another node to open a new one afterwards.
const INIT_TIMEOUT: Duration = Duration::from_secs(20);

impl Scenario for Zombie {
    fn facts(&self) -> ScenarioInfo {
        match self {
            Self::MidTransaction => ScenarioInfo {
                silence_ms_max: Some(2_500),
                needs_root: true,
                needs_faulty_node: true,
                ..ScenarioInfo::new(
                    "zombie-mid-transaction",
                    &[7],
                    "the owner is paused before EndTxn and resumes after a takeover",
                )
            },
            Self::BeforeInit => ScenarioInfo {
                invariants: Invariant::REPORTED,
                needs_root: true,
                needs_faulty_node: true,
                ..ScenarioInfo::new(
                    "zombie-before-init",
                    &[8],
                    "a successor is paused before initialising its producer and resumes after another takeover",
                )
            },
        }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        Ok(FixtureOptions { network: true, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let outlived = Duration::from_millis(random.random_range(OUTLIVED_MS));
        match self {
            Self::MidTransaction => mid_transaction(fixture, outlived),
            Self::BeforeInit => before_init(fixture, outlived),
        }
    }
}

fn mid_transaction(fixture: &mut Fixture, outlived: Duration) -> Result<()> {
    let roles = fixture.roles()?;
    fixture.fault(&format!("stop {} before EndTxn", roles.owner));
    let zombie = ArmedFailpoint::new(&fixture.cluster, &roles.owner, "owner.after_produce", FailpointAction::Stop)?;
    zombie.wait_hit(&mut fixture.cluster).context(Unproven)?;
    // Do not wait until the new owner delivers: if it failed to fence the zombie, it would wait for the open transaction
    // to time out, and the zombie could no longer commit.
    wait_for("another owner to be assigned", REPLACED_MAX, || {
        (fixture.cluster.admin.connector(CONNECTOR).ok()?.status?.epoch > roles.epoch).then_some(())
    })?;
    sleep_for(outlived);
    let network = fixture.network()?;
    let host = isolate(&network, &roles.owner)?;
    let news = LogFollower::of(fixture, &roles.owner);
    zombie.release(&fixture.cluster)?;
    // A fenced zombie gets an error from Kafka almost at once; an unfenced one keeps writing.
    news.wait("event=writer.interrupted", WRITES_MAX);
    proof(host.heal()? > 0, "no packet was dropped: the partition had no effect")?;
    Ok(())
}

fn before_init(fixture: &mut Fixture, outlived: Duration) -> Result<()> {
    let roles = fixture.roles()?;
    let zombie = ArmedFailpoint::new(&fixture.cluster, &roles.standby, "opening.before_init", FailpointAction::Stop)?;
    fixture.fault(&format!("kill {}, stop {} before its init", roles.owner, roles.standby));
    fixture.cluster.kill(&roles.owner)?;
    zombie.wait_hit(&mut fixture.cluster)?;
    // Partition it now: otherwise the next assignment would wait in its sockets and arrive before its init.
    let network = fixture.network()?;
    let host = isolate(&network, &roles.standby)?;
    // Only one of three nodes is left, and assigning another owner needs a quorum.
    fixture.cluster.start_node(&roles.owner)?;
    let rightful = wait_for("an owner other than the zombie", TAKEN_OVER_MAX, || {
        let rightful = fixture.wait_new_owner(roles.epoch).ok()?.owner;
        (rightful != roles.standby).then_some(rightful)
    })?;
    sleep_for(outlived);
    // Pause the rightful owner, so that its next init cannot fence the zombie before that has had a chance to write.
    let zombies = LogFollower::of(fixture, &roles.standby);
    let nodes = network.hosts().iter().map(Host::name);
    let others: Vec<_> =
        nodes.filter(|name| *name != roles.standby).map(|name| LogFollower::of(fixture, name)).collect();
    fixture.cluster.pause(&rightful)?;
    zombie.release(&fixture.cluster)?;
    let initialised = zombies.wait("producer.opened", INIT_TIMEOUT);
    // A node that correctly confirms its epoch is blocked by the partition; one that does not writes almost at once.
    zombies.wait("event=writer.live", WRITES_MAX);
    fixture.cluster.resume(&rightful)?;
    // The zombie has fenced the rightful owner. Either that node opens a new producer, or the leader has replaced it during its pause.
    let recovered =
        wait_for("another producer", INIT_TIMEOUT, || others.iter().any(|log| log.has("writer.opened")).then_some(()));
    proof(host.heal()? > 0, "no packet was dropped: the partition had no effect")?;
    proof(initialised, "the zombie did not initialise its producer")?;
    recovered.context("no other node has opened a producer since the zombie was released")
}

/// Partitions a node from its peers, leaving it only Kafka and the feed.
fn isolate<'a>(network: &'a Network, node: &str) -> Result<&'a Host> {
    let host = network.host(node)?;
    for peer in network.hosts().iter().filter(|peer| peer.name() != node) {
        host.partition(DropRule::both(peer))?;
    }
    Ok(host)
}

/// A node's log from now on. Its events cannot be used, because those of a partitioned node do not reach the leader.
struct LogFollower {
    log: PathBuf,
    from: usize,
}

impl LogFollower {
    fn of(fixture: &Fixture, node: &str) -> Self {
        let log = fixture.cluster.dir().join(format!("{node}.log"));
        let from = fs::read(&log).map_or(0, |text| text.len());
        Self { log, from }
    }

    fn has(&self, text: &str) -> bool {
        let log = fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(log.get(self.from..).unwrap_or_default()).contains(text)
    }

    /// Waits for the text, and returns whether it appeared in time.
    fn wait(&self, text: &str, limit: Duration) -> bool {
        wait_for(text, limit, || self.has(text).then_some(())).is_ok()
    }
}
