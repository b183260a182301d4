//! `ottla tables`: shows and deletes the Iceberg tables of topics, and erases their rows.

mod erase;

use std::process::ExitCode;

use anyhow::{Context, ensure};
use protocol::grpc::v1::{
    CountTableLossRequest, DeleteTableRequest, DescribeListenerRequest, DescribeTablesRequest,
    DescribeTablesResponse, TableDifference, TableDifferenceKind, TableNotice, TableStatus,
};
use serde_json::{Value, json};

use super::output::size;
use super::tier::age;
use super::{
    AuthenticatedAdminClient, ConnectionArgs, OutputFormat, OutputTable, confirm, incomplete, or_none,
    response_of, timestamp, units,
};
use crate::printable::{eprint_line, print_line, printable_json};

const DISABLED: &str = "disabled";

/// Arguments of `ottla tables`.
#[derive(Debug, clap::Args)]
pub struct TablesArgs {
    #[command(subcommand)]
    action: TablesCommand,
    #[command(flatten)]
    target: ConnectionArgs,
    /// The same as --output json.
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, clap::Subcommand)]
enum TablesCommand {
    /// List the tables with their size, lag and errors.
    #[command(after_help = "Example:\n  ottla tables list")]
    List,
    /// Show a table's state, its location, and a query for it. The JSON output is one object.
    #[command(after_help = "Example:\n  ottla tables describe orders")]
    Describe {
        /// The table's topic.
        topic: String,
    },
    /// Delete a table and its files. The topic keeps its records.
    ///
    /// Unless the topic's ottla.iceberg.mode is disabled, a new table is built from the records that the topic still has.
    /// The command first counts the rows that would be lost. Erased rows stay erased.
    #[command(after_help = "Example:\n  ottla tables delete orders")]
    Delete {
        /// The table's topic.
        topic: String,
        /// Keep the table, and give up only the rows of the data files that the store no longer has.
        #[arg(long)]
        only_lost_files: bool,
        /// Let the next table have the rows that were erased, if the topic still has their records.
        #[arg(long, conflicts_with = "only_lost_files")]
        forget_erasures: bool,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Remove rows from a table and from all its files. The topic keeps its records.
    ///
    /// All earlier snapshots expire, so incremental readers must restart. Repeating the command is harmless.
    #[command(after_help = "Example:\n  ottla tables erase orders --rows rows.csv")]
    Erase(erase::EraseArgs),
}

impl TablesArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let format = if self.json {
            OutputFormat::Json
        } else {
            self.target.output
        };
        self.target.run(async |mut client| match self.action {
            TablesCommand::List => list(&mut client, format).await,
            TablesCommand::Describe { topic } => describe(&mut client, &topic, format).await,
            TablesCommand::Delete {
                topic,
                only_lost_files: true,
                yes,
                ..
            } => drop_lost_files(&mut client, topic, yes, format).await,
            TablesCommand::Delete {
                topic,
                forget_erasures,
                yes,
                ..
            } => delete(&mut client, topic, forget_erasures, yes, format).await,
            TablesCommand::Erase(args) => args.run(&mut client, format).await,
        })
    }
}

/// One topic's table, and the brokers that did not respond.
async fn look_up(
    client: &mut AuthenticatedAdminClient,
    topic: &str,
) -> anyhow::Result<(TableStatus, Vec<String>)> {
    // The broker would describe all tables.
    ensure!(
        !topic.is_empty(),
        "the topic's name is empty; `ottla tables list` shows the names"
    );
    let request = DescribeTablesRequest {
        topic: topic.to_owned(),
    };
    let DescribeTablesResponse {
        mut tables,
        unavailable,
    } = response_of(client.describe_tables(request).await)?;
    let table = tables.pop().with_context(|| {
        format!("topic {topic} has no table; the topic key ottla.iceberg.mode turns it on")
    })?;
    Ok((table, unavailable))
}

/// Why the table gets no new rows although it should, or an empty string.
fn problem(table: &TableStatus) -> String {
    if table.writer.is_none() && table.error.is_empty() && table.mode != DISABLED {
        "partition 0 has no leader, so no broker writes the table. Run `ottla doctor`".to_owned()
    } else {
        table.error.clone()
    }
}

async fn list(client: &mut AuthenticatedAdminClient, format: OutputFormat) -> anyhow::Result<ExitCode> {
    let described = response_of(client.describe_tables(DescribeTablesRequest::default()).await)?;
    let mut rows = OutputTable::new([
        "topic",
        "mode",
        "writer",
        "rows",
        "error rows",
        "size",
        "files",
        "lag offsets",
        "lag",
        "problem",
    ]);
    for table in &described.tables {
        let contents = table.contents.as_ref();
        rows.push([
            table.topic.as_str().into(),
            table.mode.as_str().into(),
            table.writer.into(),
            contents.map(|known| known.rows).into(),
            contents.map(|known| known.error_rows).into(),
            contents.map(|known| size(known.data_bytes, format)).into(),
            contents.map(|known| known.data_files).into(),
            table.lag_offsets.into(),
            table.lag_offsets.map(|_| age(table.lag_ms, format)).into(),
            or_none(problem(table)),
        ]);
    }
    rows.print(format);
    if described.tables.is_empty() && format == OutputFormat::Table {
        eprint_line!("No topic has a table. The topic key ottla.iceberg.mode turns it on.");
    }
    Ok(incomplete(&described.unavailable))
}

/// The catalog's URL at the address that the connected broker advertises.
async fn catalog_url(client: &mut AuthenticatedAdminClient) -> Option<String> {
    let listener = response_of(client.describe_listener(DescribeListenerRequest {}).await).ok()?;
    let mut brokers = listener.brokers.iter();
    let own = brokers.find(|broker| broker.broker_id == listener.broker_id)?;
    let scheme = if listener.security_protocol.ends_with("SSL") {
        "https"
    } else {
        "http"
    };
    Some(format!("{scheme}://{}/iceberg", own.address.as_ref()?))
}

/// A query by path, which needs no login. The directory's version hint leads to the current metadata.
fn duckdb_query(table: &TableStatus) -> Option<String> {
    let location = table.location.replace('\'', "''");
    (!table.metadata_location.is_empty())
        .then(|| format!("SELECT * FROM iceberg_scan('{location}') LIMIT 10;"))
}

fn lag(table: &TableStatus) -> String {
    match table.lag_offsets {
        _ if table.mode == DISABLED => "gets no new rows".to_owned(),
        None => "lag unknown".to_owned(),
        Some(0) => "up to date".to_owned(),
        Some(offsets) => format!(
            "{} and {} behind",
            counted(offsets, "offset"),
            duration(table.lag_ms)
        ),
    }
}

fn duration(ms: u64) -> String {
    match ms {
        1..1000 => format!("{ms} ms"),
        _ => units::duration(ms as f64 / 1000.0),
    }
}

fn counted(count: u64, noun: &str) -> String {
    format!(
        "{} {noun}{}",
        units::count(count),
        if count == 1 { "" } else { "s" }
    )
}

fn difference(found: &TableDifference) -> String {
    let what = match found.kind() {
        TableDifferenceKind::Missed => "were deleted before the table had read them",
        TableDifferenceKind::Truncated => "were truncated from the topic, and remain in the table",
        TableDifferenceKind::Compacted => "were compacted before the table had read them, so it lacks some",
        TableDifferenceKind::Released => "are no longer kept for the table, because a disk is nearly full",
        TableDifferenceKind::Unspecified => "differ from the topic",
    };
    format!(
        "offsets {} to {} of partition {} {what} (found {})",
        found.start_offset,
        found.end_offset.saturating_sub(1),
        found.partition,
        timestamp::format(found.found_ms)
    )
}

fn notice(found: &TableNotice) -> String {
    let column = (!found.column.is_empty()).then(|| format!("column {}: ", found.column));
    let time = (found.found_ms > 0).then(|| format!(" (found {})", timestamp::format(found.found_ms)));
    column.unwrap_or_default() + &found.reason + &time.unwrap_or_default()
}

/// The labelled lines of `ottla tables describe`.
fn lines(table: &TableStatus, catalog: Option<&str>) -> Vec<(&'static str, String)> {
    let writer = table.writer.map(|id| format!("broker {id}"));
    let mut lines = vec![
        ("Topic", table.topic.clone()),
        ("Mode", table.mode.clone()),
        ("Writer", writer.unwrap_or_else(|| "none".to_owned())),
        (
            "Lag",
            format!("{} (target {})", lag(table), duration(table.target_lag_ms)),
        ),
    ];
    if table.error.is_empty() {
        lines.push(("Problem", problem(table)));
    } else {
        lines.push((
            "Problem",
            format!("for {}: {}", duration(table.error_ms), table.error),
        ));
    }
    lines.extend(
        table
            .released
            .iter()
            .map(|found| ("Difference", difference(found))),
    );
    if let Some(contents) = &table.contents {
        let files = format!(
            "{} in {}, with {}",
            units::bytes(contents.data_bytes),
            counted(contents.data_files, "file"),
            counted(contents.snapshots.into(), "snapshot")
        );
        let errors = match contents.error_rows {
            0 => "none".to_owned(),
            rows => format!(
                "{}, the last at {}{}{}",
                units::count(rows),
                timestamp::format(contents.last_row_error_ms),
                if contents.last_row_error.is_empty() {
                    ""
                } else {
                    ": "
                },
                contents.last_row_error
            ),
        };
        lines.extend([
            ("Layout", contents.layout.clone()),
            ("Mapping", contents.mapping.to_string()),
            ("Rows", units::count(contents.rows)),
            ("Size", files),
            ("Error rows", errors),
        ]);
        let differences = contents.differences.iter();
        lines.extend(differences.map(|found| ("Difference", difference(found))));
        lines.extend(contents.notices.iter().map(|found| ("Notice", notice(found))));
        lines.extend(
            (contents.committed_ms > 0).then(|| ("Committed", timestamp::format(contents.committed_ms))),
        );
    }
    lines.extend([
        ("Location", table.location.clone()),
        ("Metadata", table.metadata_location.clone()),
    ]);
    lines.extend(catalog.map(|url| ("Catalog", format!("{url}, table ottla.{}", table.topic))));
    if let Some(copy) = &table.publication {
        let state = match copy.error.as_str() {
            "" if copy.is_current => "up to date".to_owned(),
            "" => "behind".to_owned(),
            error => format!("failing for {}: {error}", duration(copy.error_ms)),
        };
        lines.push(("Published", format!("as {}, {state}", copy.name)));
    }
    lines.extend(duckdb_query(table).map(|query| ("DuckDB", query)));
    lines.retain(|(_, text)| !text.is_empty());
    lines
}

fn to_json(table: &TableStatus, catalog: Option<&str>) -> Value {
    let contents = table.contents.as_ref();
    let errors = contents.filter(|known| known.error_rows > 0);
    let differences = contents.iter().flat_map(|known| &known.differences);
    let differences = differences.chain(&table.released).map(|found| {
        let kind = found.kind().as_str_name().rsplit('_').next().unwrap_or_default();
        json!({
            "kind": kind.to_ascii_lowercase(),
            "partition": found.partition,
            "start_offset": found.start_offset,
            "end_offset": found.end_offset,
            "found_ms": found.found_ms,
        })
    });
    let notices = contents.iter().flat_map(|known| &known.notices).map(|found| {
        json!({
            "kind": found.kind().as_str_name().trim_start_matches("TABLE_NOTICE_KIND_").to_ascii_lowercase(),
            "column": or_none(found.column.clone()),
            "reason": found.reason,
            "found_ms": (found.found_ms > 0).then_some(found.found_ms),
        })
    });
    let publication = table.publication.as_ref().map(|copy| {
        json!({"name": copy.name, "is_current": copy.is_current, "problem": or_none(copy.error.clone())})
    });
    json!({
        "topic": table.topic,
        "mode": table.mode,
        "writer": table.writer,
        "lag_offsets": table.lag_offsets,
        "lag": table.lag_offsets.map(|_| age(table.lag_ms, OutputFormat::Json)),
        "target_lag": age(table.target_lag_ms, OutputFormat::Json),
        "problem": or_none(problem(table)),
        "rows": contents.map(|known| known.rows),
        "size": contents.map(|known| known.data_bytes),
        "files": contents.map(|known| known.data_files),
        "snapshots": contents.map(|known| known.snapshots),
        "committed_ms": contents.map(|known| known.committed_ms).filter(|ms| *ms > 0),
        "error_rows": contents.map(|known| known.error_rows),
        "last_row_error": errors.map(|known| &known.last_row_error),
        "last_row_error_ms": errors.map(|known| known.last_row_error_ms),
        "differences": differences.collect::<Value>(),
        "layout": contents.map(|known| &known.layout),
        "mapping": contents.map(|known| known.mapping),
        "notices": notices.collect::<Value>(),
        "publication": publication,
        "location": or_none(table.location.clone()),
        "metadata_location": or_none(table.metadata_location.clone()),
        "catalog": catalog,
        "duckdb": duckdb_query(table),
    })
}

fn print_json(value: &Value) {
    crate::standard_output::print(&printable_json(value));
}

async fn describe(
    client: &mut AuthenticatedAdminClient,
    topic: &str,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    let (table, unavailable) = look_up(client, topic).await?;
    let catalog = catalog_url(client).await;
    if format == OutputFormat::Json {
        print_json(&to_json(&table, catalog.as_deref()));
    } else {
        for (label, text) in lines(&table, catalog.as_deref()) {
            print_line!(" {label:<11} {text}");
        }
    }
    Ok(incomplete(&unavailable))
}

/// Says how many rows a rebuild would lose. A failure is no error, because a damaged table must remain deletable.
async fn loss(client: &mut AuthenticatedAdminClient, topic: String) -> String {
    match response_of(client.count_table_loss(CountTableLossRequest { topic }).await) {
        Ok(count) if count.uncertain_rows > 0 => format!(
            "At least {} will be lost. Another {} may be, because the topic is compacted, was truncated, or is too large to \
             check.",
            counted(count.lost_rows, "row"),
            units::count(count.uncertain_rows)
        ),
        Ok(count) if count.lost_rows == 0 => "The topic still has the offsets of all rows. Rows are lost only if it was once compacted, or if they are \
             past the table's retention.".to_owned(),
        Ok(count) => format!(
            "{} will be lost, whose records the topic no longer has.",
            counted(count.lost_rows, "row")
        ),
        Err(error) => {
            format!("Rows whose records the topic no longer has are lost, and cannot be counted ({error}).")
        }
    }
}

async fn delete(
    client: &mut AuthenticatedAdminClient,
    topic: String,
    forget_erasures: bool,
    yes: bool,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    let (table, _) = look_up(client, &topic).await?;
    let rows = table
        .contents
        .as_ref()
        .map(|known| format!(" with its {}", counted(known.rows, "row")));
    let afterwards = if table.mode == DISABLED {
        "No new table is built, because the topic's ottla.iceberg.mode is disabled."
    } else if forget_erasures {
        "A new table is built from the topic, also from the records of erased rows. To prevent that, set its ottla.iceberg.mode to disabled."
    } else {
        "A new table is built from the topic, without the erased rows. To prevent that, set its ottla.iceberg.mode to disabled."
    };
    let loss = loss(client, topic.clone()).await;
    format.print_progress(format_args!(
        "This deletes the table of topic {topic}{}. {loss} {afterwards}",
        rows.unwrap_or_default()
    ));
    if table.mode != DISABLED && table.contents.as_ref().is_some_and(|known| known.mapping == 1) {
        format.print_progress("Some columns may get other types, unless ottla.iceberg.mapping is 1.");
    }
    let mut notices = table.contents.iter().flat_map(|known| &known.notices);
    if notices.any(|found| found.reason.starts_with("ottla.iceberg.rows=latest ")) {
        format
            .print_progress("The new table keeps only the latest row of each key, and no row without a key.");
    }
    confirm(yes)?;
    let request = DeleteTableRequest {
        topic: topic.clone(),
        only_lost_files: false,
        forget_erasures,
    };
    let location = response_of(client.delete_table(request).await)?.location;
    format.print_result(format_args!(
        "Deleted the table of topic {topic}. Its files in {location} are removed after ottla.tier.delete.delay.ms."
    ));
    Ok(ExitCode::SUCCESS)
}

async fn drop_lost_files(
    client: &mut AuthenticatedAdminClient,
    topic: String,
    yes: bool,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    if !yes {
        format.print_progress(format_args!(
            "This removes the rows of all missing data files from the table of topic {topic}. Restoring such a file later will \
             not bring them back."
        ));
    }
    confirm(yes)?;
    let request = DeleteTableRequest {
        topic,
        only_lost_files: true,
        forget_erasures: false,
    };
    let dropped = response_of(client.delete_table(request).await)?;
    format.print_result(format_args!(
        "Removed {} with {} from the table.",
        counted(dropped.lost_files, "lost file"),
        counted(dropped.lost_rows, "row")
    ));
    Ok(ExitCode::SUCCESS)
}

/// The table's line in `ottla topics describe`.
pub(super) fn summary(table: &TableStatus) -> String {
    let contents = table.contents.as_ref();
    let errors = contents.map(|known| known.error_rows).filter(|rows| *rows > 0);
    let parts = [
        Some(table.mode.clone()),
        contents.map(|known| counted(known.rows, "row")),
        errors.map(|rows| counted(rows, "error row")),
        Some(lag(table)),
        Some(problem(table)).filter(|text| !text.is_empty()),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}
