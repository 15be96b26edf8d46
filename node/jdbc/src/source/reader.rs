//! The progress of one table or query: what to read next, and when.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;
use twinfeed_connectors::{JsonObject, Polled, SourceOffset, TaskError};

use super::{
    batch::{Batcher, Records, Shape},
    bulk::Schedule,
    clock::SETTLING_TIME,
    config::{Config, InitialTime},
    database::{Database, HighestKey, Horizon, ReadError},
    highest_key::HighestKeyFinder,
    offset::{Offset, Tie},
    outbox::Outbox,
    plan::{Input, Plan},
    selection::Table,
    sql,
};
use crate::connection::{DbError, Dialect, ErrorKind};

/// The rows of a page, after which the other tables have their turn.
const PAGE_ROWS: u64 = 20_000;
/// A reader of SQLite can block its writer, so there a page is meant to end within one poll.
const SQLITE_PAGE_ROWS: u64 = 1000;
const PAGE_ROWS_MAX: u64 = 1 << 32;
/// How long a description is used for further pages.
const DESCRIPTION_AGE_MAX: Duration = Duration::from_secs(1);
/// The bounds of the delay between two looks at what holds a table back.
const RECHECK: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));
/// How long a table is held back before the status says so. Short transactions do it all the time.
const HELD_QUIETLY: Duration = Duration::from_secs(1);
/// The bounds of the delay after a failure.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));

/// The state of the task's other tables, which each batch reports too.
pub(super) struct ReaderContext<'a> {
    pub(super) outbox: &'a Outbox,
    pub(super) remark: Option<String>,
    pub(super) lag: u64,
}

pub(super) struct Reader {
    config: Arc<Config>,
    pub(super) input: Input,
    /// Its name in the status.
    label: String,
    pub(super) partition: JsonObject,
    pub(super) offset: Offset,
    /// Only in bulk mode, where it takes the place of the offset.
    schedule: Option<Schedule>,
    /// Whether the offset or the schedule has changed since the last batch.
    is_offset_new: bool,
    notices: Vec<String>,
    /// With the time of its description.
    shape: Option<(Shape, Instant)>,
    finder: HighestKeyFinder,
    highest: Option<HighestKey>,
    /// The horizon up to which it is being read.
    reading_to: Option<i64>,
    /// The horizon up to which it was read since the highest key was noted.
    reached: Option<i64>,
    page_rows: u64,
    pub(super) due: Instant,
    /// What it is waiting for.
    waiting: Option<String>,
    /// Whether it has been read without an error since the last one.
    pub(super) is_working: bool,
    /// What an operator must correct.
    pub(super) failure: Option<TaskError>,
}

impl Reader {
    pub(super) fn new(config: &Arc<Config>, table: Option<Table>, partition: JsonObject, offset: Offset) -> Self {
        Self {
            label: table
                .as_ref()
                .map_or_else(|| "the query".to_owned(), |table| format!("table {}", table.qualified())),
            input: Input::new(config, table),
            config: Arc::clone(config),
            partition,
            offset,
            schedule: None,
            is_offset_new: false,
            notices: Vec::new(),
            shape: None,
            finder: HighestKeyFinder::default(),
            highest: None,
            reading_to: None,
            reached: None,
            page_rows: usual_page_rows(config),
            due: Instant::now(),
            waiting: None,
            is_working: false,
            failure: None,
        }
    }

    /// Makes a reader in bulk mode continue its schedule.
    pub(super) fn with_schedule(self, schedule: Schedule) -> Self {
        let due = Instant::now() + schedule.delay(self.config.poll_interval, now_ms());
        Self { due, schedule: Some(schedule), ..self }
    }

    /// Adds a notice about the table to the next batch.
    pub(super) fn note(&mut self, predicate: &str) {
        self.notices.push(format!("{} {predicate}", self.label));
    }

    /// Returns what keeps it from being read.
    pub(super) fn obstacle(&self) -> Option<String> {
        let has_given_up = self.schedule.as_ref().is_some_and(Schedule::has_given_up) && self.due > Instant::now();
        let incomplete = has_given_up.then_some(
            "was interrupted twice or more, so its copy is incomplete until the next poll; restart the connector to poll now",
        );
        let predicate = self.finder.obstacle.as_deref().or(incomplete);
        let failure = self.failure.as_ref().map(TaskError::to_string);
        failure.or_else(|| self.waiting.clone()).or_else(|| Some(format!("{} {}", self.label, predicate?)))
    }

    /// Returns why rows could be skipped.
    pub(super) fn caveat(&self) -> Option<String> {
        if let Some(predicate) = &self.finder.caveat {
            return Some(format!("{} {predicate}", self.label));
        }
        let why = self.shape.as_ref()?.0.plan.caveat.as_ref()?;
        Some(format!("{} may have rows skipped: {why}", self.label))
    }

    /// Returns how many ids are known to be unread.
    pub(super) fn lag(&self) -> u64 {
        let highest = self.highest.as_ref().filter(|_| !self.config.mode.has_time);
        highest.map_or(0, |highest| highest.value.saturating_sub(self.offset.id.unwrap_or_default()).max(0) as u64)
    }

    /// Finds out whether there are rows to read now. If not, sets the time to look again.
    pub(super) async fn prepare(&mut self, database: &mut dyn Database) -> Result<bool, ReadError> {
        let started = Instant::now();
        let mut fresh_since = started.checked_sub(DESCRIPTION_AGE_MAX).unwrap_or(started);
        if self.config.mode.is_bulk() {
            self.waiting = None;
            fresh_since = started;
        } else if self.reading_to.is_none() {
            let plan = self.describe(database, None).await?;
            self.reading_to = self.find_horizon(database, &plan).await?;
            // The rows below the horizon may have columns that were added just before them.
            fresh_since = Instant::now();
        }
        let has_rows = self.config.mode.is_bulk() || self.reading_to.is_some();
        if has_rows {
            self.describe(database, Some(fresh_since)).await?;
        }
        self.failure = None;
        self.is_working |= self.highest.is_none() && !has_rows;
        Ok(has_rows)
    }

    /// Returns the plan, after renewing it if it is missing or older than `since`.
    async fn describe(&mut self, database: &mut dyn Database, since: Option<Instant>) -> Result<Arc<Plan>, ReadError> {
        if let Some((shape, _)) = self.shape.as_ref().filter(|(_, described)| Some(*described) >= since) {
            return Ok(Arc::clone(&shape.plan));
        }
        let description = database.describe(&self.input).await?;
        let shape = match self.shape.take() {
            // The same schema keeps the caches of transforms and converters valid.
            Some((shape, _)) if shape.plan.description == description => shape,
            _ => Plan::new(&self.config, &self.input, description)
                .and_then(|plan| Shape::new(plan, &self.label))
                .map_err(|error| ReadError::Unsuitable(error.to_string()))?,
        };
        let plan = Arc::clone(&shape.plan);
        if self.offset.tie.is_some_and(|tie| tie.order != plan.tie_order()) {
            self.offset.tie = Some(Tie { order: plan.tie_order(), value: i64::MIN, rows: 0 });
            let text = "changed among rows with the same timestamp or id, so those rows are read again";
            self.notices.push(format!("the columns or the primary key of {} {text}", self.label));
        }
        self.shape = Some((shape, Instant::now()));
        Ok(plan)
    }

    async fn find_horizon(&mut self, database: &mut dyn Database, plan: &Plan) -> Result<Option<i64>, ReadError> {
        if self.highest.is_none() {
            self.waiting = None;
            self.reached = None;
            // A restart must not choose a later time.
            let starts_now = self.offset.time.is_none() && self.config.initial_time == Some(InitialTime::Now);
            let value = self.finder.find(database, plan, &mut self.offset).await?;
            self.is_offset_new |= starts_now && self.offset.time.is_some();
            self.highest = value.map(|value| HighestKey { value, taken: Instant::now(), holders: None });
        }
        let Some(highest) = &mut self.highest else {
            self.due = Instant::now() + self.config.poll_interval;
            return Ok(None);
        };
        let settled = highest.taken + if self.config.mode.has_time { SETTLING_TIME } else { Duration::ZERO };
        if Instant::now() < settled {
            self.due = settled;
            return Ok(None);
        }
        let horizon = if self.config.waits_for_transactions {
            database.horizon(plan, &self.offset, highest).await?
        } else {
            Horizon { last: Some(highest.value), held_by: None }
        };
        let holder = horizon.held_by.filter(|_| settled.elapsed() >= HELD_QUIETLY);
        self.waiting = holder.map(|holder| format!("{} is held back by {holder}", self.label));
        self.due = Instant::now() + (highest.taken.elapsed() / 4).clamp(RECHECK.0, RECHECK.1);
        Ok(horizon.last.filter(|last| Some(*last) > self.reached))
    }

    /// Reads one page after [`Self::prepare`] has found rows. Sends its batches, but returns the records of the last.
    pub(super) async fn read(
        &mut self,
        database: &mut dyn Database,
        context: ReaderContext<'_>,
    ) -> Result<Records, ReadError> {
        let Some((mut shape, described)) = self.shape.take() else { return Ok(Vec::new()) };
        let records = self.read_page(database, &mut shape, context).await;
        self.shape = Some((shape, described));
        self.is_working |= records.is_ok();
        Ok(records?)
    }

    async fn read_page(
        &mut self,
        database: &mut dyn Database,
        shape: &mut Shape,
        context: ReaderContext<'_>,
    ) -> Result<Records, DbError> {
        let plan = Arc::clone(&shape.plan);
        let mut batcher = Batcher::new(shape, &self.offset, self.reading_to.map_or(u64::MAX, |_| self.page_rows));
        let statement = match self.reading_to {
            Some(last) => sql::page(&plan, &self.offset, last, batcher.limit()),
            None => sql::all(&plan),
        };
        let started = Instant::now();
        let mut rows = database.select(&plan, statement).await?;
        let mut chunk = rows.next().await?;
        let startup = started.elapsed();
        let mut has_sent = false;
        while !chunk.is_empty() {
            for row in chunk {
                let Some((records, offset)) = batcher.add(row) else { continue };
                self.advance(offset);
                if !std::mem::replace(&mut has_sent, true) {
                    self.update_schedule(Schedule::begin);
                }
                let lag = reported_lag(&self.config, context.lag.saturating_add(self.lag()));
                context.outbox.send(Polled { remark: context.remark.clone(), lag, ..self.batch(records) }).await;
            }
            chunk = rows.next().await?;
        }
        let end = batcher.end();
        if !end.records.is_empty() {
            self.update_schedule(Schedule::finish);
        }
        // A horizon below the offset says nothing about the rest of the offset's tie.
        let is_below = plan.time.is_some() && self.reading_to < Some(plan.key(&self.offset).time);
        self.advance(end.offset.filter(|_| !end.records.is_empty() || !is_below));
        if end.has_more {
            self.page_rows = next_page_rows(&self.config, self.page_rows, startup, started.elapsed());
            self.due = Instant::now();
        } else {
            self.reach_horizon();
        }
        Ok(end.records)
    }

    fn advance(&mut self, offset: Option<Offset>) {
        if let Some(offset) = offset.filter(|offset| *offset != self.offset) {
            self.offset = offset;
            self.is_offset_new = true;
        }
    }

    fn update_schedule(&mut self, update: fn(&mut Schedule, i64)) {
        if let Some(schedule) = &mut self.schedule {
            update(schedule, now_ms());
            self.is_offset_new = true;
        }
    }

    fn reach_horizon(&mut self) {
        self.reached = self.reading_to.take();
        self.due = match &self.highest {
            None => Instant::now() + self.config.poll_interval,
            Some(highest) if self.reached < Some(highest.value) => Instant::now(),
            Some(highest) => Instant::now().max(highest.taken + self.config.poll_interval),
        };
        self.highest.take_if(|highest| self.reached >= Some(highest.value));
    }

    /// Returns a batch of records, with the offset and the notices that have not been sent yet.
    pub(super) fn batch(&mut self, records: Records) -> Polled {
        let offset = std::mem::take(&mut self.is_offset_new).then(|| SourceOffset {
            partition: self.partition.clone(),
            offset: self.schedule.as_ref().map_or_else(|| self.offset.to_json(), Schedule::to_json),
        });
        let mut notices = std::mem::take(&mut self.notices);
        notices.extend(self.finder.notices.drain(..).map(|predicate| format!("{} {predicate}", self.label)));
        Polled { records, offsets: offset.into_iter().collect(), notices, ..Polled::default() }
    }

    /// Records a failure, and when to try again. The error is one that concerns the whole task.
    pub(super) fn fail(&mut self, read_error: ReadError) -> Result<(), TaskError> {
        let was_working = std::mem::take(&mut self.is_working);
        self.shape = None;
        self.highest = None;
        self.reading_to = None;
        let scheduled = self.schedule.as_ref().map(|schedule| schedule.delay(self.config.poll_interval, now_ms()));
        self.due =
            Instant::now() + self.config.poll_interval.clamp(RETRY.0, RETRY.1).max(scheduled.unwrap_or_default());
        let mut error = match read_error {
            ReadError::Database(error) => error,
            ReadError::Unsuitable(why) => {
                self.failure = Some(TaskError::Failed(format!("cannot read {}: {why}", self.label)));
                return Ok(());
            }
        };
        let may_quote = !error.code.is_empty() || self.config.settings.dialect == Dialect::Sqlite;
        if may_quote && self.config.query.as_ref().is_some_and(|query| query.is_secret) {
            let code = if error.code.is_empty() { String::new() } else { format!(" {}", error.code) };
            error.message = format!("the database reported error{code}, whose text could reveal query.masked");
        }
        let failure = error.during(format_args!("read {}", self.label));
        match error.kind {
            ErrorKind::Unavailable => return Err(failure),
            ErrorKind::Locked => {
                self.failure = None;
                self.waiting = Some(format!("{failure}; another session has locked it"));
            }
            // Its columns may just have changed, so one more attempt follows at once. Bulk mode would repeat its rows.
            _ if was_working && !self.config.mode.is_bulk() => {
                self.waiting = Some(failure.to_string());
                self.due = Instant::now();
            }
            _ => self.failure = Some(failure),
        }
        Ok(())
    }
}

fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

/// Only ids can be counted without reading the rows.
pub(super) fn reported_lag(config: &Config, ids: u64) -> Option<u64> {
    (config.mode.has_id && !config.mode.has_time).then_some(ids)
}

fn usual_page_rows(config: &Config) -> u64 {
    let is_sqlite = config.settings.dialect == Dialect::Sqlite;
    config.page_rows.unwrap_or(if is_sqlite { SQLITE_PAGE_ROWS.min(config.batch_rows as u64) } else { PAGE_ROWS })
}

/// Without an index the database scans the whole table before each page's first row. Larger pages make that rare.
fn next_page_rows(config: &Config, rows: u64, startup: Duration, total: Duration) -> u64 {
    if config.page_rows.is_some() {
        rows
    } else if startup > total / 4 && startup > Duration::from_millis(5) {
        (rows * 4).min(PAGE_ROWS_MAX)
    } else if startup < total / 32 {
        (rows / 2).max(usual_page_rows(config))
    } else {
        rows
    }
}
