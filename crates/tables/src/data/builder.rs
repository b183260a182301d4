//! Turns each record into exactly one row, and decides where a file ends.

use std::sync::Arc;

use schemas::rows::{Row, RowField, max_row_bytes};
use schemas::tasks::TaskRunner;

use super::conversion::misfit;
use super::file::FileWriter;
use super::leaf::Levels;
use super::parquet_schema::parquet_schema;
use super::readings::{History, Readings};
use super::schema::KAFKA_LEAVES;
use super::shred::{KafkaColumns, Plan};
use super::{DataError, DataFile, MAX_HEADERS, SchemaLookup, SourceRecord, TableSchema, ValueFormat};
use crate::memory::{file_bytes, row_group_bytes};

/// A file ends when it has less room than this for another row group.
const MIN_ROW_GROUP_BYTES: usize = 4 << 20;
/// The most source types whose plans are kept.
const MAX_PLANS: usize = 64;

/// The plan for a source type under the table's current schema, or why it has none.
#[derive(Debug)]
struct KnownPlan {
    source_id: i32,
    fields: Arc<Vec<RowField>>,
    plan: Result<Plan, String>,
}

/// Writes records into data files, and evolves the table's schema as they need it.
#[derive(Debug)]
pub struct FileBuilder {
    schema: TableSchema,
    file: Option<FileWriter>,
    finished: Vec<DataFile>,
    plans: Vec<KnownPlan>,
    /// The subject's versions, once values without a schema id have needed them.
    history: Option<Arc<History>>,
    error_rows: u64,
    last_error: Option<String>,
}

/// The result of writing a value to its columns: whether they lack some of its data, or the text for `kafka_error`.
type Written = Result<bool, String>;

impl FileBuilder {
    /// Creates a builder for a table that has these columns.
    pub fn new(schema: TableSchema) -> Self {
        Self {
            schema,
            file: None,
            finished: Vec::new(),
            plans: Vec::new(),
            history: None,
            error_rows: 0,
            last_error: None,
        }
    }

    /// Appends one row per record, in order. Returns the files that were finished: at about 32 MiB, and before the schema
    /// changes.
    ///
    /// A record that cannot be converted becomes a row with `kafka_value` and `kafka_error`. After an error, discard the builder
    /// and retry later. Every call must pass the same `schemas`.
    pub fn append(
        &mut self,
        records: &[SourceRecord],
        format: ValueFormat,
        schemas: &dyn SchemaLookup,
        runner: &dyn TaskRunner,
    ) -> Result<Vec<DataFile>, DataError> {
        if format == ValueFormat::LatestSchema && self.history.is_none() {
            self.history = Some(Arc::new(History::load(schemas, runner)?));
        }
        let history = self.history.clone().unwrap_or_default();
        let mut readings = Readings::new(records, format, &history, schemas, runner);
        for (index, record) in records.iter().enumerate() {
            let timestamp_micros = record.timestamp_ms.and_then(|millis| millis.checked_mul(1000));
            let written = match (record.timestamp_ms, &record.value) {
                _ if record.has_too_many_headers => {
                    Some(Err(format!("the record has more than {MAX_HEADERS} headers")))
                }
                (Some(millis), _) if timestamp_micros.is_none() => {
                    Some(Err(format!("the record's timestamp {millis} is out of range")))
                }
                (_, Some(value)) if format != ValueFormat::Raw => {
                    let written = readings.with_row(index, |schema, source_id, row| {
                        let written = self.write_row(source_id, row, value.len())?;
                        Ok(written.map_err(|reason| misfit(schema, &reason)))
                    });
                    Some(written?)
                }
                _ => None,
            };
            let leaves = &mut open(&mut self.file, &self.schema)?.buffered.leaves;
            if !matches!(written, Some(Ok(_))) {
                for leaf in &mut leaves[KAFKA_LEAVES..] {
                    leaf.push_null(Levels::default());
                }
            }
            let value = record.value.as_deref().filter(|_| written != Some(Ok(false)));
            let error = written.and_then(Result::err);
            let columns = KafkaColumns {
                record,
                timestamp_micros,
                value,
                error: error.as_deref(),
            };
            columns.shred(leaves);
            if error.is_some() {
                (self.error_rows, self.last_error) = (self.error_rows + 1, error);
            }
            self.end_row()?;
        }
        Ok(std::mem::take(&mut self.finished))
    }

    /// The number of rows with a `kafka_error`, and the last one.
    pub fn error_rows(&self) -> (u64, Option<&str>) {
        (self.error_rows, self.last_error.as_deref())
    }

    /// The table's schema, and the last file unless it would be empty.
    pub fn finish(mut self) -> Result<(TableSchema, Option<DataFile>), DataError> {
        self.end_file()?;
        Ok((self.schema, self.finished.pop()))
    }

    fn write_row(&mut self, source_id: i32, row: Row<'_>, size: usize) -> Result<Written, DataError> {
        let known = self
            .plans
            .iter()
            .position(|known| known.source_id == source_id && known.fields == *row.fields);
        let index = known.map_or_else(|| self.add_plan(source_id, row.fields), Ok)?;
        let known = &mut self.plans[index];
        // The batch's other rows then compare by address.
        known.fields = Arc::clone(row.fields);
        let plan = match &known.plan {
            Ok(plan) => plan,
            Err(reason) => return Ok(Err(reason.clone())),
        };
        let (file, max_entries) = (open(&mut self.file, &self.schema)?, max_row_bytes(size) / 4);
        Ok(if plan.shred(row.bytes, &mut file.buffered.leaves, max_entries) {
            Ok(row.is_partial)
        } else {
            Err(format!("its row has more than {max_entries} values and nulls"))
        })
    }

    /// Evolves the schema for a source type, and returns the index of its plan.
    fn add_plan(&mut self, source_id: i32, fields: &Arc<Vec<RowField>>) -> Result<usize, DataError> {
        let plan = match self.schema.evolve(fields, source_id) {
            Ok((evolved, placements)) => {
                if evolved.id != self.schema.id {
                    self.end_file()?;
                }
                if evolved != self.schema {
                    self.plans.clear();
                    self.schema = evolved;
                }
                Ok(Plan::new(&self.schema.columns, fields, &placements))
            }
            Err(reason) => Err(reason),
        };
        self.plans.truncate(MAX_PLANS - 1);
        self.plans.push(KnownPlan {
            source_id,
            fields: Arc::clone(fields),
            plan,
        });
        Ok(self.plans.len() - 1)
    }

    fn end_row(&mut self) -> Result<(), DataError> {
        let file = open(&mut self.file, &self.schema)?;
        file.buffered.rows += 1;
        if file.buffered.bytes() >= row_group_bytes().min(file_bytes().saturating_sub(file.written_bytes())) {
            file.end_row_group()?;
            if file.written_bytes() + MIN_ROW_GROUP_BYTES > file_bytes() {
                self.end_file()?;
            }
        }
        Ok(())
    }

    fn end_file(&mut self) -> Result<(), DataError> {
        if let Some(file) = self.file.take() {
            self.finished.push(file.finish(self.schema.id)?);
        }
        Ok(())
    }
}

/// The current file. It is begun with its first row, so none is empty.
fn open<'a>(file: &'a mut Option<FileWriter>, schema: &TableSchema) -> Result<&'a mut FileWriter, DataError> {
    Ok(match file {
        Some(file) => file,
        None => file.insert(FileWriter::new(parquet_schema(schema)?)?),
    })
}
