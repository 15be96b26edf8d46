//! No loss goes unreported: real nodes and a real broker read a scripted server whose connections fail in ways that are hard
//! to notice. `oracle` compares each topic, its headers and the gap events with what the server has published.
//! `TWINFEED_BIN_TWINFEED` selects the nodes of another build.

mod books;
mod captures;
mod dead_connections;
mod differing_connections;
mod exchange;
mod oracle;
mod overloaded_servers;
mod steady;
mod stream;
mod two_addresses;
mod writing;

use anyhow::Result;
use exchange::Path::{Primary, Secondary};
use libtest_mimic::Trial;
use stream::SEQUENCE_MODE;
use twinfeed_chaos::tier::Tier;

type Test = (&'static str, fn() -> Result<()>);

/// The tests of the CI tier.
const CI: &[Test] = &[
    ("a_new_stream_is_at_risk_until_it_has_subscribed_to_every_book", books::kill_after_creation),
    ("books_stay_exact_while_a_new_secondary_subscribes_slowly", || books::reset_with_paced_subscriptions(Secondary)),
    ("two_half_open_connections_are_a_gap_if_the_primary_times_out_first", || {
        dead_connections::both_half_open(Primary)
    }),
    ("a_stuck_primary_hides_no_loss_while_the_secondary_reconnects", dead_connections::stuck_while_other_reconnects),
    ("a_copy_that_the_secondary_delivers_14_s_late_is_not_written_again", || dead_connections::late_copy(Secondary)),
    ("a_reset_primary_beside_a_half_open_secondary_is_a_gap", || dead_connections::half_open_and_reset(Primary)),
    ("a_gap_contains_what_was_sent_after_a_close_during_a_pause", dead_connections::closed_during_pause),
    (
        "unaligned_connections_that_fall_silent_cause_no_switch",
        differing_connections::unaligned_connections_fall_silent,
    ),
    ("heartbeats_of_each_connection_raise_no_alarm", differing_connections::own_heartbeats),
    ("a_rare_message_that_only_a_new_secondary_delivers_is_written", || {
        dead_connections::rare_message_on_new_connection(Secondary)
    }),
    ("interleaved_symbols_align_and_stay_exact", || differing_connections::interleaved_symbols(&[])),
    ("a_symbol_added_to_a_slow_book_starts_with_its_snapshot", || books::added_symbol(1, 0.5)),
    ("first_messages_that_only_a_new_primary_delivers_are_written_or_reported", || {
        differing_connections::first_messages_on_one_connection(&[])
    }),
    ("a_burst_is_written_although_the_primary_has_always_been_silent", || {
        dead_connections::burst_beside_silent_connection(Primary)
    }),
    (
        "sequence_numbers_beyond_64_bits_are_tracked_or_reported_as_unusable",
        differing_connections::huge_sequence_numbers,
    ),
    ("a_restart_right_after_correcting_a_failed_connector_loses_nothing", writing::restart_after_poison_message),
    ("a_gap_contains_the_backlog_of_a_server_that_lags_by_4_s", || overloaded_servers::backlog_is_dropped(4)),
    ("an_owner_that_renews_alone_reports_no_gap", overloaded_servers::renewal_without_standby),
    ("an_address_that_swallows_syns_does_not_delay_the_next", two_addresses::first_address_swallows_syns),
];

/// The further tests of the full tier: other forms of the tests above, and those that need a broker of their own.
const FULL: &[Test] = &[
    ("mixed_streams_without_a_fault_have_no_gap_alarm_takeover_or_reconnect", steady::mixed_streams_without_a_fault),
    ("a_stream_is_at_risk_until_a_new_secondary_has_subscribed_to_every_book", books::kill_after_reset),
    ("books_stay_exact_while_a_new_primary_subscribes_slowly", || books::reset_with_paced_subscriptions(Primary)),
    ("two_half_open_connections_are_a_gap_if_the_secondary_times_out_first", || {
        dead_connections::both_half_open(Secondary)
    }),
    ("a_copy_that_the_primary_delivers_14_s_late_is_not_written_again", || dead_connections::late_copy(Primary)),
    ("a_reset_secondary_beside_a_half_open_primary_is_a_gap", || dead_connections::half_open_and_reset(Secondary)),
    ("a_rare_message_that_only_a_new_primary_delivers_is_written", || {
        dead_connections::rare_message_on_new_connection(Primary)
    }),
    ("interleaved_symbols_align_and_stay_exact_in_sequence_mode", || {
        differing_connections::interleaved_symbols(SEQUENCE_MODE)
    }),
    ("a_symbol_added_to_100_books_starts_with_its_snapshot", || books::added_symbol(100, 100.0)),
    ("first_messages_that_only_a_new_primary_delivers_are_written_or_reported_in_sequence_mode", || {
        differing_connections::first_messages_on_one_connection(SEQUENCE_MODE)
    }),
    ("a_burst_is_written_although_the_secondary_has_always_been_silent", || {
        dead_connections::burst_beside_silent_connection(Secondary)
    }),
    ("a_gap_contains_the_backlog_of_a_server_that_lags_by_20_s", || overloaded_servers::backlog_is_dropped(20)),
    ("a_primary_that_lags_by_20_s_causes_no_duplicate", || overloaded_servers::primary_lags(&[])),
    ("a_primary_that_lags_by_20_s_causes_no_duplicate_with_timestamps", || {
        overloaded_servers::primary_lags(overloaded_servers::TIMESTAMPS)
    }),
    ("kafka::a_replay_completes_a_transaction_that_was_committed_in_part", writing::replay_after_partial_commit),
    ("kafka::a_gap_contains_what_was_sent_after_a_close_while_reading_was_blocked", writing::closed_while_blocked),
    ("kafka::a_gap_contains_the_rest_of_a_transaction_that_was_committed_in_part", writing::kill_after_partial_commit),
    ("kafka::nodes_wait_for_the_cursor_while_the_broker_stalls", writing::cursor_read_from_stalled_broker),
    ("kafka::a_buffer_that_drops_the_oldest_keeps_its_gap_notices", || writing::notices_in_full_buffer("drop_oldest")),
    ("kafka::a_buffer_that_drops_the_newest_keeps_its_gap_notices", || writing::notices_in_full_buffer("drop_newest")),
    ("kafka::a_broker_that_is_slow_for_all_nodes_causes_no_takeover", writing::slow_broker),
];

pub(crate) fn trials() -> Vec<Trial> {
    let ci = CI.iter().map(|(name, test)| Tier::Ci.trial(format!("completeness::{name}"), || None, *test));
    let full = FULL.iter().map(|(name, test)| Tier::Full.trial(format!("completeness::full::{name}"), || None, *test));
    let name = "completeness::full::captures_are_exact_through_two_resets_and_two_kills";
    ci.chain(full).chain([Tier::Full.trial(name, captures::missing, captures::two_resets_and_two_kills)]).collect()
}
