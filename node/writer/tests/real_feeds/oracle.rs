//! Compares the topic and the gap events with what the server sent.

use std::collections::HashMap;

use crate::cluster::{Cluster, START_MS};

/// The result of a run. Only live messages count; control messages and acknowledgements may or may not be written.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) lost: usize,
    /// Lost messages that no gap event contains.
    pub(crate) unreported: usize,
    pub(crate) duplicated: usize,
    /// Messages written for the first time after a later one.
    pub(crate) out_of_order: usize,
    pub(crate) gaps: usize,
    /// Records after which a consumer's order book differs from the server's.
    pub(crate) wrong_books: usize,
    pub(crate) unaccounted: u64,
}

impl Verdict {
    pub(crate) fn is_exact(&self) -> bool {
        *self == Self::default()
    }
}

/// Checks a run. Messages are expected from the topic's first one, and at the latest from when the second subscription took effect.
pub(crate) fn judge(cluster: &Cluster) -> Verdict {
    let sent = &cluster.server.sent;
    let positions: HashMap<*const u8, usize> =
        (0..).zip(sent).map(|(position, message)| (message.payload.as_ptr(), position)).collect();
    let written: Vec<usize> =
        cluster.topic.iter().filter_map(|record| positions.get(&record.payload.as_ptr()).copied()).collect();
    let started_us = cluster.subscribed_us.iter().take(2).max().copied().unwrap_or(u64::MAX);
    let first = sent
        .partition_point(|message| message.sent_us <= started_us)
        .min(written.first().copied().unwrap_or(usize::MAX));
    let gaps: Vec<(u64, u64)> = cluster
        .events("gap")
        .iter()
        .map(|gap| ["from_ms", "to_ms"].map(|bound| gap.attributes[bound].parse().expect("a time")).into())
        .collect();
    let mut verdict = Verdict {
        gaps: gaps.len(),
        wrong_books: wrong_books(cluster),
        unaccounted: cluster.unaccounted,
        ..Verdict::default()
    };
    // Which of two equal messages was written makes no difference.
    if written.iter().map(|position| &sent[*position].payload).eq(sent[first..].iter().map(|message| &message.payload))
    {
        return verdict;
    }
    let (mut times, mut latest) = (vec![0; sent.len()], 0);
    for position in written {
        if cluster.is_verbose && times[position] > 0 {
            println!("duplicated: message {position}, after message {latest}");
        }
        verdict.duplicated += usize::from(times[position] > 0);
        verdict.out_of_order += usize::from(times[position] == 0 && position < latest);
        (times[position], latest) = (times[position] + 1, latest.max(position));
    }
    // Bounds are receive times, and a message is sent earlier than it would have been received.
    let latency_ms = cluster.server.feed.latency_ms.into_iter().max().unwrap_or(0) + 4;
    for position in (first..sent.len()).filter(|position| times[*position] == 0) {
        let sent_ms = START_MS + sent[position].sent_us / 1_000;
        let is_reported = gaps.iter().any(|(from_ms, to_ms)| (from_ms - latency_ms..=*to_ms).contains(&sent_ms));
        if cluster.is_verbose && !is_reported {
            println!("unreported: message {position}, sent at {}", sent_ms - START_MS);
        }
        verdict.lost += 1;
        verdict.unreported += usize::from(!is_reported);
    }
    verdict
}

/// Counts records that corrupt a consumer's book: an update that skips or repeats one, or a snapshot older than the book.
fn wrong_books(cluster: &Cluster) -> usize {
    let (mut book, mut wrong) = (None, 0);
    for record in &cluster.topic {
        let id = |prefix: &str| {
            let digits = record.payload.strip_prefix(prefix.as_bytes())?.strip_suffix(b"}")?;
            str::from_utf8(digits).ok()?.parse::<u64>().ok()
        };
        if let Some(id) = id(r#"{"type":"snapshot","id":"#) {
            wrong += usize::from(book > Some(id));
            book = Some(id);
        } else if let Some(id) = id(r#"{"type":"update","id":"#) {
            wrong += usize::from(book != Some(id - 1));
            book = Some(id);
        }
    }
    wrong
}
