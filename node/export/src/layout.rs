//! The periods and the paths of a dataset's parts (docs/datasets.md). Pure.

use std::{
    fmt,
    ops::Range,
    path::{Path, PathBuf},
    time::Duration,
};

use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const HOUR_MS: u64 = 3_600_000;
pub(super) const DAY_MS: u64 = 24 * HOUR_MS;
const FILE_NAME: &str = "%Y%m%dT%H%M%SZ.parquet";
const MANIFEST_SUFFIX: &str = ".manifest.json";
const MARKET_PREFIX: &str = "market=";
/// Readers of Hive's layout decode these characters in the value of a partition.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// The length of a dataset's parts. Times are Unix milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Layout {
    pub(super) every_ms: u64,
}

impl Default for Layout {
    fn default() -> Self {
        Self { every_ms: HOUR_MS }
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        humantime::format_duration(Duration::from_millis(self.every_ms)).fmt(f)
    }
}

impl Layout {
    /// A part must lie in the hour and the day that its path names.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let every_ms = u64::try_from(twinfeed_period::length(text)?.as_millis()).unwrap_or(u64::MAX);
        let divides_hour = every_ms.is_multiple_of(1_000) && HOUR_MS.is_multiple_of(every_ms);
        let divides_day = every_ms.is_multiple_of(HOUR_MS) && DAY_MS.is_multiple_of(every_ms);
        let refusal =
            "expected whole seconds that divide an hour, such as 10m, or whole hours that divide a day, such as 6h";
        (divides_hour || divides_day).then_some(Self { every_ms }).ok_or_else(|| refusal.to_owned())
    }

    /// Returns the start of the part that contains a time.
    pub(super) fn floor(self, at_ms: u64) -> u64 {
        at_ms - at_ms % self.every_ms
    }

    pub(super) fn ceil(self, at_ms: u64) -> u64 {
        self.floor(at_ms.saturating_add(self.every_ms - 1))
    }

    pub(super) fn period(self, start_ms: u64) -> Range<u64> {
        start_ms..start_ms + self.every_ms
    }

    /// Returns the starts of the parts that overlap a period.
    pub(super) fn starts(self, period: &Range<u64>) -> impl Iterator<Item = u64> + use<> {
        let end = if period.is_empty() { 0 } else { period.end.div_ceil(self.every_ms) };
        (period.start / self.every_ms..end).map(move |number| number * self.every_ms)
    }

    pub(super) fn has_hours(self) -> bool {
        self.every_ms <= HOUR_MS
    }

    /// Returns the path of a part's rows, below its market's directory.
    pub(super) fn data_path(self, start_ms: u64) -> PathBuf {
        let directory = if self.has_hours() { "date=%Y-%m-%d/hour=%H" } else { "date=%Y-%m-%d" };
        Path::new(&formatted(start_ms, directory)).join(formatted(start_ms, FILE_NAME))
    }

    /// Spark, Trino and pyarrow skip a file whose name begins with an underscore.
    pub(super) fn manifest_path(self, start_ms: u64) -> PathBuf {
        self.data_path(start_ms).with_file_name(format!("_{}{MANIFEST_SUFFIX}", formatted(start_ms, FILE_NAME)))
    }

    /// Returns the start of the part whose rows or manifest have this path.
    pub(super) fn start_of(self, path: &Path) -> Option<u64> {
        let name = path.file_name()?.to_str()?.trim_start_matches('_').trim_end_matches(MANIFEST_SUFFIX);
        let start = DateTime::strptime(FILE_NAME, name).ok()?.to_zoned_datetime(TimeZone::UTC).ok()?;
        let start_ms = self.floor(start.timestamp().as_millisecond().try_into().ok()?);
        (path == self.data_path(start_ms) || path == self.manifest_path(start_ms)).then_some(start_ms)
    }
}

fn formatted(at_ms: u64, format: &str) -> String {
    Timestamp::from_millisecond(at_ms.cast_signed()).unwrap_or(Timestamp::MAX).strftime(format).to_string()
}

pub(super) fn date(at_ms: u64) -> String {
    formatted(at_ms, "%Y-%m-%d")
}

/// Returns the name of the directory of a market or a connector.
pub(super) fn market_directory(name: &str) -> String {
    format!("{MARKET_PREFIX}{}", utf8_percent_encode(name, ESCAPED))
}

pub(super) fn market_of(directory: &str) -> Option<String> {
    Some(percent_decode_str(directory.strip_prefix(MARKET_PREFIX)?).decode_utf8().ok()?.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_lies_in_the_hour_and_the_day_of_its_path() {
        let at_ms = 1_767_657_590_000;
        for (every, path) in [
            ("10s", "date=2026-01-05/hour=23/20260105T235950Z.parquet"),
            ("1h", "date=2026-01-05/hour=23/20260105T230000Z.parquet"),
            ("6h", "date=2026-01-05/20260105T180000Z.parquet"),
        ] {
            let layout = Layout::parse(every).unwrap();
            let start_ms = layout.floor(at_ms);
            assert_eq!(layout.data_path(start_ms), Path::new(path));
            assert_eq!(layout.start_of(&layout.manifest_path(start_ms)), Some(start_ms));
            assert_eq!(date(layout.period(start_ms).end), "2026-01-06");
        }
        assert_eq!(Layout::default().start_of(Path::new("date=2026-01-05/hour=23/20260105T235950Z.parquet")), None);
        assert!(["7m", "90m", "5h", "2d", "1500ms", "0s"].into_iter().all(|every| Layout::parse(every).is_err()));
    }

    #[test]
    fn a_name_stays_one_directory() {
        for (name, directory) in
            [("../x", "market=..%2Fx"), ("a=b", "market=a%3Db"), ("it's *%", "market=it%27s%20%2A%25")]
        {
            assert_eq!((&*market_directory(name), market_of(directory).as_deref()), (directory, Some(name)));
        }
    }
}
