//! Which list of symbols a standby reports with its marks.

use twinfeed_writer::{AssignedRole, Epoch, Now, StreamConfig, WriterInput, relay::OwnerMessage};

use crate::{defaults, node::Node};

fn with_symbols(symbols: &[&str]) -> StreamConfig {
    StreamConfig { symbols: symbols.iter().map(|it| (*it).into()).collect(), ..defaults::settings() }
}

/// Passes the inputs and a tick to the standby, and returns the lists in its ledger messages.
fn reported(standby: &mut Node, inputs: Vec<WriterInput>, at_ms: u64) -> Vec<String> {
    let now = Now { us: at_ms * 1_000, wall_ns: at_ms * 1_000_000 };
    inputs.into_iter().chain([defaults::tick()]).for_each(|input| drop(standby.handle(input, now)));
    let list = |message| {
        let WriterInput::Ledger { body, .. } = message else { return None };
        Some(serde_json::from_slice::<serde_json::Value>(&body).expect("JSON")["list"].as_str()?.to_owned())
    };
    std::iter::from_fn(|| standby.next_for_peer()).filter_map(list).collect()
}

#[test]
fn the_marks_of_an_ended_connection_keep_its_list_when_the_settings_have_another() {
    let mut standby = Node::new(with_symbols(&["A", "B"]), 1);
    let start = vec![
        WriterInput::Assume(AssignedRole::Standby { epoch: Epoch(1) }),
        defaults::fed(defaults::connected(7)),
        WriterInput::OwnerConnected { in_reserve: false },
        defaults::from_owner(OwnerMessage::Welcome { next: Vec::new() }),
        defaults::tick(),
        WriterInput::Configure(Box::new(with_symbols(&["A"]))),
    ];
    assert_eq!(reported(&mut standby, start, 1_000), ["A,B"]);
    assert_eq!(reported(&mut standby, vec![defaults::fed(defaults::connected(8))], 2_000), ["A"]);
}
