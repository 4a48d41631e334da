//! Formats tables like etcdutl 3.7, and the rows of long listings on a terminal.

use std::io::{IsTerminal as _, stdout};

use etcdsnap_engine::clock::Bounds;
use unicode_width::UnicodeWidthStr as _;

use super::{for_terminal, terminal, times::column_interval, wrap::within};

/// A table with centred headers in capitals. Cells are aligned to the right.
#[derive(Debug)]
pub struct Table {
    headers: Vec<String>,
    rows: Vec<Vec<String>>,
    left: bool,
    /// Whether to wrap the last column if the terminal is too narrow.
    breaks: bool,
}

impl Table {
    /// Creates a table with these headers.
    pub fn new(headers: &[&str]) -> Self {
        Self {
            headers: headers.iter().map(|header| (*header).to_owned()).collect(),
            rows: Vec::new(),
            left: false,
            breaks: false,
        }
    }

    /// Creates a table with one row for each field of a single item.
    pub fn of_fields<'n>(fields: impl IntoIterator<Item = (&'n str, String)>) -> Self {
        let mut table = Self::new(&["FIELD", "VALUE"]).left();
        table.breaks = true;
        fields.into_iter().for_each(|(name, value)| table.row(vec![name.to_owned(), value]));
        table
    }

    /// Aligns cells to the left, as for text.
    pub fn left(mut self) -> Self {
        self.left = true;
        self
    }

    /// Adds a row with one cell for each header. Escapes the cells, because a line break would destroy the layout.
    pub fn row(&mut self, cells: Vec<String>) {
        self.rows.push(cells.iter().map(|cell| for_terminal(cell.trim().as_bytes())).collect());
    }

    /// Formats the table. If the terminal is too narrow, omits columns from the right and says so. In a table of
    /// fields, wraps the values instead.
    pub fn render(&self) -> String {
        self.within(terminal::columns())
    }

    fn within(&self, columns: Option<usize>) -> String {
        let widths = self.widths();
        let shown = columns.map_or(widths.len(), |columns| fitting(&widths, columns));
        if shown < widths.len() && self.breaks {
            return self.broken(columns.unwrap_or_default()).framed_as_it_is();
        }
        let Some(left_out) = self.headers.get(shown..).filter(|headers| !headers.is_empty()) else {
            return self.framed(&widths);
        };
        let narrow = Table {
            headers: self.headers.iter().take(shown).cloned().collect(),
            rows: self.rows.iter().map(|row| row.iter().take(shown).cloned().collect()).collect(),
            left: self.left,
            breaks: false,
        };
        let note = format!("The terminal is too narrow for these columns: {}", left_out.join(", "));
        narrow.framed_as_it_is() + &within("", &note, columns)
    }

    /// Returns the table with its last column wrapped between words, so that the table has at most `columns`
    /// characters if possible.
    fn broken(&self, columns: usize) -> Self {
        let mut widths = self.widths();
        let last = widths.pop().unwrap_or_default();
        let others: usize = widths.iter().map(|width| width + 3).sum();
        let room = columns.saturating_sub(others + 4).clamp(1, last.max(1));
        let mut rows = Vec::new();
        for row in &self.rows {
            let mut lead: Vec<String> = row.iter().take(widths.len()).cloned().collect();
            let value = row.last().map(String::as_str).unwrap_or_default();
            for line in within("", value, Some(room)).lines() {
                let mut cells = lead.clone();
                cells.push(line.to_owned());
                rows.push(cells);
                lead.iter_mut().for_each(String::clear);
            }
        }
        Self { headers: self.headers.clone(), rows, left: self.left, breaks: false }
    }

    fn framed_as_it_is(&self) -> String {
        self.framed(&self.widths())
    }

    fn widths(&self) -> Vec<usize> {
        let width = |(column, header): (usize, &String)| {
            let cells = self.rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.width());
            cells.chain([header.width()]).max().unwrap_or_default()
        };
        self.headers.iter().enumerate().map(width).collect()
    }

    fn framed(&self, widths: &[usize]) -> String {
        let rule = |left: &str, middle: &str, right: &str| {
            let bars: Vec<String> = widths.iter().map(|width| "─".repeat(width + 2)).collect();
            format!("{left}{}{right}\n", bars.join(middle))
        };
        let line = |cells: &[String], place: &dyn Fn(&str, usize) -> String| {
            let cells: Vec<String> = cells
                .iter()
                .zip(widths)
                .map(|(cell, width)| format!(" {} ", place(cell, *width)))
                .collect();
            format!("│{}│\n", cells.join("│"))
        };
        let mut out = rule("┌", "┬", "┐");
        out += &line(&self.headers, &|cell, width| centred(cell, width));
        // A table without rows has no line between the headers and the bottom.
        if !self.rows.is_empty() {
            out += &rule("├", "┼", "┤");
        }
        for row in &self.rows {
            out += &line(row, &|cell, width| {
                let gap = " ".repeat(width.saturating_sub(cell.width()));
                if self.left { format!("{cell}{gap}") } else { format!("{gap}{cell}") }
            });
        }
        out + &rule("└", "┴", "┘")
    }
}

/// The layout of a long listing on a terminal. Its columns have fixed widths, so that each row can be formatted on its own.
#[derive(Clone, Copy, Debug)]
pub struct Listing {
    columns: Option<usize>,
}

impl Listing {
    /// The header of the column that [`Listing::time`] fills. It is as wide as that column.
    pub const TIME: &str = "TIME (UTC, ESTIMATED)          ";
    /// What precedes a further line of a row.
    const INDENT: &str = "    ";

    /// Returns the layout if standard output is a terminal. `COLUMNS` does not count, because scripts inherit it.
    pub fn on_terminal() -> Option<Self> {
        stdout().is_terminal().then(|| Self { columns: terminal::columns() })
    }

    /// Formats the cell for a time, which is empty for a record that has none.
    pub fn time(written: Option<&Bounds>) -> String {
        format!("{:1$}", written.map(column_interval).unwrap_or_default(), Self::TIME.len())
    }

    /// Formats a row of padded ASCII `cells` and a `last` column of any length. If that column does not fit, it moves to the next
    /// line, so that the edge of the terminal does not split a key.
    pub fn row(self, cells: &str, last: &str) -> String {
        if last.is_empty() {
            format!("{}\n", cells.trim_end())
        } else if self.columns.is_none_or(|columns| cells.len() + 2 + last.width() <= columns) {
            format!("{cells}  {last}\n")
        } else {
            format!("{}\n{}", cells.trim_end(), self.continued(last))
        }
    }

    /// Formats more words about the row above.
    pub fn continued(self, text: &str) -> String {
        within(Self::INDENT, text, self.columns)
    }

    /// Formats a value below its row. It is not wrapped, because its spaces are data.
    pub fn value(text: &str) -> String {
        format!("{}{text}\n", Self::INDENT)
    }
}

/// Returns how many columns with these widths fit into `columns` characters. Always returns at least one.
fn fitting(widths: &[usize], columns: usize) -> usize {
    let mut used = 1;
    let fits = widths.iter().take_while(|width| {
        // Each cell has a space on either side and a bar.
        used += **width + 3;
        used <= columns
    });
    fits.count().max(1)
}

/// Centres `text`. If the padding is odd, the right side gets one more space.
fn centred(text: &str, width: usize) -> String {
    format!("{text:^width$}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_left_out_from_the_right_and_the_first_stays() {
        // These tables have a width of 10, 20 and 34 characters.
        let widths = [6, 7, 11];
        for (columns, shown) in [(80, 3), (34, 3), (33, 2), (20, 2), (19, 1), (10, 1), (3, 1)] {
            assert_eq!(fitting(&widths, columns), shown, "{columns}");
        }
    }

    #[test]
    fn values_of_fields_are_broken_and_not_left_out() {
        let buckets = "alarm auth key lease".to_owned();
        let table = Table::of_fields([("Kind", "db".to_owned()), ("Buckets", buckets)]);
        let expected = "\
┌─────────┬────────────┐
│  FIELD  │   VALUE    │
├─────────┼────────────┤
│ Kind    │ db         │
│ Buckets │ alarm auth │
│         │ key lease  │
└─────────┴────────────┘
";
        assert_eq!(table.within(Some(24)), expected);
        assert_eq!(table.within(None).lines().count(), 6);
    }

    #[test]
    fn the_last_column_of_a_listing_moves_down_if_it_does_not_fit() {
        let row = |columns, last| Listing { columns }.row("7  put   ", last);
        assert_eq!(row(Some(16), "/a/bc"), "7  put     /a/bc\n");
        assert_eq!(row(Some(15), "/a/bc"), "7  put\n    /a/bc\n");
        assert_eq!(row(None, "/a/bc"), "7  put     /a/bc\n");
        assert_eq!(row(Some(15), ""), "7  put\n");
    }

    #[test]
    fn the_frame_is_etcdutls() {
        let mut table = Table::new(&["HASH", "REVISION"]);
        table.row(vec!["4cd0fbd".into(), "2579".into()]);
        let expected = "\
┌─────────┬──────────┐
│  HASH   │ REVISION │
├─────────┼──────────┤
│ 4cd0fbd │     2579 │
└─────────┴──────────┘
";
        assert_eq!(table.render(), expected);
    }
}
