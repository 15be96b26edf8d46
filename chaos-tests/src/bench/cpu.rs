//! CPU time per thread name. Uses the scheduler's nanosecond counters, because the ticks of `stat` are too coarse for
//! one second of a quiet node.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context as _, Result};

/// Cumulative CPU time of one or more processes, by thread.
#[derive(Debug, Clone, Default)]
pub(super) struct Threads(BTreeMap<String, (String, u64)>);

impl Threads {
    /// Reads the CPU times of process `pid`.
    pub(super) fn of(pid: u32) -> Result<Self> {
        let mut threads = BTreeMap::new();
        for task in fs::read_dir(format!("/proc/{pid}/task")).context("cannot list the threads of the process")? {
            let path = task?.path();
            // A thread may exit while it is being read.
            if let (Ok(name), Some(spent)) = (fs::read_to_string(path.join("comm")), spent_ns(&path)) {
                threads.insert(path.display().to_string(), (kind(name.trim()).to_owned(), spent));
            }
        }
        Ok(Self(threads))
    }

    /// Keeps the threads for which `keep` is true, given their id and name.
    pub(super) fn filtered(mut self, keep: impl Fn(&str, &str) -> bool) -> Self {
        self.0.retain(|id, (name, _)| keep(id, name));
        self
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        self.0.contains_key(id)
    }

    /// Returns the nanoseconds since `earlier`, by thread name. Threads that have exited since are not counted.
    pub(super) fn since(&self, earlier: &Self) -> BTreeMap<&str, f64> {
        let mut spent = BTreeMap::new();
        for (thread, (name, ns)) in &self.0 {
            let before = earlier.0.get(thread).map_or(0, |(_, ns)| *ns);
            *spent.entry(name.as_str()).or_default() += ns.saturating_sub(before) as f64;
        }
        spent
    }

    /// Returns the nanoseconds since `earlier`, summed over all threads.
    pub(super) fn sum_since(&self, earlier: &Self) -> f64 {
        self.since(earlier).values().sum()
    }
}

impl FromIterator<Self> for Threads {
    fn from_iter<I: IntoIterator<Item = Self>>(processes: I) -> Self {
        Self(processes.into_iter().flat_map(|threads| threads.0).collect())
    }
}

/// Returns how often the present threads of a process have gone to sleep, and so how often they have been woken.
pub(super) fn wake_ups(pid: u32) -> Result<u64> {
    let of_thread = |task: fs::DirEntry| {
        let status = fs::read_to_string(task.path().join("status")).ok()?;
        status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:")?.trim().parse::<u64>().ok())
    };
    Ok(fs::read_dir(format!("/proc/{pid}/task"))?.flatten().filter_map(of_thread).sum())
}

/// Returns the cumulative CPU time of the calling thread, in nanoseconds.
pub(super) fn own_thread_ns() -> u64 {
    spent_ns(Path::new("/proc/thread-self")).unwrap_or(0)
}

/// Returns the cumulative busy time of all processors, in nanoseconds.
pub(super) fn machine_ns() -> Result<f64> {
    let stat = fs::read_to_string("/proc/stat")?;
    busy_ticks(&stat).map(|ticks| ticks * NS_PER_TICK).context("/proc/stat without processors")
}

/// `/proc/stat` counts in hundredths of a second, whatever the kernel's tick rate.
const NS_PER_TICK: f64 = 1e7;

fn busy_ticks(stat: &str) -> Option<f64> {
    const IDLE_AND_WAITING: [usize; 2] = [3, 4];
    // Guest time is already included in user time.
    const KINDS: usize = 8;
    let ticks = stat.lines().next()?.strip_prefix("cpu ")?.split_whitespace().take(KINDS).enumerate();
    ticks.filter(|(kind, _)| !IDLE_AND_WAITING.contains(kind)).map(|(_, ticks)| ticks.parse::<f64>().ok()).sum()
}

fn spent_ns(task: &Path) -> Option<u64> {
    fs::read_to_string(task.join("schedstat")).ok()?.split(' ').next()?.parse().ok()
}

/// Groups the threads of librdkafka, which has one per broker and client, under one name.
fn kind(name: &str) -> &str {
    if name.starts_with("rdk:") { "librdkafka" } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_of_one_name_are_summed_and_new_ones_count_from_zero() {
        let threads = |all: &[(&str, &str, u64)]| {
            Threads(all.iter().map(|(id, name, ns)| ((*id).to_owned(), (kind(name).to_owned(), *ns))).collect())
        };
        let before = threads(&[("1", "work", 10), ("2", "rdk:main", 5)]);
        let now = threads(&[("1", "work", 25), ("2", "rdk:main", 6), ("3", "rdk:broker1", 7), ("4", "work", 1)]);
        assert_eq!(now.since(&before), BTreeMap::from([("work", 16.0), ("librdkafka", 8.0)]));
        assert_eq!(now.sum_since(&before), 24.0);
    }

    #[test]
    fn idle_and_iowait_are_not_busy_time() {
        assert_eq!(busy_ticks("cpu  1 2 4 1000 2000 8 16 32 64 128\ncpu0 1"), Some(63.0));
    }
}
