//! Aligns columns, separated by three spaces, like Go's `tabwriter` with kubectl's settings.

use std::io::{self, Write};

use rayon::prelude::*;

use crate::base::parallel;

/// Minimum width of a column, including the space after it.
const MIN_WIDTH: usize = 6;
/// Number of spaces between columns.
const PADDING: usize = 3;
/// Maximum width to which cells are padded, and maximum number of spaces in a line. Otherwise a few
/// long hostile cells would make every line as long.
const MAX_WIDTH: usize = 4096;
/// Number of bytes that are formatted at a time.
const PART_BYTES: usize = 1 << 13;
/// Number of parts per thread that are formatted while the previous ones are written.
const PARTS_PER_THREAD: usize = 32;
const VERTICAL_TAB: u8 = 0x0b;

/// Collects lines of cells, and writes them with aligned columns.
///
/// The width of a column is that of its widest cell in a *run*, which is a sequence of consecutive
/// lines that all have the column. A later run of lines is never narrower.
#[derive(Clone, Debug, Default)]
pub struct Layout {
    /// The lines, with tabs between their cells, in parts that can be formatted in parallel.
    parts: Vec<String>,
}

impl Layout {
    /// Adds one or more lines. A tab ends a cell, and a line feed ends a line.
    pub fn line(&mut self, cells: &str) {
        self.push_owned(cells.to_owned());
    }

    /// Like [`Layout::line`], but does not copy a long text.
    pub(in crate::kubernetes::kube::view) fn push_owned(&mut self, mut cells: String) {
        cells.push('\n');
        match self.parts.last_mut() {
            Some(last) if last.len() + cells.len() <= PART_BYTES => last.push_str(&cells),
            _ => self.parts.push(cells),
        }
    }

    fn lines(&self) -> impl Iterator<Item = &[u8]> {
        self.parts.iter().flat_map(|part| lines(part.as_bytes()))
    }

    /// Returns whether there are no lines.
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Writes all lines.
    ///
    /// # Errors
    /// If `out` cannot be written.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let parts: Vec<&[u8]> =
            self.parts.iter().flat_map(|part| split_parts(part.as_bytes())).collect();
        let Some(widths) = common_widths(&parts) else { return self.write_runs(out) };
        if let [only] = parts.as_slice() {
            return out.write_all(&align_part(only, &widths));
        }

        // The text can be as long as all objects, so only a few parts are formatted while the
        // previous ones are written.
        let mut formatted: Vec<Vec<u8>> = Vec::new();
        for parts in
            parts.chunks(PARTS_PER_THREAD * rayon::current_num_threads().max(1)).chain([&[][..]])
        {
            let previous = std::mem::take(&mut formatted);
            rayon::in_place_scope(|scope| {
                scope.spawn(|_| formatted = parallel::map(parts, |part| align_part(part, &widths)));
                previous.iter().try_for_each(|part| out.write_all(part))
            })?;
        }
        Ok(())
    }

    /// Writes lines with different numbers of cells. Each cell is padded to the width of the
    /// current run of its column.
    fn write_runs(&self, out: &mut dyn Write) -> io::Result<()> {
        let widths = self.run_widths();
        let mut run_indexes = vec![0; widths.len()];
        let mut open_columns = 0;
        let mut line = LineWriter::default();
        for cells in self.lines() {
            let mut cells = split_cells(cells).peekable();
            let mut column = 0;
            while let Some(cell) = cells.next() {
                if cells.peek().is_some() {
                    let width = widths.get(column).and_then(|runs| runs.get(run_indexes[column]));
                    line.push_cell(
                        cell,
                        width.copied().unwrap_or_default().saturating_sub(char_count(cell)),
                    );
                    column += 1;
                } else {
                    line.end_line(cell);
                }
            }
            out.write_all(&line.text)?;
            line.text.clear();
            // Runs end for all columns that this line does not have.
            (column..open_columns).for_each(|ended| run_indexes[ended] += 1);
            open_columns = column;
        }
        Ok(())
    }

    /// Returns the width of each column in each run of lines that have it.
    fn run_widths(&self) -> Vec<Vec<usize>> {
        let mut widths: Vec<Vec<usize>> = Vec::new();
        let mut open_columns = 0;
        for line in self.lines() {
            let columns = line.iter().filter(|byte| is_cell_end(byte)).count();
            for (column, cell) in split_cells(line).take(columns).enumerate() {
                if column == widths.len() {
                    widths.push(Vec::new());
                }
                let runs = &mut widths[column];
                let min_width = runs.last().copied().unwrap_or(MIN_WIDTH);
                match runs.last_mut() {
                    Some(last) if column < open_columns => {
                        *last = min_width.max(padded_width(cell))
                    }
                    _ => runs.push(min_width.max(padded_width(cell))),
                }
            }
            open_columns = columns;
        }
        widths
    }
}

/// Returns whether a byte ends a cell in `tabwriter`.
fn is_cell_end(byte: &u8) -> bool {
    matches!(*byte, b'\t' | VERTICAL_TAB)
}

/// Returns the position of the first control character. Cells are too short for `memchr`, so this
/// looks at eight bytes at a time.
#[inline]
pub(super) fn first_control(text: &[u8]) -> Option<usize> {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let (words, rest) = text.as_chunks();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        // Subtracting a space sets the highest bit of the first byte that is smaller.
        let found = word.wrapping_sub(ONES * u64::from(b' ')) & !word & (ONES << 7);
        if found != 0 {
            return Some(8 * index + found.trailing_zeros() as usize / 8);
        }
    }
    rest.iter().position(|byte| *byte < b' ').map(|index| 8 * words.len() + index)
}

/// Splits a line into its cells.
fn split_cells(line: &[u8]) -> Cells<'_> {
    Cells { rest: Some(line) }
}

/// The remaining cells of a line.
struct Cells<'a> {
    rest: Option<&'a [u8]>,
}

impl<'a> Iterator for Cells<'a> {
    type Item = &'a [u8];

    // A call costs as much as finding the end of a short cell.
    #[inline(always)]
    fn next(&mut self) -> Option<&'a [u8]> {
        let line = self.rest.take()?;
        let mut end = 0;
        while let Some(offset) = first_control(line.get(end..)?) {
            end += offset + 1;
            if is_cell_end(line.get(end - 1)?) {
                self.rest = line.get(end..);
                return line.get(..end - 1);
            }
        }
        Some(line)
    }
}

/// Returns the width of a column that only has this cell.
fn padded_width(cell: &[u8]) -> usize {
    (char_count(cell) + PADDING).min(MAX_WIDTH)
}

/// Counts the characters of UTF-8 text, which are all bytes except continuation bytes.
fn char_count(text: &[u8]) -> usize {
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
        line.trim_suffix(b"\r")
    })
}

/// Splits a text between lines into parts that can be formatted in parallel.
fn split_parts(mut text: &[u8]) -> Vec<&[u8]> {
    let mut parts = Vec::new();
    while !text.is_empty() {
        let rest = text.get(PART_BYTES..).unwrap_or_default();
        let end = memchr::memchr(b'\n', rest).map_or(text.len(), |at| PART_BYTES + at + 1);
        let (part, rest) = text.split_at(end);
        parts.push(part);
        text = rest;
    }
    parts
}

/// Returns the width of each column if all lines have the same number of cells, as in most tables.
fn common_widths(parts: &[&[u8]]) -> Option<Vec<usize>> {
    let first = lines(parts.first()?).next()?;
    let columns = first.iter().filter(|byte| is_cell_end(byte)).count();
    let widths_of = |part: &&[u8]| {
        let mut widths = vec![MIN_WIDTH; columns];
        for line in lines(part) {
            let mut cells = split_cells(line);
            for width in &mut widths {
                let cell = cells.next()?;
                // A cell has no more characters than bytes, so few cells need to be counted.
                if cell.len() + PADDING > *width {
                    *width = padded_width(cell).max(*width);
                }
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
    parts.par_iter().map(widths_of).try_reduce(|| vec![MIN_WIDTH; columns], wider)
}

/// Aligns the lines of `part`, which must all have a cell for each width, and a last one that is
/// not padded.
fn align_part(part: &[u8], widths: &[usize]) -> Vec<u8> {
    let mut line = LineWriter { text: Vec::with_capacity(2 * part.len()), padding: 0 };
    let is_ascii = part.is_ascii();
    for cells in lines(part) {
        let mut cells = split_cells(cells);
        for width in widths {
            let Some(cell) = cells.next() else { break };
            line.push_cell(
                cell,
                width.saturating_sub(if is_ascii { cell.len() } else { char_count(cell) }),
            );
        }
        line.end_line(cells.next().unwrap_or_default());
    }
    line.text
}

/// Appends padded lines to a buffer.
#[derive(Default)]
struct LineWriter {
    text: Vec<u8>,
    /// The number of spaces that pad the current line, which [`MAX_WIDTH`] limits.
    padding: usize,
}

impl LineWriter {
    /// Appends a cell, and this many spaces.
    #[inline(always)]
    fn push_cell(&mut self, cell: &[u8], space: usize) {
        let space = space.min(MAX_WIDTH - self.padding);
        self.padding += space;
        self.text.extend_from_slice(cell);
        // Copying a constant length needs no call, and is enough for most cells.
        let end = self.text.len() + space;
        self.text.extend_from_slice(&[b' '; 32]);
        self.text.resize(end, b' ');
    }

    /// Appends the last cell.
    fn end_line(&mut self, cell: &[u8]) {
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
    fn every_byte_at_every_place_ends_a_cell_only_if_it_is_a_tab() {
        for (byte, at) in (0..=u8::MAX).flat_map(|byte| (0..21).map(move |at| (byte, at))) {
            let mut line = *b"a \xc3\xa4 \x01 bcdefg\t hijkl!";
            line[at] = byte;
            assert!(split_cells(&line).eq(line.split(is_cell_end)), "{line:?}");
        }
    }

    #[test]
    fn columns_stand_three_spaces_apart_and_the_last_has_no_padding() {
        assert_eq!(laid_out("NAME\tAGE\nküche\t1d\nb\t"), "NAME    AGE\nküche   1d\nb       \n");
    }

    #[test]
    fn a_cell_without_end_makes_no_other_line_long() {
        let laid = laid_out(&format!("a\tb\n{}\tb", "a".repeat(70_000)));
        assert_eq!(laid.lines().map(str::len).collect::<Vec<_>>(), [MAX_WIDTH + 1, 70_001]);
    }

    #[test]
    fn many_wide_columns_do_not_make_every_line_long() {
        let wide = ["a".repeat(4000).as_str()].repeat(100).join("\t");
        let laid = laid_out(&format!("{wide}\n{}b", "\t".repeat(99)));
        assert_eq!(laid.lines().last().map(str::len), Some(MAX_WIDTH + 1));
    }

    #[test]
    fn parts_of_a_long_table_are_aligned_together() {
        let line = |n: usize| format!("{}\t{}\tä", "é".repeat(n % 30), "b".repeat(n % 7));
        let text: Vec<String> = (0..40_000).map(line).collect();
        let mut layout = Layout::default();
        text.iter().for_each(|line| layout.line(line));
        assert!(layout.parts.len() > 2);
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
