//! `twinfeed export --verify`: checks a dataset without Kafka. Everything here blocks.

use std::{
    fs::{self, File},
    io::{BufRead as _, BufReader},
    path::Path,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::digest;
use parquet::file::metadata::ParquetMetaDataReader;
use twinfeed_model::access::Pattern;
use twinfeed_runtime::clock::wall_ms;

use super::{
    days::{Reach, days},
    parts::{Part, Parts},
    print,
    store::{Files, Settings},
};
use crate::{
    Args,
    layout::{market_directory, market_of},
    output::hex,
    progress::Progress,
};

/// A running export replaces a part's two files within this time.
const REPLACEMENT: Duration = Duration::from_millis(250);
const BUFFER_BYTES: usize = 256 * 1024;

/// Returns whether every part is there, intact and complete.
pub(crate) fn verify(args: &Args, root: &Path) -> Result<bool> {
    let entries = fs::read_dir(root).with_context(|| format!("cannot read {}", root.display()))?;
    let mut markets = Vec::from_iter(entries.filter_map(|entry| market_of(entry.ok()?.file_name().to_str()?)));
    markets.sort();
    let selects =
        |name: &String, market: &String| name == market || name.contains('*') && Pattern::new(name).matches(market);
    ensure!(!markets.is_empty(), "{} has no dataset", root.display());
    for name in &args.names {
        ensure!(
            markets.iter().any(|market| selects(name, market)),
            "{} has no market {name:?}, but {markets:?}",
            root.display()
        );
    }
    markets.retain(|market| args.names.is_empty() || args.names.iter().any(|name| selects(name, market)));
    markets.iter().try_fold(true, |is_complete, market| Ok(verify_market(args, root, market)? && is_complete))
}

fn verify_market(args: &Args, root: &Path, name: &str) -> Result<bool> {
    let directory = root.join(market_directory(name));
    let (_, layout) =
        Settings::read(&directory)?.with_context(|| format!("{} has no _dataset.json", directory.display()))?;
    let files = Files { directory, layout };
    let (mut parts, others) = files.parts(&Parts::new())?;
    let now_ms = wall_ms();
    let (from_ms, to_ms) = args.bounds_ms(now_ms)?;
    let last_ms = parts.keys().next_back().map_or(0, |last| layout.period(*last).end);
    let to_ms = if to_ms == now_ms { last_ms } else { layout.ceil(to_ms).min(layout.floor(now_ms)) };
    let period = layout.floor(from_ms.or(parts.keys().next().copied()).unwrap_or(u64::MAX))..to_ms;
    parts.retain(|start_ms, _| period.contains(start_ms));
    let mut progress =
        Progress::begin("Verifying", parts.values().map(|part| part.bytes / BUFFER_BYTES as u64).sum(), args.quiet);
    let (mut lines, mut has_waited) = (Vec::new(), false);
    for (start_ms, part) in &mut parts {
        *part = examine(&files, *start_ms, &mut progress)?;
        if part.damage.is_some() && !std::mem::replace(&mut has_waited, true) {
            std::thread::sleep(REPLACEMENT);
            *part = examine(&files, *start_ms, &mut progress)?;
            has_waited = part.damage.is_some();
        }
        lines.extend(part.damage.map(|damage| format!("! {} {damage}", files.data_path(*start_ms).display())));
    }
    drop(progress);
    lines.extend(
        others.iter().map(|path| format!("! {} is no part of the dataset, but readers get its rows", path.display())),
    );
    let days = days(layout, &parts, &period, Reach::Unknown);
    lines.extend(days.is_empty().then(|| format!("! {name} has no parts")));
    lines.iter().cloned().chain(days.iter().map(|day| format!("{name} {day}"))).for_each(|line| print(&line));
    Ok(lines.is_empty() && days.iter().all(|day| day.is_complete()))
}

/// Reads a part's rows, and compares them with its manifest.
fn examine(files: &Files, start_ms: u64, progress: &mut Progress) -> Result<Part> {
    let (part, path) = (files.part(start_ms), files.data_path(start_ms));
    let Some(manifest) = files.manifest(start_ms).filter(|_| part.damage.is_none()) else { return Ok(part) };
    let failure = || format!("cannot read {}", path.display());
    let mut reader = BufReader::with_capacity(BUFFER_BYTES, File::open(&path).with_context(failure)?);
    let mut hash = digest::Context::new(&digest::SHA256);
    while let bytes @ [_, ..] = reader.fill_buf().with_context(failure)? {
        hash.update(bytes);
        let count = bytes.len();
        reader.consume(count);
        progress.step();
    }
    let rows = ParquetMetaDataReader::new().parse_and_finish(reader.get_ref()).map(|it| it.file_metadata().num_rows());
    let overall = manifest.overall();
    let is_consistent = manifest.kinds.values().chain([&overall]).all(|it| it.complete == it.problems.is_empty())
        && manifest.symbols.values().map(|it| it.rows.total).sum::<u64>() == manifest.rows.total;
    let damage = match rows {
        _ if hex(hash) != manifest.file.sha256 => Some("has another checksum than its manifest says"),
        Ok(rows) if rows.unsigned_abs() == manifest.rows.total => {
            (!is_consistent).then_some("has a manifest that contradicts itself")
        }
        _ => Some("has another number of rows than its manifest says"),
    };
    Ok(Part { damage, ..part })
}
