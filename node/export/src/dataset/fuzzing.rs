//! Reads what a dataset's directory holds, without the directory, for the fuzz targets. Pure.

use std::path::Path;

use super::{
    days::{Reach, days},
    parts::{Outlook, Part, Parts, loss},
};
use crate::{
    layout::{Layout, market_directory, market_of},
    manifest::FormerManifest,
};

/// Returns the line of the day that has only this part. `every` is the length of the parts, and `path` is that of the manifest.
pub fn day_of_part(every: &str, path: &str, manifest: &[u8]) -> Option<String> {
    assert_eq!(market_of(&market_directory(path)).as_deref(), Some(path));
    let layout = Layout::parse(every).ok()?;
    let start_ms = layout.start_of(Path::new(path))?;
    let manifest: FormerManifest = serde_json::from_slice(manifest).ok()?;
    loss(&manifest, &manifest, &Outlook::default());
    let parts = Parts::from([(layout.floor(manifest.bounds_ms().start), Part::of(&manifest))]);
    days(layout, &parts, &layout.period(start_ms), Reach::Unknown).first().map(ToString::to_string)
}
