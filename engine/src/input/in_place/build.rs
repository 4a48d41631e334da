//! Creates the outline of a compressed snapshot.

use std::path::Path;

use super::{
    StreamingScanNeeds,
    buffer::Buffer,
    fill::PrewrittenLeaves,
    scan::{Scan, Scanned},
    spool::ValueSpool,
    stop::Stop,
    summaries::{Summaries, SummariesBuilder},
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

/// Up to this many records, the summaries and the outline begin in memory, so that a job needs no
/// disk.
const MAX_RECORDS_IN_MEMORY: u64 = 750_000;
/// Above this size, the summaries or the outline move from memory to a temporary file.
const MAX_BYTES_IN_MEMORY: usize = 96 << 20;

/// A compressed snapshot that is read through its outline. It has the file with the values, and the
/// facts about the snapshot that the outline does not show.
#[derive(Debug)]
pub(crate) struct StillCompressedDb {
    pub container: Container,
    pub scan_needs: StreamingScanNeeds,
    /// The meta page of the snapshot.
    pub meta: Meta,
    pub tree_summary: PageTreeSummary,
    /// The length of the outline, before any WAL entries were applied.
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
    /// The leaf pages of the db that a restore will write, if they were copied during the pass.
    pub prewritten_leaves: Option<PrewrittenLeaves>,
}

impl StillCompressedDb {
    /// Reads `archive` once, and returns the database of its outline. Returns `None` unless it is a
    /// compressed snapshot that passes all checks that `wanted` asks for. A restore of the live
    /// records names the `directory` for its db.
    ///
    /// # Errors
    /// If the file cannot be read or decrypted, a temporary file cannot be written, or the work was
    /// interrupted.
    pub fn read(
        archive: &Archive,
        access: Access,
        wanted: StreamingScanNeeds,
        directory: Option<&Path>,
        progress: &dyn Progress,
    ) -> Result<Option<(Source, Self)>, archive::Error> {
        let Some(container) = archive.container()? else { return Ok(None) };
        Stop::optional(Self::build(container, archive, access, wanted, directory, progress))
    }

    /// Summarises all pages in one pass, writes the outline from the summaries, and compares its
    /// status hash with the manifest.
    fn build(
        container: Container,
        archive: &Archive,
        access: Access,
        wanted: StreamingScanNeeds,
        directory: Option<&Path>,
        progress: &dyn Progress,
    ) -> Result<(Source, Self), Stop> {
        let (label, temp_file_policy) = (archive.path(), archive.temp_file_policy.clone());
        let facts = plausible_facts(&container)?;
        let memory_bytes =
            if facts.entries <= MAX_RECORDS_IN_MEMORY { MAX_BYTES_IN_MEMORY } else { 0 };
        let buffer = || Buffer::new(&temp_file_policy, memory_bytes);
        let (page_size, size_bytes) = (facts.page_size as usize, facts.total_size);

        let mut summaries = SummariesBuilder::new(buffer());
        let scan = Scan { container: &container, page_size, size_bytes, wanted, progress };
        let (scanned, prewritten) =
            PrewrittenLeaves::fill_during(&container, facts.page_size, directory, |filler| {
                scan.run(&mut summaries, filler)
            })?;
        let (meta, (digest, hashed)) =
            (checked_meta(&scanned.metas, facts)?, checked_digests(scanned)?);

        let summaries = summaries.finish(label, access)?;
        let (outline, tree_summary) = write_outline(summaries, meta, wanted, buffer(), progress)?;
        Stop::unless(
            (tree_summary.status_hash.crc.value(), tree_summary.status_hash.entries)
                == (facts.hash, facts.entries),
        )?;

        let (source, _) = outline.into_source(label, access)?;
        let len_bytes = source.len();
        Ok((
            source,
            Self {
                container,
                scan_needs: wanted,
                meta,
                tree_summary,
                len_bytes,
                digest,
                file_hasher: hashed,
                access,
                temp_file_policy,
                value_spool: ValueSpool::default(),
                prewritten_leaves: prewritten,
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

    /// How many bytes applying a WAL has added to `database`, which is the outline.
    pub fn bytes_added_by_wal(&self, database: &[u8]) -> u64 {
        database.len().saturating_sub(self.len_bytes) as u64
    }

    /// Whether a WAL was applied to `database`, which is the outline.
    pub fn has_applied_wal(&self, database: &[u8]) -> bool {
        self.bytes_added_by_wal(database) > 0
    }

    /// Describes the full snapshot that the outline `database` stands for. A digest counts only if
    /// it was confirmed, and no WAL was applied since.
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

/// The facts of the manifest, if all frames besides the chunks are sound and the sizes are those of
/// a db or a snapshot.
fn plausible_facts(container: &Container) -> Result<&Facts, Stop> {
    Stop::unless(container.has_sound_ends() && container.check_other_frames()?.is_empty())?;
    let facts = &container.manifest().ok_or(Stop::Doubt)?.facts;
    let trailer_bytes = container.plain_bytes().checked_sub(facts.total_size);
    Stop::unless([Some(0), Some(TRAILER as u64)].contains(&trailer_bytes))?;
    Stop::unless(layout::WRITTEN_PAGE_SIZES.contains(&facts.page_size)).map(|()| facts)
}

/// The meta in use, if both `pages` are regular and agree with the manifest.
fn checked_meta(pages: &[u8], facts: &Facts) -> Result<Meta, Stop> {
    let db = Db::from_bytes(pages, Limits::default())?;
    Stop::unless((db.meta().page_size, db.size_bytes()) == (facts.page_size, facts.total_size))?;
    Stop::unless(meta_findings(&db).is_empty()).map(|()| *db.meta())
}

/// Returns the digest after the database. If the pass has hashed the database, this confirms the
/// digest, and also returns the hash of the whole file.
fn checked_digests(scanned: Scanned) -> Result<(Option<Digest>, Option<Sha256Hasher>), Stop> {
    let digest = scanned.trailer.first_chunk().copied().map(Digest);
    let Some(mut hashed) = scanned.hashed else { return Ok((digest, None)) };
    Stop::unless(digest.is_none_or(|digest| digest == hashed.digest()))?;
    hashed.add(&scanned.trailer);
    Ok((digest, Some(hashed)))
}

/// Writes the outline to `buffer`, with the page size of the snapshot.
fn write_outline(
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
    let tree_summary = Trees::new(&summaries, meta, wanted, progress).write(&mut writer)?;
    summaries.source.check()?;
    Ok((writer.finish()?.seal(TxId(meta.txid.0.max(1)))?.0, tree_summary))
}
