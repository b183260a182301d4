//! Carries out tasks.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::to_vec;

use super::{ConvertedPayloads, SchemaAnalysis, SchemaTask, TaskKind};
use crate::avro::AvroSchema;
use crate::compatibility::{CompatibilityLevel, MAX_INCOMPATIBILITIES, StepBudget, TooComplexError};
use crate::json_schema::envelope::EmbeddedSchemas;
use crate::limits::{RECORD_BYTES, SUBJECT_BYTES};
use crate::protobuf::{PrintStyle, ProtobufSchema};
use crate::rows::Layout;
use crate::source::check_size;
use crate::{
    JsonStyle, ParsedSchema, RegistryError, RegistryErrorCode, SchemaOrigin, SchemaSource, SchemaType,
};

/// The bytes of a schema that count as one step when it is parsed for a comparison.
const PARSED_BYTES_PER_STEP: usize = 8;

/// A schema that is ready for tasks.
#[derive(Debug)]
pub struct LoadedSchema {
    pub(super) source: SchemaSource,
    parsed: ParsedSchema,
}

impl LoadedSchema {
    /// Parses a schema.
    pub fn load(source: SchemaSource) -> Result<Self, RegistryError> {
        let parsed = ParsedSchema::from_source(&source)?;
        Ok(Self { source, parsed })
    }

    /// Carries out a task, and returns its serialized result.
    pub fn execute(&self, task: &SchemaTask, mut data: &[u8]) -> Result<Vec<u8>, RegistryError> {
        let parsed = &self.parsed;
        let result = match &task.0 {
            TaskKind::Analyze { normalize, is_import } => to_vec(&self.analyze(*normalize, *is_import)?),
            TaskKind::Fingerprint { normalize } => to_vec(&parsed.fingerprint(&self.source.text, *normalize)),
            TaskKind::Compare {
                earlier,
                latest,
                version,
                level,
                budget,
            } => to_vec(&self.compare(earlier, latest.as_deref(), *version, *level, budget.clone())?),
            TaskKind::Reprint { normalize } => to_vec(&self.reprint(*normalize)?),
            TaskKind::Descriptor => to_vec(&parsed.protobuf().map(ProtobufSchema::serialized)),
            TaskKind::RecordName => to_vec(&(
                parsed
                    .record_name(data)
                    .filter(|name| name.len() <= SUBJECT_BYTES),
                parsed.protobuf().is_some_and(|schema| schema.is_ambiguous(data)),
            )),
            TaskKind::Decode { sizes, style } => {
                let bodies = sizes.iter().map_while(|&size| data.split_off(..size));
                let (style, is_lossless) = style.form();
                let decoded = bodies.map(|body| parsed.decode_body(body, style, is_lossless));
                return Ok(ConvertedPayloads::serialize(decoded));
            }
            TaskKind::Excerpts { sizes, names } => {
                let bodies = sizes.iter().map_while(|&size| data.split_off(..size));
                return Ok(parsed.excerpts(bodies, names).serialize());
            }
            TaskKind::DecodeUnframed {
                sizes,
                message,
                is_lossless,
            } => {
                let bodies = sizes.iter().map_while(|&size| data.split_off(..size));
                let decoded =
                    bodies.map(|body| parsed.decode_unframed(message.as_deref(), body, *is_lossless));
                return Ok(ConvertedPayloads::serialize(decoded));
            }
            TaskKind::Rows(request) if self.source.origin == SchemaOrigin::Embedded => {
                return Ok(request.execute(&EmbeddedSchemas::default(), data));
            }
            TaskKind::Rows(request) => return parsed.rows(request, data),
            TaskKind::Layout => to_vec(&Layout(parsed.avro().map(AvroSchema::layout))),
            TaskKind::EncodeEach { id, sizes } => {
                let texts = sizes.iter().map_while(|&size| data.split_off(..size));
                let payloads = texts.map(|text| {
                    parsed
                        .encode_as(
                            *id,
                            None,
                            &str::from_utf8(text).map_or_else(|_| String::from_utf8_lossy(text), Into::into),
                            JsonStyle::Standard,
                        )
                        .map_err(|reason| format!("{reason:.500}"))
                });
                return Ok(ConvertedPayloads::serialize(payloads));
            }
            TaskKind::Encode {
                id,
                message,
                unframed,
            } => {
                let (message, text) = (message.as_deref(), String::from_utf8_lossy(data));
                let payload = if *unframed {
                    parsed.encode_unframed(message, &text)
                } else {
                    parsed.encode(*id, message, &text)
                };
                let misfit = |reason| {
                    RegistryErrorCode::InvalidBody
                        .error(format!("The JSON does not fit schema {id}: {reason}"))
                };
                to_vec(&BASE64.encode(payload.map_err(misfit)?))
            }
        };
        Ok(result.expect("no result has a map"))
    }

    fn analyze(&self, normalize: bool, is_import: bool) -> Result<SchemaAnalysis, RegistryError> {
        let text = &self.source.text;
        let unfolded = self.parsed.fingerprint(text, normalize);
        let folded = self.parsed.with_folded_maps().filter(|_| normalize && !is_import);
        // An import keeps its text, and with it its GUID. A descriptor is not text.
        let is_descriptor = self.source.schema_type == SchemaType::Protobuf && !text.contains([';', '{']);
        let stored_text = if is_import && !is_descriptor {
            text.clone()
        } else {
            folded
                .as_ref()
                .unwrap_or(&self.parsed)
                .stored_text(text, normalize)
        };
        if stored_text.len() > RECORD_BYTES {
            return Err(RegistryError::invalid_schema(format!(
                "its stored text would exceed {RECORD_BYTES} bytes"
            )));
        }
        Ok(SchemaAnalysis {
            stored_text,
            fingerprint: folded.map_or(unfolded, |folded| folded.fingerprint(text, normalize)),
            unfolded,
        })
    }

    fn compare(
        &self,
        earlier: &SchemaSource,
        latest: Option<&SchemaSource>,
        version: i32,
        level: CompatibilityLevel,
        mut budget: StepBudget,
    ) -> Result<(Vec<String>, StepBudget), RegistryError> {
        let too_complex = |error: TooComplexError| {
            RegistryError::invalid_schema(format!(
                "the {level} check gave up, because {error}; choose a less strict level"
            ))
        };
        let old = ParsedSchema::from_source(earlier).map_err(|error| error.in_earlier_version(version))?;
        budget
            .spend(earlier.bytes() / PARSED_BYTES_PER_STEP)
            .map_err(too_complex)?;
        let latest = latest.map(ParsedSchema::from_source).transpose()?;
        let old_name = format!("version {version}");
        let directions = [
            level
                .is_backward()
                .then_some((true, "the new schema", old_name.as_str())),
            level
                .is_forward()
                .then_some((false, old_name.as_str(), "the new schema")),
        ];
        let mut messages = Vec::new();
        for (is_backward, reader_name, writer_name) in directions.into_iter().flatten() {
            let roles = |newer| if is_backward { (newer, &old) } else { (&old, newer) };
            let mut check = |newer| {
                let (reader, writer): (&ParsedSchema, _) = roles(newer);
                reader.check_reads(writer, &mut budget).map_err(too_complex)
            };
            let mut found = check(&self.parsed)?;
            if let Some(latest) = latest.as_ref().filter(|_| !found.is_empty()) {
                found.remove_inherited(&check(latest)?);
                if found.is_empty() {
                    let (reader, writer) = roles(&self.parsed);
                    found = reader.check_omitted(writer, &mut budget).map_err(too_complex)?;
                }
            }
            messages.extend(
                found
                    .0
                    .iter()
                    .map(|found| format!("{found} (reader: {reader_name}, writer: {writer_name})")),
            );
        }
        messages.truncate(MAX_INCOMPATIBILITIES);
        Ok((messages, budget))
    }

    /// Clients get the printed text, and a hand-made descriptor may have no valid one.
    fn reprint(&self, normalize: bool) -> Result<Option<String>, RegistryError> {
        let folded = self.parsed.with_folded_maps().filter(|_| normalize);
        let Some(schema) = folded.as_ref().unwrap_or(&self.parsed).printable_protobuf() else {
            return Ok(None);
        };
        let references = &self.source.references;
        if ProtobufSchema::parse(&schema.print(normalize), references).is_ok() {
            return Ok(None);
        }
        let text = schema.print_as(PrintStyle::AbsoluteOptions, normalize);
        check_size(&text)?;
        let source = SchemaSource::new(
            SchemaType::Protobuf,
            text,
            references.clone(),
            SchemaOrigin::Submitted,
        );
        ParsedSchema::from_source(&source)?;
        Ok(Some(source.text))
    }
}
