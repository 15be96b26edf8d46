//! A running task: it finds its tables, and gives each its turn.

use std::{collections::HashMap, sync::Arc, time::Duration};

use tokio::time::Instant;
use twinfeed_connectors::{JsonObject, Polled, SourceOffset, TaskContext, TaskError};

use super::{
    bulk::{self, Schedule},
    changes,
    config::Config,
    database::Database,
    offset::{self, Offset},
    outbox::Outbox,
    reader::{Reader, ReaderContext, reported_lag},
    selection::{Share, Table},
};

/// How long a poll goes on checking tables that have no new rows.
const ROUND_MAX: Duration = Duration::from_secs(1);
/// How often the catalog is listed while a table is missing.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);
const REMARKS_MAX: usize = 5;

pub(super) struct Task {
    config: Arc<Config>,
    database: Box<dyn Database>,
    index: u32,
    /// The number of the connector's tasks.
    count: u32,
    epoch: u64,
    /// The offsets of tables that have no reader, by [`lookup_key`].
    offsets: HashMap<String, JsonObject>,
    readers: Vec<Reader>,
    /// The result of the last listing, without its tables.
    share: Share,
    listing_due: Instant,
}

impl Task {
    pub(super) fn new(
        config: Arc<Config>,
        database: Box<dyn Database>,
        context: &TaskContext,
        offsets: &[SourceOffset],
    ) -> Self {
        Self {
            config,
            database,
            index: context.index,
            count: context.count,
            epoch: context.epoch,
            offsets: offsets.iter().map(|stored| (lookup_key(&stored.partition), stored.offset.clone())).collect(),
            readers: Vec::new(),
            share: Share::default(),
            listing_due: Instant::now(),
        }
    }

    pub(super) async fn run(mut self, outbox: Outbox) -> TaskError {
        loop {
            match self.round(&outbox).await {
                Ok(polled) => outbox.send(polled).await,
                Err(error) => return error,
            }
        }
    }

    /// Visits the tables that are due, the one that has waited longest first, until one yields something.
    async fn round(&mut self, outbox: &Outbox) -> Result<Polled, TaskError> {
        if self.listing_due <= Instant::now() {
            self.list().await?;
            let tables = self.readers.iter().filter_map(|reader| reader.input.table.as_ref());
            outbox.topics.send_replace(tables.map(|it| format!("{}{}", self.config.topic_prefix, it.name)).collect());
        }
        let started = Instant::now();
        let mut polled = Polled::default();
        let is_empty = |it: &Polled| it.records.is_empty() && it.offsets.is_empty() && it.notices.is_empty();
        while is_empty(&polled) && started.elapsed() < ROUND_MAX {
            let due = self.readers.iter().enumerate().filter(|(_, reader)| reader.due <= started);
            let Some((index, _)) = due.min_by_key(|(_, reader)| reader.due) else { break };
            polled = self.visit(index, outbox).await?;
        }
        if is_empty(&polled) {
            self.check_progress()?;
        }
        let due = self.readers.iter().map(|reader| reader.due).fold(self.listing_due, Instant::min);
        polled.pause = due.saturating_duration_since(Instant::now());
        polled.remark = self.remark();
        polled.lag = reported_lag(&self.config, self.lag());
        Ok(polled)
    }

    async fn visit(&mut self, index: usize, outbox: &Outbox) -> Result<Polled, TaskError> {
        let records = match self.readers[index].prepare(&mut *self.database).await {
            Ok(true) => {
                let lag = self.lag().saturating_sub(self.readers[index].lag());
                let context = ReaderContext { outbox, remark: self.remark(), lag };
                self.readers[index].read(&mut *self.database, context).await
            }
            Ok(false) => Ok(Vec::new()),
            Err(error) => Err(error),
        };
        let reader = &mut self.readers[index];
        let records = match records {
            Ok(records) => records,
            Err(error) => {
                if reader.is_working {
                    // The table may have been dropped.
                    self.listing_due = Instant::now();
                }
                reader.fail(error)?;
                Vec::new()
            }
        };
        Ok(reader.batch(records))
    }

    /// Adds readers for new tables, and removes those of tables that are gone.
    async fn list(&mut self) -> Result<(), TaskError> {
        let config = Arc::clone(&self.config);
        let mut tables = vec![None];
        if config.query.is_none() {
            let catalog = self.database.tables(&config.selection).await.map_err(|it| it.during("list the tables"))?;
            self.share = config.selection.share(catalog, &config.settings, self.index, self.count);
            tables = self.share.tables.drain(..).map(Some).collect();
        }
        let name = |table: &Option<Table>| table.as_ref().map(|table| table.quoted(config.settings.dialect));
        let mut earlier = HashMap::new();
        for reader in self.readers.drain(..) {
            if reader.offset != Offset::default() {
                self.offsets.insert(lookup_key(&reader.partition), reader.offset.to_json());
            }
            earlier.insert(name(&reader.input.table), reader);
        }
        for table in tables {
            let kept = earlier.remove(&name(&table)).filter(|reader| reader.input.table == table);
            let reader = kept.map_or_else(|| self.reader(table), Ok)?;
            self.readers.push(reader);
        }
        let is_searching = self.share.is_unmatched || !self.share.problems.is_empty();
        let interval = if is_searching { config.table_interval.min(SEARCH_INTERVAL) } else { config.table_interval };
        self.listing_due = Instant::now() + interval;
        Ok(())
    }

    fn reader(&self, table: Option<Table>) -> Result<Reader, TaskError> {
        let mut partitions = offset::partitions(&self.config, table.as_ref());
        let stored =
            partitions.iter().find_map(|partition| self.offsets.get(&lookup_key(partition))).map(Offset::parse);
        let partition = partitions.swap_remove(0);
        let of_bulk = bulk::partition(partition.clone());
        let schedule = self.offsets.get(&lookup_key(&of_bulk));
        let valid = stored.as_ref().and_then(|offset| offset.as_ref().ok().copied());
        let starts_again = changes::starts_again(self.config.mode, valid, schedule.is_some());
        let mut reader = if self.config.mode.is_bulk() {
            Reader::new(&self.config, table, of_bulk, Offset::default())
                .with_schedule(Schedule::new(self.epoch, schedule))
        } else {
            let offset = stored.transpose().map_err(|why| {
                let partition = serde_json::Value::Object(partition.clone());
                TaskError::Failed(format!("the stored offset of {partition} is invalid: {why}; alter or reset it"))
            })?;
            Reader::new(&self.config, table, partition, offset.unwrap_or_default())
        };
        if starts_again {
            reader.note(
                "is read from the start, and its rows are written again, because it was last read in another mode",
            );
        }
        Ok(reader)
    }

    /// Fails if the task has tables, and none can be read until an operator acts.
    fn check_progress(&self) -> Result<(), TaskError> {
        let is_stuck = self.readers.iter().all(|reader| reader.failure.is_some());
        if !is_stuck || (self.readers.is_empty() && self.share.problems.is_empty()) {
            return Ok(());
        }
        // Without a fixed set of tables, a suitable one may yet be created.
        let is_final = (self.config.query.is_some() || self.config.selection.is_fixed())
            && self.share.problems.is_empty()
            && self.readers.iter().all(|reader| matches!(reader.failure, Some(TaskError::Failed(_))));
        let text = self.remark().unwrap_or_default();
        Err(if is_final { TaskError::Failed(text) } else { TaskError::Blocked(text) })
    }

    fn remark(&self) -> Option<String> {
        let unmatched = self.share.is_unmatched.then(|| {
            "no table was found; create one, or check the table filters, table.types and the user's permissions"
                .to_owned()
        });
        let mut remarks = (unmatched.into_iter().chain(self.share.problems.iter().cloned()))
            .chain(self.readers.iter().filter_map(Reader::obstacle))
            .chain(self.readers.iter().filter_map(Reader::caveat));
        let mut shown: Vec<String> = remarks.by_ref().take(REMARKS_MAX).collect();
        shown.extend(remarks.next().map(|_| "Further tables are affected".to_owned()));
        (!shown.is_empty()).then(|| shown.join(". "))
    }

    fn lag(&self) -> u64 {
        self.readers.iter().map(Reader::lag).fold(0, u64::saturating_add)
    }
}

/// Returns a text that is equal for equal partitions, whatever the order of their members.
fn lookup_key(partition: &JsonObject) -> String {
    let mut members: Vec<String> = partition.iter().map(|(name, value)| format!("{name:?}:{value}")).collect();
    members.sort_unstable();
    members.join(",")
}
