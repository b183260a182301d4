//! The metrics of tables. Each has the label `topic`, and comes from the broker that writes the table.

use protocol::grpc::v1::TableStatus;

/// A gauge's name, its help text, and its value if that is known.
pub type TableGauge = (&'static str, &'static str, fn(&TableStatus) -> Option<u64>);

/// All gauges.
pub const GAUGES: [TableGauge; 8] = [
    (
        "ottla_table_lag_offsets",
        "Committed offsets that the topic's Iceberg table has not reached.",
        |table| table.lag_offsets,
    ),
    (
        "ottla_table_lag_seconds",
        "Time for which the oldest record that the table lacks has been waiting.",
        |table| Some(table.lag_ms / 1000),
    ),
    (
        "ottla_table_failing_seconds",
        "Time for which the table's writer has been failing, or 0.",
        |table| Some(table.error_ms / 1000),
    ),
    (
        "ottla_table_publication_failing_seconds",
        "Time for which publishing the table to the external catalog has been failing, or 0.",
        |table| Some(table.publication.as_ref()?.error_ms / 1000),
    ),
    ("ottla_table_rows", "Rows in the table.", |table| {
        Some(table.contents.as_ref()?.rows)
    }),
    (
        "ottla_table_error_rows",
        "Rows that have ever been written to the table with a kafka_error.",
        |table| Some(table.contents.as_ref()?.error_rows),
    ),
    ("ottla_table_data_files", "Parquet files in the table.", |table| {
        Some(table.contents.as_ref()?.data_files)
    }),
    (
        "ottla_table_data_bytes",
        "Size of the table's Parquet files.",
        |table| Some(table.contents.as_ref()?.data_bytes),
    ),
];
