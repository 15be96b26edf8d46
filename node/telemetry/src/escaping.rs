//! Escapes control and bidirectional characters in log lines, which quote feeds, brokers and configurations.

use std::fmt::{self, Write};

use tracing::{Event, Subscriber};
use tracing_subscriber::{
    field::RecordFields,
    fmt::{
        FmtContext, FormatEvent, FormatFields,
        format::{DefaultFields, Format, Json, Writer},
    },
    registry::LookupSpan,
};
use twinfeed_wire::terminal::write_escaped;

/// Formats the fields of a text line. The colours of the rest of the line stay.
pub(super) struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        // Indented, a further line of a value cannot pass for a log line.
        DefaultFields::new().format_fields(Writer::new(&mut Escaper { writer, line_feed: "\n    " }), fields)
    }
}

/// Formats a JSON line, which keeps its value.
pub(super) struct EscapedJson(pub(super) Format<Json>);

impl<S, N> FormatEvent<S, N> for EscapedJson
where
    S: Subscriber + for<'s> LookupSpan<'s>,
    N: for<'w> FormatFields<'w> + 'static,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        self.0.format_event(context, Writer::new(&mut Escaper { writer, line_feed: "\n" }), event)
    }
}

struct Escaper<'w> {
    writer: Writer<'w>,
    line_feed: &'static str,
}

impl Write for Escaper<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for (number, line) in text.split('\n').enumerate() {
            self.writer.write_str(if number == 0 { "" } else { self.line_feed })?;
            write_escaped(&mut self.writer, line)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{captured::Captured, logging::Format};

    const HOSTILE: &str = "a\u{202e}b\u{2066}\u{61c}\u{9b}\u{85}\u{1b}[31m\r\nforged ü";

    fn logged(format: Format) -> String {
        let (log, _here) = Captured::begin("info", format);
        let error = std::io::Error::other(HOSTILE);
        let _span = tracing::info_span!("stream", connector = %HOSTILE).entered();
        tracing::info!(shown = %HOSTILE, text = HOSTILE, err = &error as &dyn std::error::Error, "{HOSTILE}");
        let text = log.text();
        assert!(text.chars().all(|c| matches!(c, ' '..='~' | 'ü' | '\n')), "{text:?}");
        text
    }

    #[test]
    fn a_text_line_has_no_control_character_and_cannot_be_forged() {
        let text = logged(Format::Text);
        assert!(text.contains(r"shown=a\u202eb\u2066") && !text.contains("\nforged"), "{text}");
    }

    #[test]
    fn a_json_line_has_no_control_character_and_keeps_its_values() {
        let line: serde_json::Value = serde_json::from_str(&logged(Format::Json)).expect("JSON");
        for value in [&line["message"], &line["shown"], &line["text"], &line["spans"][0]["connector"]] {
            assert_eq!(value, HOSTILE, "{line}");
        }
    }
}
