//! What a writer reports about its table.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use metadata::Topic;
use metadata::tiering::TablePointer;
use protocol::TopicId;
use tokio::time::Instant;

use crate::directory::TableDirectory;
use crate::erase::EraseRequest;
use crate::host::TableHost;
use crate::progress::Progress;
use crate::publish::PublicationStatus;
use crate::version::TableVersion;

/// A committed version.
#[derive(Debug)]
pub(crate) struct CommittedTable {
    pub(crate) pointer: TablePointer,
    pub(crate) version: TableVersion,
}

impl CommittedTable {
    pub(crate) fn directory<'a>(&'a self, host: &'a dyn TableHost, topic: TopicId) -> TableDirectory<'a> {
        let pointer = &self.pointer;
        TableDirectory { host, topic, pointer }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct WriterStatus {
    pub(crate) table: Option<Arc<CommittedTable>>,
    pub(crate) publication: Option<PublicationStatus>,
    /// The erasure that the writer is asked for, until it ends.
    pub(crate) erasure: Option<Arc<EraseRequest>>,
    pub(crate) lag_offsets: Option<u64>,
    /// When the writer first saw the oldest record that the table lacks.
    pub(crate) behind_since: Option<Instant>,
    /// The age of that record. It is looked up only for a table that is late.
    pub(crate) record_age: Duration,
    /// The last error, and since when steps have been failing.
    pub(crate) failure: Option<(String, Instant)>,
}

/// The offsets of the partitions whose leaders respond, and why another does not.
pub(crate) async fn topic_offsets(
    host: &dyn TableHost,
    topic: &Topic,
) -> (Vec<(i32, Range<i64>)>, Option<String>) {
    let (mut logs, mut error) = (Vec::new(), None);
    for (index, offsets) in topic.partitions.keys().zip(host.offsets(topic).await) {
        match offsets {
            Ok(offsets) => logs.push((index.get(), offsets)),
            Err(why) => error = Some(format!("cannot find the offsets of partition {index}: {why}")),
        }
    }
    (logs, error)
}

/// Fails with the reason unless the topic's committed table has all of `offsets`, which are those of each partition in order.
/// It reads the store, so it works on any broker, and also while the table has no writer.
pub async fn check_complete(
    host: &dyn TableHost,
    topic: TopicId,
    offsets: impl Future<Output = Vec<Result<Range<i64>, String>>>,
) -> Result<(), String> {
    let pointer = host.image().tiering.tables.get(&topic).cloned();
    let progress = match pointer.as_deref().filter(|pointer| pointer.sequence > 0) {
        Some(pointer) => {
            TableDirectory { host, topic, pointer }
                .load(&pointer.metadata_file)
                .await?
                .progress
        }
        None => Progress::new(topic),
    };
    // The offsets are looked up last, so that a producer has the least time to add more.
    let mut logs = Vec::new();
    for (index, offsets) in (0..).zip(offsets.await) {
        logs.push((
            index,
            offsets.map_err(|why| format!("cannot find the offsets of partition {index}: {why}"))?,
        ));
    }
    let lacking = progress.lacking(&logs).next();
    lacking.map_or(Ok(()), |(partition, offsets)| {
        Err(format!(
            "it lacks offsets {} to {} of partition {partition}",
            offsets.start,
            offsets.end - 1
        ))
    })
}

impl WriterStatus {
    /// Notes the number of offsets in `logs` that the table lacks, and returns it. `is_complete` says that they are all
    /// partitions.
    pub(crate) fn update_lag(&mut self, logs: &[(i32, Range<i64>)], is_complete: bool) -> u64 {
        let Some(table) = &self.table else { return 0 };
        let lacking = table.version.progress.lacking(logs);
        let lag = lacking
            .map(|(_, offsets)| offsets.end.abs_diff(offsets.start))
            .sum();
        self.lag_offsets = (is_complete || lag > 0).then_some(lag);
        if is_complete && lag == 0 {
            (self.behind_since, self.record_age) = (None, Duration::ZERO);
        } else {
            self.behind_since.get_or_insert_with(Instant::now);
        }
        lag
    }

    pub(crate) fn forget_table(&mut self) {
        (self.table, self.lag_offsets, self.behind_since) = (None, None, None);
    }

    pub(crate) fn lag(&self) -> Duration {
        self.behind_since
            .map_or(Duration::ZERO, |since| since.elapsed().max(self.record_age))
    }
}
