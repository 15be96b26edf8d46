//! Fuzz targets for what recording a market reads: headers, checkpoints, times, the pages of an archive, lists of symbols, and datasets.

use std::{net::Ipv4Addr, ops::Range, sync::LazyLock};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
    runtime::{Builder, Runtime},
};
use twinfeed_kafka::{
    coverage::PeriodState,
    kafka::fuzzing::{self, coverage},
    verdict::Catalog,
};
use twinfeed_model::spec::{ArchiveSpec, FeedOptions};
use twinfeed_properties::encoding;
use twinfeed_recipes::symbols::{Filter, Selection, of_document, of_key};
use twinfeed_websocket::{Subscription, fetch_page};
use twinfeed_writer::{
    fill::{ArchiveRange, ArchiveRequest},
    history::{History, HistoryRecord},
};

use super::two_parts;
use crate::kit::{config, request_head, subscription};

const WINDOW_MS: Range<u64> = 10_000..900_000;
const HEADER_BYTES: usize = 103;

/// The input is a series of headers `tf`, each followed by a line with its `tf.gap`.
pub(super) fn headers(mut bytes: &[u8]) {
    let mut records = Vec::new();
    while !bytes.is_empty() {
        let (header, rest) = bytes.split_at(bytes.len().min(HEADER_BYTES));
        let gaps;
        (gaps, bytes) = two_parts(rest).unwrap_or((rest, &[]));
        records.push((header, gaps));
    }
    check_coverage(History::default(), &records);
}

/// Each line of the input is the key of a record in the checkpoint topic, a space, and its value.
pub(super) fn checkpoints(bytes: &[u8]) {
    let mut history = History::default();
    for (key, value) in String::from_utf8_lossy(bytes).lines().filter_map(|line| line.split_once(' ')) {
        if let Some(Ok(record)) = HistoryRecord::parse(key, value.as_bytes()) {
            assert_eq!(HistoryRecord::parse(key, &record.to_json()).and_then(Result::ok).as_ref(), Some(&record));
            history.insert(key, record);
        }
    }
    check_coverage(history, &[]);
}

/// Like [`checkpoints`], but each line begins with a character that stands for the id of a stream or of the market `m`.
pub(super) fn verdict(bytes: &[u8]) {
    let mut catalog = Catalog::default();
    for (key, value) in String::from_utf8_lossy(bytes).lines().filter_map(|line| line.split_once(' ')) {
        let mut key = key.chars();
        key.next().into_iter().for_each(|id| catalog.insert(id.into(), key.as_str(), Some(value.as_bytes())));
    }
    let findings = fuzzing::verdict(&catalog, "m", WINDOW_MS).into_iter().flat_map(|verdict| verdict.overall.findings);
    findings.for_each(|finding| assert!(!finding.period.is_empty(), "{finding:?}"));
}

/// The input is the time of a message, and the value of a flag such as `--from`.
pub(super) fn times(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    assert_ne!(twinfeed_model::event_time::us(&text), Some(0));
    let outcomes = [twinfeed_period::time(&text).err(), twinfeed_period::length(&text).err()];
    assert!(outcomes.iter().flatten().all(|why| !why.is_empty()));
}

/// The input is a line with the length of a dataset's parts and the path of a manifest, followed by that manifest.
pub(super) fn dataset(bytes: &[u8]) {
    let Some((head, manifest)) = two_parts(bytes) else { return };
    let head = String::from_utf8_lossy(head);
    let Some((every, path)) = head.split_once(' ') else { return };
    assert_ne!(twinfeed_export::day_of_part(every, path, manifest).as_deref(), Some(""));
}

fn check_coverage(history: History, headers: &[(&[u8], &[u8])]) {
    let rows = coverage(history, headers, WINDOW_MS);
    for complete in rows.iter().filter(|row| row.state == PeriodState::Complete) {
        let overlapping = rows.iter().filter(|row| row.from_ms.max(complete.from_ms) < row.to_ms.min(complete.to_ms));
        assert_eq!(overlapping.count(), 1, "a complete period is also something else: {rows:?}");
    }
}

/// The keys of two kinds of archive.
const ARCHIVES: [&[(&str, &str)]; 2] = [
    &[
        ("twinfeed.backfill.page.first", "0"),
        ("twinfeed.backfill.page.message.field", "/0"),
        (
            "twinfeed.backfill.message",
            r#"{"t":{{/0}},"p":{{/1 ~ number}},"at":{{/2 ~ rfc3339}},"side":{{/3 ~ b=buy s=sell}}}"#,
        ),
    ],
    &[
        ("twinfeed.backfill.success.match", "/code=0"),
        ("twinfeed.backfill.list", "/data"),
        ("twinfeed.backfill.page.field", "/next"),
        ("twinfeed.backfill.message", r#"{"t":{{/id}},"p":{{/trade/price}}}"#),
    ],
];

struct Archive {
    runtime: Runtime,
    listener: TcpListener,
    connectors: [(Subscription, ArchiveSpec); 2],
}

static ARCHIVE: LazyLock<Archive> = LazyLock::new(|| {
    let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
    let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).expect("a port");
    let address = listener.local_addr().expect("an address");
    let (feed, url) =
        (format!("ws://{address}/"), format!("http://{address}/?from={{from_ms}}&to={{to_ms}}&page={{page}}"));
    let common = [("twinfeed.timestamp.field", "/t"), ("twinfeed.backfill.url", &url)];
    let connectors = ARCHIVES.map(|keys| {
        let keys = [&common, keys].concat();
        (subscription(&feed, &keys), FeedOptions::of(&config(&feed, &keys)).archive.expect("an archive"))
    });
    Archive { runtime, listener, connectors }
});

/// Sends the input from an archive: as the whole response if it starts with `HTTP/`, and otherwise as the body.
pub(super) fn archive(bytes: &[u8]) {
    let head = if bytes.starts_with(b"HTTP/") { "" } else { "HTTP/1.1 200 OK\r\n\r\n" };
    let (feed, spec) = &ARCHIVE.connectors[usize::from(!bytes.starts_with(b"["))];
    let request = ArchiveRequest { symbol: "".into(), range: ArchiveRange::Window(Default::default()), page: None };
    let serve = async {
        let (mut tcp, _) = ARCHIVE.listener.accept().await.expect("a connection");
        request_head(&mut tcp).await;
        // The client may disconnect before it has read everything.
        let _ = tcp.write_all(&[head.as_bytes(), bytes].concat()).await;
        let _ = tcp.shutdown().await;
        let _ = tcp.read_to_end(&mut Vec::new()).await;
    };
    if let (Err(error), ()) = ARCHIVE.runtime.block_on(async { tokio::join!(fetch_page(feed, spec, &request), serve) })
    {
        assert!(!error.reason.is_empty());
    }
}

/// The input is a line with the pointers to the list and the name and with a filter, followed by a file.
pub(super) fn symbols(bytes: &[u8]) {
    let Some((keys, file)) = two_parts(bytes) else { return };
    let keys = String::from_utf8_lossy(keys);
    let mut keys = keys.splitn(3, ' ').filter(|key| !key.is_empty()).map(str::to_owned);
    let selection =
        Selection { list: keys.next(), field: keys.next(), filter: keys.next().and_then(|it| Filter::parse(&it).ok()) };
    let Ok(text) = encoding::decode(file.to_vec()).and_then(encoding::Decoded::unicode) else { return };
    for outcome in [of_document(&text, &selection), of_key(&text)] {
        match outcome {
            Ok(listed) => assert!(listed.symbols.iter().all(|symbol| !symbol.is_empty() && !symbol.contains(','))),
            Err(why) => assert!(!why.is_empty()),
        }
    }
}
