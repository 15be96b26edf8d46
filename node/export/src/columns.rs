//! Writes rows as Parquet.

use std::{io::Write, sync::Arc};

use anyhow::{Context as _, Result};
use parquet::{
    basic::{Compression, Encoding, ZstdLevel},
    data_type::{BoolType, ByteArray, ByteArrayType, DataType, Int64Type},
    file::{
        properties::{EnabledStatistics, WriterProperties},
        writer::{SerializedFileWriter, SerializedRowGroupWriter},
    },
    schema::parser::parse_message_type,
};

use super::row::Line;

const COLUMNS: &str = "
    optional binary symbol (STRING);
    required binary kind (STRING);
    optional int64 event_time (TIMESTAMP(MICROS, true));
    required int64 receive_time (TIMESTAMP(MICROS, true));
    required boolean after_gap;
    required binary connector (STRING);
    required int64 epoch;
    required int64 sequence;
    optional binary payload (STRING);
    optional binary payload_base64 (STRING);
";
/// The last column of an export with `--books`.
const BEFORE_PERIOD: &str = "required boolean before_period;";
/// A row group is held in memory until it has this many rows, or bytes of payload.
const GROUP_ROWS: usize = 200_000;
const GROUP_BYTES: usize = 32 * 1024 * 1024;

pub(super) struct ParquetWriter<W: Write + Send> {
    file: SerializedFileWriter<W>,
    group: Box<Group>,
}

#[derive(Default)]
struct Group {
    bytes: usize,
    symbol: Column<ByteArray>,
    kind: Column<ByteArray>,
    event_time: Column<i64>,
    receive_time: Column<i64>,
    after_gap: Column<bool>,
    connector: Column<ByteArray>,
    epoch: Column<i64>,
    sequence: Column<i64>,
    payload: Column<ByteArray>,
    payload_base64: Column<ByteArray>,
    before_period: Column<bool>,
}

#[derive(Default)]
struct Column<T> {
    values: Vec<T>,
    /// For each row, 1 if it has a value.
    levels: Vec<i16>,
}

impl<T> Column<T> {
    fn push(&mut self, value: Option<T>) {
        self.levels.push(value.is_some().into());
        self.values.extend(value);
    }

    fn write<D: DataType<T = T>>(&mut self, group: &mut SerializedRowGroupWriter<'_, impl Write + Send>) -> Result<()> {
        let mut column = group.next_column()?.context("the schema lacks a column")?;
        column.typed::<D>().write_batch(&self.values, Some(&self.levels), None)?;
        self.values.clear();
        self.levels.clear();
        Ok(column.close()?)
    }
}

impl Column<ByteArray> {
    /// Adds a text that is usually the same as the last. An empty one is null.
    fn push_name(&mut self, text: &str) {
        let same = self.values.last().filter(|last| last.data() == text.as_bytes()).cloned();
        self.push(same.or_else(|| (!text.is_empty()).then(|| text.into())));
    }
}

impl<W: Write + Send> ParquetWriter<W> {
    pub(super) fn new(out: W, leads_in: bool) -> Result<Self> {
        let mut properties = WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::try_new(1)?));
        for rising in ["event_time", "receive_time", "sequence"] {
            properties = properties
                .set_column_dictionary_enabled(rising.into(), false)
                .set_column_encoding(rising.into(), Encoding::DELTA_BINARY_PACKED);
        }
        for unique in ["payload", "payload_base64"] {
            properties = properties
                .set_column_dictionary_enabled(unique.into(), false)
                .set_column_statistics_enabled(unique.into(), EnabledStatistics::None);
        }
        let schema = format!("message twinfeed {{{COLUMNS}{}}}", if leads_in { BEFORE_PERIOD } else { "" });
        let file =
            SerializedFileWriter::new(out, Arc::new(parse_message_type(&schema)?), Arc::new(properties.build()))?;
        Ok(Self { file, group: Box::default() })
    }

    pub(super) fn write(&mut self, line: &Line<'_>) -> Result<()> {
        let (group, row, (text, base64)) = (&mut *self.group, line.row, line.payload());
        group.symbol.push_name(line.symbol);
        group.kind.push_name(row.kind.name());
        group.event_time.push(row.event_us.map(u64::cast_signed));
        group.receive_time.push(Some(row.received_us.cast_signed()));
        group.after_gap.push(Some(line.is_after_gap));
        group.connector.push_name(line.connector);
        group.epoch.push(Some(row.order.0.cast_signed()));
        group.sequence.push(Some(row.order.1.cast_signed()));
        group.payload.push(text.and(row.payload.clone()).map(ByteArray::from));
        group.payload_base64.push(base64.map(|text| text.into_bytes().into()));
        line.is_before_period.into_iter().for_each(|is_before| group.before_period.push(Some(is_before)));
        group.bytes += row.bytes().len();
        if group.bytes >= GROUP_BYTES || group.kind.values.len() >= GROUP_ROWS { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        let (group, mut out) = (&mut *self.group, self.file.next_row_group()?);
        group.symbol.write::<ByteArrayType>(&mut out)?;
        group.kind.write::<ByteArrayType>(&mut out)?;
        group.event_time.write::<Int64Type>(&mut out)?;
        group.receive_time.write::<Int64Type>(&mut out)?;
        group.after_gap.write::<BoolType>(&mut out)?;
        group.connector.write::<ByteArrayType>(&mut out)?;
        group.epoch.write::<Int64Type>(&mut out)?;
        group.sequence.write::<Int64Type>(&mut out)?;
        group.payload.write::<ByteArrayType>(&mut out)?;
        group.payload_base64.write::<ByteArrayType>(&mut out)?;
        if !group.before_period.values.is_empty() {
            group.before_period.write::<BoolType>(&mut out)?;
        }
        group.bytes = 0;
        out.close()?;
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<W> {
        if !self.group.kind.values.is_empty() {
            self.flush()?;
        }
        Ok(self.file.into_inner()?)
    }
}
