//! Chooses the schema that reads a record's value.
//!
//! Avro data without a schema id does not show its version, and another version often reads it without an error, but into the
//! wrong fields. It can also look like a prefix with a schema id. So a value gets a row only if all schemas that it fits give the
//! same one. Versions that only append fields to each other cannot disagree, and need no comparison.

use std::sync::Arc;

use schemas::payload::{RecordPart, SchemaIdentifier};
use schemas::rows::{Layout, Row};
use schemas::tasks::TaskRunner;

use super::conversion::{Conversion, Converted, Decoder, Payload};
use super::{DataError, SchemaLookup, SourceRecord, ValueFormat};

/// The number of a subject's newest versions that are tried for one value. Those with the same layout count once.
const MAX_VERSIONS: usize = 32;

const UNFRAMED: &str =
    "the value names no schema: it has neither a schema id as a prefix nor a valid __value_schema_id header";

const ADVICE: &str =
    "Name the schema in a __value_schema_id header, or permanently delete the versions that no record has";

/// A version that is tried.
#[derive(Debug, Default)]
struct Version {
    /// `None` for the latest.
    schema: Option<SchemaIdentifier>,
    /// The positions of the versions after this one that may disagree with it.
    rivals: Vec<usize>,
    /// The id of a version that may disagree with it, but cannot be parsed.
    unusable_rival: Option<i32>,
}

/// The versions of a subject, in the order in which they are tried.
#[derive(Debug)]
pub(super) struct History {
    versions: Vec<Version>,
    /// The ids of all versions, if there are several.
    ids: Vec<i32>,
}

impl Default for History {
    fn default() -> Self {
        Self {
            versions: vec![Version::default()],
            ids: Vec::new(),
        }
    }
}

/// A schema's layout, unless the schema is unusable.
fn layout_of(
    schema: Option<SchemaIdentifier>,
    schemas: &dyn SchemaLookup,
    runner: &dyn TaskRunner,
) -> Result<Option<Layout>, DataError> {
    let Ok((_, source)) = schemas.source(RecordPart::Value, schema) else {
        return Ok(None);
    };
    match source.layout(runner) {
        Err(error) if error.is_transient() => Err(DataError(error.message)),
        layout => Ok(layout.ok()),
    }
}

impl History {
    pub(super) fn load(schemas: &dyn SchemaLookup, runner: &dyn TaskRunner) -> Result<Self, DataError> {
        let (mut history, others) = (Self::default(), schemas.other_avro_ids());
        if others.is_empty() {
            return Ok(history);
        }
        // If the latest version is unusable, no other may stand in for it.
        let Some(layout) = layout_of(None, schemas, runner)? else {
            return Ok(history);
        };
        history
            .ids
            .extend(schemas.source(RecordPart::Value, None).ok().map(|(id, _)| id));
        history.ids.extend(&others);
        let mut layouts = vec![layout];
        for id in others {
            if layouts.len() == MAX_VERSIONS {
                break;
            }
            let schema = Some(SchemaIdentifier::Id(id));
            let Some(layout) = layout_of(schema, schemas, runner)? else {
                // Nothing is known about this version, so no value can be shown not to have it.
                for version in &mut history.versions {
                    version.unusable_rival = Some(id);
                }
                break;
            };
            if layouts.contains(&layout) {
                continue;
            }
            for (version, known) in history.versions.iter_mut().zip(&layouts) {
                if layout.may_disagree_with(known) {
                    version.rivals.push(layouts.len());
                }
            }
            layouts.push(layout);
            history.versions.push(Version {
                schema,
                ..Version::default()
            });
        }
        Ok(history)
    }
}

fn framed<'a>(record: &'a SourceRecord, value: &'a [u8]) -> Option<Payload<'a>> {
    record.framed(RecordPart::Value, value).map(Payload::from)
}

/// The value, if nothing but a prefix could name its schema. Avro data can look like a prefix.
fn unnamed(record: &SourceRecord, format: ValueFormat) -> Option<&[u8]> {
    // An empty value has no prefix, so only a header can frame it.
    let is_unnamed =
        format == ValueFormat::Json || (format == ValueFormat::LatestSchema && framed(record, &[]).is_none());
    record.value.as_deref().filter(|_| is_unnamed)
}

fn whole(
    record: &SourceRecord,
    format: ValueFormat,
    schema: Option<SchemaIdentifier>,
) -> Option<Payload<'_>> {
    let body = unnamed(record, format)?.into();
    Some(Payload { schema, body })
}

/// The ways to read the values of one call. A reading is a position in the history, or the one after it for the schema that the
/// record names.
pub(super) struct Readings<'a> {
    records: &'a [SourceRecord],
    history: &'a History,
    decoder: Decoder<'a>,
    /// The conversions with the latest version, with the others, and with the named schemas. Each is set up at its first use.
    conversions: [Option<Conversion<'a>>; 3],
}

impl<'a> Readings<'a> {
    pub(super) fn new(records: &'a [SourceRecord], history: &'a History, decoder: Decoder<'a>) -> Self {
        Self {
            records,
            history,
            decoder,
            conversions: [None, None, None],
        }
    }

    fn row(
        &mut self,
        record: usize,
        reading: usize,
    ) -> Result<Option<(Option<SchemaIdentifier>, Converted<'_>)>, DataError> {
        let (records, format, decoder) = (self.records, self.decoder.format, self.decoder);
        let (latest, others) = self.history.versions.split_at(1);
        let (slot, versions, position) = match reading {
            0 => (0, latest, record),
            _ if reading <= others.len() => (1, others, record * others.len() + reading - 1),
            _ if format == ValueFormat::Json => return Ok(None),
            _ => (2, &[][..], record),
        };
        let conversion = self.conversions[slot].get_or_insert_with(|| {
            if versions.is_empty() {
                let named = records
                    .iter()
                    .map(|record| framed(record, record.value.as_deref()?));
                return Conversion::new(named, decoder);
            }
            let payloads = records.iter().flat_map(|record| {
                versions
                    .iter()
                    .map(move |version| whole(record, format, version.schema))
            });
            Conversion::new(payloads, decoder)
        });
        conversion.row(position)
    }

    /// Passes a record's row to `write`, with the name and the id of its schema. Otherwise it returns the text for
    /// `kafka_error`. `index` must grow from call to call.
    pub(super) fn with_row<T>(
        &mut self,
        index: usize,
        write: impl FnOnce(Option<SchemaIdentifier>, i32, Row<'_>) -> Result<Result<T, String>, DataError>,
    ) -> Result<Result<T, String>, DataError> {
        let (history, record) = (self.history, &self.records[index]);
        let (named, value) = (history.versions.len(), unnamed(record, self.decoder.format));
        let has_prefix = value.is_some_and(|value| framed(record, value).is_some());
        let (first, mut first_reason) = (if value.is_some() { 0 } else { named }, None);
        for reading in first..=named {
            let (schema, id, row) = match self.row(index, reading)? {
                Some((schema, Ok((id, row)))) => (schema, id, row),
                Some((_, Err(reason))) => {
                    first_reason = first_reason.or(Some(reason));
                    continue;
                }
                None => continue,
            };
            let Some(version) = history.versions.get(reading) else {
                return write(schema, id, row);
            };
            if let Some(other) = version.unusable_rival {
                return Ok(Err(format!(
                    "the value fits schema {id}, but may have schema {other}, which is unusable. {ADVICE}"
                )));
            }
            if version.rivals.is_empty() && !has_prefix {
                return write(schema, id, row);
            }
            let (fields, bytes) = (Arc::clone(row.fields), row.bytes.to_vec());
            let row = Row {
                fields: &fields,
                bytes: &bytes,
                is_partial: row.is_partial,
            };
            for &rival in version.rivals.iter().chain(has_prefix.then_some(&named)) {
                if let Some((_, Ok((other, other_row)))) = self.row(index, rival)?
                    // Four nulls and another byte look like the id of a schema, which any other subject may have.
                    && (other == id || history.ids.contains(&other))
                    && !row.agrees_with(other_row)
                {
                    return Ok(Err(format!(
                        "the value fits the schemas {id} and {other}, which read it differently. {ADVICE}"
                    )));
                }
            }
            return write(schema, id, row);
        }
        Ok(Err(first_reason.unwrap_or_else(|| UNFRAMED.to_owned())))
    }
}
