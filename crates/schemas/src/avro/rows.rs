//! Converts Avro's binary encoding to [rows](crate::rows), without a value in between.

use std::collections::HashSet;

use uuid::Uuid;

use super::decode::AvroDecoder;
use super::{AvroSchema, AvroType, LogicalUnit, TypeIndex};
use crate::JsonStyle;
use crate::rows::{
    DAY, Encoding, FieldTag, MICROSECOND, MILLISECOND, Mapping, Primitive, RowField, RowFormat, RowWriter,
    Shape, TreeBuilder, VARIABLE_DECIMAL_NAME,
};

impl AvroSchema {
    pub(super) fn is_null(&self, index: TypeIndex) -> bool {
        matches!(self.types[index], AvroType::Null)
    }

    /// The type itself, or the only branch of a union that may be other than null.
    pub(super) fn without_null(&self, index: TypeIndex) -> TypeIndex {
        match &self.types[index] {
            AvroType::Union(branches) if !self.is_wrapped(branches) => {
                let branch = branches.iter().find(|&&branch| !self.is_null(branch));
                branch.copied().unwrap_or(index)
            }
            _ => index,
        }
    }

    /// The column for a type's logical type. As the specification demands, an invalid one is ignored.
    fn logical_type(&self, index: TypeIndex, mapping: Mapping) -> Option<(Primitive, Encoding)> {
        let attributes = || self.attributes.get(&index)?.parse::<serde_json::Value>().ok();
        let connect_type = |base| {
            let attributes = attributes()?;
            mapping.connect_type(
                attributes["connect.name"].as_str()?,
                base,
                &attributes["connect.parameters"],
            )
        };
        match (&self.types[index], self.units.get(&index)) {
            (_, Some(&LogicalUnit::Decimal { precision, scale })) if precision >= scale.max(1) as u64 => {
                let scale = i64::try_from(scale).unwrap_or(i64::MAX);
                Some((
                    mapping.decimal_type(Some(precision), scale),
                    Encoding::Unscaled(scale),
                ))
            }
            (kind, Some(LogicalUnit::Time(name))) => {
                let primitive = match (kind, name.as_str()) {
                    (AvroType::Int, "date") => Primitive::Date,
                    (AvroType::Int, "time-millis") | (AvroType::Long, "time-micros") => Primitive::Time,
                    (AvroType::Long, name) if name.starts_with("timestamp") => Primitive::TimestampTz,
                    (AvroType::Long, name) if name.starts_with("local") => Primitive::Timestamp,
                    _ => return None,
                };
                let unit = match name.rsplit('-').next()? {
                    "date" => DAY,
                    "millis" => MILLISECOND,
                    "micros" => MICROSECOND,
                    _ => 1,
                };
                Some((primitive, Encoding::Count(unit)))
            }
            (AvroType::Int | AvroType::Long, None) => connect_type("integer"),
            (AvroType::String, _) => connect_type("string"),
            (AvroType::Bytes { .. }, _) if mapping != Mapping::V1 => connect_type("bytes"),
            (AvroType::Record { name, fields }, _) if name.full == VARIABLE_DECIMAL_NAME => {
                let types = fields.iter().map(|field| self.types[field.type_index].name());
                let column = mapping.connect_type(&name.full, "object", &serde_json::Value::Null);
                column.filter(|_| types.eq(["int", "bytes"]))
            }
            (AvroType::Fixed { size: 16, .. }, None) => {
                (attributes()?["logicalType"] == "uuid").then_some((Primitive::String, Encoding::Plain))
            }
            _ => None,
        }
    }

    fn row_type(&self, index: TypeIndex, tree: &mut TreeBuilder<TypeIndex>) -> Result<RowField, String> {
        let index = self.without_null(index);
        if let Some(logical) = self.logical_type(index, tree.mapping) {
            return tree.encoded(logical);
        }
        let primitive = match &self.types[index] {
            AvroType::Record { name, fields } => {
                return tree.nested(Shape::Struct, Some(index), |tree| {
                    let members = fields.iter().map(|field| {
                        let mut member = self.row_type(field.type_index, tree)?;
                        member.has_default = field.default.as_ref().is_some_and(|value| !value.is_null());
                        let tag = FieldTag {
                            message: name.unqualified().to_owned(),
                            number: None,
                        };
                        tree.member(member, &field.name, &field.aliases, tag)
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
        tree.primitive(primitive)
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
                tree.member(member, name, &aliases, FieldTag::default())
            });
        members.collect()
    }
}

impl RowFormat for AvroSchema {
    type Root = ();

    fn root_of(&self, _: &mut &[u8]) -> Result<(), String> {
        Ok(())
    }

    fn tree(&self, (): &(), mapping: Mapping) -> Result<(RowField, bool), String> {
        let tree = TreeBuilder::build(mapping, |tree| self.row_type(self.root, tree))?;
        let is_record = tree.shape == Shape::Struct
            && matches!(self.types[self.without_null(self.root)], AvroType::Record { .. });
        Ok((tree, is_record))
    }

    fn write(&self, (): &(), tree: &RowField, body: &[u8], row: &mut RowWriter) -> Result<(), String> {
        if matches!(self.types[self.root], AvroType::Bytes { decimal_scale: None }) {
            // Confluent's serializers write a plain `bytes` schema without a length.
            return write_bytes(body, tree, row);
        }
        let decoder = AvroDecoder {
            schema: self,
            style: JsonStyle::Readable,
            input: body,
            json: Vec::new(),
            times: Vec::new(),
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

fn write_bytes(bytes: &[u8], field: &RowField, row: &mut RowWriter) -> Result<(), String> {
    match (field.encoding, field.shape) {
        (Encoding::Unscaled(scale), shape) => row.decimal(bytes, scale, shape),
        (_, Shape::Primitive(Primitive::String)) => {
            let uuid = Uuid::from_slice(bytes).map_err(|error| error.to_string())?;
            row.binary(uuid.to_string().as_bytes());
        }
        _ => row.binary(bytes),
    }
    Ok(())
}

struct Transcoder<'a> {
    decoder: AvroDecoder<'a>,
    row: &'a mut RowWriter,
}

impl<'a> Transcoder<'a> {
    fn value(&mut self, index: TypeIndex, field: &RowField) -> Result<(), String> {
        let schema = self.decoder.schema;
        match &schema.types[index] {
            _ if field.shape == Shape::Primitive(Primitive::Json) => {
                self.decoder.json.clear();
                self.decoder.value(index, 0)?;
                match &self.decoder.json[..] {
                    b"null" => self.row.null(),
                    json => self.row.binary(json),
                }
            }
            AvroType::Null => self.row.null(),
            AvroType::Boolean => match self.decoder.array()? {
                [byte @ (0 | 1)] => self.row.fixed([byte]),
                [other] => return Err(format!("{other} is not a boolean")),
            },
            AvroType::Int | AvroType::Long => self.integer(index, field)?,
            AvroType::Float => self.row.fixed::<4>(self.decoder.array()?),
            AvroType::Double => self.row.fixed::<8>(self.decoder.array()?),
            AvroType::String if field.shape == Shape::Primitive(Primitive::String) => {
                self.string().map(drop)?;
            }
            AvroType::String => self
                .row
                .time_text(&String::from_utf8_lossy(self.decoder.bytes()?), field.shape),
            AvroType::Bytes { .. } => write_bytes(self.decoder.bytes()?, field, self.row)?,
            AvroType::Fixed { size, .. } => write_bytes(self.decoder.take(*size)?, field, self.row)?,
            AvroType::Enum { symbols, .. } => self.row.binary(self.decoder.choice(symbols)?.as_bytes()),
            AvroType::Array(element) | AvroType::Map(element) => self.blocks(*element, field)?,
            AvroType::Record { .. } if field.encoding == Encoding::VariableScale => {
                let scale = i32::try_from(self.decoder.long()?).map_err(|_| "a scale is out of range")?;
                self.row.decimal(self.decoder.bytes()?, scale.into(), field.shape);
            }
            AvroType::Record { fields, .. } => {
                self.row.begin_struct();
                for (source, member) in fields.iter().zip(&field.children) {
                    self.value(source.type_index, member)
                        .map_err(|reason| format!("{}: {reason}", member.name))?;
                }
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

    fn integer(&mut self, index: TypeIndex, field: &RowField) -> Result<(), String> {
        let (number, is_int) = (
            self.decoder.long()?,
            matches!(self.decoder.schema.types[index], AvroType::Int),
        );
        match field.encoding {
            _ if is_int && i32::try_from(number).is_err() => return Err(format!("{number} is out of range")),
            Encoding::Count(unit) => self.row.time(Some(i128::from(number) * unit), field.shape),
            _ if is_int => self.row.fixed((number as i32).to_le_bytes()),
            _ => self.row.fixed(number.to_le_bytes()),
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
                if field.shape == Shape::Map && keys.len() < total {
                    self.row.discard_entries(position);
                }
                return Ok(());
            }
            if count < 0 {
                // The block's size in bytes, for readers that skip it.
                self.decoder.long()?;
            }
            for _ in 0..count.unsigned_abs() {
                if field.shape == Shape::Map {
                    keys.insert(self.string()?);
                }
                self.value(element, element_field)?;
                total += 1;
            }
        }
    }
}
