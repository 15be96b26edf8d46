//! A degraded network: the owner's links to its peers have a fraction of the bandwidth that the relay needs, or a share of
//! all its packets is dropped. Connections stay open, stall and catch up. Nothing may be lost, duplicated or buffered
//! without bound, and the stream must be redundant again once the network recovers.

use std::time::Duration;

use anyhow::Result;
use rand::{Rng as _, rngs::StdRng};

use crate::{
    harness::{
        firewall::{Cut, Direction, Peer, Share},
        let_pass,
    },
    stage::{Stage, StageOptions},
    story::{Facts, Story, proof},
};

pub(super) enum PoorNetwork {
    /// A policer between the owner and its peers drops packets above a rate.
    Slow,
    /// Packet loss in both directions, on all links.
    Lossy,
}

const LASTS_MS: std::ops::RangeInclusive<u64> = 6_000..=12_000;
/// The fingerprints and acks of 2,000 messages per second need about 50 kB/s.
const KILOBYTES_A_SECOND: std::ops::RangeInclusive<u32> = 12..=32;
/// An owner whose Kafka requests are too slow is replaced after 1.8 s, by a leader that may itself suffer packet loss, and
/// the takeover needs retransmissions. The bound only checks that the silence does not last for the whole fault.
const LOSSY_SILENCE_MS_MAX: u64 = 8_000;
const LOST_PERCENT: std::ops::RangeInclusive<u8> = 1..=30;

impl Story for PoorNetwork {
    fn facts(&self) -> Facts {
        let facts = match self {
            Self::Slow => Facts {
                silence_ms_max: Some(200),
                ..Facts::new(
                    "slow-peers",
                    &[16],
                    "the owner's links to its peers are throttled below what the relay needs",
                )
            },
            Self::Lossy => Facts {
                silence_ms_max: Some(LOSSY_SILENCE_MS_MAX),
                ..Facts::new("lossy-owner", &[17], "1 to 30 % of the owner's packets are dropped, in both directions")
            },
        };
        Facts { faults_per_stage: 5, needs_root: true, needs_all: true, ..facts }
    }

    fn stage(&self, _seed: u64) -> Result<StageOptions> {
        Ok(StageOptions { network: true, ..StageOptions::default() })
    }

    fn fault(&self, stage: &mut Stage, random: &mut StdRng) -> Result<()> {
        let roles = stage.roles()?;
        let network = stage.network()?;
        let (peers, share) = match self {
            Self::Slow => {
                let others = network.hosts().iter().filter(|host| host.name() != roles.owner).map(Peer::from);
                (others.collect(), Share::Above { kilobytes_a_second: random.random_range(KILOBYTES_A_SECOND) })
            }
            Self::Lossy => (vec![Peer::Anyone], Share::Percent(random.random_range(LOST_PERCENT))),
        };
        let lasts = Duration::from_millis(random.random_range(LASTS_MS));
        let admin = stage.cluster.node(&roles.owner)?.admin.clone();
        stage.cluster.admin.ask_last(&admin);
        stage.wait_traffic()?;
        stage.fault(&format!("{share:?} of {} for {} ms", roles.owner, lasts.as_millis()));
        let host = network.host(&roles.owner)?;
        peers.into_iter().try_for_each(|peer| host.cut(Cut { direction: Direction::Both, peer, share }))?;
        let_pass(lasts);
        proof(host.heal()? > 0, "no packet was dropped: the network was not degraded")?;
        stage.fault_over();
        Ok(())
    }
}
