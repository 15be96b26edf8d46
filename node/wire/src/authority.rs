//! A minimal CA for a cluster that has none: creates the CA certificate and issues node and client certificates. It does no
//! I/O apart from using the clock and randomness; `twinfeed tls` writes the files.

use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SanType,
};

use crate::{certificate::AUTHORITY_OF, identity::Identity};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Lifetime of the CA. It outlives many generations of certificates, because rotating it is more work.
const AUTHORITY_DAYS: u32 = 3_650;
/// Certificates are backdated by this much, to allow for clock skew.
const CLOCKS_DIFFER: Duration = Duration::from_secs(60 * 60);

/// A certificate and its key, both as PEM.
#[derive(Clone)]
pub struct Issued {
    pub certificate: String,
    pub key: String,
}

/// The CA of one cluster.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Creates a self-signed CA certificate and key for the named cluster.
    ///
    /// # Errors
    /// The system's random number generator fails.
    pub fn make(cluster: &str) -> Result<Issued, rcgen::Error> {
        let key = KeyPair::generate()?;
        let mut params = valid_for(AUTHORITY_DAYS);
        params.distinguished_name.push(DnType::CommonName, format!("{AUTHORITY_OF}{cluster}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(Issued { certificate: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
    }

    /// Loads an existing CA.
    ///
    /// # Errors
    /// The PEM texts are not a valid certificate and key.
    pub fn load(authority: &Issued) -> Result<Self, rcgen::Error> {
        let key = KeyPair::from_pem(&authority.key)?;
        Ok(Self { issuer: Issuer::from_ca_cert_pem(&authority.certificate, key)? })
    }

    /// Issues a certificate with a new key for a node or a client. `hosts` are its DNS names and IP addresses.
    ///
    /// # Errors
    /// A host is not a valid name, or the system's random number generator fails.
    pub fn issue(&self, identity: &Identity, hosts: &[String], days: u32) -> Result<Issued, rcgen::Error> {
        let key = KeyPair::generate()?;
        let mut params = valid_for(days);
        params.distinguished_name.push(DnType::CommonName, identity.name.as_str());
        params.subject_alt_names = CertificateParams::new(hosts)?.subject_alt_names;
        params.subject_alt_names.push(SanType::URI(identity.to_string().try_into()?));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        Ok(Issued { certificate: params.signed_by(&key, &self.issuer)?.pem(), key: key.serialize_pem() })
    }
}

fn valid_for(days: u32) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    let now = SystemTime::now();
    params.not_before = (now - CLOCKS_DIFFER).into();
    params.not_after = (now + DAY * days).into();
    params
}
