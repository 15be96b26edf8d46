//! Test dependencies that are not in this repository, kept in the user's cache directory between runs. A cached
//! directory is never partial: it is renamed into place once complete.

use std::{
    fs::{self, File},
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};

/// Returns the cache directory `name`. The first call on a machine populates it with `fill`.
///
/// # Errors
/// If there is no cache directory, or `fill` fails.
pub fn filled(name: &str, fill: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let cache = root().context("neither XDG_CACHE_HOME nor HOME is set")?;
    let wanted = cache.join(name);
    if wanted.is_dir() {
        return Ok(wanted);
    }
    fs::create_dir_all(&cache).with_context(|| format!("cannot create {}", cache.display()))?;
    // Several test binaries start at once: the first downloads, the others wait here and then find the directory.
    let lock = cache.join(format!("{name}.lock"));
    let lock = File::create(&lock).with_context(|| format!("cannot open {}", lock.display()))?;
    lock.lock().with_context(|| format!("cannot lock {name}"))?;
    if !wanted.is_dir() {
        let partial = tempfile::Builder::new().prefix("download-").tempdir_in(&cache)?;
        fill(partial.path())?;
        fs::rename(partial.keep(), &wanted).with_context(|| format!("cannot rename to {}", wanted.display()))?;
    }
    Ok(wanted)
}

/// Returns a directory for `PYTHONPATH` with the packages of `requirements`, the text of a requirements file. Each list
/// and each interpreter has its own directory, because compiled modules work with one version of Python only.
///
/// # Errors
/// If Python cannot be run, or a package cannot be installed.
#[doc(hidden)]
pub fn python_packages(requirements: &str) -> Result<PathBuf> {
    let version = Command::new("python3").arg("--version").output().context("cannot run python3")?.stdout;
    let key = BuildHasherDefault::<DefaultHasher>::default().hash_one((version, requirements));
    filled(&format!("python-{key:016x}"), |directory| {
        let file = directory.join("requirements.txt");
        fs::write(&file, requirements)?;
        let mut pip = Command::new("python3");
        run(pip.args(["-m", "pip", "install", "--quiet", "--target"]).arg(directory).arg("--requirement").arg(file))
    })
}

/// Runs a download command. On failure, the error quotes the command's own message.
///
/// # Errors
/// If the command cannot be run or fails.
pub fn run(command: &mut Command) -> Result<()> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.output().with_context(|| format!("cannot run {program}"))?;
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let first = printed.lines().find(|line| line.to_ascii_uppercase().contains("ERR")).unwrap_or("no message");
    ensure!(output.status.success(), "download with {program} failed: {first}");
    Ok(())
}

fn root() -> Option<PathBuf> {
    let base = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let base = base.or_else(|| std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".cache")))?;
    Some(base.join("twinfeed"))
}
