//! Reads a node's cluster, its revision and the other voters from its files. This also works while
//! etcd writes, and if the db is damaged.

use std::{collections::BTreeSet, path::Path};

use serde::{Deserialize, Serialize};

use super::{Node, settings::DEFAULT_PEER_URL, unasked::is_routine};
use crate::{
    base::ids::{ClusterId, MemberId},
    base::progress::Progress,
    error::{Error, ErrorKind},
    input::datadir::{self, MemberFiles},
    input::member,
    input::member::Options,
    jobs::{
        Input, KeyName, ask_about_few,
        recovery::{known_voters, restore_nodes::refused},
    },
    keyspace::mvcc::{
        KeySpace,
        log::{Revisions, scan},
    },
    keyspace::schema::{Store, members::Member},
    recovery::diagnose::{MissingPermission, ServerUser},
};

/// A member that votes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Voter {
    /// Its id, or `None` if it is only known from the settings.
    pub id: Option<MemberId>,
    /// Its name, or its id if it has none.
    pub name: String,
    /// Its URLs for peers.
    pub peer_urls: Vec<String>,
    /// Its URLs for clients, as far as they are known.
    pub client_urls: Vec<String>,
}

impl Voter {
    /// Describes a voter that a server has listed.
    pub fn new(
        id: Option<MemberId>,
        name: String,
        peer_urls: Vec<String>,
        client_urls: Vec<String>,
    ) -> Self {
        let name = id.filter(|_| name.is_empty()).map_or(name, |id| id.to_string());
        Self { id, name, peer_urls, client_urls }
    }

    pub(super) fn from_members(members: Vec<Member>) -> Vec<Self> {
        members
            .into_iter()
            .map(|member| {
                Self::new(Some(member.id), member.name, member.peer_urls, member.client_urls)
            })
            .collect()
    }
}

/// What the files of a node show.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Data {
    /// Whether there is a db.
    pub has_db: bool,
    /// Whether there is a WAL. Without one, etcd founds a cluster or tries to join one.
    pub has_log: bool,
    /// Whether a process has locked them.
    pub is_running: bool,
    /// The cluster that the WAL names.
    pub cluster: Option<ClusterId>,
    /// The member that the WAL names.
    pub member: Option<MemberId>,
    /// The revision of the db; the log may go further. `None` if it cannot be read.
    pub revision: Option<i64>,
    /// The other voters, or `None` if no file shows them.
    pub others: Option<Vec<Voter>>,
    /// The peer URLs under which the member list has this member. Other members call it there.
    #[serde(default)]
    pub peer_urls: Vec<String>,
    /// Whether etcd is stopped, and its WAL ends with the entries of a bootstrap.
    #[serde(default)]
    pub is_only_bootstrapped: bool,
    /// Whether the WAL begins with its first segment, or a raft snapshot replaces the purged ones.
    #[serde(default)]
    pub has_wal_start: bool,
}

/// The writes that a node has after some revision. Compactions may have removed others.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct NewerWrites {
    /// The node's revision.
    pub revision: i64,
    /// Number of puts and deletions.
    pub writes: u64,
    /// Number of their keys.
    pub keys_written: u64,
    /// The first of these keys. Kubernetes' heartbeats and events come last.
    pub keys: Vec<KeyName>,
}

impl Node {
    /// Returns the `voters` other than this node, without duplicates. `own_id` is the member id in
    /// the node's WAL.
    pub fn others(&self, voters: Vec<Voter>, own_id: Option<MemberId>) -> Vec<Voter> {
        let shares_url =
            |one: &[String], other: &[String]| one.iter().any(|url| other.contains(url));
        // A restore without flags leaves a member with this URL, which cannot be another node.
        let is_default = voters.iter().all(|voter| voter.peer_urls == [DEFAULT_PEER_URL]);

        let mut others: Vec<Voter> = Vec::new();
        for voter in voters.into_iter().filter(|_| !is_default) {
            let is_same = |id, urls| {
                (voter.id.is_some() && voter.id == id) || shares_url(&voter.peer_urls, urls)
            };
            if !is_same(own_id, &self.peer_urls)
                && !others.iter().any(|other| is_same(other.id, &other.peer_urls))
            {
                others.push(voter);
            }
        }
        others
    }

    /// Returns the options for reading this node's own files. Only the access mode is taken from
    /// `reading`, whose other options apply to other inputs.
    pub fn reading(&self, reading: &Options) -> Options {
        Options { wal_dir: self.wal_dir.clone(), ..Options::new(reading.access) }
    }

    /// Describes the node's files. It reads a few pages of the db, and reads the log only if the db
    /// is empty or lists no voters.
    ///
    /// # Errors
    /// If a directory cannot be listed.
    pub fn data(&self, reading: &Options) -> Result<Data, Error> {
        let files = MemberFiles::list(&self.member_dir(), self.wal_dir.as_deref())?;
        let identity = datadir::raft_identity(&files.wal_dir);
        let member = identity.map(|it| it.member);
        let revision = revision_in(&files.db, reading);
        let voters = self.voters(&files, reading);
        let own_voter =
            voters.iter().flatten().find(|voter| member.is_some() && voter.id == member);
        let is_running = datadir::is_running(&files) == Some(true);
        let has_first_segment = files.segments.iter().any(|(name, _)| name.sequence == 0);
        Ok(Data {
            is_only_bootstrapped: !is_running
                && revision == Some(1)
                && ends_with_bootstrap(&files, reading),
            has_wal_start: has_first_segment || !files.snapfiles.is_empty(),
            peer_urls: own_voter.map(|voter| voter.peer_urls.clone()).unwrap_or_default(),
            has_db: datadir::is_there(&files.db)?,
            has_log: !files.segments.is_empty(),
            is_running,
            cluster: identity.map(|it| it.cluster),
            member,
            revision,
            others: voters.map(|voters| self.others(voters, member)),
        })
    }

    /// Checks that the user who runs etcd may read and write the node's files.
    pub fn missing_permission(&self) -> Option<MissingPermission> {
        let owner = self.owner?;
        let name = self.user.clone().unwrap_or_else(|| format!("{}:{}", owner.uid, owner.gid));
        // A unit or a pod can give its process further groups.
        let user = ServerUser { uid: owner.uid, gid: None, name };

        let files = MemberFiles::list(&self.member_dir(), self.wal_dir.as_deref()).ok()?;
        MissingPermission::find_for_user(&user, &self.data_dir, &files)
    }

    /// Returns the voters in the db of `files`, or else those in the log. Returns `None` if neither
    /// shows any.
    pub(super) fn voters(&self, files: &MemberFiles, reading: &Options) -> Option<Vec<Voter>> {
        let voters = query_db(&files.db, reading, |store| Ok(known_voters::in_db(store)?));
        let voters = voters.filter(|voters| !voters.is_empty()).or_else(|| {
            Some(known_voters::in_log(&self.reading(reading).open_raft_files(files).ok()?))
        });
        voters.filter(|voters| !voters.is_empty()).map(Voter::from_members)
    }

    /// Returns the prefix of Kubernetes' keys, which defaults to `/registry`.
    pub fn prefix(&self) -> &str {
        self.kubernetes_prefix.as_deref().unwrap_or("/registry")
    }

    /// Runs `query` on the node's store, with the WAL applied unless etcd is running. If the store
    /// has revisions that may be uncommitted, `query` also gets the last committed one. Returns
    /// `None` on any failure.
    pub(super) fn query_store<T>(
        &self,
        reading: &Options,
        progress: &dyn Progress,
        query: impl Fn(&Store<'_>, Option<i64>) -> Result<T, Error>,
    ) -> Option<T> {
        query_member(&self.member_dir(), &self.reading(reading), progress, query)
    }

    /// Counts the node's writes after `revision`. Returns `None` if its files are damaged, or etcd
    /// changes them too fast.
    pub fn newer_writes(
        &self,
        revision: i64,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Option<NewerWrites> {
        self.query_store(reading, progress, |store, _| {
            newer_writes(store, self.prefix(), revision, progress)
        })
    }

    /// Checks a data dir that is to become this node's, and returns its cluster and its revision.
    ///
    /// # Errors
    /// If it is incomplete or damaged, if a server uses it, or if it belongs to another member.
    pub fn examine(
        &self,
        data_dir: &Path,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Result<(ClusterId, i64), Error> {
        let checked =
            Input::open_and_run_once(&data_dir.join("member"), reading, progress, |input| {
                input.require_whole()?;
                let store = Store::new(input.sound_db(progress)?);
                let Some(identity) = input.raft_identity(reading).filter(|_| !input.is_running())
                else {
                    return Err(refused(
                        "the data dir has no WAL or is in use by a running server",
                    )
                    .at(data_dir));
                };
                let mut owners = Voter::from_members(known_voters::in_db(&store)?);
                owners.retain(|voter| voter.id == Some(identity.member) && voter.name != self.name);
                if let Some(other) = self.others(owners, None).first() {
                    let why = format!(
                        "this data belongs to {:?}, but this node is {:?}",
                        other.name, self.name
                    );
                    return Err(refused(why).at(data_dir));
                }

                // A leader may still overwrite the end of the log, so only a committed revision
                // counts.
                Ok((
                    identity.cluster,
                    input.committed().revision_committed.unwrap_or(input.revisions()?.compacted),
                ))
            });
        checked.map_err(|error| match error.kind() {
            ErrorKind::Interrupted => error,
            _ => error.with_message_prefix("etcd must not be started with this data"),
        })
    }
}

/// Whether no leader has added an entry to the WAL of `files` since etcd created it on an empty data
/// dir. The entries of a bootstrap have the term 1, and the first election begins the term 2.
fn ends_with_bootstrap(files: &MemberFiles, reading: &Options) -> bool {
    files.segments.len() == 1
        && reading.open_raft_files(files).is_ok_and(|raft| {
            let log = raft.as_log();
            log.restored().is_none() && log.entries.last().is_some_and(|last| last.entry.term == 1)
        })
}

/// Like [`Node::query_store`], for the member dir `member`.
pub(super) fn query_member<T>(
    member: &Path,
    reading: &Options,
    progress: &dyn Progress,
    query: impl Fn(&Store<'_>, Option<i64>) -> Result<T, Error>,
) -> Option<T> {
    if datadir::is_in_use(member) {
        return query_db(&member.join("snap/db"), reading, |store| query(store, None));
    }
    let query =
        |input: &Input| query(&Store::new(input.db()?), input.committed().revision_committed);
    ask_about_few(member, &reading.accepting_loss(), progress, query, |_| false)
        .ok()
        .map(|asked| asked.answer)
}

/// Like [`member::query_db`], with the error type of the jobs.
pub(super) fn query_db<T>(
    path: &Path,
    reading: &Options,
    query: impl Fn(&Store<'_>) -> Result<T, Error>,
) -> Option<T> {
    member::query_db(path, reading, query)
}

/// Returns the revision of the plain db or snapshot `db`, without its WAL, or `None` if it cannot
/// be read.
pub fn revision_in(db: &Path, reading: &Options) -> Option<i64> {
    query_db(db, reading, |store| Ok(KeySpace::open(store)?.current_revision()))
}

/// Counts the writes in `store` after the revision `after`, and names the first of their keys.
/// Routine keys sort last.
fn newer_writes(
    store: &Store<'_>,
    prefix: &str,
    after: i64,
    progress: &dyn Progress,
) -> Result<NewerWrites, Error> {
    const MAX_NAMED_KEYS: usize = 20;

    let space = KeySpace::open(store)?;
    let (revision, mut writes, mut keys) = (space.current_revision(), 0, BTreeSet::new());
    if after < revision {
        scan(
            &space,
            Revisions { from: after + 1, to: revision },
            progress,
            |records| records.map(|record| Ok(record?.kv.key)).collect(),
            |written: Vec<&[u8]>| {
                // The record of a raised revision has no key.
                for key in written.into_iter().filter(|key| !key.is_empty()) {
                    writes += 1;
                    keys.insert((is_routine(prefix, key), key));
                }
                Ok::<(), Error>(())
            },
        )?;
    }

    let named = keys.iter().take(MAX_NAMED_KEYS).map(|(_, key)| KeyName(key.to_vec())).collect();
    Ok(NewerWrites { revision, writes, keys_written: keys.len() as u64, keys: named })
}
