//! Fetches one page of a provider's HTTP archive. The writer decides what to ask for and when, and what to write.

use std::hash::{DefaultHasher, Hasher};

use serde_json::value::RawValue;
use twinfeed_model::{
    archive_keys::BACKFILL_SUCCESS_MATCH,
    message_match::Pointer,
    reply::ReplyTemplate,
    spec::{ArchiveSpec, CHANNEL},
};
use twinfeed_net::Redactor;
use twinfeed_writer::fill::{ArchiveItem, ArchivePage, ArchiveRange, ArchiveRequest, FetchError};

use super::{
    escaping::Place,
    http_request::{Placeholders, RequestContext, RequestError, in_json_string, send},
    session::Subscription,
};

const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Sends one request to the archive, at once and only once. The page may have other messages than those asked for.
///
/// # Errors
/// The request has failed, or its response reports an error or has no list of messages.
#[doc(hidden)]
pub async fn fetch_page(
    feed: &Subscription,
    spec: &ArchiveSpec,
    request: &ArchiveRequest,
) -> Result<ArchivePage, FetchError> {
    Ok(request_page(feed, &RequestContext::new(feed, &Default::default()), spec, request).await?)
}

pub(super) async fn request_page(
    feed: &Subscription,
    context: &RequestContext,
    spec: &ArchiveSpec,
    request: &ArchiveRequest,
) -> Result<ArchivePage, RequestError> {
    let mut values = placeholders(spec, request);
    let template = message_template(feed, spec, &values).await?;
    let paging = spec.paging.as_ref();
    let first_page = || Some(values.fill(&paging?.first, Place::Verbatim));
    let page = request.page.clone().or_else(first_page).unwrap_or_default();
    values.set("{page}", &page);

    let sent = spec.latest.as_ref().filter(|_| request.range == ArchiveRange::Latest).unwrap_or(&spec.request);
    let response = send(feed, context, sent, &values, RESPONSE_BYTES_MAX).await?;
    let items = items_of(spec, &values, &response.body).map_err(|why| response.error(sent, &why))?;
    let filter = feed.spec.rules.messages.filter.as_ref();
    let archive_item = |item: &&str| {
        let message = template.as_ref().map_or_else(|| (*item).to_owned(), |template| template.to(item.as_bytes()));
        let mut digest = DefaultHasher::new();
        digest.write(item.as_bytes());
        ArchiveItem {
            digest: digest.finish(),
            message: filter.is_none_or(|filter| filter.is(message.as_bytes())).then(|| message.into()),
            page_value: paging.and_then(|paging| Some(paging.in_last_item.as_ref()?.text(item.as_bytes())?.into())),
        }
    };
    let is_absent =
        |pointer: &&Pointer| !items.is_empty() && items.iter().all(|item| pointer.find(item.as_bytes()).is_none());
    Ok(ArchivePage {
        items: items.iter().map(archive_item).collect(),
        page,
        next: paging.and_then(|paging| Some(paging.in_response.as_ref()?.text(&response.body)?.into())),
        absent_pointer: spec.message.iter().flat_map(ReplyTemplate::pointers).find(is_absent).map(Pointer::to_string),
        excerpt: if items.is_empty() { response.excerpt() } else { String::new() },
    })
}

/// Returns the values of all placeholders except `{page}`.
fn placeholders(spec: &ArchiveSpec, request: &ArchiveRequest) -> Placeholders {
    let mut values = Placeholders::default();
    match &request.range {
        ArchiveRange::Numbers(from, to) => {
            values.set("{from}", from);
            values.set("{to}", to);
            values.set("{to_exclusive}", to.saturating_add(1));
            values.set("{count}", to.saturating_sub(*from).saturating_add(1));
            values.set(CHANNEL, &request.symbol);
        }
        ArchiveRange::Latest => values.set(CHANNEL, &request.symbol),
        ArchiveRange::Window(window) => {
            if !request.symbol.is_empty() {
                values = Placeholders::of_symbol(&request.symbol);
            }
            set_period(&mut values, window.from_ms, window.to_ms);
            values.set("{cursor}", window.cursor.as_deref().unwrap_or_default());
            values.set("{to_cursor}", window.to_cursor.as_ref().unwrap_or(&spec.cursor_end));
        }
    }
    values
}

fn set_period(values: &mut Placeholders, from_ms: u64, to_ms: u64) {
    let iso = |at_ms: u64| {
        let time = i64::try_from(at_ms).ok().and_then(|at_ms| jiff::Timestamp::from_millisecond(at_ms).ok());
        format!("{:.3}", time.unwrap_or(jiff::Timestamp::MAX))
    };
    values.set("{from_ms}", from_ms);
    values.set("{to_ms}", to_ms);
    values.set("{from_s}", from_ms / 1_000);
    values.set("{to_s}", to_ms.div_ceil(1_000));
    values.set("{from_iso}", iso(from_ms));
    values.set("{to_iso}", iso(to_ms));
}

/// Returns the template of a message, with its references resolved and its placeholders filled in.
async fn message_template(
    feed: &Subscription,
    spec: &ArchiveSpec,
    values: &Placeholders,
) -> Result<Option<ReplyTemplate<String>>, RequestError> {
    let Some(template) = &spec.message else { return Ok(None) };
    let mut texts = Vec::new();
    for text in template.texts() {
        let resolved = feed.dial.secret_reader().resolve(text, &mut Redactor::default()).await?;
        let filled = |(literal, value): (&str, Option<&str>)| literal.to_owned() + &in_json_string(value.unwrap_or(""));
        texts.push(values.parts(&resolved).into_iter().map(filled).collect());
    }
    Ok(Some(template.with_texts(texts)))
}

/// Returns the items of a response. The error completes "the archive answered …".
fn items_of<'a>(spec: &ArchiveSpec, values: &Placeholders, body: &'a [u8]) -> Result<Vec<&'a str>, String> {
    if spec.success.as_ref().is_some_and(|success| !success.is(body)) {
        return Err(format!("without matching {BACKFILL_SUCCESS_MATCH}"));
    }
    let member = |pointer| Pointer::parse(pointer).ok()?.find(body).filter(|value| *value != "null");
    if member("/jsonrpc").is_some() && member("/error").is_some() {
        return Err("with a JSON-RPC error".to_owned());
    }
    let list = match &spec.list {
        Some(pointer) => pointer.with_names(|name| values.fill(name, Place::Verbatim)).find(body),
        None => std::str::from_utf8(body).ok(),
    };
    let list = list.and_then(|list| serde_json::from_str::<Vec<&RawValue>>(list).ok());
    Ok(list.ok_or("without a list of messages")?.into_iter().map(RawValue::get).collect())
}
