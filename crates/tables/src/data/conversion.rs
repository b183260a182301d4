//! Has a schema worker convert keys or values, in one group per schema, and hands out the rows in the records' order.
//!
//! A group is converted only when its next row is needed, and only as far as its share of the memory allows. So tiny values
//! with large rows cannot fill the broker.

use std::borrow::Cow;
use std::collections::HashMap;

use schemas::SchemaSource;
use schemas::limits::PAYLOAD_BYTES;
use schemas::payload::{FramedPayload, RecordPart, SchemaIdentifier};
use schemas::rows::{Row, RowBatch, RowOptions};
use schemas::tasks::TaskRunner;

use super::{DataError, SchemaLookup, ValueFormat};

/// The total size of the rows that wait for their turn.
const WAITING_BYTES: usize = 8 << 20;
/// After this many values of a group have each exceeded a worker's limits, those that are at least half as large get no try.
const MAX_REJECTIONS: usize = 8;

/// A value without its schema id.
#[derive(Debug)]
pub(super) struct Payload<'a> {
    /// `None` for the subject's latest schema.
    pub(super) schema: Option<SchemaIdentifier>,
    pub(super) body: Cow<'a, [u8]>,
}

impl<'a> From<FramedPayload<'a>> for Payload<'a> {
    fn from(FramedPayload { identifier, body }: FramedPayload<'a>) -> Self {
        Self {
            schema: Some(identifier),
            body,
        }
    }
}

/// How one part of the records is converted. A key's row is its JSON.
#[derive(Clone, Copy)]
pub(super) struct Decoder<'a> {
    pub(super) part: RecordPart,
    pub(super) format: ValueFormat,
    pub(super) options: &'a RowOptions,
    pub(super) schemas: &'a dyn SchemaLookup,
    pub(super) runner: &'a dyn TaskRunner,
}

impl Decoder<'_> {
    fn source(self, schema: Option<SchemaIdentifier>) -> Result<(i32, SchemaSource), String> {
        match (schema, self.format) {
            (None, ValueFormat::Json) => Ok((0, SchemaSource::embedded_json())),
            _ => self.schemas.source(self.part, schema),
        }
    }

    /// Words a reason for `kafka_error`.
    pub(super) fn misfit(self, schema: Option<SchemaIdentifier>, reason: &str) -> String {
        match (schema, self.format) {
            (Some(id), _) => format!("cannot convert the value with schema {id}: {reason:.500}"),
            (None, ValueFormat::Json) => format!("cannot convert the value as JSON: {reason:.500}"),
            (None, _) => format!("cannot convert the value with the latest schema: {reason:.500}"),
        }
    }
}

/// A row with the id of its schema, or the text for `kafka_error`.
pub(super) type Converted<'a> = Result<(i32, Row<'a>), String>;

#[derive(Default)]
struct Group<'a> {
    schema: Option<SchemaIdentifier>,
    /// The registry's id of the schema, once there is a batch.
    id: i32,
    bodies: Vec<Cow<'a, [u8]>>,
    /// The results for the bodies from `batch_start` on.
    batch: RowBatch,
    batch_start: usize,
    /// The bodies before this position were in a task that failed, so each gets its own.
    isolated_until: usize,
    /// The sizes of the bodies that failed alone.
    rejected: Vec<usize>,
    /// Why the schema is of no use.
    failure: Option<String>,
}

/// The conversion of the values of one call.
pub(super) struct Conversion<'a> {
    decoder: Decoder<'a>,
    groups: Vec<Group<'a>>,
    /// The group of each record that has a payload, and its position there.
    places: Vec<Option<(usize, usize)>>,
    /// The group whose row was handed out last.
    previous: Option<(usize, usize)>,
}

impl<'a> Conversion<'a> {
    pub(super) fn new(payloads: impl Iterator<Item = Option<Payload<'a>>>, decoder: Decoder<'a>) -> Self {
        let (mut groups, mut indexes) = (Vec::<Group<'a>>::new(), HashMap::new());
        let mut index = 0;
        let places = payloads.map(|payload| {
            let Payload { schema, body } = payload?;
            if groups.get(index).is_none_or(|group| group.schema != schema) {
                index = *indexes.entry(schema).or_insert_with(|| {
                    groups.push(Group {
                        schema,
                        ..Group::default()
                    });
                    groups.len() - 1
                });
            }
            groups[index].bodies.push(body);
            Some((index, groups[index].bodies.len() - 1))
        });
        Self {
            places: places.collect(),
            decoder,
            groups,
            previous: None,
        }
    }

    /// The schema and the row of a record, unless it has no payload. `record` must grow from call to call.
    pub(super) fn row(
        &mut self,
        record: usize,
    ) -> Result<Option<(Option<SchemaIdentifier>, Converted<'_>)>, DataError> {
        // A batch with one row can exceed its share, so it must not wait for the group's next record.
        if let Some((index, position)) = self.previous.take()
            && !self.groups[index].has_result(position + 1)
        {
            self.groups[index].batch = RowBatch::default();
        }
        let Some((index, position)) = self.places[record] else {
            return Ok(None);
        };
        self.previous = Some((index, position));
        let share = WAITING_BYTES / self.groups.len();
        let group = &mut self.groups[index];
        let outcome = if group.has_result(position) {
            Ok(())
        } else {
            group.convert(position, share, self.decoder)?
        };
        let row = outcome.and_then(|()| {
            let row = group.batch.row(position - group.batch_start);
            row.map(|row| (group.id, row))
                .map_err(|reason| self.decoder.misfit(group.schema, &reason))
        });
        Ok(Some((group.schema, row)))
    }
}

impl Group<'_> {
    fn has_result(&self, position: usize) -> bool {
        position < self.batch_start + self.batch.count()
    }

    /// Fills the batch from `position` on, or says why that body has no row.
    fn convert(
        &mut self,
        position: usize,
        share: usize,
        decoder: Decoder<'_>,
    ) -> Result<Result<(), String>, DataError> {
        let size = self.bodies[position].len();
        if let Some(failure) = &self.failure {
            return Ok(Err(failure.clone()));
        }
        if size > PAYLOAD_BYTES {
            return Ok(Err(decoder.misfit(
                self.schema,
                &format!("it has {size} bytes, and the limit is {PAYLOAD_BYTES}"),
            )));
        }
        if self
            .rejected
            .iter()
            .filter(|&&rejected| rejected / 2 <= size)
            .count()
            >= MAX_REJECTIONS
        {
            return Ok(Err(decoder.misfit(
                self.schema,
                "it was skipped after similar records exceeded the schema worker's limits",
            )));
        }
        let (id, source) = match decoder.source(self.schema) {
            Ok(source) => source,
            Err(reason) => return Ok(Err(self.failure.insert(reason).clone())),
        };
        loop {
            let end = self.task_end(position, share);
            let reason = match self.run(&source, position..end, share, decoder)? {
                Ok(batch) => {
                    (self.id, self.batch, self.batch_start) = (id, batch, position);
                    return Ok(Ok(()));
                }
                Err(reason) => reason,
            };
            // A task without values fails only if the schema cannot be loaded.
            if let Err(reason) = self.run(&source, 0..0, share, decoder)? {
                return Ok(Err(self.failure.insert(reason).clone()));
            }
            if end == position + 1 {
                self.rejected.push(size);
                return Ok(Err(reason));
            }
            self.isolated_until = end;
        }
    }

    /// The end of the bodies for one task. It leaves room for rows that are larger than their payloads.
    fn task_end(&self, position: usize, share: usize) -> usize {
        if position < self.isolated_until {
            return position + 1;
        }
        let mut bytes = 0;
        let fitting = self.bodies[position..].iter().take_while(|body| {
            bytes += body.len();
            bytes <= share / 4
        });
        position + fitting.count().max(1)
    }

    fn run(
        &self,
        source: &SchemaSource,
        positions: std::ops::Range<usize>,
        share: usize,
        decoder: Decoder<'_>,
    ) -> Result<Result<RowBatch, String>, DataError> {
        let bodies: Vec<&[u8]> = self.bodies[positions].iter().map(|body| &**body).collect();
        let options = RowOptions {
            is_framed: self.schema.is_some(),
            as_json: decoder.part == RecordPart::Key,
            ..decoder.options.clone()
        };
        match source.rows(decoder.runner, &bodies, &options, share) {
            Err(error) if error.is_transient() => Err(DataError(error.message)),
            result => Ok(result.map_err(|error| decoder.misfit(self.schema, &error.message))),
        }
    }
}
