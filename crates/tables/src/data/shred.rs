//! Splits a row into the values and levels of Parquet's primitive columns.

use std::ops::Range;

use parquet::basic::Type as PhysicalType;
use schemas::rows::{Primitive, RowField, Shape};

use super::SourceRecord;
use super::evolution::Placement;
use super::leaf::{Leaf, LeafMark, Levels, array};
use super::schema::{Column, KAFKA_LEAVES, TableSchema};

/// Where the values of one source field go.
#[derive(Debug)]
pub(super) struct Plan {
    /// The source's shape, which may be narrower than the column's.
    shape: Shape,
    /// All leaves of the column.
    leaves: Range<usize>,
    children: Vec<Self>,
    /// The leaves of the members that the source lacks.
    absent: Vec<Range<usize>>,
}

impl Plan {
    /// The plan for a whole row.
    pub(super) fn new(schema: &TableSchema, fields: &[RowField], placements: &[Placement]) -> Self {
        let mut plan = Self::nested(Shape::Struct, 0, &schema.columns, fields, placements);
        plan.leaves.start = schema.kafka_leaves();
        plan.absent.retain(|leaves| leaves.start >= plan.leaves.start);
        plan
    }

    fn nested(
        shape: Shape,
        start: usize,
        columns: &[Column],
        fields: &[RowField],
        placements: &[Placement],
    ) -> Self {
        let (mut unused, mut end) = (Vec::new(), start);
        for column in columns {
            let leaves = end..end + column.leaves();
            end = leaves.end;
            unused.push(Some(leaves));
        }
        let children = fields.iter().zip(placements).map(|(field, placement)| {
            let leaves = unused[placement.column]
                .take()
                .expect("no two fields share a column");
            let parts = &columns[placement.column].children;
            Self::nested(
                field.shape,
                leaves.start,
                parts,
                &field.children,
                &placement.children,
            )
        });
        Self {
            shape,
            leaves: start..end.max(start + 1),
            children: children.collect(),
            absent: unused.into_iter().flatten().collect(),
        }
    }

    /// Adds a row to the columns of the value. If that takes more than `max_entries` values and nulls, it adds nothing and
    /// returns false. The row's size is no bound for them: one null in a list stands for a null in each column below it.
    /// `marks` is memory that the calls share.
    pub(super) fn shred(
        &self,
        row: &[u8],
        leaves: &mut [Leaf],
        max_entries: usize,
        marks: &mut Vec<LeafMark>,
    ) -> bool {
        marks.clear();
        marks.extend(leaves[self.leaves.start..].iter().map(Leaf::mark));
        let mut shredder = Shredder {
            row,
            leaves,
            entries_left: max_entries,
        };
        let result = match shredder.take(1) {
            Some([1]) => shredder.children(self, Levels::default(), 0),
            _ => shredder.nulls(&self.leaves, Levels::default()),
        };
        if result.is_none() {
            for (leaf, mark) in leaves[self.leaves.start..].iter_mut().zip(marks) {
                leaf.rewind(*mark);
            }
        }
        result.is_some()
    }
}

struct Shredder<'a> {
    row: &'a [u8],
    leaves: &'a mut [Leaf],
    entries_left: usize,
}

impl<'a> Shredder<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.row.split_off(..length)
    }

    fn count(&mut self) -> Option<usize> {
        Some(u32::from_le_bytes(array(self.take(4)?)) as usize)
    }

    fn nulls(&mut self, leaves: &Range<usize>, levels: Levels) -> Option<()> {
        self.entries_left = self.entries_left.checked_sub(leaves.len())?;
        for leaf in &mut self.leaves[leaves.clone()] {
            leaf.push_null(levels);
        }
        Some(())
    }

    /// `depth` is the number of lists and maps around the children.
    fn children(&mut self, plan: &Plan, levels: Levels, depth: u8) -> Option<()> {
        for child in &plan.children {
            self.value(child, levels, depth)?;
        }
        plan.absent
            .iter()
            .try_for_each(|leaves| self.nulls(leaves, levels))
    }

    fn value(&mut self, plan: &Plan, mut levels: Levels, depth: u8) -> Option<()> {
        if self.take(1)? != [1] {
            return self.nulls(&plan.leaves, levels);
        }
        levels.definition += 1;
        match plan.shape {
            Shape::Primitive(primitive) => self.primitive(primitive, plan.leaves.start, levels),
            Shape::Struct => self.children(plan, levels, depth),
            Shape::List | Shape::Map => {
                let count = self.count()?;
                if count == 0 {
                    return self.nulls(&plan.leaves, levels);
                }
                levels.definition += 1;
                for _ in 0..count {
                    self.children(plan, levels, depth + 1)?;
                    levels.repetition = depth + 1;
                }
                Some(())
            }
        }
    }

    fn primitive(&mut self, source: Primitive, leaf: usize, levels: Levels) -> Option<()> {
        self.entries_left = self.entries_left.checked_sub(1)?;
        let (physical_type, width) = (self.leaves[leaf].physical_type, self.leaves[leaf].width);
        let value: &[u8] = match (source, physical_type, width) {
            (Primitive::Int, PhysicalType::INT64, _) => {
                &i64::from(i32::from_le_bytes(array(self.take(4)?))).to_le_bytes()
            }
            (Primitive::Float, PhysicalType::DOUBLE, _) => {
                &f64::from(f32::from_le_bytes(array(self.take(4)?))).to_le_bytes()
            }
            (Primitive::Decimal { .. }, PhysicalType::FIXED_LEN_BYTE_ARRAY, Some(width)) => {
                &i128::from_le_bytes(array(self.take(16)?)).to_be_bytes()[16 - width..]
            }
            (Primitive::Decimal { .. }, _, Some(width)) => &self.take(16)?[..width],
            (_, _, Some(width)) => self.take(width)?,
            (_, _, None) => {
                let length = self.count()?;
                self.take(length)?
            }
        };
        self.leaves[leaf].push(Some(value), levels);
        Some(())
    }
}

/// The contents of the `kafka_*` columns.
pub(super) struct KafkaColumns<'a> {
    pub(super) record: &'a SourceRecord,
    pub(super) timestamp_micros: Option<i64>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) error: Option<&'a str>,
    pub(super) key_text: Option<&'a str>,
}

impl KafkaColumns<'_> {
    /// `leaves` are those of the `kafka_*` columns.
    pub(super) fn shred(&self, leaves: &mut [Leaf]) {
        if let Some(key_text) = leaves.get_mut(KAFKA_LEAVES) {
            key_text.push(self.key_text.map(str::as_bytes), Levels::default());
        }
        let [
            partition,
            offset,
            timestamp,
            key,
            header_keys,
            header_values,
            value,
            error,
        ] = leaves
            .first_chunk_mut::<KAFKA_LEAVES>()
            .expect("every table has these columns");
        let (record, top) = (self.record, Levels::default());
        partition.push(Some(&record.partition.to_le_bytes()), top);
        offset.push(Some(&record.offset.to_le_bytes()), top);
        let micros = self.timestamp_micros.map(i64::to_le_bytes);
        timestamp.push(micros.as_ref().map(<[u8; 8]>::as_slice), top);
        key.push(record.key.as_deref(), top);
        value.push(self.value, top);
        error.push(self.error.map(str::as_bytes), top);
        if record.headers.is_empty() {
            // The list is null if the headers were left out.
            let in_empty_list = Levels {
                definition: u8::from(!record.has_too_many_headers),
                ..top
            };
            header_keys.push_null(in_empty_list);
            header_values.push_null(in_empty_list);
        }
        for (position, (key, value)) in record.headers.iter().enumerate() {
            let in_element = Levels {
                definition: 3,
                repetition: u8::from(position > 0),
            };
            header_keys.push(Some(String::from_utf8_lossy(key).as_bytes()), in_element);
            header_values.push(value.as_deref(), in_element);
        }
    }
}
