//! Logging setup: standard error, UTC timestamps, filtered by `OTTLA_LOG` (default `info`).

use std::io::IsTerminal;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

use cli::printable::{escape_json, printable};

/// Turns logging on for a server. `OTTLA_LOG` takes filter directives such as
/// `info,controller=debug`.
pub(crate) fn init() {
    init_at("info");
}

/// Like [`init`], with the level that applies without `OTTLA_LOG`.
pub(crate) fn init_at(level: &str) {
    let filter = std::env::var("OTTLA_LOG")
        .ok()
        .and_then(|directives| EnvFilter::try_new(directives).ok())
        .unwrap_or_else(|| EnvFilter::new(format!("{level},openraft=error")));
    let directives = filter.to_string();
    let subscriber = tracing_subscriber::fmt()
        .fmt_fields(ControlCharEscapingFormatter)
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        // Reporting a failed write would panic, as when the terminal has been closed.
        .log_internal_errors(false)
        .with_ansi(std::io::stderr().is_terminal())
        .with_filter_reloading();
    let handle = subscriber.reload_handle();
    subscriber.init();
    let install = move |directives: &str| {
        if let Err(error) = handle.reload(EnvFilter::new(directives)) {
            tracing::error!(%error, "cannot change the log levels");
        }
    };
    broker::log_levels::register(&directives, Box::new(install));
}

/// The default format with control characters escaped, so that a name which a client chose cannot forge a log line.
struct ControlCharEscapingFormatter;

impl<'writer> FormatFields<'writer> for ControlCharEscapingFormatter {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        // An audit event must stay JSON, which has no escapes like `\u{200b}`. Its serializer has escaped line breaks.
        if text.starts_with("event {") && !text.contains('\n') {
            return writer.write_str(&escape_json(&text));
        }
        writer.write_str(&printable(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logged(write: impl FnOnce()) -> String {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let writer = file.reopen().expect("it opens");
        let subscriber = tracing_subscriber::fmt()
            .fmt_fields(ControlCharEscapingFormatter)
            .with_writer(writer)
            .with_ansi(false);
        tracing::subscriber::with_default(subscriber.finish(), write);
        std::fs::read_to_string(file.path()).expect("it is read")
    }

    #[test]
    fn an_event_is_one_line_whatever_its_fields_contain() {
        let name = "job\x1b[2J\nINFO forged";
        let log = logged(|| tracing::warn!(id = %name, "{name} timed out"));
        assert_eq!(log.lines().count(), 1, "{log}");
        assert!(log.contains(r"id=job\u{1b}[2J\nINFO forged"), "{log}");
        assert_eq!(logged(|| tracing::warn!("event {{{name}")).lines().count(), 1);
    }

    #[test]
    fn an_audit_event_with_invisible_characters_stays_json() {
        let event = serde_json::json!({"resources": ["a\u{200b}\u{feff}\u{2028}\u{e0041}\n\\ü"]});
        let log = logged(|| tracing::info!("event {event}"));
        let (_, json) = log.split_once("event ").expect("it is logged");
        assert!(json.contains(r"a\u200b\ufeff"), "{json}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(json).ok(), Some(event));
    }
}
