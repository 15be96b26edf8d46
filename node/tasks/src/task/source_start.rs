//! The start of a source's attempt: it fences its predecessors, completes their last transactions, and reads the offsets.

use twinfeed_connectors::TaskError;
use twinfeed_kafka::kafka::task::{
    ProducerIdentity, Repair, Repaired, SourceOffsets, StoredOffsets, TaskProducer, blocking, fence,
};

use super::{runner::Attempt, topics};

/// The producer of an attempt, and the offsets from which it started.
pub(super) struct Log {
    pub(super) producer: TaskProducer,
    pub(super) identity: ProducerIdentity,
    pub(super) offsets: SourceOffsets,
    pub(super) stored: StoredOffsets,
}

/// Makes this task the only one that can commit offsets for its source partitions, and reads those.
pub(super) async fn take_over(attempt: &Attempt<'_>) -> Result<Log, TaskError> {
    let Attempt { runner, spec, kafka, context, .. } = attempt;
    // With the floor, it also grows across a recovery or a restore.
    let configured = runner.raft.state().borrow().epoch_at(runner.connector.configured).0;
    let generation = format!("{}/{configured}", context.cluster);
    let transactional_id = format!("twinfeed.{}.{}/{configured}", context.cluster, runner.id);
    let me = ProducerIdentity { transactional_id, generation };
    let default_topic = || SourceOffsets::default_topic(runner.raft.state().borrow().cluster_name());
    let topic = spec.offsets_topic.clone().unwrap_or_else(default_topic);
    let creation = topics::creation(spec, &topic, 0);
    let known = runner.topics.names();
    let options = kafka.clone();
    let name = context.connector.clone();
    let is_due = runner.is_repair_due.clone();
    let (mut log, earlier, repaired) = blocking(move || {
        let offsets = SourceOffsets::open(&options, &topic, &name, &creation)?;
        let topics = known.iter().map(AsRef::as_ref).chain([offsets.topic()]);
        let producer = TaskProducer::open(&options, Some(&me.transactional_id), topics)?;
        let repair =
            Repair { options: &options, offsets: &offsets, producer: &producer, identity: &me, is_due: &is_due };
        repair.close_offsets()?;
        let mut stored = offsets.read()?;
        if let Some(later) = stored.producers().find_map(|listed| listed.supersedes(&me)) {
            return Err(TaskError::Fenced(format!(
                "epoch {later} has taken over the offsets: the connector has changed, or its cluster was restored or \
                 recovered elsewhere; if this cluster is the current one, set cluster.epoch_floor to that epoch"
            )));
        }
        let repaired = repair.complete_last_transaction(&stored)?;
        if repaired.is_some() {
            stored = offsets.read()?;
        }
        if !stored.producers().any(|listed| listed == me) {
            producer.write(&[offsets.producer_record(&stored, &me, true)])?;
        }
        let earlier: Vec<_> = stored.producers().filter(|listed| listed.generation != me.generation).collect();
        Ok((Log { producer, identity: me, offsets, stored }, earlier, repaired))
    })
    .await?;
    report_repairs(attempt, repaired);
    // This producer is listed, so the tasks of any later configuration will find and fence it.
    runner.confirm().await?;
    if earlier.is_empty() {
        return Ok(log);
    }
    let options = kafka.clone();
    let (log, repaired) = blocking(move || {
        let repaired = fence(&options, &log.offsets, &earlier, &log.stored)?;
        let removals: Vec<_> = earlier.iter().map(|it| log.offsets.producer_record(&log.stored, it, false)).collect();
        log.producer.write(&removals)?;
        log.stored = log.offsets.read()?;
        Ok((log, repaired))
    })
    .await?;
    report_repairs(attempt, repaired);
    Ok(log)
}

fn report_repairs(attempt: &Attempt<'_>, repairs: impl IntoIterator<Item = Repaired>) {
    const PARTLY: &str = "finished the last transaction in only some of its partitions";
    let status = &attempt.runner.status;
    for repaired in repairs {
        match repaired {
            Repaired::Rewritten(count) => {
                status.event("task.notice", &format!("has written {count} records again, because Kafka had {PARTLY}; a consumer of committed records sees each of them once"))
            }
            Repaired::Unverified(why) => {
                status.gap(&format!("may have lost or repeated records: Kafka may have {PARTLY}, and it {why}"))
            }
        }
    }
}
