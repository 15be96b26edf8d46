//! Finds the clauses of the contract in `docs/guarantee.md` that a feed breaks. Pure.

use std::collections::{HashMap, HashSet};

use twinfeed_dedup::Shape;
use twinfeed_kafka::records::event_time;
use twinfeed_model::{
    contract::{BrokenClause, LAG_SHOWN_MS_MIN, SKEW_MS_MAX},
    message_match::Pointer,
};

use super::{copies::Lists, kinds::Message, observation::Observation};

/// `skew_ms` is known if the connections agree, and `timestamp` is the field with a message's own time.
pub(super) fn broken(
    observed: &[Observation; 2],
    data: &Lists,
    skew_ms: Option<u64>,
    timestamp: Option<&Pointer>,
) -> Vec<BrokenClause> {
    let repeats = data.iter().any(|messages| repeats_data(messages)).then_some(BrokenClause::RepeatedData);
    let pings = observed.iter().any(|seen| seen.ignores_pings).then_some(BrokenClause::NoPongs);
    let lag = match timestamp {
        Some(field) => {
            let lag_ms = data.iter().filter_map(|messages| lag_ms(messages, field)).max();
            lag_ms.filter(|ms| *ms >= LAG_SHOWN_MS_MIN).map(|ms| BrokenClause::Lag { ms })
        }
        None => skew_ms.filter(|ms| *ms > SKEW_MS_MAX).map(|ms| BrokenClause::Skew { ms }),
    };
    [repeats, pings, lag].into_iter().flatten().collect()
}

/// Returns whether a message occurs twice whose kind has other messages too, which a constant heartbeat has not.
fn repeats_data(messages: &[Message]) -> bool {
    let mut kinds: HashMap<Shape, (usize, HashSet<&[u8]>)> = HashMap::new();
    for message in messages {
        let (count, distinct) = kinds.entry(Shape::of(&message.bytes)).or_default();
        *count += 1;
        distinct.insert(&message.bytes);
    }
    kinds.values().any(|(count, distinct)| (2..*count).contains(&distinct.len()))
}

/// Returns the delay of the last message whose own time is later than that of an earlier one.
fn lag_ms(messages: &[Message], field: &Pointer) -> Option<u64> {
    let mut times = messages.iter().filter_map(|it| Some((event_time::of_message(field, &it.bytes)?, it.at_ms)));
    let (mut newest_ms, _) = times.next()?;
    let advances = |(own_ms, _): &(i64, u64)| {
        let before_ms = newest_ms;
        newest_ms = newest_ms.max(*own_ms);
        newest_ms > before_ms
    };
    times.filter(advances).last().map(|(own_ms, at_ms)| at_ms.saturating_sub(own_ms.unsigned_abs()))
}
