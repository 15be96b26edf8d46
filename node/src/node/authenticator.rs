//! Builds the authentication settings for the listeners' guard from `[access]`.

use twinfeed_cluster::access::{Authenticator, Issuer, IssuerKeys, hash_of};
use twinfeed_settings::NodeConfig;

/// Builds this node's authentication settings. The issuer's keys are loaded by a separate job.
pub(super) fn authenticator(config: &NodeConfig, keys: &IssuerKeys) -> Authenticator {
    let root = &config.access.root_token;
    Authenticator {
        cluster: config.cluster.name.clone(),
        root: (!root.is_empty()).then(|| hash_of(root.expose())),
        certificates: config.access.certificates.clone(),
        issuer: config.access.issuer.as_ref().map(|issuer| Issuer {
            url: issuer.url.clone(),
            audience: issuer.audience.clone(),
            rules: issuer.rules.clone(),
            keys: keys.clone(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use twinfeed_cluster::access::PresentedCredentials;

    use super::*;

    #[test]
    fn the_configured_credentials_authenticate() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let text = "cluster.name = \"prod\"\naccess.root_token = \"0123456789abcdef\"\naccess.certificates = [\"al*=operate:btc-*\"]\n\
                    access.issuer = \"https://login.example\"\naccess.issuer_keys = \"keys.json\"\naccess.audience = \"ops\"\n\
                    access.claims = [\"groups:ops=admin\"]\n";
        std::fs::write(file.path(), text).expect("written");
        let configured =
            authenticator(&twinfeed_settings::load(Some(file.path())).expect("valid").config, &IssuerKeys::default());
        let authenticate_as = |credentials| {
            let known = configured.authenticate(&BTreeMap::new(), credentials, 1).map_err(|denial| denial.reason())?;
            Ok(format!("{} {} {}", known.name, known.role, known.connectors.as_str()))
        };
        let header = Some("Bearer 0123456789abcdef");
        assert_eq!(
            authenticate_as(PresentedCredentials { authorization: header, certificate: &[] }).as_deref(),
            Ok("root admin ")
        );
        let credentials = |uri: &str| [uri.to_owned()];
        let alice = credentials("twinfeed://prod/client/alice");
        assert_eq!(
            authenticate_as(PresentedCredentials { certificate: &alice, ..PresentedCredentials::default() }).as_deref(),
            Ok("alice operate btc-*")
        );
        let other = credentials("twinfeed://test/client/alice");
        assert_eq!(
            authenticate_as(PresentedCredentials { certificate: &other, ..PresentedCredentials::default() }),
            Err("CERTIFICATE_WITHOUT_ROLE")
        );
        let issuer = configured.issuer.as_ref().expect("an issuer");
        assert_eq!((issuer.url.as_str(), issuer.audience.as_str()), ("https://login.example", "ops"));
        assert_eq!(issuer.rules, ["groups:ops=admin".parse().expect("a rule")]);
    }
}
