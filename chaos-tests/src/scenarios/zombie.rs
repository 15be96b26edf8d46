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
use rand::{Rng as _, rngs::StdRng};

use crate::{
    harness::{
        Action, Armed,
        firewall::Cut,
        let_pass,
        network::{Host, Network},
        wait_for,
    },
    invariants::Invariant,
    stage::{CONNECTOR, Stage, StageOptions},
    story::{Facts, Story, Unproven, proof},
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
const FELT_MAX: Duration = Duration::from_secs(20);

impl Story for Zombie {
    fn facts(&self) -> Facts {
        match self {
            Self::MidTransaction => Facts {
                silence_ms_max: Some(2_500),
                needs_root: true,
                needs_faulty_node: true,
                ..Facts::new(
                    "zombie-mid-transaction",
                    &[7],
                    "the owner is paused before EndTxn and resumes after a takeover",
                )
            },
            Self::BeforeInit => Facts {
                invariants: Invariant::REPORTED,
                needs_root: true,
                needs_faulty_node: true,
                ..Facts::new(
                    "zombie-before-init",
                    &[8],
                    "a successor is paused before initialising its producer and resumes after another takeover",
                )
            },
        }
    }

    fn stage(&self, _seed: u64) -> Result<StageOptions> {
        Ok(StageOptions { network: true, ..StageOptions::default() })
    }

    fn fault(&self, stage: &mut Stage, random: &mut StdRng) -> Result<()> {
        let outlived = Duration::from_millis(random.random_range(OUTLIVED_MS));
        match self {
            Self::MidTransaction => mid_transaction(stage, outlived),
            Self::BeforeInit => before_init(stage, outlived),
        }
    }
}

fn mid_transaction(stage: &mut Stage, outlived: Duration) -> Result<()> {
    let roles = stage.roles()?;
    stage.fault(&format!("stop {} before EndTxn", roles.owner));
    let zombie = Armed::new(&stage.cluster, &roles.owner, "owner.after_produce", Action::Stop)?;
    zombie.wait_hit(&mut stage.cluster).context(Unproven)?;
    // Do not wait until the new owner delivers: if it failed to fence the zombie, it would wait for the open transaction
    // to time out, and the zombie could no longer commit.
    wait_for("another owner to be assigned", REPLACED_MAX, || {
        (stage.cluster.admin.connector(CONNECTOR).ok()?.status?.epoch > roles.epoch).then_some(())
    })?;
    let_pass(outlived);
    let network = stage.network()?;
    let host = cut_off(&network, &roles.owner)?;
    let news = News::of(stage, &roles.owner);
    zombie.release(&stage.cluster)?;
    // A fenced zombie gets an error from Kafka almost at once; an unfenced one keeps writing.
    news.wait("event=writer.interrupted", WRITES_MAX);
    proof(host.heal()? > 0, "no packet was dropped: the partition had no effect")?;
    Ok(())
}

fn before_init(stage: &mut Stage, outlived: Duration) -> Result<()> {
    let roles = stage.roles()?;
    let zombie = Armed::new(&stage.cluster, &roles.standby, "opening.before_init", Action::Stop)?;
    stage.fault(&format!("kill {}, stop {} before its init", roles.owner, roles.standby));
    stage.cluster.kill(&roles.owner)?;
    zombie.wait_hit(&mut stage.cluster)?;
    // Partition it now: otherwise the next assignment would wait in its sockets and arrive before its init.
    let network = stage.network()?;
    let host = cut_off(&network, &roles.standby)?;
    // Only one of three nodes is left, and assigning another owner needs a quorum.
    stage.cluster.start_node(&roles.owner)?;
    let rightful = wait_for("an owner other than the zombie", TAKEN_OVER_MAX, || {
        let rightful = stage.wait_new_owner(roles.epoch).ok()?.owner;
        (rightful != roles.standby).then_some(rightful)
    })?;
    let_pass(outlived);
    // Pause the rightful owner, so that its next init cannot fence the zombie before that has had a chance to write.
    let zombies = News::of(stage, &roles.standby);
    let nodes = network.hosts().iter().map(Host::name);
    let others: Vec<_> = nodes.filter(|name| *name != roles.standby).map(|name| News::of(stage, name)).collect();
    stage.cluster.pause(&rightful)?;
    zombie.release(&stage.cluster)?;
    let initialised = zombies.wait("producer.opened", FELT_MAX);
    // A node that correctly confirms its epoch is blocked by the partition; one that does not writes almost at once.
    zombies.wait("event=writer.live", WRITES_MAX);
    stage.cluster.resume(&rightful)?;
    // The zombie has fenced the rightful owner. Either that node opens a new producer, or the leader has replaced it during its pause.
    let recovered =
        wait_for("another producer", FELT_MAX, || others.iter().any(|log| log.has("writer.opened")).then_some(()));
    proof(host.heal()? > 0, "no packet was dropped: the partition had no effect")?;
    proof(initialised, "the zombie did not initialise its producer")?;
    recovered.context("no other node has opened a producer since the zombie was released")
}

/// Partitions a node from its peers, leaving it only Kafka and the feed.
fn cut_off<'a>(network: &'a Network, node: &str) -> Result<&'a Host> {
    let host = network.host(node)?;
    for peer in network.hosts().iter().filter(|peer| peer.name() != node) {
        host.cut(Cut::both(peer))?;
    }
    Ok(host)
}

/// A node's log from now on. Its events cannot be used, because those of a partitioned node do not reach the leader.
struct News {
    log: PathBuf,
    from: usize,
}

impl News {
    fn of(stage: &Stage, node: &str) -> Self {
        let log = stage.cluster.dir().join(format!("{node}.log"));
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
