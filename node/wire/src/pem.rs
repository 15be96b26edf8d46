//! Reads PEM files. Only regular files of bounded size are accepted, and errors never quote their contents.

use std::{fs::File, io::Read as _, path::Path};

use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};

use crate::error::Error;

/// Maximum file size in bytes. A bundle of all public CAs fits.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let unreadable = |source| Error::Unreadable { path: path.to_owned(), source };
    // Check before opening, because opening a FIFO blocks until it has a writer.
    let kind = std::fs::metadata(path).map_err(unreadable)?;
    if !kind.is_file() || kind.len() > FILE_BYTES_MAX {
        return Err(unusable(path, format!("must be a regular file of at most {FILE_BYTES_MAX} bytes")));
    }
    let mut pem = Vec::new();
    File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut pem)).map_err(unreadable)?;
    Ok(pem)
}

pub(crate) fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match parsed {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(unusable(path, "holds no PEM certificate")),
    }
}

pub(crate) fn key(path: &Path, pem: &[u8]) -> Result<PrivateKeyDer<'static>, Error> {
    PrivateKeyDer::from_pem_slice(pem).map_err(|_| unusable(path, "holds no PEM private key"))
}

pub(crate) fn unusable(path: &Path, why: impl Into<String>) -> Error {
    Error::Unusable { path: path.to_owned(), why: why.into() }
}
