//! What the thread of a test logs.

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
        self.0.lock().expect("no panic holds it").write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Captured {
    /// Everything that passes the filter, for as long as the guard lives.
    pub(super) fn begin(filter: &str, format: Format) -> (Self, DefaultGuard) {
        let captured = Self::default();
        let into = captured.clone();
        let layer = logging::layer(format, move || into.clone(), false);
        let layer = layer.with_filter(logging::parse(filter).expect("a filter"));
        (captured, tracing::subscriber::set_default(Registry::default().with(layer)))
    }

    pub(super) fn text(&self) -> String {
        String::from_utf8(self.0.lock().expect("no panic holds it").clone()).expect("text")
    }
}
