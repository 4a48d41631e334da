//! The manifest and the key index of a compressed snapshot: computed from its database, and compared with it.

use std::time::SystemTime;

use super::{Input, input::of_archive};
use crate::{
    bolt::Db,
    clock::Clock,
    container::{Entry, Facts},
    error::Error,
    finding::{Code, Finding, Place},
    ids::{ClusterId, MemberId},
    member,
    mvcc::{KeySpace, is_readable},
    progress::Progress,
    schema::{MetaRecords, Store, members},
    snapshot::{self, Digest},
    time::Time,
};

/// The facts of a manifest that do not follow from the database alone.
#[derive(Clone, Debug)]
pub(super) struct Origin {
    pub created: Time,
    pub cluster_id: Option<ClusterId>,
    pub member_id: Option<MemberId>,
    pub etcd_version: Option<String>,
    pub last_write: Option<Time>,
}

impl Origin {
    /// Describes a sound input. A copy of a compressed snapshot keeps its origin. Anything else was `created` then, or now.
    pub fn of(
        input: &Input,
        reading: &member::Options,
        created: Option<Time>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        if let Some(manifest) = input.manifest().filter(|_| input.report().is_none()) {
            return Ok(Self::stated(&manifest.facts));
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
        })
    }

    fn stated(facts: &Facts) -> Self {
        let Facts { created, cluster_id, member_id, etcd_version, last_write, .. } = facts.clone();
        Self { created, cluster_id, member_id, etcd_version, last_write }
    }
}

/// Computes the facts and the index of a sound database.
pub(super) fn describe<'a>(
    db: &Db<'a>,
    origin: Origin,
    progress: &dyn Progress,
) -> Result<(Facts, Vec<Entry<'a>>), Error> {
    let store = Store::new(*db);
    let (meta, _) = MetaRecords::read(&store)?;
    let (status, index) = snapshot::status_and_index(db, progress)?;
    let keys = index.sorted_records()?.filter(|(key, _)| is_readable(key)).map(|(key, record)| {
        let start = (record.as_ptr().addr() - db.bytes().as_ptr().addr()) as u64;
        Entry { key, record: start..start + record.len() as u64 }
    });
    let facts = Facts {
        created: origin.created,
        cluster_id: origin.cluster_id,
        member_id: origin.member_id,
        etcd_version: origin.etcd_version.or(meta.cluster_version),
        last_write: origin.last_write,
        members: members::members(&store)?.records.iter().map(|member| member.id).collect(),
        storage_version: status.version,
        revision: KeySpace::open(&store)?.current_revision(),
        last_record: status.revision,
        compact_revision: status.compact_revision,
        consistent_index: meta.consistent_index,
        hash: status.hash,
        total_key: status.live_keys,
        entries: status.entries,
        total_size: status.size_bytes,
        page_size: db.meta().page_size,
    };
    Ok((facts, keys.collect()))
}

/// Compares the manifest and the index of a sound compressed snapshot with its database. Other jobs trust both. `sha256`
/// is that of the decompressed file, if it is known.
pub(super) fn compare(
    input: &Input,
    sha256: Option<Digest>,
    progress: &dyn Progress,
) -> Result<Vec<Finding>, Error> {
    let (Some(unpacked), Some(manifest), None) = (input.unpacked(), input.manifest(), input.wal())
    else {
        return Ok(Vec::new());
    };
    let path = &input.located().path;
    let (facts, keys) = describe(&input.db()?, Origin::stated(&manifest.facts), progress)?;
    let (mut keys, mut are_equal) = (keys.iter(), true);
    let Some(container) = unpacked.archive.container().map_err(of_archive(path))? else {
        return Ok(vec![Finding::unreadable("the file changed while it was verified")]);
    };
    let is_whole = container.keys(b"", |entry| {
        are_equal = keys.next() == Some(entry);
        are_equal
    });
    let has_sums = container.has_sums_of(input.bytes()).map_err(of_archive(path))?;
    unpacked.archive.check().map_err(of_archive(path))?;
    let has_index = is_whole.map_err(of_archive(path))? && are_equal && keys.next().is_none();
    let sha256 = sha256.unwrap_or_else(|| Digest::of(input.bytes())).to_string();
    let checks = [
        (has_index, "the key index does not list the live keys of the snapshot"),
        (has_sums, "the page checksums are not those of the snapshot"),
        (facts == manifest.facts, "the numbers in the manifest are not those of the snapshot"),
        (sha256 == manifest.sha256, "the SHA-256 in the manifest is not that of the snapshot"),
    ];
    let failed = checks.into_iter().filter(|(holds, _)| !holds);
    Ok(failed.map(|(_, text)| Finding::damage(Code::ManifestDiffers, Place::File, text)).collect())
}
