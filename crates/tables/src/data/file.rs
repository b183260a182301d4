//! Writes one Parquet file in memory, a row group at a time.

use std::sync::Arc;

use parquet::basic::{Compression, Type as PhysicalType, ZstdLevel};
use parquet::errors::Result;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{SchemaDescriptor, TypePtr};

use super::DataFile;
use super::bounds::Bounds;
use super::leaf::Leaf;

/// The most columns with statistics in a manifest, as in Iceberg's own writer.
const STATS_COLUMNS: usize = 100;
/// A column whose distinct values exceed this continues without a dictionary, which is faster and compresses as well.
const DICTIONARY_BYTES: usize = 128 << 10;
/// The approximate memory of a column chunk's entry in the footer.
const CHUNK_METADATA_BYTES: usize = 512;

/// The rows that are not written yet.
#[derive(Debug)]
pub(super) struct RowGroup {
    pub(super) leaves: Vec<Leaf>,
    pub(super) rows: usize,
}

impl RowGroup {
    pub(super) fn new(schema: &SchemaDescriptor) -> Self {
        Self {
            leaves: schema.columns().iter().map(|column| Leaf::new(column)).collect(),
            rows: 0,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.leaves.iter().map(Leaf::bytes).sum()
    }

    pub(super) fn append(&mut self, other: Self) {
        if self.rows == 0 {
            *self = other;
            return;
        }
        self.rows += other.rows;
        for (leaf, added) in self.leaves.iter_mut().zip(other.leaves) {
            leaf.append(added);
        }
    }
}

#[derive(Debug)]
pub(super) struct FileWriter {
    pub(super) buffered: RowGroup,
    writer: SerializedFileWriter<Vec<u8>>,
    /// The statistics of some columns, with the index of their leaf.
    bounds: Vec<(usize, Bounds)>,
    rows: i64,
}

impl FileWriter {
    pub(super) fn new(schema: TypePtr) -> Result<Self> {
        let descriptor = SchemaDescriptor::new(schema.clone());
        let mut properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_dictionary_page_size_limit(DICTIONARY_BYTES)
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_offset_index_disabled(true);
        for column in descriptor.columns() {
            // Parquet's bounds leave out NaN, and a reader that ignores its count would skip rows that match.
            if matches!(column.physical_type(), PhysicalType::FLOAT | PhysicalType::DOUBLE) {
                properties =
                    properties.set_column_statistics_enabled(column.path().clone(), EnabledStatistics::None);
            }
        }
        let unrepeated =
            (0..descriptor.num_columns()).filter(|&leaf| descriptor.column(leaf).max_rep_level() == 0);
        Ok(Self {
            buffered: RowGroup::new(&descriptor),
            writer: SerializedFileWriter::new(Vec::new(), schema, Arc::new(properties.build()))?,
            bounds: unrepeated
                .take(STATS_COLUMNS)
                .map(|leaf| (leaf, Bounds::default()))
                .collect(),
            rows: 0,
        })
    }

    pub(super) fn schema(&self) -> &SchemaDescriptor {
        self.writer.schema_descr()
    }

    /// The size of the written row groups. Their metadata counts too, because it can exceed data that compresses well.
    pub(super) fn written_bytes(&self) -> usize {
        let chunks = self.writer.flushed_row_groups().len() * self.buffered.leaves.len();
        self.writer.bytes_written() + chunks * CHUNK_METADATA_BYTES
    }

    pub(super) fn end_row_group(&mut self) -> Result<()> {
        if self.buffered.rows == 0 {
            return Ok(());
        }
        for (leaf, bounds) in &mut self.bounds {
            bounds.add_rows(&self.buffered.leaves[*leaf]);
        }
        let mut group = self.writer.next_row_group()?;
        for leaf in &mut self.buffered.leaves {
            let mut column = group.next_column()?.expect("each leaf is a column of the schema");
            leaf.drain_into(column.untyped())?;
            column.close()?;
        }
        let written = group.close()?;
        for (leaf, bounds) in &mut self.bounds {
            bounds.add_chunk(written.column(*leaf));
        }
        self.rows += std::mem::take(&mut self.buffered.rows) as i64;
        Ok(())
    }

    pub(super) fn finish(mut self, schema_id: i32) -> Result<DataFile> {
        self.end_row_group()?;
        let schema = self.writer.schema_descr();
        let columns = self
            .bounds
            .into_iter()
            .map(|(leaf, bounds)| bounds.finish(&schema.column(leaf), self.rows));
        let columns = columns.collect();
        let mut bytes = self.writer.into_inner()?;
        declare_type_order(&mut bytes, self.buffered.leaves.len());
        bytes.shrink_to_fit();
        Ok(DataFile {
            bytes: bytes.into(),
            schema_id,
            rows: self.rows,
            columns,
        })
    }
}

/// Replaces the IEEE 754 column order, which the library declares for floats and older readers reject, with the type's order.
/// Those columns have no statistics, so their order means nothing.
pub(super) fn declare_type_order(file: &mut [u8], columns: usize) {
    // The orders are the footer's last field, each a Thrift union with an empty struct. A stop byte, the footer's length and
    // the magic number follow.
    const TYPE_ORDER: [u8; 3] = [0x1C, 0, 0];
    const IEEE_754_ORDER: [u8; 3] = [0x2C, 0, 0];
    let end = file.len() - 9;
    for order in file[..end].rchunks_exact_mut(3).take(columns) {
        assert!(
            *order == TYPE_ORDER || *order == IEEE_754_ORDER,
            "a footer ends with the column orders"
        );
        order.copy_from_slice(&TYPE_ORDER);
    }
}
