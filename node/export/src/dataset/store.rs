//! The files of one market in a dataset. Everything here blocks.
//!
//! A part's rows always have the same name, so a reader finds them once. To replace a part, both new files get fixed hidden names,
//! the manifest last. From then on the replacement is certain: the next run finishes it if this one is killed.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tempfile::NamedTempFile;

use super::parts::{Part, Parts};
use crate::{
    Args,
    layout::{Layout, market_directory},
    manifest::FormerManifest,
    output::{HIDDEN_PREFIX, hidden_text},
    topics::Offsets,
};

const SETTINGS: &str = "_dataset.json";
const PROGRESS: &str = "_progress.json";
pub(super) const TABLES: &str = "_tables.sql";
const LOCK: &str = ".lock";
const NEXT_DATA: &str = ".next-data";
const NEXT_MANIFEST: &str = ".next-manifest";
const VERSION: u32 = 1;

/// An error that no further attempt can solve.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Refusal(String);

/// How a market's parts are made. Persisted: never rename a field.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Settings {
    version: u32,
    every: String,
    /// The flags that select or date the rows.
    selection: Vec<String>,
    pub(super) tables: Option<String>,
}

impl Settings {
    /// Returns the stored settings of a market's directory, and the layout that they name.
    pub(super) fn read(directory: &Path) -> Result<Option<(Self, Layout)>> {
        let path = directory.join(SETTINGS);
        let refuse = |why: String| Refusal(format!("{} cannot be used: {why}", path.display()));
        let Some(settings) = read_json::<Self>(&path).map_err(|error| refuse(error.to_string()))? else {
            return Ok(None);
        };
        ensure!(settings.version <= VERSION, refuse("a later release has written it".to_owned()));
        let layout = Layout::parse(&settings.every).map_err(refuse)?;
        Ok(Some((settings, layout)))
    }

    fn of(args: &Args, layout: Layout, tables: Option<String>) -> Self {
        let list = |flag: &str, mut items: Vec<String>| {
            items.sort();
            items.dedup();
            (!items.is_empty()).then(|| format!("--{flag} {}", items.join(",")))
        };
        let selection = [
            list("symbols", args.symbols.iter().map(|symbol| symbol.to_uppercase()).collect()),
            list("kinds", args.kinds.iter().map(|kind| kind.name().to_owned()).collect()),
            list("symbol-field", args.symbol_field.iter().map(ToString::to_string).collect()),
            list("time-field", args.time_field.iter().map(ToString::to_string).collect()),
        ];
        Self {
            version: VERSION,
            every: layout.to_string(),
            selection: selection.into_iter().flatten().collect(),
            tables,
        }
    }
}

fn read_json<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        bytes => Ok(Some(serde_json::from_slice(&bytes?)?)),
    }
}

/// A market's directory, for reading.
pub(super) struct Files {
    pub(super) directory: PathBuf,
    pub(super) layout: Layout,
}

impl Files {
    pub(super) fn data_path(&self, start_ms: u64) -> PathBuf {
        self.directory.join(self.layout.data_path(start_ms))
    }

    pub(super) fn manifest(&self, start_ms: u64) -> Option<FormerManifest> {
        let manifest = read_json::<FormerManifest>(&self.directory.join(self.layout.manifest_path(start_ms)));
        manifest.ok()?.filter(|it| self.layout.floor(it.bounds_ms().start) == start_ms)
    }

    /// Returns what the disk has of a part, without reading its rows.
    pub(super) fn part(&self, start_ms: u64) -> Part {
        let Some(manifest) = self.manifest(start_ms) else {
            return Part { damage: Some("has no valid manifest"), ..Part::default() };
        };
        let damage = match fs::metadata(self.data_path(start_ms)) {
            _ if manifest.bounds_ms().end != self.layout.period(start_ms).end => Some("is of another period"),
            Ok(file) if file.len() == manifest.file.bytes => None,
            Ok(_) => Some("has another size than its manifest says"),
            Err(_) => Some("is missing"),
        };
        Part { damage, ..Part::of(&manifest) }
    }

    /// Returns all parts, and the other Parquet files, whose rows a reader would get too. It reads only the manifests that `known`
    /// lacks, or whose rows have changed.
    pub(super) fn parts(&self, known: &Parts) -> Result<(Parts, Vec<PathBuf>)> {
        let (mut parts, mut others, mut directories) = (Parts::new(), Vec::new(), vec![self.directory.clone()]);
        while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(&directory).with_context(|| format!("cannot read {}", directory.display()))? {
                let path = entry?.path();
                if let Some(start_ms) = self.layout.start_of(path.strip_prefix(&self.directory)?) {
                    let is_same = |it: &&Part| {
                        it.damage.is_none()
                            && fs::metadata(self.data_path(start_ms)).is_ok_and(|file| file.len() == it.bytes)
                    };
                    let part = || known.get(&start_ms).filter(is_same).cloned().unwrap_or_else(|| self.part(start_ms));
                    parts.entry(start_ms).or_insert_with(part);
                } else if path.is_dir() {
                    directories.push(path);
                } else if path.extension().is_some_and(|extension| extension == "parquet") {
                    others.push(path);
                }
            }
        }
        Ok((parts, others))
    }
}

/// A market's directory, which no other export writes meanwhile.
pub(super) struct Store {
    pub(super) files: Files,
    pub(super) settings: Settings,
    _lock: File,
}

impl Store {
    pub(super) fn open(root: &Path, name: &str, args: &Args) -> Result<Self> {
        let directory = root.join(market_directory(name));
        let shown = directory.display().to_string();
        let lock = fs::create_dir_all(&directory)
            .and_then(|()| File::options().create(true).append(true).open(directory.join(LOCK)));
        let lock = lock.map_err(|error| Refusal(format!("cannot write to {shown}: {error}")))?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => bail!(Refusal(format!("another export is writing to {shown}"))),
            result => result.with_context(|| format!("cannot lock {shown}"))?,
        }
        let (stored, layout) = Settings::read(&directory)?.unzip();
        let layout = args.every.or(layout).unwrap_or_default();
        let settings = Settings::of(args, layout, args.tables.clone().or_else(|| stored.as_ref()?.tables.clone()));
        let files = Files { directory, layout };
        if let Some(stored) = stored.filter(|it| (&it.every, &it.selection) != (&settings.every, &settings.selection)) {
            let (parts, others) = files.parts(&Parts::new())?;
            let flags = [vec![format!("--every {}", stored.every)], stored.selection].concat().join(" ");
            let refusal =
                format!("the parts in {shown} were made with {flags}; give the same flags, or another directory");
            ensure!(parts.is_empty() && others.is_empty(), Refusal(refusal));
        }
        let store = Self { files, settings, _lock: lock };
        store.recover().with_context(|| store.failure())?;
        Ok(store)
    }

    pub(super) fn failure(&self) -> String {
        format!("cannot write to {}", self.files.directory.display())
    }

    /// Finishes or removes what an interrupted replacement has left.
    pub(super) fn recover(&self) -> Result<()> {
        let Files { directory, layout } = &self.files;
        if let Some(manifest) = read_json::<FormerManifest>(&directory.join(NEXT_MANIFEST))? {
            self.finish(layout.floor(manifest.bounds_ms().start))?;
        }
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if entry.file_name().to_str().is_some_and(|name| name.starts_with(HIDDEN_PREFIX) || name == NEXT_DATA) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Writes the settings and the SQL, unless they are there.
    pub(super) fn describe(&self, tables: &str) -> Result<()> {
        self.put(SETTINGS, &(serde_json::to_string_pretty(&self.settings)? + "\n"))?;
        self.put(TABLES, tables)
    }

    fn put(&self, name: &str, text: &str) -> Result<()> {
        let (directory, path) = (&self.files.directory, self.files.directory.join(name));
        if fs::read(&path).is_ok_and(|stored| stored == text.as_bytes()) {
            return Ok(());
        }
        let put = || {
            hidden_text(directory, text)?.persist(&path)?;
            File::open(directory)?.sync_all()
        };
        put().with_context(|| self.failure())
    }

    /// Returns the offsets before which every row of an existing part is in that part. Without them, all parts are exported again.
    pub(super) fn checked(&self) -> Offsets {
        let stored = read_json::<Vec<(String, i32, i64)>>(&self.files.directory.join(PROGRESS)).unwrap_or_default();
        stored.into_iter().flatten().map(|(topic, partition, offset)| ((topic, partition), offset)).collect()
    }

    pub(super) fn set_checked(&self, offsets: &Offsets) -> Result<()> {
        let list = Vec::from_iter(offsets.iter().map(|((topic, partition), offset)| (topic, partition, offset)));
        self.put(PROGRESS, &(serde_json::to_string(&list)? + "\n"))
    }

    /// Gives a part a new manifest, and new rows unless `data` is `None`.
    pub(super) fn replace(&self, start_ms: u64, data: Option<NamedTempFile>, manifest: &str) -> Result<()> {
        // A replacement that has failed halfway would otherwise mix with this one.
        let directory = &self.files.directory;
        ensure!(!directory.join(NEXT_MANIFEST).exists(), "an earlier part is not finished in {}", directory.display());
        let stage = || match data {
            Some(data) => data.persist(directory.join(NEXT_DATA)).map(drop).map_err(io::Error::from),
            None => remove(&directory.join(NEXT_DATA)),
        };
        stage().and_then(|()| File::open(directory)?.sync_all()).with_context(|| self.failure())?;
        self.put(NEXT_MANIFEST, manifest)?;
        self.finish(start_ms).with_context(|| self.failure())
    }

    /// At no moment does a manifest describe other rows than those beside it.
    fn finish(&self, start_ms: u64) -> io::Result<()> {
        let Files { directory, layout } = &self.files;
        let (data, manifest) = (self.files.data_path(start_ms), directory.join(layout.manifest_path(start_ms)));
        fs::create_dir_all(data.parent().unwrap_or(directory))?;
        let sync = || {
            let mut own = data.ancestors().skip(1).take_while(|it| it.starts_with(directory));
            own.try_for_each(|it| File::open(it)?.sync_all())
        };
        if directory.join(NEXT_DATA).exists() {
            remove(&manifest)?;
            fs::rename(directory.join(NEXT_DATA), &data)?;
            sync()?;
        }
        fs::rename(directory.join(NEXT_MANIFEST), manifest)?;
        sync()
    }
}

fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
