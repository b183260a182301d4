//! Erases rows, so that no file of the table has their values after the delete delay.
//!
//! The table's writer does this in steps between its passes, because another task's commit would always lose against a busy
//! writer. Its progress is not stored: if the writer changes, the caller repeats the request.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use protocol::features::SAFE_DEFAULTS;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout};

use crate::directory::{ReadError, TableDirectory};
use crate::format::{DataFileInfo, FileName};
use crate::memory::turns_for;
use crate::removal::{self, TableFile};
use crate::sealing::MANIFESTS_PER_STEP;
use crate::status::WriterStatus;
use crate::version::{TableChange, TableVersion};
use crate::{data, erased_records};

/// The time after which a step commits what it has, so that records can be added.
const STEP_TIME: Duration = Duration::from_secs(10);
// The field ids of `kafka_partition` and `kafka_offset`.
const PARTITION_COLUMN: i32 = 1;
const OFFSET_COLUMN: i32 = 2;

/// What an erasure has done so far. The counts lack any commit whose outcome was unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ErasedRows {
    /// The rows that queries no longer return.
    pub rows: u64,
    /// The data files that were rewritten or dropped.
    pub files: u64,
    /// Whether it has ended.
    pub is_complete: bool,
}

/// Why an erasure has not ended. Some of its rows may be erased.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EraseError {
    /// The caller must act first.
    Rejected(String),
    /// The same request may succeed later.
    Unavailable(String),
}

impl From<ReadError> for EraseError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Lost(_) => Self::Rejected(error.into()),
            ReadError::Store(why) => Self::Unavailable(why),
        }
    }
}

/// What the callers share with the writer.
#[derive(Debug)]
pub(crate) struct EraseRequest {
    pub(crate) received: Instant,
    /// Partitions and offsets.
    rows: BTreeSet<(i32, i64)>,
    result: watch::Sender<Result<ErasedRows, EraseError>>,
}

/// See [`crate::TableWriters::erase`].
pub(crate) async fn request(
    status: &Mutex<WriterStatus>,
    rows: BTreeSet<(i32, i64)>,
    wait: Duration,
) -> Result<ErasedRows, EraseError> {
    let own = Arc::new(EraseRequest {
        received: Instant::now(),
        rows,
        result: watch::Sender::new(Ok(ErasedRows::default())),
    });
    let running = Arc::clone(status.lock().erasure.get_or_insert_with(|| Arc::clone(&own)));
    let (mut results, at_start) = (running.result.subscribe(), running.result.subscribe());
    let ended = results.wait_for(|result| !result.as_ref().is_ok_and(|erased| !erased.is_complete));
    let is_late = timeout(wait, ended).await.is_err();
    let is_stuck = is_late && !at_start.has_changed().unwrap_or_default();
    let failure = status.lock().failure.clone();
    match failure {
        Some((why, _)) if is_stuck => Err(EraseError::Unavailable(why)),
        _ if running.rows == own.rows => results.borrow().clone(),
        _ => Ok(ErasedRows::default()),
    }
}

/// The partitions and the offsets that a file's rows can have.
pub(crate) fn bounds(file: &DataFileInfo) -> (RangeInclusive<i32>, RangeInclusive<i64>) {
    fn of<T, const N: usize>(
        file: &DataFileInfo,
        id: i32,
        parse: fn([u8; N]) -> T,
    ) -> Option<RangeInclusive<T>> {
        let column = file.columns.iter().find(|column| column.id == id)?;
        let (lower, upper) = (column.lower.as_deref()?, column.upper.as_deref()?);
        Some(parse(lower.try_into().ok()?)..=parse(upper.try_into().ok()?))
    }
    (
        of(file, PARTITION_COLUMN, i32::from_le_bytes).unwrap_or(0..=i32::MAX),
        of(file, OFFSET_COLUMN, i64::from_le_bytes).unwrap_or(0..=i64::MAX),
    )
}

/// The state of an erasure in its writer.
pub(crate) struct Erasure {
    request: Arc<EraseRequest>,
    partitions: BTreeSet<i32>,
    /// The URLs of the data files and sealed manifests that have none of the rows. A merged file is new, and is checked again.
    checked: BTreeSet<String>,
    /// The sequence number before its first commit. A later file has no row that was position-deleted before the request.
    began_at: Option<u64>,
    /// Whether the metadata has the rows' positions.
    is_remembered: bool,
    /// What the current step has done, and when it must end.
    step: ErasedRows,
    deadline: Instant,
}

impl Erasure {
    pub(crate) fn new(request: Arc<EraseRequest>) -> Self {
        Self {
            partitions: request.rows.iter().map(|row| row.0).collect(),
            request,
            checked: BTreeSet::new(),
            began_at: None,
            is_remembered: false,
            step: ErasedRows::default(),
            deadline: Instant::now(),
        }
    }

    /// Notes files that have none of the rows.
    pub(crate) fn skip(&mut self, files: &[DataFileInfo]) {
        self.checked.extend(files.iter().map(|file| file.path.clone()));
    }

    /// Uploads the files of the next step, and returns the change to commit, if any.
    pub(crate) async fn prepare(
        &mut self,
        directory: TableDirectory<'_>,
        version: &TableVersion,
        turns: &Semaphore,
    ) -> Result<Option<TableChange>, EraseError> {
        let mut rows = self.request.rows.iter();
        if let Some((partition, offset)) = rows.find(|row| !version.progress.has_reached(row.0, row.1)) {
            return Err(EraseError::Rejected(format!(
                "the table has not reached offset {offset} of partition {partition}, so it could get that row later. \
                 Correct the list, or repeat this once the table has the row"
            )));
        }
        if !self.is_remembered && directory.host.image().metadata_version() >= SAFE_DEFAULTS {
            let remembered = erased_records::remember(directory, &version.progress, &self.request.rows);
            remembered.await.map_err(EraseError::Unavailable)?;
            self.is_remembered = true;
        }
        (self.step, self.deadline) = (ErasedRows::default(), Instant::now() + STEP_TIME);
        let mut change = TableChange {
            forgets_history: true,
            progress: self
                .is_remembered
                .then(|| version.progress.before_remembered_erasure()),
            ..TableChange::default()
        };
        let searched = self.search(directory, version, turns, &mut change).await;
        self.skip(&change.added);
        change.is_overwrite = !change.removed.is_empty();
        // The last commit rewrites nothing. After a quorum recovery, the writer may continue from any version with the highest
        // sequence number, and by then all of those lack the rows. Files that were rewritten before an error are
        // committed, and the next step meets the error again.
        self.step.is_complete = change.removed.is_empty() && searched?;
        Ok((self.step.is_complete || change.is_overwrite).then_some(change))
    }

    /// Tells the callers the result of a step on the version with this sequence number. Returns whether the erasure goes on.
    pub(crate) fn end_step(&mut self, sequence: u64, committed: Result<(), EraseError>) -> bool {
        let result = &self.request.result;
        if matches!(committed, Err(EraseError::Unavailable(_))) && result.receiver_count() > 0 {
            return true;
        }
        self.began_at = self
            .began_at
            .or_else(|| (self.step.files > 0).then_some(sequence));
        let before = result.borrow().clone().unwrap_or_default();
        let goes_on = committed.is_ok() && !self.step.is_complete;
        let _ = result.send_replace(committed.map(|()| ErasedRows {
            rows: before.rows + self.step.rows,
            files: before.files + self.step.files,
            ..self.step
        }));
        goes_on
    }

    /// Rewrites files until the step's time is over. Returns whether it has seen them all.
    async fn search(
        &mut self,
        directory: TableDirectory<'_>,
        version: &TableVersion,
        turns: &Semaphore,
        change: &mut TableChange,
    ) -> Result<bool, ReadError> {
        for manifest in &version.sealed {
            if self.checked.contains(&manifest.path) {
                continue;
            }
            if self.is_late() || change.rewritten.len() >= MANIFESTS_PER_STEP {
                return Ok(false);
            }
            let (entries, before) = (directory.manifest(&manifest.path).await?, change.removed.len());
            let files = removal::sealed_files(&entries);
            let searched = self.search_files(directory, files, turns, change).await;
            if change.removed.len() > before {
                change.rewritten.insert(manifest.path.clone(), entries);
            } else if matches!(searched, Ok(true)) {
                self.checked.insert(manifest.path.clone());
            }
            if !searched? {
                return Ok(false);
            }
        }
        self.search_files(directory, removal::files(version), turns, change)
            .await
    }

    fn is_late(&self) -> bool {
        Instant::now() >= self.deadline
    }

    fn may_have_rows(&self, file: &DataFileInfo) -> bool {
        let (partitions, offsets) = bounds(file);
        let within = |&partition: &i32| {
            self.request
                .rows
                .range((partition, *offsets.start())..=(partition, *offsets.end()))
        };
        !self.checked.contains(&file.path)
            && self
                .partitions
                .range(partitions)
                .flat_map(within)
                .next()
                .is_some()
    }

    /// Whether the file has rows that no query returns, so that the caller could not list them.
    fn has_hidden_rows(&self, file: TableFile<'_>) -> bool {
        let sequence = FileName::parse(&file.data.path).map_or(0, |name| name.sequence);
        file.deletes.is_some() && self.began_at.is_none_or(|began_at| sequence <= began_at)
    }

    /// Like [`Self::search`], for the files of one manifest. It handles at least one, however slow the store is.
    async fn search_files(
        &mut self,
        directory: TableDirectory<'_>,
        mut files: Vec<TableFile<'_>>,
        turns: &Semaphore,
        change: &mut TableChange,
    ) -> Result<bool, ReadError> {
        files.retain(|file| self.may_have_rows(file.data) || self.has_hidden_rows(*file));
        for (index, file) in files.into_iter().enumerate() {
            if index > 0 && self.is_late() {
                return Ok(false);
            }
            let _turns = turns.acquire_many(turns_for(2 * file.data.bytes as usize)).await;
            let mut loaded = file.read(directory).await?;
            let (contents, request) = (loaded.contents.clone(), Arc::clone(&self.request));
            let is_listed = move |partition, offset| request.rows.contains(&(partition, offset));
            let listed = removal::compute(directory, move || data::map_offsets(&contents, is_listed)).await?;
            if !listed.contains(&true) && !self.has_hidden_rows(file) {
                self.checked.insert(file.data.path.clone());
                continue;
            }
            for (is_removed, is_listed) in loaded.removed.iter_mut().zip(listed) {
                *is_removed |= is_listed;
            }
            let rows = removal::count(&loaded.removed).abs_diff(file.removed_count());
            removal::rewrite(directory, vec![loaded], change).await?;
            (self.step.rows, self.step.files) = (self.step.rows + rows, self.step.files + 1);
        }
        Ok(true)
    }
}
