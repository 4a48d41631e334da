//! Compares each backup with the one before it of the same cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use super::{Backup, Onset, Shelf, Trace, Traced, Version};
use crate::{
    base::{finding::Severity, ids::MemberId, progress::Progress, time::Time},
    error::{Cause, Error, ErrorKind},
    input::member,
    jobs::{Answered, Input, KeyName, find::Unopened, kube_history::ObjectName},
    keyspace::schema::{Store, members::members},
    keyspace::snapshot,
};

/// What one backup has. `V` is the content of a key.
pub(super) struct State<V> {
    pub revision: i64,
    pub members: BTreeSet<MemberId>,
    pub keys: BTreeMap<KeyName, Seen<V>>,
    /// Keys that it may have, although `keys` lacks them.
    pub unknown: BTreeSet<KeyName>,
    pub unopened: Vec<Unopened>,
    pub lacks_namespace: bool,
    /// The backup, unless only its index was read.
    input: Option<Input>,
}

/// The content of a key.
pub(super) trait Content {
    /// Whether it is known that an API server encrypted it.
    fn is_encrypted(&self) -> bool {
        false
    }
}

/// One key in one backup.
pub(super) struct Seen<V> {
    pub object: Option<ObjectName>,
    /// Revisions in order, each with the content that it wrote, or `None` for a deletion. The last one is the final state.
    pub writes: Vec<(i64, Option<V>)>,
}

impl<V> State<V> {
    pub fn new(revision: i64, members: BTreeSet<MemberId>) -> Self {
        let (keys, unknown, unopened) = Default::default();
        Self { revision, members, keys, unknown, unopened, lacks_namespace: false, input: None }
    }

    pub fn of(input: &Input, revision: i64) -> Result<Self, Error> {
        let members = members(&Store::new(input.db()?))?;
        let members = members.records.iter().map(|member| member.id).collect();
        Ok(Self { input: Some(Input(input.0.clone())), ..Self::new(revision, members) })
    }
}

/// Describes the content of a key, given the one before it. Returns `None` if both are the same.
type Describe<'d, V, T> = &'d dyn Fn(&KeyName, Option<&V>, &V) -> Option<T>;

/// Reads each backup of `shelf`. One that fails is a gap.
pub(super) fn follow<V: Content, T>(
    shelf: &Shelf,
    progress: &dyn Progress,
    read: impl Fn(&Path, &member::Options) -> Result<Answered<State<V>>, Error>,
    describe: Describe<'_, V, T>,
) -> Result<Traced<T>, Error> {
    let (mut backups, mut clusters) = (Vec::new(), Vec::<Cluster<V, T>>::new());
    for (at, (time, item)) in shelf.items.iter().enumerate() {
        let path = &item.deltas().last().unwrap_or(&item.file).path;
        let mut backup = Backup::unread(path.clone(), Some(*time));
        let answered = read(&item.file.path, &item.reading(&shelf.options.reading));
        match whole(answered.and_then(|it| checked(it, &clusters, describe, progress)))? {
            Ok(mut state) => {
                let place = clusters.iter().position(|it| it.has(&state)).unwrap_or(clusters.len());
                clusters.extend((place == clusters.len()).then(|| Cluster::new(place + 1)));
                let cluster = &mut clusters[place];
                (backup.revision, backup.cluster) = (Some(state.revision), Some(cluster.number));
                backup.goes_back = state.revision < cluster.revision;
                backup.unopened = std::mem::take(&mut state.unopened);
                backup.lacks_namespace = state.lacks_namespace;
                cluster.add(at, state, describe);
            }
            Err(why) => {
                backup.gap = Some(why);
                clusters.iter_mut().for_each(|cluster| cluster.unknown = None);
            }
        }
        backups.push(backup);
    }
    backups.extend(shelf.unread.iter().map(|(path, why)| Backup {
        gap: Some((*why).to_owned()),
        ..Backup::unread(path.clone(), None)
    }));
    let lives = clusters.into_iter().flat_map(|cluster| cluster.lives.into_values());
    let traces = lives.map(|life| life.trace).filter(|it| !it.versions.is_empty()).collect();
    let companions = shelf.companions.clone();
    Ok(Traced { final_states_only: !shelf.options.past, backups, companions, traces })
}

/// Checks the SHA-256 of a backup in which keys are absent, gone or changed, because damage looks the same.
fn checked<V: Content, T>(
    mut read: Answered<State<V>>,
    clusters: &[Cluster<V, T>],
    describe: Describe<'_, V, T>,
    progress: &dyn Progress,
) -> Result<Answered<State<V>>, Error> {
    let Some(input) = read.answer.input.take() else { return Ok(read) };
    let state = &read.answer;
    let cluster = clusters.iter().find(|it| it.has(state));
    if state.keys.is_empty() || cluster.is_some_and(|it| it.loses_version(state, describe)) {
        read.state.remarks.extend(input.digest_damage(progress)?);
        input.settle()?;
    }
    Ok(read)
}

/// The text of an error. That of damage only counts its findings, so the first one is added.
fn reason(error: &Error) -> String {
    let first = match error.cause() {
        Cause::Snapshot(snapshot::Error::Damaged { findings }) => findings.first(),
        _ => None,
    };
    first.map_or_else(|| format!("{error:?}"), |first| format!("{error:?}: {}", first.message))
}

/// Returns the state, or why the backup is a gap. A state that lacks its end could lack any key.
fn whole<S>(read: Result<Answered<S>, Error>) -> Result<Result<S, String>, Error> {
    match read {
        Err(error) if error.kind() == ErrorKind::Interrupted => Err(error),
        Err(error) => Ok(Err(reason(&error))),
        Ok(Answered { answer, state, .. }) => {
            let damage = state.remarks.into_iter().find(|it| it.severity == Severity::Damage);
            let why = state.lacking.map(|it| it.to_string()).or(damage.map(|it| it.message));
            Ok(why.map_or(Ok(answer), Err))
        }
    }
}

impl Backup {
    fn unread(path: PathBuf, time: Option<Time>) -> Self {
        let (revision, cluster, gap, unopened) = Default::default();
        Self {
            path,
            time,
            revision,
            cluster,
            goes_back: false,
            gap,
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
    lives: BTreeMap<KeyName, Life<V, T>>,
}

struct Life<V, T> {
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
            lives: BTreeMap::new(),
        }
    }

    fn has(&self, state: &State<V>) -> bool {
        let (ours, theirs) = (&self.members, &state.members);
        ours.is_empty() || theirs.is_empty() || !ours.is_disjoint(theirs)
    }

    /// Whether a key is gone or changed in `state`.
    fn loses_version(&self, state: &State<V>, describe: Describe<'_, V, T>) -> bool {
        self.lives.iter().filter(|(_, life)| life.content.is_some()).any(|(key, life)| {
            let now = state.keys.get(key).and_then(|seen| seen.writes.last()?.1.as_ref());
            now.is_none_or(|now| describe(key, life.content.as_ref(), now).is_some())
        })
    }

    fn add(&mut self, backup: usize, state: State<V>, describe: Describe<'_, V, T>) {
        for (key, life) in &mut self.lives {
            if !state.keys.contains_key(key) && !state.unknown.contains(key) {
                life.end(backup);
            }
        }
        let shown_to = if state.revision < self.revision { 0 } else { self.revision };
        for (key, Seen { object, writes }) in state.keys {
            let mut was_absent = self.unknown.as_ref().is_some_and(|keys| !keys.contains(&key));
            let life = self.lives.entry(key.clone()).or_insert_with(|| {
                let trace = Trace { key, object, cluster: self.number, versions: Vec::new() };
                Life { trace, content: None }
            });
            let mut writes = writes.into_iter().peekable();
            while let Some((revision, content)) = writes.next() {
                let until = writes.peek().map(|(next, _)| next.saturating_sub(1));
                if revision <= shown_to && until.is_some() {
                    continue;
                }
                was_absent |= content.is_none();
                match content {
                    Some(content) => life.see((backup, until), content, was_absent, describe),
                    None => life.end(backup),
                }
            }
        }
        self.members.extend(state.members);
        (self.revision, self.unknown) = (state.revision, Some(state.unknown));
    }
}

impl<V: Content, T> Life<V, T> {
    fn see(
        &mut self,
        (last, last_revision): (usize, Option<i64>),
        now: V,
        was_absent: bool,
        describe: Describe<'_, V, T>,
    ) {
        let change = match self.content {
            Some(_) => Onset::Changed,
            None if was_absent => Onset::Appeared,
            None => Onset::FirstSeen,
        };
        let versions = &mut self.trace.versions;
        if let Some(content) = describe(&self.trace.key, self.content.as_ref(), &now) {
            versions.push(Version {
                change,
                first: last,
                last,
                last_revision,
                gone: None,
                is_encrypted: now.is_encrypted(),
                content,
            });
        } else if let Some(same) = versions.last_mut() {
            (same.last, same.last_revision) = (last, last_revision);
            same.is_encrypted = now.is_encrypted();
        }
        self.content = Some(now);
    }

    fn end(&mut self, backup: usize) {
        if let Some(last) = self.content.take().and(self.trace.versions.last_mut()) {
            last.gone = Some(backup);
        }
    }
}
