//! Creates the outline of a compressed snapshot.

use std::path::Path;

use super::{
    StreamingScanNeeds,
    buffer::Buffer,
    fill::PrewrittenLeaves,
    scan::{Scan, Scanned},
    spool::ValueSpool,
    stop::Stop,
    summaries::{Collecting, Summaries},
    tree::{PageTreeSummary, Trees},
};
use crate::{
    base::limits::Limits,
    base::progress::Progress,
    base::sha256::Sha256Hasher,
    base::source::{Access, Source},
    formats::bolt::{
        Db, TxId,
        check::meta_findings,
        layout,
        meta::Meta,
        write::{Options, PageSize, Writer},
    },
    input::archive::{self, Archive},
    input::container::{Container, Facts},
    keyspace::snapshot::{Digest, FullSnapshotFacts, TRAILER},
};

/// Up to this many records, and this many bytes each, the summaries and the outline stay in memory. A job then needs no disk.
const IN_MEMORY: (u64, usize) = (750_000, 96 << 20);

/// What an outline does not say about its snapshot, and the file that has the values.
#[derive(Debug)]
pub(crate) struct StillCompressedDb {
    pub container: Container,
    pub scan_needs: StreamingScanNeeds,
    /// The meta page of the snapshot.
    pub meta: Meta,
    pub tree_summary: PageTreeSummary,
    /// The length of its own database, before any log was applied.
    len_bytes: usize,
    /// The digest that follows the snapshot's database.
    digest: Option<Digest>,
    /// The SHA-256 of the whole snapshot, if it was computed. Then `digest` is right.
    pub file_hasher: Option<Sha256Hasher>,
    /// How to read the snapshot if it must be unpacked after all.
    pub access: Access,
    /// Where the pages go if they are unpacked later.
    pub temp_file_policy: archive::TempFilePolicy,
    pub value_spool: ValueSpool,
    /// The beginning of a restored db.
    pub leaf_pages_written_during_scan: Option<PrewrittenLeaves>,
}

impl StillCompressedDb {
    /// Reads `archive` once, and returns the database of its outline. Returns `None` unless it is a compressed snapshot
    /// in which everything is right that is `wanted` to be confirmed. A restore of the live records names the `directory` for its db.
    ///
    /// # Errors
    /// If the file cannot be read or decrypted, a temporary file cannot be written, or the work was interrupted.
    pub fn read(
        archive: &Archive,
        access: Access,
        wanted: StreamingScanNeeds,
        directory: Option<&Path>,
        progress: &dyn Progress,
    ) -> Result<Option<(Source, Self)>, archive::Error> {
        let Some(container) = archive.container()? else { return Ok(None) };
        Stop::optional(Self::of(container, archive, access, wanted, directory, progress))
    }

    fn of(
        container: Container,
        archive: &Archive,
        access: Access,
        wanted: StreamingScanNeeds,
        directory: Option<&Path>,
        progress: &dyn Progress,
    ) -> Result<(Source, Self), Stop> {
        let (label, plaintext) = (archive.path(), archive.temp_file_policy.clone());
        let facts = plausible_facts(&container)?;
        let memory_bytes = if facts.entries <= IN_MEMORY.0 { IN_MEMORY.1 } else { 0 };
        let buffer = || Buffer::new(&plaintext, memory_bytes);
        let (page_size, size_bytes) = (facts.page_size as usize, facts.total_size);
        let mut summaries = Collecting::new(buffer());
        let scan = Scan { container: &container, page_size, size_bytes, wanted, progress };
        let (scanned, ahead) =
            PrewrittenLeaves::during(&container, facts.page_size, directory, |filling| {
                scan.run(&mut summaries, filling)
            })?;
        let (meta, (digest, hashed)) = (meta(&scanned.metas, facts)?, digests(scanned)?);
        let summaries = summaries.finish(label, access)?;
        let (written, shape) = write(summaries, meta, wanted, buffer(), progress)?;
        Stop::unless(
            (shape.status_hash.crc.value(), shape.status_hash.entries)
                == (facts.hash, facts.entries),
        )?;
        let (source, _) = written.into_source(label, access)?;
        let len_bytes = source.len();
        Ok((
            source,
            Self {
                container,
                scan_needs: wanted,
                meta,
                tree_summary: shape,
                len_bytes,
                digest,
                file_hasher: hashed,
                access,
                temp_file_policy: plaintext,
                value_spool: ValueSpool::default(),
                leaf_pages_written_during_scan: ahead,
            },
        ))
    }

    /// Whether a digest follows the snapshot's database.
    pub fn has_digest(&self) -> bool {
        self.digest.is_some()
    }

    /// Size of the snapshot's used pages in bytes.
    pub fn used_bytes(&self) -> u64 {
        self.meta.size_bytes()
            - self.tree_summary.totals.pages.free * u64::from(self.meta.page_size)
    }

    /// How many bytes a log has added to its `database`.
    pub fn bytes_added_by_wal(&self, database: &[u8]) -> u64 {
        database.len().saturating_sub(self.len_bytes) as u64
    }

    /// Whether a log was applied to its `database`.
    pub fn has_applied_wal(&self, database: &[u8]) -> bool {
        self.bytes_added_by_wal(database) > 0
    }

    /// What its `database` stands for. A digest counts only if it was confirmed, and no log was applied since.
    pub fn full_snapshot_facts(&self, database: &[u8]) -> FullSnapshotFacts<'_> {
        let (mut meta, added) = (self.meta, self.bytes_added_by_wal(database));
        meta.high_water_mark.0 += added / u64::from(meta.page_size);
        let file_digest = self
            .file_hasher
            .as_ref()
            .map(Sha256Hasher::digest)
            .filter(|_| !self.has_applied_wal(database));
        FullSnapshotFacts {
            meta,
            digest: file_digest.and(self.digest),
            file_digest,
            buckets: &self.tree_summary.buckets,
        }
    }
}

/// The facts of the manifest, if all frames besides the chunks are sound and the sizes are those of a db or a snapshot.
fn plausible_facts(container: &Container) -> Result<&Facts, Stop> {
    Stop::unless(container.has_sound_ends() && container.check_other_frames()?.is_empty())?;
    let facts = &container.manifest().ok_or(Stop::Doubt)?.facts;
    let after = container.plain_bytes().checked_sub(facts.total_size);
    Stop::unless([Some(0), Some(TRAILER as u64)].contains(&after))?;
    Stop::unless(layout::WRITTEN_PAGE_SIZES.contains(&facts.page_size)).map(|()| facts)
}

/// The meta in use, if both `pages` are regular and agree with the manifest.
fn meta(pages: &[u8], facts: &Facts) -> Result<Meta, Stop> {
    let db = Db::from_bytes(pages, Limits::default())?;
    Stop::unless((db.meta().page_size, db.size_bytes()) == (facts.page_size, facts.total_size))?;
    Stop::unless(meta_findings(&db).is_empty()).map(|()| *db.meta())
}

/// The digest after the database, and the SHA-256 of both.
fn digests(scanned: Scanned) -> Result<(Option<Digest>, Option<Sha256Hasher>), Stop> {
    let digest = scanned.trailer.first_chunk().copied().map(Digest);
    let Some(mut hashed) = scanned.hashed else { return Ok((digest, None)) };
    Stop::unless(digest.is_none_or(|digest| digest == hashed.digest()))?;
    hashed.add(&scanned.trailer);
    Ok((digest, Some(hashed)))
}

fn write(
    summaries: Summaries,
    meta: Meta,
    wanted: StreamingScanNeeds,
    buffer: Buffer,
    progress: &dyn Progress,
) -> Result<(Buffer, PageTreeSummary), Stop> {
    let options = Options {
        page_size: PageSize::new(meta.page_size)?,
        root_sequence: meta.sequence,
        ..Options::default()
    };
    let mut writer = Writer::new(buffer, options)?;
    let shape = Trees::new(&summaries, meta, wanted, progress).write(&mut writer)?;
    summaries.source.check()?;
    Ok((writer.finish()?.seal(TxId(meta.txid.0.max(1)))?.0, shape))
}
