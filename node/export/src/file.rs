//! `twinfeed export --output`: writes one period to a file, or to standard output. Everything here blocks.

use std::{
    io::{self, BufWriter, Write as _},
    path::Path,
};

use anyhow::{Context as _, Result};
use twinfeed_kafka::verdict::Question;
use twinfeed_runtime::clock::wall_ms;

use super::{
    Args,
    catalog::CheckpointTopics,
    evidence,
    manifest::FileFacts,
    output::Destination,
    period::{Export, Exported},
    progress::{Progress, say},
    report,
    start::{self, Start},
    topics::Topics,
};

/// Returns whether the period is complete.
pub(super) fn export(args: &Args, path: &Path, topics: &Topics) -> Result<bool> {
    let now_ms = wall_ms();
    let (from_ms, to_ms) = args.bounds_ms(now_ms)?;
    let destination = (path != Path::new("-")).then(|| Destination::new(path, args.force)).transpose()?;
    let failure = destination.as_ref().map_or_else(
        || format!("cannot write to standard output or to {}", std::env::temp_dir().display()),
        Destination::failure,
    );
    let scratch = destination.as_ref().map_or_else(tempfile::tempfile, Destination::scratch_file);
    let scratch = scratch.with_context(|| failure.clone())?;
    let mut catalog = CheckpointTopics::default();
    catalog.update(topics, args.cluster.as_deref(), |_, _, _| {})?;
    let period = from_ms.map_or_else(|| catalog.named(args).map(|scope| scope.start_ms(to_ms)), Ok)?..to_ms;
    let question = Question { is_from_start: from_ms.is_none(), ..args.question(period.clone(), now_ms) };

    let mut start = start::find(args, topics, &catalog, &period)?;
    let progress = Progress::begin("Checking the coverage", 0, args.quiet);
    let evidence = evidence::gather(args, topics, &mut catalog, start.at_ms, &question)?;
    for (partition, first) in topics.starts(|topic| evidence.of_streams.iter().any(|it| it.topics.contains(topic)))? {
        start.offsets.entry(partition).or_insert(first);
    }
    let ends = topics.settled_ends(&start.offsets)?;
    drop((progress, catalog));
    let export = Export { args, topics, evidence: &evidence, question, ends: &ends, is_continuation: false, failure };
    let Some(destination) = destination else { return print(&export, start, scratch) };

    let mut output = destination.begin(args.books).with_context(|| destination.failure())?;
    let Exported { report, rows, symbols } = export.run(start, scratch, |line| output.write(line))?;
    let (data, file) = destination.finish(output).with_context(|| destination.failure())?;
    let manifest = export.manifest(&report, rows, symbols, file);
    if let Some(former) = destination.existing().filter(|_| !args.allow_loss) {
        report::protect(former.as_ref(), &manifest, args, &report)
            .with_context(|| format!("{} is left as it is", path.display()))?;
    }
    topics.check_stop()?;
    destination.publish(data, &manifest).with_context(|| destination.failure())?;
    // The exit code gives the verdict, even if stdout is closed.
    let _ = writeln!(io::stdout(), "{}", report::summary(&path.display().to_string(), &manifest).join("\n"));
    Ok(manifest.overall.complete)
}

/// Writes JSON Lines to stdout, and the verdict to stderr. A reader that wants no further rows still gets the exit code.
fn print(export: &Export<'_>, start: Start, scratch: std::fs::File) -> Result<bool> {
    let (mut out, mut is_closed) = (BufWriter::new(io::stdout()), false);
    let unless_closed = |result: io::Result<()>| match result {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(true),
        result => result.map(|()| false),
    };
    let Exported { report, rows, symbols } = export.run(start, scratch, |line| {
        is_closed = is_closed || unless_closed(line.write_json(&mut out))?;
        Ok(())
    })?;
    unless_closed(out.flush()).with_context(|| export.failure.clone())?;
    let manifest = export.manifest(&report, rows, symbols, FileFacts::default());
    say(&report::summary("standard output", &manifest).join("\n"));
    Ok(manifest.overall.complete)
}
