//! Compares each backup with the one before it of the same cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use super::{Backup, Onset, Shelf, Trace, Traced, Version};
use crate::{
    base::{finding::Severity, ids::MemberId, time::Time},
    error::{Error, ErrorKind},
    input::member,
    jobs::{Answered, Input, KeyName, find::Unopened, kube_history::ObjectName},
    keyspace::schema::{Store, members::members},
};

/// What one backup has. `V` is the content of a key.
pub(super) struct State<V> {
    pub revision: i64,
    pub members: BTreeSet<MemberId>,
    pub keys: BTreeMap<KeyName, Seen<V>>,
    /// Keys that it may have, although `keys` lacks them.
    pub unknown: BTreeSet<KeyName>,
    pub unopened: Vec<Unopened>,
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
        Self { revision, members, keys, unknown, unopened }
    }

    pub fn of(input: &Input, revision: i64) -> Result<Self, Error> {
        let members = members(&Store::new(input.db()?))?;
        Ok(Self::new(revision, members.records.iter().map(|member| member.id).collect()))
    }
}

/// Describes the content of a key, given the one before it. Returns `None` if both are the same.
type Describe<'d, V, T> = &'d dyn Fn(&KeyName, Option<&V>, &V) -> Option<T>;

/// Reads each backup of `shelf`. One that fails is a gap.
pub(super) fn follow<V, T>(
    shelf: &Shelf,
    read: impl Fn(&Path, &member::Options) -> Result<Answered<State<V>>, Error>,
    describe: Describe<'_, V, T>,
) -> Result<Traced<T>, Error> {
    let (mut backups, mut clusters) = (Vec::new(), Vec::<Cluster<V, T>>::new());
    for (at, (time, item)) in shelf.items.iter().enumerate() {
        let path = &item.deltas().last().unwrap_or(&item.file).path;
        let mut backup = Backup::unread(path.clone(), Some(*time));
        match whole(read(&item.file.path, &item.reading(&shelf.options.reading)))? {
            Ok(mut state) => {
                let place = clusters.iter().position(|it| it.has(&state)).unwrap_or(clusters.len());
                clusters.extend((place == clusters.len()).then(|| Cluster::new(place + 1)));
                let cluster = &mut clusters[place];
                (backup.revision, backup.cluster) = (Some(state.revision), Some(cluster.number));
                backup.goes_back = state.revision < cluster.revision;
                backup.unopened = std::mem::take(&mut state.unopened);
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

/// Returns the state, or why the backup is a gap. A state that lacks its end could lack any key.
fn whole<S>(read: Result<Answered<S>, Error>) -> Result<Result<S, String>, Error> {
    match read {
        Err(error) if error.kind() == ErrorKind::Interrupted => Err(error),
        Err(error) => Ok(Err(format!("{error:?}"))),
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
        Self { path, time, revision, cluster, goes_back: false, gap, unopened }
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

impl<V, T> Cluster<V, T> {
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

impl<V, T> Life<V, T> {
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
                content,
            });
        } else if let Some(same) = versions.last_mut() {
            (same.last, same.last_revision) = (last, last_revision);
        }
        self.content = Some(now);
    }

    fn end(&mut self, backup: usize) {
        if let Some(last) = self.content.take().and(self.trace.versions.last_mut()) {
            last.gone = Some(backup);
        }
    }
}
