//! Decides which file gets a row, and where row groups and files end.
//!
//! All days share the memory of one row group and one file. Rows wait in a buffer for their day, and get their file only when
//! that memory is full, because the sizes of the days are known by then.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;

use parquet::errors::Result;
use parquet::schema::types::SchemaDescriptor;

use super::file::{FileWriter, RowGroup};
use super::leaf::Leaf;
use super::parquet_schema::parquet_schema;
use super::{DataFile, TableSchema};
use crate::memory::{file_bytes, row_group_bytes};

const DAY_MS: i64 = 86_400_000;
/// A file ends when the open files leave less room than this for more row groups.
const MIN_ROW_GROUP_BYTES: usize = 4 << 20;
/// What an open file counts as besides its contents. A day with fewer bytes is small.
const FILE_OVERHEAD_BYTES: usize = 32 << 10;
/// If more days than this are small, they share files. Otherwise scattered timestamps would give a file per record.
const MAX_SMALL_DAYS: usize = 8;

/// Which rows may be in one file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum FileSplit {
    /// All. The files and their rows are in the order of the records.
    #[default]
    None,
    /// Those of one day in UTC, or of many small days.
    ByDay {
        /// The timestamps within the table's retention. Only days in the same quarter of it share a file, because a file expires
        /// with its newest row.
        retained_ms: Option<Range<i64>>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum FileKey {
    /// `None` for rows without a timestamp, and for all rows if files are not split.
    Day(Option<i64>),
    /// A quarter of the retention, or 4 for the future.
    Shared(i64),
}

#[derive(Debug)]
struct DayBuffer {
    day: Option<i64>,
    group: RowGroup,
    bytes: usize,
}

/// The unfinished files of one schema id.
#[derive(Debug)]
pub(super) struct OpenFiles {
    schema: SchemaDescriptor,
    schema_id: i32,
    split: FileSplit,
    buffers: Vec<DayBuffer>,
    /// The position of each day in `buffers`.
    positions: BTreeMap<Option<i64>, usize>,
    /// The position of the last row's buffer.
    current: usize,
    /// How many more bytes the buffers may take.
    room: usize,
    files: BTreeMap<FileKey, FileWriter>,
}

impl OpenFiles {
    pub(super) fn new(schema: &TableSchema, split: FileSplit) -> Result<Self> {
        Ok(Self {
            schema: SchemaDescriptor::new(parquet_schema(schema)?),
            schema_id: schema.id,
            split,
            buffers: Vec::new(),
            positions: BTreeMap::new(),
            current: 0,
            room: row_group_bytes(),
            files: BTreeMap::new(),
        })
    }

    /// The columns for the next row. [`Self::end_row`] must follow, so that no file is empty.
    pub(super) fn leaves(&mut self, timestamp_ms: Option<i64>) -> &mut [Leaf] {
        let day = timestamp_ms
            .filter(|_| matches!(self.split, FileSplit::ByDay { .. }))
            .map(|ms| ms.div_euclid(DAY_MS));
        if self
            .buffers
            .get(self.current)
            .is_none_or(|buffer| buffer.day != day)
        {
            self.current = *self.positions.entry(day).or_insert_with(|| {
                let group = RowGroup::new(&self.schema);
                self.room = self.room.saturating_sub(size_of_val(&group.leaves[..]));
                self.buffers.push(DayBuffer { day, group, bytes: 0 });
                self.buffers.len() - 1
            });
        }
        &mut self.buffers[self.current].group.leaves
    }

    pub(super) fn end_row(&mut self, finished: &mut Vec<DataFile>) -> Result<()> {
        let buffer = &mut self.buffers[self.current];
        let before = std::mem::replace(&mut buffer.bytes, buffer.group.bytes());
        buffer.group.rows += 1;
        self.room = self.room.saturating_sub(buffer.bytes - before);
        if self.room > 0 {
            return Ok(());
        }
        self.write_buffers()?;
        let size = |file: &FileWriter| file.written_bytes() + FILE_OVERHEAD_BYTES;
        let mut total: usize = self.files.values().map(size).sum();
        while total + MIN_ROW_GROUP_BYTES > file_bytes()
            && let Some((&largest, _)) = self.files.iter().max_by_key(|(_, file)| size(file))
        {
            let file = self.files.remove(&largest).expect("the file was just found");
            total -= size(&file);
            finished.push(file.finish(self.schema_id)?);
        }
        self.room = row_group_bytes().min(file_bytes() - total);
        Ok(())
    }

    fn write_buffers(&mut self) -> Result<()> {
        let is_small = |buffer: &DayBuffer| buffer.bytes < FILE_OVERHEAD_BYTES;
        let is_scattered = self.buffers.iter().filter(|buffer| is_small(buffer)).count() > MAX_SMALL_DAYS;
        self.positions.clear();
        for buffer in self.buffers.drain(..) {
            let key = match (buffer.day, &self.split) {
                (Some(day), FileSplit::ByDay { retained_ms }) if is_scattered && is_small(&buffer) => {
                    FileKey::Shared(retained_ms.as_ref().map_or(0, |retained| {
                        let quarter_ms = (retained.end.saturating_sub(retained.start) / 4).max(1);
                        ((day * DAY_MS).saturating_sub(retained.start) / quarter_ms).clamp(0, 4)
                    }))
                }
                (day, _) => FileKey::Day(day),
            };
            let file = match self.files.entry(key) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(FileWriter::new(self.schema.root_schema_ptr())?),
            };
            file.buffered.append(buffer.group);
        }
        self.files.values_mut().try_for_each(FileWriter::end_row_group)
    }

    pub(super) fn finish(mut self) -> Result<Vec<DataFile>> {
        self.write_buffers()?;
        self.files
            .into_values()
            .map(|file| file.finish(self.schema_id))
            .collect()
    }
}
