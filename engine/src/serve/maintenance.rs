//! Answers the maintenance requests: status, hashes, alarms and snapshots.
//!
//! Source: etcd `server/etcdserver/api/v3rpc/maintenance.go`.

use std::io::Write;

use super::{Error, Served, served::WholeDb};
use crate::{
    base::large_file::ReadBack,
    base::progress::{Progress, Silent},
    base::staging::{Staged, Target},
    formats::bolt::{Bucket, map::PageMap},
    formats::pb::{
        etcdserverpb::AlarmType,
        requestpb::AlarmAction,
        rpcpb::{
            AlarmRequest, AlarmResponse, DowngradeInfo, HashKvRequest, HashKvResponse,
            HashResponse, StatusResponse,
        },
    },
    keyspace::mvcc::{KeySpace, hash_kv},
    keyspace::schema::{MetaRecords, Store, bucket, small},
    keyspace::snapshot,
    keyspace::status_hash::{Sum, bucket_sum},
};

/// The version of etcd whose API is served. Clients parse it to decide what they can ask for: an
/// API server only asks for the progress of its watches from 3.4.31 and 3.5.13 on.
pub const VERSION: &str = "3.6.0";
/// etcd's default quota.
const QUOTA_BYTES: i64 = 2 << 30;
/// Records that differ between members, which etcd leaves out of the hash of the whole database.
const NOT_HASHED: [&str; 3] = ["consistent_index", "term", "storageVersion"];

impl Served {
    /// Returns the status of the member.
    ///
    /// # Errors
    /// If the file is damaged or has changed.
    pub fn status(&self) -> Result<StatusResponse, Error> {
        let Some(compressed) = self.opened.still_compressed_db() else {
            return self.read_whole_db(|whole| {
                let sizes = [whole.store.db().size_bytes(), self.used_bytes(&whole)?];
                self.status_response(&whole.store, sizes)
            });
        };
        // API servers ask for the status all the time, so this must not unpack the file. The sizes
        // leave out what clients have written.
        self.status_response(
            &self.store()?,
            [compressed.meta.size_bytes(), compressed.used_bytes()],
        )
    }

    /// Builds the status of `store`. `sizes` has the size of all pages and of the used ones, in
    /// bytes.
    fn status_response(&self, store: &Store<'_>, sizes: [u64; 2]) -> Result<StatusResponse, Error> {
        let [db_size, db_size_in_use] = sizes.map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
        let (header, index) = self
            .read(|state| Ok((state.header(), state.changes.map(|changes| changes.raft_index))))?;
        let (meta, _) = MetaRecords::read(store)?;
        let index = index.or(meta.consistent_index).unwrap_or_default();

        let alarms = small::alarms(store)?.records;
        let errors = alarms.iter().map(|active| {
            let alarm = AlarmType::try_from(active.alarm).map_or("", |kind| match kind {
                AlarmType::None => "",
                AlarmType::Nospace => "alarm:NOSPACE ",
                AlarmType::Corrupt => "alarm:CORRUPT ",
            });
            format!("memberID:{} {alarm}", active.member_id)
        });

        let downgrade = meta.downgrade.filter(|downgrade| downgrade.enabled);
        Ok(StatusResponse {
            version: VERSION.to_owned(),
            db_size,
            // This is the only member that answers, so it reports itself as the leader.
            leader: header.member_id,
            raft_index: index,
            raft_term: header.raft_term,
            raft_applied_index: index,
            errors: errors.collect(),
            db_size_in_use,
            is_learner: false,
            storage_version: meta.storage_version.unwrap_or_default(),
            db_size_quota: QUOTA_BYTES,
            downgrade_info: Some(DowngradeInfo {
                enabled: downgrade.is_some(),
                target_version: downgrade.map(|info| info.target_version).unwrap_or_default(),
            }),
            header: Some(header),
        })
    }

    /// Returns the size of the pages that are not free. The result is only cached for the unchanged
    /// file.
    fn used_bytes(&self, whole: &WholeDb<'_>) -> Result<u64, Error> {
        if let Some(known) = self.used_bytes.get().filter(|_| whole.is_file) {
            return Ok(*known);
        }
        let db = whole.store.db();
        let free = PageMap::read(db, &Silent)?.counts().free.saturating_mul(db.page_size());
        let used = db.size_bytes().saturating_sub(free);
        Ok(if whole.is_file { *self.used_bytes.get_or_init(|| used) } else { used })
    }

    /// Returns the active alarms of the requested type, or all of them if the request names none.
    ///
    /// # Errors
    /// If the request would change alarms, or if the file is damaged or has changed.
    pub fn alarms(&self, request: &AlarmRequest) -> Result<AlarmResponse, Error> {
        if request.action != AlarmAction::Get as i32 {
            return Err(Error::ReadOnly);
        }
        let read = || Ok(small::alarms(&self.store()?)?.records);
        let answer = read().map(|mut alarms| {
            alarms.retain(|active| {
                request.alarm == AlarmType::None as i32 || active.alarm == request.alarm
            });
            AlarmResponse { header: Some(self.header()), alarms }
        });
        self.if_unchanged(answer)
    }

    /// Returns the hash of the whole database.
    ///
    /// # Errors
    /// If the file is damaged or has changed.
    pub fn hash(&self) -> Result<HashResponse, Error> {
        self.read_whole_db(|whole| {
            Ok(HashResponse { header: Some(whole.header), hash: db_hash(&whole.store)? })
        })
    }

    /// Returns the hash of the key space.
    ///
    /// # Errors
    /// If the revision is compacted or in the future, or if the file is damaged or has changed.
    pub fn hash_kv(&self, request: &HashKvRequest) -> Result<HashKvResponse, Error> {
        let revision = self.read(|state| state.resolve_revision(request.revision))?;
        self.read_whole_db(|whole| {
            let hashed = hash_kv(&KeySpace::open(&whole.store)?, Some(revision), &Silent)?;
            Ok(HashKvResponse {
                header: Some(whole.header),
                hash: hashed.hash,
                compact_revision: hashed.compact_revision,
                hash_revision: hashed.revision,
            })
        })
    }

    /// Writes a snapshot to the output that `open` returns. `open` receives the length of the
    /// database in bytes, without the digest, and its storage version. If this fails, the output
    /// has an incomplete snapshot.
    ///
    /// # Errors
    /// If the output fails, earlier revisions are served, or the file is damaged or has changed.
    pub fn snapshot<W: Write>(
        &self,
        open: impl FnOnce(u64, String) -> W,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        if self.is_past() {
            return Err(Error::PastSnapshot);
        }
        self.read_whole_db(|whole| {
            let db = whole.store.db();
            let version = MetaRecords::read(&whole.store)?.0.storage_version.unwrap_or_default();
            snapshot::write(db, &mut open(db.size_bytes(), version), progress)?;
            Ok(())
        })
    }

    /// Writes a snapshot to the file `out`, which gets its name when the result is published. Also
    /// returns its latest revision.
    pub(crate) fn save(
        &self,
        out: &Target,
        progress: &dyn Progress,
    ) -> Result<(i64, Staged<snapshot::Saved>), Error> {
        self.read_whole_db(|whole| {
            let db = whole.store.db();
            let staged = snapshot::copy_to_file(db, None, out, ReadBack::Ends, progress)?;
            Ok((whole.header.revision, staged.map(|(saved, _)| saved)))
        })
    }
}

/// The hash of all buckets, without the records that differ between members.
fn db_hash(store: &Store<'_>) -> Result<u32, Error> {
    let mut sum = Sum::default();
    for item in store.db().root().items() {
        let item = item?;
        let content = Bucket::from_item(*store.db(), &item)?;
        if item.key != bucket::META.as_bytes() {
            sum.join(
                &bucket_sum(item.key, &content, &Silent)
                    .map_err(crate::keyspace::mvcc::Error::from)?,
            );
            continue;
        }
        sum.add(item.key, &[]);
        for record in content.items() {
            let record = record?;
            if !NOT_HASHED.iter().any(|name| name.as_bytes() == record.key) {
                sum.add(record.key, record.value);
            }
        }
    }
    Ok(sum.crc.value())
}
