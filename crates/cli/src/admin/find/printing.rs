//! Prints the records and the counts of `ottla find` for people.

use bytes::Bytes;
use human_units::stored_time::TimeUnit;
use protocol::grpc::v1::{DecodedPayload, FoundRecord, RecordCounts, RecordOutcome};
use record_filter::PayloadFormat;
use serde_json::Value;

use crate::admin::{OutputFormat, OutputTable, or_none, units};
use crate::printable::{eprint_line, printable};

/// One line for each record: its time, partition, offset, key and value.
pub(super) fn lines(records: &[FoundRecord]) -> String {
    let line = |found: &FoundRecord| {
        let record = found.record.as_ref()?;
        let time = TimeUnit::Timestamp(3)
            .format(record.timestamp_ms)
            .filter(|_| record.timestamp_ms != -1);
        let outcome = match record.outcome() {
            RecordOutcome::Committed => "",
            RecordOutcome::Aborted => " (aborted)",
            RecordOutcome::Unknown => " (not committed yet)",
        };
        Some(format!(
            "{:24}  {}-{}@{}{outcome}  {}  {}\n",
            time.as_deref().unwrap_or("-"),
            found.topic,
            found.partition,
            record.offset,
            shown(record.key.as_ref(), record.decoded_key.as_deref()),
            shown(record.value.as_ref(), record.decoded_value.as_deref()),
        ))
    };
    records.iter().filter_map(line).collect()
}

fn shown(stored: Option<&Bytes>, decoded: Option<&DecodedPayload>) -> String {
    match (decoded.filter(|decoded| !decoded.json.is_empty()), stored) {
        (Some(decoded), _) => printable(&decoded.json),
        (None, Some(bytes)) => printable(&PayloadFormat::shown(bytes)),
        (None, None) => "null".to_owned(),
    }
}

pub(super) fn print_counts(counts: RecordCounts, format: OutputFormat) {
    let mut rows = OutputTable::new(["records", "max error", "share", "partition", "value", "filter"]);
    let (listed, has_errors) = (
        counts.rows.len() as u64,
        counts.rows.iter().any(|row| row.max_error > 0),
    );
    for row in counts.rows {
        let share = row.count as f64 / counts.records as f64;
        rows.push([
            row.count.into(),
            row.max_error.into(),
            match format {
                OutputFormat::Table => Value::from(format!("{:.1} %", 100.0 * share)),
                OutputFormat::Json => share.into(),
            },
            or_none(row.partition),
            row.value.into(),
            or_none(row.filter),
        ]);
    }
    rows.hide_in_table(format, |heading, is_empty| match heading {
        "max error" => !has_errors,
        "partition" => is_empty,
        other => other == "filter",
    });
    rows.print_if_any(format);
    let (records, unlisted) = (units::count(counts.records), units::count(counts.max_unlisted));
    match counts.distinct {
        Some(distinct) if distinct == listed => {}
        Some(distinct) => eprint_line!(
            "ottla: {records} records have {} different values; --limit shows more of them",
            units::count(distinct)
        ),
        None => eprint_line!(
            "ottla: {records} records have too many different values to count them all. A true count is at most its \
             max error higher, and no other value occurs more than {unlisted} times"
        ),
    }
}
