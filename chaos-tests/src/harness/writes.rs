//! Admin writes and their acknowledgements. An acknowledged write must survive any later fault (I6).

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::{admin::Admin, cluster::Cluster};

/// Size of one write: large enough that a few fill a small disk.
const WRITE_BYTES: usize = 100 * 1024;

/// A series of writes, each of which creates a stopped connector.
#[derive(Debug, Default)]
pub struct Writes {
    prefix: String,
    asked: usize,
    acknowledged: Vec<String>,
}

impl Writes {
    /// Creates an empty series whose connector names start with `prefix`.
    pub fn new(prefix: String) -> Self {
        Self { prefix, ..Self::default() }
    }

    /// Writes until `done` returns true. Unacknowledged writes are not tracked.
    pub fn until(
        &mut self,
        cluster: &mut Cluster,
        limit: Duration,
        mut done: impl FnMut(&mut Cluster) -> bool,
    ) -> Result<()> {
        let deadline = Instant::now() + limit;
        while !done(cluster) {
            if Instant::now() > deadline {
                bail!("the condition was not met after {} writes within {limit:?}", self.asked);
            }
            self.asked += 1;
            let name = format!("{}-{}", self.prefix, self.asked);
            if cluster.admin.create_stopped(&name, WRITE_BYTES).is_ok() {
                self.acknowledged.push(name);
            }
        }
        Ok(())
    }

    /// Performs `count` writes.
    pub fn some(&mut self, cluster: &mut Cluster, count: usize) -> Result<()> {
        let mut left = count + 1;
        self.until(cluster, Duration::from_secs(30), |_| {
            left -= 1;
            left == 0
        })
    }

    /// Returns the acknowledged writes that are missing, and deletes the others.
    pub fn lost(self, admin: &Admin) -> Vec<String> {
        let lost: Vec<String> =
            self.acknowledged.iter().filter(|name| admin.connector(name).is_err()).cloned().collect();
        for name in self.acknowledged.iter().filter(|name| !lost.contains(name)) {
            // A leftover connector does no harm.
            let _ = admin.delete(name);
        }
        lost
    }

    pub fn acknowledged(&self) -> usize {
        self.acknowledged.len()
    }
}
