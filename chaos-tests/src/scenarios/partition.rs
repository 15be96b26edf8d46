//! Network partitions. Each node runs in its own network namespace, where iptables drops packets silently: connections
//! stay open but receive nothing. The owner is isolated from its peers, Kafka, the feed or its standby; a node cannot
//! receive or cannot send; the leader is left in a minority; all links flap. Two nodes must never both write, a minority
//! must refuse changes, nothing may be lost, and the cluster must recover once the partition heals.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};

use crate::{
    fixture::{CONNECTOR, Fixture, FixtureOptions, Roles},
    harness::{
        firewall::{Direction, DropRule, Peer},
        network::{Host, Network},
        sleep_for, wait_for,
    },
    invariants::Invariant,
    scenario::{Scenario, ScenarioInfo, proof},
};

/// The kind of partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NetworkPartition {
    /// The owner keeps Kafka and its feed, so it is a zombie that writes until it is fenced.
    OwnerFromPeers,
    OwnerFromKafka,
    OwnerFromFeed,
    /// The same while the standby's subscription may still be in its preamble, so that the merge holds its frames back.
    OwnerFromFeedEarly,
    /// Both remain reachable for all others.
    OwnerFromStandby,
    /// A node can send to its peers but not receive.
    CannotReceive,
    /// A node can receive from its peers but not send.
    CannotSend,
    /// The leader owns the stream and is isolated.
    LeaderInMinority,
    /// All links between nodes go up and down.
    FlappingMesh,
}

const LASTS_MS: std::ops::RangeInclusive<u64> = 4_000..=12_000;
/// Ping interval and pong timeout, which together bound the time to detect a dead feed connection.
const PING_MS: u64 = 1_500;
/// Timeout for the median latency to normalise. The first records wait for the first owner; while they dominate, Kafka
/// appears slow, and an owner is rightly given more time.
const STARTED_MAX: Duration = Duration::from_secs(20);
const USUAL_MS_MAX: f64 = 100.0;
/// The default `twinfeed.dedup.span.ms`: the time for which a new subscription may be in its preamble.
const PREAMBLE_MAX: Duration = Duration::from_secs(10);
const FLAPS_FOR: Duration = Duration::from_secs(20);
const FLAP_MS: std::ops::RangeInclusive<u64> = 500..=5_000;

impl Scenario for NetworkPartition {
    fn facts(&self) -> ScenarioInfo {
        let (name, rows, description): (_, &'static [u8], _) = match self {
            Self::OwnerFromPeers => (
                "isolate-owner-from-peers",
                &[10],
                "the owner is partitioned from its peers but still reaches Kafka and the feed",
            ),
            Self::OwnerFromKafka => {
                ("isolate-owner-from-kafka", &[11, 18], "the owner's connections to Kafka are half-open")
            }
            Self::OwnerFromFeed => {
                ("isolate-owner-from-feed", &[12, 18], "the owner's connection to the feed is half-open")
            }
            Self::OwnerFromFeedEarly => (
                "isolate-owner-from-feed-early",
                &[12, 18],
                "the owner's connection to the feed is half-open just after the standby has subscribed",
            ),
            Self::OwnerFromStandby => {
                ("isolate-owner-from-standby", &[18], "the connections between owner and standby are half-open")
            }
            Self::CannotReceive => {
                ("one-way-deaf", &[13], "one-way partition: a node can send to its peers but not receive")
            }
            Self::CannotSend => {
                ("one-way-mute", &[13], "one-way partition: a node can receive from its peers but not send")
            }
            Self::LeaderInMinority => {
                ("leader-in-minority", &[14], "the leader owns the stream and is partitioned from all peers")
            }
            Self::FlappingMesh => ("flapping-mesh", &[15], "links between nodes go up and down for 20 s"),
        };
        let silence_ms_max = match self {
            Self::OwnerFromFeed | Self::OwnerFromStandby => Some(1_000),
            Self::FlappingMesh => None,
            _ => Some(2_500),
        };
        // Several faults at once may lose messages that only an isolated node had, and that must be reported.
        let invariants = if *self == Self::FlappingMesh { Invariant::REPORTED } else { Invariant::ALL };
        // Damping delays a second replacement of a live owner, to prevent flapping. Only a first fault is early.
        let faults_per_stage = if matches!(self, Self::OwnerFromKafka | Self::OwnerFromFeedEarly) { 1 } else { 5 };
        ScenarioInfo {
            silence_ms_max,
            invariants,
            faults_per_stage,
            needs_root: true,
            needs_all: true,
            ..ScenarioInfo::new(name, rows, description)
        }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        // Short timeouts only where needed: on a busy machine, late pongs would be an additional fault.
        let keys = ["twinfeed.websocket.ping.interval.ms", "twinfeed.websocket.pong.timeout.ms"];
        let connector = keys.into_iter().filter(|_| self.cuts_feed()).map(|key| (key, PING_MS.to_string())).collect();
        Ok(FixtureOptions { network: true, connector, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        if *self == Self::FlappingMesh {
            return flap(fixture, random);
        }
        if *self == Self::LeaderInMinority {
            let leader = fixture.cluster.leader()?;
            if fixture.roles()?.owner != leader {
                fixture.move_to(&leader)?;
            }
        }
        let roles = fixture.roles()?;
        let victim = self.victim(fixture, &roles, random)?;
        let network = fixture.network()?;
        let cuts = self.drop_rules(fixture, &network, &roles, &victim)?;
        let lasts = Duration::from_millis(random.random_range(LASTS_MS)).max(self.lasts_min());
        let admin = fixture.cluster.node(&victim)?.admin.clone();
        fixture.cluster.admin.try_last(&admin);
        fixture.wait_traffic()?;
        if *self == Self::OwnerFromFeed && fixture.faults() == 0 {
            sleep_for(PREAMBLE_MAX);
        }
        if *self == Self::OwnerFromKafka {
            wait_for("the latency to normalise after the start", STARTED_MAX, || has_started(fixture).then_some(()))?;
        }
        fixture.fault(&format!("{} {victim} for {} ms", self.facts().name, lasts.as_millis()));
        let host = network.host(&victim)?;
        let began = Instant::now();
        cuts.iter().try_for_each(|cut| host.partition(*cut))?;
        self.watch(fixture, &roles, &victim);
        sleep_for(lasts.saturating_sub(began.elapsed()));
        proof(host.heal()? > 0, "no packet was dropped: the partition had no effect")?;
        Ok(())
    }
}

fn has_started(fixture: &Fixture) -> bool {
    let status = fixture.cluster.admin.connector(CONNECTOR).ok().and_then(|connector| connector.status);
    status.is_some_and(|status| status.latency_p50_ms > 0.0 && status.latency_p50_ms < USUAL_MS_MAX)
}

impl NetworkPartition {
    fn cuts_feed(self) -> bool {
        matches!(self, Self::OwnerFromFeed | Self::OwnerFromFeedEarly)
    }

    /// Returns the minimum duration of the partition that lets the expected reaction happen.
    fn lasts_min(self) -> Duration {
        Duration::from_millis(if self.cuts_feed() { 4 * PING_MS } else { 0 })
    }

    fn victim(self, fixture: &Fixture, roles: &Roles, random: &mut StdRng) -> Result<String> {
        if !matches!(self, Self::CannotReceive | Self::CannotSend) {
            return Ok(roles.owner.clone());
        }
        let names: Vec<&String> = fixture.cluster.nodes.iter().map(|node| &node.name).collect();
        Ok((*names.choose(random).context("no nodes")?).clone())
    }

    fn drop_rules(self, fixture: &Fixture, network: &Network, roles: &Roles, victim: &str) -> Result<Vec<DropRule>> {
        let peers = || network.hosts().iter().filter(|host| host.name() != victim).map(Peer::from);
        let towards = |direction| peers().map(|peer| DropRule { direction, ..DropRule::both(peer) }).collect();
        Ok(match self {
            Self::OwnerFromPeers | Self::LeaderInMinority => towards(Direction::Both),
            Self::CannotReceive => towards(Direction::In),
            Self::CannotSend => towards(Direction::Out),
            Self::OwnerFromKafka => fixture.kafka.addresses()?.into_iter().map(DropRule::both).collect(),
            Self::OwnerFromFeed | Self::OwnerFromFeedEarly => {
                vec![DropRule::both(fixture.feed.address.parse::<std::net::SocketAddr>()?)]
            }
            Self::OwnerFromStandby => vec![DropRule::both(network.host(&roles.standby)?)],
            Self::FlappingMesh => Vec::new(),
        })
    }

    /// Checks the reactions that must happen during the partition.
    fn watch(self, fixture: &mut Fixture, roles: &Roles, victim: &str) {
        match self {
            Self::OwnerFromPeers | Self::OwnerFromKafka | Self::LeaderInMinority => {
                if let Err(error) = fixture.wait_new_owner(roles.epoch) {
                    fixture.add_finding(format!("{victim} was isolated but not replaced: {}", error.root_cause()));
                }
            }
            Self::OwnerFromFeed | Self::OwnerFromFeedEarly => {
                let since = fixture.seen.faults.last().map_or(0, |fault| fault.at_ms);
                let lost = wait_for("the loss of the subscription", Duration::from_millis(4 * PING_MS), || {
                    let events = fixture.cluster.admin.events().ok()?;
                    let its = |e: &&crate::harness::ClusterEvent| e.kind == "subscription.lost" && e.node == victim;
                    events.iter().filter(its).find(|e| e.at_ms >= since).map(drop)
                });
                if let Err(error) = lost {
                    fixture.add_finding(format!("a half-open feed was not noticed: {error}"));
                }
            }
            _ => {}
        }
        if self == Self::LeaderInMinority {
            self.check_minority_refuses(fixture, victim);
        }
    }

    /// A leader without its quorum must not acknowledge a change.
    fn check_minority_refuses(self, fixture: &mut Fixture, victim: &str) {
        let config = [("websocket.url", fixture.feed.url("a")), ("kafka.topic", format!("{}-ghost", fixture.topic))];
        let alone = fixture.cluster.node(victim).and_then(|node| fixture.cluster.admin.only_at(&node.admin));
        let created = alone.and_then(|admin| admin.create("ghost", &config));
        if created.is_ok() {
            fixture.add_finding(format!("the isolated {victim} acknowledged a new connector"));
        }
        if fixture.cluster.admin.connector("ghost").is_ok() {
            fixture.add_finding("the majority has a connector that was only requested from the minority".to_owned());
        }
    }
}

fn flap(fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
    let network = fixture.network()?;
    fixture.wait_traffic()?;
    fixture.fault("links between nodes flap");
    let began = Instant::now();
    let mut dropped = 0;
    while began.elapsed() < FLAPS_FOR {
        let cut = |from: &Host, to: &Host| from.partition(DropRule::both(to));
        for (n, from) in network.hosts().iter().enumerate() {
            for to in &network.hosts()[n + 1..] {
                if random.random_bool(0.5) {
                    cut(from, to)?;
                }
            }
        }
        sleep_for(Duration::from_millis(random.random_range(FLAP_MS)));
        dropped += network.heal()?;
        sleep_for(Duration::from_millis(random.random_range(FLAP_MS) / 2));
    }
    proof(dropped > 0, "no packet was dropped: the partitions had no effect")?;
    Ok(())
}
