//! Prints rows as a table or as JSON.

use ratatui::text::Span;
use serde_json::{Map, Value};

use super::units;
use crate::printable::{eprint_line, is_visible_ascii, print_line, printable, printable_json};

/// The width up to which the cells of the last column are padded.
const MAX_LAST_PADDING: usize = 24;

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum OutputFormat {
    /// A table with headings.
    Table,
    /// A JSON array with one object per row.
    Json,
}

impl OutputFormat {
    /// Prints the sentence with which a command confirms its change.
    pub(crate) fn print_result(self, text: impl std::fmt::Display) {
        match self {
            Self::Table => print_line!("{text}"),
            Self::Json => {
                let mut rows = OutputTable::new(["result"]);
                rows.push([text.to_string().into()]);
                rows.print(self);
            }
        }
    }

    /// Prints a line that is not the command's result. It goes to standard error if standard output is JSON.
    pub(crate) fn print_progress(self, text: impl std::fmt::Display) {
        match self {
            Self::Table => print_line!("{text}"),
            Self::Json => eprint_line!("{text}"),
        }
    }
}

/// A size: rounded in a table, and in bytes in JSON.
pub(super) fn size(bytes: u64, format: OutputFormat) -> Value {
    match format {
        OutputFormat::Table => units::bytes(bytes).into(),
        OutputFormat::Json => bytes.into(),
    }
}

fn remove_hidden<T>(cells: &mut Vec<T>, hidden: &[bool]) {
    let mut hidden = hidden.iter();
    cells.retain(|_| hidden.next() != Some(&true));
}

/// A table of rows under headings. In JSON output, each key is the heading in lower case with spaces replaced by `_`.
#[derive(Debug)]
pub(crate) struct OutputTable {
    headings: Vec<&'static str>,
    rows: Vec<Vec<Value>>,
}

impl OutputTable {
    pub(crate) fn new<const N: usize>(headings: [&'static str; N]) -> Self {
        Self {
            headings: headings.to_vec(),
            rows: Vec::new(),
        }
    }

    pub(crate) fn push<const N: usize>(&mut self, row: [Value; N]) {
        debug_assert_eq!(N, self.headings.len(), "a cell for every heading");
        self.rows.push(row.into());
    }

    /// Removes the columns that `hide` selects by their heading and by whether all their cells are null. JSON keeps all.
    pub(crate) fn hide_in_table(&mut self, format: OutputFormat, hide: impl Fn(&str, bool) -> bool) {
        if format != OutputFormat::Table {
            return;
        }
        let is_empty = |column: usize| self.rows.iter().all(|row| row[column].is_null());
        let hidden: Vec<bool> = (self.headings.iter().enumerate())
            .map(|(column, heading)| hide(heading, is_empty(column)))
            .collect();
        remove_hidden(&mut self.headings, &hidden);
        for row in &mut self.rows {
            remove_hidden(row, &hidden);
        }
    }

    /// Adds a column to the rows that have been pushed.
    pub(crate) fn add_column(&mut self, heading: &'static str, cells: impl IntoIterator<Item = Value>) {
        self.headings.push(heading);
        for (row, cell) in self.rows.iter_mut().zip(cells) {
            row.push(cell);
        }
    }

    /// Prints to standard output.
    pub(crate) fn print(self, format: OutputFormat) {
        let text = match format {
            OutputFormat::Table => self.table(),
            OutputFormat::Json => printable_json(&self.json()),
        };
        crate::standard_output::print(&text);
    }

    /// Prints to standard output, but omits an empty table, because the errors have already been reported.
    pub(crate) fn print_if_any(self, format: OutputFormat) {
        if format == OutputFormat::Json || !self.rows.is_empty() {
            self.print(format);
        }
    }

    /// Each cell has a space on either side, and is padded to the width of its column.
    fn table(self) -> String {
        let text = |cell| match cell {
            Value::String(text) if is_visible_ascii(&text) => text,
            Value::String(text) => printable(&text),
            Value::Null => "-".to_owned(),
            Value::Array(items) => printable(
                &items
                    .iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join(","),
            ),
            Value::Number(number) => number.to_string(),
            other => printable(&other.to_string()),
        };
        let width = |cell: &String| {
            if cell.is_ascii() {
                cell.len()
            } else {
                Span::raw(cell).width()
            }
        };
        let mut rows: Vec<Vec<String>> = vec![
            self.headings
                .iter()
                .map(|heading| heading.to_uppercase())
                .collect(),
        ];
        rows.extend(
            self.rows
                .into_iter()
                .map(|row| row.into_iter().map(text).collect()),
        );
        let mut widths = vec![1; self.headings.len()];
        for row in &rows {
            for (widest, cell) in widths.iter_mut().zip(row) {
                *widest = width(cell).max(*widest);
            }
        }
        // One long cell at the end must not make every row wrap.
        if let Some(last) = widths.last_mut() {
            *last = MAX_LAST_PADDING.min(*last);
        }
        let spaces = " ".repeat(widths.iter().max().map_or(0, |widest| widest + 1));
        let mut table =
            String::with_capacity(rows.len() * (widths.iter().sum::<usize>() + 2 * widths.len() + 1));
        for row in rows {
            for (widest, cell) in widths.iter().zip(&row) {
                table.extend([" ", cell, &spaces[..=widest.saturating_sub(width(cell))]]);
            }
            table.push('\n');
        }
        table.pop();
        table
    }

    fn json(self) -> Value {
        let keys: Vec<String> = self
            .headings
            .iter()
            .map(|heading| heading.replace(' ', "_"))
            .collect();
        let object = |row: Vec<Value>| Value::Object(keys.iter().cloned().zip(row).collect::<Map<_, _>>());
        Value::Array(self.rows.into_iter().map(object).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows() -> OutputTable {
        let mut rows = OutputTable::new(["topic", "leader epoch", "isr"]);
        rows.push(["orders".into(), 3.into(), vec![1, 2].into()]);
        rows
    }

    #[test]
    fn json_keys_are_the_headings() {
        let json = rows().json();
        assert_eq!(json[0]["leader_epoch"], 3);
        assert_eq!(json[0]["isr"][1], 2);
    }

    #[test]
    fn only_a_table_loses_its_hidden_columns() {
        for (format, kept) in [
            (OutputFormat::Table, &["b"][..]),
            (OutputFormat::Json, &["a", "b", "c"]),
        ] {
            let mut rows = OutputTable::new(["a", "b", "c"]);
            rows.push([Value::Null, "b".into(), "c".into()]);
            rows.hide_in_table(format, |heading, is_empty| is_empty || heading == "c");
            assert_eq!(rows.headings, kept);
            assert_eq!(
                rows.rows[0].last(),
                kept.last().map(|&cell| Value::from(cell)).as_ref()
            );
        }
    }

    #[test]
    fn control_characters_in_names_are_escaped() {
        let mut rows = OutputTable::new(["group"]);
        rows.push(["app\x1b[2J\n".into()]);
        let text = rows.table();
        assert!(text.contains(r"app\u{1b}[2J\n"), "{text}");
    }

    #[test]
    fn columns_are_aligned_by_their_width_in_a_terminal() {
        let mut rows = OutputTable::new(["id", "n"]);
        rows.push(["日本".into(), 123.into()]);
        rows.push(["é".into(), Value::Null]);
        assert_eq!(rows.table(), " ID    N   \n 日本  123 \n é     -   ");
    }

    #[test]
    fn a_long_last_cell_does_not_widen_the_other_rows() {
        let mut rows = OutputTable::new(["details"]);
        rows.push(["x".repeat(400).into()]);
        assert_eq!(
            rows.table().lines().map(str::len).collect::<Vec<_>>(),
            [MAX_LAST_PADDING + 2, 402]
        );
    }

    #[test]
    fn table_output_is_human_readable() {
        let text = rows().table();
        assert!(text.contains("LEADER EPOCH") && text.contains("1,2"), "{text}");
    }
}
