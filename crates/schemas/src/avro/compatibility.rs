//! Checks Avro's schema resolution rules for every value that the writer's schema allows.
//!
//! Each pair of types is compared once, from a work list, so recursive and deeply linked schemas need no stack.

use std::collections::{HashMap, HashSet};
use std::mem::discriminant;

use super::{AvroField, AvroName, AvroSchema, AvroType, LogicalUnit, TypeIndex};
use crate::compatibility::{Incompatibilities, StepBudget, TooComplexError};

/// The record and field in which a type is used.
#[derive(Clone, Copy)]
struct FieldPath<'a>(Option<(&'a str, &'a str)>);

impl std::fmt::Display for FieldPath<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            Some((record, field)) => write!(f, "{record}.{field}"),
            None => f.write_str("the root"),
        }
    }
}

fn name_of(named: &AvroType) -> Option<&AvroName> {
    match named {
        AvroType::Fixed { name, .. } | AvroType::Enum { name, .. } | AvroType::Record { name, .. } => {
            Some(name)
        }
        _ => None,
    }
}

fn has_matching_name(reader: &AvroType, writer: &AvroType) -> bool {
    name_of(reader)
        .zip(name_of(writer))
        .is_none_or(|(reader, writer)| {
            reader.unqualified() == writer.unqualified() || reader.aliases.contains(&writer.full)
        })
}

fn is_promotion(reader: &AvroType, writer: &AvroType) -> bool {
    use AvroType::{Bytes, Double, Float, Int, Long, String};
    matches!(
        (writer, reader),
        (Int, Long | Float | Double)
            | (Long, Float | Double)
            | (Float, Double)
            | (String, Bytes { .. })
            | (Bytes { .. }, String)
    )
}

/// Whether the reader takes the writer's numbers for the same quantities. A plain number may gain or lose a time unit.
fn keeps_meaning(reader: Option<&LogicalUnit>, writer: Option<&LogicalUnit>) -> bool {
    use LogicalUnit::{Decimal, Time};
    match (reader, writer) {
        (
            Some(Decimal { precision, scale }),
            Some(Decimal {
                precision: digits,
                scale: places,
            }),
        ) => scale == places && precision >= digits,
        (Some(Decimal { .. }), _) | (_, Some(Decimal { .. })) => false,
        (Some(Time(read)), Some(Time(written))) => read == written,
        _ => true,
    }
}

/// The reader's fields that match two of the writer's, or one that another field matches too.
fn ambiguous_fields<'a>(reader: &'a [AvroField], writer: &[AvroField]) -> Vec<&'a AvroField> {
    let is_same = |(read, written): (&AvroField, &AvroField)| {
        read.name == written.name && read.aliases == written.aliases
    };
    if reader.len() == writer.len() && reader.iter().zip(writer).all(is_same) {
        return Vec::new();
    }
    let written: HashSet<&String> = writer.iter().map(|field| &field.name).collect();
    let mut taken = HashSet::new();
    let ambiguous = reader.iter().filter(|field| {
        let names = field.aliases.iter().chain([&field.name]);
        let matches: HashSet<&String> = names.filter(|name| written.contains(name)).collect();
        matches.len() > 1 || matches.into_iter().any(|name| !taken.insert(name))
    });
    ambiguous.collect()
}

impl AvroSchema {
    /// The branch of a reader's union that reads `writer`. An exact name is preferred to an alias or a promotion.
    fn branch_for(&self, branches: &[TypeIndex], writer: &AvroType) -> Option<TypeIndex> {
        let find = |test: &dyn Fn(&AvroType) -> bool| {
            branches.iter().copied().find(|&branch| test(&self.types[branch]))
        };
        let is_same_kind = |reader: &AvroType| discriminant(reader) == discriminant(writer);
        let has_alias = |reader: &AvroType| {
            name_of(reader).is_some_and(|name| name.aliases.iter().any(|alias| alias == writer.name()))
        };
        // Within a union, Java ignores the namespace only of a record.
        let is_record = matches!(writer, AvroType::Record { .. });
        find(&|reader| is_same_kind(reader) && reader.name() == writer.name())
            .or_else(|| find(&|reader| is_same_kind(reader) && has_alias(reader)))
            .or_else(|| {
                find(&|reader| is_record && is_same_kind(reader) && has_matching_name(reader, writer))
            })
            .or_else(|| find(&|reader| is_promotion(reader, writer)))
    }

    pub(crate) fn check_reads(
        &self,
        writer: &Self,
        budget: &mut StepBudget,
    ) -> Result<Incompatibilities, TooComplexError> {
        let mut found = Incompatibilities::default();
        let mut compared = HashSet::new();
        let mut pending = vec![(self.root, writer.root, FieldPath(None))];
        let alias_count =
            |index: &TypeIndex| name_of(&self.types[*index]).map_or(0, |name| name.aliases.len());
        while let Some((reader_index, writer_index, path)) = pending.pop() {
            budget.spend(1 + alias_count(&reader_index))?;
            if !compared.insert((reader_index, writer_index)) {
                continue;
            }
            let (read, written) = (&self.types[reader_index], &writer.types[writer_index]);
            let names = format_args!(
                "the reader has {}, and the writer has {}",
                read.name(),
                written.name()
            );
            let units = [self.units.get(&reader_index), writer.units.get(&writer_index)];
            match (read, written) {
                (_, AvroType::Union(branches)) => {
                    pending.extend(branches.iter().map(|&branch| (reader_index, branch, path)));
                }
                (AvroType::Union(branches), _) => {
                    budget.spend(branches.len() + branches.iter().map(alias_count).sum::<usize>())?;
                    match self.branch_for(branches, written) {
                        Some(branch) => pending.push((branch, writer_index, path)),
                        None => {
                            found.add(
                                "MISSING_UNION_BRANCH",
                                path,
                                format_args!("the reader's union has no branch for {}", written.name()),
                            );
                        }
                    }
                }
                _ if discriminant(read) != discriminant(written) && !is_promotion(read, written) => {
                    found.add("TYPE_MISMATCH", path, names);
                }
                _ if !has_matching_name(read, written) => {
                    found.add(
                        "NAME_MISMATCH",
                        path,
                        format_args!("{names}; keep the name, or add an alias"),
                    );
                }
                (AvroType::Array(read), AvroType::Array(written))
                | (AvroType::Map(read), AvroType::Map(written)) => {
                    pending.push((*read, *written, path));
                }
                (AvroType::Fixed { size, .. }, AvroType::Fixed { size: written, .. }) if size != written => {
                    let detail = format_args!("the reader has {size} bytes, and the writer has {written}");
                    found.add("FIXED_SIZE_MISMATCH", path, detail);
                }
                // This follows the name and the size, because an inherited violation must not hide them.
                _ if !keeps_meaning(units[0], units[1]) => {
                    let [read, written] =
                        units.map(|unit| unit.map_or_else(|| "none".to_owned(), ToString::to_string));
                    found.add(
                        "LOGICAL_TYPE_MISMATCH",
                        path,
                        format_args!("the reader has {read}, and the writer has {written}"),
                    );
                }
                (
                    AvroType::Enum {
                        name,
                        symbols,
                        has_default: false,
                    },
                    AvroType::Enum { symbols: written, .. },
                ) => {
                    budget.spend(symbols.len() + written.len())?;
                    let known: HashSet<&String> = symbols.iter().collect();
                    for symbol in written.iter().filter(|symbol| !known.contains(symbol)) {
                        let detail = format_args!(
                            "the reader's enum {} lacks {symbol} and has no default",
                            name.full
                        );
                        found.add("MISSING_ENUM_SYMBOLS", path, detail);
                    }
                }
                (AvroType::Record { name, fields }, AvroType::Record { fields: written, .. }) => {
                    budget.spend(
                        written.len() + fields.iter().map(|field| 1 + field.aliases.len()).sum::<usize>(),
                    )?;
                    for field in ambiguous_fields(fields, written) {
                        let detail =
                            "names and aliases match the writer's fields in several ways; remove an alias";
                        found.add(
                            "AMBIGUOUS_FIELD_ALIAS",
                            FieldPath(Some((&name.full, &field.name))),
                            detail,
                        );
                    }
                    let written: HashMap<_, _> = written
                        .iter()
                        .map(|field| (&field.name, field.type_index))
                        .collect();
                    for field in fields {
                        let path = FieldPath(Some((&name.full, &field.name)));
                        let mut names = [&field.name].into_iter().chain(&field.aliases);
                        match names.find_map(|name| written.get(name)) {
                            Some(&written) => pending.push((field.type_index, written, path)),
                            None if self.has_valid_default(field, budget)? => {}
                            None if field.default.is_some() => found.add(
                                "READER_FIELD_MISSING_DEFAULT_VALUE",
                                path,
                                "the writer lacks this field, and the reader's default does not fit its type",
                            ),
                            None => found.add(
                                "READER_FIELD_MISSING_DEFAULT_VALUE",
                                path,
                                "the writer lacks this field, and the reader has no default for it",
                            ),
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(found)
    }
}
