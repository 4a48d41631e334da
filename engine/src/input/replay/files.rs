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

/// The segments and snapfiles of a member, opened read-only. The log is read and verified once, on opening.
#[derive(Debug)]
pub struct RaftFiles {
    segments: Segments,
    /// Read into memory instead of mapped, because they are small and there may be hundreds.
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

    /// Like [`RaftFiles::open`], with the caller's way to `open` a file.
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
                let found = content.as_ref().ok().and_then(|content| content.metadata.as_ref());
                let name = found.map_or(*name, |found| SnapfileName {
                    term: found.term(),
                    index: found.index(),
                });
                let is_received = files.received.iter().any(|(index, _)| *index == name.index);
                Ok((ReadSnapfile { name, content, is_received }, source))
            })
            .collect::<Result<_, Error>>()?;
        Ok(Self { segments: Segments::new(segments, |files| read(files)), snapfiles })
    }

    /// A copy of the log. If damage has lost no entry, the log contains what comes after it too.
    pub fn log(&self) -> Log<'_> {
        self.as_log().clone()
    }

    /// [`RaftFiles::log`] without the copy.
    pub(crate) fn as_log(&self) -> &Log<'_> {
        self.segments.borrow_dependent()
    }

    /// The snapfiles, the newest first.
    pub fn snapfiles(&self) -> Vec<ReadSnapfile> {
        self.snapfiles.iter().map(|(snapfile, _)| snapfile.clone()).collect()
    }

    /// Checks that all files could be read and did not change. Call this before you show any result.
    ///
    /// # Errors
    /// Those of [`Source::check`].
    pub fn check(&self) -> Result<(), Error> {
        let segments = self.segments.borrow_owner().iter().map(|(_, source)| source);
        let snapfiles = self.snapfiles.iter().map(|(_, source)| source);
        segments.chain(snapfiles).try_for_each(Source::check)
    }
}

fn read(files: &[(SegmentName, Source)]) -> Log<'_> {
    let segments =
        files.iter().map(|(name, source)| Segment { name: *name, bytes: source.bytes() });
    Log::read(&Vec::from_iter(segments)).rejoined()
}

/// The transition between two segments: name and owner of a segment, the running checksum at the end of the previous
/// segment, and the one at its own start.
pub type Joint = (SegmentName, Option<Metadata>, Option<u32>, Option<u32>);

impl RaftFiles {
    /// The files of the log, in order.
    pub(crate) fn segments(&self) -> Vec<Segment<'_>> {
        self.segments
            .borrow_owner()
            .iter()
            .map(|(name, source)| Segment { name: *name, bytes: source.bytes() })
            .collect()
    }

    /// The transitions between all segments, in order. Each segment is read up to its first damage.
    pub(crate) fn joints(&self) -> Vec<Joint> {
        let mut before = None;
        let mut joints = Vec::new();
        for (name, source) in self.segments.borrow_owner() {
            let mut reader = records(source.bytes());
            let mut crc = None;
            let mut metadata = None;
            for record in reader.by_ref() {
                let Ok(record) = record else { break };
                match record.kind {
                    Kind::CRC if record.offset == 0 => crc = Some(record.crc),
                    Kind::METADATA if metadata.is_none() => {
                        if let Ok(Payload::Metadata(found)) = record.payload() {
                            metadata = Some(found);
                        }
                    }
                    _ => {}
                }
            }
            joints.push((*name, metadata, before, crc));
            // Other records after the end mean that the segment is damaged, so this checksum proves nothing.
            before = is_clean(source.bytes(), reader.end()).then_some(reader.crc());
        }
        joints
    }
}

/// Whether a segment that ends at `end` has only zeros after it, as far as a damaged part usually reaches.
fn is_clean(segment: &[u8], end: Option<End>) -> bool {
    const NEAR: usize = 1 << 20;
    let Some(End::Clean { offset }) = end else { return false };
    let rest = usize::try_from(offset).ok().and_then(|offset| segment.get(offset..));
    let rest = rest.unwrap_or_default();
    is_zeroed(rest.get(..NEAR).unwrap_or(rest))
}
