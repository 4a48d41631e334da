//! Formats tables like etcdutl 3.7, and without a frame if the terminal is too narrow for that.

use unicode_width::UnicodeWidthStr as _;

use super::{terminal, visible, wrap::within};

/// These columns contain names, which are aligned to the left in every table.
const NAME_COLUMNS: [&str; 6] = ["FILE", "PATH", "KEY", "PREFIX", "JOB", "PEER"];
/// What separates the columns of a table without a frame.
const GAP: &str = "  ";
/// Cells are not wrapped to less than this width.
const MIN_WRAP_WIDTH: usize = 12;
/// Each framed cell has a space on either side and a bar. One more bar closes the row.
const CELL_FRAME_WIDTH: usize = 3;

/// A table with centred headers in capitals. Numbers are aligned to the right.
#[derive(Clone, Debug)]
pub struct Table {
    headers: Vec<String>,
    rows: Vec<Vec<String>>,
    is_left_aligned: bool,
    /// Whether to wrap the last column if the terminal is too narrow.
    wraps_last_column: bool,
    /// The headers of the columns that answer the user's question.
    essential: &'static [&'static str],
}

impl Table {
    /// Creates a table with these headers.
    pub fn new(headers: &[&str]) -> Self {
        Self {
            headers: headers.iter().map(|header| (*header).to_owned()).collect(),
            rows: Vec::new(),
            is_left_aligned: false,
            wraps_last_column: false,
            essential: &[],
        }
    }

    /// Creates a table with one row for each field of a single item.
    pub fn of_fields<'n>(fields: impl IntoIterator<Item = (&'n str, String)>) -> Self {
        let mut table = Self::new(&["FIELD", "VALUE"]).left_aligned();
        table.wraps_last_column = true;
        fields.into_iter().for_each(|(name, value)| table.row(vec![name.to_owned(), value]));
        table
    }

    /// Aligns cells to the left, as for text.
    pub fn left_aligned(mut self) -> Self {
        self.is_left_aligned = true;
        self
    }

    /// Names the columns that a narrow terminal must show, in addition to the first one.
    pub fn with_essential_columns(self, essential: &'static [&'static str]) -> Self {
        Self { essential, ..self }
    }

    /// Adds a row with one cell for each header. Escapes the cells, because a line break would
    /// destroy the layout.
    pub fn row(&mut self, cells: Vec<String>) {
        self.rows.push(cells.iter().map(|cell| visible(cell.trim().as_bytes())).collect());
    }

    /// Formats the table. If the terminal is too narrow, omits the frame, and then the columns that
    /// are not essential, from the right. In a table of fields, wraps the values instead.
    pub fn render(&self) -> String {
        self.within(terminal::columns())
    }

    /// Like [`Self::render`], for a terminal with this number of `columns`.
    fn within(&self, columns: Option<usize>) -> String {
        let widths = self.widths();
        let framed_width = 1 + widths.iter().map(|width| width + CELL_FRAME_WIDTH).sum::<usize>();
        match columns.filter(|columns| framed_width > *columns) {
            None => self.framed(&widths),
            Some(columns) if self.wraps_last_column => {
                self.with_last_column_wrapped(columns).framed_to_content()
            }
            Some(columns) => self.render_narrow(widths, columns),
        }
    }

    /// Formats the table without a frame. Optional columns are dropped from the right until it
    /// fits, and a note names them. If that is not enough, cells are wrapped or rows are stacked.
    fn render_narrow(&self, widths: Vec<usize>, max_width: usize) -> String {
        let columns =
            widths.into_iter().enumerate().map(|(position, width)| ShownColumn { position, width });
        let mut shown = Vec::from_iter(columns);
        let header = |column: &ShownColumn| self.headers[column.position].as_str();

        let mut left_out = Vec::new();
        let is_optional =
            |it: &ShownColumn| it.position > 0 && !self.essential.contains(&header(it));
        while total_width(&shown) > max_width
            && let Some(last) = shown.iter().rposition(is_optional)
        {
            left_out.insert(0, header(&shown.remove(last)));
        }

        let mut text = match self.shrink_columns(&shown, max_width) {
            Some(shown) => self.all_rows().map(|row| self.unframed_row(row, &shown, "")).collect(),
            None => self.render_stacked(&shown[1..], max_width),
        };
        if !left_out.is_empty() {
            let note = format!(
                "The terminal is too narrow for these columns: {}. Use a wider terminal or -w json to see them.",
                left_out.join(", ")
            );
            text += &within("", &note, Some(max_width));
        }
        text
    }

    /// Narrows the widest columns until all fit. Returns `None` if that would split a word.
    fn shrink_columns(&self, shown: &[ShownColumn], max_width: usize) -> Option<Vec<ShownColumn>> {
        let min_widths = Vec::from_iter(shown.iter().map(|column| {
            let cells = self.all_rows().filter_map(|row| row.get(column.position));
            // The spaces in a key or a value are data.
            let is_data =
                ["KEY", "PREFIX", "VALUE"].contains(&self.headers[column.position].as_str());
            let words = cells.flat_map(|cell| cell.split(move |letter| letter == ' ' && !is_data));
            words.map(|word| word.width()).fold(MIN_WRAP_WIDTH, usize::max)
        }));

        let mut shown = shown.to_vec();
        for _ in max_width..total_width(&shown) {
            let flexible =
                shown.iter_mut().zip(&min_widths).filter(|(it, min_width)| it.width > **min_width);
            let (widest, _) = flexible.max_by_key(|(column, _)| column.width)?;
            widest.width -= 1;
        }
        Some(shown)
    }

    /// Formats each row as its first cell on a line of its own, with the `others` indented below
    /// it.
    fn render_stacked(&self, others: &[ShownColumn], max_width: usize) -> String {
        let wrapped = self.shrink_columns(others, max_width.saturating_sub(GAP.len()));
        let others = wrapped.as_deref().unwrap_or(others);
        self.all_rows()
            .map(|row| format!("{}\n{}", row[0], self.unframed_row(row, others, GAP)))
            .collect()
    }

    /// Formats one row, which takes several lines if a cell is wider than its column.
    fn unframed_row(&self, row: &[String], shown: &[ShownColumn], indent: &str) -> String {
        let cells = Vec::from_iter(shown.iter().map(|column| match row.get(column.position) {
            Some(cell) if cell.width() > column.width => within("", cell, Some(column.width)),
            cell => cell.cloned().unwrap_or_default(),
        }));

        let mut text = String::new();
        let mut lines = Vec::from_iter(cells.iter().map(|cell| cell.lines().peekable()));
        while lines.iter_mut().any(|cell| cell.peek().is_some()) {
            let parts = lines
                .iter_mut()
                .zip(shown)
                .map(|(cell, column)| self.padded(cell.next().unwrap_or_default(), *column));
            text += &format!("{indent}{}\n", Vec::from_iter(parts).join(GAP).trim_end());
        }
        text
    }

    fn padded(&self, cell: &str, column: ShownColumn) -> String {
        let gap = " ".repeat(column.width.saturating_sub(cell.width()));
        let is_left =
            self.is_left_aligned || NAME_COLUMNS.contains(&self.headers[column.position].as_str());
        if is_left { format!("{cell}{gap}") } else { format!("{gap}{cell}") }
    }

    fn all_rows(&self) -> impl Iterator<Item = &Vec<String>> {
        std::iter::once(&self.headers).chain(&self.rows)
    }

    /// Returns the table with its last column wrapped between words, so that the table has at most
    /// `columns` characters if possible.
    fn with_last_column_wrapped(&self, columns: usize) -> Self {
        let mut widths = self.widths();
        let last_width = widths.pop().unwrap_or_default();
        let others_width: usize = widths.iter().map(|width| width + CELL_FRAME_WIDTH).sum();
        let max_width =
            columns.saturating_sub(others_width + CELL_FRAME_WIDTH + 1).clamp(1, last_width.max(1));

        let mut rows = Vec::new();
        for row in &self.rows {
            let mut leading_cells: Vec<String> = row.iter().take(widths.len()).cloned().collect();
            let value = row.last().map(String::as_str).unwrap_or_default();
            for line in within("", value, Some(max_width)).lines() {
                let mut cells = leading_cells.clone();
                cells.push(line.to_owned());
                rows.push(cells);
                leading_cells.iter_mut().for_each(String::clear);
            }
        }
        Self { headers: self.headers.clone(), rows, wraps_last_column: false, ..*self }
    }

    fn framed_to_content(&self) -> String {
        self.framed(&self.widths())
    }

    /// Returns the width of each column's widest cell or header.
    fn widths(&self) -> Vec<usize> {
        let width = |(column, header): (usize, &String)| {
            let cells = self.rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.width());
            cells.chain([header.width()]).max().unwrap_or_default()
        };
        self.headers.iter().enumerate().map(width).collect()
    }

    /// Formats the table with box-drawing characters, and with columns of these `widths`.
    fn framed(&self, widths: &[usize]) -> String {
        let rule = |left: &str, middle: &str, right: &str| {
            let bars: Vec<String> = widths.iter().map(|width| "─".repeat(width + 2)).collect();
            format!("{left}{}{right}\n", bars.join(middle))
        };
        let line = |cells: &[String], align: &dyn Fn(&str, ShownColumn) -> String| {
            let cells: Vec<String> = cells
                .iter()
                .zip(widths)
                .enumerate()
                .map(|(position, (cell, &width))| {
                    format!(" {} ", align(cell, ShownColumn { position, width }))
                })
                .collect();
            format!("│{}│\n", cells.join("│"))
        };

        let mut out = rule("┌", "┬", "┐");
        out += &line(&self.headers, &|cell, column| centred(cell, column.width));
        // A table without rows has no line between the headers and the bottom.
        if !self.rows.is_empty() {
            out += &rule("├", "┼", "┤");
        }
        for row in &self.rows {
            out += &line(row, &|cell, column| self.padded(cell, column));
        }
        out + &rule("└", "┴", "┘")
    }
}

/// A column that is printed, and the width that it gets.
#[derive(Clone, Copy)]
struct ShownColumn {
    /// Its position among all columns.
    position: usize,
    width: usize,
}

fn total_width(shown: &[ShownColumn]) -> usize {
    shown.iter().map(|column| column.width + GAP.len()).sum::<usize>().saturating_sub(GAP.len())
}

/// Centres `text`. If the padding is odd, the right side gets one more space.
fn centred(text: &str, width: usize) -> String {
    format!("{text:^width$}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frame_goes_first_and_essential_columns_stay() {
        let mut table = Table::new(&["FILE", "TIME", "ACTION"])
            .left_aligned()
            .with_essential_columns(&["ACTION"]);
        table.row(["backup-1.db", "12:00", "kept: daily, weekly"].map(String::from).into());
        let rows =
            |columns| table.within(Some(columns)).split("The terminal").next().unwrap().to_owned();

        assert!(rows(45).starts_with('┌'));
        assert_eq!(
            rows(44),
            "FILE         TIME   ACTION\nbackup-1.db  12:00  kept: daily, weekly\n"
        );
        assert_eq!(rows(38), "FILE         ACTION\nbackup-1.db  kept: daily, weekly\n");
        assert_eq!(
            rows(25),
            "FILE         ACTION\nbackup-1.db  kept: daily,\n             weekly\n"
        );
        assert_eq!(rows(24), "FILE\n  ACTION\nbackup-1.db\n  kept: daily, weekly\n");
        assert!(table.within(Some(38)).contains("columns: TIME."));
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
