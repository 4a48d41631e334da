//! Holds back an answer that may be as long as the input, so that nothing is printed before all of
//! it is verified.

use std::{
    io::{self, Seek as _, Write},
    sync::OnceLock,
};

use etcdsnap_engine::{
    FlattenedError, SystemFault,
    archive::{self, Unpacking},
    jobs::Sink,
};
use serde::Serialize;

use super::{Table, json};

/// Maximum number of bytes to keep in memory. The beginning of a longer answer goes to an unnamed
/// temporary file.
const MAX_MEMORY_BYTES: usize = 64 << 20;
/// Number of bytes that are written to that file or read from it at once. They fit into the
/// processor's cache.
const BUFFER_BYTES: usize = 1 << 20;

/// The options with which temporary files are created. An answer from an encrypted backup must stay
/// off the disk like the backup's content.
static UNPACKING: OnceLock<Unpacking> = OnceLock::new();

/// Sets the options with which this run reads its inputs, so that spools create their temporary
/// files in the same way.
pub fn spool_with(unpacking: Unpacking) {
    UNPACKING.get_or_init(|| unpacking);
}

/// Collects an answer piece by piece.
#[derive(Debug, Default)]
pub struct Spool {
    file: Option<archive::Spool>,
    /// The bytes that follow those in the file.
    buffer: Vec<u8>,
}

impl Spool {
    /// Appends `text` to the answer.
    ///
    /// # Errors
    /// If the temporary directory is full.
    pub fn push(&mut self, text: &[u8]) -> io::Result<()> {
        let limit = if self.file.is_some() { BUFFER_BYTES } else { MAX_MEMORY_BYTES };
        if self.buffer.len() + text.len() > limit {
            self.move_to_file().map_err(|error| match error.downcast() {
                Ok(archive::Error::Spool { directory, source }) => {
                    let place = directory.display();
                    let what = format!("cannot write the output to a temporary file in {place} (set TMPDIR to use another directory): {source}");
                    io::Error::new(source.kind(), FlattenedError::new(what, SystemFault::of(&source)))
                }
                Ok(error) => error.into(),
                Err(error) => error,
            })?;
        }
        self.buffer.write_all(text)
    }

    /// Moves the buffered bytes to the temporary file, which is created on first use.
    fn move_to_file(&mut self) -> io::Result<()> {
        let file = self
            .file
            .take()
            .map_or_else(|| UNPACKING.get_or_init(Unpacking::default).spool(), Ok)?;
        self.file.insert(file).write_all(&self.buffer)?;
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_BYTES);
        Ok(())
    }

    /// Copies the whole answer to `out`.
    ///
    /// # Errors
    /// If reading or writing fails.
    pub fn copy_to(self, out: &mut impl Write) -> io::Result<()> {
        if let Some(mut file) = self.file {
            file.rewind()?;
            io::copy(&mut io::BufReader::with_capacity(BUFFER_BYTES, file), out)?;
        }
        out.write_all(&self.buffer)
    }
}

/// Maximum number of rows to keep in memory. The widths of the columns depend on all rows, so a
/// longer table is split into several ones.
const MAX_ROWS: usize = 10_000;

/// A table that is written to a spool.
#[derive(Debug)]
struct LongTable {
    /// The table without rows, from which each further part starts.
    empty: Table,
    table: Table,
    row_count: usize,
    has_flushed: bool,
}

impl LongTable {
    fn new(empty: Table) -> Self {
        Self { table: empty.clone(), empty, row_count: 0, has_flushed: false }
    }

    /// Adds a row with one cell for each header.
    ///
    /// # Errors
    /// As [`Spool::push`].
    fn row(&mut self, spool: &mut Spool, cells: Vec<String>) -> io::Result<()> {
        if self.row_count == MAX_ROWS {
            self.flush(spool)?;
        }
        self.table.row(cells);
        self.row_count += 1;
        Ok(())
    }

    /// Writes the collected rows as one table, and starts the next.
    fn flush(&mut self, spool: &mut Spool) -> io::Result<()> {
        let full = std::mem::replace(&mut self.table, self.empty.clone());
        (self.row_count, self.has_flushed) = (0, true);
        spool.push(full.render().as_bytes())
    }

    /// Writes the remaining rows. A table without rows still gets its headers.
    ///
    /// # Errors
    /// As [`Spool::push`].
    fn finish(mut self, spool: &mut Spool) -> io::Result<()> {
        if self.row_count > 0 || !self.has_flushed { self.flush(spool) } else { Ok(()) }
    }
}

/// A formatted piece of a long answer.
#[derive(Debug)]
pub enum Piece {
    /// Lines of text, or an element of a list in JSON.
    Text(Vec<u8>),
    /// A row of a table.
    Row(Vec<String>),
    /// A row of a listing, whose date is printed only if it differs from the previous one.
    Dated { date: String, row: String },
}

impl Piece {
    /// Creates a piece of text.
    pub fn text(text: impl Into<Vec<u8>>) -> Self {
        Piece::Text(text.into())
    }

    /// Creates a piece of JSON, which is one line or an element of a list. Writes nothing if the
    /// value cannot be serialised, which does not happen with text and numbers.
    pub fn json(value: &impl Serialize) -> Self {
        Piece::Text(json(value).unwrap_or_default().into_bytes())
    }
}

/// The output around the pieces of a long answer.
#[derive(Debug)]
enum Frame {
    Lines,
    Table(Box<LongTable>),
    /// A JSON object that has the pieces in a list with this name.
    List(&'static str),
}

/// Builds a long answer piece by piece.
#[derive(Debug)]
pub struct LongText {
    spool: Spool,
    frame: Frame,
    /// The output before the first piece, or `None` once it is written.
    head: Option<String>,
    last_date: String,
}

impl LongText {
    fn new(frame: Frame, head: impl Into<String>) -> Self {
        Self { spool: Spool::default(), frame, head: Some(head.into()), last_date: String::new() }
    }

    /// Creates an answer of plain lines.
    pub fn lines() -> Self {
        Self::after("")
    }

    /// Creates an answer of plain lines that begins with `head`.
    pub fn after(head: impl Into<String>) -> Self {
        Self::new(Frame::Lines, head)
    }

    /// Creates a table with the layout of `empty`.
    pub fn table(empty: Table) -> Self {
        Self::new(Frame::Table(Box::new(LongTable::new(empty))), "")
    }

    /// Creates a JSON object with the fields of `head`, followed by the list of pieces with the
    /// name `name`.
    pub fn list(head: &impl Serialize, name: &'static str) -> Self {
        let head = json(head).unwrap_or_default();
        let head = head.trim_end();
        // The object stays open until `finish` closes it.
        Self::new(Frame::List(name), head.trim_suffix('}'))
    }

    /// Returns the whole answer, with `tail` after the pieces: either more lines, or an object
    /// whose fields follow the list. Omits an empty list unless `keeps_empty` is true.
    ///
    /// # Errors
    /// As [`Spool::push`].
    pub fn finish(mut self, tail: &str, keeps_empty: bool) -> io::Result<Spool> {
        let head = self.head.take();
        let is_empty = head.is_some();
        self.spool.push(head.unwrap_or_default().as_bytes())?;

        let tail = match self.frame {
            Frame::Lines => tail.to_owned(),
            Frame::Table(table) => {
                table.finish(&mut self.spool)?;
                tail.to_owned()
            }
            Frame::List(name) => {
                let list = match (is_empty, keeps_empty) {
                    (true, true) => format!(",\"{name}\":[]"),
                    (true, false) => String::new(),
                    (false, _) => "]".to_owned(),
                };
                let tail = tail.trim_end().strip_prefix('{').unwrap_or("}");
                let comma = if tail == "}" { "" } else { "," };
                format!("{list}{comma}{tail}\n")
            }
        };
        self.spool.push(tail.as_bytes())?;
        Ok(self.spool)
    }
}

impl Sink<Piece> for LongText {
    fn push(&mut self, piece: Piece) -> io::Result<()> {
        let head = self.head.take();
        let is_first = head.is_some();
        self.spool.push(head.unwrap_or_default().as_bytes())?;

        match (piece, &mut self.frame) {
            (Piece::Row(cells), Frame::Table(table)) => table.row(&mut self.spool, cells),
            (Piece::Row(cells), _) => self.spool.push((cells.join(" ") + "\n").as_bytes()),
            (Piece::Text(text), Frame::List(name)) => {
                let before = if is_first { format!(",\"{name}\":[") } else { ",".to_owned() };
                self.spool.push(before.as_bytes())?;
                self.spool.push(text.trim_ascii_end())
            }
            (Piece::Dated { date, row }, _) => {
                if date != self.last_date {
                    self.spool.push(format!("{date}:\n").as_bytes())?;
                    self.last_date = date;
                }
                self.spool.push(row.as_bytes())
            }
            (Piece::Text(text), _) => self.spool.push(&text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn whole(text: LongText, tail: &str, keeps_empty: bool) -> String {
        let mut out = Vec::new();
        text.finish(tail, keeps_empty).unwrap().copy_to(&mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn a_list_stands_between_the_fields_before_it_and_those_behind() {
        let head = serde_json::json!({"a": {"b": 1}});
        let mut list = LongText::list(&head, "of");
        list.push(Piece::json(&1)).unwrap();
        list.push(Piece::json(&2)).unwrap();
        assert_eq!(whole(list, "{\"n\":{}}\n", false), "{\"a\":{\"b\":1},\"of\":[1,2],\"n\":{}}\n");
        let empty = |tail, keeps| whole(LongText::list(&head, "of"), tail, keeps);
        assert_eq!(empty("", true), "{\"a\":{\"b\":1},\"of\":[]}\n");
        assert_eq!(empty("{\"n\":0}\n", false), "{\"a\":{\"b\":1},\"n\":0}\n");
    }

    #[test]
    fn a_spool_frees_its_memory_once_it_has_a_file() {
        let mut spool = Spool::default();
        for _ in 0..=MAX_MEMORY_BYTES / BUFFER_BYTES {
            spool.push(&vec![b'a'; BUFFER_BYTES]).unwrap();
        }
        assert!(spool.buffer.capacity() <= 2 * BUFFER_BYTES);
        let mut out = Vec::new();
        spool.copy_to(&mut out).unwrap();
        assert_eq!(out.len(), MAX_MEMORY_BYTES + BUFFER_BYTES);
    }

    #[test]
    fn the_first_lines_are_there_without_others() {
        assert_eq!(whole(LongText::after("a\n"), "z\n", false), "a\nz\n");
    }
}
