//! A pool of the consumers that read tails. Where every connection needs a login, the writers of a node share one pool:
//! a consumer for each would be almost half of all logins. Everything here blocks.

use std::{
    sync::{Condvar, Mutex, PoisonError},
    time::Duration,
};

use crate::kafka::blocking::lock;

/// Maximum number of clients in a pool.
const CLIENTS_MAX: u32 = 8;
/// Wait for a client before another is created, for each one that exists. A read takes milliseconds, unless it waits for
/// another producer's transaction.
const WAIT_PER_CLIENT: Duration = Duration::from_millis(250);

/// Clients that are used by one caller at a time.
pub(crate) struct ReaderPool<T> {
    clients: Mutex<Clients<T>>,
    returned: Condvar,
}

struct Clients<T> {
    idle: Vec<T>,
    total: u32,
}

impl<T> Default for ReaderPool<T> {
    fn default() -> Self {
        Self { clients: Mutex::new(Clients { idle: Vec::new(), total: 0 }), returned: Condvar::new() }
    }
}

impl<T> ReaderPool<T> {
    /// Calls `work` with a client. If none is idle, an urgent caller waits briefly and then creates another, and any other
    /// gets `None`: its thread may have urgent work next.
    pub(crate) fn with<R, E>(
        &self,
        is_urgent: bool,
        create: impl FnOnce() -> Result<T, E>,
        work: impl FnOnce(&T) -> R,
    ) -> Result<Option<R>, E> {
        let mut clients = lock(&self.clients);
        let client = loop {
            let total = clients.total;
            let timeout = WAIT_PER_CLIENT * clients.total * u32::from(is_urgent);
            let waited = self.returned.wait_timeout_while(clients, timeout, |clients| clients.idle.is_empty());
            clients = waited.unwrap_or_else(PoisonError::into_inner).0;
            if let Some(idle) = clients.idle.pop() {
                break idle;
            }
            // A client that another caller has just added gets its chance first.
            if clients.total == total && (total == 0 || is_urgent && total < CLIENTS_MAX) {
                let created = create()?;
                clients.total += 1;
                break created;
            }
            if !is_urgent {
                return Ok(None);
            }
        };
        drop(clients);
        let result = work(&client);
        lock(&self.clients).idle.push(client);
        self.returned.notify_one();
        Ok(Some(result))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_reused_and_a_blocked_one_does_not_stop_an_urgent_caller() {
        let pool = ReaderPool::default();
        let used = |is_urgent, next: u8| pool.with(is_urgent, || Ok::<_, ()>(next), |client| *client).expect("created");
        assert_eq!([used(false, 1), used(true, 2)], [Some(1), Some(1)]);
        let beside = pool.with(true, || Err(()), |_| [used(false, 3), used(true, 4)]);
        assert_eq!(beside, Ok(Some([None, Some(4)])));
    }
}
