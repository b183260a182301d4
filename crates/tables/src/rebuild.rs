//! What a rebuild of a table would change: the settings that wait for it, and the rows that it would lose.

use std::collections::BTreeMap;
use std::ops::Range;

use metadata::configs::topic_keys::{OTTLA_ICEBERG_MAPPING, OTTLA_ICEBERG_ROWS};
use metadata::configs::{TableSettings, TopicSettings};
use metadata::tiering::TablePointer;
use metadata::{ClusterImage, ConfigResource, Topic};
use protocol::grpc::v1::{
    CountTableLossResponse, TableContents, TableDifferenceKind, TableNotice, TableNoticeKind,
};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use crate::directory::TableDirectory;
use crate::host::TableHost;
use crate::memory::turns_for;
use crate::removal::{self, LoadedFile, TableFile};
use crate::status::topic_offsets;
use crate::version::{Layout, TableVersion};
use crate::{TableWriters, data, erase};

/// Describes `version`, with a notice for each topic key that differs from it.
pub(crate) fn describe(version: &TableVersion, image: &ClusterImage, topic: &Topic) -> TableContents {
    let (mut contents, settings) = (version.describe(), TableSettings::resolve(image, &topic.name));
    // A topic that selects the old types needs no notice about them.
    if settings.mapping == 1 {
        contents.notices.retain(|notice| notice.reason != data::OLD_TYPE);
    }
    let mut waiting = Vec::new();
    if settings.keeps_latest_rows != (version.layout == Layout::Latest) {
        let rows = if settings.keeps_latest_rows {
            "latest"
        } else {
            "all"
        };
        waiting.push(format!("{OTTLA_ICEBERG_ROWS}={rows}"));
    }
    // The default differs from every table of an earlier release.
    let mapping = image.config(
        &ConfigResource::Topic(topic.name.clone()),
        OTTLA_ICEBERG_MAPPING.name,
    );
    if mapping.is_some() && u32::from(settings.mapping) != contents.mapping {
        waiting.push(format!("{OTTLA_ICEBERG_MAPPING}={}", settings.mapping));
    }
    contents.notices.extend(waiting.iter().map(|setting| TableNotice {
        kind: TableNoticeKind::NeedsRebuild.into(),
        reason: format!("{setting} applies only after a rebuild"),
        ..TableNotice::default()
    }));
    contents
}

/// Counts rows by whether their positions are still in the topic's logs.
struct RowCounter<'a> {
    directory: TableDirectory<'a>,
    turns: &'a Semaphore,
    logs: BTreeMap<i32, Range<i64>>,
    kept: u64,
    lost: u64,
}

impl RowCounter<'_> {
    async fn add_table(&mut self, version: &TableVersion) -> Result<(), String> {
        for manifest in &version.sealed {
            for entry in self.directory.manifest(&manifest.path).await? {
                self.add_file(TableFile {
                    data: &entry.file,
                    deletes: None,
                })
                .await?;
            }
        }
        for file in removal::files(version) {
            self.add_file(file).await?;
        }
        Ok(())
    }

    /// Reads the file only if its bounds do not settle the question.
    async fn add_file(&mut self, file: TableFile<'_>) -> Result<(), String> {
        let (partitions, offsets) = erase::bounds(file.data);
        let rows = file
            .data
            .rows
            .abs_diff(file.deletes.map_or(0, |deletes| deletes.rows));
        let logs: Vec<_> = self.logs.range(partitions).map(|(_, log)| log).collect();
        if logs
            .iter()
            .all(|log| log.is_empty() || *offsets.end() < log.start)
        {
            self.lost += rows;
        } else if logs.iter().all(|log| log.start <= *offsets.start()) {
            self.kept += rows;
        } else {
            let _turns = self.turns.acquire_many(turns_for(file.data.bytes as usize)).await;
            let (
                LoadedFile {
                    contents, removed, ..
                },
                logs,
            ) = (file.read(self.directory).await?, self.logs.clone());
            let is_kept = move |partition: i32, offset: i64| {
                logs.get(&partition).is_some_and(|log| log.start <= offset)
            };
            let kept =
                removal::compute(self.directory, move || data::map_offsets(&contents, is_kept)).await?;
            let kept = kept
                .into_iter()
                .zip(removed)
                .filter(|&(is_kept, is_removed)| is_kept && !is_removed)
                .count() as u64;
            self.kept += kept;
            self.lost += rows.saturating_sub(kept);
        }
        Ok(())
    }
}

/// Counts the rows of the version at `pointer` whose records the topic no longer has. The rows that it has not checked by
/// `deadline` are uncertain. Any broker can do this.
pub async fn count_loss(
    writers: &TableWriters,
    host: &dyn TableHost,
    topic: &Topic,
    pointer: &TablePointer,
    deadline: Instant,
) -> Result<CountTableLossResponse, String> {
    let directory = TableDirectory {
        host,
        topic: topic.id,
        pointer,
    };
    let version = directory.load(&pointer.metadata_file).await?;
    let (logs, error) = topic_offsets(host, topic).await;
    error.map_or(Ok(()), Err)?;
    let mut counter = RowCounter {
        directory,
        turns: writers.turns(),
        logs: logs.into_iter().collect(),
        kept: 0,
        lost: 0,
    };
    timeout_at(deadline, counter.add_table(&version))
        .await
        .unwrap_or(Ok(()))?;

    let contents = version.describe();
    // After compaction or a truncation, a position within a log does not prove that its record is there.
    let is_compacted = TopicSettings::resolve(&host.image(), &topic.name, host.node())
        .cleanup_policy
        .compact;
    let was_truncated = contents
        .differences
        .iter()
        .any(|found| found.kind() == TableDifferenceKind::Truncated);
    if was_truncated || (is_compacted && version.layout != Layout::Latest) {
        counter.kept = 0;
    }
    Ok(CountTableLossResponse {
        lost_rows: counter.lost,
        uncertain_rows: contents.rows.saturating_sub(counter.lost + counter.kept),
    })
}
