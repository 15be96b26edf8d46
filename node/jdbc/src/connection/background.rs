//! The task that moves the bytes of a PostgreSQL connection.

use tokio::task::JoinHandle;

/// A task that ends when this value is dropped, which closes its socket.
pub(super) struct Background(JoinHandle<()>);

impl Background {
    #[expect(clippy::disallowed_methods, reason = "the driver needs a task per connection; its owner aborts it")]
    pub(super) fn start(work: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(tokio::spawn(work))
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.0.abort();
    }
}
