//! Fetches one symbol's order book by HTTP. The writer decides when, and where among the updates it is written.

use serde::de::IgnoredAny;
use twinfeed_model::{
    archive_keys::SNAPSHOT_SEQUENCE_FIELD,
    frame::{Frame, FrameKind},
    spec::BookSpec,
};
use twinfeed_runtime::clock::wall_ns;

use super::{
    http_request::{Placeholders, RequestContext, RequestError, send},
    session::Subscription,
};

/// Returns the number of the last update that the book contains, and the message to write for it.
///
/// # Errors
/// The request has failed, or its response is not a book with a number.
pub async fn fetch_book(feed: &Subscription, spec: &BookSpec, symbol: &str) -> Result<(u64, Frame), RequestError> {
    request_book(feed, &RequestContext::new(feed, &Default::default()), spec, symbol).await
}

pub(super) async fn request_book(
    feed: &Subscription,
    context: &RequestContext,
    spec: &BookSpec,
    symbol: &str,
) -> Result<(u64, Frame), RequestError> {
    let response =
        send(feed, context, &spec.request, &Placeholders::of_symbol(symbol), feed.spec.message_bytes_max).await?;
    let json = std::str::from_utf8(&response.body).ok().filter(|text| serde_json::from_str::<IgnoredAny>(text).is_ok());
    let message = json.map(|json| spec.message(symbol, json.trim()));
    let found = message.and_then(|message| Some((spec.number_of_book(message.as_bytes())?, message)));
    let failure = || response.error(&spec.request, &format!("without a whole number at {SNAPSHOT_SEQUENCE_FIELD}"));
    let (number, message) = found.ok_or_else(failure)?;
    Ok((number, Frame { kind: FrameKind::Text, payload: message.into(), received_at_ns: wall_ns() }))
}
