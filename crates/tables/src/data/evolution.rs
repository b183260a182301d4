//! Finds a column for each field of a row, and changes the table's schema where none fits.
//!
//! Records of old and new schemas alternate for ever, so every change goes one way: a type gets wider, a column learns a name
//! or a number, or a column is added. Older columns choose their field first, so a new column takes no field from them.
//!
//! The schema with the highest id names a column. A column that several types feed is never renamed, because the new name
//! would be wrong for the values of the others.

use std::collections::HashSet;

use schemas::rows::{MAX_COLUMNS, MAX_NAME_BYTES, Primitive, RowField, Shape};

use super::schema::{Column, Origin, TableSchema, part_names};

/// Spark cannot read a table in which a top-level column has the name of one of Iceberg's metadata columns, or of
/// the partition field.
const RESERVED_NAMES: [&str; 8] = [
    "kafka_timestamp_day",
    "_file",
    "_pos",
    "_deleted",
    "_spec_id",
    "_partition",
    "_row_id",
    "_last_updated_sequence_number",
];
/// The most characters of a column's name, without its suffix.
const NAME_CHARS: usize = 200;

/// The column of one source field.
#[derive(Debug)]
pub(super) struct Placement {
    /// Its position among its siblings.
    pub(super) column: usize,
    /// The placements of the field's children.
    pub(super) children: Vec<Self>,
}

/// Says whether a field belongs to a column. Of several such fields, the highest result wins.
type MatchRule<'a> = &'a dyn Fn(&Origin, &RowField) -> Option<usize>;

impl Origin {
    fn is_fed_only_by(&self, field: &RowField) -> bool {
        self.tags == std::slice::from_ref(&field.tag)
    }

    /// Whether the column holds a field of this record or message.
    pub(super) fn is_part_of(&self, message: &str) -> bool {
        self.tags.iter().any(|tag| tag.message == message)
    }

    pub(super) fn is_named_like(&self, field: &RowField) -> bool {
        self.names.last() == Some(&field.name)
    }
}

/// Ottla 0.4.0 gave a Protobuf field a second column when its number changed. Each number keeps its column.
fn by_name_and_number(origin: &Origin, field: &RowField) -> Option<usize> {
    (field.tag.number.is_some() && origin.tags.contains(&field.tag) && origin.is_named_like(field))
        .then_some(0)
}

/// An earlier name counts only in earlier schemas of the same type.
fn by_name(origin: &Origin, field: &RowField, source_id: i32) -> Option<usize> {
    let position = origin.names.iter().position(|name| *name == field.name)?;
    let is_earlier = origin.tags.contains(&field.tag) && Some(source_id) < origin.named_by;
    (origin.is_named_like(field) || is_earlier).then_some(position)
}

/// Whether a number of this Protobuf message may stand for different fields. Kafka Connect numbers fields by position. Its
/// messages show that by their names, or by a field whose number has changed.
fn reuses_numbers(columns: &[Column], fields: &[RowField]) -> bool {
    fields
        .iter()
        .filter(|field| field.tag.number.is_some())
        .any(|field| {
            let message = field.tag.message.as_str();
            let namesakes = columns.iter().filter(|column| column.origin.is_named_like(field));
            let mut tags = namesakes.flat_map(|column| &column.origin.tags);
            message
                .rsplit('.')
                .next()
                .is_some_and(|name| name == "Value" || name.starts_with("ConnectDefault"))
                || tags.any(|tag| tag.message == message && tag.number != field.tag.number)
        })
}

/// A Protobuf field was renamed if its name is new to the table, the old name has left the message, and no version in between
/// has lacked the number. A wrong match would show all earlier values under another field's name.
fn is_renamed(
    origin: &Origin,
    field: &RowField,
    source_id: i32,
    columns: &[Column],
    fields: &[RowField],
) -> bool {
    let contradicts = |other: &Origin| {
        let is_between = origin.named_by < other.named_by && other.named_by < Some(source_id);
        !other.is_fed_only_by(field)
            && (other.names.contains(&field.name) || (is_between && other.is_part_of(&field.tag.message)))
    };
    field.tag.number.is_some()
        && origin.is_fed_only_by(field)
        && !fields.iter().any(|other| origin.is_named_like(other))
        && !columns.iter().any(|column| contradicts(&column.origin))
}

fn by_alias(origin: &Origin, field: &RowField, source_id: i32) -> Option<usize> {
    let position = origin
        .names
        .iter()
        .rposition(|name| field.aliases.contains(name))?;
    (origin.is_fed_only_by(field) && Some(source_id) > origin.named_by).then_some(position)
}

/// The shape that holds the values of both, if Iceberg can promote `column` to it.
fn common_shape(column: Shape, field: Shape) -> Option<Shape> {
    use Primitive::{Decimal, Double, Float, Int, Long};
    let (Shape::Primitive(column), Shape::Primitive(field)) = (column, field) else {
        return (column == field).then_some(column);
    };
    Some(Shape::Primitive(match (column, field) {
        (Int, Long) | (Long, Int) => Long,
        (Float, Double) | (Double, Float) => Double,
        (
            Decimal { precision, scale },
            Decimal {
                precision: other,
                scale: other_scale,
            },
        ) if scale == other_scale => Decimal {
            precision: precision.max(other),
            scale,
        },
        _ => (column == field).then_some(column)?,
    }))
}

/// Any struct fits a struct, because members can be added. Iceberg never changes the key of a map.
fn fits(column: &Column, field: &RowField) -> bool {
    common_shape(column.shape, field.shape).is_some()
        && match column.shape {
            Shape::List => fits(&column.children[0], &field.children[0]),
            Shape::Map => {
                column.children[0].shape == field.children[0].shape
                    && fits(&column.children[1], &field.children[1])
            }
            Shape::Struct | Shape::Primitive(_) => true,
        }
}

/// The existing column of each field. No two fields get the same one.
fn match_columns(columns: &[Column], fields: &[RowField], source_id: i32) -> Vec<Option<usize>> {
    let (mut matches, mut is_taken) = (vec![None; fields.len()], vec![false; columns.len()]);
    let has_stable_numbers = !reuses_numbers(columns, fields);
    let rules: [MatchRule<'_>; 4] = [
        &by_name_and_number,
        &|origin, field| by_name(origin, field, source_id),
        &|origin, field| by_alias(origin, field, source_id),
        &|origin, field| {
            (has_stable_numbers && is_renamed(origin, field, source_id, columns, fields)).then_some(0)
        },
    ];
    for rule in rules {
        for (position, column) in columns.iter().enumerate() {
            if is_taken[position] {
                continue;
            }
            let free = fields
                .iter()
                .zip(&mut matches)
                .filter(|(_, found)| found.is_none());
            let ranked = free.filter_map(|(field, found)| {
                Some((
                    rule(&column.origin, field).filter(|_| fits(column, field))?,
                    found,
                ))
            });
            if let Some((_, found)) = ranked.max_by_key(|(rank, _)| *rank) {
                (*found, is_taken[position]) = (Some(position), true);
            }
        }
    }
    matches
}

/// Names the columns that have no name, after the newest name of their source.
fn assign_names(columns: &mut [Column], reserved: &[&str]) {
    let names = columns.iter().map(|column| column.name.as_str());
    let mut taken: HashSet<String> = names
        .chain(reserved.iter().copied())
        .map(str::to_lowercase)
        .collect();
    for column in columns.iter_mut().filter(|column| column.name.is_empty()) {
        // A dot would be ambiguous in the path of a nested column, and engines differ in what else they allow.
        let source = column.origin.names.last().filter(|name| !name.is_empty());
        let characters = source.map_or("_", String::as_str).chars().take(NAME_CHARS);
        let base: String = characters
            .map(|next| if next.is_alphanumeric() { next } else { '_' })
            .collect();
        column.name.clone_from(&base);
        let mut suffix = 1;
        while !taken.insert(column.name.to_lowercase()) {
            suffix += 1;
            column.name = format!("{base}_{suffix}");
        }
    }
}

struct Evolution {
    last_column_id: i32,
    /// The registry's id of the fields' schema.
    source_id: i32,
}

impl Evolution {
    /// A column whose structs have no members yet.
    fn new_column(&mut self, name: &str, field: &RowField) -> Column {
        self.last_column_id += 1;
        let id = self.last_column_id;
        let parts = part_names(field.shape).iter().zip(&field.children);
        let children = parts.map(|(name, part)| self.new_column(name, part)).collect();
        Column::new(id, name, field.shape, children)
    }

    fn place_members(
        &mut self,
        columns: &mut Vec<Column>,
        fields: &[RowField],
        reserved: &[&str],
    ) -> Vec<Placement> {
        let mut placements = Vec::new();
        for (field, found) in fields.iter().zip(match_columns(columns, fields, self.source_id)) {
            let column = found.unwrap_or_else(|| {
                columns.push(self.new_column("", field));
                columns.len() - 1
            });
            self.learn_origin(columns, column, field);
            let children = self.place_children(&mut columns[column], field);
            placements.push(Placement { column, children });
        }
        assign_names(columns, reserved);
        placements
    }

    fn place_children(&mut self, column: &mut Column, field: &RowField) -> Vec<Placement> {
        column.shape = common_shape(column.shape, field.shape).expect("the field fits its column");
        if column.shape == Shape::Struct {
            return self.place_members(&mut column.children, &field.children, &[]);
        }
        let parts = column.children.iter_mut().zip(&field.children).enumerate();
        let placements = parts.map(|(position, (part, field))| Placement {
            column: position,
            children: self.place_children(part, field),
        });
        placements.collect()
    }

    /// Records a field's type and name. A new name clears the column's, for [`assign_names`].
    fn learn_origin(&self, columns: &mut [Column], position: usize, field: &RowField) {
        let origin = &mut columns[position].origin;
        origin.has_default |= field.has_default;
        if !origin.tags.contains(&field.tag) {
            origin.tags.push(field.tag.clone());
        }
        // A backfill can meet the newer schema first.
        if !origin.is_fed_only_by(field) || Some(self.source_id) <= origin.named_by {
            if !origin.names.contains(&field.name) {
                origin.names.insert(0, field.name.clone());
            }
            return;
        }
        let is_known = |name: &String| columns.iter().any(|column| column.origin.names.contains(name));
        let aliases = field
            .aliases
            .iter()
            .filter(|&alias| *alias != field.name && !is_known(alias));
        let mut names: Vec<String> = aliases.cloned().collect();
        let column = &mut columns[position];
        if column.origin.names.last() != Some(&field.name) {
            column.name.clear();
        }
        names.extend(column.origin.names.drain(..).filter(|name| *name != field.name));
        names.push(field.name.clone());
        (column.origin.names, column.origin.named_by) = (names, Some(self.source_id));
    }
}

impl TableSchema {
    /// A schema with a column for each of `fields`, and their placements. It has the same id if no column had to change.
    /// An error is the text for `kafka_error`.
    pub(super) fn evolve(
        &self,
        fields: &[RowField],
        source_id: i32,
    ) -> Result<(Self, Vec<Placement>), String> {
        let mut evolution = Evolution {
            last_column_id: self.last_column_id,
            source_id,
        };
        let mut evolved = self.clone();
        let placements = evolution.place_members(&mut evolved.columns, fields, &RESERVED_NAMES);
        if evolved != *self {
            evolved.id += i32::from(evolved.to_iceberg() != self.to_iceberg());
            evolved.last_column_id = evolution.last_column_id;
            if evolved.columns.iter().map(Column::leaves).sum::<usize>() > self.kafka_leaves() + MAX_COLUMNS {
                return Err(format!("the table would have more than {MAX_COLUMNS} columns"));
            }
            if evolved.origins().len() > MAX_NAME_BYTES {
                return Err(format!(
                    "the names of the table's fields would exceed {MAX_NAME_BYTES} bytes"
                ));
            }
        }
        Ok((evolved, placements))
    }
}
