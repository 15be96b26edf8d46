//! A node is killed with SIGKILL under traffic, then started again, each time after the stream is redundant again.
//! Depending on the story the victim owns the stream, stands by, leads Raft, or leads and owns. Nothing may be lost,
//! doubled or reordered, and the topic is silent only as long as the takeover takes.

use anyhow::{Context as _, Result, ensure};
use rand::rngs::StdRng;

use crate::{
    harness::KafkaOptions,
    stage::{Stage, StageOptions},
    story::{Facts, Story},
};

/// Who is killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kill {
    /// The owner, when it does not lead Raft: the roles are arranged so.
    Owner,
    Standby,
    /// The Raft leader, when it does not own the stream.
    Leader,
    OwnerAndLeader,
    /// The owner of a connector with transforms: the next one makes the same records of the same messages.
    OwnerConverting,
    /// The owner of a connector whose topics follow the time.
    OwnerDated,
    /// The owner, where all listeners speak TLS and ask who calls.
    OwnerProtected,
    /// The owner, where Kafka asks who writes and lets nobody do more than it must.
    OwnerWithRights,
}

/// A repeated message ends as a dead letter: its key is a plain number, of which no field can be taken. Each other record gets a
/// header and a key, and goes to the partition of its key. All values stay as they came, by which they are recognised.
const TRANSFORMS: &[(&str, &str)] = &[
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

/// By the era, so that the verifier knows the topic whenever the story is played.
const DATED: &[(&str, &str)] = &[
    ("transforms", "dated"),
    ("transforms.dated.type", "org.apache.kafka.connect.transforms.TimestampRouter"),
    ("transforms.dated.timestamp.format", "G"),
];

impl Story for Kill {
    fn facts(&self) -> Facts {
        match self {
            Self::Owner => Facts {
                silence_ms_max: Some(500),
                ..Facts::new("kill-owner", &[1], "kill -9 of the owner, which does not lead Raft")
            },
            Self::Standby => {
                Facts { silence_ms_max: Some(500), ..Facts::new("kill-standby", &[2], "kill -9 of the standby") }
            }
            Self::Leader => Facts {
                silence_ms_max: Some(500),
                ..Facts::new("kill-leader", &[3], "kill -9 of the Raft leader, which owns nothing")
            },
            Self::OwnerAndLeader => Facts {
                silence_ms_max: Some(1_500),
                ..Facts::new("kill-owner-and-leader", &[4], "kill -9 of the node that owns the stream and leads Raft")
            },
            Self::OwnerConverting => Facts {
                silence_ms_max: Some(500),
                ..Facts::new(
                    "kill-owner-converting",
                    &[1],
                    "kill -9 of the owner of a connector with transforms and dead letters",
                )
            },
            Self::OwnerDated => Facts {
                silence_ms_max: Some(500),
                ..Facts::new("kill-owner-dated", &[1], "kill -9 of the owner of a connector with a TimestampRouter")
            },
            Self::OwnerProtected => Facts {
                silence_ms_max: Some(500),
                ..Facts::new("kill-owner-protected", &[1], "kill -9 of the owner; nodes and callers speak TLS")
            },
            // The takeover includes TLS handshakes and SCRAM logins, at a broker whose JVM has not warmed up.
            Self::OwnerWithRights => Facts {
                silence_ms_max: Some(1_000),
                ..Facts::new("kill-owner-with-rights", &[1], "kill -9 of the owner; Kafka wants TLS, SCRAM and rights")
            },
        }
    }

    fn stage(&self, _seed: u64) -> Result<StageOptions> {
        let (transforms, further_topics) = match self {
            Self::OwnerConverting => (TRANSFORMS, Vec::new()),
            Self::OwnerDated => (DATED, vec!["-AD".to_owned()]),
            _ => Default::default(),
        };
        let connector = transforms.iter().map(|(key, value)| (*key, (*value).to_owned())).collect();
        let kafka = if *self == Self::OwnerWithRights {
            KafkaOptions::Guarded { long_lived: false }
        } else {
            KafkaOptions::Shared
        };
        let (dead_letters, protected) = (*self == Self::OwnerConverting, *self == Self::OwnerProtected);
        Ok(StageOptions { connector, further_topics, dead_letters, kafka, protected, ..StageOptions::default() })
    }

    fn fault(&self, stage: &mut Stage, _random: &mut StdRng) -> Result<()> {
        arrange(stage, *self)?;
        let roles = stage.roles()?;
        let victim = match self {
            Self::Leader => &stage.cluster.leader()?,
            Self::Standby => &roles.standby,
            _ => &roles.owner,
        };
        stage.wait_traffic()?;
        stage.fault(&format!("kill {victim}"));
        stage.cluster.kill(victim)?;
        if *victim == roles.owner {
            stage.wait_new_owner(roles.epoch)?;
        }
        // Down until the others have noticed: a process that is back at once is a lesser fault.
        stage.wait_down(victim)?;
        stage.cluster.start_node(victim)
    }

    fn epilogue(&self, stage: &mut Stage) -> Result<()> {
        if *self != Self::OwnerConverting {
            return Ok(());
        }
        ensure!(stage.cluster.total("twinfeed_dead_letters_total")? > 0.0, "no message ended as a dead letter");
        Ok(())
    }
}

/// Moves the stream until its owner leads, or does not, as the story wants.
fn arrange(stage: &Stage, story: Kill) -> Result<()> {
    let owner = stage.roles()?.owner;
    let leader = stage.cluster.leader()?;
    let elsewhere = stage.cluster.nodes.iter().map(|n| &n.name).find(|n| **n != leader).context("one node only")?;
    match story {
        Kill::OwnerAndLeader if owner != leader => stage.move_to(&leader),
        Kill::OwnerAndLeader | Kill::Standby => Ok(()),
        _ if owner == leader => stage.move_to(elsewhere),
        _ => Ok(()),
    }
}
