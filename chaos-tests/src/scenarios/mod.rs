//! The scenarios, each described at the top of its file. The caller sets the number of faults: a few in the test suite,
//! any number with `chaos NAME --runs N`.

mod acls_revoked;
mod admin_linearizable;
mod bad_neighbour;
mod bad_store;
mod brokers;
mod bulk_apply;
mod captures;
mod changing_server;
mod clock_jump;
mod commit_unanswered;
mod composition;
mod disk_failure;
mod early_commit;
mod feed_shape;
mod feeds_down;
mod flapping_feed;
mod give_up;
mod hostile_clients;
mod interleaved;
mod kafka_down;
mod kill;
mod kill_at_point;
mod kill_in_takeover;
mod kill_two;
mod last_node;
mod late_requests;
mod majority_lost;
mod many_streams;
mod member_replaced;
mod missing_numbers;
mod no_fault;
mod overload;
mod partition;
mod pause;
mod planned;
mod poor_network;
mod power_cut;
mod real_feeds;
mod retry_after;
mod rolling_restart;
mod rolling_upgrade;
mod shared_topic;
mod side_stream;
mod silent_subscription;
mod slow_disks;
mod spill;
mod tls_turned_on;
mod topic_deleted;
mod unaligned;
mod watched;
mod zombie;

use crate::scenario::Scenario;

/// All scenarios, in the order of the fault matrix, with measurements last.
pub const ALL: &[&dyn Scenario] = &[
    &kill::Kill::Owner,
    &kill::Kill::Standby,
    &kill::Kill::Leader,
    &kill::Kill::OwnerAndLeader,
    &kill::Kill::OwnerConverting,
    &kill::Kill::OwnerDated,
    &kill::Kill::OwnerProtected,
    &kill::Kill::OwnerWithRights,
    &acls_revoked::AclsRevoked,
    &tls_turned_on::TlsTurnedOn,
    &admin_linearizable::AdminLinearizable,
    &kill_at_point::KillAtPoint::Owner,
    &kill_at_point::KillAtPoint::Standby,
    &kill_in_takeover::KillInTakeover,
    &kill_two::KillTwo,
    &pause::Pause::Owner,
    &zombie::Zombie::MidTransaction,
    &zombie::Zombie::BeforeInit,
    &pause::Pause::Standby,
    &pause::Pause::Leader,
    &partition::NetworkPartition::OwnerFromPeers,
    &partition::NetworkPartition::OwnerFromKafka,
    &partition::NetworkPartition::OwnerFromFeed,
    &partition::NetworkPartition::OwnerFromFeedEarly,
    &partition::NetworkPartition::OwnerFromStandby,
    &partition::NetworkPartition::CannotReceive,
    &partition::NetworkPartition::CannotSend,
    &partition::NetworkPartition::LeaderInMinority,
    &partition::NetworkPartition::FlappingMesh,
    &poor_network::PoorNetwork::Slow,
    &poor_network::PoorNetwork::Lossy,
    &brokers::Brokers::Killed,
    &brokers::Brokers::Rolled,
    &brokers::Brokers::CoordinatorKilled,
    &brokers::Brokers::CoordinatorFrozen,
    &commit_unanswered::CommitUnanswered,
    &late_requests::LateRequests::Produce,
    &late_requests::LateRequests::EndTxn,
    &late_requests::LateRequests::InitProducerId,
    &early_commit::EarlyCommit,
    &kafka_down::KafkaDown::Killed,
    &kafka_down::KafkaDown::Frozen,
    &spill::Spill::Outage,
    &spill::Spill::KillOwner,
    &spill::Spill::KillAll,
    &brokers::Brokers::TooFew,
    &topic_deleted::TopicDeleted::Apart,
    &topic_deleted::TopicDeleted::SharingAWriter,
    &bad_neighbour::BadNeighbour::Restless,
    &bad_neighbour::BadNeighbour::Forbidden,
    &flapping_feed::FlappingFeed,
    &last_node::LastNode,
    &feeds_down::FeedsDown,
    &feed_shape::FeedShape::Skewed,
    &feed_shape::FeedShape::Backfilling,
    &feed_shape::FeedShape::Repeating,
    &feed_shape::FeedShape::Shuffled,
    &interleaved::KillOwnerInterleaved,
    &captures::Captures,
    &clock_jump::ClockJump,
    &disk_failure::DiskFailure::Full,
    &disk_failure::DiskFailure::SyncError,
    &power_cut::PowerCut::One,
    &power_cut::PowerCut::All,
    &bad_store::BadStore::Corrupt,
    &planned::Planned::Move,
    &planned::Planned::MoveOfSlow,
    &planned::Planned::Restart,
    &planned::Planned::Configuration,
    &planned::Planned::BadConfiguration,
    &planned::Planned::KillInChangeover,
    &rolling_restart::RollingRestart,
    &bad_store::BadStore::WithoutLog,
    &bad_store::BadStore::Empty,
    &member_replaced::MemberReplaced,
    &majority_lost::Majority::Lost,
    &majority_lost::Majority::Returns,
    &majority_lost::Majority::Partitioned,
    &slow_disks::SlowDisks,
    &composition::Composition,
    &silent_subscription::Silencing::Owner,
    &silent_subscription::Silencing::Standby,
    &silent_subscription::Silencing::Channel,
    &silent_subscription::Silencing::Honest,
    &shared_topic::SharedTopic,
    &unaligned::Unaligned::LeastMemory,
    &unaligned::Unaligned::LargeMessages,
    &give_up::GiveUp,
    &retry_after::RetryAfter,
    &hostile_clients::HostileClients,
    &changing_server::ChangingServer,
    &missing_numbers::MissingNumbers,
    &real_feeds::RealFeed::BookCreation,
    &real_feeds::RealFeed::BookFaults,
    &real_feeds::RealFeed::BookChanges,
    &real_feeds::RealFeed::Slow,
    &real_feeds::RealFeed::Captures,
    &real_feeds::RealFeed::SequenceReset,
    &rolling_upgrade::RollingUpgrade,
    &no_fault::NoFault::Latency,
    &no_fault::NoFault::Throughput,
    &overload::Overload,
    &many_streams::ManyStreams::Calm,
    &many_streams::ManyStreams::Idle,
    &many_streams::ManyStreams::KillOwner,
    &many_streams::ManyStreams::CreatedOnRunningFeed,
    &many_streams::ManyStreams::Drained,
    &many_streams::ManyStreams::Restarted,
    &many_streams::ManyStreams::Declared,
    &bulk_apply::BulkApply,
    &watched::Watched,
];

/// Returns the scenario with this name.
///
/// # Errors
/// If there is none; the error lists all names.
pub fn find(name: &str) -> anyhow::Result<&'static dyn Scenario> {
    let names = || ALL.iter().map(|scenario| scenario.facts().name).collect::<Vec<_>>().join(", ");
    let found = ALL.iter().find(|scenario| scenario.facts().name == name);
    found.copied().ok_or_else(|| anyhow::anyhow!("unknown scenario `{name}`; known: {}", names()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_unique_and_every_row_has_a_scenario() {
        let names: BTreeSet<&str> = ALL.iter().map(|scenario| scenario.facts().name).collect();
        assert_eq!(names.len(), ALL.len());
        let reported: BTreeSet<u8> = ALL.iter().flat_map(|scenario| scenario.facts().rows).copied().collect();
        let wanted = 1..=50;
        assert_eq!(wanted.filter(|row| !reported.contains(row)).collect::<Vec<u8>>(), Vec::<u8>::new());
    }
}
