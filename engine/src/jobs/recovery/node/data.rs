//! What a node holds: its cluster, its revision and the other voters, also while etcd writes and if the db is damaged.

use std::{
    collections::BTreeSet,
    path::Path,
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};

use super::{Node, settings::DEFAULT_PEER_URL, unasked::is_routine};
use crate::{
    base::ids::{ClusterId, MemberId},
    base::{limits::Limits, progress::Progress, source::Source},
    error::{Error, ErrorKind},
    input::datadir::{self, MemberFiles},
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
    keyspace::snapshot::Image,
    recovery::diagnose::{MissingPermission, ServerUser},
};

/// A member that votes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Voter {
    /// Its id; settings have none.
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

    pub(super) fn all(members: Vec<Member>) -> Vec<Self> {
        members
            .into_iter()
            .map(|it| Self::new(Some(it.id), it.name, it.peer_urls, it.client_urls))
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
}

/// What a node has after some revision. Compactions may have removed more.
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
    /// Those of `voters` that are not this node, each once. `own` is the member in its WAL.
    pub fn others(&self, voters: Vec<Voter>, own: Option<MemberId>) -> Vec<Voter> {
        let shares = |one: &[String], other: &[String]| one.iter().any(|url| other.contains(url));
        // A restore without flags leaves this member, which no other node can be.
        let is_default = voters.iter().all(|it| it.peer_urls == [DEFAULT_PEER_URL]);
        let mut others: Vec<Voter> = Vec::new();
        for voter in voters.into_iter().filter(|_| !is_default) {
            let is =
                |id, urls| (voter.id.is_some() && voter.id == id) || shares(&voter.peer_urls, urls);
            if !is(own, &self.peer_urls) && !others.iter().any(|it| is(it.id, &it.peer_urls)) {
                others.push(voter);
            }
        }
        others
    }

    /// `reading` for this node's own files, whatever it selects of other inputs.
    pub fn reading(&self, reading: &Options) -> Options {
        Options { wal_dir: self.wal_dir.clone(), ..Options::new(reading.access) }
    }

    /// Looks at the node's files. It reads a few pages of the db, and the log only if those lack the voters.
    ///
    /// # Errors
    /// If a directory cannot be listed.
    pub fn data(&self, reading: &Options) -> Result<Data, Error> {
        let files = MemberFiles::list(&self.member_dir(), self.wal_dir.as_deref())?;
        let identity = datadir::raft_identity(&files.wal_dir);
        let member = identity.map(|it| it.member);
        let revision = revision_in(&files.db, reading);
        let voters = self.voters(&files, reading);
        let own = voters.iter().flatten().find(|voter| member.is_some() && voter.id == member);
        Ok(Data {
            peer_urls: own.map(|voter| voter.peer_urls.clone()).unwrap_or_default(),
            has_db: datadir::is_there(&files.db)?,
            has_log: !files.segments.is_empty(),
            is_running: datadir::is_running(&files) == Some(true),
            cluster: identity.map(|it| it.cluster),
            member,
            revision,
            others: voters.map(|all| self.others(all, member)),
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

    /// The voters that the `files` of a member list.
    pub(super) fn voters(&self, files: &MemberFiles, reading: &Options) -> Option<Vec<Voter>> {
        let voters = glance(&files.db, reading, |store| Ok(known_voters::in_db(store)?));
        let voters = voters.filter(|all| !all.is_empty()).or_else(|| {
            Some(known_voters::in_log(&self.reading(reading).open_raft_files(files).ok()?))
        });
        voters.filter(|all| !all.is_empty()).map(Voter::all)
    }

    /// The prefix of Kubernetes' keys, or else the usual one.
    pub fn prefix(&self) -> &str {
        self.kubernetes_prefix.as_deref().unwrap_or("/registry")
    }

    /// Asks the node's store, with its log unless etcd runs. The `question` also gets the last revision that is known to be committed,
    /// if there are later ones.
    pub(super) fn ask<T>(
        &self,
        reading: &Options,
        progress: &dyn Progress,
        question: impl Fn(&Store<'_>, Option<i64>) -> Result<T, Error>,
    ) -> Option<T> {
        ask_member(&self.member_dir(), &self.reading(reading), progress, question)
    }

    /// Counts the node's writes after `revision`. Returns `None` if its files are damaged, or etcd changes them too fast.
    pub fn newer_writes(
        &self,
        revision: i64,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Option<NewerWrites> {
        self.ask(reading, progress, |store, _| {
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
        let checked = Input::open_and_run_without_retry(
            &data_dir.join("member"),
            reading,
            progress,
            |input| {
                input.require_whole()?;
                let store = Store::new(input.sound_db(progress)?);
                let Some(identity) = input.raft_identity(reading).filter(|_| !input.is_running())
                else {
                    return Err(refused(
                        "the data dir has no WAL or is in use by a running server",
                    )
                    .at(data_dir));
                };
                let mut own = Voter::all(known_voters::in_db(&store)?);
                own.retain(|voter| voter.id == Some(identity.member) && voter.name != self.name);
                if let Some(other) = self.others(own, None).first() {
                    let why = format!(
                        "this data belongs to {:?}, but this node is {:?}",
                        other.name, self.name
                    );
                    return Err(refused(why).at(data_dir));
                }
                // A leader may overrule the end of the log.
                Ok((
                    identity.cluster,
                    input.committed().revision_committed.unwrap_or(input.revisions()?.compacted),
                ))
            },
        );
        checked.map_err(|error| match error.kind() {
            ErrorKind::Interrupted => error,
            _ => error.with_message_prefix("etcd must not be started with this data"),
        })
    }
}

/// Like [`Node::ask`], for the member dir `member`.
pub(super) fn ask_member<T>(
    member: &Path,
    reading: &Options,
    progress: &dyn Progress,
    question: impl Fn(&Store<'_>, Option<i64>) -> Result<T, Error>,
) -> Option<T> {
    if datadir::is_in_use(member) {
        return glance(&member.join("snap/db"), reading, |store| question(store, None));
    }
    let question =
        |input: &Input| question(&Store::new(input.db()?), input.committed().revision_committed);
    ask_about_few(member, reading, progress, question, |_| false).ok().map(|asked| asked.answer)
}

/// Asks the db at `path` without its log. The answer counts only if no commit came between.
pub(super) fn glance<T>(
    path: &Path,
    reading: &Options,
    question: impl Fn(&Store<'_>) -> Result<T, Error>,
) -> Option<T> {
    const ATTEMPTS: usize = 10;
    // An answer that takes long never fits between two commits.
    let end = Instant::now() + Duration::from_secs(2);
    let attempts =
        (0..ATTEMPTS).take_while(|attempt| *attempt == 0 || Instant::now() < end).map(|_| {
            let source = Source::open(path, reading.access).ok()?;
            let db = Image::of_member(source.bytes()).db(Limits::default()).ok();
            let answer = db.and_then(|db| question(&Store::new(db)).ok());
            source.check().ok().map(|()| answer)
        });
    attempts.flatten().next()?
}

/// The revision of the plain db or snapshot `db`, without its WAL. Returns `None` if it cannot be read.
pub fn revision_in(db: &Path, reading: &Options) -> Option<i64> {
    glance(db, reading, |store| Ok(KeySpace::open(store)?.current_revision()))
}

fn newer_writes(
    store: &Store<'_>,
    prefix: &str,
    after: i64,
    progress: &dyn Progress,
) -> Result<NewerWrites, Error> {
    const NAMED: usize = 20;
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
    let named = keys.iter().take(NAMED).map(|(_, key)| KeyName(key.to_vec())).collect();
    Ok(NewerWrites { revision, writes, keys_written: keys.len() as u64, keys: named })
}
