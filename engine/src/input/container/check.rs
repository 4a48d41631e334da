//! Checks a compressed snapshot, and names the pages and keys that damage has destroyed.

use std::{io, ops::Range};

use rayon::prelude::*;

use super::{Container, Manifest, frames::Chunk, layout::Section, read::overlaps};
use crate::{
    base::finding::{Code, Exemption, Finding, Place, counted},
    base::progress::Progress,
    base::text::visible,
};

/// How many lost keys are named in all findings together.
const MAX_LISTED_KEYS: usize = 1000;

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// The damage that was found.
    pub findings: Vec<Finding>,
    /// Whether bytes of the snapshot are lost or may be lost. Otherwise any damage is in the parts
    /// that describe it.
    pub has_loss: bool,
}

/// A damaged chunk.
struct DamagedChunk<'c> {
    number: usize,
    chunk: &'c Chunk,
    /// The lost bytes of the snapshot.
    lost: Vec<Range<u64>>,
    /// Number of live keys with a lost byte.
    keys: u64,
    /// Those of these keys that the finding lists.
    names: Vec<String>,
}

/// Takes decompressed bytes and their offset in the snapshot.
type ChunkConsumer<'t> = &'t (dyn Fn(u64, &[u8]) -> io::Result<()> + Sync);

impl Container {
    /// Compares every byte of the file with its checksum. This only decompresses damaged chunks.
    ///
    /// # Errors
    /// If the file cannot be read, or the work was interrupted.
    pub fn check(&self, progress: &dyn Progress) -> io::Result<Checked> {
        progress.begin("verify", self.plain_bytes());
        self.check_chunks(0..self.chunks(), None, progress)
    }

    /// Checks the chunks with these `numbers`, and all frames that are not chunks. It takes one
    /// number at a time, so the iterator can end the work. With `consume`, it decompresses the
    /// chunks and passes them on in any order.
    ///
    /// # Errors
    /// If the file cannot be read, `consume` fails, or the work was interrupted.
    pub(crate) fn check_chunks(
        &self,
        numbers: impl Iterator<Item = usize> + Send,
        consume: Option<ChunkConsumer<'_>>,
        progress: &dyn Progress,
    ) -> io::Result<Checked> {
        let check = |number: usize| {
            progress.go_on().map_err(io::Error::other)?;
            let Some(chunk) = self.frames.chunks.get(number) else { return Ok(None) };
            progress.advance(chunk.plain.end - chunk.plain.start);
            if consume.is_none()
                && self.matches_chunk_sum(number, &self.file.read(chunk.stored.clone())?)
            {
                return Ok(None);
            }
            let plain = self.decompress(number, chunk, Vec::new())?;
            consume.map_or(Ok(()), |consume| consume(chunk.plain.start, &plain.bytes))?;
            Ok(plain.lost.map(|lost| DamagedChunk {
                number,
                chunk,
                lost,
                keys: 0,
                names: Vec::new(),
            }))
        };

        let damaged = numbers.par_bridge().map(check).filter_map(Result::transpose);
        let mut damaged: Vec<_> = damaged.collect::<io::Result<_>>()?;
        damaged.sort_by_key(|it| it.number);

        let has_loss = damaged.iter().any(|chunk| !chunk.lost.is_empty());
        let knows_keys = has_loss && self.find_lost_keys(&mut damaged)?;
        let mut findings: Vec<_> = damaged.iter().map(|it| self.finding(it, knows_keys)).collect();
        findings.extend(self.check_other_frames()?);
        let has_loss = has_loss || !self.frames.has_all_chunks();
        let findings =
            findings.into_iter().map(|it| it.exempt_if(!has_loss, Exemption::ContentVerified));
        Ok(Checked { findings: findings.collect(), has_loss })
    }

    /// Finds the live keys in the lost bytes. Returns false if the index is damaged too.
    fn find_lost_keys(&self, damaged: &mut [DamagedChunk<'_>]) -> io::Result<bool> {
        let mut lost_keys = 0;
        self.keys(b"", |entry| {
            let first = damaged.partition_point(|it| it.chunk.plain.end <= entry.record.start);
            let overlapping = damaged.iter_mut().skip(first);
            let mut overlapping =
                overlapping.take_while(|it| it.chunk.plain.start < entry.record.end);
            if let Some(chunk) = overlapping.find(|it| overlaps(&it.lost, &entry.record)) {
                chunk.keys += 1;
                lost_keys += 1;
                chunk.names.extend((lost_keys <= MAX_LISTED_KEYS).then(|| visible(entry.key)));
            }
            true
        })
    }

    /// Describes a damaged chunk with its lost pages and, if the index is intact, their keys.
    fn finding(&self, damaged: &DamagedChunk<'_>, knows_keys: bool) -> Finding {
        let DamagedChunk { number, chunk, lost, keys, names } = damaged;
        let (unit, size) = self.page_size().map_or(("bytes", 1), |size| ("pages", size));
        let range = |range: &Range<u64>| match (range.start / size, (range.end - 1) / size) {
            (first, last) if first == last => first.to_string(),
            (first, last) => format!("{first} to {last}"),
        };
        let ranges: Vec<String> = lost.iter().map(range).collect();

        let keys = match (*keys, keys - names.len() as u64) {
            _ if !knows_keys => {
                "the affected keys cannot be determined from the key index".to_owned()
            }
            (0, _) => "the damage does not affect the value of any live key".to_owned(),
            (keys, unnamed) => {
                let more = (unnamed > 0).then(|| format!("{unnamed} that are not listed"));
                let names: Vec<_> = names.iter().cloned().chain(more).collect();
                let keys = counted(keys, "live key", "live keys");
                format!("they contained {keys}: {}", names.join(", "))
            }
        };

        let message = match ranges.as_slice() {
            [] => format!("chunk {number} is damaged, but all its pages match their checksums"),
            _ => format!("chunk {number} is damaged; lost {unit}: {}; {keys}", ranges.join(", ")),
        };
        Finding::damage(Code::ChunkDamaged, Place::Offset(chunk.stored.start), message)
    }

    /// Checks all frames that are not chunks. A file that lacks both its manifest and its seek
    /// table is reported once, as truncated.
    pub(crate) fn check_other_frames(&self) -> io::Result<Vec<Finding>> {
        let damaged = |offset, name: &str| {
            Finding::damage(Code::FrameDamaged, Place::Offset(offset), format!("{name} is damaged"))
        };
        let mut findings = Vec::new();
        findings.extend((!self.has_header).then(|| damaged(0, "the header")));
        let end = self.frames.end.min(self.file.size());
        if !self.has_table && self.manifest().is_none() {
            let message = format!(
                "the metadata and seek table are missing, so the file is truncated or damaged at the end. The file contains {} of snapshot data before this offset",
                counted(self.plain_bytes(), "byte", "bytes")
            );
            let cut = Finding::damage(Code::ArchiveCut, Place::Offset(end), message);
            findings.push(cut.exempt(Exemption::PartsVerified).exempt(Exemption::SingleSnapshot));
            return Ok(findings);
        }
        findings.extend((!self.has_table).then(|| damaged(end, "the seek table")));

        let blocks = self.frames.blocks().iter().map(|place| (Section::Keys, place.clone()));
        let last =
            Section::LAST.map(|section| (section, self.frames.place(section).unwrap_or(end..end)));
        for (section, place) in blocks.chain(last) {
            let is_sound = match (section, self.payload(section, &place)?) {
                // Opening may have read only its head.
                (Section::Manifest, Some(json)) => {
                    Manifest::parse(&json)?.is_some_and(|whole| Some(&whole) == self.manifest())
                }
                (_, payload) => payload.is_some(),
            };
            findings.extend((!is_sound).then(|| damaged(place.start, section.name())));
        }
        Ok(findings)
    }
}
