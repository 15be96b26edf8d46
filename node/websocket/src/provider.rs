//! Sends one connector's requests for books and to the archive, within the budgets of their hosts (docs/markets.md).

use std::{
    collections::BTreeSet,
    sync::{Mutex, PoisonError},
};

use http::StatusCode;
use twinfeed_model::{
    frame::Frame,
    spec::{ArchiveSpec, BookSpec, FeedOptions, RequestSpec, RequestWeights},
};
use twinfeed_net::budget::{Budgets, Pause, Priority, RequestCost};
use twinfeed_writer::fill::{ArchivePage, ArchiveRequest, FetchError};

use super::{
    archive::request_page,
    books::request_book,
    http_request::{RequestContext, RequestError},
    session::Subscription,
};

/// The statuses with which venues limit or ban an address.
const LIMITING: [StatusCode; 3] = [StatusCode::FORBIDDEN, StatusCode::IM_A_TEAPOT, StatusCode::TOO_MANY_REQUESTS];

pub struct Provider {
    feed: Subscription,
    weights: RequestWeights,
    context: RequestContext,
    permissions: Mutex<Permissions>,
}

/// Tells a ban from a lack of permission for one symbol or URL, since both get the status 403. A subject is a URL and a symbol.
#[derive(Default)]
struct Permissions {
    served: BTreeSet<(String, String)>,
    refused: BTreeSet<(String, String)>,
}

impl Permissions {
    /// Notes a refusal. Returns true if the subject has only ever been refused, while others have been served.
    fn is_lacking(&mut self, subject: (String, String)) -> bool {
        !self.served.is_empty() && !self.served.contains(&subject) && !self.refused.insert(subject)
    }
}

impl Provider {
    pub fn new(feed: Subscription, options: &FeedOptions) -> Self {
        Self {
            context: RequestContext::new(&feed, options),
            feed,
            weights: options.weights,
            permissions: Mutex::default(),
        }
    }

    /// Waits until a book may be requested. The writer then holds a symbol, and asks for [`Self::book`].
    pub async fn book_turn(&self, spec: &BookSpec, is_urgent: bool) -> Result<(), FetchError> {
        let priority = if is_urgent { Priority::MissingBook } else { Priority::Refresh };
        self.turn(&spec.request, self.weights.book, priority).await
    }

    pub async fn book(&self, spec: &BookSpec, symbol: &str) -> Result<(u64, Frame), FetchError> {
        self.budgets().check(&self.host(&spec.request)).map_err(|pause| paused(&spec.request, pause))?;
        self.judge(&spec.request, symbol, request_book(&self.feed, &self.context, spec, symbol).await).await
    }

    /// Waits for a turn, and sends one request to the archive.
    pub async fn page(&self, spec: &ArchiveSpec, request: &ArchiveRequest) -> Result<ArchivePage, FetchError> {
        self.turn(&spec.request, self.weights.archive, Priority::Fill).await?;
        self.judge(&spec.request, &request.symbol, request_page(&self.feed, &self.context, spec, request).await).await
    }

    fn budgets(&self) -> &Budgets {
        self.feed.dial.hosts.budgets()
    }

    /// Returns the name of a request's budget. Through a proxy, the provider sees another address.
    fn host(&self, request: &RequestSpec) -> String {
        let proxy = self.feed.spec.way.proxy.as_ref();
        proxy.map_or_else(|| request.host(), |proxy| format!("{} through {}", request.host(), proxy.public))
    }

    async fn turn(&self, request: &RequestSpec, weight: u64, priority: Priority) -> Result<(), FetchError> {
        let cost = RequestCost { host: self.host(request), weight, limit: self.weights.per_minute, priority };
        self.budgets().take_turn(&cost).await.map_err(|pause| paused(request, pause))
    }

    /// Pauses the host if the result shows that it limits this address.
    async fn judge<T>(
        &self,
        request: &RequestSpec,
        symbol: &str,
        result: Result<T, RequestError>,
    ) -> Result<T, FetchError> {
        let (host, subject) = (self.host(request), (request.public_url.clone(), symbol.to_owned()));
        let permissions = || self.permissions.lock().unwrap_or_else(PoisonError::into_inner);
        let mut error = match result {
            Ok(answer) => {
                permissions().served.insert(subject);
                self.budgets().succeeded(&host);
                return Ok(answer);
            }
            Err(error) => error,
        };
        let is_limiting = |status: &StatusCode| {
            LIMITING.contains(status) && (*status != StatusCode::FORBIDDEN || !permissions().is_lacking(subject))
        };
        if let Some(status) = error.status.filter(|status| error.retry_after.is_some() || is_limiting(status)) {
            error.retry_after = Some(self.budgets().refused(&host, status.as_u16(), error.retry_after).await.length);
        }
        Err(error.into())
    }
}

fn paused(request: &RequestSpec, Pause { length, status }: Pause) -> FetchError {
    RequestError::outage(format!("{} answered {status} to an earlier request", request.host()), Some(length)).into()
}
