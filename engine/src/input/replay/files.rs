//! Opens the raft files of a member.

use std::path::Path;

use super::ReadSnapfile;
use crate::{
    base::raw::is_zeroed,
    base::source::{Access, Error, Source},
    formats::pb::etcdserverpb::Metadata,
    formats::snapfile::{self, SnapfileName},
    formats::wal::{End, Kind, Log, Payload, Segment, SegmentName, records},
    input::datadir::MemberFiles,
};

self_cell::self_cell!(
    /// The segment files, and the log in them.
    struct Segments {
        owner: Vec<(SegmentName, Source)>,
        #[covariant]
        dependent: Log,
    }
    impl {Debug}
);

/// The segments and snapfiles of a member, opened read-only. The log is read and verified once, on
/// opening.
#[derive(Debug)]
pub struct RaftFiles {
    segments: Segments,
    /// These are read into memory instead of mapped, because they are small and there may be
    /// hundreds.
    snapfiles: Vec<(ReadSnapfile, Source)>,
}

impl RaftFiles {
    /// Opens the raft files among `files`.
    ///
    /// # Errors
    /// If one cannot be opened.
    pub fn open(files: &MemberFiles, access: Access) -> Result<Self, Error> {
        Self::open_with(files, access, &|path, access| Source::open(path, access))
    }

    /// Like [`RaftFiles::open`], but opens each file with `open`.
    pub(crate) fn open_with(
        files: &MemberFiles,
        access: Access,
        open: &dyn Fn(&Path, Access) -> Result<Source, Error>,
    ) -> Result<Self, Error> {
        let segments = files.segments.iter();
        let segments = segments
            .map(|(name, path)| Ok((*name, open(path, access)?)))
            .collect::<Result<_, Error>>()?;

        let snapfiles = files.snapfiles.iter();
        let snapfiles = snapfiles
            .map(|(name, path)| {
                let source = open(path, Access::Read)?;
                let content = snapfile::decode(source.bytes());
                // A server ignores the name once it has read the file.
                let metadata = content.as_ref().ok().and_then(|content| content.metadata.as_ref());
                let name = metadata.map_or(*name, |metadata| SnapfileName {
                    term: metadata.term(),
                    index: metadata.index(),
                });
                let is_received = files.received.iter().any(|(index, _)| *index == name.index);
                Ok((ReadSnapfile { name, content, is_received }, source))
            })
            .collect::<Result<_, Error>>()?;

        Ok(Self { segments: Segments::new(segments, |files| read_log(files)), snapfiles })
    }

    /// Returns a copy of the log. If damage has lost no entry, the log also contains the records
    /// after the damage.
    pub fn log(&self) -> Log<'_> {
        self.as_log().clone()
    }

    /// Like [`RaftFiles::log`], but borrows the log.
    pub(crate) fn as_log(&self) -> &Log<'_> {
        self.segments.borrow_dependent()
    }

    /// Returns the snapfiles, starting with the newest.
    pub fn snapfiles(&self) -> Vec<ReadSnapfile> {
        self.snapfiles.iter().map(|(snapfile, _)| snapfile.clone()).collect()
    }

    /// Checks that all files could be read and did not change. Call this before you show any
    /// result.
    ///
    /// # Errors
    /// Those of [`Source::check`].
    pub fn check(&self) -> Result<(), Error> {
        let segments = self.segments.borrow_owner().iter().map(|(_, source)| source);
        let snapfiles = self.snapfiles.iter().map(|(_, source)| source);
        segments.chain(snapfiles).try_for_each(Source::check)
    }
}

/// Reads the log in the segment files, including the records after damage that has lost no entry.
fn read_log(files: &[(SegmentName, Source)]) -> Log<'_> {
    let segments =
        files.iter().map(|(name, source)| Segment { name: *name, bytes: source.bytes() });
    Log::read(&Vec::from_iter(segments)).rejoined()
}

/// The start of a segment: its name, its owner, the running checksum at the end of the previous
/// segment, and the one at its own start.
pub type SegmentBoundary = (SegmentName, Option<Metadata>, Option<u32>, Option<u32>);

impl RaftFiles {
    /// The files of the log, in order.
    pub(crate) fn segments(&self) -> Vec<Segment<'_>> {
        self.segments
            .borrow_owner()
            .iter()
            .map(|(name, source)| Segment { name: *name, bytes: source.bytes() })
            .collect()
    }

    /// Describes the start of each segment, in order. Each segment is read up to its first damage.
    pub(crate) fn segment_boundaries(&self) -> Vec<SegmentBoundary> {
        let mut previous_end_crc = None;
        let mut boundaries = Vec::new();
        for (name, source) in self.segments.borrow_owner() {
            let mut reader = records(source.bytes());
            let mut start_crc = None;
            let mut metadata = None;
            for record in reader.by_ref() {
                let Ok(record) = record else { break };
                match record.kind {
                    Kind::CRC if record.offset == 0 => start_crc = Some(record.crc),
                    Kind::METADATA if metadata.is_none() => {
                        if let Ok(Payload::Metadata(found)) = record.payload() {
                            metadata = Some(found);
                        }
                    }
                    _ => {}
                }
            }

            boundaries.push((*name, metadata, previous_end_crc, start_crc));
            // Other records after the end mean that the segment is damaged, so this checksum proves
            // nothing.
            previous_end_crc = ends_cleanly(source.bytes(), reader.end()).then_some(reader.crc());
        }
        boundaries
    }
}

/// Whether `end` is a clean end that is followed only by zeros. Only the first MiB after it is
/// checked, because a damaged part rarely reaches further.
fn ends_cleanly(segment: &[u8], end: Option<End>) -> bool {
    const CHECKED_BYTES: usize = 1 << 20;
    let Some(End::Clean { offset }) = end else { return false };
    let rest = usize::try_from(offset).ok().and_then(|offset| segment.get(offset..));
    let rest = rest.unwrap_or_default();
    is_zeroed(rest.get(..CHECKED_BYTES).unwrap_or(rest))
}
