//! Turns each record into exactly one row.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use schemas::payload::RecordPart;
use schemas::rows::{Mapping, Row, RowField, RowOptions, max_row_bytes, without_envelope};
use schemas::tasks::TaskRunner;

use super::conversion::{Conversion, Decoder, Payload};
use super::evolution::Placement;
use super::leaf::{LeafMark, Levels};
use super::notices::Notices;
use super::open_files::OpenFiles;
use super::readings::{History, Readings};
use super::shred::{KafkaColumns, Plan};
use super::{
    ColumnNotice, DataError, DataFile, FileSplit, MAX_HEADERS, SchemaLookup, SourceRecord, TableSchema,
    ValueFormat,
};

/// The most source types whose plans are kept.
const MAX_PLANS: usize = 64;
/// The years 1 to 9999. Some engines fail on a column that has any other.
const READABLE_TIMESTAMPS_MS: Range<i64> = -62_135_596_800_000..253_402_300_800_000;
const PARTIAL_ROW: &str =
    "only it has the undeclared fields, repeated JSON keys or exact numbers of some records";
const UNREADABLE_KEY: &str =
    "a key does not fit the schema that it names, or the ACLs do not let the table use that schema";

/// The plan for a source type under the table's current schema, or why it has none.
#[derive(Debug)]
struct KnownPlan {
    source_id: i32,
    fields: Arc<Vec<RowField>>,
    plan: Result<(Plan, Vec<Placement>), String>,
}

/// Writes records into data files, and evolves the table's schema as they need it.
#[derive(Debug, Default)]
pub struct FileBuilder {
    schema: TableSchema,
    split: FileSplit,
    message: Option<String>,
    files: Option<OpenFiles>,
    finished: Vec<DataFile>,
    plans: Vec<KnownPlan>,
    marks: Vec<LeafMark>,
    /// The subject's versions, once values without a schema id have needed them.
    history: Option<Arc<History>>,
    error_rows: u64,
    last_error_row: Option<(i32, i64)>,
    notices: Notices,
}

/// The result of writing a value to its columns: whether they lack some of its data, or the text for `kafka_error`.
type Written = Result<bool, String>;

impl FileBuilder {
    /// Creates a builder for a table that has these columns.
    pub fn new(schema: TableSchema) -> Self {
        Self {
            schema,
            ..Self::default()
        }
    }

    /// Sets which rows may be in one file.
    pub fn with_split(self, split: FileSplit) -> Self {
        Self { split, ..self }
    }

    /// Names the message of the Protobuf values that have no schema id.
    pub fn with_message(self, message: Option<String>) -> Self {
        Self { message, ..self }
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
        let (history, options) = (self.history.clone().unwrap_or_default(), &self.row_options());
        let decoder = |part| Decoder {
            part,
            format,
            options,
            schemas,
            runner,
        };
        let (values, is_corrected) = (decoder(RecordPart::Value), options.mapping >= Mapping::V2);
        let mut readings = Readings::new(records, &history, values);
        let mut keys = is_corrected
            .then(|| framed_keys(records, decoder(RecordPart::Key)))
            .transpose()?;
        for (index, record) in records.iter().enumerate() {
            let mut timestamp_ms = record.timestamp_ms;
            if is_corrected
                && timestamp_ms
                    .take_if(|ms| !READABLE_TIMESTAMPS_MS.contains(ms))
                    .is_some()
            {
                self.notices
                    .add_null("kafka_timestamp", "a timestamp is outside the years 1 to 9999");
            }
            let overflowing = timestamp_ms.take_if(|ms| ms.checked_mul(1000).is_none());
            let written = match (overflowing, &record.value) {
                _ if record.has_too_many_headers => {
                    Some(Err(format!("the record has more than {MAX_HEADERS} headers")))
                }
                (Some(millis), _) => Some(Err(format!("the record's timestamp {millis} is out of range"))),
                (_, Some(value)) if format != ValueFormat::Raw => {
                    let written = readings.with_row(index, |schema, source_id, row| {
                        let written = self.write_row(source_id, row, value.len(), timestamp_ms)?;
                        Ok(written.map_err(|reason| values.misfit(schema, &reason)))
                    });
                    Some(written?)
                }
                _ => None,
            };
            let key_text = match (&mut keys, &record.key) {
                (Some(keys), Some(key)) => self.key_text(keys, index, key)?,
                _ => None,
            };
            let files = open(&mut self.files, &self.schema, &self.split)?;
            let (kafka_leaves, value_leaves) = files
                .leaves(timestamp_ms)
                .split_at_mut(self.schema.kafka_leaves());
            if !matches!(written, Some(Ok(_))) {
                for leaf in value_leaves {
                    leaf.push_null(Levels::default());
                }
            }
            let value = record.value.as_deref().filter(|_| written != Some(Ok(false)));
            let error = written.and_then(Result::err);
            let columns = KafkaColumns {
                record,
                timestamp_micros: timestamp_ms.map(|ms| ms * 1000),
                value,
                error: error.as_deref(),
                key_text,
            };
            columns.shred(kafka_leaves);
            if error.is_some() {
                self.error_rows += 1;
                self.last_error_row = Some((record.partition, record.offset));
            }
            files.end_row(&mut self.finished)?;
        }
        Ok(std::mem::take(&mut self.finished))
    }

    /// The number of rows with a `kafka_error`, and the partition and offset of the last one.
    pub fn error_rows(&self) -> (u64, Option<(i32, i64)>) {
        (self.error_rows, self.last_error_row)
    }

    /// The columns that do not show what a consumer sees in the records so far.
    pub fn notices(&self) -> &BTreeSet<ColumnNotice> {
        &self.notices.0
    }

    /// The table's schema, and the remaining files.
    pub fn finish(mut self) -> Result<(TableSchema, Vec<DataFile>), DataError> {
        self.end_files()?;
        Ok((self.schema, self.finished))
    }

    fn row_options(&self) -> RowOptions {
        let mut tags = self.schema.columns.iter().flat_map(|column| &column.origin.tags);
        RowOptions {
            mapping: self.schema.mapping(),
            message: self.message.clone(),
            known_message: tags
                .find(|tag| tag.number.is_some())
                .map(|tag| tag.message.clone()),
            ..RowOptions::default()
        }
    }

    fn key_text<'a>(
        &mut self,
        keys: &'a mut Conversion<'_>,
        index: usize,
        key: &'a [u8],
    ) -> Result<Option<&'a str>, DataError> {
        let Some((_, converted)) = keys.row(index)? else {
            // A small binary number is valid UTF-8 too.
            let text = str::from_utf8(key).ok().filter(|_| !key.starts_with(&[0]));
            return Ok(text.map(without_envelope));
        };
        let json = converted.ok().and_then(|(_, row)| row.json());
        if json.is_none() {
            self.notices.add_null("kafka_key_text", UNREADABLE_KEY);
        }
        Ok(json)
    }

    fn write_row(
        &mut self,
        source_id: i32,
        row: Row<'_>,
        size: usize,
        timestamp_ms: Option<i64>,
    ) -> Result<Written, DataError> {
        let known = self
            .plans
            .iter()
            .position(|known| known.source_id == source_id && known.fields == *row.fields);
        let index = known.map_or_else(|| self.add_plan(source_id, row.fields), Ok)?;
        let known = &mut self.plans[index];
        // The batch's other rows then compare by address.
        if !Arc::ptr_eq(&known.fields, row.fields) {
            known.fields = Arc::clone(row.fields);
        }
        let (plan, placements) = match &known.plan {
            Ok(plan) => plan,
            Err(reason) => return Ok(Err(reason.clone())),
        };
        let leaves = open(&mut self.files, &self.schema, &self.split)?.leaves(timestamp_ms);
        let max_entries = max_row_bytes(size) / 4;
        if !plan.shred(row.bytes, leaves, max_entries, &mut self.marks) {
            return Ok(Err(format!(
                "its row has more than {max_entries} values and nulls"
            )));
        }
        let unfit = row.unfit_fields();
        if row.is_partial && unfit.is_empty() {
            self.notices.add_null("kafka_value", PARTIAL_ROW);
        }
        for (field, reason) in unfit {
            self.notices
                .add_null(&self.schema.path(placements, &field), &reason.to_string());
        }
        Ok(Ok(row.is_partial))
    }

    /// Evolves the schema for a source type, and returns the index of its plan.
    fn add_plan(&mut self, source_id: i32, fields: &Arc<Vec<RowField>>) -> Result<usize, DataError> {
        let plan = match self.schema.evolve(fields, source_id) {
            Ok((evolved, placements)) => {
                self.notices.check_type(
                    "",
                    &evolved.columns,
                    fields,
                    &placements,
                    source_id,
                    self.schema.last_column_id,
                );
                if evolved.id != self.schema.id {
                    self.end_files()?;
                }
                if evolved != self.schema {
                    self.plans.clear();
                    self.schema = evolved;
                }
                Ok((Plan::new(&self.schema, fields, &placements), placements))
            }
            Err(reason) => {
                self.notices
                    .add_null("", &format!("records become error rows, because {reason}"));
                Err(reason)
            }
        };
        self.plans.truncate(MAX_PLANS - 1);
        self.plans.push(KnownPlan {
            source_id,
            fields: Arc::clone(fields),
            plan,
        });
        Ok(self.plans.len() - 1)
    }

    fn end_files(&mut self) -> Result<(), DataError> {
        if let Some(files) = self.files.take() {
            self.finished.extend(files.finish()?);
        }
        Ok(())
    }
}

/// The conversion of the keys that name a schema.
fn framed_keys<'a>(records: &'a [SourceRecord], decoder: Decoder<'a>) -> Result<Conversion<'a>, DataError> {
    let (mut payloads, mut last_id, mut is_schema) = (Vec::with_capacity(records.len()), None, false);
    for record in records {
        let framed = record
            .key
            .as_deref()
            .and_then(|key| record.framed(RecordPart::Key, key));
        if let Some(id) = framed.as_ref().map(|framed| framed.identifier)
            && last_id.replace(id) != Some(id)
        {
            is_schema = decoder.schemas.is_key_schema(id)?;
        }
        payloads.push(framed.filter(|_| is_schema).map(Payload::from));
    }
    Ok(Conversion::new(payloads.into_iter(), decoder))
}

/// The files of the current schema.
fn open<'a>(
    files: &'a mut Option<OpenFiles>,
    schema: &TableSchema,
    split: &FileSplit,
) -> Result<&'a mut OpenFiles, DataError> {
    Ok(match files {
        Some(files) => files,
        None => files.insert(OpenFiles::new(schema, split.clone())?),
    })
}
