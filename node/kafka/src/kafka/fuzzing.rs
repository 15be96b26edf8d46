//! Evaluates checkpoints and headers as `coverage` does, without Kafka, for the fuzz targets. Pure.

use std::{collections::BTreeSet, convert::Infallible, ops::Range};

use twinfeed_writer::history::History;

use super::{record::Stamp, tail::ledger_record};
use crate::{
    coverage::{CoverageRow, Evidence, Question, baseline, search},
    verdict::{self, Catalog, Scope, StreamEvidence, Verdict, judge},
};

/// Returns the coverage of a window that ends now. `headers` has `tf` and `tf.gap` of each record of one partition.
pub fn coverage(history: History, headers: &[(&[u8], &[u8])], window: Range<u64>) -> Vec<CoverageRow> {
    let decoded = (0..)
        .zip(headers)
        .filter_map(|(offset, (tf, gaps))| Some(ledger_record(offset, &Stamp::decode(tf)?, tf, || Some(gaps))));
    let records: Vec<_> = decoded.collect();
    let Ok(partition) = search::<Infallible>("t", 0, 0..headers.len() as i64, window.start, &mut |offsets, count| {
        Ok(records.iter().filter(|record| offsets.contains(&record.offset)).take(count).cloned().collect())
    });
    let now_ms = window.end;
    let evidence =
        Evidence::of(&[partition], baseline(&history, window.start, u64::MAX, now_ms).as_ref(), false, now_ms);
    Question { window, now_ms, created_at_ms: 0, is_halted: false }.answer(history, &evidence, 0).rows
}

/// Returns the verdict on a market for a window that ends now, unless the catalog does not have the market then.
pub fn verdict(catalog: &Catalog, market: &str, window: Range<u64>) -> Option<Verdict> {
    let scope = Scope::named(catalog, &[market.to_owned()], |_| true).ok()?.within(&window, &[]).ok()?;
    let now_ms = window.end;
    let evidence = scope.streams.iter().map(|stream| {
        let (created_at_ms, is_halted) = (stream.latest.created_ms, stream.end_ms.is_some());
        let question = Question { window: 1..now_ms, now_ms, created_at_ms, is_halted };
        let coverage = question.answer(catalog.history(stream.id), &Evidence::default(), 0);
        StreamEvidence { stream: stream.clone(), topics: BTreeSet::new(), coverage }
    });
    Some(judge(&scope, &Vec::from_iter(evidence), &verdict::Question { window, now_ms, ..Default::default() }))
}
