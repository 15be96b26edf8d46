//! The CA directory: `authority.pem` (the trusted CAs), `authority.key` (the signing CA's key and certificate), and for
//! each node and client a ready-to-copy subdirectory with `certificate.pem`, `key.pem` and `authority.pem`. Files are
//! overwritten only on request, and are replaced atomically.

use std::{
    fs,
    io::Write as _,
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use twinfeed_wire::{
    Certificate, CertificateIdentity, HolderKind,
    ca::{CertificateAndKey, ClusterCa},
};

use super::Error;

const CERTIFICATE: &str = "certificate.pem";
const KEY: &str = "key.pem";
const CA_FILE: &str = "authority.pem";
const CA_KEY_FILE: &str = "authority.key";
const BEGIN: &str = "-----BEGIN CERTIFICATE-----";

/// An open CA directory, with the signing key loaded.
pub(super) struct CaDirectory {
    directory: PathBuf,
    cluster: String,
    /// The certificates of all trusted CAs, as PEM.
    authorities: String,
    /// The certificate of the signing CA.
    own: String,
    signer: ClusterCa,
}

impl CaDirectory {
    /// Opens the CA in `directory`, creating it if there is none.
    pub(super) fn open_or_create(directory: &Path, cluster: &str) -> Result<Self, Error> {
        if !directory.join(CA_FILE).exists() {
            make_directory(directory)?;
            let made = ClusterCa::generate(cluster)?;
            write(&directory.join(CA_KEY_FILE), &format!("{}{}", made.key, made.certificate))?;
            write(&directory.join(CA_FILE), &made.certificate)?;
        }
        let ca = Self::open(directory)?;
        if ca.cluster != cluster {
            let shown_path = directory.display();
            let theirs = &ca.cluster;
            return Err(Error::Unusable(format!(
                "{shown_path} belongs to cluster `{theirs}`: use another --out for `{cluster}`"
            )));
        }
        Ok(ca)
    }

    pub(super) fn open(directory: &Path) -> Result<Self, Error> {
        let path = directory.join(CA_FILE);
        let authorities = read(&path)?;
        let cluster = certificates(&path)?.first().and_then(Certificate::ca_cluster).map(str::to_owned);
        let unusable =
            || Error::Unusable(format!("{} does not contain a CA created by `twinfeed tls`", path.display()));
        let cluster = cluster.ok_or_else(unusable)?;
        let signing = read(&directory.join(CA_KEY_FILE))?;
        let (key, own) = signing.split_at(signing.find(BEGIN).ok_or_else(unusable)?);
        let signer = ClusterCa::load(&CertificateAndKey { certificate: own.to_owned(), key: key.to_owned() })?;
        Ok(Self { directory: directory.to_owned(), cluster, authorities, own: own.to_owned(), signer })
    }

    /// Creates the directory of a node or client. Returns None if it already has a certificate.
    pub(super) fn issue_if_missing(
        &self,
        kind: HolderKind,
        name: &str,
        hosts: &[String],
        days: u32,
    ) -> Result<Option<PathBuf>, Error> {
        let directory = self.directory.join(name);
        if directory.join(CERTIFICATE).exists() {
            return Ok(None);
        }
        make_directory(&directory)?;
        let identity = CertificateIdentity { cluster: self.cluster.clone(), kind, name: name.to_owned() };
        self.issue(&directory, &identity, hosts, days)?;
        Ok(Some(directory))
    }

    /// Reissues the certificates of `names`, or all certificates if `names` is empty.
    pub(super) fn renew(&self, names: &[String], days: u32) -> Result<Vec<PathBuf>, Error> {
        let all = self.holders()?;
        let is_wanted = |directory: &&PathBuf| {
            names.is_empty() || names.iter().any(|name| directory.file_name() == Some(name.as_ref()))
        };
        let wanted: Vec<PathBuf> = all.iter().filter(is_wanted).cloned().collect();
        if let Some(unknown) = names.iter().find(|name| !wanted.contains(&self.directory.join(name))) {
            return Err(Error::Unusable(format!("`{unknown}` has no certificate in {}", self.directory.display())));
        }
        for directory in &wanted {
            let old = certificates(&directory.join(CERTIFICATE))?;
            let missing = || {
                Error::Unusable(format!("{} does not identify a node or client", directory.join(CERTIFICATE).display()))
            };
            let old = old.first().ok_or_else(missing)?;
            let hosts: Vec<String> =
                old.dns.iter().cloned().chain(old.addresses.iter().map(ToString::to_string)).collect();
            self.issue(directory, old.identity.as_ref().ok_or_else(missing)?, &hosts, days)?;
        }
        Ok(wanted)
    }

    /// Creates a new CA that signs from now on and is trusted alongside the current one.
    pub(super) fn rotate(&self) -> Result<(), Error> {
        if self.authorities.matches(BEGIN).count() > 1 {
            let what = "a CA rotation is already in progress: run `twinfeed tls renew`, copy the files, then run `twinfeed tls rotate --finish`";
            return Err(Error::Unusable(what.to_owned()));
        }
        let made = ClusterCa::generate(&self.cluster)?;
        let both = format!("{}{}", self.authorities, made.certificate);
        // This order keeps the signing CA trusted even if the process is interrupted between the writes.
        write(&self.directory.join(CA_FILE), &both)?;
        self.distribute_trusted_cas(&both)?;
        write(&self.directory.join(CA_KEY_FILE), &format!("{}{}", made.key, made.certificate))
    }

    /// Removes all but the signing CA from the trusted CAs.
    pub(super) fn finish_rotation(&self) -> Result<(), Error> {
        write(&self.directory.join(CA_FILE), &self.own)?;
        self.distribute_trusted_cas(&self.own)
    }

    fn distribute_trusted_cas(&self, authorities: &str) -> Result<(), Error> {
        self.holders()?.iter().try_for_each(|holder| write(&holder.join(CA_FILE), authorities))
    }

    /// Returns the subdirectories that contain a certificate.
    fn holders(&self) -> Result<Vec<PathBuf>, Error> {
        let failed = |source| Error::Io { path: self.directory.clone(), source };
        let entries = fs::read_dir(&self.directory).map_err(failed)?;
        let paths: Vec<PathBuf> = entries.map(|entry| Ok(entry?.path())).collect::<Result<_, _>>().map_err(failed)?;
        let mut holders: Vec<PathBuf> = paths.into_iter().filter(|path| path.join(CERTIFICATE).is_file()).collect();
        holders.sort();
        Ok(holders)
    }

    fn issue(
        &self,
        directory: &Path,
        identity: &CertificateIdentity,
        hosts: &[String],
        days: u32,
    ) -> Result<(), Error> {
        let issued = self.signer.issue(identity, hosts, days)?;
        write(&directory.join(KEY), &issued.key)?;
        write(&directory.join(CERTIFICATE), &issued.certificate)?;
        write(&directory.join(CA_FILE), &self.authorities)
    }
}

/// Reads all certificates in a PEM file.
pub(super) fn certificates(path: &Path) -> Result<Vec<Certificate>, Error> {
    let text = read(path)?;
    let unusable = |why: String| Error::Unusable(format!("{} {why}", path.display()));
    let mut found = Vec::new();
    for der in CertificateDer::pem_slice_iter(text.as_bytes()) {
        let der = der.map_err(|_| unusable("contains invalid PEM data".to_owned()))?;
        found.push(Certificate::read(&der).map_err(unusable)?);
    }
    if found.is_empty() { Err(unusable("contains no PEM certificate".to_owned())) } else { Ok(found) }
}

fn read(path: &Path) -> Result<String, Error> {
    fs::read_to_string(path).map_err(|source| Error::Io { path: path.to_owned(), source })
}

fn make_directory(path: &Path) -> Result<(), Error> {
    let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    made.map_err(|source| Error::Io { path: path.to_owned(), source })
}

/// Replaces a file atomically: a concurrent reader sees either the old or the new contents.
fn write(path: &Path, text: &str) -> Result<(), Error> {
    let new = path.with_extension("new");
    let written = || {
        let mut file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, path)
    };
    written().map_err(|source| Error::Io { path: path.to_owned(), source })
}
