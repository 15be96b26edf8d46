//! Fills a period of a stream from its archive on an operator's request.

use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};
use twinfeed_model::spec::FeedOptions;
use twinfeed_runtime::clock::wall_ms;
use twinfeed_writer::fill::{FillCounts, FillError};

use super::{Admin, Caller, Error, inspection::find_running};
use crate::taps::BackfillRequest;

impl Admin {
    /// Writes the archived messages of a period that the topics lack, and waits for that. Only the owner can do it.
    pub(crate) async fn backfill(
        &self,
        caller: &Caller,
        name: &str,
        period_ms: Option<(u64, u64)>,
        deadline: Instant,
    ) -> Result<FillCounts, Error> {
        let snapshot = self.read_connector(caller, name).await?;
        let connector = find_running(&snapshot, name, "backfill")?;
        let (from_ms, to_ms) = period_ms
            .map(|(from_ms, to_ms)| (from_ms, to_ms.min(wall_ms())))
            .filter(|(from_ms, to_ms)| from_ms < to_ms)
            .ok_or_else(|| {
                Error::invalid_field("start_time", "the period must begin in the past, and before it ends")
            })?;
        if FeedOptions::of(&connector.config).archive.is_none() {
            return Err(Error::precondition("NO_ARCHIVE", format!("{name} has no archive; set twinfeed.backfill.url")));
        }
        let me = snapshot.raft.node_id;
        let not_writing = || match snapshot.assignment(connector).map(|now| now.owner).filter(|owner| *owner != me) {
            Some(owner) => {
                let owner = snapshot.node_name(owner);
                Error::precondition("OWNED_ELSEWHERE", format!("only its owner, {owner}, can backfill {name}"))
            }
            None => {
                Error::Unavailable { reason: "NOT_WRITING", text: format!("{name} is not being written yet; retry") }
            }
        };
        let busy = || Error::Unavailable {
            reason: "TOO_MANY_BACKFILLS",
            text: format!("other requests for a backfill of {name} are waiting; retry"),
        };
        let (stream, writer) = self.taps.backfills().of(name).ok_or_else(not_writing)?;
        let (reply, result) = oneshot::channel();
        writer.try_send(BackfillRequest { stream, period_ms: (from_ms, to_ms), reply }).map_err(|_| busy())?;
        let unfinished = |text| Error::Unfinished { text, request_id: None };
        match timeout_at(deadline, result).await {
            Ok(Ok(Some(Ok(counts)))) => Ok(counts),
            Ok(Ok(Some(Err(FillError::Failed(why))))) => Err(Error::precondition("BACKFILL_FAILED", why)),
            Ok(Ok(Some(Err(FillError::Busy)))) => Err(busy()),
            Ok(Ok(None)) => Err(not_writing()),
            Ok(Ok(Some(Err(FillError::Interrupted))) | Err(_)) => Err(unfinished(format!(
                "{name} was moved or reconfigured during the backfill; repeat the request, which writes nothing twice"
            ))),
            Err(_) => Err(unfinished(format!(
                "the backfill of {name} continues, and will end with the event gap.filled or backfill.failed"
            ))),
        }
    }
}
