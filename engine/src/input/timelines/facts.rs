//! Collects what a backup says about itself, without a pass over its records.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};

use super::sample::RecordSample;
use crate::{
    base::ids::{ClusterId, MemberId},
    base::time::Time,
    formats::bolt::Db,
    input::container::{self},
    input::shelf::{GeneratedName, day_in_file_name, mask_varying_parts},
    keyspace::mvcc::{self, KeySpace},
    keyspace::schema::{MetaRecords, Store, members::members},
};

/// A backup, as its name, its manifest or the small buckets of its db describe it. In the default
/// value, everything is unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BackupFacts {
    pub path: PathBuf,
    /// What its path has in common with the other files that the same job wrote.
    pub path_pattern: String,
    pub bytes: u64,
    /// When it was taken.
    pub time: Option<Time>,
    /// Whether the time comes from its manifest or from our own name for it, which a copy keeps.
    pub has_exact_time: bool,
    /// Whether its db has been opened, or the attempt has failed.
    pub is_db_read: bool,
    /// Whether that db belongs to another program.
    pub is_of_other_program: bool,
    pub revision: Option<i64>,
    /// The consistent index of its db.
    pub index: Option<u64>,
    pub cluster: Option<ClusterId>,
    /// The member that sent the snapshot.
    pub sender: Option<MemberId>,
    /// If the backup is a copy of a data dir: the member that its WAL names.
    pub wal_owner: Option<MemberId>,
    /// The members of its cluster, or none if they are unknown.
    pub members: BTreeSet<MemberId>,
    /// Their peer URLs, if its db has been read.
    pub peer_urls: BTreeSet<String>,
    /// The status hash of its db, and the number of key-value pairs in all buckets.
    pub status: Option<(u32, u64)>,
    /// The revision at which its timeline began, if its db has been read and shows a bump.
    pub bumped_to: Option<i64>,
    /// `None` unless its db has been read.
    pub oldest_records: Option<RecordSample>,
}

impl BackupFacts {
    /// Describes the backup at `path` without opening it. A name that etcdsnap generated has the
    /// time, the revision and the cluster id.
    pub fn from_name(path: &Path) -> Self {
        let name = GeneratedName::of(path);
        Self {
            path: path.to_owned(),
            // The path without dates and numbers is the same for all files that one backup job
            // writes.
            path_pattern: mask_varying_parts(path),
            time: name.map(|name| name.time),
            has_exact_time: name.is_some(),
            revision: name.map(|name| name.revision),
            cluster: name.map(|name| name.cluster),
            ..Self::default()
        }
    }

    /// Estimates when the backup at `path` was taken. A name that etcdsnap generated has the exact
    /// time. Otherwise the file time `modified` is used. Copying changes that, so a date in the
    /// name limits the result to that day, in any time zone.
    pub fn likely_time(path: &Path, modified: Time) -> Time {
        const DAY: Duration = Duration::from_secs(24 * 3600);
        const MAX_ZONE_AHEAD_OF_UTC: Duration = Duration::from_secs(14 * 3600);
        const MAX_ZONE_BEHIND_UTC: Duration = Duration::from_secs(12 * 3600);

        if let Some(generated_name) = GeneratedName::of(path) {
            return generated_name.time;
        }
        let Some(day_start) = day_in_file_name(path) else { return modified };

        let earliest = day_start.minus(MAX_ZONE_AHEAD_OF_UTC);
        let latest = day_start.plus(DAY + MAX_ZONE_BEHIND_UTC);
        modified.clamp(earliest, latest)
    }

    /// Takes over what the manifest of a compressed snapshot says.
    pub fn add_manifest(&mut self, manifest: &container::Facts) {
        self.time = Some(manifest.created);
        self.has_exact_time = true;
        self.revision = Some(manifest.revision);
        self.index = manifest.consistent_index;
        self.cluster = manifest.cluster_id.or(self.cluster);
        self.sender = manifest.member_id;
        self.status = Some((manifest.hash, manifest.entries));
        self.members = manifest.members.iter().copied().collect::<BTreeSet<_>>();
    }

    /// Takes over what the small buckets and a few records of the backup's `db` show. An error
    /// changes nothing.
    pub fn add_db(&mut self, db: Db<'_>) -> Result<(), mvcc::Error> {
        let store = Store::new(db);
        let keys = KeySpace::open(&store)?;
        let (meta, _) = MetaRecords::read(&store)?;

        let members = members(&store)?.records;
        self.members = members.iter().map(|member| member.id).collect::<BTreeSet<_>>();
        self.peer_urls = members.into_iter().flat_map(|member| member.peer_urls).collect();
        self.revision = Some(keys.current_revision());
        self.index = meta.consistent_index;

        // A damaged record does not make the other facts wrong.
        let min_start = self.min_start_revision().filter(|revision| *revision > 1);
        self.bumped_to = min_start.and_then(|revision| keys.bump_since(revision).ok()?);
        self.oldest_records = RecordSample::of(&keys).ok();
        Ok(())
    }

    /// Whether etcd has applied more than the entries of a restore, which add the members.
    pub(crate) fn may_have_served(&self) -> bool {
        self.index.is_none_or(|index| index > self.members.len() as u64)
    }
}
