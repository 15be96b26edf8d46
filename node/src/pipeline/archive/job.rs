//! The job that fills one stream's gaps while this node owns it, one period at a time.
//!
//! It fetches the period, waits until everything that the feed has sent by then is in the topic, and only then reads the
//! topic. So a message that the archive has and the topic lacks is really missing, and not merely on its way.

use std::time::Duration;

use tokio::{
    sync::{mpsc, oneshot, watch},
    time::sleep,
};
use twinfeed_dedup::{Distinct, MessageIdentity};
use twinfeed_kafka::kafka::ScanRange;
use twinfeed_model::frame::Frame;
use twinfeed_runtime::clock::wall_ms;
use twinfeed_websocket::Archive;
use twinfeed_writer::{
    Backoff,
    completeness::{GapCause, ReportedGap},
};

use super::{
    OpenGaps, Period, Topics,
    comparison::Comparison,
    fetching::{self, Fetched},
};
use crate::taps::{BackfillCounts, BackfillRequest};

/// How much earlier than the feed an archive may have a message.
const ARCHIVE_LEAD_MS: u64 = 1_000;
/// How much earlier than it was asked for an archive may begin its answer, for example because it rounds to minutes.
const EARLY_ANSWER_MS: u64 = 60_000;
/// The size of one write. The next one follows its commit, so a backfill takes little of the stream's buffer.
const WRITE_BYTES: usize = 256 * 1024;
const READ_RETRY: Backoff = Backoff::from_millis(2_000, 600_000);
/// The same failure is reported again only after this time.
const REPORT_AGAIN_MS: u64 = 600_000;

/// What the job asks of the writer's actor. A request is answered before the next one is taken.
pub(in crate::pipeline) enum StreamRequest {
    /// Answer once the feed is being read, and every message that it sent before this time is in the topic or in a gap.
    CompleteThrough {
        at_ms: u64,
        reply: oneshot::Sender<bool>,
    },
    /// Write these messages and withdraw these gaps. The answer says whether all messages are committed.
    Write {
        frames: Vec<Frame>,
        filled: Vec<ReportedGap>,
        reply: oneshot::Sender<bool>,
    },
    ReportFilled {
        from_ms: u64,
        to_ms: u64,
        written: u64,
        message: String,
    },
    ReportFailure {
        from_ms: u64,
        to_ms: u64,
        why: String,
    },
}

pub(in crate::pipeline) struct FillJob {
    pub(in crate::pipeline) archive: Archive,
    pub(in crate::pipeline) symbols: Vec<String>,
    pub(in crate::pipeline) identity: MessageIdentity,
    pub(in crate::pipeline) distinct: Distinct,
    pub(in crate::pipeline) topics: Topics,
    /// The actor keeps this up to date.
    pub(in crate::pipeline) gaps: watch::Sender<OpenGaps>,
    pub(in crate::pipeline) stream: mpsc::UnboundedSender<StreamRequest>,
}

impl FillJob {
    /// Runs until it is dropped.
    pub(in crate::pipeline) async fn run(self, mut requests: mpsc::Receiver<BackfillRequest>) {
        self.find_open_gaps().await;
        let mut changes = self.gaps.subscribe();
        let mut reported: Option<(String, u64)> = None;
        loop {
            let oldest_ms = wall_ms().saturating_sub(self.archive.spec().age_ms_max);
            self.gaps.send_modify(|gaps| gaps.forget_before(oldest_ms));
            let next = changes.borrow_and_update().next(wall_ms());
            let wait = next.as_ref().map(|(due_ms, _)| Duration::from_millis(due_ms.saturating_sub(wall_ms())));
            tokio::select! {
                biased;
                Some(BackfillRequest { from_ms, to_ms, reply }) = requests.recv() => {
                    self.complete_through(*self.with_margins(&(from_ms..=to_ms)).end()).await;
                    let result = self.fill(from_ms..=to_ms).await;
                    if let Err(why) = &result {
                        self.report_failure(from_ms..=to_ms, why);
                    }
                    // The operator may have stopped waiting.
                    let _ = reply.send(result);
                }
                () = sleep(wait.unwrap_or_default()), if wait.is_some() => {
                    let Some((_, period)) = next else { continue };
                    self.complete_through(*self.with_margins(&period).end()).await;
                    // An outage is often reported in several parts, and a gap may have been closed meanwhile.
                    if self.gaps.borrow().next(wall_ms()).is_none_or(|(_, now)| now != period) {
                        continue;
                    }
                    let result = self.fill(period.clone()).await;
                    let is_known = |why: &String| reported.as_ref().is_some_and(|(last, at_ms)| last == why && wall_ms() < at_ms + REPORT_AGAIN_MS);
                    match result {
                        Err(why) if is_known(&why) => {}
                        Err(why) => {
                            self.report_failure(period, &why);
                            reported = Some((why, wall_ms()));
                        }
                        Ok(_) => reported = None,
                    }
                }
                _ = changes.changed() => {}
            }
        }
    }

    /// Reads the gaps that earlier owners have left open.
    async fn find_open_gaps(&self) {
        let mut delay = READ_RETRY.first();
        loop {
            let now_ms = wall_ms();
            let since_ms = now_ms.saturating_sub(self.archive.spec().age_ms_max);
            self.complete_through(now_ms).await;
            match self.topics.open_gaps(since_ms).await {
                Ok(found) => return self.gaps.send_modify(|gaps| gaps.found(found)),
                Err(why) => self.report_failure(since_ms..=now_ms, &why),
            }
            sleep(delay).await;
            delay = READ_RETRY.after(delay);
        }
    }

    fn with_margins(&self, period: &Period) -> Period {
        let margin_ms = self.archive.spec().margin_ms;
        period.start().saturating_sub(margin_ms)..=period.end() + margin_ms
    }

    /// Fills a period whose margins have passed, and withdraws the gaps within it.
    async fn fill(&self, period: Period) -> Result<BackfillCounts, String> {
        let widened = self.with_margins(&period);
        let gaps = self.gaps.borrow().within(&period);
        let fetched = self.fetch(&widened, &gaps).await;
        let retry_after = fetched.as_ref().map_or(Duration::ZERO, |fetched| fetched.retry_after);
        let result = async { self.write_missing(fetched?, widened, gaps.clone()).await }.await;
        self.gaps.send_modify(|open| open.tried(&gaps, wall_ms() + retry_after.as_millis() as u64));
        let (counts, is_suspect) = result?;
        let BackfillCounts { fetched, written } = counts;
        let mut message = format!("{written} of its {fetched} messages were missing, and are written out of order");
        if is_suspect {
            message += "; none equals a record of that time, so some may now be in the topic twice: check that \
                        twinfeed.backfill.message yields the feed's messages, or the fields that are compared";
        }
        self.ask(StreamRequest::ReportFilled { from_ms: *period.start(), to_ms: *period.end(), written, message });
        Ok(counts)
    }

    async fn fetch(&self, period: &Period, gaps: &[ReportedGap]) -> Result<Fetched, String> {
        match &self.identity {
            MessageIdentity::Numbered(fields) if self.archive.spec().is_by_number => {
                let may_lack_end = gaps.is_empty() || gaps.iter().any(|gap| gap.cause != GapCause::MissingNumbers);
                fetching::by_numbers(&self.archive, fields, &self.topics, period, may_lack_end).await
            }
            _ => fetching::by_period(&self.archive, &self.symbols, &self.topics, period).await,
        }
    }

    /// Returns the counts, and whether the archive's messages seem to differ from the feed's.
    async fn write_missing(
        &self,
        fetched: Fetched,
        period: Period,
        gaps: Vec<ReportedGap>,
    ) -> Result<(BackfillCounts, bool), String> {
        let count = fetched.frames.len() as u64;
        let mut comparison = Comparison::new(fetched.frames, &self.identity, self.distinct, period);
        if count > 0 {
            self.complete_through(wall_ms() + ARCHIVE_LEAD_MS).await;
            let from_ms = fetched.from_ms.saturating_sub(EARLY_ANSWER_MS);
            let range = ScanRange { from_ms, look_back: 0, until_ms: u64::MAX };
            comparison = self.topics.scan(range, comparison, Comparison::note).await?;
        }
        let spec = self.archive.spec();
        let is_suspect = !spec.is_by_number && comparison.has_nothing_in_common(2 * spec.margin_ms);
        let missing = comparison.into_missing();
        let written = missing.len() as u64;
        self.write(missing, if fetched.failure.is_none() { gaps } else { Vec::new() }).await?;
        match fetched.failure {
            None => Ok((BackfillCounts { fetched: count, written }, is_suspect)),
            Some((why, 1)) => Err(why),
            Some((why, failures)) => Err(format!("{why}; {} more symbols or channels have failed", failures - 1)),
        }
    }

    /// Writes the messages, and withdraws the gaps with the last of them.
    async fn write(&self, messages: Vec<Frame>, mut gaps: Vec<ReportedGap>) -> Result<(), String> {
        let mut messages = messages.into_iter().peekable();
        loop {
            let mut frames = Vec::new();
            let mut bytes = 0;
            while let Some(frame) = messages.next_if(|_| bytes < WRITE_BYTES) {
                bytes += frame.bytes();
                frames.push(frame);
            }
            let is_last = messages.peek().is_none();
            let filled = if is_last { std::mem::take(&mut gaps) } else { Vec::new() };
            let (reply, is_committed) = oneshot::channel();
            self.ask(StreamRequest::Write { frames, filled, reply });
            if is_committed.await != Ok(true) {
                return Err(
                    "some messages were dropped before Kafka had them; see the stream's other events".to_owned()
                );
            }
            if is_last {
                return Ok(());
            }
        }
    }

    async fn complete_through(&self, at_ms: u64) {
        let (reply, done) = oneshot::channel();
        self.ask(StreamRequest::CompleteThrough { at_ms, reply });
        if done.await.is_err() {
            // The actor is stopping this job.
            std::future::pending::<()>().await;
        }
    }

    fn report_failure(&self, period: Period, why: &str) {
        self.ask(StreamRequest::ReportFailure { from_ms: *period.start(), to_ms: *period.end(), why: why.to_owned() });
    }

    fn ask(&self, request: StreamRequest) {
        // Without a receiver, the actor is stopping this job.
        let _ = self.stream.send(request);
    }
}
