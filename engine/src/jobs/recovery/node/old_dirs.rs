//! Finds the data that somebody has moved away, and recognises the new cluster that etcd then
//! bootstraps on the empty data dir.

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
    time::SystemTime,
};

use serde::{Deserialize, Serialize};

use super::{
    Node, Relation, Voter,
    data::revision_in,
    processes::open_dbs,
    relation::{MemberLog, has_new_wal},
    settings::DEFAULT_PEER_URL,
    unasked::is_unasked,
};
use crate::{
    base::{
        ids::{ClusterId, MemberId},
        progress::Progress,
        staging::parent,
        time::Time,
    },
    formats::wal::LogEnd,
    input::archive::real_path,
    input::clock::Processes,
    input::datadir::{self, MemberFiles},
    input::member::Options,
    keyspace::mvcc::{KeySpace, View},
    recovery::ledger::log_entries::WalEntries,
};

/// A member dir of this node's member, outside its place.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OldDir {
    /// Where it is.
    pub path: PathBuf,
    /// The cluster that its WAL names.
    pub cluster: Option<ClusterId>,
    /// The revision of its db, if that can be read.
    pub revision: Option<i64>,
    /// When it was last written, in Unix seconds.
    pub modified: i64,
    /// The other voters that it lists.
    pub others: Vec<Voter>,
    /// Whether it was moved while etcd ran, which still writes to it.
    #[serde(default)]
    pub is_running: bool,
    /// The raft index of the last entry that it has.
    #[serde(default)]
    pub last_index: u64,
    /// Whether a restore began its WAL.
    #[serde(default)]
    pub is_restored: bool,
    /// Whether no client has written to it since its cluster was founded or restored.
    #[serde(default)]
    pub is_unused: bool,
    /// Whether etcd started on a restore after its last write, and that restore is an old dir now
    /// too.
    #[serde(default)]
    pub has_successor: bool,
    /// When etcd first started on it, in Unix seconds, if it is a restore to which clients have
    /// written.
    #[serde(skip)]
    in_service_since: Option<i64>,
    /// Whether `path` is a copy of the db alone.
    #[serde(default)]
    pub is_file: bool,
    /// Whether the node's present WAL has every entry after those in its db.
    #[serde(default)]
    pub is_continued_by_wal: bool,
    /// Its WAL dir, if the node has a separate one, and that was moved or copied too.
    #[serde(default)]
    pub wal_dir: Option<PathBuf>,
    /// How it relates to the node's present data.
    #[serde(default)]
    pub relation: Relation,
}

impl OldDir {
    /// Whether its db can be read.
    pub fn has_readable_db(&self) -> bool {
        self.revision.is_some()
    }

    /// Whether its WAL can be read.
    pub fn has_readable_wal(&self) -> bool {
        self.cluster.is_some()
    }

    /// Whether `path` is the folder `member` of a data dir, and not a renamed one.
    pub fn has_data_dir_layout(&self) -> bool {
        self.path.ends_with("member")
    }

    /// Whether the current data continues it.
    pub fn is_earlier_state_of_current_data(&self) -> bool {
        self.relation == Relation::Behind
    }

    /// Whether it is ahead of the current data, or has forked from it.
    pub fn has_writes_missing_from_current_data(&self) -> bool {
        matches!(self.relation, Relation::Ahead | Relation::Forked)
    }

    /// Whether both the time and the raft index of its last write are known.
    pub fn is_last_write_known(&self) -> bool {
        self.modified != 0 && self.last_index != 0
    }
}

/// A cluster that etcd has founded on an empty data dir, and whose log is still in its first
/// segment.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Founding {
    /// Whether it began in the last day, after another history that an [`OldDir`] holds.
    pub follows_old_dir: bool,
    /// When it began, in Unix seconds, if that was in the last day. It is `None` if the leader has
    /// sent a snapshot since, because the cluster may then be older than the WAL shows.
    pub recent_start: Option<i64>,
    /// Whether a client has written anything that Kubernetes does not write by itself.
    pub is_used: bool,
    /// Whether it lacks the configuration that `kubeadm init` stores.
    pub lacks_kubeadm_config: bool,
    /// The first keys that such clients have written.
    pub keys: Vec<String>,
}

impl Node {
    /// Lists the other data dirs of this member, in and beside its data dir, whatever their
    /// clusters. The one that most likely has the newest writes comes first. Data that a command
    /// has set aside on request is left out.
    pub fn old_dirs(&self, reading: &Options) -> Vec<OldDir> {
        let files =
            MemberFiles::list(&self.member_dir(), self.wal_dir.as_deref()).unwrap_or_default();
        let mut paths = self.other_member_dirs();
        let lacks_usable_db =
            revision_in(&files.db, reading) <= Some(1) && datadir::is_running(&files) != Some(true);
        paths.extend(self.db_copies(lacks_usable_db));
        if paths.is_empty() {
            return Vec::new();
        }

        let voters = self.voters(&files, reading).unwrap_or_default();
        let raft = reading.open_raft_files(&files).ok();
        let wal = raft.as_ref().map(|raft| raft.as_log());
        let present = MemberLog::new(&files, wal, member_ids(&voters), reading);
        let mut dirs = Vec::from_iter(
            paths.into_iter().filter_map(|path| self.read_old_dir(path, &present, reading)),
        );

        let last_restore = dirs.iter().filter_map(|dir| dir.in_service_since).max();
        for dir in &mut dirs {
            dir.has_successor =
                last_restore > dir.in_service_since && last_restore >= Some(dir.modified);
        }

        // A copy may be newer than its original, so within a cluster the raft index decides.
        let times = Vec::from_iter(dirs.iter().map(|dir| (dir.cluster, dir.modified)));
        let last_write_of = |cluster| {
            times.iter().filter(|(other, _)| *other == cluster).map(|(_, time)| *time).max()
        };
        dirs.sort_by_key(|dir| {
            let is_empty = dir.revision == Some(1) && dir.is_unused;
            let age = Reverse((last_write_of(dir.cluster), dir.last_index, dir.modified));
            (is_empty, dir.is_unused, dir.is_file, dir.has_successor, age)
        });
        dirs
    }

    /// Returns the directories in which [`Node::old_dirs`] would look, but which cannot be listed.
    pub fn unlisted_dirs(&self) -> Vec<PathBuf> {
        let parent_dir = parent(&self.data_dir);
        let mut places = subfolders(parent_dir);
        places.retain(|place| self.is_named_like_data_dir(place));
        places.extend(subfolders(&self.data_dir));

        let mut dirs = vec![parent_dir.to_owned()];
        for place in places {
            let inner =
                ["member", "member/snap", "member/wal", "snap", "wal"].map(|it| place.join(it));
            dirs.push(place);
            dirs.extend(inner);
        }

        dirs.retain(|dir| {
            let listed =
                fs::read_dir(dir).and_then(|mut entries| entries.try_for_each(|it| it.map(drop)));
            let is_absent = |kind| matches!(kind, ErrorKind::NotFound | ErrorKind::NotADirectory);
            listed.is_err_and(|error| !is_absent(error.kind()))
        });
        dirs
    }

    fn is_named_like_data_dir(&self, path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let own_name = self.data_dir.file_name().unwrap_or_default().to_string_lossy();
        name.contains("etcd") || name.contains(&*own_name)
    }

    /// Finds the WAL dir of the old member dir `member`, if the node has a separate one that
    /// somebody has moved or copied too. Among this member's WAL dirs, it chooses the one whose
    /// last write is closest in time to that of the db.
    pub(super) fn moved_wal_dir(&self, member: &Path, reading: &Options) -> Option<PathBuf> {
        let present_wal_dir = self.wal_dir.as_ref()?;
        let files_without_wal = MemberFiles::list(member, None).ok()?;
        if !files_without_wal.segments.is_empty() {
            return None;
        }
        let db_time = last_write_time(&files_without_wal)?.seconds();

        // Either the WAL dir itself was renamed, or the directory around it.
        let mut places = subfolders(parent(present_wal_dir));
        let outer_dirs = subfolders(parent(parent(present_wal_dir)));
        places
            .extend(outer_dirs.iter().filter_map(|it| Some(it.join(present_wal_dir.file_name()?))));

        let time_distance = |place: &PathBuf| {
            let id = datadir::raft_identity(place)?.member;
            let files = MemberFiles::list(member, Some(place)).ok()?;
            let voters = self.voters(&files, reading)?;
            let voter = voters.iter().find(|voter| voter.id == Some(id))?;
            let is_own = voter.peer_urls.iter().any(|url| self.peer_urls.contains(url));
            is_own.then_some(last_write_time(&files)?.seconds().abs_diff(db_time))
        };
        let others =
            places.into_iter().filter(|place| real_path(place) != real_path(present_wal_dir));
        let (_, nearest) =
            others.filter_map(|place| Some((time_distance(&place)?, place))).min()?;
        Some(nearest)
    }

    /// Lists the member dirs in and beside the data dir, and the one that the unit's process uses.
    /// They may belong to any etcd.
    pub(super) fn other_member_dirs(&self) -> BTreeSet<PathBuf> {
        let name =
            |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let is_alike = |path: &Path| self.is_named_like_data_dir(path);
        let parent_dir = parent(&self.data_dir);
        let mut places = [subfolders(&self.data_dir), subfolders(parent_dir)].concat();
        // Debian has /var/lib/etcd/default, and people move /var/lib/etcd.
        if is_alike(parent_dir) {
            places.extend(subfolders(parent(parent_dir)).into_iter().filter(|dir| is_alike(dir)));
        }
        places.extend(Vec::from_iter(
            places.iter().filter(|dir| is_alike(dir)).flat_map(|dir| subfolders(dir)),
        ));

        if let Some(unit) = &self.unit {
            let unit_dbs =
                open_dbs().into_iter().filter(|db| db.is_of_unit(unit) && !db.is_deleted);
            let known =
                BTreeSet::from_iter(places.iter().filter_map(|dir| dir.canonicalize().ok()));
            let members = unit_dbs.map(|db| parent(parent(&db.path)).to_owned());
            places
                .extend(members.filter(|dir| !known.contains(dir) && !known.contains(parent(dir))));
        }

        let own_dir = self.member_dir().canonicalize().ok();
        let is_set_aside =
            |path: &Path| path.ancestors().take(2).any(|dir| name(dir).contains("etcdsnap-"));
        let members = places.into_iter().flat_map(|place| [place.join("member"), place]);
        BTreeSet::from_iter(members.filter(|dir| {
            datadir::is_member(dir) && dir.canonicalize().ok() != own_dir && !is_set_aside(dir)
        }))
    }

    /// Describes the member dir or the copy of a db at `path`, and compares it with the `present`
    /// data. Returns `None` if it belongs to another etcd.
    fn read_old_dir(
        &self,
        path: PathBuf,
        present: &MemberLog<'_>,
        reading: &Options,
    ) -> Option<OldDir> {
        let (is_file, wal_dir) = (path.is_file(), self.moved_wal_dir(&path, reading));
        let files = if is_file {
            MemberFiles {
                db: path.clone(),
                member: path.clone(),
                wal_dir: path.join("wal"),
                ..MemberFiles::default()
            }
        } else {
            // A directory that cannot be listed may still hold writes.
            MemberFiles::list(&path, wal_dir.as_deref()).unwrap_or_else(|_| MemberFiles {
                db: path.join("snap/db"),
                member: path.clone(),
                wal_dir: path.join("wal"),
                ..MemberFiles::default()
            })
        };
        let voters = self.voters(&files, reading).unwrap_or_default();
        if !self.is_of_this_member(&files, &voters) {
            return None;
        }

        let identity = datadir::raft_identity(&files.wal_dir);
        let raft = reading.open_raft_files(&files).ok();
        let wal = raft.as_ref().map(|raft| raft.as_log());
        let log = MemberLog::new(&files, wal, member_ids(&voters), reading);
        let revision = revision_in(&files.db, reading);
        let is_unused = self.is_unused(&log) || (is_file && revision == Some(1));
        Some(OldDir {
            cluster: identity.map(|it| it.cluster),
            revision,
            modified: last_write_time(&files).map_or(0, Time::seconds),
            others: self.others(voters, identity.map(|it| it.member)),
            is_running: datadir::is_running(&files) == Some(true),
            last_index: log.last_index(),
            is_restored: log.is_restored(),
            is_unused,
            has_successor: false,
            in_service_since: if log.is_restored() && !is_unused {
                log.first_start()
            } else {
                None
            },
            is_file,
            is_continued_by_wal: present.continues_db_of(&log),
            wal_dir,
            relation: self.relation(&log, present, reading),
            path,
        })
    }

    /// Whether `files`, which list `voters`, were written for this member and not for another etcd
    /// of the machine.
    fn is_of_this_member(&self, files: &MemberFiles, voters: &[Voter]) -> bool {
        let member = datadir::raft_identity(&files.wal_dir).map(|it| it.member);
        // etcd may have begun a new WAL, with another id, beside a db that had lost its own.
        let is_listed = voters.iter().any(|voter| member.is_some() && voter.id == member);
        let is_owner =
            |voter: &&Voter| !voter.peer_urls.is_empty() && (!is_listed || voter.id == member);
        let has_own_url = |urls: &[String], own: &[String]| urls.iter().any(|it| own.contains(it));
        let owners = Vec::from_iter(voters.iter().filter(is_owner));
        if owners.iter().any(|owner| has_own_url(&owner.peer_urls, &self.peer_urls)) {
            return true;
        }

        let has_own_name =
            files.member.to_string_lossy().starts_with(&*self.data_dir.to_string_lossy());
        match owners[..] {
            [] => has_own_name && datadir::is_running(files) != Some(true),
            // A restore without flags leaves this peer URL. A server publishes its own name and
            // client URLs at its start.
            [only] if only.peer_urls == [DEFAULT_PEER_URL] => {
                only.client_urls.is_empty() || has_own_url(&only.client_urls, &self.client_urls)
            }
            // The machine may have got another address since.
            _ => {
                member.is_some()
                    && member == datadir::raft_identity(&self.log_dir()).map(|it| it.member)
            }
        }
    }

    /// Describes the node's data if it is a newly founded cluster, as [`Founding`] defines it.
    /// `old` are the node's [`Node::old_dirs`].
    pub fn founding(
        &self,
        old: &[OldDir],
        reading: &Options,
        progress: &dyn Progress,
    ) -> Option<Founding> {
        const MAX_NAMED_KEYS: usize = 5;
        const DAY_SECONDS: i64 = 24 * 3600;

        let files = MemberFiles::list(&self.member_dir(), self.wal_dir.as_deref()).ok()?;
        let [(_, segment)] = files.segments.as_slice() else { return None };
        let raft = reading.open_raft_files(&files).ok()?;
        let log = WalEntries::from_wal(raft.as_log(), true);
        if log.restore_index.is_some()
            || !log.has_entry(1)
            || matches!(raft.as_log().end, LogEnd::Damaged(..))
        {
            return None;
        }
        if has_new_wal(&files, raft.as_log(), reading) {
            return None;
        }

        let now = SystemTime::now();
        let created = Time::from(segment.metadata().and_then(|it| it.created()).unwrap_or(now));
        // A copy of a WAL is a new file with old requests.
        let starts = Processes::of_log(raft.as_log()).starts();
        let founded_at = starts.first().map_or(created, |first| first.time.min(created)).seconds();
        let is_earlier = |dir: &OldDir| {
            let other = MemberFiles::list(&dir.path, dir.wal_dir.as_deref())
                .ok()
                .and_then(|files| reading.open_raft_files(&files).ok());
            dir.modified <= founded_at
                && other.is_none_or(|it| {
                    log.last_shared_index(&WalEntries::from_wal(it.as_log(), true).entries)
                        .is_none()
                })
        };
        let is_recent = Time::from(now).seconds() - founded_at < DAY_SECONDS;
        let follows_old_dir = is_recent && old.first().is_some_and(is_earlier);
        let has_every_entry =
            log.entries.last().is_some_and(|last| last.index == log.entries.len() as u64);

        // The log counts too, because etcd may have created the db in place of a lost one.
        let logged = self.logged_writes(&log);
        self.query_store(reading, progress, |store, _| {
            let view = View::latest(&KeySpace::open(store)?, progress)?;
            let logged_keys =
                logged.iter().filter(|it| it.value.is_some()).map(|it| it.key.as_slice());
            let all_keys = BTreeSet::from_iter(view.all_keys().iter().copied().chain(logged_keys));
            let user_keys = all_keys.iter().filter(|key| !is_unasked(self.prefix(), key));
            let keys = Vec::from_iter(
                user_keys.take(MAX_NAMED_KEYS).map(|key| key.escape_ascii().to_string()),
            );
            Ok(Founding {
                follows_old_dir,
                recent_start: (is_recent && has_every_entry).then_some(founded_at),
                // Somebody may have deleted every key.
                is_used: !keys.is_empty() || (view.all_keys().is_empty() && view.revision() > 1),
                lacks_kubeadm_config: !all_keys.contains(
                    format!("{}/configmaps/kube-system/kubeadm-config", self.prefix()).as_bytes(),
                ),
                keys,
            })
        })
    }
}

fn member_ids(voters: &[Voter]) -> Vec<MemberId> {
    voters.iter().filter_map(|voter| voter.id).collect()
}

/// Returns when the last WAL segment was written, or the db if there is no segment.
pub(super) fn last_write_time(files: &MemberFiles) -> Option<Time> {
    let last = files.segments.last().map_or(&files.db, |(_, path)| path);
    last.metadata().and_then(|it| it.modified()).ok().map(Time::from)
}

/// Lists the directories in `directory`, without links. Errors are ignored.
pub(super) fn subfolders(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|it| it.is_dir()))
        .map(|entry| entry.path())
        .collect()
}
