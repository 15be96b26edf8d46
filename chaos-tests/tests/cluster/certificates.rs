//! What a running cluster says when the certificates of one node are about to expire, or have expired.

use std::{
    fs,
    ops::Range,
    time::{Duration, SystemTime},
};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use twinfeed_chaos::{
    harness::http::{self, Request},
    testing::TestCluster,
};

const DAY: Duration = Duration::from_secs(86_400);

/// Returns a certificate for the loopback address. All have the same subject, as the CAs of a rotation do.
fn issue(
    Range { start, end }: Range<SystemTime>,
    is_ca: bool,
    issuer: Option<&CertifiedIssuer<'_, KeyPair>>,
) -> CertifiedIssuer<'static, KeyPair> {
    let mut parameters = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    (parameters.not_before, parameters.not_after) = (start.into(), end.into());
    parameters.use_authority_key_identifier_extension = true;
    parameters.is_ca = if is_ca { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::NoCa };
    let key = KeyPair::generate().unwrap();
    match issuer {
        Some(issuer) => CertifiedIssuer::signed_by(parameters, key, issuer).unwrap(),
        None => CertifiedIssuer::self_signed(parameters, key).unwrap(),
    }
}

#[test]
fn every_node_reports_the_earliest_expiry_in_the_chain_of_another() {
    let now = SystemTime::now();
    let [last_year, next_year, tomorrow, yesterday] = [now - 365 * DAY, now + 365 * DAY, now + DAY, now - DAY];
    let [root, old_root] = [next_year, tomorrow].map(|ends| issue(last_year..ends, true, None));
    let intermediate = issue(last_year..tomorrow + DAY, true, Some(&root));
    let files = tempfile::tempdir().unwrap();
    let install = |node: &str, validity, issuer: &CertifiedIssuer<'_, KeyPair>| {
        let (own, directory) = (issue(validity, false, Some(issuer)), files.path().join(node));
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join("authority.pem"), old_root.pem() + &root.pem()).unwrap();
        fs::write(directory.join("certificate.pem"), own.pem() + &intermediate.pem()).unwrap();
        fs::write(directory.join("key.pem"), own.key().serialize_pem()).unwrap();
    };
    ["n1", "n2", "n3"].into_iter().for_each(|node| install(node, now - 5 * DAY..now + 2 * DAY, &root));
    let directory = format!("{}/{{node}}", files.path().display());
    let cluster =
        TestCluster::start_with(3, &[("TWINFEED_TLS__DIRECTORY", &directory), ("TWINFEED_TLS__INTERNAL", "required")]);
    let leader = cluster.leader().unwrap();
    let followers: Vec<_> = cluster.nodes.iter().filter(|node| node.name != leader).collect();
    let expect = |command: &str, code: i32, text: &str| {
        cluster.wait_until(&format!("{command} to exit with {code} and print {text:?}"), || {
            let (found, printed) = cluster.wsctl(&followers[0].name, None, command).unwrap();
            found == code && printed.contains(text)
        });
    };
    // cert-manager would have renewed these certificates just now.
    expect("status", 0, "");
    let other = followers[1];
    for (validity, issuer, earliest) in [
        (last_year..next_year, &old_root, tomorrow),
        (last_year..next_year, &intermediate, tomorrow + DAY),
        (now - 7 * DAY..now + DAY / 2, &root, now + DAY / 2),
        (last_year..yesterday, &root, yesterday),
    ] {
        install(&other.name, validity, issuer);
        let (verb, code) = if earliest < now { ("expired", 8) } else { ("expires", 0) };
        let text = format!(
            "{} has a certificate chain that {verb} at {}",
            other.name,
            humantime::format_rfc3339_seconds(earliest)
        );
        expect("status", 1, &text);
        expect("check", 1, &text);
        expect("wait cluster --timeout 2s", code, &text);
        let metrics = http::send(&other.http, &Request::get("/metrics")).unwrap().body.to_string();
        let seconds = earliest.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
        assert!(metrics.contains(&format!("twinfeed_certificate_expiry_timestamp_seconds {seconds}")), "{metrics}");
    }
    install(&other.name, now..now + 7 * DAY, &root);
    expect("status", 0, "");
}
