//! Converts Avro's binary encoding to JSON.
//!
//! Every value adds to the output, so the limit on the output also bounds the time. That matters because an array can
//! declare billions of nulls in ten bytes.

use serde::Serialize;

use super::{AvroField, AvroSchema, AvroType, EXACT_DIGITS, TypeIndex, decimal};
use crate::limits::{JSON_DEPTH, TIME_FIELDS, decoded_bytes};
use crate::payload::read_zigzag;
use crate::tasks::FieldExcerpts;
use crate::{JsonStyle, TimeField};

const TRUNCATED: &str = "the data ends in the middle of a value";

pub(super) struct AvroDecoder<'a> {
    pub(super) schema: &'a AvroSchema,
    pub(super) style: JsonStyle,
    pub(super) input: &'a [u8],
    pub(super) json: Vec<u8>,
    pub(super) times: Vec<TimeField>,
    /// The most bytes of JSON.
    pub(super) limit: usize,
}

impl AvroSchema {
    pub(crate) fn decode(&self, body: &[u8], style: JsonStyle) -> Result<String, String> {
        self.decode_with_times(body, style).map(|(json, _)| json)
    }

    pub(crate) fn decode_with_times(
        &self,
        body: &[u8],
        style: JsonStyle,
    ) -> Result<(String, Vec<TimeField>), String> {
        let mut decoder = AvroDecoder {
            schema: self,
            style,
            input: body,
            json: Vec::with_capacity(128 + 2 * body.len()),
            times: Vec::new(),
            limit: decoded_bytes(body.len()),
        };
        if matches!(self.types[self.root], AvroType::Bytes { decimal_scale: None }) {
            // Confluent's serializers write a plain `bytes` schema without a length.
            let bytes = decoder.take(body.len())?;
            decoder.write_bytes(bytes, None);
        } else {
            decoder.value(self.root, 0)?;
        }
        if !decoder.input.is_empty() {
            return Err(format!("{} bytes follow the value", decoder.input.len()));
        }
        Ok((
            String::from_utf8(decoder.json).expect("JSON is UTF-8"),
            decoder.times,
        ))
    }

    /// Adds the readable JSON of the fields with these names for each body, if the schema is a record.
    pub(crate) fn add_excerpts<'a>(
        &self,
        bodies: impl Iterator<Item = &'a [u8]>,
        names: &[String],
        excerpts: &mut FieldExcerpts,
    ) {
        let AvroType::Record { fields, .. } = &self.types[self.root] else {
            return;
        };
        let fields: Vec<_> = fields
            .iter()
            .map(|field| (field, names.contains(&field.name)))
            .collect();
        let mut decoder = AvroDecoder {
            schema: self,
            style: JsonStyle::Readable,
            input: &[],
            json: Vec::new(),
            times: Vec::new(),
            limit: 0,
        };
        for body in bodies {
            (decoder.input, decoder.limit) = (body, decoded_bytes(body.len()));
            decoder.truncate((0, 0));
            if decoder.excerpt(&fields).is_ok() && decoder.input.is_empty() {
                excerpts.push(&decoder.json, &decoder.times);
            } else {
                excerpts.push(&[], &[]);
            }
        }
    }
}

impl<'a> AvroDecoder<'a> {
    pub(super) fn long(&mut self) -> Result<i64, &'static str> {
        read_zigzag(&mut self.input).ok_or(TRUNCATED)
    }

    pub(super) fn take(&mut self, length: usize) -> Result<&'a [u8], &'static str> {
        self.input.split_off(..length).ok_or(TRUNCATED)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], &'static str> {
        self.take(N)?.try_into().map_err(|_| TRUNCATED)
    }

    pub(super) fn bytes(&mut self) -> Result<&'a [u8], &'static str> {
        let length = usize::try_from(self.long()?).map_err(|_| "a length is negative")?;
        self.take(length)
    }

    fn text(&mut self) -> Result<&'a str, &'static str> {
        let bytes = self.bytes()?;
        str::from_utf8(bytes).map_err(|_| "a string is not UTF-8")
    }

    fn string(&mut self) -> Result<(), &'static str> {
        self.text().map(|text| self.write(text))
    }

    pub(super) fn choice<T>(&mut self, choices: &'a [T]) -> Result<&'a T, String> {
        let index = self.long()?;
        let choice = usize::try_from(index).ok().and_then(|index| choices.get(index));
        choice.ok_or_else(|| format!("a union or an enum has no member {index}"))
    }

    fn write(&mut self, value: impl Serialize) {
        serde_json::to_writer(&mut self.json, &value).expect("writing to memory does not fail");
    }

    fn write_float<F: Serialize + Copy + Into<f64>>(&mut self, number: F) {
        match number.into() {
            f64::INFINITY => self.write("Infinity"),
            f64::NEG_INFINITY => self.write("-Infinity"),
            wide if wide.is_nan() => self.write("NaN"),
            _ => self.write(number),
        }
    }

    fn write_bytes(&mut self, bytes: &[u8], decimal_scale: Option<usize>) {
        let text = || bytes.iter().copied().map(char::from).collect::<String>();
        let Some(scale) = decimal_scale.filter(|_| self.style == JsonStyle::Readable) else {
            return self.write(text());
        };
        let Some(number) = decimal::to_text(bytes, scale) else {
            return self.write(serde_json::json!({ "bytes": text() }));
        };
        // A double has no exponent for very long numbers, however few of their digits are significant.
        if number.len() > f64::MAX_10_EXP as usize
            || number.replace(['-', '.'], "").trim_matches('0').len() > EXACT_DIGITS
        {
            self.write(number);
        } else {
            self.json.extend(number.as_bytes());
        }
    }

    /// Replaces the comma after the last member, if any, with the closing bracket.
    fn close(&mut self, bracket: u8) {
        self.json.pop_if(|last| *last == b',');
        self.json.push(bracket);
    }

    /// Keeps that many bytes of JSON, and that many times.
    fn truncate(&mut self, (bytes, times): (usize, usize)) {
        self.json.truncate(bytes);
        self.times.truncate(times);
    }

    fn member(&mut self, field: &AvroField, depth: usize) -> Result<(), String> {
        self.write(&field.name);
        self.json.push(b':');
        self.value(field.type_index, depth + 1)?;
        self.json.push(b',');
        Ok(())
    }

    /// Reads the root record, and writes the fields that are marked as wanted.
    fn excerpt(&mut self, fields: &[(&AvroField, bool)]) -> Result<(), String> {
        self.json.push(b'{');
        for &(field, is_wanted) in fields {
            if is_wanted {
                self.member(field, 0)?;
            } else {
                self.skip(field.type_index)?;
            }
        }
        self.close(b'}');
        Ok(())
    }

    /// Checks the value of one of the root's fields, without keeping its JSON.
    fn skip(&mut self, index: TypeIndex) -> Result<(), String> {
        let types = &self.schema.types;
        let index = match &types[index] {
            AvroType::Union(branches) => *self.choice(branches)?,
            _ => index,
        };
        match types[index] {
            AvroType::Null => {}
            AvroType::Int | AvroType::Long => self.long().map(drop)?,
            AvroType::Float => self.take(4).map(drop)?,
            AvroType::Double => self.take(8).map(drop)?,
            AvroType::String => self.text().map(drop)?,
            _ => {
                let kept = (self.json.len(), self.times.len());
                self.value(index, 1)?;
                // The dropped JSON counts, so that the limit still bounds the time.
                self.limit -= self.json.len() - kept.0;
                self.truncate(kept);
            }
        }
        Ok(())
    }

    fn blocks(&mut self, element: TypeIndex, has_keys: bool, depth: usize) -> Result<(), String> {
        self.json.push(if has_keys { b'{' } else { b'[' });
        loop {
            let count = self.long()?;
            if count == 0 {
                self.close(if has_keys { b'}' } else { b']' });
                return Ok(());
            }
            if count < 0 {
                // The block's size in bytes, for readers that skip it.
                self.long()?;
            }
            for _ in 0..count.unsigned_abs() {
                if has_keys {
                    self.string()?;
                    self.json.push(b':');
                }
                self.value(element, depth + 1)?;
                self.json.push(b',');
            }
        }
    }

    pub(super) fn value(&mut self, index: TypeIndex, depth: usize) -> Result<(), String> {
        if depth >= JSON_DEPTH {
            return Err(format!("it is nested more than {JSON_DEPTH} levels deep"));
        }
        let schema = self.schema;
        match &schema.types[index] {
            AvroType::Null => self.write(()),
            AvroType::Boolean => match self.array()? {
                [byte @ (0 | 1)] => self.write(byte == 1),
                [other] => return Err(format!("{other} is not a boolean")),
            },
            AvroType::Int | AvroType::Long => {
                if self.times.len() < TIME_FIELDS
                    && let Some(unit) = schema.time_unit(index)
                {
                    self.times.push((self.json.len(), unit));
                }
                self.long().map(|number| self.write(number))?;
            }
            AvroType::Float => self
                .array()
                .map(|bytes| self.write_float(f32::from_le_bytes(bytes)))?,
            AvroType::Double => self
                .array()
                .map(|bytes| self.write_float(f64::from_le_bytes(bytes)))?,
            AvroType::String => self.string()?,
            AvroType::Bytes { decimal_scale } => self
                .bytes()
                .map(|bytes| self.write_bytes(bytes, *decimal_scale))?,
            AvroType::Fixed {
                size, decimal_scale, ..
            } => {
                self.take(*size)
                    .map(|bytes| self.write_bytes(bytes, *decimal_scale))?;
            }
            AvroType::Enum { symbols, .. } => self.choice(symbols).map(|symbol| self.write(symbol))?,
            AvroType::Array(element) => self.blocks(*element, false, depth)?,
            AvroType::Map(element) => self.blocks(*element, true, depth)?,
            AvroType::Record { fields, .. } => {
                self.json.push(b'{');
                for field in fields {
                    self.member(field, depth)?;
                }
                self.close(b'}');
            }
            AvroType::Union(branches) => {
                let branch = *self.choice(branches)?;
                let is_wrapped = self.style == JsonStyle::Standard || schema.is_wrapped(branches);
                if is_wrapped && !matches!(schema.types[branch], AvroType::Null) {
                    self.json.push(b'{');
                    self.write(schema.types[branch].name());
                    self.json.push(b':');
                    self.value(branch, depth + 1)?;
                    self.json.push(b'}');
                } else {
                    self.value(branch, depth)?;
                }
            }
        }
        if self.json.len() > self.limit {
            return Err(format!("its JSON exceeds {} bytes", self.limit));
        }
        Ok(())
    }
}
