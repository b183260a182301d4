//! Finds single rows in data files, and reads and writes Iceberg's position delete files.

use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{Compression, ZstdLevel};
use parquet::data_type::{ByteArray, ByteArrayType, Int64Type};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;

use super::DataError;
use super::leaf::{Leaf, array};
use super::merge::catch_panic;

// The places of columns among the leaves of a data file, and of a delete file.
const PARTITION_LEAF: usize = 0;
const OFFSET_LEAF: usize = 1;
const KEY_LEAF: usize = 3;
const POSITION_LEAF: usize = 1;

/// Iceberg reserves these field ids.
const DELETES_SCHEMA: &str =
    "message table { required binary file_path (STRING) = 2147483546; required int64 pos = 2147483545; }";
/// The number of rows whose path is passed to the library at once.
const CHUNK: usize = 1024;

/// Maps each row's values in some columns, which must have no nulls. The other columns are not decoded.
fn map_rows<const N: usize, T>(
    file: &Bytes,
    columns: [usize; N],
    map: impl Fn([&[u8]; N]) -> T,
) -> Result<Vec<T>, DataError> {
    catch_panic(|| {
        let reader = SerializedFileReader::new(file.clone())?;
        let footer = reader.metadata().file_metadata();
        let mut rows = Vec::with_capacity(footer.num_rows() as usize);
        for index in 0..reader.num_row_groups() {
            let group = reader.get_row_group(index)?;
            let mut leaves = columns.map(|column| Leaf::new(&footer.schema_descr().column(column)));
            for (leaf, column) in leaves.iter_mut().zip(columns) {
                leaf.fill_from(group.get_column_reader(column)?)?;
            }
            let mut values = leaves.each_ref().map(Leaf::values);
            for _ in 0..group.metadata().num_rows() {
                let row = values.each_mut().map(Iterator::next);
                if row.contains(&None) {
                    return Err(DataError("a row lacks its position or its key".to_owned()));
                }
                rows.push(map(row.map(Option::unwrap_or_default)));
            }
        }
        Ok(rows)
    })
}

/// Maps the partition and the offset of each row.
pub(crate) fn map_offsets<T>(file: &Bytes, map: impl Fn(i32, i64) -> T) -> Result<Vec<T>, DataError> {
    map_rows(file, [PARTITION_LEAF, OFFSET_LEAF], |[partition, offset]| {
        map(
            i32::from_le_bytes(array(partition)),
            i64::from_le_bytes(array(offset)),
        )
    })
}

/// Maps the partition and the key of each row. Every row must have a key.
pub(crate) fn map_keys<T>(file: &Bytes, map: impl Fn(i32, &[u8]) -> T) -> Result<Vec<T>, DataError> {
    map_rows(file, [PARTITION_LEAF, KEY_LEAF], |[partition, key]| {
        map(i32::from_le_bytes(array(partition)), key)
    })
}

/// Reads the delete file of a data file with `rows` rows. Returns for each of them whether it is removed.
pub(crate) fn read_deletes(file: &Bytes, rows: usize) -> Result<Vec<bool>, DataError> {
    let mut removed = vec![false; rows];
    for row in map_rows(file, [POSITION_LEAF], |[row]| i64::from_le_bytes(array(row)))? {
        let unknown = || DataError(format!("a delete file names row {row} of {rows}"));
        *removed.get_mut(row as usize).ok_or_else(unknown)? = true;
    }
    Ok(removed)
}

/// Returns the delete file for the `removed` rows of the data file at `url`.
pub(crate) fn write_deletes(url: &str, removed: &[bool]) -> Result<Bytes, DataError> {
    let rows: Vec<_> = (0_i64..)
        .zip(removed)
        .filter_map(|(row, is_removed)| is_removed.then_some(row))
        .collect();
    let properties = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_column_dictionary_enabled("pos".into(), false)
        .set_statistics_enabled(EnabledStatistics::None)
        .set_offset_index_disabled(true);
    let schema = Arc::new(parse_message_type(DELETES_SCHEMA)?);
    let mut writer = SerializedFileWriter::new(Vec::new(), schema, Arc::new(properties.build()))?;
    let mut group = writer.next_row_group()?;
    let mut column = group.next_column()?.expect("the schema has file_path");
    let paths = vec![ByteArray::from(url); CHUNK.min(rows.len())];
    for chunk in rows.chunks(CHUNK) {
        column
            .typed::<ByteArrayType>()
            .write_batch(&paths[..chunk.len()], None, None)?;
    }
    column.close()?;
    let mut column = group.next_column()?.expect("the schema has pos");
    column.typed::<Int64Type>().write_batch(&rows, None, None)?;
    column.close()?;
    group.close()?;
    Ok(writer.into_inner()?.into())
}
