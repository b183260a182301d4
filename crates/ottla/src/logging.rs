//! Logging setup: standard error, UTC timestamps, filtered by `OTTLA_LOG` (default `info`).

use std::io::IsTerminal;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

use cli::printable::printable;

/// Turns logging on for a server. `OTTLA_LOG` takes filter directives such as
/// `info,controller=debug`.
pub(crate) fn init() {
    let filter =
        EnvFilter::try_from_env("OTTLA_LOG").unwrap_or_else(|_| EnvFilter::new("info,openraft=error"));
    tracing_subscriber::fmt()
        .fmt_fields(ControlCharEscapingFormatter)
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .init();
}

/// The default format with control characters escaped, so that a name which a client chose cannot forge a log line.
struct ControlCharEscapingFormatter;

impl<'writer> FormatFields<'writer> for ControlCharEscapingFormatter {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&printable(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_one_line_whatever_its_fields_contain() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let writer = file.reopen().expect("it opens");
        let subscriber = tracing_subscriber::fmt()
            .fmt_fields(ControlCharEscapingFormatter)
            .with_writer(writer)
            .with_ansi(false);
        let name = "job\x1b[2J\nINFO forged";
        tracing::subscriber::with_default(
            subscriber.finish(),
            || tracing::warn!(id = %name, "{name} timed out"),
        );
        let log = std::fs::read_to_string(file.path()).expect("it is read");
        assert_eq!(log.lines().count(), 1, "{log}");
        assert!(log.contains(r"id=job\u{1b}[2J\nINFO forged"), "{log}");
    }
}
