//! Fetches a list of symbols with one HTTP request, from the machine on which `wsctl` runs.

use std::{io::Read as _, time::Duration};

use flate2::read::MultiGzDecoder;
use http::{Request, Uri, header};
use http_body_util::{BodyExt as _, Empty, LengthLimitError, Limited};
use hyper::{body::Bytes, client::conn::http1};
use tower::Service as _;
use twinfeed_wire::{Credentials, Dialer, Error as WireError, ExpectedPeer, Protection, TlsFiles};

use crate::error::root_cause;

const USER_AGENT: &str = concat!("wsctl/", env!("CARGO_PKG_VERSION"));

/// Returns the complete body of a response with the status 200, or the reason why there is none.
pub(super) async fn get(url: &Uri, bytes_max: usize, timeout: Duration) -> Result<Vec<u8>, String> {
    let late = |_| format!("there was no complete response within {}", humantime::format_duration(timeout));
    tokio::time::timeout(timeout, exchange(url, bytes_max)).await.map_err(late)?
}

fn authority(url: &Uri) -> &str {
    url.authority().map_or("", |authority| authority.as_str())
}

async fn exchange(url: &Uri, bytes_max: usize) -> Result<Vec<u8>, String> {
    let protection = match url.scheme_str() {
        Some("https") => Protection::Required(Credentials::load(TlsFiles::default()).map_err(|it| it.to_string())?),
        _ => Protection::Off,
    };
    let mut connector = Dialer::new(protection, ExpectedPeer::Host).for_http1().connector();
    let stream = connector.call(url.clone()).await.map_err(|error| match error.downcast_ref::<WireError>() {
        // Its own text advises a setting that only applies to the connection to the cluster.
        Some(error) if error.is_unknown_ca() => "the server's certificate is not signed by a public CA".to_owned(),
        _ => root_cause(&*error),
    })?;
    let (mut sender, connection) = http1::handshake(stream).await.map_err(|error| root_cause(&error))?;
    let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
    let request = Request::get(format!("{}{query}", url.path()))
        .header(header::HOST, authority(url))
        .header(header::USER_AGENT, USER_AGENT)
        .header(header::ACCEPT_ENCODING, "gzip")
        .body(Empty::<Bytes>::new())
        .map_err(|error| error.to_string())?;
    let mut reading = std::pin::pin!(async {
        let response = sender.send_request(request).await.map_err(|error| root_cause(&error))?;
        let status = response.status();
        // Other successful statuses, such as 206, do not promise the whole list.
        if status != http::StatusCode::OK {
            let hint = match status.as_u16() {
                300..400 => "; use the final URL, because wsctl follows no redirect",
                status => twinfeed_recipes::refusal_advice(status),
            };
            return Err(format!("the server answered {status}{hint}"));
        }
        let is_gzip = response.headers().get(header::CONTENT_ENCODING).is_some_and(|it| it == "gzip");
        match Limited::new(response.into_body(), bytes_max).collect().await {
            Ok(body) if is_gzip => decompress(&body.to_bytes(), bytes_max),
            Ok(body) => Ok(body.to_bytes().into()),
            Err(error) if error.is::<LengthLimitError>() => Err(format!("the response exceeds {bytes_max} bytes")),
            Err(error) => Err(format!("the response is truncated: {}", root_cause(&*error))),
        }
    });
    tokio::select! {
        biased;
        read = &mut reading => read,
        // The connection has ended, but the whole response may have arrived.
        _ = connection => reading.await,
    }
}

fn decompress(body: &[u8], bytes_max: usize) -> Result<Vec<u8>, String> {
    let mut plain = Vec::new();
    match MultiGzDecoder::new(body).take(bytes_max as u64 + 1).read_to_end(&mut plain) {
        Ok(length) if length <= bytes_max => Ok(plain),
        Ok(_) => Err(format!("the response exceeds {bytes_max} bytes")),
        Err(error) => Err(format!("the response cannot be decompressed: {error}")),
    }
}
