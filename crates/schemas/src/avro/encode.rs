//! Converts JSON to Avro's binary encoding.

use serde_json::Value;

use super::{AvroField, AvroSchema, AvroType, EXACT_DIGITS, TypeIndex};
use crate::compatibility::StepBudget;
use crate::json::excerpt;
use crate::limits::{DECODED_BYTES, JSON_DEPTH};
use crate::payload::write_zigzag;

struct AvroEncoder<'a> {
    schema: &'a AvroSchema,
    out: &'a mut Vec<u8>,
    /// Bounds the backtracking in nested unions.
    budget: StepBudget,
}

impl AvroSchema {
    pub(crate) fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
        if matches!(self.types[self.root], AvroType::Bytes { decimal_scale: None }) {
            // Confluent's serializers write a plain `bytes` schema without a length.
            out.extend(bytes(value, None, None)?);
            return Ok(());
        }
        let mut encoder = AvroEncoder {
            schema: self,
            out,
            budget: StepBudget::default(),
        };
        encoder.value(self.root, value, 0)
    }
}

fn float(value: &Value) -> Option<f64> {
    match value.as_str() {
        Some(name @ ("NaN" | "Infinity" | "-Infinity")) => name.parse().ok(),
        _ => value.as_f64(),
    }
}

/// The bytes of a `bytes` value, or of a `fixed` value of this size.
fn bytes(value: &Value, decimal_scale: Option<usize>, size: Option<usize>) -> Result<Vec<u8>, String> {
    let bytes = match (decimal_scale, value.get("bytes")) {
        (Some(scale), None) => {
            let unscaled = unscaled_decimal(value, scale)?;
            let sign_bits = if unscaled < 0 {
                unscaled.leading_ones()
            } else {
                unscaled.leading_zeros()
            };
            let needed = size_of::<i128>() - (sign_bits as usize - 1) / 8;
            let padding = size.unwrap_or(0).min(DECODED_BYTES).saturating_sub(needed);
            let mut bytes = vec![if unscaled < 0 { 0xFF } else { 0 }; padding];
            bytes.extend(&unscaled.to_be_bytes()[size_of::<i128>() - needed..]);
            bytes
        }
        (scale, wrapped) => {
            let text = wrapped.filter(|_| scale.is_some()).unwrap_or(value).as_str();
            let bytes = text.and_then(|text| {
                text.chars()
                    .map(|character| u8::try_from(character).ok())
                    .collect()
            });
            bytes.ok_or_else(|| {
                format!(
                    "expected bytes as a string of U+0000 to U+00FF, found {}",
                    excerpt(value)
                )
            })?
        }
    };
    match size {
        Some(size) if size != bytes.len() => Err(format!("expected {size} bytes, found {}", bytes.len())),
        _ => Ok(bytes),
    }
}

fn unscaled_decimal(value: &Value, scale: usize) -> Result<i128, String> {
    let text = match value {
        Value::String(text) => text.clone(),
        Value::Number(number) if number.is_f64() => {
            let text = number.as_f64().unwrap_or_default().to_string();
            if text.replace(['.', '-'], "").trim_matches('0').len() > EXACT_DIGITS {
                return Err(format!(
                    "write a decimal of more than {EXACT_DIGITS} digits as a string"
                ));
            }
            text
        }
        other => excerpt(other),
    };
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    let fraction = fraction.trim_end_matches('0');
    let is_decimal = fraction.len() <= scale && whole.ends_with(|last: char| last.is_ascii_digit());
    let unscaled = format!("{whole}{fraction:0<scale$}")
        .parse()
        .ok()
        .filter(|_| is_decimal);
    unscaled.ok_or_else(|| {
        format!(
            "expected a decimal with at most {scale} places, found {}",
            excerpt(value)
        )
    })
}

impl AvroEncoder<'_> {
    fn with_length(&mut self, bytes: &[u8]) {
        write_zigzag(self.out, bytes.len() as i64);
        self.out.extend(bytes);
    }

    fn value(&mut self, index: TypeIndex, value: &Value, depth: usize) -> Result<(), String> {
        self.budget.spend(1).map_err(|error| error.to_string())?;
        if depth > JSON_DEPTH || self.out.len() > DECODED_BYTES {
            return Err("the defaults make it too large or too deeply nested".to_owned());
        }
        let expected = &self.schema.types[index];
        let mismatch = || format!("expected {}, found {}", expected.name(), excerpt(value));
        match expected {
            AvroType::Null => value.as_null().ok_or_else(mismatch)?,
            AvroType::Boolean => self.out.push(value.as_bool().ok_or_else(mismatch)?.into()),
            AvroType::Int => {
                let number = value.as_i64().filter(|&number| i32::try_from(number).is_ok());
                write_zigzag(self.out, number.ok_or_else(mismatch)?);
            }
            AvroType::Long => write_zigzag(self.out, value.as_i64().ok_or_else(mismatch)?),
            AvroType::Float => {
                let number = float(value).filter(|&wide| (wide as f32).is_finite() == wide.is_finite());
                self.out
                    .extend((number.ok_or_else(mismatch)? as f32).to_le_bytes());
            }
            AvroType::Double => self.out.extend(float(value).ok_or_else(mismatch)?.to_le_bytes()),
            AvroType::String => self.with_length(value.as_str().ok_or_else(mismatch)?.as_bytes()),
            AvroType::Bytes { decimal_scale } => self.with_length(&bytes(value, *decimal_scale, None)?),
            AvroType::Fixed {
                size, decimal_scale, ..
            } => self.out.extend(bytes(value, *decimal_scale, Some(*size))?),
            AvroType::Enum { symbols, .. } => {
                let position = symbols.iter().position(|symbol| value == symbol);
                write_zigzag(self.out, position.ok_or_else(mismatch)? as i64);
            }
            AvroType::Array(element) => {
                let items = value.as_array().ok_or_else(mismatch)?;
                write_zigzag(self.out, items.len() as i64);
                for (position, item) in items.iter().enumerate() {
                    let encoded = self.value(*element, item, depth + 1);
                    encoded.map_err(|reason| format!("item {position}: {reason}"))?;
                }
                self.out.extend((!items.is_empty()).then_some(0));
            }
            AvroType::Map(element) => {
                let entries = value.as_object().ok_or_else(mismatch)?;
                write_zigzag(self.out, entries.len() as i64);
                for (key, entry) in entries {
                    self.with_length(key.as_bytes());
                    let encoded = self.value(*element, entry, depth + 1);
                    encoded.map_err(|reason| format!("key {key:?}: {reason}"))?;
                }
                self.out.extend((!entries.is_empty()).then_some(0));
            }
            AvroType::Record { name, fields } => {
                let members = value.as_object().ok_or_else(mismatch)?;
                // A misspelt field would otherwise silently get its default.
                if fields
                    .iter()
                    .filter(|field| members.contains_key(&field.name))
                    .count()
                    < members.len()
                {
                    let unknown = members
                        .keys()
                        .find(|key| fields.iter().all(|field| field.name != **key));
                    return Err(format!(
                        "{} has no field {:?}",
                        name.full,
                        unknown.map_or("", String::as_str)
                    ));
                }
                for field in fields {
                    let encoded = self.field(field, members.get(&field.name), depth + 1);
                    encoded.map_err(|reason| format!("field {}: {reason}", field.name))?;
                }
            }
            AvroType::Union(branches) => self.union(branches, value, depth)?,
        }
        Ok(())
    }

    fn field(&mut self, field: &AvroField, given: Option<&Value>, depth: usize) -> Result<(), String> {
        let value = given
            .or(field.default.as_ref())
            .ok_or("it is missing and has no default")?;
        let is_decimal = |index: &TypeIndex| {
            matches!(
                self.schema.types[*index],
                AvroType::Bytes {
                    decimal_scale: Some(_)
                } | AvroType::Fixed {
                    decimal_scale: Some(_),
                    ..
                }
            )
        };
        let first_type = match &self.schema.types[field.type_index] {
            AvroType::Union(branches) => branches.first(),
            _ => Some(&field.type_index),
        };
        // A schema gives the default of a decimal as raw bytes.
        if given.is_none() && value.is_string() && first_type.is_some_and(is_decimal) {
            return self.value(field.type_index, &serde_json::json!({ "bytes": value }), depth);
        }
        self.value(field.type_index, value, depth)
    }

    /// Writes the branch that the value names, or else the first branch that fits it.
    fn union(&mut self, branches: &[TypeIndex], value: &Value, depth: usize) -> Result<(), String> {
        let types = &self.schema.types;
        let only_member = value
            .as_object()
            .filter(|members| members.len() == 1)
            .and_then(|members| members.iter().next());
        let named = only_member.and_then(|(name, inner)| {
            Some((
                branches.iter().position(|&branch| types[branch].name() == name)?,
                inner,
            ))
        });
        let (before, after) = if self.schema.is_wrapped(branches) {
            (named, None)
        } else {
            (None, named)
        };
        let plain = (0..branches.len()).map(|position| (position, value));
        let (start, mut reasons) = (self.out.len(), Vec::new());
        for (position, value) in before.into_iter().chain(plain).chain(after) {
            write_zigzag(self.out, position as i64);
            match self.value(branches[position], value, depth) {
                Ok(()) => return Ok(()),
                Err(_) if matches!(types[branches[position]], AvroType::Null) && branches.len() > 1 => {}
                Err(reason) => reasons.push(reason),
            }
            self.out.truncate(start);
        }
        let reason = reasons
            .into_iter()
            .next()
            .unwrap_or_else(|| "the union is empty".to_owned());
        if self.schema.is_wrapped(branches) {
            return Err(format!("no branch of the union fits; the first one: {reason}"));
        }
        Err(reason)
    }
}
