//! Recognizes a spreadsheet's row of totals or subtotals. This module does no I/O.
//!
//! Such a row shows at least two of three signs: a label such as "Total", a first cell that breaks the pattern of its column,
//! and the sums of the rows above it. The last two need no knowledge of the file's language.

use super::{cells, headers, rows};

const LABELS: [&str; 14] = [
    "total",
    "totals",
    "subtotal",
    "sum",
    "summe",
    "gesamt",
    "gesamtergebnis",
    "total général",
    "totale",
    "totaal",
    "suma",
    "итого",
    "合计",
    "合計",
];
/// A longer cell is neither a label nor an amount.
const MAX_CELL_BYTES: usize = 40;
/// The longest unit or currency code beside an amount, as in `4.50 EUR`.
const MAX_UNIT_LETTERS: usize = 3;
/// How far a labelled total may be from the sum, because a spreadsheet exports rounded cells.
const ROUNDING_TOLERANCE: f64 = 0.005;
const FLOAT_TOLERANCE: f64 = 1e-9;

/// The values of `--totals-row`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum TotalsRow {
    Skip,
    Record,
}

/// A number as read with a decimal point, and with a decimal comma. NaN stands for a reading that fails.
type Readings = [f64; 2];

/// The sums of some rows, by column.
#[derive(Default)]
struct Sums {
    rows: u64,
    columns: Vec<Readings>,
}

/// What is known about the rows since the last header.
#[derive(Default)]
pub(super) struct ColumnTotals {
    all: Sums,
    since_subtotal: Sums,
    /// Those of the last row, whose memory the next one uses.
    amounts: Vec<Option<Readings>>,
    has_empty_first_cell: bool,
    has_text_in_first_cell: bool,
}

fn has_many_letters(cell: &str) -> bool {
    if cell.is_ascii() {
        cell.bytes()
            .filter(u8::is_ascii_alphabetic)
            .nth(MAX_UNIT_LETTERS)
            .is_some()
    } else {
        cell.chars()
            .filter(|character| character.is_alphabetic())
            .nth(MAX_UNIT_LETTERS)
            .is_some()
    }
}

/// Reads a number as a spreadsheet formats it, such as `-$1.50`, `($1.50)` or `4,50 kr`.
fn amount(cell: &str) -> Option<Readings> {
    if cell.len() > MAX_CELL_BYTES || has_many_letters(cell) {
        return None;
    }
    let first = cell
        .bytes()
        .position(|byte| byte.is_ascii_digit() || byte == b'.')?;
    let text = &cell[first..=cell.bytes().rposition(|byte| byte.is_ascii_digit())?];
    let is_negative = first > 0 && cell[..first].contains(['-', '−', '(']);
    let read = |mark| cells::number(text, mark)?.parse::<f64>().ok();
    let magnitudes = match cells::plain_places(text) {
        Some(0) => [text.parse().ok(); 2],
        // Only before three digits can a point separate thousands.
        Some(3) | None => [read('.'), read(',')],
        Some(_) => [text.parse().ok(), None],
    };
    let readings = magnitudes
        .map(|magnitude| magnitude.map(|magnitude: f64| if is_negative { -magnitude } else { magnitude }));
    (readings != [None; 2]).then(|| readings.map(|reading| reading.unwrap_or(f64::NAN)))
}

fn is_label(cell: &str) -> bool {
    cell.len() <= MAX_CELL_BYTES && cell.contains(char::is_alphabetic) && {
        let text = cell.trim_matches([' ', ':']).to_lowercase();
        LABELS.contains(&text.as_str()) || text.ends_with(" total") || text.starts_with("total ")
    }
}

impl Sums {
    fn add(&mut self, amounts: &[Option<Readings>]) {
        self.rows += 1;
        self.columns
            .resize(self.columns.len().max(amounts.len()), [0.0; 2]);
        for (sum, amount) in self.columns.iter_mut().zip(amounts) {
            let amount = amount.unwrap_or_default();
            *sum = [sum[0] + amount[0], sum[1] + amount[1]];
        }
    }

    /// The number of amounts that equal their column's sum. Zero proves nothing.
    fn matches(&self, amounts: &[Option<Readings>], tolerance: f64) -> usize {
        let is_equal = |(sum, amount): (&f64, &f64)| (sum - amount).abs() < tolerance * sum.abs();
        let pairs = self.columns.iter().zip(amounts);
        pairs
            .filter(|(sum, amount)| amount.is_some_and(|amount| sum.iter().zip(&amount).any(is_equal)))
            .count()
    }
}

impl ColumnTotals {
    /// Classifies the next row, and adds it to the sums if it is a record.
    pub(super) fn is_totals_row(&mut self, cells: &[String]) -> bool {
        let mut amounts = std::mem::take(&mut self.amounts);
        amounts.clear();
        amounts.extend(cells.iter().map(|cell| amount(cell)));
        let numbers = amounts.iter().flatten().count();
        let is_filled = |cell: &&String| !rows::is_blank(cell);
        let is_first_empty = cells.first().is_none_or(|cell| !is_filled(&cell));
        let is_first_new_text = !self.has_text_in_first_cell
            && !is_first_empty
            && amounts[0].is_none()
            && !headers::is_value(&cells[0]);
        let breaks_pattern = is_first_empty && !self.has_empty_first_cell || is_first_new_text;
        let sums = [&self.all, &self.since_subtotal];
        let has_digit = |cell: &String| cell.contains(|character: char| character.is_ascii_digit());
        let is_totals = if self.all.rows == 0 || !cells.iter().any(has_digit) {
            false
        } else if cells.iter().find(is_filled).is_some_and(|cell| is_label(cell)) {
            breaks_pattern
                || sums
                    .iter()
                    .any(|sums| sums.matches(&amounts, ROUNDING_TOLERANCE) > 0)
        } else {
            let has_sums =
                |sums: &&Sums| sums.rows >= 2 && sums.matches(&amounts, FLOAT_TOLERANCE) == numbers;
            breaks_pattern && numbers > 0 && sums.iter().any(has_sums)
        };
        if is_totals {
            self.since_subtotal = Sums::default();
        } else {
            self.all.add(&amounts);
            self.since_subtotal.add(&amounts);
            self.has_empty_first_cell |= is_first_empty;
            self.has_text_in_first_cell |= is_first_new_text;
        }
        self.amounts = amounts;
        is_totals
    }
}
