//! Converts JSON to Avro's binary encoding.

mod streaming;

use serde_json::Value;

use super::{AvroField, AvroSchema, AvroType, LogicalUnit, TypeIndex, decimal};
use crate::JsonStyle;
use crate::compatibility::{StepBudget, TooComplexError};
use crate::json::excerpt;
use crate::json_schema::address;
use crate::json_schema::numbers::{self, RoundedNumbers};
use crate::limits::{DECODED_BYTES, JSON_DEPTH};
use crate::payload::write_zigzag;
use crate::rows::unscaled;

struct AvroEncoder<'a> {
    schema: &'a AvroSchema,
    style: JsonStyle,
    out: &'a mut Vec<u8>,
    /// Bounds the backtracking in nested unions.
    budget: &'a mut StepBudget,
    rounded: RoundedNumbers,
    /// Whether the current value is part of a default. A schema gives decimals as raw bytes there.
    is_default: bool,
    /// Whether a date or a time may be given as text.
    reads_times: bool,
    /// Whether `1.0` is an integer, and a complete record may have further members, as in Avro's Java decoder.
    is_lenient: bool,
}

impl AvroSchema {
    /// Encodes `value`, which was parsed from `text`.
    pub(crate) fn encode(
        &self,
        value: &Value,
        text: &str,
        style: JsonStyle,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        if matches!(self.types[self.root], AvroType::Bytes { decimal_scale: None }) {
            // Confluent's serializers write a plain `bytes` schema without a length.
            out.extend(raw_bytes(value)?);
            return Ok(());
        }
        let start = out.len();
        let mut encoder = AvroEncoder {
            schema: self,
            style,
            out,
            budget: &mut StepBudget::default(),
            rounded: numbers::find_rounded(text, value)?,
            is_lenient: false,
            is_default: false,
            reads_times: false,
        };
        // A value that fits by the strict rules keeps the branches that it selects that way.
        let encoded = encoder.value(self.root, value, 0);
        if encoded.is_ok() || (style == JsonStyle::Readable && self.units.is_empty()) {
            return encoded;
        }
        encoder.out.truncate(start);
        *encoder.budget = StepBudget::default();
        encoder.reads_times = style == JsonStyle::Readable;
        encoder.is_lenient = style == JsonStyle::Standard;
        encoder.value(self.root, value, 0)
    }

    /// Whether a field has a default that fits its type.
    pub(super) fn has_valid_default(
        &self,
        field: &AvroField,
        budget: &mut StepBudget,
    ) -> Result<bool, TooComplexError> {
        let mut encoder = AvroEncoder {
            schema: self,
            style: JsonStyle::Readable,
            out: &mut Vec::new(),
            budget,
            rounded: RoundedNumbers::new(),
            is_lenient: false,
            is_default: true,
            reads_times: false,
        };
        let is_valid = encoder.field(field, None, 0).is_ok();
        budget.spend(1).map(|()| is_valid)
    }
}

fn raw_bytes(value: &Value) -> Result<Vec<u8>, String> {
    let bytes = value.as_str().and_then(|text| {
        text.chars()
            .map(|character| u8::try_from(character).ok())
            .collect()
    });
    bytes.ok_or_else(|| {
        format!(
            "expected bytes as a string of U+0000 to U+00FF, found {}",
            excerpt(value)
        )
    })
}

/// How coarsely a type rounds a number. It is 0 if the type keeps the number or refuses it.
fn rounding(target: &AvroType, number: &Value) -> u8 {
    let wide = number.as_f64().unwrap_or_default();
    let narrow = wide as f32;
    let is_kept = |stored: f64, shortest: &dyn ToString| {
        if number.is_f64() {
            stored.to_bits() == wide.to_bits() || shortest.to_string() == wide.to_string()
        } else {
            number.as_number().and_then(serde_json::Number::as_i128) == Some(stored as i128)
        }
    };
    match target {
        AvroType::Double if !is_kept(wide, &wide) => 1,
        AvroType::Float if !is_kept(narrow.into(), &narrow) => 2,
        _ => 0,
    }
}

impl AvroEncoder<'_> {
    fn float(&self, value: &Value) -> Option<f64> {
        match value.as_str() {
            Some(text) if self.is_default || matches!(text, "NaN" | "Infinity" | "-Infinity") => {
                text.parse().ok()
            }
            _ => value.as_f64(),
        }
    }

    /// The text of a number, with all the digits of the input.
    fn exact(&self, value: &Value) -> Option<String> {
        let original = self.rounded.get(&address(value)).cloned();
        original.or_else(|| value.as_number().map(numbers::parsed_text))
    }

    fn integer(&self, value: &Value) -> Option<i64> {
        match value.as_i64() {
            None if self.is_lenient => unscaled(&self.exact(value)?, 0)?.try_into().ok(),
            number => number,
        }
    }

    /// Fails for text such as `"12.34"` in place of a decimal's bytes. Digits alone are often the bytes of a real amount, so
    /// they fail only if the precision shows the mistake.
    fn check_not_text(&self, index: TypeIndex, bytes: &[u8]) -> Result<(), String> {
        if !bytes.iter().all(|byte| b"0123456789+-.,eE$ ".contains(byte)) {
            return Ok(());
        }
        let has_fraction = bytes
            .windows(3)
            .any(|part| matches!(part, [b'0'..=b'9', b'.' | b',', b'0'..=b'9']));
        let exceeds_precision = match self.schema.units.get(&index) {
            Some(LogicalUnit::Decimal {
                precision: precision @ 1..,
                ..
            }) => decimal::to_text(bytes, 0).is_some_and(|digits| digits.len() as u64 > *precision),
            _ => false,
        };
        if has_fraction || exceeds_precision {
            return Err(format!(
                "a string gives the bytes of a decimal, so \"{:.60}\" would be stored as another number; write the number \
                 without quotes",
                String::from_utf8_lossy(bytes)
            ));
        }
        Ok(())
    }

    /// The bytes of a `bytes` value, or of a `fixed` value of this size.
    fn bytes(
        &self,
        index: TypeIndex,
        value: &Value,
        decimal_scale: Option<usize>,
        size: Option<usize>,
    ) -> Result<Vec<u8>, String> {
        let bytes = match (decimal_scale, value.get("bytes")) {
            (Some(_), Some(wrapped)) => raw_bytes(wrapped)?,
            (Some(scale), None)
                if !self.is_default && (self.style == JsonStyle::Readable || value.is_number()) =>
            {
                self.decimal(value, scale, size.unwrap_or(0).min(DECODED_BYTES))?
            }
            _ => raw_bytes(value)?,
        };
        if decimal_scale.is_some()
            && self.style == JsonStyle::Standard
            && !self.is_default
            && !value.is_number()
        {
            self.check_not_text(index, &bytes)?;
        }
        match size {
            Some(size) if size != bytes.len() => Err(format!("expected {size} bytes, found {}", bytes.len())),
            _ => Ok(bytes),
        }
    }

    fn decimal(&self, value: &Value, scale: usize, size: usize) -> Result<Vec<u8>, String> {
        let bytes = match value {
            Value::String(text) => decimal::to_bytes(text, scale, size),
            _ => self
                .exact(value)
                .and_then(|text| decimal::number_to_bytes(&text, scale, size)),
        };
        bytes.ok_or_else(|| {
            format!(
                "expected a decimal with at most {scale} places and {} digits, found {}",
                decimal::MAX_DIGITS,
                self.exact(value)
                    .map_or_else(|| excerpt(value), |text| format!("{text:.60}"))
            )
        })
    }

    fn with_length(&mut self, bytes: &[u8]) {
        write_zigzag(self.out, bytes.len() as i64);
        self.out.extend(bytes);
    }

    fn value(&mut self, index: TypeIndex, value: &Value, depth: usize) -> Result<(), String> {
        // A default can be expanded many times, so its size counts.
        let size = match &self.schema.types[index] {
            _ if !self.is_default => 0,
            AvroType::Enum { symbols, .. } => symbols.len(),
            AvroType::Map(_) => value
                .as_object()
                .into_iter()
                .flatten()
                .map(|(key, _)| key.len())
                .sum(),
            _ => value.as_str().map_or(0, str::len),
        };
        self.budget
            .spend(1 + size / 64)
            .map_err(|error| error.to_string())?;
        if depth > JSON_DEPTH || self.out.len() > DECODED_BYTES {
            return Err("the defaults make it too large or too deeply nested".to_owned());
        }
        if self.reads_times
            && !self.is_default
            && let Some(text) = value.as_str()
            && let Some(unit) = self.schema.time_unit(index)
        {
            let number = unit.parse(text).ok_or_else(|| {
                let (name, example) = (&self.schema.units[&index], unit.format(1).unwrap_or_default());
                format!(
                    "expected {name} as a number or as text such as {example:?}, found {}",
                    excerpt(value)
                )
            })?;
            return self.value(index, &number.into(), depth);
        }
        let expected = &self.schema.types[index];
        let mismatch = || format!("expected {}, found {}", expected.name(), excerpt(value));
        match expected {
            AvroType::Null => value.as_null().ok_or_else(mismatch)?,
            AvroType::Boolean => self.out.push(value.as_bool().ok_or_else(mismatch)?.into()),
            AvroType::Int => {
                let number = self
                    .integer(value)
                    .filter(|&number| i32::try_from(number).is_ok());
                write_zigzag(self.out, number.ok_or_else(mismatch)?);
            }
            AvroType::Long => {
                let number = self.integer(value).ok_or_else(mismatch)?;
                write_zigzag(self.out, number);
            }
            AvroType::Float => {
                let number = self
                    .float(value)
                    .filter(|&wide| (wide as f32).is_finite() == wide.is_finite());
                self.out
                    .extend((number.ok_or_else(mismatch)? as f32).to_le_bytes());
            }
            AvroType::Double => self
                .out
                .extend(self.float(value).ok_or_else(mismatch)?.to_le_bytes()),
            AvroType::String => self.with_length(value.as_str().ok_or_else(mismatch)?.as_bytes()),
            AvroType::Bytes { decimal_scale } => {
                self.with_length(&self.bytes(index, value, *decimal_scale, None)?);
            }
            AvroType::Fixed {
                size, decimal_scale, ..
            } => self
                .out
                .extend(self.bytes(index, value, *decimal_scale, Some(*size))?),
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
                let known = fields
                    .iter()
                    .filter(|field| members.contains_key(&field.name))
                    .count();
                let ignores_others = self.is_default || (self.is_lenient && known == fields.len());
                // A misspelt field would otherwise silently get its default.
                if !ignores_others && known < members.len() {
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
        let was_default = self.is_default;
        self.is_default |= given.is_none();
        let encoded = self.value(field.type_index, value, depth);
        self.is_default = was_default;
        encoded
    }

    /// Writes the branch that the value names, or else the first branch that fits it with the least rounding.
    fn union(&mut self, branches: &[TypeIndex], value: &Value, depth: usize) -> Result<(), String> {
        self.budget
            .spend(branches.len() / 64)
            .map_err(|error| error.to_string())?;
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
        let is_standard = self.style == JsonStyle::Standard && !self.is_default;
        let (before, after) = if is_standard || self.schema.is_wrapped(branches) {
            (named, None)
        } else {
            (None, named)
        };
        let mut plain: Vec<_> = (0..branches.len()).map(|position| (position, value)).collect();
        if value.is_number() && !self.is_default {
            plain.sort_by_key(|&(position, _)| rounding(&types[branches[position]], value));
        } else if value.is_string() && self.reads_times {
            plain.sort_by_key(|&(position, _)| self.schema.time_unit(branches[position]).is_some());
        }
        let (start, mut reasons) = (self.out.len(), Vec::new());
        // Ignoring members must not make a value fit a branch that it does not name.
        let (is_lenient, is_choice) = (
            self.is_lenient,
            named.is_some() || self.schema.is_wrapped(branches),
        );
        for (position, value) in before.into_iter().chain(plain).chain(after) {
            let is_null = matches!(types[branches[position]], AvroType::Null) && branches.len() > 1;
            // Most unions begin with null, and the reason why that does not fit is never shown.
            if is_null && !value.is_null() {
                continue;
            }
            write_zigzag(self.out, position as i64);
            self.is_lenient &= !is_choice || named.is_some_and(|(_, inner)| std::ptr::eq(inner, value));
            let encoded = self.value(branches[position], value, depth);
            self.is_lenient = is_lenient;
            match encoded {
                Ok(()) => return Ok(()),
                Err(_) if is_null => {}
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
