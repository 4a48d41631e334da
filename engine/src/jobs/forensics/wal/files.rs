//! Finds and opens the WAL segments at a path.

use std::path::{Path, PathBuf};

use crate::{
    base::limits::Limits,
    base::source::{Access, Source},
    error::{Cause, Error, Hint},
    formats::wal::{Segment, SegmentName},
    input::archive::Unpacking,
    input::datadir::{self, MemberFiles},
    jobs::reading::input::{archive_error_at, file_changed_error},
    keyspace::snapshot::Image,
};

/// The opened segments, in order.
pub(super) struct SegmentFiles {
    path: PathBuf,
    segments: Vec<(SegmentName, Source)>,
    /// Whether the path is a file, not a directory.
    pub(super) is_file: bool,
    /// Whether the member has no db.
    pub(super) lacks_db: bool,
}

impl SegmentFiles {
    /// Opens the segments of a data dir, member dir or WAL dir, which may be in an archive, or a
    /// single segment file.
    pub(super) fn open(
        path: &Path,
        wal_dir: Option<&Path>,
        (unpacking, access): (&Unpacking, Access),
    ) -> Result<Self, Error> {
        let packed = unpacking.unpack_member(path, access).map_err(archive_error_at(path))?;
        let is_file = !path.is_dir() && packed.is_none();
        let (paths, lacks_db) = match packed.as_ref().and_then(|packed| packed.located().member) {
            Some((_, member)) => {
                let files = unpacking.member_files(&member, wal_dir)?;
                (files.segments, !unpacking.file_exists(&files.db)?)
            }
            None if is_file => (single_segment(path), false),
            None => find_segments(path, wal_dir)?,
        };
        if paths.is_empty() {
            return Err(Error::new(Cause::NoSegments).at(path).hint(Hint::WalDir));
        }

        let open = |(name, path): (SegmentName, PathBuf)| {
            let source = unpacking.source(&path, access).map_err(|error| {
                Error::new(error).with_message_prefix(format!("open {}", path.display()))
            });
            Ok((name, source?))
        };
        let segments = paths.into_iter().map(open).collect::<Result<_, Error>>()?;
        Ok(Self { path: path.to_path_buf(), segments, is_file, lacks_db })
    }

    /// Returns the segments with their names and bytes.
    pub(super) fn segments(&self) -> Vec<Segment<'_>> {
        let segments = self.segments.iter();
        segments.map(|(name, source)| Segment { name: *name, bytes: source.bytes() }).collect()
    }

    /// Explains what the file is if no WAL record can be read from it. Returns `None` for a
    /// directory, because there the file names show that it is a WAL.
    pub(super) fn wrong_file_error(&self) -> Option<Error> {
        let (_, source) = self.segments.first().filter(|_| self.is_file)?;
        let bytes = source.bytes();
        let is_db = Image::split(bytes).db(Limits::default()).is_ok();
        let message = match datadir::foreign(bytes) {
            _ if is_db => "this is a bbolt file, not a WAL segment".into(),
            Some(foreign) => format!("this is not a WAL segment: the file is {}", foreign.name),
            None if bytes.is_empty() => {
                "this is not a WAL segment: the file is empty (0 bytes)".into()
            }
            None if bytes.iter().all(|byte| *byte == 0) => {
                format!(
                    "this is not a WAL segment: the file contains only zeros ({} bytes)",
                    bytes.len()
                )
            }
            None if looks_like_text(bytes) => "this is a text file, not a WAL segment".into(),
            None => "this is not a WAL segment: the file contains no WAL records".into(),
        };
        let error = Error::new(Cause::NotLog(message)).at(&self.path);
        Some(if is_db { error.hint(Hint::Info) } else { error })
    }

    /// Checks that every byte could be read and that the files did not change. Call this last.
    pub(super) fn check(&self) -> Result<(), Error> {
        let mut segments = self.segments.iter();
        let checked = segments.try_for_each(|(_, source)| source.check());
        checked.map_err(|error| file_changed_error(&self.path, error))
    }
}

type SegmentPaths = Vec<(SegmentName, PathBuf)>;

/// Finds the segments, trying `path` as a data dir, a member dir and a WAL dir. Also returns
/// whether the db next to them is missing.
fn find_segments(path: &Path, wal_dir: Option<&Path>) -> Result<(SegmentPaths, bool), Error> {
    let member = path.join("member");
    for (member, wal) in [(member.as_path(), wal_dir), (path, wal_dir), (path, Some(path))] {
        let files = MemberFiles::list(member, wal)?;
        if !files.segments.is_empty() {
            let db = if wal == Some(path) { path.join("../snap/db") } else { files.db };
            let lacks_db = !db.exists();
            return Ok((files.segments, lacks_db));
        }
    }
    Ok((Vec::new(), false))
}

/// Whether the file begins with UTF-8 text. One invalid character is allowed, because the sample
/// may end inside a character.
fn looks_like_text(bytes: &[u8]) -> bool {
    const SAMPLE_BYTES: usize = 4096;
    let sample = bytes.get(..SAMPLE_BYTES).unwrap_or(bytes);
    let is_text_byte = |byte: &u8| matches!(byte, b'\t' | b'\n' | b'\r' | 0x20..=0x7e | 0x80..);
    let text = String::from_utf8_lossy(sample);
    let replaced = text.chars().filter(|c| *c == char::REPLACEMENT_CHARACTER).count();
    sample.iter().all(is_text_byte) && replaced <= 1
}

/// Treats the file at `path` as the only segment. Without a segment's name, it counts as the first.
fn single_segment(path: &Path) -> SegmentPaths {
    let name = path.file_name().and_then(|name| SegmentName::parse(name.to_str()?));
    vec![(name.unwrap_or(SegmentName { sequence: 0, index: 0 }), path.to_path_buf())]
}
