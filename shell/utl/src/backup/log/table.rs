//! An unbounded number of rows, as tables whose total length is proportional to their content.

use cli::format::Table;

/// A table is drawn whole, so it has at most so many rows.
const ROWS_MAX: usize = 1000;
/// The padding that a table may have for each row, in addition to as much as its content.
const PADDING_BYTES_PER_ROW: usize = 256;

/// The cells of a row, each with the heading of its column.
type Row = Vec<(&'static str, String)>;

/// Every row is padded to the widest, so a row that would cause too much padding begins a new table.
#[derive(Default)]
pub(super) struct Tables {
    rows: Vec<Row>,
    /// The longest cell of each column, in bytes.
    widths: Vec<usize>,
    content_bytes: usize,
}

impl Tables {
    /// Adds a row with the same columns as all others. Returns the previous table if it begins a new one, and otherwise nothing.
    pub fn push(&mut self, row: Row) -> String {
        let lengths = Vec::from_iter(row.iter().map(|(_, cell)| cell.len()));
        let (count, row_bytes) = (self.rows.len() + 1, lengths.iter().sum::<usize>());
        let widths = Vec::from_iter(self.widths.iter().zip(&lengths).map(|(old, new)| *old.max(new)));
        let padded_bytes_max = 2 * (self.content_bytes + row_bytes) + count * PADDING_BYTES_PER_ROW;
        let fits =
            (2..=ROWS_MAX).contains(&count) && count * widths.iter().sum::<usize>() <= padded_bytes_max;
        let complete = if fits { String::new() } else { self.draw() };
        self.widths = if fits { widths } else { lengths };
        self.content_bytes += row_bytes;
        self.rows.push(row);
        complete
    }

    /// Completes the current table. It is empty without rows.
    pub fn draw(&mut self) -> String {
        let rows = std::mem::take(self).rows;
        let Some(first) = rows.first() else { return String::new() };
        let mut table = Table::new(&Vec::from_iter(first.iter().map(|(heading, _)| heading)));
        rows.into_iter().for_each(|row| table.push(row.into_iter().map(|(_, cell)| cell)));
        table.draw()
    }
}
