//! The local certificate and the trusted CAs, loaded from PEM files at startup and on `refresh`. A failed refresh changes
//! nothing. Each new connection uses the current credentials; existing connections are unaffected.

use std::{
    fmt,
    path::PathBuf,
    sync::{Arc, PoisonError, RwLock},
};

use rustls::{
    RootCertStore,
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs},
    sign::CertifiedKey,
};

use crate::{
    certificate::Certificate,
    error::Error,
    expiry::Expiry,
    pem::{self, unusable},
};

/// The paths of the PEM files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// The local certificate chain and its private key. Required for a listener.
    pub own: Option<(PathBuf, PathBuf)>,
    /// The trusted CA certificates; the file holds several during a rotation. With `None` the public CAs are trusted, and a
    /// listener does not accept client certificates.
    pub authority: Option<PathBuf>,
}

/// The local certificate and the trusted CAs. Clones share the loaded state.
#[derive(Clone)]
pub struct Credentials {
    files: Arc<TlsFiles>,
    loaded: Arc<RwLock<Arc<LoadedCredentials>>>,
}

/// The last valid contents of the files, parsed.
pub(crate) struct LoadedCredentials {
    pem: PemContents,
    expiries: Vec<Expiry>,
    pub(crate) own: Option<(Arc<CertifiedKey>, Certificate)>,
    pub(crate) roots: Arc<RootCertStore>,
    /// Whether a CA file is configured, so that clients can present certificates.
    pub(crate) has_ca: bool,
    pub(crate) provider: Arc<CryptoProvider>,
}

impl LoadedCredentials {
    pub(crate) fn algorithms(&self) -> WebPkiSupportedAlgorithms {
        self.provider.signature_verification_algorithms
    }
}

/// The raw contents of the certificate, key and CA files.
#[derive(PartialEq, Eq)]
struct PemContents {
    own: Option<(Vec<u8>, Vec<u8>)>,
    authority: Option<Vec<u8>>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("files", &self.files).finish_non_exhaustive()
    }
}

impl Credentials {
    /// Reads the files.
    ///
    /// # Errors
    /// A file is unreadable or invalid, or the key does not match the certificate.
    pub fn load(files: TlsFiles) -> Result<Self, Error> {
        let loaded = LoadedCredentials::of(&files, PemContents::read(&files)?)?;
        Ok(Self { files: Arc::new(files), loaded: Arc::new(RwLock::new(Arc::new(loaded))) })
    }

    /// Reloads the files and returns whether they have changed. New connections then use the new contents. Blocks for three
    /// small reads.
    ///
    /// # Errors
    /// As for `load`; the previous credentials stay in use. This also fails between the writes of a new certificate and its
    /// key, so report only a second consecutive error.
    pub fn refresh(&self) -> Result<bool, Error> {
        let pem = PemContents::read(&self.files)?;
        if pem == self.current().pem {
            return Ok(false);
        }
        let loaded = LoadedCredentials::of(&self.files, pem)?;
        *self.loaded.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(loaded);
        Ok(true)
    }

    /// Returns the current local certificate.
    pub fn certificate(&self) -> Option<Certificate> {
        self.current().own.as_ref().map(|(_, certificate)| certificate.clone())
    }

    /// Returns the expiry of each certificate in the chain of the local certificate.
    #[doc(hidden)]
    pub fn expiries(&self) -> Vec<Expiry> {
        self.current().expiries.clone()
    }

    pub(crate) fn current(&self) -> Arc<LoadedCredentials> {
        self.loaded.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl PemContents {
    fn read(files: &TlsFiles) -> Result<Self, Error> {
        let own = files.own.as_ref().map(|(certificate, key)| Ok((pem::read(certificate)?, pem::read(key)?)));
        let authority = files.authority.as_ref().map(|path| pem::read(path));
        Ok(Self { own: own.transpose()?, authority: authority.transpose()? })
    }
}

impl LoadedCredentials {
    fn of(files: &TlsFiles, pem: PemContents) -> Result<Self, Error> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let own = match (&files.own, &pem.own) {
            (Some((path, key_path)), Some((certificate, key))) => {
                let chain = pem::certificates(path, certificate)?;
                let names = Certificate::read(&chain[0]).map_err(|why| unusable(path, why))?;
                let certified = CertifiedKey::from_der(chain, pem::key(key_path, key)?, &provider);
                let certified = certified.map_err(|_| {
                    unusable(key_path, format!("is not the key of the certificate in `{}`", path.display()))
                })?;
                Some((Arc::new(certified), names))
            }
            _ => None,
        };
        let mut chain = own.as_ref().map(|(certified, _)| certified.cert.clone());
        let mut roots = RootCertStore::empty();
        match (&files.authority, &pem.authority) {
            (Some(path), Some(text)) => {
                for certificate in pem::certificates(path, text)? {
                    chain.iter_mut().for_each(|chain| chain.push(certificate.clone()));
                    let added = roots.add(certificate);
                    added.map_err(|error| unusable(path, format!("holds an unusable certificate: {error}")))?;
                }
            }
            _ => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
        }
        let has_authority = files.authority.is_some();
        Ok(Self {
            pem,
            expiries: chain.as_deref().map(Expiry::of).unwrap_or_default(),
            own,
            roots: Arc::new(roots),
            has_ca: has_authority,
            provider,
        })
    }
}
