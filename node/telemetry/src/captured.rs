//! Captures the log output of a test's thread.

use std::{
    io::{self, Write},
    sync::{Arc, Mutex},
};

use tracing::subscriber::DefaultGuard;
use tracing_subscriber::{Layer as _, Registry, layer::SubscriberExt as _};

use super::logging::{self, Format};

#[derive(Debug, Clone, Default)]
pub(super) struct Captured(Arc<Mutex<Vec<u8>>>);

impl Write for Captured {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().expect("the lock is not poisoned").write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Captured {
    /// Captures everything that passes the filter, until the guard is dropped.
    pub(super) fn begin(filter: &str, format: Format) -> (Self, DefaultGuard) {
        let captured = Self::default();
        let into = captured.clone();
        let layer = logging::layer(format, move || into.clone(), false);
        let layer = layer.with_filter(logging::parse(filter).expect("a filter"));
        (captured, tracing::subscriber::set_default(Registry::default().with(layer)))
    }

    pub(super) fn text(&self) -> String {
        String::from_utf8(self.0.lock().expect("the lock is not poisoned").clone()).expect("UTF-8")
    }
}
