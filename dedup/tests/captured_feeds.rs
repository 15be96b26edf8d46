//! Replays each captured feed over two skewed connections. The topic must hold each message as often as the feed sent it.
//!
//! The second connection starts mid-stream, and the first one drops and reconnects once.

#![allow(clippy::disallowed_methods, reason = "the test reads captures; the crate itself does no I/O")]

use std::{collections::HashMap, path::Path, process::ExitCode};

use libtest_mimic::{Arguments, Trial};
use twinfeed_dedup::{Fingerprint, Frame, FrameKind, Merge, MergeOptions, Notice, SubscriptionId};

/// Lags of the second connection behind the first, in frames. Neither the size nor the sign of the skew may matter.
const LAGS_FRAMES: [isize; 4] = [-40, -3, 5, 60];

struct Connection {
    subscription: SubscriptionId,
    /// The next frame's position in the feed, and the last frame's index on this connection.
    position: usize,
    index: u64,
}

impl Connection {
    fn new(subscription: u64, position: usize) -> Self {
        Self { subscription: SubscriptionId(subscription), position, index: 0 }
    }

    /// Delivers everything up to `until`.
    fn deliver<'a>(&mut self, merge: &mut Merge<&'a str>, feed: &[&'a str], until: usize, now_ms: u64) {
        while self.position < until.min(feed.len()) {
            let payload = feed[self.position];
            self.position += 1;
            self.index += 1;
            let fingerprint = Fingerprint::of(FrameKind::Text, payload.as_bytes());
            let frame = Frame {
                subscription: self.subscription,
                index: self.index,
                fingerprint,
                bytes: payload.len(),
                payload,
            };
            merge.frame(frame, now_ms);
        }
    }
}

fn count<'a>(payloads: impl IntoIterator<Item = &'a str>) -> HashMap<&'a str, usize> {
    let mut counts = HashMap::new();
    for payload in payloads {
        *counts.entry(payload).or_default() += 1;
    }
    counts
}

fn assert_output_equals_input(name: &str, capture: &str) {
    let feed: Vec<&str> =
        capture.lines().filter_map(|line| line.split_once('\t')).map(|(_, payload)| payload).collect();
    assert!(feed.len() > 100, "{name} has only {} messages", feed.len());
    // The shortest capture has few messages after its midpoint to align on.
    let lag_max = feed.len() as isize / 8;
    for lag in LAGS_FRAMES.map(|lag| lag.min(lag_max)) {
        let mut merge = Merge::new(MergeOptions::default(), 1);
        let mut first = Connection::new(1, 0);
        let mut second = Connection::new(2, 0);
        merge.own_subscription(Some(first.subscription), 0);
        let mut out = Vec::new();
        for step in 0..feed.len() + 200 {
            let now_ms = step as u64 * 100;
            let behind = step.saturating_add_signed(-lag);
            if step == 10 {
                merge.standby_joined();
                second.position = behind;
                merge.standby_subscription(Some(second.subscription), now_ms);
            }
            // The first connection drops halfway, when the second is aligned, and reconnects 20 frames later.
            if step == feed.len() / 2 {
                merge.own_subscription(None, now_ms);
                first = Connection::new(3, step + 20);
            } else if step == feed.len() / 2 + 20 {
                merge.own_subscription(Some(first.subscription), now_ms);
            }
            if step <= feed.len() / 2 || step > feed.len() / 2 + 20 {
                first.deliver(&mut merge, &feed, step, now_ms);
            }
            if step > 10 {
                second.deliver(&mut merge, &feed, behind, now_ms);
            }
            if step % 7 == 0
                && let Some(batch) = merge.next_batch(now_ms, 50, usize::MAX)
            {
                out.extend(batch.into_iter().map(|record| record.payload));
                merge.committed();
            }
        }
        while let Some(batch) = merge.next_batch(u64::MAX / 2, 50, usize::MAX) {
            out.extend(batch.into_iter().map(|record| record.payload));
            merge.committed();
        }
        let notices = merge.take_notices();
        let aligned = notices.iter().filter(|notice| matches!(notice, Notice::Aligned { .. })).count();
        assert_eq!(aligned, 2, "{name}, lag {lag}: both joining subscriptions align: {notices:?}");
        assert!(count(out) == count(feed.iter().copied()), "{name}, lag {lag}: the output differs from the input");
    }
}

/// The captures are third-party data, and so are in `../shared/feeds` beside the repository: `unix_time<TAB>payload` on each line.
fn main() -> ExitCode {
    let trial = |name: &'static str| {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../shared/feeds/{name}.tsv"));
        let is_missing = !path.exists();
        let test = move || {
            assert_output_equals_input(name, &std::fs::read_to_string(path)?);
            Ok(())
        };
        Trial::test(name, test).with_ignored_flag(is_missing)
    };
    let captures = ["bitmex", "kraken", "coinbase", "binance-delivery", "bybit", "deribit", "bitstamp"];
    libtest_mimic::run(&Arguments::from_args(), captures.map(trial).into()).exit_code()
}
