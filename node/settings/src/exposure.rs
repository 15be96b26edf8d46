//! Decides which listeners other hosts can reach, and whether those are protected. Pure.

use super::{MetricsAccess, NodeConfig, TlsMode, check::Checker};

/// Rejects unprotected listeners that other hosts can reach, unless `listen.allow_unprotected` is set.
pub(super) fn check(checker: &mut Checker<'_>, config: &NodeConfig) {
    check_admin(checker, config);
    let NodeConfig { listen, tls, .. } = config;
    if tls.internal == TlsMode::Off && is_externally_reachable(&listen.internal) && !listen.allow_unprotected {
        checker.problem(
            "listen.internal",
            format!(
                "other hosts can reach `{}` and change the cluster without authentication: set up TLS (`twinfeed tls init`, \
                 `tls.internal`), or set `listen.allow_unprotected = true` if every host is trusted",
                listen.internal
            ),
        );
    }
}

/// The admin listeners need both TLS and authentication: plain text exposes tokens, and TLS alone admits any client.
fn check_admin(checker: &mut Checker<'_>, config: &NodeConfig) {
    let NodeConfig { listen, tls, access, .. } = config;
    let has_keys = !access.is_empty();
    let lacks = match (tls.admin, has_keys) {
        (TlsMode::Off, true) => "set up TLS (`twinfeed tls init`, `tls.admin`)",
        (TlsMode::Off, false) => "set up TLS (`twinfeed tls init`, `tls.admin`) and `access.root_token`",
        (_, false) => "set `access.root_token` or `access.certificates`",
        (_, true) => "",
    };
    for (path, address) in [("listen.admin", &listen.admin), ("listen.connect", &listen.connect)] {
        if !lacks.is_empty() && is_externally_reachable(address) && !listen.allow_unprotected {
            let what = format!(
                "other hosts can reach `{address}` and could delete every connector: {lacks}, or set \
                 `listen.allow_unprotected = true` if every host is trusted"
            );
            checker.problem(path, what);
        }
    }
    let is_reported = access.metrics == MetricsAccess::Everybody || (tls.http != TlsMode::Off && has_keys);
    if !is_reported && is_externally_reachable(&listen.http) && !listen.allow_unprotected {
        let what = format!(
            "other hosts can reach `{}`: set `access.metrics = \"open\"` if they may read the metrics, or set `tls.http` and \
             `access.root_token`",
            listen.http
        );
        checker.problem("listen.http", what);
    }
}

/// Returns a warning for each listener that is open with the operator's consent.
pub(super) fn warnings(config: &NodeConfig) -> Vec<String> {
    let mut warnings = Vec::new();
    let NodeConfig { listen, tls, .. } = config;
    if is_externally_reachable(&listen.internal) {
        let address = &listen.internal;
        warnings.extend(match tls.internal {
            TlsMode::Off => Some(format!("listen.internal = {address} is open: let only trusted hosts reach it")),
            TlsMode::Optional => Some(format!(
                "listen.internal = {address} is open while tls.internal = \"optional\": set \"required\" once every node uses TLS"
            )),
            TlsMode::Required => None,
        });
    }
    for (path, address) in [("listen.admin", &listen.admin), ("listen.connect", &listen.connect)] {
        let is_open = tls.admin == TlsMode::Off || config.access.is_empty();
        if is_open && is_externally_reachable(address) {
            warnings.push(format!("{path} = {address} is not protected: let only trusted hosts reach it"));
        }
    }
    warnings
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

pub(super) fn is_wildcard(address: &str) -> bool {
    matches!(host(address), "0.0.0.0" | "[::]" | "*")
}

/// Whether other hosts can reach the address. False for a malformed address, which is reported separately.
fn is_externally_reachable(address: &str) -> bool {
    address.contains(':') && !is_loopback(address)
}

pub(super) fn is_loopback(address: &str) -> bool {
    let host = host(address);
    host == "localhost" || host == "[::1]" || host.starts_with("127.")
}
