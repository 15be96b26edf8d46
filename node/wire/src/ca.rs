//! A minimal CA for a cluster that has none: creates the CA certificate and issues node and client certificates. It does no
//! I/O apart from using the clock and randomness; `twinfeed tls` writes the files.

use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SanType,
};

use crate::{certificate::CA_NAME_PREFIX, identity::CertificateIdentity};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Lifetime of the CA. It outlives many generations of certificates, because rotating it is more work.
const CA_DAYS: u32 = 3_650;
/// Certificates are backdated by this much, to allow for clock skew.
const CLOCK_SKEW: Duration = Duration::from_secs(60 * 60);

/// A certificate and its key, both as PEM.
#[derive(Clone)]
pub struct CertificateAndKey {
    pub certificate: String,
    pub key: String,
}

/// The CA of one cluster.
pub struct ClusterCa {
    issuer: Issuer<'static, KeyPair>,
}

impl ClusterCa {
    /// Creates a self-signed CA certificate and key for the named cluster.
    ///
    /// # Errors
    /// The system's random number generator fails.
    pub fn generate(cluster: &str) -> Result<CertificateAndKey, rcgen::Error> {
        let key = new_key()?;
        let mut params = valid_for(CA_DAYS);
        params.distinguished_name.push(DnType::CommonName, format!("{CA_NAME_PREFIX}{cluster}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(CertificateAndKey { certificate: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
    }

    /// Loads an existing CA.
    ///
    /// # Errors
    /// The PEM texts are not a valid certificate and key.
    pub fn load(authority: &CertificateAndKey) -> Result<Self, rcgen::Error> {
        let key = KeyPair::from_pem(&authority.key)?;
        Ok(Self { issuer: Issuer::from_ca_cert_pem(&authority.certificate, key)? })
    }

    /// Issues a certificate with a new key for a node or a client. `hosts` are its DNS names and IP addresses.
    ///
    /// # Errors
    /// A host is not a valid name, or the system's random number generator fails.
    pub fn issue(
        &self,
        identity: &CertificateIdentity,
        hosts: &[String],
        days: u32,
    ) -> Result<CertificateAndKey, rcgen::Error> {
        let key = new_key()?;
        let mut params = valid_for(days);
        params.distinguished_name.push(DnType::CommonName, identity.name.as_str());
        params.subject_alt_names = CertificateParams::new(hosts)?.subject_alt_names;
        params.subject_alt_names.push(SanType::URI(identity.to_string().try_into()?));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        Ok(CertificateAndKey { certificate: params.signed_by(&key, &self.issuer)?.pem(), key: key.serialize_pem() })
    }
}

/// Names the curve, because the default of `rcgen` differs between its versions.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

fn valid_for(days: u32) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    let now = SystemTime::now();
    params.not_before = (now - CLOCK_SKEW).into();
    params.not_after = (now + DAY * days).into();
    params
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_on_the_curve_p256() {
        let authority = ClusterCa::generate("c").unwrap();
        let identity = CertificateIdentity { cluster: "c".into(), kind: crate::HolderKind::Node, name: "n1".into() };
        let issued = ClusterCa::load(&authority).unwrap().issue(&identity, &[], 1).unwrap();
        for made in [authority, issued] {
            assert_eq!(KeyPair::from_pem(&made.key).unwrap().algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
        }
    }
}
