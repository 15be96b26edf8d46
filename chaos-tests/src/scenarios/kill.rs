//! A node is killed with SIGKILL under traffic and restarted; each kill waits until the stream is redundant again. The
//! victim is the owner, the standby, the Raft leader, or both owner and leader. Nothing may be lost, duplicated or
//! reordered, and the topic may be silent only for the duration of the takeover.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rand::rngs::StdRng;

use crate::{
    fixture::{Fixture, FixtureOptions},
    harness::{KafkaOptions, sleep_for},
    scenario::{Scenario, ScenarioInfo},
};

/// Only a release build is fast enough for the bounds on silence.
const IS_MEASURED: bool = !cfg!(debug_assertions);
/// Until Java's optimising compiler has taken its ciphers, a broker with TLS may fall behind a feed of 5,000 messages a second.
const TLS_WARM_UP: Duration = Duration::from_secs(60);

/// The node to kill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kill {
    /// The owner, after arranging that it is not the Raft leader.
    Owner,
    Standby,
    /// The Raft leader, when it does not own the stream.
    Leader,
    OwnerAndLeader,
    /// The owner of a connector with transforms. The next owner must produce the same records from the same messages.
    OwnerConverting,
    /// The owner of a connector that routes to topics by timestamp.
    OwnerDated,
    /// The owner, with TLS and authentication on all listeners.
    OwnerProtected,
    /// The owner, with Kafka requiring authentication and granting only the necessary permissions.
    OwnerWithRights,
}

/// A repeated message becomes a dead letter: its key is a plain number, from which no field can be extracted. Every other
/// record gets a header and a key, and is partitioned by that key. Values are unchanged, so the verifier recognises them.
pub(super) const TRANSFORMS: &[(&str, &str)] = &[
    ("twinfeed.value.format", "json"),
    ("transforms", "hot,number,refused,key,plain,header"),
    ("transforms.hot.type", "org.apache.kafka.connect.transforms.ValueToKey"),
    ("transforms.hot.fields", "hot"),
    ("transforms.number.type", "org.apache.kafka.connect.transforms.ExtractField$Key"),
    ("transforms.number.field", "hot"),
    ("transforms.refused.type", "org.apache.kafka.connect.transforms.ExtractField$Key"),
    ("transforms.refused.field", "hot"),
    ("transforms.key.type", "org.apache.kafka.connect.transforms.ValueToKey"),
    ("transforms.key.fields", "n"),
    ("transforms.plain.type", "org.apache.kafka.connect.transforms.ExtractField$Key"),
    ("transforms.plain.field", "n"),
    ("transforms.header.type", "org.apache.kafka.connect.transforms.InsertHeader"),
    ("transforms.header.header", "venue"),
    ("transforms.header.value.literal", "test"),
    ("topic.creation.default.partitions", "4"),
];

/// Routes by era, so that the verifier knows the topic name on any date.
const DATED: &[(&str, &str)] = &[
    ("transforms", "dated"),
    ("transforms.dated.type", "org.apache.kafka.connect.transforms.TimestampRouter"),
    ("transforms.dated.timestamp.format", "G"),
];

impl Scenario for Kill {
    fn facts(&self) -> ScenarioInfo {
        match self {
            Self::Owner => ScenarioInfo {
                silence_ms_max: Some(500),
                ..ScenarioInfo::new("kill-owner", &[1], "kill -9 of the owner, which is not the Raft leader")
            },
            Self::Standby => ScenarioInfo {
                silence_ms_max: Some(500),
                ..ScenarioInfo::new("kill-standby", &[2], "kill -9 of the standby")
            },
            Self::Leader => ScenarioInfo {
                silence_ms_max: Some(500),
                ..ScenarioInfo::new("kill-leader", &[3], "kill -9 of the Raft leader, which owns no stream")
            },
            Self::OwnerAndLeader => ScenarioInfo {
                silence_ms_max: Some(1_500),
                ..ScenarioInfo::new(
                    "kill-owner-and-leader",
                    &[4],
                    "kill -9 of the owner, which is also the Raft leader",
                )
            },
            Self::OwnerConverting => ScenarioInfo {
                silence_ms_max: Some(500),
                ..ScenarioInfo::new(
                    "kill-owner-converting",
                    &[1],
                    "kill -9 of the owner of a connector with transforms and dead letters",
                )
            },
            Self::OwnerDated => ScenarioInfo {
                silence_ms_max: Some(500),
                ..ScenarioInfo::new(
                    "kill-owner-dated",
                    &[1],
                    "kill -9 of the owner of a connector with a TimestampRouter",
                )
            },
            Self::OwnerProtected => ScenarioInfo {
                silence_ms_max: Some(500),
                ..ScenarioInfo::new("kill-owner-protected", &[1], "kill -9 of the owner; nodes and clients use TLS")
            },
            // The takeover includes TLS handshakes and SCRAM logins.
            Self::OwnerWithRights => ScenarioInfo {
                silence_ms_max: Some(1_000),
                ..ScenarioInfo::new(
                    "kill-owner-with-rights",
                    &[1],
                    "kill -9 of the owner; Kafka requires TLS, SCRAM and ACLs",
                )
            },
        }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        let (transforms, further_topics) = match self {
            Self::OwnerConverting => (TRANSFORMS, Vec::new()),
            Self::OwnerDated => (DATED, vec!["-AD".to_owned()]),
            _ => Default::default(),
        };
        let connector = transforms.iter().map(|(key, value)| (*key, (*value).to_owned())).collect();
        let kafka = if *self == Self::OwnerWithRights {
            KafkaOptions::Guarded { long_lived: IS_MEASURED }
        } else {
            KafkaOptions::Shared
        };
        let dead_letters = *self == Self::OwnerConverting;
        let protected = *self == Self::OwnerProtected;
        Ok(FixtureOptions { connector, further_topics, dead_letters, kafka, protected, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, _random: &mut StdRng) -> Result<()> {
        if *self == Self::OwnerWithRights && IS_MEASURED && fixture.faults() == 0 {
            sleep_for(TLS_WARM_UP);
        }
        arrange(fixture, *self)?;
        let roles = fixture.roles()?;
        let victim = match self {
            Self::Leader => &fixture.cluster.leader()?,
            Self::Standby => &roles.standby,
            _ => &roles.owner,
        };
        fixture.wait_traffic()?;
        fixture.fault(&format!("kill {victim}"));
        fixture.cluster.kill(victim)?;
        if *victim == roles.owner {
            fixture.wait_new_owner(roles.epoch)?;
        }
        // Keep it down until the others have noticed: an immediate restart would be a milder fault.
        fixture.wait_down(victim)?;
        fixture.cluster.start_node(victim)
    }

    fn epilogue(&self, fixture: &mut Fixture) -> Result<()> {
        if *self != Self::OwnerConverting {
            return Ok(());
        }
        ensure!(fixture.cluster.total("twinfeed_dead_letters_total")? > 0.0, "no message became a dead letter");
        Ok(())
    }
}

/// Moves the stream so that its owner is, or is not, the Raft leader, as the scenario requires.
fn arrange(fixture: &Fixture, scenario: Kill) -> Result<()> {
    let owner = fixture.roles()?.owner;
    let leader = fixture.cluster.leader()?;
    let elsewhere = fixture.cluster.nodes.iter().map(|n| &n.name).find(|n| **n != leader).context("one node only")?;
    match scenario {
        Kill::OwnerAndLeader if owner != leader => fixture.move_to(&leader),
        Kill::OwnerAndLeader | Kill::Standby => Ok(()),
        _ if owner == leader => fixture.move_to(elsewhere),
        _ => Ok(()),
    }
}
