//! Zombies at the two moments that fencing is about, each cut off from its peers when it goes on: only Kafka can tell it that
//! it was replaced. In the first story the owner is stopped when Kafka has acknowledged every record of its transaction and
//! EndTxn has not been sent; another node takes over, which frees the readers from the open transaction; then the zombie
//! sends its commit, and would write what it goes on receiving. In the second the owner dies, its standby is stopped with
//! the assignment applied and before its `init_transactions`; a third takes over under a later epoch and writes; then the
//! zombie initialises last. Kafka lets the last init win, so only the check behind the init keeps it from writing at its old
//! epoch.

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

/// When the zombie was stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Zombie {
    MidTransaction,
    BeforeInit,
}

/// Stopped for so long after another owner was named, which delivers within a second: still within Kafka's transaction
/// timeout (10 s), as only then the zombie's transaction could be committed by it.
const OUTLIVED_MS: std::ops::RangeInclusive<u64> = 1_000..=3_000;
/// The leader's patience with a silent node, with a margin for a loaded machine.
const REPLACED_MAX: Duration = Duration::from_secs(10);
/// The cluster has lost two of three nodes and got one back.
const TAKEN_OVER_MAX: Duration = Duration::from_secs(30);
/// A zombie that may write reads the topic's tail and writes within this.
const WRITES_MAX: Duration = Duration::from_secs(4);
/// The zombie initialises its producer within this, and another node then opens a new one.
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
                    "the owner is stopped before EndTxn and goes on after a takeover",
                )
            },
            Self::BeforeInit => Facts {
                invariants: Invariant::REPORTED,
                needs_root: true,
                needs_faulty_node: true,
                ..Facts::new(
                    "zombie-before-init",
                    &[8],
                    "a successor is stopped before its init and goes on after another's",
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
    // Not until it delivers: one that has not fenced the zombie would wait for Kafka to end the open transaction, and the
    // zombie's time would be over.
    wait_for("another owner to be named", REPLACED_MAX, || {
        (stage.cluster.admin.connector(CONNECTOR).ok()?.status?.epoch > roles.epoch).then_some(())
    })?;
    let_pass(outlived);
    let network = stage.network()?;
    let host = cut_off(&network, &roles.owner)?;
    let news = News::of(stage, &roles.owner);
    zombie.release(&stage.cluster)?;
    // Kafka tells one that is fenced within moments; another goes on writing.
    news.wait("event=writer.interrupted", WRITES_MAX);
    proof(host.heal()? > 0, "no packet was dropped: nothing was cut")?;
    Ok(())
}

fn before_init(stage: &mut Stage, outlived: Duration) -> Result<()> {
    let roles = stage.roles()?;
    let zombie = Armed::new(&stage.cluster, &roles.standby, "opening.before_init", Action::Stop)?;
    stage.fault(&format!("kill {}, stop {} before its init", roles.owner, roles.standby));
    stage.cluster.kill(&roles.owner)?;
    zombie.wait_hit(&mut stage.cluster)?;
    // Word of its successor must not come before its init, and would wait in its sockets.
    let network = stage.network()?;
    let host = cut_off(&network, &roles.standby)?;
    // One of three is left: without a second there is no quorum to name another owner.
    stage.cluster.start_node(&roles.owner)?;
    let rightful = wait_for("an owner other than the zombie", TAKEN_OVER_MAX, || {
        let rightful = stage.wait_new_owner(roles.epoch).ok()?.owner;
        (rightful != roles.standby).then_some(rightful)
    })?;
    let_pass(outlived);
    // Its successor's next init must not come before it has written what it has.
    let zombies = News::of(stage, &roles.standby);
    let nodes = network.hosts().iter().map(Host::name);
    let others: Vec<_> = nodes.filter(|name| *name != roles.standby).map(|name| News::of(stage, name)).collect();
    stage.cluster.pause(&rightful)?;
    zombie.release(&stage.cluster)?;
    let initialised = zombies.wait("producer.opened", FELT_MAX);
    // A node that confirms as it should is held up by the cut; one that does not writes within moments.
    zombies.wait("event=writer.live", WRITES_MAX);
    stage.cluster.resume(&rightful)?;
    // The zombie has fenced the rightful owner. Either that node opens a new producer, or the leader has replaced it during its pause.
    let recovered =
        wait_for("another producer", FELT_MAX, || others.iter().any(|log| log.has("writer.opened")).then_some(()));
    proof(host.heal()? > 0, "no packet was dropped: nothing was cut")?;
    proof(initialised, "the zombie did not initialise its producer")?;
    recovered.context("no other node has opened a producer since the zombie was released")
}

/// Cuts a node off from its peers: only Kafka and the feed are left to it.
fn cut_off<'a>(network: &'a Network, node: &str) -> Result<&'a Host> {
    let host = network.host(node)?;
    for peer in network.hosts().iter().filter(|peer| peer.name() != node) {
        host.cut(Cut::both(peer))?;
    }
    Ok(host)
}

/// What a node logs from now on. Not its events: those of a node that is cut off reach nobody.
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

    /// Whether it came in time.
    fn wait(&self, text: &str, limit: Duration) -> bool {
        wait_for(text, limit, || self.has(text).then_some(())).is_ok()
    }
}
