//! Damage on the way from the node: what a terminal, a shell or `split` does to a file, and how to
//! undo it.

use std::{
    fmt,
    io::{self, BufRead, Read},
    path::{Path, PathBuf},
};

use memchr::{memchr, memchr_iter, memmem, memrchr};

use super::{FORMAT_DETECTION_BYTES, bounds::db_bytes, compression::Compression, stream::is_zip};
use crate::{
    base::{raw::Raw, source::Pieces},
    formats::bolt::{layout::MAGIC, meta::RawMeta},
    input::{container::ReadAt as _, datadir::is_tar},
    keyspace::snapshot::TRAILER,
};

/// What happened to a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Transit {
    /// Each line feed got a carriage return.
    LineEnds,
    /// This many bytes of text come first.
    Text(usize),
    /// It is one of these parts.
    Split(Vec<PathBuf>),
}

impl Transit {
    /// Recognises converted line ends, or text before the backup, by the beginning of a file.
    pub fn of(head: &[u8]) -> Option<Self> {
        let text_end = head.iter().position(|byte| !is_text(*byte))?;
        if has_only_crlf(head) {
            return Some(Self::LineEnds);
        }

        // A database begins with zeros, so it starts where the text ends. Other formats begin with
        // bytes that count as text, so the start of the last line is tried too.
        let last_line = memrchr(b'\n', head.get(..text_end)?).map_or(0, |end| end + 1);
        let backup_begins_at = |offset: &usize| {
            let rest = head.get(*offset..).unwrap_or_default();
            let meta = RawMeta::parse(Raw::new(rest), 0);
            meta.is_some_and(|meta| meta.magic == MAGIC && meta.checksum == meta.computed)
                || Compression::from_magic(rest).is_some()
                || is_zip(rest)
                || is_tar(rest)
        };
        [0, last_line, text_end]
            .into_iter()
            .find(backup_begins_at)
            .filter(|offset| *offset > 0)
            .map(Self::Text)
    }
}

impl fmt::Display for Transit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LineEnds => f.write_str(
                "the file passed through a terminal (for example, `kubectl exec -t` or `ssh -t`), which converted every LF to CRLF",
            ),
            Self::Text(bytes) => write!(f, "the file starts with {bytes} bytes of unrelated text from a shell or another program"),
            Self::Split(parts) => {
                let name = |part: Option<&PathBuf>| part.map(|it| it.display().to_string()).unwrap_or_default();
                let (first, last) = (name(parts.first()), name(parts.last()));
                write!(f, "the file is split into {} parts, {first} to {last}", parts.len())
            }
        }
    }
}

fn is_text(byte: u8) -> bool {
    // Prompts and progress bars use the bell, the backspace and escape sequences.
    byte >= b' ' || matches!(byte, 7..=b'\r' | 0x1b)
}

/// Whether a carriage return precedes every line feed, as after a terminal. A sound db or
/// compressed file has bare line feeds.
fn has_only_crlf(head: &[u8]) -> bool {
    let follows_cr =
        |index: usize| index.checked_sub(1).and_then(|index| head.get(index)) == Some(&b'\r');
    let crlf_count = memchr_iter(b'\n', head)
        .try_fold(0_usize, |count, index| follows_cr(index).then_some(count + 1));
    // An intact tar archive can begin with text files from Windows.
    let has_db = || memmem::find(head, &MAGIC.to_le_bytes()).is_some();
    crlf_count.is_some_and(|crlf_count| crlf_count > 1) && (!is_tar(head) || has_db())
}

/// Drops the carriage return before each line feed.
pub(super) struct CrlfToLf<R>(pub R);

impl<R: BufRead> Read for CrlfToLf<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.0.fill_buf()?;
        let bytes = bytes.get(..buffer.len()).unwrap_or(bytes);
        let len = memchr(b'\r', bytes).map_or(bytes.len(), |index| index + 1);
        let filled = buffer.get_mut(..len).unwrap_or_default();
        self.0.read_exact(filled)?;
        if let Some(last @ b'\r') = filled.last_mut()
            && self.0.fill_buf()?.first() == Some(&b'\n')
        {
            *last = b'\n';
            self.0.consume(1);
        }
        Ok(len)
    }
}

/// Finds the files, `path` among them, into which `split` has cut a snapshot. Their names differ
/// only in the last three bytes, and their lengths add up to exactly that of the snapshot.
pub(super) fn split_parts(path: &Path) -> Option<Vec<PathBuf>> {
    let own_name = path.file_name()?.to_str()?;
    let stem = own_name.get(..own_name.len().saturating_sub(3))?;
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let names = folder.unwrap_or(Path::new(".")).read_dir().ok()?;
    let names = names.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let mut names: Vec<String> =
        names.filter(|name| name.len() == own_name.len() && name.starts_with(stem)).collect();
    names.sort();

    // The first part is the nearest one, up to `path`, that begins with a meta page.
    let own_index = names.iter().position(|name| name == own_name)?;
    let open = |index: usize| Pieces::open(&path.with_file_name(names.get(index)?)).ok();
    let db_starting_at = |index: usize| {
        Some((index, db_bytes(&open(index)?.read(0..FORMAT_DETECTION_BYTES).ok()?)?))
    };
    let (first, db_bytes) = (0..=own_index).rev().find_map(db_starting_at)?;

    let (mut missing_bytes, mut end) = (db_bytes.checked_add(TRAILER as u64)?, first);
    while missing_bytes > 0 {
        missing_bytes = missing_bytes.checked_sub(open(end)?.size())?;
        end += 1;
    }
    let parts = names.get(first..end).filter(|parts| parts.len() > 1 && own_index < end)?;
    Some(parts.iter().map(|name| path.with_file_name(name)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_return_before_a_line_feed_goes_wherever_a_buffer_ends() {
        for capacity in 1..12 {
            let (input, mut plain) = (&b"\r\n\0\r\r\nab\r\r\0\r\n\r"[..], Vec::new());
            CrlfToLf(io::BufReader::with_capacity(capacity, input))
                .read_to_end(&mut plain)
                .unwrap();
            assert_eq!(plain, b"\n\0\r\nab\r\r\0\n\r", "{capacity}");
        }
    }
}
