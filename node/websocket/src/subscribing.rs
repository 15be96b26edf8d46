//! The subscription messages of one connection: which to send next, what the server's answers mean, and what to do about
//! rejected and silent symbols (docs/markets.md). Pure: time is an argument. `protocol` owns it.
//!
//! A message waits for the answer to the one before, so an answer normally belongs to the last message. A server that
//! answers once for each symbol is still answering when the next message is sent, but its answers name their symbols.
//! With `twinfeed.symbols.unanswered.max`, the first messages for symbols are *in flight* together. An answer then belongs to
//! the message whose symbol it names, or else to the oldest message.

mod silence;
mod symbol_index;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
    ops::Range,
    sync::Arc,
    time::Duration,
};

use tokio::time::Instant;
use twinfeed_model::{
    frame::SubscriptionEvent,
    secret::Secret,
    spec::{FeedOptions, FeedSpec, SymbolRules},
};
use twinfeed_writer::Backoff;

pub(super) use self::silence::Turn;
use self::{
    silence::{Finding, SilenceWatch},
    symbol_index::SymbolIndex,
};
use super::protocol::DueMessage;

/// The time after a message by which a server that answers it several times has sent all the answers.
const ANSWERS_WITHIN: Duration = Duration::from_millis(500);
/// The longest wait for the answer to an unsubscription. Some servers send none, and the symbol is missing meanwhile.
const UNSUBSCRIBED_WITHIN: Duration = Duration::from_secs(1);
/// The waits before skipped subscriptions are tried again. The first is short, because a rejection may be transient.
const RETRIES: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(300));
/// Maximum number of symbols that a warning lists, so that it fits into a line of the status.
const LISTED_SYMBOLS_MAX: usize = 20;

/// A message to send. A symbol is its position in the configured list.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Request {
    /// The subscription message at this position.
    Configured(usize),
    /// Subscribes to one symbol that the server has rejected, or may have.
    Suspect(usize),
    /// Subscribes to those of a rejected message's symbols that the server has not confirmed in the meantime.
    Others(Vec<usize>),
    /// These two concern a silent symbol.
    Unsubscribe(usize),
    Resubscribe(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Answer {
    Acknowledgement,
    Rejection,
}

struct SentRequest {
    request: Request,
    symbols: Vec<usize>,
    sent_at: Instant,
    is_acknowledged: bool,
    is_rejected: bool,
    /// The latest answer that named only other symbols. It counts if no better one arrives.
    doubtful_answer: Option<Answer>,
}

/// The server's rejections leave the connection without a purpose.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FatalRejection;

pub(super) struct Subscriber<'a> {
    feed: &'a FeedSpec,
    rules: &'a SymbolRules,
    skips_rejected: bool,
    /// Empty unless rejections are skipped, silence is watched, or messages are in flight together.
    index: SymbolIndex,
    /// The configured messages that have not been sent yet. `queue` follows them.
    unsent: Range<usize>,
    queue: VecDeque<Request>,
    /// The last request, for as long as answers to it may arrive.
    last: Option<SentRequest>,
    /// The messages that did not wait for each other and still lack answers, oldest first.
    in_flight: VecDeque<SentRequest>,
    in_flight_max: usize,
    /// An answer to such a message has arrived since the last review.
    has_progress: bool,
    /// The server may still be answering for the other symbols of such a message that it has rejected.
    is_settling: bool,
    /// Set while the next request waits for an answer to the last one.
    awaited_since: Option<Instant>,
    not_before: Instant,
    /// The `{id}` of the last message that was built from the template.
    last_id: usize,
    /// The symbols that need no place in `Request::Others`: they are confirmed, or are subscribed singly.
    settled: BTreeSet<usize>,
    /// The symbols that have been, or are about to be, subscribed singly after a rejection.
    suspects: BTreeSet<usize>,
    rejected_symbols: BTreeSet<usize>,
    /// The rejected hand-written messages, and whether each was also acknowledged, so that only a part of it failed.
    rejected_messages: BTreeMap<usize, bool>,
    /// The rejected symbols and messages that the writer knows of.
    reported: [Vec<usize>; 2],
    retry_at: Option<Instant>,
    retry_wait: Duration,
    pub(super) silence: Option<SilenceWatch>,
    /// The server has acknowledged a message other than a login.
    has_accepted: bool,
    is_complete: bool,
}

impl<'a> Subscriber<'a> {
    /// Without `subscribes`, the configured messages are not sent.
    pub(super) fn new(feed: &'a FeedSpec, options: &'a FeedOptions, subscribes: bool, now: Instant) -> Self {
        let rules = &options.symbols;
        let skips_rejected = options.connection.skips_rejected;
        let silence = SilenceWatch::new(rules, now);
        let in_flight_max = rules.template.as_ref().map_or(1, |template| template.unanswered_max);
        let tracks_symbols = rules.template.is_some() && (skips_rejected || silence.is_some() || in_flight_max > 1);
        let unsent = 0..if subscribes { feed.subscription_messages.len() } else { 0 };
        Self {
            feed,
            rules,
            skips_rejected,
            index: if tracks_symbols { SymbolIndex::new(&rules.names) } else { SymbolIndex::default() },
            is_complete: unsent.is_empty(),
            unsent,
            queue: VecDeque::new(),
            last: None,
            in_flight: VecDeque::new(),
            in_flight_max,
            has_progress: false,
            is_settling: false,
            awaited_since: None,
            not_before: now,
            last_id: rules.batches().len(),
            settled: BTreeSet::new(),
            suspects: BTreeSet::new(),
            rejected_symbols: BTreeSet::new(),
            rejected_messages: BTreeMap::new(),
            reported: Default::default(),
            retry_at: None,
            retry_wait: RETRIES.first(),
            silence,
            has_accepted: false,
        }
    }

    /// Leaves the symbols to [`Self::request`], before any message is sent.
    pub(super) fn await_requests(&mut self) {
        self.unsent.end = self.unsent.end.saturating_sub(self.rules.batches().len());
        self.is_complete = self.unsent.is_empty();
        self.silence = None;
    }

    pub(super) fn request(&mut self, symbols: &[Arc<str>]) {
        let Some(template) = &self.rules.template else { return };
        let position = |symbol: &Arc<str>| self.rules.names.iter().position(|name| **name == **symbol);
        let positions: Vec<usize> = symbols.iter().filter_map(position).collect();
        self.queue.extend(positions.chunks(template.symbols_per_message).map(|batch| Request::Others(batch.to_vec())));
    }

    /// Returns true once every subscription has been sent, and acknowledged or skipped where an answer is required.
    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the earliest time of the next message, or `None` if there is none or it waits for an answer.
    pub(super) fn due_at(&self) -> Option<Instant> {
        let has_silent = self.silence.as_ref().is_some_and(SilenceWatch::has_due);
        let has_request = !self.unsent.is_empty() || !self.queue.is_empty() || has_silent;
        let has_room = self.in_flight.len() < if self.unsent.is_empty() { 1 } else { self.in_flight_max };
        (has_request && has_room && self.awaited_since.is_none()).then_some(self.not_before)
    }

    /// Returns the message to send now, when [`Self::due_at`] has passed.
    pub(super) fn next(&mut self, now: Instant) -> Option<DueMessage> {
        if self.unsent.is_empty() && mem::take(&mut self.is_settling) {
            self.not_before = now + ANSWERS_WITHIN;
            return None;
        }
        let message = self.next_request(now).map(|request| self.send(request, now));
        self.update_completion();
        message
    }

    fn next_request(&mut self, now: Instant) -> Option<Request> {
        if let Some(position) = self.unsent.next() {
            return Some(Request::Configured(position));
        }
        while let Some(request) = self.queue.pop_front() {
            let Request::Others(mut symbols) = request else { return Some(request) };
            symbols.retain(|symbol| !self.settled.contains(symbol));
            if let [symbol] = symbols[..] {
                self.settled.insert(symbol);
                self.suspects.insert(symbol);
            }
            if !symbols.is_empty() {
                return Some(Request::Others(symbols));
            }
        }
        let symbol = self.silence.as_mut()?.take_due(now)?;
        if !self.unsubscribes() {
            return Some(Request::Resubscribe(symbol));
        }
        self.queue.push_back(Request::Resubscribe(symbol));
        Some(Request::Unsubscribe(symbol))
    }

    fn send(&mut self, request: Request, now: Instant) -> DueMessage {
        let acks = self.feed.conversation.acks;
        let symbols = match &request {
            Request::Configured(position) => self.symbols_of_message(*position).collect(),
            Request::Others(symbols) => symbols.clone(),
            Request::Suspect(symbol) | Request::Unsubscribe(symbol) | Request::Resubscribe(symbol) => vec![*symbol],
        };
        let (is_answered, message) = if let Request::Configured(position) = request {
            (position < acks, DueMessage::Subscription(position))
        } else {
            if let (Request::Resubscribe(symbol), Some(silence)) = (&request, &mut self.silence) {
                silence.subscribed_again(*symbol, now);
            }
            self.last_id += 1;
            let symbols = symbols.iter().map(|symbol| self.rules.names[*symbol].clone()).collect();
            let unsubscribes = matches!(request, Request::Unsubscribe(_));
            let message = DueMessage::Symbols { symbols, id: self.last_id, unsubscribes };
            (acks == self.feed.subscription_messages.len(), message)
        };
        let may_overlap = self.in_flight_max > 1 && matches!(request, Request::Configured(_)) && !symbols.is_empty();
        let sent = SentRequest {
            request,
            symbols,
            sent_at: now,
            is_acknowledged: false,
            is_rejected: false,
            doubtful_answer: None,
        };
        if is_answered && may_overlap {
            self.in_flight.push_back(sent);
            return message;
        }
        match sent.request {
            Request::Unsubscribe(_) if is_answered => self.not_before = now + UNSUBSCRIBED_WITHIN,
            _ => self.awaited_since = is_answered.then_some(now),
        }
        self.last = Some(sent);
        message
    }

    /// Returns the symbols of a configured message; none for a hand-written one. The template's messages come last.
    fn symbols_of_message(&self, position: usize) -> Range<usize> {
        let hand_written = self.feed.subscription_messages.len().saturating_sub(self.rules.batches().len());
        position.checked_sub(hand_written).and_then(|batch| self.rules.batches().nth(batch)).unwrap_or_default()
    }

    fn unsubscribes(&self) -> bool {
        self.rules.template.as_ref().is_some_and(|template| template.unsubscribe.is_some())
    }

    pub(super) fn acknowledged(&mut self, answer: &[u8]) {
        let named = self.index.named_in(answer);
        // An answer with several symbols may merely repeat the request.
        if let [symbol] = named[..] {
            self.settled.insert(symbol);
        }
        if let Some(position) = self.answered_in_flight(&named) {
            if named.len() != 1 || self.in_flight[position].symbols.iter().all(|it| self.settled.contains(it)) {
                self.in_flight.remove(position);
            }
        } else {
            self.is_settling |= self.in_flight_max > 1 && self.awaited_since.is_none() && !self.queue.is_empty();
            if !self.is_for_other_request(&named, Answer::Acknowledgement) {
                self.acknowledge_last();
            }
        }
        self.update_completion();
    }

    /// Returns the position of the message in flight that an answer with these symbols belongs to.
    fn answered_in_flight(&mut self, named: &[usize]) -> Option<usize> {
        let is_named = |sent: &SentRequest| sent.symbols.iter().any(|symbol| named.binary_search(symbol).is_ok());
        let position = self.in_flight.iter().position(|sent| named.is_empty() || is_named(sent));
        self.has_progress |= position.is_some();
        position
    }

    /// Handles a rejection, and returns an error if it must close the connection.
    pub(super) fn rejected(&mut self, answer: &[u8]) -> Result<(), FatalRejection> {
        let named = self.index.named_in(answer);
        if let Some(position) = self.answered_in_flight(&named) {
            (self.last, self.is_settling) = (self.in_flight.remove(position), true);
        }
        let is_for_silent_symbol = self.last.as_ref().is_some_and(SentRequest::is_for_silent_symbol);
        if !self.skips_rejected && !is_for_silent_symbol {
            return Err(FatalRejection);
        }
        if !self.is_for_other_request(&named, Answer::Rejection) {
            self.reject_last(&named)?;
        } else if !self.skips_rejected {
            return Err(FatalRejection);
        } else if let [symbol] = named[..] {
            self.suspect(symbol);
        } else {
            self.queue.extend(named.into_iter().map(|symbol| Request::Others(vec![symbol])));
        }
        self.update_completion();
        Ok(())
    }

    /// Returns whether an answer names symbols, but none of the last request's.
    fn is_for_other_request(&mut self, named: &[usize], answer: Answer) -> bool {
        let Some(last) = &mut self.last else { return !named.is_empty() };
        let is_other = !named.is_empty()
            && !last.symbols.is_empty()
            && !last.symbols.iter().any(|symbol| named.binary_search(symbol).is_ok());
        if is_other && last.doubtful_answer != Some(Answer::Rejection) {
            last.doubtful_answer = Some(answer);
        }
        is_other
    }

    fn acknowledge_last(&mut self) {
        self.awaited_since = None;
        let Some(last) = &mut self.last else { return };
        last.is_acknowledged = true;
        match (&last.request, &last.symbols[..]) {
            (Request::Unsubscribe(_), _) => self.not_before = last.sent_at,
            (Request::Configured(position), []) => {
                self.has_accepted |= !is_login(&self.feed.subscription_messages[*position]);
                if last.is_rejected {
                    self.rejected_messages.insert(*position, true);
                } else {
                    self.rejected_messages.remove(position);
                }
            }
            (_, [symbol]) if !last.is_rejected => {
                self.rejected_symbols.remove(symbol);
            }
            _ => {}
        }
    }

    /// `named` are the symbols that the rejection names.
    fn reject_last(&mut self, named: &[usize]) -> Result<(), FatalRejection> {
        // A server may refuse to subscribe to a symbol twice, which says nothing about the symbol.
        let judges_resubscription = self.skips_rejected && self.unsubscribes();
        let last = self.last.as_mut().ok_or(FatalRejection)?;
        self.awaited_since = None;
        let is_first = !mem::replace(&mut last.is_rejected, true);
        match (&last.request, &last.symbols[..]) {
            (Request::Unsubscribe(_), _) => self.not_before = last.sent_at,
            (Request::Resubscribe(_), _) if !judges_resubscription => {}
            (Request::Configured(position), []) => {
                if is_login(&self.feed.subscription_messages[*position]) {
                    return Err(FatalRejection);
                }
                self.rejected_messages.insert(*position, last.is_acknowledged);
            }
            (_, [symbol]) => {
                self.rejected_symbols.insert(*symbol);
            }
            (_, symbols) => {
                let symbols = symbols.to_vec();
                self.not_before = last.sent_at + ANSWERS_WITHIN;
                self.split_rejected(symbols, named, is_first);
            }
        }
        Ok(())
    }

    /// Subscribes again to the symbols of a rejected message, because the server may have dropped all of them. If the
    /// rejection names one, the others stay together, which is faster under a rate limit.
    fn split_rejected(&mut self, symbols: Vec<usize>, named: &[usize], is_first_rejection: bool) {
        if let [symbol] = *named {
            if is_first_rejection {
                self.queue.push_back(Request::Others(symbols));
            }
            self.suspect(symbol);
        } else if is_first_rejection {
            self.queue.extend(symbols.into_iter().map(|symbol| Request::Others(vec![symbol])));
        }
    }

    /// Handles a rejection that names a symbol. The name may be a coincidence, so the symbol is first tried alone.
    fn suspect(&mut self, symbol: usize) {
        self.settled.insert(symbol);
        if self.suspects.insert(symbol) {
            self.queue.push_back(Request::Suspect(symbol));
        } else {
            self.rejected_symbols.insert(symbol);
        }
    }

    fn is_idle(&self) -> bool {
        self.unsent.is_empty() && self.queue.is_empty() && self.in_flight.is_empty() && self.awaited_since.is_none()
    }

    fn is_all_rejected(&self) -> bool {
        match self.rules.template {
            Some(_) => self.rejected_symbols.len() == self.rules.names.len(),
            None => !self.has_accepted && !self.rejected_messages.is_empty(),
        }
    }

    fn update_completion(&mut self) {
        self.is_complete |= self.is_idle() && !self.is_all_rejected();
    }

    /// Notes the symbol of a data message.
    #[inline]
    pub(super) fn delivered(&mut self, message: &[u8]) {
        if self.silence.is_some() || !self.rejected_symbols.is_empty() {
            self.note_symbol(message);
        }
    }

    fn note_symbol(&mut self, message: &[u8]) {
        let Some(name) = self.rules.field.as_ref().and_then(|field| field.text(message)) else { return };
        let is_all_of_symbol = self.rules.template.as_ref().is_some_and(|template| !template.has_several_items());
        for symbol in self.index.named_in(name.as_bytes()) {
            if let Some(silence) = &mut self.silence {
                let snapshots = self.feed.rules.snapshot.as_ref();
                silence.delivered(symbol, message, || snapshots.is_some_and(|it| it.is_snapshot.is(message)));
            }
            // The server has only refused a second subscription.
            if is_all_of_symbol {
                self.rejected_symbols.remove(&symbol);
            }
        }
    }

    /// Extends the deadlines by a time in which the socket was not read.
    pub(super) fn extend_deadlines(&mut self, wait: Duration) {
        self.awaited_since = self.awaited_since.map(|since| since + wait);
        self.last.iter_mut().chain(&mut self.in_flight).for_each(|sent| sent.sent_at += wait);
        if let Some(silence) = &mut self.silence {
            silence.not_read_for(wait);
        }
    }

    /// Returns whether an answer has not arrived in time. [`Self::review`] ends the waits that may time out.
    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        let awaited_since = self.awaited_since.or(self.in_flight.front().map(|oldest| oldest.sent_at));
        awaited_since.is_some_and(|since| now >= since + self.answer_timeout())
    }

    fn answer_timeout(&self) -> Duration {
        Duration::from_millis(self.feed.conversation.answer_timeout_ms)
    }

    /// Runs the timers. Returns an error if the server has rejected everything.
    pub(super) fn review(&mut self, now: Instant, turn: Turn) -> Result<(), FatalRejection> {
        // A server that works through many symbols may take longer for them all than for one answer.
        if mem::take(&mut self.has_progress) {
            self.in_flight.iter_mut().for_each(|sent| sent.sent_at = now);
        }
        if self.awaited_since.is_some() && self.is_overdue(now) {
            match self.last.as_ref().and_then(|last| last.doubtful_answer) {
                Some(Answer::Acknowledgement) => self.acknowledge_last(),
                Some(Answer::Rejection) => self.reject_last(&[])?,
                // A server may ignore a repeated subscription, and the other symbols must not suffer from that.
                None if self.is_complete => self.awaited_since = None,
                None => {}
            }
            self.update_completion();
        }
        if self.is_idle() {
            let has_waited = |wait: Duration| self.last.as_ref().is_none_or(|last| now >= last.sent_at + wait);
            if self.is_all_rejected() && has_waited(ANSWERS_WITHIN) {
                return Err(FatalRejection);
            }
            if has_waited(self.answer_timeout()) {
                self.last = None;
            }
            self.retry_skipped(now);
        }
        if let Some(silence) = &mut self.silence {
            silence.review(now, turn, |symbol| self.is_complete && !self.rejected_symbols.contains(&symbol));
        }
        Ok(())
    }

    fn retry_skipped(&mut self, now: Instant) {
        // Repeating a message that was partly accepted would subscribe to that part twice.
        let messages = self.rejected_messages.iter().filter(|(_, is_partial)| !**is_partial);
        let messages = messages.map(|(position, _)| Request::Configured(*position));
        let skipped: Vec<Request> =
            messages.chain(self.rejected_symbols.iter().copied().map(Request::Suspect)).collect();
        if skipped.is_empty() {
            self.retry_at = None;
            if self.last.is_none() {
                self.retry_wait = RETRIES.first();
            }
        } else if now >= *self.retry_at.get_or_insert(now + self.retry_wait) {
            self.retry_at = None;
            self.retry_wait = RETRIES.after(self.retry_wait);
            self.queue.extend(skipped);
        }
    }

    /// Returns the rejected symbols if they have changed since the last call. It is not known what a hand-written message
    /// subscribes to, so a rejected one counts as a symbol that is named by its position. Its text may have a secret.
    pub(super) fn take_changed_refusals(&mut self) -> Option<Vec<Arc<str>>> {
        let [symbols, messages] = &mut self.reported;
        if self.rejected_symbols.iter().eq(&*symbols) && self.rejected_messages.keys().eq(&*messages) {
            return None;
        }
        *symbols = self.rejected_symbols.iter().copied().collect();
        *messages = self.rejected_messages.keys().copied().collect();
        let symbols = symbols.iter().map(|symbol| self.rules.names[*symbol].as_str().into());
        let prefix = twinfeed_writer::frame::REFUSED_MESSAGE_PREFIX;
        let messages = messages.iter().map(|position| format!("{prefix}{}", position + 1).into());
        Some(symbols.chain(messages).collect())
    }

    /// Returns the next event about silent symbols for the writer.
    pub(super) fn next_finding(&mut self, subscription: u64) -> Option<SubscriptionEvent> {
        Some(match self.silence.as_mut()?.findings.pop_front()? {
            Finding::Frozen { symbol, since_ms } => {
                SubscriptionEvent::Thawed { symbol: self.rules.names[symbol].as_str().into(), since_ms }
            }
            Finding::Mark(mark) => SubscriptionEvent::Marked { subscription, mark },
        })
    }

    /// Describes what is rejected and what is silent. `last_rejection` is the server's text, safe to display.
    pub(super) fn warnings(&self, last_rejection: &str) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.rejected_messages.is_empty() {
            warnings.push(format!("the server rejected {} of the subscription messages", self.rejected_messages.len()));
        }
        warnings.extend(self.list(self.rejected_symbols.iter().copied()).map(|it| format!("rejected symbols: {it}")));
        if let Some(last) = warnings.last_mut() {
            *last = format!("{last} (last rejection: {last_rejection})");
        }
        let silent = self.silence.as_ref().and_then(|silence| self.list(silence.silent()));
        warnings.extend(silent.map(|list| format!("silent symbols: {list}")));
        warnings
    }

    /// Returns the names of these symbols, or `None` if there are none.
    fn list(&self, mut symbols: impl Iterator<Item = usize>) -> Option<String> {
        let listed: Vec<&str> =
            symbols.by_ref().take(LISTED_SYMBOLS_MAX).map(|symbol| self.rules.names[symbol].as_str()).collect();
        match symbols.count() {
            _ if listed.is_empty() => None,
            0 => Some(listed.join(", ")),
            more => Some(format!("{} and {more} more", listed.join(", "))),
        }
    }
}

impl SentRequest {
    fn is_for_silent_symbol(&self) -> bool {
        matches!(self.request, Request::Unsubscribe(_) | Request::Resubscribe(_))
    }
}

/// Returns whether a hand-written message may be a login: it has a secret, a signature or another computed value.
fn is_login(message: &Secret) -> bool {
    let is_harmless = |reference: &str| reference.starts_with("${counter:") || reference.starts_with("${time:");
    message.segments().any(|(text, is_reference)| is_reference && !is_harmless(text))
}

#[cfg(test)]
#[path = "subscribing_test.rs"]
mod tests;
