//! Computes the manifest and the key index of a compressed snapshot from its database, and checks
//! stored ones against it. The manifest is the metadata in such a file, and has nothing to do with
//! a Pod manifest.

use std::{
    hash::{BuildHasher as _, RandomState},
    time::SystemTime,
};

use crate::{
    base::finding::{Code, Finding, Place},
    base::ids::{ClusterId, MemberId},
    base::parallel,
    base::progress::Progress,
    base::sha256::Sha256Hasher,
    base::time::Time,
    error::Error,
    formats::bolt::Db,
    input::clock::Clock,
    input::container::{Container, Entry, Facts},
    input::{in_place::IntegrityLevel, member, shelf::Suspect},
    jobs::{Input, reading::input::archive_error_at, writing::scratch_for},
    keyspace::mvcc::{KeySpace, ValueEncoding, abridged, is_readable_by_clients, sum_live},
    keyspace::schema::{MetaRecords, Store, members},
    keyspace::snapshot,
    keyspace::status_hash::status_hash,
};

/// The facts of a manifest that do not follow from the database alone.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotProvenance {
    pub created: Time,
    pub cluster_id: Option<ClusterId>,
    pub member_id: Option<MemberId>,
    pub etcd_version: Option<String>,
    pub last_write: Option<Time>,
    /// Why the data may be wrong, according to the member or its peers. A manifest does not store
    /// this.
    pub suspect: Option<Suspect>,
}

impl SnapshotProvenance {
    /// Describes a sound input. A copy of a compressed snapshot keeps the provenance in its
    /// manifest. Any other input gets `created` as its creation time, or else the current time.
    pub fn of(
        input: &Input,
        reading: &member::Options,
        created: Option<Time>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        if let Some(manifest) = input.manifest().filter(|_| input.wal_replay().is_none()) {
            return Ok(Self::from_manifest(&manifest.facts));
        }
        let raft = input.raft_identity(reading);
        let last_record = KeySpace::open(&Store::new(input.db()?))?.last_record();
        let written = Clock::read(input, progress)?.written(last_record);
        Ok(Self {
            created: created.unwrap_or_else(|| SystemTime::now().into()),
            cluster_id: raft.map(|raft| raft.cluster),
            member_id: raft.map(|raft| raft.member),
            etcd_version: None,
            last_write: written.not_before.map(|bound| bound.time),
            suspect: None,
        })
    }

    fn from_manifest(facts: &Facts) -> Self {
        let Facts { created, cluster_id, member_id, etcd_version, last_write, .. } = facts.clone();
        Self { created, cluster_id, member_id, etcd_version, last_write, suspect: None }
    }
}

/// Computes the facts and the index of a sound database.
pub(crate) fn describe<'a>(
    db: &Db<'a>,
    provenance: SnapshotProvenance,
    progress: &dyn Progress,
) -> Result<(Facts, Vec<Entry<'a>>), Error> {
    let (status, index) = snapshot::status_and_index(db, progress)?;
    let keys = index.sorted_records()?.filter_map(|(key, record)| index_entry(db, key, record));
    Ok((
        collect_facts(db, provenance, (status.hash, status.entries), status.live_keys)?,
        keys.collect(),
    ))
}

/// Returns the index entry of a live key, with the byte range of its record in the snapshot. The
/// index omits keys that clients cannot read.
fn index_entry<'a>(db: &Db<'_>, key: &'a [u8], record: &[u8]) -> Option<Entry<'a>> {
    let record = match ValueEncoding::of(db) {
        ValueEncoding::Bytes => {
            db.offset_of(record).map(|start| start..start + record.len() as u64)
        }
        ValueEncoding::Locator => abridged::byte_range_in_snapshot(record),
    };
    record.filter(|_| is_readable_by_clients(key)).map(|record| Entry { key, record })
}

/// Collects the facts for the manifest of `db`. `hash` and `entries` are the result of
/// `status_hash`.
fn collect_facts(
    db: &Db<'_>,
    provenance: SnapshotProvenance,
    (hash, entries): (u32, u64),
    live_keys: u64,
) -> Result<Facts, Error> {
    let store = Store::new(*db);
    let ((meta, _), space) = (MetaRecords::read(&store)?, KeySpace::open(&store)?);
    Ok(Facts {
        created: provenance.created,
        cluster_id: provenance.cluster_id,
        member_id: provenance.member_id,
        etcd_version: provenance.etcd_version.or(meta.cluster_version),
        last_write: provenance.last_write,
        members: members::members(&store)?.records.iter().map(|member| member.id).collect(),
        storage_version: meta.storage_version.unwrap_or_default(),
        revision: space.current_revision(),
        last_record: space.last_record(),
        compact_revision: space.compact_revision(),
        consistent_index: meta.consistent_index,
        hash,
        total_key: live_keys,
        entries,
        total_size: db.original_bytes().unwrap_or(db.size_bytes()),
        page_size: db.meta().page_size,
    })
}

/// Compares the manifest and the index of a sound compressed snapshot with its database, because
/// other jobs trust both. If the caller has already hashed the decompressed file, it passes that
/// `hasher`.
pub(crate) fn check_manifest(
    input: &Input,
    hasher: Option<&Sha256Hasher>,
    progress: &dyn Progress,
) -> Result<Vec<Finding>, Error> {
    let (Some(unpacked), Some(manifest), None) = (input.unpacked(), input.manifest(), input.wal())
    else {
        return Ok(Vec::new());
    };
    let path = &input.located().path;

    // Comparing two lists of the keys would need memory for each key. It is enough to compare the
    // sums of their hashes, because the hash has a secret key.
    let (db, random) = (input.db()?, RandomState::new());
    let hash = |entry: &Entry<'_>| random.hash_one((entry.key, &entry.record));
    let space = KeySpace::open(&Store::new(db))?;
    progress.begin("status", 2 * db.bytes_in_file());
    let Some(container) = unpacked.archive.container().map_err(archive_error_at(path))? else {
        return Ok(vec![Finding::unreadable("the file changed while it was being verified")]);
    };
    let hash_record =
        |key: &[u8], record: &[u8]| index_entry(&db, key, record).as_ref().map_or(0, hash);
    let (index_sum, live_sum) = parallel::join(
        || sum_index_hashes(&container, hash),
        || sum_live(space.bucket(), scratch_for(input).as_ref(), progress, hash_record),
    );
    let (live_keys, live_sum) = live_sum?;

    let status = match input.still_compressed_db() {
        Some(outline) => {
            (outline.tree_summary.status_hash.crc.value(), outline.tree_summary.status_hash.entries)
        }
        None => {
            status_hash(&db, progress).map_err(|error| input.add_context_to_bolt_error(error))?
        }
    };
    let facts =
        collect_facts(&db, SnapshotProvenance::from_manifest(&manifest.facts), status, live_keys)?;

    let (checksums_match, hasher) = match input.still_compressed_db() {
        Some(outline) => (
            outline.scan_needs.integrity_level >= IntegrityLevel::TreeDigestAndPageChecksums,
            outline.file_hasher.as_ref(),
        ),
        None => (container.has_sums_of(input.bytes()).map_err(archive_error_at(path))?, hasher),
    };
    let states = container.sha256_intermediate_states().map_err(archive_error_at(path))?;
    unpacked.archive.check().map_err(archive_error_at(path))?;
    let index_matches = index_sum.map_err(archive_error_at(path))? == Some(live_sum);
    let hasher = hasher.cloned().unwrap_or_else(|| {
        let mut hasher = Sha256Hasher::default();
        hasher.add_using_checkpoints(input.bytes(), &unpacked.sha256_intermediate_states);
        hasher
    });
    let sha256 = hasher.digest().to_string();

    let checks = [
        (index_matches, "the key index does not match the live keys in the snapshot"),
        (checksums_match, "the page checksums do not match the snapshot"),
        (
            facts == manifest.facts,
            "the statistics recorded in the metadata do not match the snapshot",
        ),
        (
            sha256 == manifest.sha256,
            "the SHA-256 checksum in the metadata does not match the snapshot",
        ),
    ];
    let failed = checks.into_iter().filter(|(holds, _)| !holds);
    let damage = failed.map(|(_, text)| Finding::damage(Code::ManifestDiffers, Place::File, text));
    let note = states.filter(|states| states != hasher.states()).map(|_| {
        let message = "the intermediate SHA-256 states in the metadata are incorrect; the only effect is slower checksum verification";
        Finding::note(Code::DigestStates, Place::File, message)
    });
    Ok(damage.chain(note).collect())
}

/// Adds up the `hash` of each entry of the key index. Returns `None` if the index is damaged or out
/// of order.
fn sum_index_hashes(
    container: &Container,
    hash: impl Fn(&Entry<'_>) -> u64,
) -> std::io::Result<Option<u128>> {
    let (mut sum, mut previous, mut is_sorted) = (0, Vec::new(), true);
    let is_whole = container.keys(b"", |entry| {
        is_sorted = *previous < *entry.key;
        entry.key.clone_into(&mut previous);
        sum += u128::from(hash(entry));
        is_sorted
    })?;
    Ok((is_whole && is_sorted).then_some(sum))
}
