//! Finds the columns that do not show what a consumer sees.

use std::collections::BTreeSet;

use protocol::grpc::v1::TableNoticeKind;
use schemas::rows::{Mapping, Primitive, RowField, Shape};

use super::evolution::Placement;
use super::schema::{Column, TableSchema};

pub(crate) const OLD_TYPE: &str = "mapping 2 reads its field differently";
const RELABELLED: &str = "older rows may show another field, because the Protobuf field numbers have changed";
const DEFAULT: &str =
    "it is null for records whose schema lacks the field, where a consumer sees the default";

/// A problem with a column.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ColumnNotice {
    /// The column's path, such as `after.amount`.
    pub column: String,
    /// The kind of problem.
    pub kind: TableNoticeKind,
    /// What is wrong. It never quotes a record.
    pub reason: String,
}

#[derive(Debug, Default)]
pub(super) struct Notices(pub(super) BTreeSet<ColumnNotice>);

impl Notices {
    fn add(&mut self, kind: TableNoticeKind, column: &str, reason: &str) {
        self.0.insert(ColumnNotice {
            column: column.to_owned(),
            kind,
            reason: reason.to_owned(),
        });
    }

    pub(super) fn add_null(&mut self, column: &str, reason: &str) {
        self.add(TableNoticeKind::NullColumn, column, reason);
    }

    /// Adds what holds for all rows of a source type. The columns above `last_old_id` have just been added for it.
    pub(super) fn check_type(
        &mut self,
        prefix: &str,
        columns: &[Column],
        fields: &[RowField],
        placements: &[Placement],
        source_id: i32,
        last_old_id: i32,
    ) {
        let message = fields.first().map_or("", |field| &field.tag.message);
        // A shared column may have got its other types just now.
        let has_older_rows = columns.iter().any(|column| {
            column.id <= last_old_id
                && column
                    .origin
                    .tags
                    .first()
                    .is_some_and(|tag| tag.message == message)
        });
        let placed = || fields.iter().zip(placements);
        for (position, column) in columns.iter().enumerate() {
            let (path, origin) = (format!("{prefix}{}", column.name), &column.origin);
            let was_here = |field: &RowField| {
                origin
                    .names
                    .last()
                    .is_some_and(|name| *name == field.name || field.aliases.contains(name))
            };
            if let Some((field, placement)) = placed().find(|(_, placement)| placement.column == position) {
                if field.differs_in_v2 {
                    self.add(TableNoticeKind::OldMapping, &path, OLD_TYPE);
                }
                if field.has_default && has_older_rows && column.id > last_old_id {
                    self.add_null(&path, DEFAULT);
                }
                self.check_type(
                    &format!("{path}."),
                    &column.children,
                    &field.children,
                    &placement.children,
                    source_id,
                    last_old_id,
                );
            } else if let Some((_, placement)) = placed().find(|(field, _)| was_here(field)) {
                let other = &columns[placement.column].name;
                self.add_null(&path, &format!("its field has changed its type or name, so some rows have the value in {prefix}{other}"));
            } else if origin.has_default && origin.is_part_of(message) && Some(source_id) < origin.named_by {
                self.add_null(&path, DEFAULT);
            }
        }
    }

    fn check_old_columns(&mut self, prefix: &str, columns: &[Column]) {
        for column in columns {
            let (path, origin) = (format!("{prefix}{}", column.name), &column.origin);
            if column.shape == Shape::Primitive(Primitive::Time) {
                self.add(TableNoticeKind::OldMapping, &path, OLD_TYPE);
            }
            // Ottla 0.4.0 renamed a column even if another number had had the new name.
            if let ([_, .., name], [tag, ..]) = (&origin.names[..], &origin.tags[..])
                && tag.number.is_some()
                && columns.iter().map(|other| &other.origin).any(|other| {
                    other.names.contains(name) && other.is_part_of(&tag.message) && !other.tags.contains(tag)
                })
            {
                self.add(TableNoticeKind::OldMapping, &path, RELABELLED);
            }
            self.check_old_columns(&format!("{path}."), &column.children);
        }
    }
}

impl TableSchema {
    /// The problems that the columns themselves show, so that an idle table also reports them.
    pub fn notices(&self) -> BTreeSet<ColumnNotice> {
        let mut notices = Notices::default();
        if self.mapping() == Mapping::V1 {
            notices.check_old_columns("", &self.columns);
        }
        notices.0
    }

    /// The path of a field's column. `field` has the index of a child for each level.
    pub(super) fn path(&self, mut placements: &[Placement], field: &[usize]) -> String {
        let (mut columns, mut names) = (&self.columns, Vec::new());
        for &index in field {
            let column = &columns[placements[index].column];
            names.push(column.name.as_str());
            columns = &column.children;
            placements = &placements[index].children;
        }
        names.join(".")
    }
}
