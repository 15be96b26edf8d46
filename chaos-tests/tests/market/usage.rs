//! The CPU time and the memory of the nodes, across their restarts.

use std::{collections::BTreeMap, time::Instant};

use twinfeed_chaos::harness::Cluster;

/// `/proc` counts CPU time in hundredths of a second.
const TICKS_PER_SECOND: f64 = 100.0;

pub(crate) struct Usage {
    began: Instant,
    /// The latest CPU time of each process.
    ticks: BTreeMap<u32, u64>,
}

impl Usage {
    pub(crate) fn start() -> Self {
        Self { began: Instant::now(), ticks: BTreeMap::new() }
    }

    /// Reads the figures of the running nodes. Call it before each kill.
    pub(crate) fn sample(&mut self, cluster: &mut Cluster) {
        cluster.sample_nodes();
        for pid in cluster.nodes.iter().filter_map(|node| cluster.pid(&node.name).ok()) {
            let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
            // The user time and the system time are the 12th and the 13th field after the name of the program.
            let times = stat.rsplit(')').next().unwrap().split_whitespace().skip(11).take(2);
            self.ticks.insert(pid, times.map(|ticks| ticks.parse::<u64>().unwrap()).sum());
        }
    }

    pub(crate) fn describe(&self, cluster: &Cluster) -> String {
        let cpu_s = self.ticks.values().sum::<u64>() as f64 / TICKS_PER_SECOND;
        let elapsed_s = self.began.elapsed().as_secs_f64();
        let peaks: Vec<u64> = cluster.node_histories().iter().map(|node| node.rss_mib_max).collect();
        format!(
            "the nodes used {cpu_s:.1} s of CPU time in {elapsed_s:.0} s ({:.2} cores); they have {} MB of memory together, \
             and their peaks were {peaks:?} MiB",
            cpu_s / elapsed_s,
            cluster.memory_mb()
        )
    }
}
