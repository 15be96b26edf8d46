//! The released methods of a writer, as adapters of [`Writer::handle`].

use std::collections::BTreeMap;

use super::types::{BackfillRange, Fact, Input, Output, RelayMessage, Relayed, StreamSettings};
use crate::{
    ConnectionSlot, Now, StreamId, TopicEvidence, Writer, WriterInput, WriterOutput,
    completeness::{BatchCompleteness, ReportedGap},
    fill::{ArchiveItem, ArchivePage, ArchiveRange, FetchError},
    frame::{Frame, SubscriptionEvent},
};

/// What the released interface returns later, or does not pass.
#[derive(Debug, Default)]
pub(crate) struct Released {
    pings: Vec<(StreamId, u64)>,
    /// The ticket of each stream's request to the archive.
    tickets: BTreeMap<StreamId, u64>,
}

impl Writer {
    /// Creates a writer with these streams and no role. `seed` drives its ids and jitter, and must be unique per writer.
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn new(streams: impl IntoIterator<Item = StreamSettings>, seed: u64) -> Self {
        Self::with_streams(streams.into_iter().map(Into::into), seed)
    }

    /// Processes one input and returns the outputs, which must be executed in order.
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn step(&mut self, input: Input, now: Now) -> Vec<Output> {
        if matches!(input, Input::Look(_)) {
            self.released.pings.clear();
        }
        let outputs = self.successor_of(input).map(|input| self.handle(input, now));
        self.released_outputs(outputs.unwrap_or_default())
    }

    fn successor_of(&self, input: Input) -> Option<WriterInput> {
        let config = |stream| self.stream(stream).map(|stream| stream.config().clone());
        Some(match input {
            Input::Assume(role) => WriterInput::Assume(role),
            Input::Join(settings) => WriterInput::Join(Box::new((*settings).into())),
            Input::Resumes { stream, since_ms } => WriterInput::Resumes { stream, since_ms },
            Input::TopicPause { .. } => return None,
            Input::Leave { stream, at_once } => WriterInput::Leave { stream, at_once },
            Input::Configure(settings) => WriterInput::Configure(Box::new((*settings).into())),
            Input::Revise { stream, revision } => {
                WriterInput::Revise(Box::new(crate::StreamConfig { revision, ..config(stream)? }))
            }
            Input::Feeds { stream, feeds } => {
                WriterInput::Revise(Box::new(crate::StreamConfig { feeds, ..config(stream)? }))
            }
            Input::Resubscribes(stream) => WriterInput::Resubscribes(stream),
            Input::Retarget { stream, topic } => WriterInput::Retarget { stream, topic },
            Input::Fed { stream, event } => {
                WriterInput::Fed { stream, slot: ConnectionSlot::Primary, event: event.into() }
            }
            Input::Backfilled { stream, found } => {
                let item = |frame: Frame| ArchiveItem { digest: 0, message: Some(frame.payload), page_value: None };
                let page = |frames: Vec<Frame>| ArchivePage {
                    items: frames.into_iter().map(item).collect(),
                    ..ArchivePage::default()
                };
                let result =
                    found.map(page).map_err(|reason| FetchError { reason, concerns_all: false, retry_after_ms: None });
                WriterInput::ArchiveAnswered { stream, ticket: *self.released.tickets.get(&stream)?, result }
            }
            Input::Spilled { stream, news } => WriterInput::Spilled { stream, news },
            Input::StandInFed { stream, event } => {
                WriterInput::Fed { stream, slot: ConnectionSlot::LocalSecondary, event: event.into() }
            }
            Input::StandbyConnected { node } => WriterInput::StandbyConnected { node },
            Input::ReserveConnected => WriterInput::ReserveConnected,
            Input::FromStandby { stream, message } => WriterInput::FromStandby { stream, message },
            Input::OwnerConnected { in_reserve } => WriterInput::OwnerConnected { in_reserve },
            Input::FromOwner { stream, message } => WriterInput::FromOwner { stream, message },
            Input::RelayEnded => WriterInput::RelayEnded,
            Input::Opened(result) => WriterInput::Opened(result),
            Input::Found(found) => WriterInput::Found(found),
            Input::Written(result) => WriterInput::Written(result),
            Input::KafkaNotice(notice) => WriterInput::KafkaNotice(notice),
            Input::KafkaAnswered(reached) => WriterInput::KafkaAnswered(reached),
            Input::Hold { stream, is_held } => WriterInput::Hold { stream, is_held },
            Input::Cut => WriterInput::Flush,
            Input::Look(snapshot) => WriterInput::Tick(snapshot),
            Input::Drain => WriterInput::Drain,
        })
    }

    fn released_outputs(&mut self, outputs: Vec<WriterOutput>) -> Vec<Output> {
        outputs.into_iter().filter_map(|output| self.released_output(output)).collect()
    }

    fn released_output(&mut self, output: WriterOutput) -> Option<Output> {
        Some(match output {
            WriterOutput::Open(plan) => Output::Open(plan),
            WriterOutput::Find(plans) => Output::Find(plans),
            WriterOutput::Left(stream) => Output::Left(stream),
            WriterOutput::WarmUp => Output::WarmUp,
            WriterOutput::Write(batches) => Output::Write(batches.into_iter().map(|batch| batch.records).collect()),
            WriterOutput::Close => Output::Close,
            WriterOutput::EndRelay => Output::EndRelay,
            WriterOutput::Reconnect { stream, reason } => Output::Reconnect { stream, reason },
            WriterOutput::Block { stream, is_blocked } => Output::Block { stream, is_blocked },
            WriterOutput::Connect { stream, .. } => Output::ConnectStandIn(stream),
            WriterOutput::Disconnect { stream, .. } => Output::DisconnectStandIn(stream),
            WriterOutput::StayAway { stream, for_ms } => Output::StayAway { stream, for_ms },
            WriterOutput::Spill { stream, order } => Output::Spill { stream, order },
            WriterOutput::AskKafka => Output::AskKafka,
            WriterOutput::Event(event) => Output::Event(event),
            WriterOutput::AskArchive { stream, ticket, request, .. } => {
                let ArchiveRange::Numbers(from, to) = request.range else { return None };
                self.released.tickets.insert(stream, ticket);
                Output::Backfill { stream, numbers: BackfillRange { channel: request.symbol, from, to } }
            }
            WriterOutput::Ping { stream, subscription } => {
                self.released.pings.push((stream, subscription));
                return None;
            }
            // The released settings ask for none of these.
            WriterOutput::AwaitBookTurn { .. }
            | WriterOutput::FetchBook { .. }
            | WriterOutput::RequestSnapshots { .. }
            | WriterOutput::Scan { .. }
            | WriterOutput::FillEnded { .. }
            | WriterOutput::Record { .. }
            | WriterOutput::Recall { .. } => return None,
        })
    }

    /// Processes a fact like [`Writer::step`].
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn learn(&mut self, fact: Fact, now: Now) -> Vec<Output> {
        let input = match fact {
            Fact::Marked { stream, subscription, mark } => WriterInput::Fed {
                stream,
                slot: ConnectionSlot::Primary,
                event: SubscriptionEvent::Marked { subscription, mark },
            },
            Fact::Relayed { stream, body } => WriterInput::Ledger { stream, body },
            Fact::TopicCompleteThrough { stream, at_ms } => WriterInput::Evidence {
                stream,
                found: Box::new(TopicEvidence { complete_through_ms: at_ms, ..Default::default() }),
            },
            Fact::NamesAdded { stream, names } => WriterInput::NamesAdded { stream, names },
            Fact::AnnounceCompleteness(stream) => WriterInput::AnnounceCompleteness(stream),
            Fact::Archived { stream, frames, filled } => {
                self.with(stream, now, |stream, _| {
                    let Some(owner) = stream.owner() else { return };
                    owner.write_archived(frames.into_iter().map(|frame| (frame, false)).collect(), now.ms());
                    let after_sequence = owner.archived_through.saturating_sub(1);
                    filled.iter().for_each(|gap| stream.reporter.gaps.withdraw(*gap, after_sequence));
                });
                return self.take_released_outputs();
            }
            Fact::Backfilled { stream, from_ms, to_ms, written, message } => {
                self.with(stream, now, |stream, _| stream.reporter.backfilled((from_ms, to_ms), written, message, now));
                return self.take_released_outputs();
            }
        };
        let outputs = self.handle(input, now);
        self.released_outputs(outputs)
    }

    fn take_released_outputs(&mut self) -> Vec<Output> {
        let outputs = self.take_outputs();
        self.released_outputs(outputs)
    }

    /// Takes over the streams of a writer that [`Writer::split_off`] has returned. This writer must have the role that
    /// they had, in an epoch that is not above theirs. Its producer and its relay session continue.
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn absorb(&mut self, split: Self, now: Now) -> Vec<Output> {
        let outputs = self.take_over(split, now);
        self.released_outputs(outputs)
    }

    /// Merges the first frames of an event of this node's subscription, and then writes `frame`, which comes from another
    /// connection, directly after them. Returns false if it cannot be written there. The rest of the event must follow as
    /// [`Input::Fed`].
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn insert(&mut self, stream: StreamId, before: (u64, Vec<Frame>), frame: Frame, now: Now) -> bool {
        let (subscription, frames) = before;
        let mut is_written = false;
        self.with(stream, now, |stream, _| {
            stream.take_frames(subscription, frames, now);
            is_written = stream.insert(frame);
        });
        is_written
    }

    /// Returns the next message for the open relay session, serving the streams in turn. Call it whenever the session
    /// has capacity. Messages are kept until they are taken, and resent in later sessions until the peer has them.
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn next_message(&mut self) -> Option<RelayMessage> {
        std::iter::from_fn(|| self.next_relayed()).find_map(without_ledger)
    }

    /// Like [`Writer::next_message`], including the messages of the ledger.
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn next_relayed(&mut self) -> Option<Relayed> {
        self.next_for_peer().map(Into::into)
    }

    /// Returns the next message for the second standby. A message that is not taken is soon superseded.
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn next_for_second_standby(&mut self, now: Now) -> Option<RelayMessage> {
        without_ledger(self.next_for_second_peer(now)?.into())
    }

    /// Takes the connections that should send a ping, by stream and subscription. Call it after each tick.
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn take_ping_requests(&mut self) -> Vec<(StreamId, u64)> {
        std::mem::take(&mut self.released.pings)
    }

    /// Returns what the stream's records in the latest [`Output::Write`] say about completeness.
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn batch_completeness(&self, stream: StreamId) -> Option<&BatchCompleteness> {
        Some(self.stream(stream)?.reporter.gaps.batch())
    }

    /// Returns the stream's gaps and withdrawals that wait for a record to carry them.
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn unsent_gaps(&self, stream: StreamId) -> Vec<ReportedGap> {
        self.stream(stream).map(|stream| stream.reporter.gaps.unsent().collect()).unwrap_or_default()
    }

    /// Returns whether an owner has committed, or dropped, every message of [`Fact::Archived`].
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn has_written_archived(&self, stream: StreamId) -> bool {
        self.stream(stream).and_then(|stream| stream.as_owner()).is_some_and(|owner| owner.has_written_archived())
    }

    /// Returns whether an owner has recently accepted a message that equals this frame.
    #[deprecated(note = "the daemon no longer uses it; it keeps working")]
    pub fn knows(&self, stream: StreamId, frame: &Frame) -> bool {
        self.stream(stream).and_then(|stream| stream.as_owner()).is_some_and(|owner| owner.knows(frame))
    }
}

fn without_ledger(relayed: Relayed) -> Option<RelayMessage> {
    if let Relayed::Message(message) = relayed { Some(message) } else { None }
}
