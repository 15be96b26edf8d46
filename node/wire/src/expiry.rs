//! The expiries in a certificate's chain, and their descriptions. Pure.

use std::time::{Duration, UNIX_EPOCH};

use rustls::pki_types::CertificateDer;
use serde::{Deserialize, Serialize};
use x509_parser::{certificate::X509Certificate, extensions::ParsedExtension, prelude::FromDer as _};

/// An expiry is reported in the last fifth of the certificate's lifetime, but for at most two weeks. cert-manager renews a certificate
/// when a third is left, so a renewal that works causes no warning.
const WARNED_SHARE: u64 = 5;
const WARNED_S_MAX: u64 = 14 * 24 * 60 * 60;
/// The words by which `wsctl` recognises these problems in a status.
pub const EXPIRES: &str = "has a certificate chain that expires at";
pub const EXPIRED: &str = "has a certificate chain that expired at";

/// Nodes send it to each other: never rename a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Expiry {
    /// Seconds since 1970.
    pub at_s: u64,
    /// It is that of a CA's certificate, so renewing the holder's own does not help.
    pub is_of_ca: bool,
    /// When the warning begins, in seconds since 1970. Release 0.3.0 sends only an expiry that it warns of, without this field.
    #[serde(default)]
    pub warning_s: u64,
}

impl Expiry {
    /// Follows the issuers of the first certificate through the others. A CA that it does not depend on, such as the former one
    /// during a rotation, does not count. Of a CA's several certificates, the one that lasts longest does.
    pub(crate) fn of(certificates: &[CertificateDer<'_>]) -> Vec<Self> {
        let mut parsed = certificates.iter().filter_map(|der| Some(X509Certificate::from_der(der).ok()?.1));
        let Some(own) = parsed.next() else { return Vec::new() };
        let others: Vec<_> = parsed.collect();
        let end_s = |it: &X509Certificate<'_>| it.validity().not_after.timestamp().max(0).unsigned_abs();
        let chain = std::iter::successors(Some(&own), |child| {
            others.iter().filter(|it| has_issued(it, child)).max_by_key(|it| end_s(it))
        });
        let expiry = |(position, it): (usize, &X509Certificate<'_>)| {
            let lifetime_s = end_s(it).saturating_sub(it.validity().not_before.timestamp().max(0).unsigned_abs());
            let warning_s = end_s(it) - (lifetime_s / WARNED_SHARE).min(WARNED_S_MAX);
            Self { at_s: end_s(it), is_of_ca: position > 0, warning_s }
        };
        // A root is its own issuer.
        chain.take(certificates.len()).enumerate().map(expiry).collect()
    }

    /// Returns a sentence about this node, if the expiry is near or past.
    pub fn problem(self, node: &str, now_s: u64) -> Option<String> {
        self.is_near(now_s).then(|| {
            let words = if self.at_s <= now_s { EXPIRED } else { EXPIRES };
            let at = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(self.at_s));
            let remedy = if self.is_of_ca {
                "clients may refuse its CA from then on; replace the CA, for example with `twinfeed tls rotate`"
            } else {
                "new connections fail from then on, so a restarted node cannot rejoin; renew it, for example with \
                 `twinfeed tls renew`"
            };
            format!("{node} {words} {at}: {remedy}")
        })
    }

    pub fn is_near(self, now_s: u64) -> bool {
        self.warning_s <= now_s
    }
}

/// All CAs of a cluster have the same name, so the identifiers of their keys decide where both certificates have one.
fn has_issued(ca: &X509Certificate<'_>, child: &X509Certificate<'_>) -> bool {
    let key = ca.iter_extensions().find_map(|it| match it.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(key) => Some(key.0),
        _ => None,
    });
    let wanted = child.iter_extensions().find_map(|it| match it.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(authority) => Some(authority.key_identifier.as_ref()?.0),
        _ => None,
    });
    ca.subject().as_raw() == child.issuer().as_raw() && key.zip(wanted).is_none_or(|(key, wanted)| key == wanted)
}
