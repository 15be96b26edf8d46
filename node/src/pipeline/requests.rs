//! The requests that a writer's streams have in progress with their archives, their order books and the checkpoint topic. Each
//! ends with an input for the writer.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use twinfeed_writer::{StreamId, WriterInput};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestKind {
    /// A fill's request to the archive, or its read of the topic. A stream has one at a time.
    Fill,
    /// A read of the stream's history. A stream has one at a time.
    Recall,
    /// The wait for a turn in the budget for books. A stream has one at a time.
    BookTurn,
    Book,
    /// A write to the checkpoint topic. It outlasts its stream.
    Record,
}

struct Request {
    stream: StreamId,
    kind: RequestKind,
    result: BoxFuture<'static, WriterInput>,
}

impl Future for Request {
    type Output = WriterInput;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<WriterInput> {
        self.result.poll_unpin(context)
    }
}

#[derive(Default)]
pub(super) struct StreamRequests(FuturesUnordered<Request>);

impl StreamRequests {
    /// Adds a request. If the stream may have only one of its kind, the earlier one is cancelled.
    pub(super) fn start(
        &mut self,
        stream: StreamId,
        kind: RequestKind,
        result: impl Future<Output = WriterInput> + Send + 'static,
    ) {
        if matches!(kind, RequestKind::Fill | RequestKind::Recall | RequestKind::BookTurn) {
            self.take(|request| request.stream == stream && request.kind == kind);
        }
        self.0.push(Request { stream, kind, result: result.boxed() });
    }

    /// Returns the next result, or `None` while no request is in progress. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<WriterInput> {
        self.0.next().await
    }

    pub(super) fn left(&mut self, stream: StreamId) {
        self.take(|request| request.stream == stream && request.kind != RequestKind::Record);
    }

    pub(super) fn split_off(&mut self, stream: StreamId) -> Self {
        self.take(|request| request.stream == stream)
    }

    pub(super) fn absorb(&mut self, split: Self) {
        self.0.extend(split.0);
    }

    /// Cancels all other requests, and waits for the writes to the checkpoint topic.
    pub(super) async fn finish_records(mut self) {
        self.take(|request| request.kind != RequestKind::Record);
        while self.next().await.is_some() {}
    }

    fn take(&mut self, is_wanted: impl Fn(&Request) -> bool) -> Self {
        // A request that is put back is polled again, so the set is rebuilt only if that is necessary.
        if !self.0.iter().any(&is_wanted) {
            return Self::default();
        }
        let (taken, kept) = std::mem::take(&mut self.0).into_iter().partition(is_wanted);
        self.0 = kept;
        Self(taken)
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn a_replaced_or_abandoned_request_has_no_result_but_a_checkpoint_outlasts_its_stream() {
        let mut requests = StreamRequests::default();
        let started = [
            (1, RequestKind::Fill),
            (1, RequestKind::Fill),
            (1, RequestKind::Book),
            (1, RequestKind::Book),
            (2, RequestKind::Recall),
            (2, RequestKind::Record),
            (3, RequestKind::Book),
        ];
        for (number, (stream, kind)) in (0..).zip(started) {
            requests.start(StreamId(stream), kind, ready(WriterInput::StandbyConnected { node: number }));
        }
        requests.left(StreamId(2));
        let moved = requests.split_off(StreamId(3));
        for (mut requests, expected) in [(requests, vec![1, 2, 3, 5]), (moved, vec![6])] {
            let mut answered = Vec::new();
            while let Some(WriterInput::StandbyConnected { node }) = requests.next().await {
                answered.push(node);
            }
            answered.sort_unstable();
            assert_eq!(answered, expected);
        }
    }
}
