//! What a backup says about itself, without a pass over its records.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    time::Duration,
};

use super::{Error, Options, open};
use crate::{
    base::ids::{ClusterId, MemberId},
    base::progress::{Progress, Silent},
    base::source::Access,
    base::time::Time,
    input::archive::{Archive, HEAD, is_database, is_local},
    input::container::Container,
    input::in_place::Wanted,
    input::inventory::Entry,
    input::shelf::{Name, named_day},
    keyspace::mvcc::{KeySpace, Record},
    keyspace::schema::{MetaRecords, RecordKey, Revision, Store, members::members},
};

/// A larger file is not unpacked or copied only to learn its revision.
const SMALL: u64 = 1 << 20;

/// Files whose times lie closer together may have got them from one copy.
const COPYING: Duration = Duration::from_secs(30 * 60);

/// A backup by its manifest, its name or its small buckets. Nothing of it is verified.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stated {
    pub path: PathBuf,
    pub bytes: u64,
    pub time: Option<Time>,
    /// Whether the time comes from its manifest or its name, which a copy keeps.
    pub is_dated: bool,
    /// Whether its db has been asked, also in vain.
    pub is_read: bool,
    /// Whether that db belongs to another program.
    pub is_foreign: bool,
    pub revision: Option<i64>,
    /// Raft index of its last entry.
    pub index: Option<u64>,
    pub cluster: Option<ClusterId>,
    /// The member that it was taken from.
    pub member: Option<MemberId>,
    pub members: BTreeSet<MemberId>,
}

impl Stated {
    pub fn of(entry: &Entry, options: &Options) -> Self {
        let (path, unpacking) = (&entry.path, &options.unpacking);
        let name = Name::of(path);
        let mut stated = Self {
            path: path.clone(),
            bytes: entry.bytes.unwrap_or_default(),
            time: entry.modified.map(|time| Self::time_of(path, time)).or(name.map(|it| it.time)),
            is_dated: name.is_some(),
            revision: name.map(|it| it.revision),
            cluster: name.map(|it| it.cluster),
            ..Self::default()
        };
        let container = stated.container(options);
        if let Some(facts) = container.as_ref().and_then(Container::manifest).map(|it| &it.facts) {
            return Self {
                time: Some(facts.created),
                is_dated: true,
                revision: Some(facts.revision),
                index: facts.consistent_index,
                cluster: facts.cluster_id.or(stated.cluster),
                member: facts.member_id,
                members: facts.members.iter().copied().collect(),
                ..stated
            };
        }
        let is_mapped = || {
            is_local(path)
                && !matches!(options.access, Access::Read)
                && unpacking.head(path, HEAD, &Silent).is_some_and(|head| is_database(&head))
        };
        if name.is_none() && (stated.bytes <= SMALL || is_mapped()) {
            stated.read(options, &Silent);
        }
        stated
    }

    /// The time nearest to `modified` that the file's name allows, in some time zone. A copy loses the true time.
    pub fn time_of(path: &Path, modified: Time) -> Time {
        const HOUR: Duration = Duration::from_secs(3600);
        let on = |day: Time| modified.clamp(day.minus(14 * HOUR), day.plus(36 * HOUR));
        Name::of(path).map(|it| it.time).or(named_day(path).map(on)).unwrap_or(modified)
    }

    /// Fills in what its db says, which may mean unpacking it. Returns `None` if that fails.
    pub fn read(&mut self, options: &Options, progress: &dyn Progress) -> Option<()> {
        let opened = open(&self.path, &options.outlined(Wanted::default()), progress);
        (self.is_read, self.is_foreign) = (true, matches!(opened, Err(Error::NotEtcd { .. })));
        let opened = opened.ok()?;
        let store = Store::new(opened.database().ok()?);
        let revision = KeySpace::open(&store).ok()?.current_revision();
        let index = MetaRecords::read(&store).ok()?.0.consistent_index;
        let members = members(&store).ok()?.records.iter().map(|member| member.id).collect();
        opened.check().ok()?;
        (self.revision, self.index, self.members) = (Some(revision), index, members);
        Some(())
    }

    fn container(&self, options: &Options) -> Option<Container> {
        Archive::open(&self.path, &options.unpacking, &Silent).ok()??.container().ok()?
    }

    /// Whether it has each of these keys with its revision. Returns `None` if it cannot be read, or was not worth unpacking so far.
    pub fn has_writes(
        &self,
        writes: &BTreeMap<&[u8], Revision>,
        options: &Options,
        progress: &dyn Progress,
    ) -> Option<bool> {
        if !self.is_read {
            return self.container(options)?.has_live(writes);
        }
        let opened = open(&self.path, &options.outlined(Wanted::default()), progress).ok()?;
        let space = KeySpace::open(&Store::new(opened.database().ok()?)).ok()?;
        let mut has_all = true;
        for (&key, &revision) in writes {
            let item =
                space.bucket()?.item(&RecordKey { revision, tombstone: false }.encode()).ok()?;
            has_all &= item.is_some_and(|it| Record::decode(&it).is_ok_and(|it| it.kv.key == key));
        }
        opened.check().ok().map(|()| has_all)
    }

    /// Whether both have one cluster id, or else a member in common. `None` if they do not say.
    pub fn has_cluster_of(&self, other: &Self) -> Option<bool> {
        let by_id = self.cluster.zip(other.cluster).map(|(own, other)| own == other);
        let have_members = !self.members.is_empty() && !other.members.is_empty();
        by_id.or(have_members.then(|| !self.members.is_disjoint(&other.members)))
    }

    /// Whether its time is later than that of `other`, and no copy explains that.
    pub fn is_surely_after(&self, other: &Self) -> bool {
        let margin = if self.is_dated && other.is_dated { Duration::ZERO } else { COPYING };
        self.time.zip(other.time).is_some_and(|(own, other)| own > other.plus(margin))
    }

    /// Its log began at this revision or later, because an entry makes at most one. Within one log, this number never rises.
    fn least_start(&self) -> Option<i64> {
        Some(self.revision?.saturating_sub_unsigned(self.index?))
    }

    /// Whether a restore began its log after the `earlier` backups. An empty start begins at revision 1, and a machine that is set
    /// back returns to a log that it had.
    pub fn follows_restore(&self, earlier: &[&Self]) -> bool {
        let Some(start) = self.least_start().filter(|start| *start > 1) else { return false };
        let may_share_log = |it: &&&Self| {
            it.revision.is_some()
                && it.has_cluster_of(self) != Some(false)
                && it.least_start() <= self.revision
        };
        // A restore can keep the ids. It raises the start by most of the old index, and a step back only by entries that wrote nothing.
        earlier.iter().filter(may_share_log).max_by_key(|it| it.least_start()).is_none_or(|first| {
            first
                .least_start()
                .zip(first.index)
                .is_some_and(|(old, index)| start > old.saturating_add_unsigned(index / 2))
        })
    }

    /// The order in which backups were taken. If a copy has given all files the same time, their names have the dates.
    pub fn order(&self) -> (Option<Time>, PathBuf) {
        (self.time.map(Time::whole), self.path.clone())
    }
}
