//! Converts Avro's binary encoding to [rows](crate::rows), without a value in between.

use std::collections::HashSet;

use uuid::Uuid;

use super::decode::AvroDecoder;
use super::{AvroSchema, AvroType, LogicalUnit, TypeIndex, decimal};
use crate::JsonStyle;
use crate::rows::{Primitive, RowField, RowFormat, RowWriter, Shape, TreeBuilder};

/// Iceberg's largest precision. A longer decimal becomes text.
const MAX_PRECISION: u64 = 38;
const MICROS_PER_DAY: i64 = 86_400_000_000;

impl AvroSchema {
    fn is_null(&self, index: TypeIndex) -> bool {
        matches!(self.types[index], AvroType::Null)
    }

    /// The type itself, or the only branch of a union that may be other than null.
    fn without_null(&self, index: TypeIndex) -> TypeIndex {
        match &self.types[index] {
            AvroType::Union(branches) if !self.is_wrapped(branches) => {
                let branch = branches.iter().find(|&&branch| !self.is_null(branch));
                branch.copied().unwrap_or(index)
            }
            _ => index,
        }
    }

    /// The column for a type's logical type. As the specification demands, an invalid one is ignored.
    fn logical_type(&self, index: TypeIndex) -> Option<Primitive> {
        Some(match (&self.types[index], self.units.get(&index)) {
            (_, Some(&LogicalUnit::Decimal { precision, scale })) => match precision {
                _ if precision == 0 || scale as u64 > precision => return None,
                ..=MAX_PRECISION => Primitive::Decimal {
                    precision: precision as u8,
                    scale: scale as u8,
                },
                _ => Primitive::String,
            },
            (kind, Some(LogicalUnit::Time(name))) => match (kind, name.as_str()) {
                (AvroType::Int, "date") => Primitive::Date,
                (AvroType::Int, "time-millis") | (AvroType::Long, "time-micros") => Primitive::Time,
                (AvroType::Long, name) if name.starts_with("timestamp") => Primitive::TimestampTz,
                (AvroType::Long, name) if name.starts_with("local") => Primitive::Timestamp,
                _ => return None,
            },
            (AvroType::Fixed { size: 16, .. }, None) => {
                let attributes: serde_json::Value = self.attributes.get(&index)?.parse().ok()?;
                (attributes["logicalType"] == "uuid").then_some(Primitive::String)?
            }
            _ => return None,
        })
    }

    fn row_type(&self, index: TypeIndex, tree: &mut TreeBuilder<TypeIndex>) -> Result<RowField, String> {
        let index = self.without_null(index);
        let primitive = match &self.types[index] {
            AvroType::Record { fields, .. } => {
                return tree.nested(Shape::Struct, Some(index), |tree| {
                    let members = fields.iter().map(|field| {
                        let member = self.row_type(field.type_index, tree)?;
                        tree.member(member, &field.name, &field.aliases, None)
                    });
                    members.collect()
                });
            }
            AvroType::Array(element) => {
                return tree.nested(Shape::List, None, |tree| Ok(vec![self.row_type(*element, tree)?]));
            }
            AvroType::Map(value) => {
                return tree.nested(Shape::Map, None, |tree| {
                    Ok(vec![
                        tree.primitive(Primitive::String)?,
                        self.row_type(*value, tree)?,
                    ])
                });
            }
            AvroType::Union(branches) if self.is_wrapped(branches) => {
                return tree.nested(Shape::Struct, None, |tree| self.branch_members(branches, tree));
            }
            AvroType::Boolean => Primitive::Boolean,
            AvroType::Int => Primitive::Int,
            AvroType::Long => Primitive::Long,
            AvroType::Float => Primitive::Float,
            AvroType::Double => Primitive::Double,
            AvroType::Bytes { .. } | AvroType::Fixed { .. } => Primitive::Binary,
            AvroType::String | AvroType::Enum { .. } | AvroType::Null | AvroType::Union(_) => {
                Primitive::String
            }
        };
        tree.primitive(self.logical_type(index).unwrap_or(primitive))
    }

    /// A member per branch other than null. It has the branch's name, with a namespace only if that is needed.
    fn branch_members(
        &self,
        branches: &[TypeIndex],
        tree: &mut TreeBuilder<TypeIndex>,
    ) -> Result<Vec<RowField>, String> {
        fn short(name: &str) -> &str {
            name.rsplit_once('.').map_or(name, |(_, name)| name)
        }
        let members = branches
            .iter()
            .filter(|&&branch| !self.is_null(branch))
            .map(|&branch| {
                let full = self.types[branch].name();
                let is_namesake =
                    |&other: &TypeIndex| other != branch && short(self.types[other].name()) == short(full);
                let name = if branches.iter().any(is_namesake) {
                    full
                } else {
                    short(full)
                };
                let aliases: Vec<&str> = match &self.types[branch] {
                    AvroType::Record { name, .. }
                    | AvroType::Enum { name, .. }
                    | AvroType::Fixed { name, .. } => name.aliases.iter().map(|alias| short(alias)).collect(),
                    _ => Vec::new(),
                };
                let member = self.row_type(branch, tree)?;
                tree.member(member, name, &aliases, None)
            });
        members.collect()
    }
}

impl RowFormat for AvroSchema {
    type Root = ();

    fn root_of(&self, _: &mut &[u8], _: bool) -> Result<(), String> {
        Ok(())
    }

    fn tree(&self, (): &()) -> Result<(RowField, bool), String> {
        let is_record = matches!(self.types[self.without_null(self.root)], AvroType::Record { .. });
        Ok((self.row_type(self.root, &mut TreeBuilder::new())?, is_record))
    }

    fn write(&self, (): &(), tree: &RowField, body: &[u8], row: &mut RowWriter) -> Result<(), String> {
        if matches!(self.types[self.root], AvroType::Bytes { decimal_scale: None }) {
            // Confluent's serializers write a plain `bytes` schema without a length.
            row.binary(body);
            return Ok(());
        }
        let decoder = AvroDecoder {
            schema: self,
            style: JsonStyle::Readable,
            input: body,
            json: Vec::new(),
            limit: row.limit,
        };
        let mut transcoder = Transcoder { decoder, row };
        transcoder.value(self.root, tree)?;
        match transcoder.decoder.input.len() {
            0 => Ok(()),
            rest => Err(format!("{rest} bytes follow the value")),
        }
    }
}

struct Transcoder<'a> {
    decoder: AvroDecoder<'a>,
    row: &'a mut RowWriter,
}

impl<'a> Transcoder<'a> {
    fn value(&mut self, index: TypeIndex, field: &RowField) -> Result<(), String> {
        let schema = self.decoder.schema;
        match &schema.types[index] {
            AvroType::Null => self.row.null(),
            AvroType::Boolean => match self.decoder.array()? {
                [byte @ (0 | 1)] => self.row.fixed([byte]),
                [other] => return Err(format!("{other} is not a boolean")),
            },
            AvroType::Int | AvroType::Long => self.integer(index, field.shape)?,
            AvroType::Float => self.row.fixed::<4>(self.decoder.array()?),
            AvroType::Double => self.row.fixed::<8>(self.decoder.array()?),
            AvroType::String => self.string().map(drop)?,
            AvroType::Bytes { decimal_scale } => {
                let bytes = self.decoder.bytes()?;
                self.bytes(bytes, *decimal_scale, field.shape)?;
            }
            AvroType::Fixed {
                size, decimal_scale, ..
            } => {
                let bytes = self.decoder.take(*size)?;
                self.bytes(bytes, *decimal_scale, field.shape)?;
            }
            AvroType::Enum { symbols, .. } => self.row.binary(self.decoder.choice(symbols)?.as_bytes()),
            AvroType::Array(element) | AvroType::Map(element) => self.blocks(*element, field)?,
            AvroType::Record { fields, .. } if field.shape == Shape::Struct => {
                self.row.begin_struct();
                for (source, member) in fields.iter().zip(&field.children) {
                    self.value(source.type_index, member)
                        .map_err(|reason| format!("{}: {reason}", member.name))?;
                }
            }
            AvroType::Record { .. } => {
                self.decoder.json.clear();
                self.decoder.value(index, 0)?;
                self.row.binary(&self.decoder.json);
            }
            AvroType::Union(branches) => {
                let chosen = *self.decoder.choice(branches)?;
                if schema.is_null(chosen) || !schema.is_wrapped(branches) {
                    return self.value(chosen, field);
                }
                self.row.begin_struct();
                let branches = branches.iter().filter(|&&branch| !schema.is_null(branch));
                for (&branch, member) in branches.zip(&field.children) {
                    if branch == chosen {
                        self.value(branch, member)?;
                    } else {
                        self.row.null();
                    }
                }
            }
        }
        self.row.check_size()
    }

    fn string(&mut self) -> Result<&'a str, &'static str> {
        let text = str::from_utf8(self.decoder.bytes()?).map_err(|_| "a string is not UTF-8")?;
        self.row.binary(text.as_bytes());
        Ok(text)
    }

    fn integer(&mut self, index: TypeIndex, shape: Shape) -> Result<(), String> {
        let number = self.decoder.long()?;
        let out_of_range = || format!("{number} is out of range");
        match shape {
            Shape::Primitive(Primitive::Long) => self.row.fixed(number.to_le_bytes()),
            Shape::Primitive(Primitive::Int | Primitive::Date) => {
                self.row
                    .fixed(i32::try_from(number).map_err(|_| out_of_range())?.to_le_bytes());
            }
            _ => {
                let micros = match self.decoder.schema.units.get(&index) {
                    Some(LogicalUnit::Time(name)) if name.ends_with("millis") => number.checked_mul(1000),
                    Some(LogicalUnit::Time(name)) if name.ends_with("nanos") => Some(number.div_euclid(1000)),
                    _ => Some(number),
                };
                let is_time = shape == Shape::Primitive(Primitive::Time);
                let micros = micros.filter(|micros| !is_time || (0..MICROS_PER_DAY).contains(micros));
                self.row.fixed(micros.ok_or_else(out_of_range)?.to_le_bytes());
            }
        }
        Ok(())
    }

    fn bytes(&mut self, bytes: &[u8], decimal_scale: Option<usize>, shape: Shape) -> Result<(), String> {
        match (shape, decimal_scale) {
            (Shape::Primitive(Primitive::Decimal { precision, .. }), _) => {
                let unscaled =
                    unscaled(bytes).filter(|number| number.unsigned_abs() < 10_u128.pow(precision.into()));
                let unscaled =
                    unscaled.ok_or_else(|| format!("a decimal does not have 1 to {precision} digits"))?;
                self.row.fixed(unscaled.to_le_bytes());
            }
            (Shape::Primitive(Primitive::String), Some(scale)) => {
                let text = decimal::to_text(bytes, scale)
                    .ok_or_else(|| format!("a decimal does not have 1 to {} digits", decimal::MAX_DIGITS))?;
                self.row.binary(text.as_bytes());
            }
            (Shape::Primitive(Primitive::String), None) => {
                let uuid = Uuid::from_slice(bytes).map_err(|error| error.to_string())?;
                self.row.binary(uuid.to_string().as_bytes());
            }
            _ => self.row.binary(bytes),
        }
        Ok(())
    }

    fn blocks(&mut self, element: TypeIndex, field: &RowField) -> Result<(), String> {
        let (position, mut total, mut keys) = (self.row.begin_entries(), 0, HashSet::new());
        let element_field = field.children.last().expect("a list or a map has children");
        loop {
            let count = self.decoder.long()?;
            if count == 0 {
                self.row.set_count(position, total);
                return Ok(());
            }
            if count < 0 {
                // The block's size in bytes, for readers that skip it.
                self.decoder.long()?;
            }
            for _ in 0..count.unsigned_abs() {
                // Some engines fail the whole query on a repeated key.
                if field.shape == Shape::Map
                    && let Some(key) = keys.replace(self.string()?)
                {
                    return Err(format!("a map has the key \"{key:.60}\" twice"));
                }
                self.value(element, element_field)?;
                total += 1;
            }
        }
    }
}

/// Reads big-endian two's complement. `None` if it is empty or exceeds 128 bits.
fn unscaled(bytes: &[u8]) -> Option<i128> {
    let (&first, rest) = bytes.split_first()?;
    rest.iter().try_fold(i128::from(first as i8), |number, &byte| {
        Some(number.checked_mul(256)? | i128::from(byte))
    })
}
