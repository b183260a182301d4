//! A table for `ottla top` that can be searched and sorted. Control characters in its text are escaped.

use std::cmp::Ordering;
use std::ops::Range;

use ratatui::layout::Constraint;
use ratatui::style::{Color, Stylize};
use ratatui::text::Line;
use ratatui::widgets::{self, Row};

use super::view::ViewState;
use crate::printable::printable;

/// A column's title and the kind of its values.
#[derive(Clone, Copy)]
pub(super) enum TableColumn {
    /// A text column that takes the remaining width.
    Name(&'static str),
    /// A text column of this width.
    Text(&'static str, u16),
    /// A numeric column of this width.
    Statistic(&'static str, u16),
}

#[derive(Clone, Default)]
pub(super) struct TableCell {
    text: String,
    /// The sort key. Larger values sort first; cells without a key follow, sorted by their text.
    weight: Option<f64>,
    color: Color,
}

impl TableCell {
    pub(super) fn text(text: &str) -> Self {
        Self {
            text: printable(text),
            ..Self::default()
        }
    }

    /// A numeric cell, which shows a dash if the value is unknown.
    pub(super) fn statistic(value: Option<f64>, format: fn(f64) -> String) -> Self {
        value.map_or_else(
            || Self::text("-"),
            |value| Self::text(&format(value)).with_weight(value),
        )
    }

    pub(super) fn with_weight(self, weight: f64) -> Self {
        Self {
            weight: Some(weight),
            ..self
        }
    }

    pub(super) fn colored(self, color: Color) -> Self {
        Self { color, ..self }
    }

    fn order(&self, other: &Self) -> Ordering {
        let weight = |cell: &Self| cell.weight.unwrap_or(f64::NEG_INFINITY);
        weight(other)
            .total_cmp(&weight(self))
            .then_with(|| self.text.cmp(&other.text))
    }
}

pub(super) struct Table {
    pub(super) columns: &'static [TableColumn],
    /// The index of the sort column in `columns`.
    pub(super) sorted_by: usize,
    /// The rows, each with one cell per column.
    pub(super) rows: Vec<Vec<TableCell>>,
    /// The text shown if there are no rows.
    pub(super) if_empty: &'static str,
}

impl Table {
    /// Applies the user's search and sort order.
    pub(super) fn filtered_and_sorted(mut self, view: &ViewState) -> Self {
        if !view.search.is_empty() {
            let wanted = view.search.to_lowercase();
            self.rows.retain(|row| {
                let mut cells = row.iter().zip(self.columns);
                cells.any(|(cell, column)| {
                    !matches!(column, TableColumn::Statistic(..))
                        && cell.text.to_lowercase().contains(&wanted)
                })
            });
            self.if_empty = "Nothing matches; Esc ends the search.";
        }
        let by = (self.sorted_by + view.sort_shift) % self.columns.len();
        self.rows
            .sort_by(|one, other| one[by].order(&other[by]).then_with(|| one[0].order(&other[0])));
        Self {
            sorted_by: by,
            ..self
        }
    }

    /// Builds the table widget from the column titles and these rows.
    pub(super) fn widget(&self, rows: Range<usize>) -> widgets::Table<'_> {
        let titles = self.columns.iter().enumerate().map(|(index, column)| {
            let (TableColumn::Name(title) | TableColumn::Text(title, _) | TableColumn::Statistic(title, _)) =
                column;
            let mark = if index == self.sorted_by { "*" } else { "" };
            column.aligned(Line::from(format!("{title}{mark}")))
        });
        let rows = self.rows.iter().skip(rows.start).take(rows.len()).map(|row| {
            let cells = row.iter().zip(self.columns);
            Row::new(
                cells.map(|(cell, column)| column.aligned(Line::from(cell.text.as_str()).fg(cell.color))),
            )
        });
        let widths = self.columns.iter().map(|column| match *column {
            TableColumn::Name(_) => Constraint::Fill(1),
            TableColumn::Text(_, width) | TableColumn::Statistic(_, width) => Constraint::Length(width),
        });
        widgets::Table::new(rows, widths).header(Row::new(titles).reversed())
    }

    /// Drops trailing columns that do not fit, because a truncated number would be misleading.
    pub(super) fn fitted(mut self, width: u16) -> Self {
        let mut used = 0;
        let fitting = self.columns.iter().take_while(|column| {
            used += column.least_width() + 1;
            used - 1 <= width
        });
        self.columns = &self.columns[..fitting.count().max(1)];
        self
    }
}

impl TableColumn {
    fn least_width(self) -> u16 {
        match self {
            Self::Name(_) => 12,
            Self::Text(_, width) | Self::Statistic(_, width) => width,
        }
    }

    fn aligned(self, line: Line<'_>) -> Line<'_> {
        match self {
            Self::Statistic(..) => line.right_aligned(),
            Self::Name(_) | Self::Text(..) => line,
        }
    }
}
