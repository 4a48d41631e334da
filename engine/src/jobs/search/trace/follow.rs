//! Compares each backup with the one before it of the same cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use super::{Backup, Onset, Shelf, Trace, Traced, Version, lineage::Lineages};
use crate::{
    base::os::{FlattenedError, SystemFault},
    base::{ids::MemberId, progress::Progress, time::Time},
    error::{Cause, Error, ErrorKind},
    input::member,
    input::timelines::may_share_members,
    jobs::{
        Answered, Input, KeyName,
        backup::catalog::Bombs,
        find::{Unopened, strays},
        kube_history::ObjectName,
    },
    keyspace::schema::{Store, members::members},
    keyspace::snapshot,
};

/// The traced keys and other facts of one backup. `V` is the content of a key.
pub(super) struct BackupState<V> {
    pub revision: i64,
    pub members: BTreeSet<MemberId>,
    pub keys: BTreeMap<KeyName, KeyWrites<V>>,
    /// Keys that the backup may have, although `keys` lacks them.
    pub unknown: BTreeSet<KeyName>,
    /// Keys of earlier backups that it has, whether or not they match a search.
    pub existing: BTreeSet<KeyName>,
    pub unopened: Vec<Unopened>,
    pub lacks_namespace: bool,
    /// The backup, unless only its index was read.
    input: Option<Input>,
}

/// The content of a key.
pub(super) trait Content {
    /// Returns whether it is known that an API server encrypted it.
    fn is_encrypted(&self) -> bool {
        false
    }

    /// Returns whether a client would read it, if it is the last one of its backup.
    fn is_current(&self) -> bool {
        true
    }
}

/// The writes of one key in one backup.
pub(super) struct KeyWrites<V> {
    pub object: Option<ObjectName>,
    /// Revisions in order, each with the content that it wrote, or `None` for a deletion. The last
    /// one is the final state.
    pub writes: Vec<(i64, Option<V>)>,
}

impl<V> BackupState<V> {
    pub fn new(revision: i64, members: BTreeSet<MemberId>) -> Self {
        let (keys, unknown, existing, unopened) = Default::default();
        Self {
            revision,
            members,
            keys,
            unknown,
            existing,
            unopened,
            lacks_namespace: false,
            input: None,
        }
    }

    /// Creates a state without keys, with the members that the db of `input` lists.
    pub fn of(input: &Input, revision: i64) -> Result<Self, Error> {
        let members = members(&Store::new(input.db()?))?;
        let members = members.records.iter().map(|member| member.id).collect::<BTreeSet<_>>();
        Ok(Self { input: Some(Input::from(input.opened.clone())), ..Self::new(revision, members) })
    }
}

/// Describes the content of a key, given the one before it. Returns `None` if both are the same.
type Describe<'d, V, T> = &'d dyn Fn(&KeyName, Option<&V>, &V) -> Option<T>;

/// Reads one backup.
type Read<'r, V> = &'r dyn Fn(&Path, &member::Options) -> Result<Answered<BackupState<V>>, Error>;

/// Reads each backup of `shelf` and traces its keys. A backup that cannot be read becomes a gap.
///
/// Reading a backup can reveal its members or show that it is a gap, which can change the
/// assignment of backups to clusters. In that case, all backups are read again.
pub(super) fn follow<V: Content, T>(
    shelf: &Shelf,
    progress: &dyn Progress,
    read: impl Fn(&Path, &member::Options) -> Result<Answered<BackupState<V>>, Error>,
    describe: Describe<'_, V, T>,
) -> Result<Traced<T>, Error> {
    let mut lineages = Lineages::new(shelf, progress);
    let mut follower = Follower {
        shelf,
        progress,
        read: &read,
        describe,
        members: shelf.members.iter().cloned().enumerate().collect(),
        gaps: BTreeMap::new(),
        strays: BTreeMap::new(),
    };
    loop {
        let assumed = lineages.assign(&follower.members);
        let traced = follower.read_all(&assumed)?;
        let numbers = lineages.assign(&follower.members);
        progress.go_on()?;
        if numbers.iter().all(|(backup, number)| assumed.get(backup) == Some(number)) {
            return Ok(traced);
        }
    }
}

/// Reads the backups, and keeps what is known about them between passes, by their indexes.
struct Follower<'f, V, T> {
    shelf: &'f Shelf,
    progress: &'f dyn Progress,
    read: Read<'f, V>,
    describe: Describe<'f, V, T>,
    /// The members of each backup that is not a gap.
    members: BTreeMap<usize, BTreeSet<MemberId>>,
    gaps: BTreeMap<usize, Gap>,
    /// The data beside the members in tar and zip archives, and why it is not read. For plain
    /// directories, the shelf lists such data itself.
    strays: BTreeMap<PathBuf, Gap>,
}

impl<V: Content, T> Follower<'_, V, T> {
    /// Reads all backups once, the oldest first. `cluster_numbers` has the cluster of each backup
    /// that is not a gap.
    fn read_all(&mut self, cluster_numbers: &BTreeMap<usize, usize>) -> Result<Traced<T>, Error> {
        let shelf = self.shelf;
        let (mut backups, mut clusters) = (Vec::new(), BTreeMap::new());
        let mut bombs = Bombs::default();
        for (index, (time, item)) in shelf.items.iter().enumerate() {
            let path = &item.deltas().last().unwrap_or(&item.file).path;
            let mut backup = Backup::unread(path.clone(), Some(*time));
            if let Some(&number) = cluster_numbers.get(&index) {
                let cluster = clusters.entry(number).or_insert_with(|| Cluster::new(number));
                let answered = (self.read)(&item.file.path, &item.reading(&shelf.options.reading));
                let answered = match answered.inspect_err(|error| bombs.count(error)) {
                    Err(error) if bombs.are_too_many() => {
                        return Err(error.with_message_prefix(
                            "the search stopped because too many compressed files expand beyond the size limit",
                        ));
                    }
                    answered => answered,
                };
                match state_or_gap(path, answered.and_then(|it| self.note_strays(it)))? {
                    Ok(mut state) => {
                        (backup.revision, backup.cluster) = (Some(state.revision), Some(number));
                        backup.goes_back = state.revision < cluster.revision;
                        backup.has_new_members =
                            !may_share_members(&cluster.members, &state.members);
                        backup.unopened = std::mem::take(&mut state.unopened);
                        backup.lacks_namespace = state.lacks_namespace;
                        self.members.insert(index, state.members.clone());
                        cluster.add(index, state, self.describe);
                    }
                    Err(why) => self.add_gap(index, why),
                }
            }
            if let Some(gap) = self.gaps.get(&index) {
                backup = backup.with_gap(gap.clone());
                // The gap may belong to any cluster and may have any key.
                clusters.values_mut().for_each(|cluster| cluster.unknown = None);
            }
            backups.push(backup);
        }

        let unread = shelf
            .unread
            .iter()
            .map(|(path, why)| (path.clone(), Gap::new((*why).to_owned(), None)));
        let as_gap = |(path, why)| Backup::unread(path, None).with_gap(why);
        backups.extend(unread.chain(self.strays.clone()).map(as_gap));

        let trackers = clusters.into_values().flat_map(|cluster| cluster.trackers.into_values());
        let traces =
            trackers.map(|tracker| tracker.trace).filter(|it| !it.versions.is_empty()).collect();
        let companions = shelf.companions.clone();
        Ok(Traced { final_states_only: !shelf.options.past, backups, companions, traces })
    }

    fn add_gap(&mut self, backup: usize, why: Gap) {
        self.members.remove(&backup);
        self.gaps.insert(backup, why);
    }

    /// Notes the data that lies beside a member in a tar or zip file.
    fn note_strays(
        &mut self,
        mut read: Answered<BackupState<V>>,
    ) -> Result<Answered<BackupState<V>>, Error> {
        if let Some(input) = read.answer.input.take().filter(|it| it.is_packed_member()) {
            let entries = strays::list(&input, true, self.progress)?;
            let entries = entries.iter().filter(|it| !it.is_left_by_server());
            self.strays.extend(
                entries.map(|it| {
                    (it.path.clone(), Gap::new(strays::skip_reason(it), it.read_fault()))
                }),
            );
        }
        Ok(read)
    }
}

/// Why a backup was not read.
#[derive(Clone)]
struct Gap {
    message: String,
    /// The same without the path of the backup.
    cause: FlattenedError,
}

impl Gap {
    fn new(message: String, fault: Option<SystemFault>) -> Self {
        Self { cause: FlattenedError::new(message.clone(), fault), message }
    }

    fn of_error(backup: &Path, error: &Error) -> Self {
        // The message about a damaged snapshot only counts its findings, so the first one is added.
        let finding = match error.cause() {
            Cause::Snapshot(snapshot::Error::Damaged { findings }) => findings.first(),
            _ => None,
        };
        let detail = finding.map(|finding| format!(": {}", finding.message)).unwrap_or_default();
        let cause =
            FlattenedError::new(error.message_without(backup) + &detail, SystemFault::of(error));
        Self { message: format!("{error:?}{detail}"), cause }
    }
}

/// Returns the state, or why the backup is a gap. A damaged or incomplete backup is a gap too,
/// because it could lack any key. The outer error is an interruption.
fn state_or_gap<S>(
    backup: &Path,
    read: Result<Answered<S>, Error>,
) -> Result<Result<S, Gap>, Error> {
    match read {
        Err(error) if error.kind() == ErrorKind::Interrupted => Err(error),
        Err(error) => Ok(Err(Gap::of_error(backup, &error))),
        Ok(Answered { answer, state, .. }) => {
            let why = state.first_loss().map(|loss| loss.message.clone());
            Ok(why.map_or(Ok(answer), |why| Err(Gap::new(why, None))))
        }
    }
}

impl Backup {
    fn with_gap(self, gap: Gap) -> Self {
        Self { gap: Some(gap.message), gap_cause: Some(gap.cause), ..self }
    }

    /// Creates the entry of a backup of which only the path and the time are known.
    fn unread(path: PathBuf, time: Option<Time>) -> Self {
        let (revision, cluster, gap, unopened) = Default::default();
        Self {
            path,
            time,
            revision,
            cluster,
            has_new_members: false,
            goes_back: false,
            gap,
            gap_cause: None,
            unopened,
            lacks_namespace: false,
        }
    }
}

/// What the backups of one cluster have shown so far.
struct Cluster<V, T> {
    number: usize,
    members: BTreeSet<MemberId>,
    revision: i64,
    /// The keys of which the last backup says nothing; `None` for all.
    unknown: Option<BTreeSet<KeyName>>,
    trackers: BTreeMap<KeyName, KeyTracker<V, T>>,
}

/// The trace of one key while it is being built.
struct KeyTracker<V, T> {
    trace: Trace<T>,
    /// The content when the key was last seen, unless it is gone.
    content: Option<V>,
}

impl<V: Content, T> Cluster<V, T> {
    fn new(number: usize) -> Self {
        Self {
            number,
            members: BTreeSet::new(),
            revision: 0,
            unknown: None,
            trackers: BTreeMap::new(),
        }
    }

    /// Adds the next backup of this cluster. Ends the versions of the keys that it lacks, and
    /// records the writes of the keys that it has.
    fn add(&mut self, backup: usize, state: BackupState<V>, describe: Describe<'_, V, T>) {
        for (key, tracker) in &mut self.trackers {
            let existed = tracker.content.as_ref().is_some_and(V::is_current);
            let current = state.keys.get(key).and_then(|seen| seen.writes.last()?.1.as_ref());
            let exists = current.is_some_and(V::is_current) || state.existing.contains(key);
            tracker.trace.is_deleted = !exists && (existed || tracker.trace.is_deleted);
            if !state.keys.contains_key(key) && !state.unknown.contains(key) {
                tracker.mark_gone(backup);
            }
        }

        // The previous backup has covered the writes up to its revision, unless the revision went
        // back.
        let covered_revision = if state.revision < self.revision { 0 } else { self.revision };
        for (key, KeyWrites { object, writes }) in state.keys {
            let mut was_absent = self.unknown.as_ref().is_some_and(|keys| !keys.contains(&key));
            let tracker = self.trackers.entry(key.clone()).or_insert_with(|| {
                let trace = Trace {
                    key,
                    object,
                    cluster: self.number,
                    versions: Vec::new(),
                    is_deleted: false,
                };
                KeyTracker { trace, content: None }
            });
            let mut writes = writes.into_iter().peekable();
            while let Some((revision, content)) = writes.next() {
                let until = writes.peek().map(|(next, _)| next.saturating_sub(1));
                if revision <= covered_revision && until.is_some() {
                    continue;
                }
                was_absent |= content.is_none();
                match content {
                    Some(content) => {
                        tracker.observe((backup, until), content, was_absent, describe)
                    }
                    None => tracker.mark_gone(backup),
                }
            }
        }

        self.members.extend(state.members);
        (self.revision, self.unknown) = (state.revision, Some(state.unknown));
    }
}

impl<V: Content, T> KeyTracker<V, T> {
    /// Records that the backup `last` has the content `current`. This starts a new version if
    /// `describe` finds a difference, and extends the last version otherwise.
    fn observe(
        &mut self,
        (last, last_revision): (usize, Option<i64>),
        current: V,
        was_absent: bool,
        describe: Describe<'_, V, T>,
    ) {
        let change = match self.content {
            Some(_) => Onset::Changed,
            None if was_absent => Onset::Appeared,
            None => Onset::FirstSeen,
        };
        let versions = &mut self.trace.versions;
        if let Some(content) = describe(&self.trace.key, self.content.as_ref(), &current) {
            versions.push(Version {
                change,
                first: last,
                last,
                last_revision,
                gone: None,
                is_encrypted: current.is_encrypted(),
                content,
            });
        } else if let Some(same) = versions.last_mut() {
            (same.last, same.last_revision) = (last, last_revision);
            same.is_encrypted = current.is_encrypted();
        }
        self.content = Some(current);
    }

    /// Records that `backup` lacks the key, unless the key was already gone.
    fn mark_gone(&mut self, backup: usize) {
        if let Some(last) = self.content.take().and(self.trace.versions.last_mut()) {
            last.gone = Some(backup);
        }
    }
}
