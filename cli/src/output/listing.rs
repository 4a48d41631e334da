//! Formats the rows of long listings on a terminal.

use std::io::{IsTerminal as _, stdout};

use etcdsnap_engine::clock::Bounds;
use unicode_width::UnicodeWidthStr as _;

use super::{
    Piece, terminal,
    times::{column_date, column_interval},
    wrap::within,
};

/// The layout of a long listing on a terminal. Its columns have fixed widths, so that each row can
/// be formatted on its own.
#[derive(Clone, Copy, Debug)]
pub struct Listing {
    columns: Option<usize>,
}

impl Listing {
    /// The header of the column that [`Listing::time`] fills. It is as wide as that column.
    pub const TIME: &str = "TIME (UTC, ESTIMATED)";
    /// What precedes a further line of a row.
    const INDENT: &str = "    ";

    /// Returns the layout if standard output is a terminal. `COLUMNS` does not count, because
    /// scripts inherit it.
    pub fn on_terminal() -> Option<Self> {
        stdout().is_terminal().then(|| Self { columns: terminal::columns() })
    }

    /// Formats the cell for a time, which is empty for a record that has none.
    pub fn time(written: Option<&Bounds>) -> String {
        format!("{:1$}", written.map(column_interval).unwrap_or_default(), Self::TIME.len())
    }

    /// Adds the date that [`Listing::time`] leaves out. It is printed above the first row of its
    /// day.
    pub fn dated(row: String, written: Option<&Bounds>) -> Piece {
        match written.and_then(column_date) {
            Some(date) => Piece::Dated { date, row },
            None => Piece::text(row),
        }
    }

    /// Formats a row of padded ASCII `cells` and a `last` column of any length. If that column does
    /// not fit, it moves to the next line, so that the edge of the terminal does not split a key.
    pub fn row(self, cells: &str, last: &str) -> String {
        if last.is_empty() {
            format!("{}\n", cells.trim_end())
        } else if self.columns.is_none_or(|columns| cells.len() + 2 + last.width() <= columns) {
            format!("{cells}  {last}\n")
        } else {
            format!("{}\n{}", cells.trim_end(), self.continued(last))
        }
    }

    /// Formats `text` as an indented, wrapped continuation of the row above.
    pub fn continued(self, text: &str) -> String {
        within(Self::INDENT, text, self.columns)
    }

    /// Formats a value below its row. It is not wrapped, because its spaces are data.
    pub fn value(text: &str) -> String {
        format!("{}{text}\n", Self::INDENT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_column_of_a_listing_moves_down_if_it_does_not_fit() {
        let row = |columns, last| Listing { columns }.row("7  put   ", last);
        assert_eq!(row(Some(16), "/a/bc"), "7  put     /a/bc\n");
        assert_eq!(row(Some(15), "/a/bc"), "7  put\n    /a/bc\n");
        assert_eq!(row(None, "/a/bc"), "7  put     /a/bc\n");
        assert_eq!(row(Some(15), ""), "7  put\n");
    }
}
