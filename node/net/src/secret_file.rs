//! Reads a file that holds a secret, without blocking on a FIFO or opening a device.

use std::path::Path;

use rustix::fs::OFlags;
use tokio::io::AsyncReadExt;

/// Largest file that a reference may name, in bytes.
pub(super) const TEXT_BYTES_MAX: u64 = 64 * 1024;
/// Largest of the node's own files that is compared with what a connector reads, in bytes. It is the limit of node.toml.
pub(super) const FILE_BYTES_MAX: u64 = 1 << 20;

/// Why a file was not read. The text is the rest of a sentence that begins with the file.
#[derive(Debug, thiserror::Error)]
pub(super) enum SecretFileError {
    #[error("cannot be read")]
    Unreadable,
    #[error("is not a regular file")]
    NotRegular,
    #[error("is larger than {bytes_max} bytes")]
    TooLarge { bytes_max: u64 },
}

/// Reads a regular file whose path has no symbolic links.
pub(super) async fn read(real: &Path, bytes_max: u64) -> Result<Vec<u8>, SecretFileError> {
    let unreadable = |_| SecretFileError::Unreadable;
    // Check the file type before opening, since opening a device can have side effects, and again afterwards, since
    // the file may have been replaced. The flags keep a FIFO from blocking and a new symbolic link from being followed.
    if !tokio::fs::metadata(real).await.map_err(unreadable)?.is_file() {
        return Err(SecretFileError::NotRegular);
    }
    let careful = OFlags::NONBLOCK | OFlags::NOFOLLOW;
    let mut options = tokio::fs::OpenOptions::new();
    options.read(true).custom_flags(careful.bits().cast_signed());
    let file = options.open(real).await.map_err(unreadable)?;
    if !file.metadata().await.is_ok_and(|kind| kind.is_file()) {
        return Err(SecretFileError::NotRegular);
    }
    let mut bytes = Vec::new();
    if file.take(bytes_max + 1).read_to_end(&mut bytes).await.map_err(unreadable)? as u64 > bytes_max {
        return Err(SecretFileError::TooLarge { bytes_max });
    }
    Ok(bytes)
}
