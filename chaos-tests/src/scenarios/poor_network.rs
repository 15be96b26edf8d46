//! A degraded network: the owner's links to its peers have a fraction of the bandwidth that the relay needs, or a share of
//! all its packets is dropped. Connections stay open, stall and catch up. Nothing may be lost, duplicated or buffered
//! without bound, and the stream must be redundant again once the network recovers.

use std::time::Duration;

use anyhow::Result;
use rand::{RngExt as _, rngs::StdRng};

use crate::{
    fixture::{Fixture, FixtureOptions},
    harness::{
        firewall::{Direction, DropRule, Peer, Share},
        sleep_for,
    },
    scenario::{Scenario, ScenarioInfo, proof},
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

impl Scenario for PoorNetwork {
    fn facts(&self) -> ScenarioInfo {
        let facts = match self {
            Self::Slow => ScenarioInfo {
                silence_ms_max: Some(200),
                ..ScenarioInfo::new(
                    "slow-peers",
                    &[16],
                    "the owner's links to its peers are throttled below what the relay needs",
                )
            },
            Self::Lossy => ScenarioInfo {
                silence_ms_max: Some(LOSSY_SILENCE_MS_MAX),
                ..ScenarioInfo::new(
                    "lossy-owner",
                    &[17],
                    "1 to 30 % of the owner's packets are dropped, in both directions",
                )
            },
        };
        ScenarioInfo { faults_per_stage: 5, needs_root: true, needs_all: true, ..facts }
    }

    fn stage(&self, _seed: u64) -> Result<FixtureOptions> {
        Ok(FixtureOptions { network: true, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        let roles = fixture.roles()?;
        let network = fixture.network()?;
        let (peers, share) = match self {
            Self::Slow => {
                let others = network.hosts().iter().filter(|host| host.name() != roles.owner).map(Peer::from);
                (others.collect(), Share::Above { kilobytes_a_second: random.random_range(KILOBYTES_A_SECOND) })
            }
            Self::Lossy => (vec![Peer::Anyone], Share::Percent(random.random_range(LOST_PERCENT))),
        };
        let lasts = Duration::from_millis(random.random_range(LASTS_MS));
        let admin = fixture.cluster.node(&roles.owner)?.admin.clone();
        fixture.cluster.admin.try_last(&admin);
        fixture.wait_traffic()?;
        fixture.fault(&format!("{share:?} of {} for {} ms", roles.owner, lasts.as_millis()));
        let host = network.host(&roles.owner)?;
        peers.into_iter().try_for_each(|peer| host.partition(DropRule { direction: Direction::Both, peer, share }))?;
        sleep_for(lasts);
        proof(host.heal()? > 0, "no packet was dropped: the network was not degraded")?;
        fixture.fault_over();
        Ok(())
    }
}
