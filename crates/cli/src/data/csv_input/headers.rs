//! Tells headers from records: a first row that is none, and those of later files in `cat *.csv`. This module does no I/O.

use std::collections::HashMap;
use std::sync::LazyLock;

use anyhow::{bail, ensure};
use regex::Regex;

use super::rows::{Row, is_blank};

/// A record may have this many names in their own columns by chance, as `name,type,text` has under `name,type,size`.
const NAMES_BY_CHANCE: usize = 2;

/// Whether a cell is unlikely to be a column's name: a number, a price, a date, a time, a UUID, an email address, a URL or a
/// boolean.
pub(super) fn is_value(cell: &str) -> bool {
    static VALUE: LazyLock<Regex> = LazyLock::new(|| {
        let forms = [
            r"[0-9]{4}-[0-9][0-9]-[0-9][0-9][T ][0-9][0-9]:.*",
            r"[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}",
            r"[^ @]+@[^ @]+\.[^ @]+",
            r"-?[0-9]+[.,][0-9]+ ?[A-Z]{3}|[A-Z]{3} -?[0-9]+[.,][0-9]+",
            r"https?://.+",
            "true|false|TRUE|FALSE|True|False",
        ];
        Regex::new(&format!("^({})$", forms.join("|"))).expect("the pattern is valid")
    });
    let is_number =
        cell.contains(|character: char| character.is_ascii_digit()) && !cell.contains(char::is_alphabetic);
    is_number || VALUE.is_match(cell)
}

/// The first character of an ASCII name in lower case, and a bit for its length and last character. Neither depends on the
/// name's case.
fn shape(name: &str) -> Option<(usize, u64)> {
    let lower = |byte: &u8| usize::from(byte.to_ascii_lowercase());
    let (initial, last) = name
        .as_bytes()
        .first()
        .zip(name.as_bytes().last())
        .filter(|_| name.is_ascii())?;
    Some((lower(initial), 1 << ((name.len() + 5 * lower(last)) % 64)))
}

/// What a row after the first is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RowKind {
    Record,
    /// A record that consists mostly of the columns' names, so that it could also be the header of a file with other columns.
    RecordWithNames,
    Header,
}

/// The header that applies to the current rows, and where it has the first header's columns.
pub(super) struct Headers {
    first: Vec<String>,
    is_first_quoted: bool,
    /// The index in `first` of each name. A name is also found in lower case, unless another column has that name.
    indexes: HashMap<String, usize>,
    /// For each ASCII letter or other character, the bit of the [`shape`] of each name in `indexes` that begins with it. Nearly
    /// every cell of a record is ruled out by that alone.
    shapes: [u64; 128],
    named_columns: usize,
    /// The current header's names. An empty one has no column.
    current: Vec<String>,
    /// The position in the current rows of each of the first header's columns.
    positions: Vec<usize>,
}

impl Headers {
    /// The names of `first` must be distinct or empty.
    pub(super) fn new(first: &Row) -> Self {
        let names = first.names();
        let named = || names.iter().enumerate().filter(|(_, name)| !name.is_empty());
        let lower_case = named().map(|(index, name)| (name.to_lowercase(), index));
        let indexes: HashMap<String, usize> = lower_case
            .chain(named().map(|(index, name)| (name.clone(), index)))
            .collect();
        let mut shapes = [0; 128];
        for (initial, length) in indexes.keys().filter_map(|name| shape(name)) {
            shapes[initial] |= length;
        }
        Self {
            is_first_quoted: first.is_quoted,
            indexes,
            shapes,
            named_columns: named().count(),
            current: names.clone(),
            positions: (0..names.len()).collect(),
            first: names,
        }
    }

    /// The position in the current rows of the first header's column `index`.
    pub(super) fn position(&self, index: usize) -> usize {
        self.positions[index]
    }

    /// Whether the current header names the cell at `position`.
    pub(super) fn is_named(&self, position: usize) -> bool {
        self.current.get(position).is_some_and(|name| !name.is_empty())
    }

    fn index_of(&self, cell: &str) -> Option<usize> {
        let is_trimmed = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_graphic);
        let name = if is_trimmed(cell.as_bytes().first()) && is_trimmed(cell.as_bytes().last()) {
            cell
        } else {
            cell.trim()
        };
        if shape(name).is_some_and(|(initial, length)| self.shapes[initial] & length == 0) {
            return None;
        }
        self.indexes
            .get(name)
            .or_else(|| self.indexes.get(&name.to_lowercase()))
            .copied()
    }

    /// Classifies `row`. If it is a header, the following rows are read by it. Fails for a header with other columns.
    pub(super) fn switch_to(&mut self, row: &Row) -> anyhow::Result<RowKind> {
        self.check_line_end(row)?;
        if self.named_columns > 0 && row.cells.iter().all(|cell| self.index_of(cell).is_none()) {
            return Ok(RowKind::Record);
        }
        let cells = row.cells.iter().enumerate();
        let found: HashMap<usize, usize> = cells
            .filter_map(|(position, cell)| Some((self.index_of(cell)?, position)))
            .collect();
        let filled = row.cells.iter().filter(|cell| !is_blank(cell)).count();
        if found.len() == self.named_columns && filled == self.named_columns {
            // One word is weak evidence, so it must be written exactly as in the first header.
            let is_copy = row.is_quoted == self.is_first_quoted && row.names() == self.first;
            if self.named_columns == 1 && !row.begins_file && !is_copy {
                return Ok(RowKind::Record);
            }
            self.current = row.names();
            for (index, position) in found {
                self.positions[index] = position;
            }
            return Ok(RowKind::Header);
        }
        let is_similar = found.len() >= 2 && 2 * found.len() > filled.max(self.named_columns);
        if (is_similar && !self.may_be_record(row, &found)) || (row.begins_file && !found.is_empty()) {
            bail!(
                "the row looks like the header of a file with other columns, {:.300}: produce that file separately",
                format!("{:?}", row.names())
            );
        }
        Ok(if is_similar {
            RowKind::RecordWithNames
        } else {
            RowKind::Record
        })
    }

    /// Whether a row with many names is more likely a record than a header. `found` has the position of each name by its index.
    fn may_be_record(&self, row: &Row, found: &HashMap<usize, usize>) -> bool {
        let names = row.cells.iter().filter(|cell| self.index_of(cell).is_some());
        let repeats_name = names.count() > found.len();
        // Even if such a row is a header, it moves no column.
        let keeps_columns = row.cells.len() == self.current.len()
            && found
                .iter()
                .all(|(&index, &position)| self.position(index) == position);
        repeats_name || self.has_value(row) || (keeps_columns && found.len() <= NAMES_BY_CHANCE)
    }

    /// Whether a named column has a cell without a letter, such as a number or nothing, although every name has one.
    fn has_value(&self, row: &Row) -> bool {
        let has_letter = |text: &str| text.contains(char::is_alphabetic);
        let mut cells = row.cells.iter().enumerate();
        cells.any(|(position, cell)| self.is_named(position) && !has_letter(cell))
            && self.first.iter().all(|name| name.is_empty() || has_letter(name))
    }

    /// Fails if a file's last row runs into the next file's header.
    fn check_line_end(&self, row: &Row) -> anyhow::Result<()> {
        let has_marked_name = row.cells.iter().filter(|cell| !cell.is_ascii()).any(|cell| {
            let after_mark = cell
                .split_once('\u{feff}')
                .map(|(_, rest)| rest.trim_matches('"'));
            after_mark.is_some_and(|name| self.index_of(name).is_some())
        });
        let columns = self.current.len();
        let ends_with_names = columns > 1
            && row.cells.len() == 2 * columns - 1
            && !row.cells[columns - 1].trim().is_empty()
            && self.index_of(&row.cells[columns - 1]).is_none()
            && row.cells[columns..]
                .iter()
                .all(|cell| self.index_of(cell).is_some());
        ensure!(
            !has_marked_name && !ends_with_names,
            "the row runs into the next file's header: end each file with a line break, or join them with awk 1 *.csv"
        );
        Ok(())
    }
}
