//! Fetches the ledger of a running feed with a plain HTTP GET.

use std::time::Duration;

use http::StatusCode;
use tokio::{net::TcpStream, time::timeout};
use twinfeed_net::get_over;

use super::Error;
use crate::feed::Ledger;

const FETCH_MAX: Duration = Duration::from_secs(5);
const LEDGER_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Fetches the ledger of the feed at `url` (`http://host:port`).
pub(super) async fn ledger(url: &str) -> Result<Ledger, Error> {
    let failed = |why: String| Error::Feed { url: url.to_owned(), why };
    let address = url.trim_start_matches("http://").trim_end_matches('/');
    let fetch = async {
        let stream = TcpStream::connect(address).await.map_err(|error| failed(error.to_string()))?;
        get_over(stream, address, "/ledger", LEDGER_BYTES_MAX).await.map_err(|error| failed(error.to_string()))
    };
    let response = timeout(FETCH_MAX, fetch).await.map_err(|_| failed("timed out".into()))??;
    if response.status != StatusCode::OK {
        return Err(failed("the response is not the ledger of a twinfeed feed".into()));
    }
    serde_json::from_slice(&response.body).map_err(|error| failed(error.to_string()))
}
