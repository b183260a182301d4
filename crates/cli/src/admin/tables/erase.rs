//! `ottla tables erase`: removes the rows that a file lists.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use protocol::grpc::MAX_ERASED_ROWS;
use protocol::grpc::v1::{EraseTableRowsRequest, EraseTableRowsResponse, TableRowPosition};
use serde_json::json;
use tonic::Code;

use super::{counted, look_up, print_json};
use crate::admin::{AuthenticatedAdminClient, OutputFormat, confirm, response_of, timestamp};
use crate::printable::{eprint_line, print_line};

const MAX_FILE_BYTES: u64 = 16 << 20;
/// How often a request is repeated, once a second, while the writer is unavailable. That outlasts an election.
const RETRIES: u32 = 20;

#[derive(Debug, clap::Args)]
pub(super) struct EraseArgs {
    /// The table's topic.
    topic: String,
    /// A CSV file with the columns kafka_partition and kafka_offset, and at most 100,000 rows. The header is optional.
    /// `-` reads standard input, and needs --yes.
    #[arg(long, value_name = "FILE")]
    rows: PathBuf,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

fn read(path: &Path) -> anyhow::Result<BTreeSet<(i32, i64)>> {
    ensure!(!path.is_dir(), "it is a folder; join its CSV files with `cat`");
    let input: Box<dyn Read> = if path == Path::new("-") {
        Box::new(std::io::stdin())
    } else {
        Box::new(File::open(path)?)
    };
    let mut bytes = Vec::new();
    let size = input.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    ensure!(
        size as u64 <= MAX_FILE_BYTES,
        "it is larger than {} MiB; split it",
        MAX_FILE_BYTES >> 20
    );
    parse(&bytes)
}

/// Reads partitions and offsets. It allows no other column, because engines quote text in different ways, and a misread
/// line would erase another row.
fn parse(bytes: &[u8]) -> anyhow::Result<BTreeSet<(i32, i64)>> {
    // A byte order mark selects UTF-16, which Excel and PowerShell write.
    let text = encoding_rs::UTF_8
        .decode(bytes)
        .0
        .replace("\r\n", "\n")
        .to_ascii_lowercase();
    ensure!(!text.contains('\0'), "it is not text; save it as CSV in UTF-8");
    let (mut rows, mut is_offset_first) = (BTreeSet::new(), false);
    for (index, line) in text.split(['\r', '\n']).enumerate() {
        let cells = line.split([',', ';', '\t', '|']).map(|cell| {
            let cell = cell.trim_matches([' ', '\u{feff}']);
            cell.strip_prefix('"')
                .and_then(|rest| rest.strip_suffix('"'))
                .unwrap_or(cell)
        });
        let mut cells: Vec<_> = cells.collect();
        while cells.pop_if(|cell| cell.is_empty()).is_some() {}
        let invalid = || {
            format!(
                "line {} is not two whole numbers; select only kafka_partition and kafka_offset, and save them as CSV",
                index + 1
            )
        };
        match cells[..] {
            [] | ["sep="] => {}
            // Windows PowerShell's Export-Csv begins with this line.
            [first] if first.starts_with("#type ") => {}
            // Joined files repeat their header.
            ["kafka_partition" | "partition", "kafka_offset" | "offset"] => is_offset_first = false,
            ["kafka_offset" | "offset", "kafka_partition" | "partition"] => is_offset_first = true,
            [first, second] => {
                let (partition, offset) = if is_offset_first {
                    (second, first)
                } else {
                    (first, second)
                };
                let row = partition.parse::<i32>().ok().zip(offset.parse::<i64>().ok());
                rows.insert(row.with_context(invalid)?);
            }
            _ => bail!(invalid()),
        }
        ensure!(
            rows.len() <= MAX_ERASED_ROWS,
            "it lists more than {MAX_ERASED_ROWS} rows; split it"
        );
    }
    Ok(rows)
}

/// Repeats the request until the writer has finished.
async fn erase(
    client: &mut AuthenticatedAdminClient,
    request: EraseTableRowsRequest,
) -> anyhow::Result<EraseTableRowsResponse> {
    let mut failures = 0;
    loop {
        match client.erase_table_rows(request.clone()).await {
            Ok(response) if response.get_ref().is_complete => return Ok(response.into_inner()),
            Ok(response) => {
                failures = 0;
                eprint_line!(
                    "Erased {} so far.",
                    counted(response.get_ref().erased_rows, "row")
                );
            }
            Err(status)
                if matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled)
                    && failures < RETRIES =>
            {
                failures += 1;
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            failed => return response_of(failed).context("the erasure is not complete"),
        }
    }
}

impl EraseArgs {
    pub(super) async fn run(
        self,
        client: &mut AuthenticatedAdminClient,
        format: OutputFormat,
    ) -> anyhow::Result<ExitCode> {
        let (topic, file) = (&self.topic, self.rows.display());
        let rows = read(&self.rows).with_context(|| format!("cannot use --rows {file}"))?;
        let (table, _) = look_up(client, topic).await?;
        let is_latest = table.contents.is_some_and(|known| known.layout == "latest");
        ensure!(
            is_latest || !rows.is_empty(),
            "--rows {file} lists no rows, so nothing was changed"
        );
        let positions = rows.len() as u64;
        format.print_progress(format_args!(
            "This erases {}{} from the table of topic {topic}. All earlier snapshots expire, so incremental readers must restart.",
            counted(positions, "row"),
            if is_latest { ", and all replaced or deleted ones," } else { "" }
        ));
        confirm(self.yes)?;
        let rows = rows
            .into_iter()
            .map(|(partition, offset)| TableRowPosition { partition, offset });
        let request = EraseTableRowsRequest {
            topic: topic.clone(),
            rows: rows.collect(),
        };
        let erased = erase(client, request).await?;
        if table.outlives_topic {
            format.print_progress("Keep the topic until the old files are gone. Nothing deletes the files of a table that outlives it.");
        }
        if format == OutputFormat::Json {
            print_json(&json!({
                "topic": topic,
                "positions": positions,
                "erased_rows": erased.erased_rows,
                "rewritten_files": erased.rewritten_files,
                "files_deleted_ms": erased.files_deleted_ms,
                "positions_in_topic": erased.positions_in_topic,
            }));
            return Ok(ExitCode::SUCCESS);
        }
        print_line!(
            "Erased {} and rewrote {}. The old files will be gone by about {}.",
            counted(erased.erased_rows, "row"),
            counted(erased.rewritten_files, "file"),
            timestamp::format(erased.files_deleted_ms)
        );
        if erased.erased_rows < positions {
            print_line!(
                "At {}, the table had no row, or an earlier attempt had erased it.",
                counted(positions - erased.erased_rows, "position")
            );
        }
        match erased.positions_in_topic {
            Some(0) if is_latest => {
                print_line!("The topic may still have the records of replaced or deleted rows.");
            }
            Some(0) => print_line!("The topic no longer has these records."),
            Some(records) => print_line!(
                "The topic still has {records} of these records, unless compaction has removed them. A rebuild does not \
                 bring their rows back."
            ),
            None => print_line!("The topic may still have these records. A leader did not respond."),
        }
        Ok(ExitCode::SUCCESS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_read_as_engines_and_spreadsheets_save_them() {
        for text in [
            "kafka_partition,kafka_offset\n0,7\n2,5000000000\n",
            "0,7\n2,5000000000\n0,7",
            "kafka_partition,kafka_offset\n0,7\n\u{feff}kafka_partition,kafka_offset\n2,5000000000\n",
            "sep=;\r\nKAFKA_OFFSET;KAFKA_PARTITION;\r\n7;0;\r\n5000000000;2;\r\n;;\r\n",
            "#TYPE System.Data.DataRow\r\n\"partition\",\"offset\"\r\n\"0\",\"7\"\r\n\"2\",\"5000000000\"\r\n",
            "0\t7\r2\t5000000000\r",
            "0 | 7\n\n2 | 5000000000\n",
        ] {
            let marked = format!("\u{feff}{text}");
            let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            for bytes in [text.as_bytes(), marked.as_bytes(), &utf16] {
                assert_eq!(
                    parse(bytes).unwrap(),
                    BTreeSet::from([(0, 7), (2, 5_000_000_000)]),
                    "{text}"
                );
            }
        }
    }

    #[test]
    fn a_doubtful_line_is_named_and_not_guessed() {
        for line in [
            "7",
            ",0,7",
            "0,7,8",
            "0,1.23457E+11",
            "0;1.000",
            "0,\"1,000\"",
            "\"1,000\"",
            "id,total",
        ] {
            let error = parse(format!("0,1\r\n{line}\r\n").as_bytes()).unwrap_err();
            assert!(error.to_string().starts_with("line 2 "), "{line}: {error}");
        }
    }

    #[test]
    fn the_number_of_rows_is_limited() {
        let lines: Vec<_> = (0..=MAX_ERASED_ROWS)
            .map(|offset| format!("0,{offset}\n"))
            .collect();
        assert_eq!(
            parse(lines[1..].concat().as_bytes()).unwrap().len(),
            MAX_ERASED_ROWS
        );
        assert!(parse(lines.concat().as_bytes()).is_err());
    }
}
