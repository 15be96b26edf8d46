//! Writes an export's file and its manifest under hidden names, and gives them their own only when both are on the disk.

use std::{
    fs::{self, File, Permissions},
    io::{self, BufWriter, IntoInnerError, Write},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::digest;
use tempfile::NamedTempFile;

use super::{
    columns::ParquetWriter,
    manifest::{FileFacts, FormerManifest, Manifest},
    row::Line,
};

const BUFFER_BYTES: usize = 256 * 1024;
pub(super) const HIDDEN_PREFIX: &str = ".twinfeed-export-";

#[derive(Clone, Copy)]
enum Format {
    Parquet,
    Lines,
    CompressedLines,
}

/// Where an export goes.
pub(super) struct Destination {
    directory: PathBuf,
    name: String,
    format: Format,
    replaces: bool,
}

impl Destination {
    pub(super) fn new(path: &Path, replaces: bool) -> Result<Self> {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default().to_owned();
        let formats =
            [(".parquet", Format::Parquet), (".jsonl", Format::Lines), (".jsonl.zst", Format::CompressedLines)];
        let format = formats.into_iter().find(|(ending, _)| name.to_lowercase().ends_with(ending));
        let (_, format) = format.with_context(|| unknown_format(path))?;
        ensure!(!path.is_dir(), "{} is a directory", path.display());
        ensure!(replaces || !path.exists(), "{} exists; replace it with --force", path.display());
        let directory = path.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new(".")).to_owned();
        Ok(Self { directory, name, format, replaces })
    }

    pub(super) fn failure(&self) -> String {
        format!("cannot write to {}", self.directory.display())
    }

    /// Returns a file without a name, which cannot outlast the process.
    pub(super) fn scratch_file(&self) -> io::Result<File> {
        tempfile::tempfile_in(&self.directory)
    }

    pub(super) fn begin(&self, leads_in: bool) -> Result<Output> {
        let file = HashedFile { file: hidden_file(&self.directory)?, hash: digest::Context::new(&digest::SHA256) };
        Ok(match self.format {
            Format::Parquet => Output::Parquet(Box::new(ParquetWriter::new(file, leads_in)?)),
            Format::Lines => Output::Lines(BufWriter::with_capacity(BUFFER_BYTES, file)),
            Format::CompressedLines => {
                Output::CompressedLines(BufWriter::with_capacity(BUFFER_BYTES, zstd::Encoder::new(file, 1)?))
            }
        })
    }

    /// Ends the file, which stays hidden.
    pub(super) fn finish(&self, output: Output) -> Result<(NamedTempFile, FileFacts)> {
        let HashedFile { file, hash } = match output {
            Output::Parquet(writer) => writer.finish()?,
            Output::Lines(writer) => writer.into_inner().map_err(IntoInnerError::into_error)?,
            Output::CompressedLines(writer) => writer.into_inner().map_err(IntoInnerError::into_error)?.finish()?,
        };
        file.as_file().sync_all()?;
        let facts = FileFacts { name: self.name.clone(), bytes: file.as_file().metadata()?.len(), sha256: hex(hash) };
        Ok((file, facts))
    }

    fn manifest_path(&self) -> PathBuf {
        self.directory.join(format!("{}.manifest.json", self.name))
    }

    /// Returns `None` if the file does not exist, and otherwise its manifest if that can be read.
    pub(super) fn existing(&self) -> Option<Option<FormerManifest>> {
        let manifest = || serde_json::from_slice(&fs::read(self.manifest_path()).ok()?).ok();
        self.directory.join(&self.name).exists().then(manifest)
    }

    /// Names both files. At no moment does a manifest describe another file than the one beside it.
    pub(super) fn publish(&self, data: NamedTempFile, manifest: &Manifest<'_>) -> Result<()> {
        let file = hidden_text(&self.directory, &manifest.text()?)?;
        let (path, manifest_path) = (self.directory.join(&self.name), self.manifest_path());
        ensure!(self.replaces || !path.exists(), "another program has created {} meanwhile", self.name);
        if manifest_path.exists() {
            fs::remove_file(&manifest_path)?;
        }
        data.persist(path).map_err(|it| it.error)?;
        file.persist(manifest_path).map_err(|it| it.error)?;
        Ok(File::open(&self.directory)?.sync_all()?)
    }
}

/// Returns a file that is removed unless it gets another name.
fn hidden_file(directory: &Path) -> io::Result<NamedTempFile> {
    let mut builder = tempfile::Builder::new();
    builder.prefix(HIDDEN_PREFIX).suffix(".partial").permissions(Permissions::from_mode(0o666)).tempfile_in(directory)
}

/// Returns such a file with a text that is on the disk.
pub(super) fn hidden_text(directory: &Path, text: &str) -> io::Result<NamedTempFile> {
    let file = hidden_file(directory)?;
    file.as_file().write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    Ok(file)
}

pub(super) fn hex(hash: digest::Context) -> String {
    hash.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

fn unknown_format(path: &Path) -> String {
    let refusal = "the name of the file must end in .parquet, .jsonl or .jsonl.zst";
    if path.extension().is_none_or(|extension| !extension.eq_ignore_ascii_case("csv")) {
        return refusal.to_owned();
    }
    let parquet = path.with_extension("parquet");
    let [from, to] = [&parquet, path].map(|path| path.display().to_string().replace('\'', "''"));
    format!(
        "{refusal}. For CSV, export to {}, and then run this in DuckDB:\n  COPY (FROM '{from}') TO '{to}';\n\
         For trades and books in columns, export with --into, and copy its views `trades` and `incremental_book_L2`",
        parquet.display()
    )
}

pub(super) enum Output {
    Parquet(Box<ParquetWriter<HashedFile>>),
    Lines(BufWriter<HashedFile>),
    CompressedLines(BufWriter<zstd::Encoder<'static, HashedFile>>),
}

impl Output {
    pub(super) fn write(&mut self, line: &Line<'_>) -> Result<()> {
        match self {
            Self::Parquet(writer) => writer.write(line),
            Self::Lines(writer) => Ok(line.write_json(writer)?),
            Self::CompressedLines(writer) => Ok(line.write_json(writer)?),
        }
    }
}

pub(super) struct HashedFile {
    file: NamedTempFile,
    hash: digest::Context,
}

impl Write for HashedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.as_file().write(bytes).inspect(|count| self.hash.update(&bytes[..*count]))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
