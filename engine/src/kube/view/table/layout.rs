//! Aligns columns, separated by three spaces, like Go's `tabwriter` with kubectl's settings.

use std::io::{self, Write};

use rayon::prelude::*;

/// Minimum width of a column, including the space after it.
const LEAST: usize = 6;
/// Number of spaces between columns.
const PADDING: usize = 3;
/// Maximum width to which cells are padded, and maximum number of spaces in a line. Otherwise a few long hostile cells
/// would make every line as long.
const MOST: usize = 4096;
/// Number of bytes that are formatted at a time.
const PART: usize = 1 << 18;

/// Lines of cells that are aligned together.
///
/// The width of a column is that of its widest cell in consecutive lines that all have the column. A later run of
/// lines is never narrower.
#[derive(Clone, Debug, Default)]
pub struct Layout {
    /// The lines, with tabs between their cells.
    text: String,
}

impl Layout {
    /// Adds one or more lines. A tab ends a cell, and a line feed ends a line.
    pub fn line(&mut self, cells: &str) {
        self.text.push_str(cells);
        self.text.push('\n');
    }

    /// Returns whether there are no lines.
    pub fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    /// Writes all lines.
    ///
    /// # Errors
    /// If `out` cannot be written.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let parts = parts(self.text.as_bytes());
        let Some(widths) = common_widths(&parts) else { return self.write_runs(out) };
        if let [only] = parts.as_slice() {
            return out.write_all(&aligned(only, &widths));
        }
        // The text can be as long as all objects, so only a few parts are formatted at a time.
        for parts in parts.chunks(2 * rayon::current_num_threads().max(1)) {
            let formatted: Vec<Vec<u8>> =
                parts.par_iter().map(|part| aligned(part, &widths)).collect();
            formatted.iter().try_for_each(|part| out.write_all(part))?;
        }
        Ok(())
    }

    /// Writes lines with different numbers of cells.
    fn write_runs(&self, out: &mut dyn Write) -> io::Result<()> {
        let widths = self.widths();
        let mut run = vec![0; widths.len()];
        let mut open = 0;
        let mut line = Line::default();
        for cells in lines(self.text.as_bytes()) {
            let mut cells = cells.split(is_end).peekable();
            let mut column = 0;
            while let Some(cell) = cells.next() {
                if cells.peek().is_some() {
                    let width = widths.get(column).and_then(|runs| runs.get(run[column]));
                    line.cell(cell, width.copied().unwrap_or_default());
                    column += 1;
                } else {
                    line.end(cell);
                }
            }
            out.write_all(&line.text)?;
            line.text.clear();
            // Runs end for all columns that this line does not have.
            (column..open).for_each(|ended| run[ended] += 1);
            open = column;
        }
        Ok(())
    }

    /// Returns the width of each column in each run of lines that have it.
    fn widths(&self) -> Vec<Vec<usize>> {
        let mut widths: Vec<Vec<usize>> = Vec::new();
        let mut open = 0;
        for line in lines(self.text.as_bytes()) {
            let columns = line.iter().filter(|byte| is_end(byte)).count();
            for (column, cell) in line.split(is_end).take(columns).enumerate() {
                if column == widths.len() {
                    widths.push(Vec::new());
                }
                let runs = &mut widths[column];
                let before = runs.last().copied().unwrap_or(LEAST);
                match runs.last_mut() {
                    Some(last) if column < open => *last = before.max(width(cell)),
                    _ => runs.push(before.max(width(cell))),
                }
            }
            open = columns;
        }
        widths
    }
}

/// Returns whether a byte ends a cell in `tabwriter`.
fn is_end(byte: &u8) -> bool {
    matches!(byte, b'\t' | 0xb)
}

/// Returns the width of a column that only has this cell.
fn width(cell: &[u8]) -> usize {
    (characters(cell) + PADDING).min(MOST)
}

/// Counts the characters of a text, which are the bytes that do not continue one.
fn characters(text: &[u8]) -> usize {
    if text.is_ascii() {
        return text.len();
    }
    text.iter().filter(|byte| **byte & 0xc0 != 0x80).count()
}

/// Splits a text into lines, like [`str::lines`].
fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut start = 0;
    memchr::memchr_iter(b'\n', text).map(move |end| {
        let line = text.get(std::mem::replace(&mut start, end + 1)..end).unwrap_or_default();
        line.strip_suffix(b"\r").unwrap_or(line)
    })
}

/// Splits a text between lines into parts that can be formatted in parallel.
fn parts(mut text: &[u8]) -> Vec<&[u8]> {
    let mut parts = Vec::new();
    while !text.is_empty() {
        let rest = text.get(PART..).unwrap_or_default();
        let end = memchr::memchr(b'\n', rest).map_or(text.len(), |at| PART + at + 1);
        let (part, rest) = text.split_at(end);
        parts.push(part);
        text = rest;
    }
    parts
}

/// Returns the width of each column if all lines have the same number of cells, as in most tables.
fn common_widths(parts: &[&[u8]]) -> Option<Vec<usize>> {
    let first = lines(parts.first()?).next()?;
    let columns = first.iter().filter(|byte| is_end(byte)).count();
    let widths_of = |part: &&[u8]| {
        let mut widths = vec![LEAST; columns];
        for line in lines(part) {
            let mut cells = line.split(is_end);
            for (known, cell) in widths.iter_mut().zip(&mut cells) {
                *known = width(cell).max(*known);
            }
            // Only the last cell is left.
            if cells.next().is_none() || cells.next().is_some() {
                return None;
            }
        }
        Some(widths)
    };
    if let [only] = parts {
        return widths_of(only);
    }
    let wider = |one: Vec<usize>, other: Vec<usize>| {
        Some(one.into_iter().zip(other).map(|(one, other)| one.max(other)).collect())
    };
    parts.par_iter().map(widths_of).try_reduce(|| vec![LEAST; columns], wider)
}

/// Formats lines that all have a cell for each width, and another one.
fn aligned(part: &[u8], widths: &[usize]) -> Vec<u8> {
    let mut line = Line { text: Vec::with_capacity(2 * part.len()), padding: 0 };
    for cells in lines(part) {
        let mut cells = cells.split(is_end);
        for (width, cell) in widths.iter().zip(&mut cells) {
            line.cell(cell, *width);
        }
        line.end(cells.next().unwrap_or_default());
    }
    line.text
}

/// The line that is being written, after those before it.
#[derive(Default)]
struct Line {
    text: Vec<u8>,
    /// Number of spaces in the line.
    padding: usize,
}

impl Line {
    /// Appends a cell, and spaces up to the width of its column.
    fn cell(&mut self, cell: &[u8], width: usize) {
        let space = width.saturating_sub(characters(cell)).min(MOST - self.padding);
        self.padding += space;
        self.text.extend_from_slice(cell);
        self.text.resize(self.text.len() + space, b' ');
    }

    /// Appends the last cell.
    fn end(&mut self, cell: &[u8]) {
        self.text.extend_from_slice(cell);
        self.text.push(b'\n');
        self.padding = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn laid_out(text: &str) -> String {
        let mut layout = Layout::default();
        layout.line(text);
        let mut out = Vec::new();
        layout.write(&mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn columns_stand_three_spaces_apart_and_the_last_has_no_padding() {
        assert_eq!(laid_out("NAME\tAGE\nküche\t1d\nb\t"), "NAME    AGE\nküche   1d\nb       \n");
    }

    #[test]
    fn a_cell_without_end_makes_no_other_line_long() {
        let laid = laid_out(&format!("a\tb\n{}\tb", "a".repeat(70_000)));
        assert_eq!(laid.lines().map(str::len).collect::<Vec<_>>(), [MOST + 1, 70_001]);
    }

    #[test]
    fn many_wide_columns_do_not_make_every_line_long() {
        let wide = ["a".repeat(4000).as_str()].repeat(100).join("\t");
        let laid = laid_out(&format!("{wide}\n{}b", "\t".repeat(99)));
        assert_eq!(laid.lines().last().map(str::len), Some(MOST + 1));
    }

    #[test]
    fn parts_of_a_long_table_are_aligned_together() {
        let line = |n: usize| format!("{}\t{}\tä", "é".repeat(n % 30), "b".repeat(n % 7));
        let text: Vec<String> = (0..40_000).map(line).collect();
        let mut layout = Layout::default();
        text.iter().for_each(|line| layout.line(line));
        assert!(parts(layout.text.as_bytes()).len() > 2);
        let (mut fast, mut slow) = (Vec::new(), Vec::new());
        layout.write(&mut fast).unwrap();
        layout.write_runs(&mut slow).unwrap();
        assert!(fast == slow);
        assert!(String::from_utf8(fast).unwrap().lines().all(|line| line.chars().count() == 42));
    }

    #[test]
    fn a_run_of_lines_has_widths_of_its_own_but_never_smaller_ones() {
        let text = "a\tb\taaaaaaaa\nbbbbbbbbbbbb\nc\td\nccccccc\td\tx\te\nn\nc\td\tx\te";
        let laid = "a     b     aaaaaaaa\nbbbbbbbbbbbb\nc         d\nccccccc   d     x     e\nn\nc         d     x     e\n";
        assert_eq!(laid_out(text), laid);
    }
}
