//! Keeps the signing keys of an OpenID Connect provider up to date. While they cannot be read, the previous keys stay in use.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use twinfeed_cluster::access::IssuerKeys;
use twinfeed_settings::IssuerConfig;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Refresh interval for a URL: providers publish new keys before they sign with them. A token with an unknown key
/// shortens it to `FETCH_SOONEST`.
const FETCH_EVERY: Duration = Duration::from_secs(10 * 60);
const FETCH_SOONEST: Duration = Duration::from_secs(30);

/// Runs until it is dropped. The keys are in a file or at an `https` URL.
pub(super) async fn refresh(keys: IssuerKeys, issuer: IssuerConfig, options: twinfeed_websocket::DialOptions) {
    let IssuerConfig { keys: source, authority, .. } = issuer;
    let is_url = source.starts_with("https://");
    let mut tick = tokio::time::interval(POLL_INTERVAL);
    let mut last = Bytes::new();
    let mut reported = String::new();
    let mut read_at: Option<Instant> = None;
    let mut is_one_missing: bool = false;
    loop {
        tick.tick().await;
        is_one_missing |= keys.take_missing();
        let wait = if is_one_missing || last.is_empty() { FETCH_SOONEST } else { FETCH_EVERY };
        if is_url && read_at.is_some_and(|at| at.elapsed() < wait) {
            continue;
        }
        read_at = Some(Instant::now());
        is_one_missing = false;
        let read = match is_url {
            true => twinfeed_websocket::fetch(&source, authority.as_deref(), &options).await,
            false => {
                tokio::fs::read(&source).await.map(Bytes::from).map_err(|error| format!("cannot be read: {error}"))
            }
        };
        let taken = match read {
            Ok(set) if set == last => continue,
            Ok(set) => keys.replace(&set).inspect(|_| last = set),
            Err(why) => Err(why),
        };
        match taken {
            Ok(count) => {
                reported.clear();
                tracing::info!(%source, count, "issuer.keys_taken");
            }
            Err(why) if why != reported => {
                tracing::warn!(%source, "issuer.keys_unusable: the source {why}; the previous keys stay in use");
                reported = why;
            }
            Err(_) => {}
        }
    }
}
