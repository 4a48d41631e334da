//! Applies the entries of a run to one of its bases.

use std::{ops::RangeInclusive, sync::Arc};

use super::{Moment, changes::Joined};
use crate::{
    base::{finding::Purpose, limits::Limits, progress::Progress, source::Source, time::Time},
    formats::{bolt, pb::entry::Decoded},
    input::continuous::{Base, Clocks, Log, Run, STEP, Stop},
    input::datadir::{Located, RaftIdentity},
    input::member::{
        Error, Opened, Options,
        open::{not_applied, open_file, without_digest},
    },
    input::replay::{self, Content, Line, State},
    keyspace::{
        schema::{
            MetaRecords, Store,
            meta::{self, Version},
        },
        snapshot::Image,
    },
};

/// Revisions, with the earliest and the latest time at which they were written.
pub(crate) type Times = Vec<(RangeInclusive<i64>, (Time, Time))>;

/// The moment of an archive that a state shows.
#[derive(Clone, Debug)]
pub(crate) struct Archived {
    pub moment: Option<Moment>,
    pub identity: Option<RaftIdentity>,
    /// Raft index of its last entry.
    pub index: u64,
    pub revision: i64,
    /// No moment of the archive has a higher revision, in any history.
    pub highest: i64,
    /// Number of entries after the base.
    pub applied: u64,
    /// The compaction mark of the base. The state still has all later records.
    pub base_compacted: i64,
    /// Set if the state has the changes of several bases.
    pub joined: Option<Joined>,
    pub(super) times: Arc<Times>,
    /// When its last entry was written, unless that is in the base.
    pub(super) last: Option<(Time, Time)>,
    /// When the next entry was written, if that was read.
    pub(super) next: Option<(Time, Time)>,
    /// No later entry was committed before this time.
    pub(super) current: Time,
    /// The damage that ended the replay before its goal.
    pub lost: Option<String>,
    /// Names the first entry whose time runs backwards, if no known step of a clock explains it.
    pub backwards: Option<String>,
    /// All runs of the archive, the oldest first.
    pub runs: Arc<[Run]>,
    /// Whether the archive ends before the wanted time, and a WAL goes on, whose entries have no measured times.
    pub time_is_in_wal: bool,
}

impl Archived {
    /// The newest revision that was certainly written by `time`, which is not before the base.
    pub fn known_by(&self, time: Time) -> i64 {
        let later = self.times.iter().find(|(_, (_, latest))| *latest > time);
        later.map_or(self.revision, |(revisions, _)| revisions.start() - 1)
    }

    /// The earliest and the latest time of `revision`, unless it is in the base.
    pub fn written(&self, revision: i64) -> Option<(Time, Time)> {
        let (revisions, written) = self
            .times
            .get(self.times.partition_point(|(revisions, _)| *revisions.end() < revision))?;
        revisions.contains(&revision).then_some(*written)
    }
}

/// Where a replay ends: at the first of the two, or else with the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Goal {
    pub index: Option<u64>,
    pub moment: Option<Moment>,
}

impl Goal {
    pub(super) fn allows(&self, base: &Base) -> bool {
        self.index.is_none_or(|index| base.index <= index)
            && self.moment.is_none_or(|moment| match moment {
                // A base at this revision may have later leases, users and compactions.
                Moment::Revision(revision) => base.revision < revision,
                Moment::At(time) | Moment::Before(time) => base.time <= time,
            })
    }

    pub(super) fn is_reached(&self, state: &Archived) -> bool {
        self.index.is_some_and(|index| state.index >= index)
            || self.moment.is_some_and(|moment| match moment {
                Moment::Revision(revision) => state.revision >= revision,
                Moment::At(time) => state.current > time,
                Moment::Before(time) => {
                    state.current >= time || state.next.is_some_and(|(_, latest)| latest > time)
                }
            })
    }
}

/// A base, and the folders of its run.
#[derive(Clone, Debug)]
pub(crate) struct Start {
    pub run: Run,
    pub base: Base,
    pub folders: Arc<[u64]>,
    /// Corrects the times. Only a question about a time needs that.
    pub clocks: Arc<Clocks>,
}

impl Start {
    pub fn new(run: &Run, base: Base, folders: Arc<[u64]>) -> Self {
        Self { run: run.clone(), base, folders, clocks: Arc::default() }
    }

    /// The base with its corrected time, which is not that in its name.
    pub(super) fn dated(&self) -> Base {
        Base { time: self.clocks.latest(&self.run, self.base.index, self.base.time), ..self.base }
    }

    /// The bases of `run`, the oldest first.
    pub fn all(run: &Run, options: &Options) -> Result<Vec<Self>, Error> {
        let contents = run
            .contents(&options.unpacking)
            .map_err(|error| Error::of_archive(&run.path, error))?;
        let folders = Arc::<[u64]>::from(contents.folders);
        Ok(contents
            .bases
            .into_iter()
            .map(|base| Self::new(run, base, Arc::clone(&folders)))
            .collect())
    }

    /// Replays up to `goal`, or as far as the log goes. A damaged base is [`Error::Unusable`].
    pub fn replay(
        &self,
        goal: Goal,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<(Opened, Archived), Error> {
        let (source, identity) = self.open_base(options, progress)?;
        let Base { index, revision, .. } = self.base;
        let mut reached = Archived {
            moment: goal.moment,
            identity,
            index,
            revision,
            highest: revision,
            applied: 0,
            joined: None,
            times: Arc::default(),
            last: None,
            next: None,
            current: self
                .clocks
                .earliest(&self.run, index, self.run.started)
                .min(self.dated().time),
            lost: None,
            backwards: None,
            runs: Arc::from([self.run.clone()]),
            time_is_in_wal: false,
            base_compacted: -1,
        };
        let db = Image::without_trailer(source.bytes()).db(Limits::default())?;
        progress.begin("keys", db.bytes_in_file());
        let mut state = State::load(&Store::new(db), Line::V3_4, progress)
            .map_err(|error| self.failed(error))?;
        reached.base_compacted = state.keys().compact_revision();
        self.apply(&mut state, &mut reached, goal, options, progress)?;
        let patched = (reached.applied > 0).then(|| replay::patch(&db, state)).transpose();
        let source = match patched.map_err(|error| self.failed(error))? {
            Some(patched) => {
                source.overlaid(patched.offset, &patched.writes()).map_err(not_applied)?
            }
            None => source,
        };
        let source = self.downgraded(source)?;
        Ok((Opened::alone(Located::file(&self.base.path(&self.run)), source), reached))
    }

    /// In a downgrade, a member lowers its storage version to the cluster's without a log entry. The older release needs that.
    fn downgraded(&self, source: Source) -> Result<Source, Error> {
        let db = Image::without_trailer(source.bytes()).db(Limits::default())?;
        let records = MetaRecords::read(&Store::new(db))?.0;
        let storage = records.storage_version.as_deref().and_then(Version::parse);
        let is_lower = |it: Version| (it.major, it.minor) >= (3, 6) && Some(it) < storage;
        let Some(lower) =
            records.cluster_version.filter(|it| Version::parse(it).is_some_and(is_lower))
        else {
            return Ok(source);
        };
        let content = Content {
            meta: vec![(meta::STORAGE_VERSION, lower.into_bytes())],
            ..Content::default()
        };
        let patched = replay::patch_with(&db, content).map_err(|error| self.failed(error))?;
        source.overlaid(patched.offset, &patched.writes()).map_err(not_applied)
    }

    fn apply(
        &self,
        state: &mut State<'_>,
        reached: &mut Archived,
        goal: Goal,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        let mut log = Log::after(reached.index, &self.run, &self.folders, &options.unpacking);
        let (Self { run, clocks, .. }, mut times) = (self, Times::new());
        // The last time that the writer's clock has shown.
        let mut shown = Time::from_seconds(0);
        'log: while !goal.is_reached(reached) {
            progress.go_on()?;
            let block = match log.next_block() {
                Ok(Some(block)) => block,
                Ok(None) => break,
                Err(Stop::Failed(path, error)) => return Err(Error::of_archive(&path, error)),
                Err(Stop::Lost(why)) => {
                    reached.lost = Some(why);
                    break;
                }
            };
            state.restart_as(block.line);
            let known = reached.index;
            for mut entry in block.entries().filter(|entry| entry.index > known) {
                let (index, (earliest, latest)) = (entry.index, entry.written);
                if shown.since(latest) > STEP && !clocks.went_back(run, reached.index) {
                    reached.backwards.get_or_insert_with(|| format!(
                        "the archiver's clock ran backwards from {shown} to {latest} before entry {index}, so later timestamps may be wrong"
                    ));
                    if matches!(goal.moment, Some(Moment::Before(_))) {
                        break 'log;
                    }
                }
                shown = latest;
                entry.written =
                    (clocks.earliest(run, index, earliest), clocks.latest(run, index, latest));
                (reached.current, reached.next) = (entry.written.0, Some(entry.written));
                if goal.is_reached(reached) {
                    break 'log;
                }
                let decoded = Decoded::new(entry.kind, entry.data);
                state
                    .apply(entry.index, entry.term, &decoded)
                    .map_err(|error| self.failed(error))?;
                let revision = state.keys().revision();
                match times.last_mut() {
                    _ if revision == reached.revision => {}
                    Some((revisions, written)) if *written == entry.written => {
                        *revisions = *revisions.start()..=revision
                    }
                    _ => times.push((revision..=revision, entry.written)),
                }
                (reached.index, reached.revision, reached.last) =
                    (entry.index, revision, reached.next.take());
                reached.applied += 1;
            }
            shown = shown.max(block.current);
            reached.current = clocks.earliest(run, reached.index, block.current);
        }
        reached.times = times.into();
        Ok(())
    }

    pub fn open_base(
        &self,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<(Source, Option<RaftIdentity>), Error> {
        let path = self.base.path(&self.run);
        let damaged = || self.unusable("this base snapshot is damaged".to_owned());
        let explained = |error| match error {
            Error::Archive { source, .. } if source.is_damage() => damaged(),
            Error::Digest { .. } | Error::NotEtcd { .. } => damaged(),
            error => error,
        };
        let opened =
            open_file(Located::file(&path), &options.for_file(), progress).map_err(explained)?;
        let unpacked = opened
            .unpacked()
            .filter(|one| !one.checked.has_loss && opened.is_snapshot())
            .ok_or_else(damaged)?;
        let identity = unpacked.manifest.as_ref().and_then(|manifest| {
            Some(RaftIdentity {
                member: manifest.facts.member_id?,
                cluster: manifest.facts.cluster_id?,
            })
        });
        let pages = bolt::check::check(&opened.database().map_err(|_| damaged())?, progress)?;
        if pages.iter().any(|finding| finding.hinders(Purpose::Serving))
            || opened.known_revisions().is_none_or(|(revision, _)| revision != self.base.revision)
            || identity.is_some_and(|identity| identity.cluster != self.run.cluster)
        {
            return Err(damaged());
        }
        Ok((
            without_digest(&path, opened.source, opened.unpacked.as_ref()).map_err(explained)?,
            identity,
        ))
    }

    pub fn failed(&self, error: impl Into<replay::Error>) -> Error {
        match error.into() {
            replay::Error::Interrupted(interrupted)
            | replay::Error::KeySpace(crate::keyspace::mvcc::Error::Interrupted(interrupted)) => {
                interrupted.into()
            }
            error => self.unusable(format!(
                "the entries after this base snapshot cannot be applied: {error}"
            )),
        }
    }

    fn unusable(&self, why: String) -> Error {
        Error::Unusable { path: self.base.path(&self.run), why }
    }
}
