//! Sets up logging to stderr: text on a terminal and JSON otherwise. Panics are logged too. Called once per process.
//! Levels come from the configuration, but no filter can exceed `HARD_CAPS`.

use std::{
    backtrace::{Backtrace, BacktraceStatus},
    io::{self, IsTerminal, Write},
    panic::{self, PanicHookInfo},
    thread,
};

use thiserror::Error;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::{
    EnvFilter, Layer, Registry,
    filter::{FilterExt, Targets},
    fmt::{MakeWriter, writer::MakeWriterExt},
    layer::SubscriberExt,
    registry::LookupSpan,
    reload,
    util::SubscriberInitExt,
};

use super::{
    escaping::{EscapedFields, EscapedJson},
    levels::Levels,
    repeats,
    targets::{PublicTarget, translate_filter},
};

/// Targets that stay quiet whatever the filter says: at TRACE tungstenite prints the upgrade request with its
/// Authorization header (tungstenite 0.30, handshake/client.rs).
const HARD_CAPS: [(&str, LevelFilter); 2] =
    [("tungstenite", LevelFilter::INFO), ("tokio_tungstenite", LevelFilter::INFO)];

/// The format of a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Format {
    /// Text when stderr is a terminal, else JSON.
    #[default]
    Auto,
    Text,
    Json,
}

/// Logging settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// Filter directives such as `info,twinfeed_node::raft=debug`.
    pub filter: String,
    pub format: Format,
}

/// Why logging could not be set up.
#[derive(Debug, Error)]
pub enum Error {
    #[error("log filter `{filter}` is not valid: use directives such as `info,twinfeed_node=debug`")]
    Filter {
        filter: String,
        #[source]
        source: tracing_subscriber::filter::ParseError,
    },
    #[error("logging is already initialised")]
    Twice(#[source] tracing_subscriber::util::TryInitError),
}

/// Sets up logging to stderr for the whole process, including panics. Returns the handle that changes levels.
///
/// # Errors
/// When the filter is not valid, or logging is already initialised.
pub fn init(options: &Options) -> Result<Levels, Error> {
    let terminal = io::stderr().is_terminal();
    let format = match options.format {
        Format::Auto if terminal => Format::Text,
        Format::Auto => Format::Json,
        chosen => chosen,
    };
    init_with(&options.filter, format, io::stderr, terminal)
}

/// Like `init`, writing to `writer`. With `Format::Auto` lines are JSON.
///
/// # Errors
/// As `init`.
pub fn init_with<W>(filter: &str, format: Format, writer: W, ansi: bool) -> Result<Levels, Error>
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let (wanted, handle) = reload::Layer::new(parse(filter)?);
    let capped = wanted.and(Targets::new().with_default(LevelFilter::TRACE).with_targets(HARD_CAPS));
    let lines = layer(format, writer, ansi).with_filter(capped);
    Registry::default().with(lines).try_init().map_err(Error::Twice)?;
    panic::set_hook(Box::new(log_panic));
    Ok(Levels::new(filter, handle))
}

/// Checks filter directives without setting anything up.
///
/// # Errors
/// When a directive is not valid.
pub fn check_filter(filter: &str) -> Result<(), Error> {
    parse(filter).map(drop)
}

pub(super) fn parse(filter: &str) -> Result<EnvFilter, Error> {
    EnvFilter::builder()
        .parse(translate_filter(filter))
        .map_err(|source| Error::Filter { filter: filter.to_owned(), source })
}

pub(super) fn layer<S, W>(format: Format, writer: W, ansi: bool) -> Box<dyn Layer<S> + Send + Sync>
where
    S: tracing::Subscriber + for<'s> LookupSpan<'s>,
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(MakeWriterExt::with_filter(writer, repeats::passes))
        .with_ansi(ansi);
    match format {
        Format::Text => lines
            .fmt_fields(EscapedFields)
            .map_event_format(|text| PublicTarget { format: text.with_ansi(ansi), prefix: "" })
            .boxed(),
        Format::Json | Format::Auto => lines
            .json()
            .flatten_event(true)
            .with_current_span(false)
            .map_event_format(|json| PublicTarget { format: EscapedJson(json), prefix: r#""target":""# })
            .boxed(),
    }
}

fn log_panic(info: &PanicHookInfo<'_>) {
    let thread = thread::current();
    let thread = thread.name().unwrap_or("unnamed");
    let at = info.location().map(ToString::to_string).unwrap_or_default();
    let payload = info.payload();
    let text = payload.downcast_ref::<&str>().copied().or(payload.downcast_ref::<String>().map(String::as_str));
    let message = text.unwrap_or("no text");
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        tracing::error!(event = "panic", thread, at, err = message, %backtrace, "panic");
    } else {
        tracing::error!(event = "panic", thread, at, err = message, "panic");
    }
    // The logger may be what panicked, or may filter the line, so also print it plainly. A closed stderr must not panic again.
    let _ = writeln!(io::stderr(), "panic in thread `{thread}` at {at}: {message}");
}

#[cfg(test)]
mod tests {
    use super::{super::captured::Captured, *};

    fn logged(filter: &str, format: Format) -> String {
        let (log, _here) = Captured::begin(filter, format);
        tracing::info!("quiet");
        tracing::warn!("loud");
        log.text()
    }

    #[test]
    fn filter_and_format_decide_what_is_written() {
        let json = logged("warn", Format::Json);
        let text = logged("info", Format::Text);
        assert!(json.starts_with('{') && json.contains("loud") && !json.contains("quiet"), "{json}");
        assert!(!text.starts_with('{') && text.contains("quiet"), "{text}");
        assert!(logged("warn", Format::Auto).starts_with('{'), "no terminal: JSON");
    }
}
