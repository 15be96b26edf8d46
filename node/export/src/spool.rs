//! Sorts rows by symbol in bounded memory, through a temporary file.
//!
//! A partition has a symbol's rows in order already. So they are only collected into compressed blocks, each of which is sorted.
//! Reading merges a symbol's blocks, and opens each only when its first row is due.

use std::{
    collections::{BTreeMap, HashMap},
    fs::File,
    io::{self, Write as _},
    os::unix::fs::FileExt as _,
};

use anyhow::{Result, ensure};
use bytes::{Buf as _, BufMut as _, Bytes};
use twinfeed_writer::history::RecordOrder;
use zstd::bulk::Compressor;

use super::{
    row::{Kind, Row},
    stream::Number,
};

const BLOCK_BYTES: usize = 256 * 1024;
const BUFFERED_BYTES_MAX: usize = 48 * 1024 * 1024;
/// Each takes about a kilobyte of memory.
const SYMBOLS_MAX: usize = 200_000;
/// Filled messages keep the archive's order if their times go back by at most this much.
const JITTER_MS_MAX: u64 = 10_000;

/// A filled row's time and number, which are 0 for other rows, and then its order in the stream.
type Key = (u64, u64, RecordOrder);

pub(super) struct Spool {
    file: SpoolFile,
    symbols: HashMap<String, Vec<Lane>>,
    buffered_bytes: usize,
}

struct SpoolFile {
    file: File,
    length: u64,
    compressor: Compressor<'static>,
}

/// Rows of one symbol that mostly arrive in order.
struct Lane {
    id: LaneId,
    buffer: Vec<u8>,
    first: Key,
    last: Key,
    blocks: Vec<Block>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct LaneId {
    stream: usize,
    partition: i32,
    is_filled: bool,
    channel: u64,
}

#[derive(Clone, Copy)]
struct Block {
    first: Key,
    position: u64,
    stored_bytes: u32,
    bytes: u32,
}

impl Spool {
    pub(super) fn new(file: File) -> io::Result<Self> {
        let file = SpoolFile { file, length: 0, compressor: Compressor::new(1)? };
        Ok(Self { file, symbols: HashMap::new(), buffered_bytes: 0 })
    }

    /// Adds a row of a stream and partition. `number` is that of a filled row.
    pub(super) fn add(
        &mut self,
        symbol: &str,
        (stream, partition): (usize, i32),
        row: &Row,
        number: Option<Number>,
    ) -> Result<()> {
        let Some(lanes) = self.symbols.get_mut(symbol) else {
            ensure!(
                self.symbols.len() < SYMBOLS_MAX,
                "the messages have over {SYMBOLS_MAX} symbols; check the symbol's field"
            );
            self.symbols.insert(symbol.to_owned(), Vec::with_capacity(1));
            return self.add(symbol, (stream, partition), row, number);
        };
        let (channel, number) = number.unwrap_or_default();
        let id = LaneId { stream, partition, is_filled: row.kind == Kind::Filled, channel };
        let index = lanes.iter().position(|lane| lane.id == id).unwrap_or_else(|| {
            lanes.push(Lane {
                id,
                buffer: Vec::new(),
                first: Key::default(),
                last: Key::default(),
                blocks: Vec::new(),
            });
            lanes.len() - 1
        });
        let lane = &mut lanes[index];
        let key = lane.key_of(row, number);
        self.buffered_bytes -= lane.buffer.capacity();
        if key < lane.last || lane.buffer.len() >= BLOCK_BYTES {
            self.file.flush(lane)?;
        }
        lane.first = if lane.buffer.is_empty() { key } else { lane.first };
        lane.last = key;
        encode(key, row, &mut lane.buffer);
        self.buffered_bytes += lane.buffer.capacity();
        if self.buffered_bytes > BUFFERED_BYTES_MAX {
            // Small buffers would make many small blocks.
            self.flush(BUFFERED_BYTES_MAX / 2 / self.symbols.values().map(Vec::len).sum::<usize>())?;
        }
        Ok(())
    }

    fn flush(&mut self, bytes_min: usize) -> io::Result<()> {
        for lane in self.symbols.values_mut().flatten().filter(|lane| lane.buffer.capacity() >= bytes_min) {
            self.buffered_bytes -= lane.buffer.capacity();
            self.file.flush(lane)?;
        }
        Ok(())
    }

    /// Ends the input, and returns each symbol with each stream that has rows of it.
    pub(super) fn finish(&mut self) -> io::Result<Vec<(String, usize)>> {
        self.flush(0)?;
        Ok(self
            .symbols
            .iter()
            .flat_map(|(symbol, lanes)| lanes.iter().map(|lane| (symbol.clone(), lane.id.stream)))
            .collect())
    }

    /// Returns a stream's filled rows of a symbol, or its other ones.
    pub(super) fn rows(&self, symbol: &str, stream: usize, is_filled: bool) -> Rows<'_> {
        let lanes = self.symbols.get(symbol).into_iter().flatten();
        let lanes = lanes.filter(|lane| (lane.id.stream, lane.id.is_filled) == (stream, is_filled));
        let mut closed: Vec<Block> = lanes.flat_map(|lane| &lane.blocks).copied().collect();
        closed.sort_unstable_by_key(|block| std::cmp::Reverse(block.first));
        Rows { file: &self.file.file, closed, open: BTreeMap::new() }
    }
}

impl Lane {
    fn key_of(&self, row: &Row, number: u64) -> Key {
        let (last_ms, last_number, (epoch, sequence)) = self.last;
        let is_next = if number == 0 { row.order == (epoch, sequence + 1) } else { number > last_number };
        match self.id.is_filled {
            true if is_next && row.at_ms + JITTER_MS_MAX >= last_ms => (row.at_ms.max(last_ms), number, row.order),
            true => (row.at_ms, number, row.order),
            false => (0, 0, row.order),
        }
    }
}

impl SpoolFile {
    fn flush(&mut self, lane: &mut Lane) -> io::Result<()> {
        let buffer = std::mem::take(&mut lane.buffer);
        if !buffer.is_empty() {
            let stored = self.compressor.compress(&buffer)?;
            self.file.write_all(&stored)?;
            let (stored_bytes, bytes) = (stored.len() as u32, buffer.len() as u32);
            lane.blocks.push(Block { first: lane.first, position: self.length, stored_bytes, bytes });
            self.length += u64::from(stored_bytes);
        }
        Ok(())
    }
}

/// Rows in the order of their keys.
pub(super) struct Rows<'a> {
    file: &'a File,
    /// Last first.
    closed: Vec<Block>,
    /// The next row and the rest of each open block, by that row's key and the block's position.
    open: BTreeMap<(Key, u64), (Row, Bytes)>,
}

impl Rows<'_> {
    pub(super) fn next(&mut self) -> io::Result<Option<Row>> {
        while let Some(block) =
            self.closed.pop_if(|block| self.open.keys().next().is_none_or(|(key, _)| block.first <= *key))
        {
            let mut stored = vec![0; block.stored_bytes as usize];
            self.file.read_exact_at(&mut stored, block.position)?;
            self.advance(block.position, zstd::bulk::decompress(&stored, block.bytes as usize)?.into());
        }
        let Some(((_, position), (row, rest))) = self.open.pop_first() else { return Ok(None) };
        self.advance(position, rest);
        Ok(Some(row))
    }

    fn advance(&mut self, position: u64, mut rest: Bytes) {
        if !rest.is_empty() {
            let (key, row) = decode(&mut rest);
            self.open.insert((key, position), (row, rest));
        }
    }
}

fn encode((time_ms, number, (epoch, sequence)): Key, row: &Row, out: &mut Vec<u8>) {
    let length = row.payload.as_ref().map_or(u64::MAX, |payload| payload.len() as u64);
    for field in [
        row.kind as u64,
        time_ms,
        number,
        epoch,
        sequence,
        row.received_us,
        row.event_us.unwrap_or(0),
        row.at_ms,
        row.fingerprint,
        length,
    ] {
        out.put_u64_le(field);
    }
    out.put_slice(row.bytes());
}

fn decode(block: &mut Bytes) -> (Key, Row) {
    let [kind, time_ms, number, epoch, sequence, received_us, event_us, at_ms, fingerprint, length] =
        [(); 10].map(|()| block.get_u64_le());
    let row = Row {
        kind: [Kind::Live, Kind::Filled, Kind::Snapshot][kind as usize],
        order: (epoch, sequence),
        fingerprint,
        received_us,
        event_us: Some(event_us).filter(|us| *us > 0),
        at_ms,
        payload: (length != u64::MAX).then(|| block.split_to(length as usize)),
    };
    ((time_ms, number, row.order), row)
}
