//! Which tables a connector reads, and which task reads each.

use std::collections::{HashMap, HashSet};

use twinfeed_config::{Key, KeyReader};
use twinfeed_transform::JavaRegex;
use xxhash_rust::xxh3::xxh3_64;

use super::keys;
use crate::connection::{Dialect, Settings, TableType};

/// Why no task would look up the name in a source partition.
#[derive(Debug, thiserror::Error)]
pub(super) enum PartitionNameError {
    #[error("the table must be qualified with its schema or database, as in public.{0}")]
    Unqualified(String),
    #[error("table {0} is not in table.whitelist")]
    NotSelected(String),
}

/// A table or view in the database's catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Table {
    /// PostgreSQL's database.
    pub(super) catalog: Option<String>,
    /// PostgreSQL's schema, or MySQL's database.
    pub(super) schema: Option<String>,
    pub(super) name: String,
    pub(super) kind: TableType,
    /// The qualified names of the tables of which it is a partition.
    pub(super) ancestors: Vec<String>,
    /// Whether it is in the MySQL database that the URL names.
    pub(super) is_preferred: bool,
}

impl Table {
    pub(super) fn new(schema: Option<String>, name: String, kind: TableType) -> Self {
        Self { catalog: None, schema, name, kind, ancestors: Vec::new(), is_preferred: false }
    }

    /// Returns `schema.name`, unquoted.
    pub(super) fn qualified(&self) -> String {
        self.spell(1, str::to_owned)
    }

    /// Returns the name with all its qualifiers, unquoted.
    pub(super) fn full(&self) -> String {
        self.spell(0, str::to_owned)
    }

    /// Returns the name for a statement.
    pub(super) fn quoted(&self, dialect: Dialect) -> String {
        self.spell(1, |part| dialect.quote(part))
    }

    pub(super) fn matches(&self, regex: &JavaRegex) -> bool {
        regex.is_match(&self.qualified()) || regex.is_match(&self.full())
    }

    fn spell(&self, skipped: usize, write: impl Fn(&str) -> String) -> String {
        let parts = [self.catalog.as_deref(), self.schema.as_deref(), Some(&self.name)];
        parts.into_iter().skip(skipped).flatten().map(write).collect::<Vec<_>>().join(".")
    }

    /// Returns the ways in which a list may name it.
    fn spellings(&self, dialect: Dialect) -> Vec<String> {
        (0..3).flat_map(|it| [self.spell(it, str::to_owned), self.spell(it, |part| dialect.quote(part))]).collect()
    }
}

/// The table filters.
pub(super) struct Selection {
    whitelist: Vec<String>,
    blacklist: Vec<String>,
    include: Vec<JavaRegex>,
    exclude: Vec<JavaRegex>,
    pub(super) schema_pattern: Option<String>,
    pub(super) catalog_pattern: Option<String>,
    is_qualifying: bool,
}

/// One task's part of the tables.
#[derive(Debug, Default)]
pub(super) struct Share {
    pub(super) tables: Vec<Table>,
    /// Why tables that the task should read are not among them.
    pub(super) problems: Vec<String>,
    /// Whether the filters match no table for any task.
    pub(super) is_unmatched: bool,
}

impl Selection {
    pub(super) fn read(reader: &mut KeyReader<'_>, settings: Option<&Settings>) -> Self {
        let mut names = |key| {
            let fold = |name: &str| match settings {
                Some(settings) if !name.contains('"') => settings.fold(name).into_owned(),
                _ => name.to_owned(),
            };
            let mut seen = HashSet::new();
            reader.list(key).into_iter().map(fold).filter(|name| seen.insert(name.clone())).collect()
        };
        let whitelist = names(&keys::WHITELIST);
        let blacklist = names(&keys::BLACKLIST);
        let unused: &[Key] = match settings.map(|settings| settings.dialect) {
            Some(Dialect::MySql) => &[keys::SCHEMA_PATTERN],
            Some(Dialect::Sqlite) => &[keys::SCHEMA_PATTERN, keys::CATALOG_PATTERN],
            _ => &[],
        };
        for key in unused {
            if reader.is_given(key) {
                reader.warn(key.name, "No effect: this kind of database has no such level above its tables.");
            }
        }
        Self {
            whitelist,
            blacklist,
            include: read_regexes(reader, &keys::INCLUDE),
            exclude: read_regexes(reader, &keys::EXCLUDE),
            schema_pattern: reader.text(&keys::SCHEMA_PATTERN).map(str::to_owned),
            catalog_pattern: reader.text(&keys::CATALOG_PATTERN).map(str::to_owned),
            is_qualifying: reader.flag(&keys::QUALIFY),
        }
    }

    /// Returns whether the configuration names every table.
    pub(super) fn is_fixed(&self) -> bool {
        !self.whitelist.is_empty()
    }

    pub(super) fn task_count(&self, tasks_max: u32) -> u32 {
        if self.is_fixed() { tasks_max.min(self.whitelist.len() as u32) } else { tasks_max }
    }

    /// Returns the name under which a table's offset is stored.
    pub(super) fn partition_name(&self, table: &Table) -> String {
        if self.is_qualifying { table.qualified() } else { table.name.clone() }
    }

    /// Refuses a name in a source partition that no task would look up. Only the older form of partition has a bare name.
    pub(super) fn check_partition_name(
        &self,
        name: &str,
        is_current: bool,
        dialect: Dialect,
    ) -> Result<(), PartitionNameError> {
        if is_current && self.is_qualifying && dialect != Dialect::Sqlite && !name.contains('.') {
            return Err(PartitionNameError::Unqualified(name.to_owned()));
        }
        let ending = |name: &str| name.rsplit('.').next().unwrap_or_default().replace(['"', '`'], "");
        if self.is_fixed() && !self.whitelist.iter().any(|entry| ending(entry) == ending(name)) {
            return Err(PartitionNameError::NotSelected(name.to_owned()));
        }
        Ok(())
    }

    /// Returns the part of task `index` of `count`. A table's task depends only on its own name, so tasks that list the
    /// catalog at different times still agree.
    pub(super) fn share(&self, catalog: Vec<Table>, settings: &Settings, index: u32, count: u32) -> Share {
        let is_mine = |number: u64| number % u64::from(count.max(1)) == u64::from(index);
        let selected = self.select(catalog, settings);
        let mut share = Share { is_unmatched: selected.is_empty() && !self.is_fixed(), ..Share::default() };
        let mut topics = HashMap::<_, Vec<_>>::new();
        let mut partitions = HashMap::<_, Vec<_>>::new();
        let mut found = HashSet::new();
        for table in &selected {
            topics.entry(&table.name).or_default().push(table);
            partitions.entry(table.qualified()).or_default().push(table);
            found.extend(self.entries(table, settings.dialect));
        }
        for table in &selected {
            let entry = self.entries(table, settings.dialect).first().map(|entry| *entry as u64);
            if !is_mine(entry.unwrap_or_else(|| xxh3_64(table.name.as_bytes()))) {
                continue;
            }
            match topics[&table.name].iter().chain(&partitions[&table.qualified()]).find(|other| **other != table) {
                Some(other) => share.problems.push(format!(
                    "table {} is not read, because {} has the same name; select one with a qualified name, \
                     schema.pattern or catalog.pattern",
                    table.quoted(settings.dialect),
                    other.quoted(settings.dialect)
                )),
                None => share.tables.push(table.clone()),
            }
        }
        let missing = self.whitelist.iter().enumerate().filter(|(it, _)| is_mine(*it as u64) && !found.contains(it));
        share.problems.extend(missing.map(|(_, name)| {
            format!(
                "table {name} was not found; create it, or check its spelling, table.types and the user's permissions"
            )
        }));
        share
    }

    fn select(&self, mut tables: Vec<Table>, settings: &Settings) -> Vec<Table> {
        let has_type = |kind| settings.table_types.contains(&kind);
        tables.retain(|it| has_type(it.kind) || (it.kind == TableType::Partitioned && has_type(TableType::Table)));
        tables.retain(|table| self.admits(table, settings.dialect));
        if self.is_fixed() {
            let preferred: HashSet<_> = tables.iter().filter(|it| it.is_preferred).map(|it| it.name.clone()).collect();
            let is_qualified = |table: &Table| {
                self.whitelist.contains(&table.qualified()) || self.whitelist.contains(&table.quoted(settings.dialect))
            };
            tables.retain(|table| table.is_preferred || !preferred.contains(&table.name) || is_qualified(table));
        } else {
            // The rows of a partition arrive through the partitioned table.
            let names: HashSet<_> = tables.iter().map(Table::qualified).collect();
            tables.retain(|table| !table.ancestors.iter().any(|ancestor| names.contains(ancestor)));
        }
        tables
    }

    fn admits(&self, table: &Table, dialect: Dialect) -> bool {
        if self.is_fixed() {
            return !self.entries(table, dialect).is_empty();
        }
        (self.include.is_empty() || self.include.iter().any(|regex| table.matches(regex)))
            && table.name != crate::OFFSETS_TABLE
            && !self.exclude.iter().any(|regex| table.matches(regex))
            && !table.spellings(dialect).iter().any(|name| self.blacklist.contains(name))
    }

    /// Returns the positions in the whitelist that name a table.
    fn entries(&self, table: &Table, dialect: Dialect) -> Vec<usize> {
        let spellings = table.spellings(dialect);
        (0..self.whitelist.len()).filter(|entry| spellings.contains(&self.whitelist[*entry])).collect()
    }
}

fn read_regexes(reader: &mut KeyReader<'_>, key: &Key) -> Vec<JavaRegex> {
    let patterns = if reader.is_unresolved(key.name) { Vec::new() } else { reader.list(key) };
    let compile = |pattern| JavaRegex::compile(pattern).map_err(|why| reader.invalid(key, pattern, &why)).ok();
    patterns.into_iter().filter_map(compile).collect()
}
