//! The directory of a connector's file. Every file is opened through it: allowed, regular, and without following a link.

use std::{
    ffi::{OsStr, OsString},
    fs::File,
    io::{self, ErrorKind},
    os::{fd::OwnedFd, unix::fs::FileExt},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{AtFlags, CWD, FileType, Mode, OFlags, openat},
    io::Errno,
};

use super::{identity::Identity, rotated::Entry};
use crate::{AllowedPaths, TaskError};

/// Opens a directory only to look up names in it, which on Linux needs no permission to list it.
#[cfg(target_os = "linux")]
const LOOK_UP: OFlags = OFlags::PATH;
#[cfg(not(target_os = "linux"))]
const LOOK_UP: OFlags = OFlags::RDONLY;

/// A rotation renames a few files within milliseconds, so a few listings are enough to get two that agree.
const LISTINGS_MAX: usize = 8;

/// Describes a failed file operation.
pub(super) fn failure(action: &str, path: &Path, error: impl Into<io::Error>) -> TaskError {
    let error = error.into();
    let remedy = match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "; the disk is full, so free some space",
        ErrorKind::FileTooLarge => "; rotate the file or raise the limit on file sizes",
        ErrorKind::PermissionDenied => "; give the node's user access to it",
        ErrorKind::ReadOnlyFilesystem => "; make the file system writable for the node",
        _ => "",
    };
    TaskError::Blocked(format!("cannot {action} {}: {error}{remedy}", path.display()))
}

/// An open regular file.
pub(super) struct Opened {
    pub(super) file: File,
    /// Its path when it was opened.
    pub(super) path: PathBuf,
    pub(super) identity: Identity,
}

impl Opened {
    pub(super) fn entry(&self) -> Result<Entry, TaskError> {
        let metadata = self.file.metadata().map_err(|error| failure("examine", &self.path, error))?;
        Ok(Entry::new(self.path.file_name().unwrap_or_default().to_owned(), &metadata))
    }

    pub(super) fn duplicate(&self) -> Result<Self, TaskError> {
        let file = self.file.try_clone().map_err(|error| failure("open", &self.path, error))?;
        Ok(Self { file, path: self.path.clone(), identity: self.identity })
    }

    /// Reads `length` bytes from `start`, or fewer at the end of the file.
    pub(super) fn read(&self, start: u64, length: usize) -> Result<Vec<u8>, TaskError> {
        let available = self.entry()?.length.saturating_sub(start);
        let mut bytes = vec![0; available.min(length as u64) as usize];
        let mut filled = 0;
        while filled < bytes.len() {
            match self.file.read_at(&mut bytes[filled..], start + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(failure("read", &self.path, error)),
            }
        }
        bytes.truncate(filled);
        Ok(bytes)
    }

    pub(super) fn sync(&self) -> Result<(), TaskError> {
        self.file.sync_data().map_err(|error| failure("sync", &self.path, error))
    }

    /// Shortens the file durably.
    pub(super) fn cut(&self, length: u64) -> Result<(), TaskError> {
        self.file.set_len(length).map_err(|error| failure("shorten", &self.path, error))?;
        self.sync()
    }
}

/// The directory that holds the configured file.
pub(super) struct Directory {
    handle: OwnedFd,
    /// The configured file, without symbolic links.
    pub(super) file: PathBuf,
    files: AllowedPaths,
}

impl Directory {
    /// Opens the directory of `file`. Returns None if it does not exist.
    pub(super) fn of(file: &Path, files: &AllowedPaths) -> Result<Option<Self>, TaskError> {
        let file = files.check(file)?;
        // One component at a time, so that a directory that became a link after the check is not followed.
        let flags = LOOK_UP | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let handle = openat(CWD, "/", flags, Mode::empty()).and_then(|root| {
            let mut names = file.parent().unwrap_or(&file).iter().skip(1);
            names.try_fold(root, |parent, name| openat(parent, name, flags, Mode::empty()))
        });
        match handle {
            Ok(handle) => Ok(Some(Self { handle, file, files: files.clone() })),
            Err(Errno::NOENT) => Ok(None),
            Err(error) => Err(failure("open the directory of", &file, error)),
        }
    }

    /// Returns the name of the configured file.
    pub(super) fn name(&self) -> &OsStr {
        self.file.file_name().unwrap_or_default()
    }

    /// Opens a file. Returns None if it does not exist.
    pub(super) fn open(&self, name: &OsStr, access: OFlags) -> Result<Option<Opened>, TaskError> {
        self.open_with(name, access, Mode::empty())
    }

    /// Opens a file, which is created with the permissions `mode` if it does not exist.
    pub(super) fn create(&self, name: &OsStr, access: OFlags, mode: Mode) -> Result<Opened, TaskError> {
        let opened = self.open_with(name, access | OFlags::CREATE, mode)?;
        opened.ok_or_else(|| failure("create", &self.file.with_file_name(name), Errno::NOENT))
    }

    /// Opens a listed file.
    ///
    /// # Errors
    /// [`TaskError::Unavailable`] if it has been renamed since.
    pub(super) fn open_entry(&self, entry: &Entry, access: OFlags) -> Result<Opened, TaskError> {
        let opened = self.open(&entry.name, access)?;
        opened.filter(|opened| opened.identity == entry.identity).ok_or_else(|| self.rotating())
    }

    fn open_with(&self, name: &OsStr, access: OFlags, mode: Mode) -> Result<Option<Opened>, TaskError> {
        let path = self.files.check_beside(&self.file, name)?;
        let irregular = || {
            let shown = path.display();
            TaskError::Blocked(format!(
                "{shown} is not a regular file; pipes, devices and directories are not supported"
            ))
        };
        // Merely opening a pipe or a device can have effects.
        let status = rustix::fs::statat(&self.handle, name, AtFlags::SYMLINK_NOFOLLOW);
        if status.is_ok_and(|status| !FileType::from_raw_mode(status.st_mode).is_file()) {
            return Err(irregular());
        }
        let flags = access | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let file = match openat(&self.handle, name, flags, mode) {
            Ok(file) => File::from(file),
            Err(Errno::NOENT) => return Ok(None),
            Err(error) => return Err(failure("open", &path, error)),
        };
        let metadata = file.metadata().map_err(|error| failure("examine", &path, error))?;
        if !metadata.is_file() {
            return Err(irregular());
        }
        Ok(Some(Opened { file, path, identity: Identity::of(&metadata) }))
    }

    /// Returns the allowed regular files, other than the configured one, that `is_wanted` selects.
    pub(super) fn siblings(&self, is_wanted: impl Fn(&Entry) -> bool) -> Result<Vec<Entry>, TaskError> {
        // A listing can miss a file that is renamed meanwhile, so two must agree.
        let list = || self.list(&is_wanted).map_err(|error| failure("list the directory of", &self.file, error));
        let key = |entry: &Entry| (entry.name.clone(), entry.identity);
        let mut previous = list()?;
        for _ in 1..LISTINGS_MAX {
            let mut entries = list()?;
            if entries.iter().map(key).eq(previous.iter().map(key)) {
                entries.retain(|entry| self.files.check_beside(&self.file, &entry.name).is_ok());
                return Ok(entries);
            }
            previous = entries;
        }
        Err(self.rotating())
    }

    fn list(&self, is_wanted: &dyn Fn(&Entry) -> bool) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for item in std::fs::read_dir(self.file.parent().unwrap_or(&self.file))? {
            let item = item?;
            let metadata = match item.metadata() {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                metadata => metadata?,
            };
            let entry = Entry::new(item.file_name(), &metadata);
            if metadata.is_file() && entry.name != self.name() && is_wanted(&entry) {
                entries.push(entry);
            }
        }
        entries.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(entries)
    }

    fn rotating(&self) -> TaskError {
        TaskError::Unavailable(format!("{} is being rotated", self.file.display()))
    }

    /// Returns the name of a hidden file that belongs to the configured one.
    pub(super) fn hidden_name(&self, suffix: &str) -> OsString {
        [OsStr::new("."), self.name(), OsStr::new(suffix)].into_iter().collect()
    }

    /// Removes a file if it exists.
    pub(super) fn remove(&self, name: &OsStr) -> Result<(), TaskError> {
        let path = self.files.check_beside(&self.file, name)?;
        match rustix::fs::unlinkat(&self.handle, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(error) => Err(failure("remove", &path, error)),
        }
    }

    /// Replaces the file `to` atomically.
    pub(super) fn rename(&self, from: &OsStr, to: &OsStr) -> Result<(), TaskError> {
        let path = self.files.check_beside(&self.file, to)?;
        rustix::fs::renameat(&self.handle, from, &self.handle, to).map_err(|error| failure("replace", &path, error))
    }

    /// Makes the names in the directory durable.
    pub(super) fn sync(&self) -> Result<(), TaskError> {
        let handle = openat(&self.handle, ".", OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
        handle.and_then(rustix::fs::fsync).map_err(|error| failure("sync the directory of", &self.file, error))
    }
}
