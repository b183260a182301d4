//! Joins files by copying their encoded row groups, which takes almost no CPU time.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{LogicalType, Type as PhysicalType};
use parquet::column::writer::ColumnCloseResult;
use parquet::file::metadata::ParquetMetaDataReader;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::ColumnDescriptor;

use super::file::declare_type_order;
use super::leaf::array;
use super::{ColumnStats, DataError, DataFile};

/// Joins one or more files of one schema id, whose checksums the caller has verified. `stats` has the columns of each.
pub fn concatenate(
    files: Vec<Bytes>,
    stats: &[Vec<ColumnStats>],
    schema_id: i32,
) -> Result<DataFile, DataError> {
    let footer = |file: &Bytes| ParquetMetaDataReader::new().parse_and_finish(file);
    let schema = footer(&files[0])?.file_metadata().schema_descr_ptr();
    // The offsets in the footer become longer.
    let output = Vec::with_capacity(files.iter().map(|file| file.len() + file.len() / 16).sum());
    let mut writer = SerializedFileWriter::new(output, schema.root_schema_ptr(), Arc::default())?;
    let mut rows = 0;
    for file in files {
        for source in footer(&file)?.row_groups() {
            let mut group = writer.next_row_group()?;
            for chunk in source.columns() {
                let written = ColumnCloseResult {
                    bytes_written: chunk.compressed_size() as u64,
                    rows_written: source.num_rows() as u64,
                    metadata: chunk.clone(),
                    bloom_filter: None,
                    column_index: None,
                    offset_index: None,
                };
                group.append_column(&file, written)?;
            }
            rows += group.close()?.num_rows();
        }
    }
    let mut bytes = writer.into_inner()?;
    declare_type_order(&mut bytes, schema.num_columns());
    let columns = schema
        .columns()
        .iter()
        .filter_map(|column| combine(column, stats));
    Ok(DataFile {
        bytes: bytes.into(),
        schema_id,
        rows,
        columns: columns.collect(),
    })
}

/// The statistics of a column in all files. A bound is absent if a file with values lacks it.
fn combine(column: &ColumnDescriptor, stats: &[Vec<ColumnStats>]) -> Option<ColumnStats> {
    let id = column.get_basic_info().id();
    let parts = stats.iter().map(|file| file.iter().find(|part| part.id == id));
    let parts: Vec<_> = parts.collect::<Option<_>>()?;
    let filled = parts.iter().filter(|part| part.nulls < part.values);
    let lower: Option<Vec<_>> = filled.clone().map(|part| part.lower.clone()).collect();
    let upper: Option<Vec<_>> = filled.map(|part| part.upper.clone()).collect();
    Some(ColumnStats {
        id,
        bytes: parts.iter().map(|part| part.bytes).sum(),
        values: parts.iter().map(|part| part.values).sum(),
        nulls: parts.iter().map(|part| part.nulls).sum(),
        nans: parts.iter().map(|part| part.nans).sum(),
        lower: lower.into_iter().flatten().min_by(|a, b| compare(column, a, b)),
        upper: upper.into_iter().flatten().max_by(|a, b| compare(column, a, b)),
    })
}

/// Orders two bounds in Iceberg's single-value encoding.
fn compare(column: &ColumnDescriptor, a: &[u8], b: &[u8]) -> Ordering {
    let decimal = |bytes: &[u8]| {
        let sign = i128::from(bytes[0] as i8 >> 7);
        bytes.iter().fold(sign, |sum, &byte| sum << 8 | i128::from(byte))
    };
    match (column.logical_type_ref(), column.physical_type()) {
        (Some(LogicalType::Decimal(_)), _) => decimal(a).cmp(&decimal(b)),
        (_, PhysicalType::INT32) => i32::from_le_bytes(array(a)).cmp(&i32::from_le_bytes(array(b))),
        (_, PhysicalType::INT64) => i64::from_le_bytes(array(a)).cmp(&i64::from_le_bytes(array(b))),
        (_, PhysicalType::FLOAT) => f32::from_le_bytes(array(a)).total_cmp(&f32::from_le_bytes(array(b))),
        (_, PhysicalType::DOUBLE) => f64::from_le_bytes(array(a)).total_cmp(&f64::from_le_bytes(array(b))),
        _ => a.cmp(b),
    }
}
