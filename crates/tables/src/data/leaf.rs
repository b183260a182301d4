//! The buffered values and levels of one primitive column, and their way into and out of Parquet.

use bytes::Bytes;
use parquet::basic::Type as PhysicalType;
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{ByteArray, DataType};
use parquet::errors::{ParquetError, Result};
use parquet::schema::types::ColumnDescriptor;

/// The levels or rows that are converted to the library's types at once. Those take up to 32 bytes for an empty string.
const CHUNK: usize = 4096;

/// The position of a value or a null within its row.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Levels {
    /// The number of optional and repeated ancestors that are present.
    pub(super) definition: u8,
    /// The depth of the list in which it starts a new element, or 0 at the start of a row.
    pub(super) repetition: u8,
}

/// The lengths of a leaf's levels and data.
pub(super) type LeafMark = (usize, usize);

#[derive(Clone, Debug)]
pub(super) struct Leaf {
    pub(super) physical_type: PhysicalType,
    /// The size of each value. `None` if it is preceded by its length, in four bytes.
    pub(super) width: Option<usize>,
    max_definition: u8,
    is_repeated: bool,
    definitions: Vec<u8>,
    /// Empty outside lists and maps.
    repetitions: Vec<u8>,
    /// The values in Parquet's plain encoding, but with a byte for each boolean.
    data: Vec<u8>,
}

fn split_values(mut data: &[u8], width: Option<usize>) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = match width {
            Some(width) => width,
            None => u32::from_le_bytes(array(data.split_off(..4)?)) as usize,
        };
        data.split_off(..length)
    })
}

pub(super) fn array<const N: usize>(value: &[u8]) -> [u8; N] {
    value.try_into().expect("a value has the width of its column")
}

impl Leaf {
    pub(super) fn new(column: &ColumnDescriptor) -> Self {
        Self {
            physical_type: column.physical_type(),
            width: match column.physical_type() {
                PhysicalType::BOOLEAN => Some(1),
                PhysicalType::INT32 | PhysicalType::FLOAT => Some(4),
                PhysicalType::INT64 | PhysicalType::DOUBLE => Some(8),
                PhysicalType::INT96 | PhysicalType::FIXED_LEN_BYTE_ARRAY => {
                    Some(column.type_length().max(1) as usize)
                }
                PhysicalType::BYTE_ARRAY => None,
            },
            max_definition: column.max_def_level() as u8,
            is_repeated: column.max_rep_level() > 0,
            definitions: Vec::new(),
            repetitions: Vec::new(),
            data: Vec::new(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.definitions.len() + self.repetitions.len() + self.data.len()
    }

    /// The values that are not null.
    pub(super) fn values(&self) -> impl Iterator<Item = &[u8]> {
        split_values(&self.data, self.width)
    }

    pub(super) fn push_null(&mut self, levels: Levels) {
        self.definitions.push(levels.definition);
        if self.is_repeated {
            self.repetitions.push(levels.repetition);
        }
    }

    /// Adds a value, or else a null at `levels`.
    pub(super) fn push(&mut self, value: Option<&[u8]>, mut levels: Levels) {
        if let Some(value) = value {
            levels.definition = self.max_definition;
            self.push_data(value);
        }
        self.push_null(levels);
    }

    fn push_data(&mut self, value: &[u8]) {
        if self.width.is_none() {
            self.data.extend_from_slice(&(value.len() as u32).to_le_bytes());
        }
        self.data.extend_from_slice(value);
    }

    pub(super) fn mark(&self) -> LeafMark {
        (self.definitions.len(), self.data.len())
    }

    /// Removes what was added after `mark`.
    pub(super) fn rewind(&mut self, (levels, data): LeafMark) {
        self.definitions.truncate(levels);
        self.repetitions.truncate(levels);
        self.data.truncate(data);
        // Otherwise each column could keep the memory of another rejected row.
        for buffer in [&mut self.definitions, &mut self.repetitions, &mut self.data] {
            buffer.shrink_to(2 * buffer.len());
        }
    }

    /// Drops the rows for which `removed` is true.
    pub(super) fn remove_rows(&mut self, removed: &[bool]) {
        let (repetitions, data) = (
            std::mem::take(&mut self.repetitions),
            std::mem::take(&mut self.data),
        );
        let (mut values, mut begun_rows) = (split_values(&data, self.width), 0);
        for (index, definition) in std::mem::take(&mut self.definitions).into_iter().enumerate() {
            let repetition = repetitions.get(index).copied().unwrap_or(0);
            begun_rows += usize::from(repetition == 0);
            let value = (definition == self.max_definition)
                .then(|| values.next())
                .flatten();
            if !removed[begun_rows - 1] {
                self.push(
                    value,
                    Levels {
                        definition,
                        repetition,
                    },
                );
            }
        }
    }

    /// Adds the rows of another buffer for the same column.
    pub(super) fn append(&mut self, other: Self) {
        self.definitions.extend(other.definitions);
        self.repetitions.extend(other.repetitions);
        self.data.extend(other.data);
    }

    /// Moves the rows into a column chunk, and frees their memory.
    pub(super) fn drain_into(&mut self, writer: &mut ColumnWriter<'_>) -> Result<()> {
        let data = Bytes::from(std::mem::take(&mut self.data));
        let values = split_values(&data, self.width);
        match writer {
            ColumnWriter::BoolColumnWriter(writer) => self.write(writer, values.map(|value| value == [1])),
            ColumnWriter::Int32ColumnWriter(writer) => {
                self.write(writer, values.map(array).map(i32::from_le_bytes))
            }
            ColumnWriter::Int64ColumnWriter(writer) => {
                self.write(writer, values.map(array).map(i64::from_le_bytes))
            }
            ColumnWriter::FloatColumnWriter(writer) => {
                self.write(writer, values.map(array).map(f32::from_le_bytes))
            }
            ColumnWriter::DoubleColumnWriter(writer) => {
                self.write(writer, values.map(array).map(f64::from_le_bytes))
            }
            ColumnWriter::ByteArrayColumnWriter(writer) => {
                self.write(writer, values.map(|value| data.slice_ref(value).into()))
            }
            ColumnWriter::FixedLenByteArrayColumnWriter(writer) => self.write(
                writer,
                values.map(|value| ByteArray::from(data.slice_ref(value)).into()),
            ),
            ColumnWriter::Int96ColumnWriter(_) => Err(no_int96()),
        }
    }

    fn write<T: DataType>(
        &mut self,
        writer: &mut ColumnWriterImpl<'_, T>,
        mut values: impl Iterator<Item = T::T>,
    ) -> Result<()> {
        let (definitions, repetitions) = (
            std::mem::take(&mut self.definitions),
            std::mem::take(&mut self.repetitions),
        );
        let widen = |levels: &[u8]| levels.iter().copied().map(i16::from).collect::<Vec<_>>();
        let mut start = 0;
        while start < definitions.len() {
            let mut end = definitions.len().min(start + CHUNK);
            // The library takes only whole rows.
            while repetitions.get(end).is_some_and(|&level| level > 0) {
                end += 1;
            }
            let levels = widen(&definitions[start..end]);
            let present = levels
                .iter()
                .filter(|&&level| level == i16::from(self.max_definition))
                .count();
            let mut chunk = Vec::with_capacity(present);
            chunk.extend(values.by_ref().take(present));
            writer.write_batch(
                &chunk,
                Some(&levels),
                repetitions.get(start..end).map(widen).as_deref(),
            )?;
            start = end;
        }
        Ok(())
    }

    /// Adds the rows of a column chunk, and returns their number.
    pub(super) fn fill_from(&mut self, reader: ColumnReader) -> Result<usize> {
        match reader {
            ColumnReader::BoolColumnReader(reader) => self.read(reader, |value| [u8::from(value)]),
            ColumnReader::Int32ColumnReader(reader) => self.read(reader, i32::to_le_bytes),
            ColumnReader::Int64ColumnReader(reader) => self.read(reader, i64::to_le_bytes),
            ColumnReader::FloatColumnReader(reader) => self.read(reader, f32::to_le_bytes),
            ColumnReader::DoubleColumnReader(reader) => self.read(reader, f64::to_le_bytes),
            ColumnReader::ByteArrayColumnReader(reader) => self.read(reader, |value| value),
            ColumnReader::FixedLenByteArrayColumnReader(reader) => self.read(reader, |value| value),
            ColumnReader::Int96ColumnReader(_) => Err(no_int96()),
        }
    }

    fn read<T: DataType, B: AsRef<[u8]>>(
        &mut self,
        mut reader: ColumnReaderImpl<T>,
        encode: impl Fn(T::T) -> B,
    ) -> Result<usize> {
        let mut total = 0;
        loop {
            let (mut definitions, mut repetitions, mut values) = (Vec::new(), Vec::new(), Vec::new());
            let (rows, _, levels) =
                reader.read_records(CHUNK, Some(&mut definitions), Some(&mut repetitions), &mut values)?;
            if levels == 0 {
                return Ok(total + rows);
            }
            total += rows;
            self.definitions
                .extend(definitions.iter().map(|&level| level as u8));
            self.repetitions
                .extend(repetitions.iter().map(|&level| level as u8));
            for value in values {
                self.push_data(encode(value).as_ref());
            }
        }
    }
}

fn no_int96() -> ParquetError {
    ParquetError::General("Ottla writes no INT96 columns".to_owned())
}
