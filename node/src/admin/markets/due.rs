//! Records in the checkpoint topic which symbols each market is to record, and which revisions its connectors have
//! (docs/contributing/checkpoints.md). Only the leader does so.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::join_all;
use tokio::time::Instant;
use twinfeed_cluster::control::State;
use twinfeed_kafka::{checkpoints, kafka};
use twinfeed_model::market::Market;
use twinfeed_runtime::clock::wall_ms;
use twinfeed_writer::history::MarketRevisions;

use crate::admin::Admin;

const EVERY: Duration = Duration::from_millis(250);
/// A list is renewed after this time for each of its symbols, within the bounds. That writes about 500 bytes a second.
const RENEWAL_PER_SYMBOL: Duration = Duration::from_millis(20);
const RENEWAL_MIN: Duration = Duration::from_secs(2);
const RENEWAL_MAX: Duration = Duration::from_secs(60);
/// The earlier lists are written again at this interval, because a former leader's late write may have shortened one.
const REWRITE_EVERY: Duration = Duration::from_secs(600);
/// A deleted market's lists are written for this long.
const DELETED_MS_MAX: u64 = 24 * 3_600_000;

/// What this leader has recorded of one market.
#[derive(Clone, Copy)]
struct Recorded {
    /// The start of the last list that Kafka has confirmed, and that list's offset. The start is 0 while all must be written.
    from_ms: u64,
    offset: i64,
    /// The start of the last list that was attempted, and when the next attempt is due.
    attempted_ms: u64,
    due: Instant,
    rewritten: Instant,
}

/// A reading of Kafka's clock is used for this long.
const READING_AGE_MAX: Duration = Duration::from_secs(600);

/// Kafka's time in Unix milliseconds, and two moments between which its clock showed that.
pub(in crate::admin) type ClockReading = (u64, std::time::Instant, std::time::Instant);

impl Admin {
    /// Returns the earlier and the later of this node's time and Kafka's. A list ends only when it has by both clocks.
    pub(super) fn times_ms(&self) -> [u64; 2] {
        let reading = self.kafka_clock.borrow().filter(|(_, sent, _)| sent.elapsed() < READING_AGE_MAX);
        let since_ms = |moment: std::time::Instant| moment.elapsed().as_millis() as u64;
        let own_ms = wall_ms();
        reading.map_or([own_ms; 2], |(kafka_ms, sent, received)| {
            [own_ms.min(kafka_ms + since_ms(sent)), own_ms.max(kafka_ms + since_ms(received))]
        })
    }

    pub(super) async fn record_due_lists(&self) {
        let Some(options) = self.kafka.as_deref() else { return };
        let mut recorded: BTreeMap<String, Recorded> = BTreeMap::new();
        loop {
            tokio::time::sleep(EVERY).await;
            let Some(state) = self.state_as_leader() else {
                recorded.clear();
                continue;
            };
            recorded.retain(|name, _| state.markets().contains_key(name));
            let is_due = |(name, market): &(&String, &Arc<Market>)| {
                let is_live = !market.definitions.is_empty() || wall_ms() < market.changed_ms() + DELETED_MS_MAX;
                is_live
                    && recorded
                        .get(*name)
                        .is_none_or(|it| it.attempted_ms != market.changed_ms() || it.due <= Instant::now())
            };
            let names: Vec<String> = state.markets().iter().filter(is_due).map(|(name, _)| name.clone()).collect();
            // A list that a quorum confirms after this time has held until it.
            let [through_ms, _] = self.times_ms();
            if !names.is_empty()
                && let Ok(state) = self.raft.read().await
            {
                let options = kafka::Options { cluster: state.cluster_id().clone(), ..options.clone() };
                let writes =
                    names.iter().map(|name| record(&options, &state, name, recorded.get(name).copied(), through_ms));
                for (name, result) in names.iter().zip(join_all(writes).await) {
                    let Some((known, clock)) = result else { continue };
                    recorded.insert(name.clone(), known);
                    self.kafka_clock.send_modify(|reading| *reading = clock.or(*reading));
                }
            }
        }
    }
}

/// Writes a market's lists that Kafka may lack, and its connectors' revisions. Also returns Kafka's time.
async fn record(
    options: &kafka::Options,
    state: &State,
    name: &str,
    known: Option<Recorded>,
    through_ms: u64,
) -> Option<(Recorded, Option<ClockReading>)> {
    let market = state.markets().get(name)?;
    let now = Instant::now();
    let mut known = known.unwrap_or(Recorded { from_ms: 0, offset: -1, attempted_ms: 0, due: now, rewritten: now });
    if known.rewritten.elapsed() >= REWRITE_EVERY {
        (known.from_ms, known.rewritten) = (0, now);
    }
    let lists = market.due_lists(state.cluster_id(), name, known.from_ms, through_ms);
    let symbols: usize = market.definitions.values().map(|definition| definition.symbols.len()).sum();
    let renewal = RENEWAL_PER_SYMBOL.saturating_mul(symbols as u32).clamp(RENEWAL_MIN, RENEWAL_MAX);
    (known.attempted_ms, known.due) = (market.changed_ms(), now + renewal);
    if lists.is_empty() {
        return Some((known, None));
    }
    let connectors = market.definitions.keys().flat_map(|definition| state.derived(definition));
    let revisions = MarketRevisions {
        cluster: state.cluster_id().0.clone(),
        market: name.to_owned(),
        through_ms,
        connectors: connectors.map(|connector| (connector.name.clone(), state.recorded_revision(connector))).collect(),
    };
    let revisions = (!revisions.connectors.is_empty()).then(|| Arc::new(revisions).entry());
    let entries = revisions.into_iter().chain(lists.into_iter().rev().map(|list| Arc::new(list).entry())).collect();
    // The connectors' status names a checkpoint topic that refuses writes.
    let Ok(written) = checkpoints::record(options, checkpoints::market_id(&options.cluster, name), entries).await
    else {
        return Some((Recorded { due: Instant::now() + RENEWAL_MIN, ..known }, None));
    };
    // The topic has been created again.
    let is_lost = std::mem::replace(&mut known.offset, written.offset) >= written.offset;
    (known.from_ms, known.due) = if is_lost { (0, now) } else { (known.attempted_ms, known.due) };
    Some((known, written.time))
}
