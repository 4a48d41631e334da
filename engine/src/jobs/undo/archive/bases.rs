//! Makes base snapshots: from the archive itself if it can be read, and else from the member.

use std::{
    io::{self, Seek as _, Write},
    time::Duration,
};

use super::{
    Incident, Removal,
    about::{About, members_of},
    clock::Now,
    refused, replay,
    shared::Archiver,
    unanswered,
    watch::Applied,
};
use crate::{
    base::{ids::MemberId, progress::Progress as _, time::Time},
    error::{Error, ErrorKind},
    formats::pb::rpcpb::HashKvResponse,
    input::archive::{Archive, Spool},
    input::container::{self, Contents, DEFAULT_LEVEL},
    input::continuous::{ArchivedLogEnd, BaseSnapshot, BaseSnapshotOrigin, WalArchiverRun, crc_of},
    jobs::{
        Input,
        reading::input::archive_error_at,
        writing::{
            manifest_facts::{SnapshotProvenance, describe},
            scratch_for, verified,
        },
    },
    keyspace::mvcc::{Cut, KeyIndex, KeySpace, hash_kv},
    keyspace::rewrite::Rewrite,
    keyspace::schema::{MetaRecords, Store},
    keyspace::snapshot,
};

/// How long a base waits for the log to reach it.
const PATIENCE: Duration = Duration::from_secs(60);

/// A base in a temporary file, as it will be stored.
pub(super) struct Packed {
    pub run: WalArchiverRun,
    pub base: BaseSnapshot,
    pub about: About,
    file: Spool,
}

impl Packed {
    /// Stores the base, and reads it back.
    pub fn store(&mut self, archiver: &Archiver<'_>) -> Result<(), Error> {
        let (dest, path) = (&archiver.dest, self.base.path(&self.run));
        self.file.rewind().map_err(archive_error_at(&path))?;
        dest.confirm()?;
        self.about.store(archiver, &self.run, &self.base)?;
        dest.put(&path, &mut self.file)?;
        if self
            .base
            .is_sound(&self.run, dest.unpacking, archiver)
            .map_err(archive_error_at(&path))?
        {
            return Ok(());
        }
        archiver.remove(std::slice::from_ref(&path), Removal::Unfinished)?;
        Err(refused(
            &path,
            "the base snapshot failed read-back verification, so the store cannot be trusted",
        ))
    }
}

/// Makes the next base of a run.
pub(super) struct Maker<'m, 'a> {
    archiver: &'m Archiver<'a>,
    run: &'m WalArchiverRun,
    /// Lets the log go on.
    wait: &'m dyn Fn(),
    began: Now,
    /// If the member changes while the base is made, another one follows.
    about: About,
}

impl<'m, 'a> Maker<'m, 'a> {
    pub fn new(archiver: &'m Archiver<'a>, run: &'m WalArchiverRun, wait: &'m dyn Fn()) -> Self {
        Self { archiver, run, wait, began: archiver.now(), about: About::present(archiver) }
    }

    pub fn after(&self, previous: Option<&BaseSnapshot>) -> Result<Packed, Error> {
        let Self { archiver, run, .. } = *self;
        let is_closed = |base: &BaseSnapshot| {
            Archive::open(&base.path(run), archiver.dest.unpacking, archiver)
                .is_err_and(|error| error.lacks_key())
        };
        let Some(previous) = previous.filter(|base| !is_closed(base)) else {
            return self.sent(BaseSnapshotOrigin::Sent);
        };
        // A compaction that runs beside the member's hash can spoil it once.
        let replayed = self.replayed(previous).and_then(|first| {
            first.map_or_else(|| self.replayed(previous), |packed| Ok(Some(packed)))
        });
        match replayed {
            Ok(Some(packed)) => Ok(packed),
            Ok(None) => {
                archiver.report(Incident::Mismatch, "the continuous archive has a different HashKV than the member, so the data archived since the last base snapshot may be wrong. \
                 Taking a snapshot from the member instead. Compare HashKV across all members");
                self.sent(BaseSnapshotOrigin::SentAfterHashMismatch)
            }
            Err(error) if error.archive().is_some_and(|error| error.lacks_key()) => {
                self.sent(BaseSnapshotOrigin::Sent)
            }
            Err(error) if error.kind() == ErrorKind::Damage => {
                archiver.report(
                    Incident::Damage,
                    &format!("{error:?}; taking a snapshot from the member"),
                );
                self.sent(BaseSnapshotOrigin::Sent)
            }
            Err(error) => Err(error),
        }
    }

    fn sent(&self, made: BaseSnapshotOrigin) -> Result<Packed, Error> {
        let applied = Applied::of(&self.archiver.member.status().map_err(unanswered)?)?;
        let snapshot = snapshot(self.archiver)?;
        let taken = self.archiver.now();
        // 3.4 does not count every entry in its db.
        let index = MetaRecords::read(&Store::new(snapshot.db()?))?
            .0
            .consistent_index
            .unwrap_or_default()
            .max(applied.index);
        // The run goes on after the snapshot, so no restore came between.
        if self.caught_up()?.index < index || applied.identity.cluster != self.run.cluster {
            return Err(refused(
                &self.run.path,
                "the member's snapshot is from another cluster or is ahead of the archived WAL",
            ));
        }
        let time = self.time(index, taken)?;
        let origin = SnapshotProvenance::of(
            &snapshot,
            &self.archiver.options.reading,
            Some(time),
            self.archiver,
        )?;
        self.pack(
            &snapshot,
            (index, made),
            SnapshotProvenance { member_id: Some(applied.identity.member), ..origin },
        )
    }

    /// Returns `None` if the archive and the member have different keys.
    fn replayed(&self, previous: &BaseSnapshot) -> Result<Option<Packed>, Error> {
        let Self { archiver, run, .. } = *self;
        // The member comes first, because it may compact the archive's revision at any time.
        let theirs = archiver.member.hash_kv().map_err(unanswered)?;
        let index = self.caught_up()?.index;
        let (time, member_id) =
            (self.time(index, archiver.now())?, theirs.header.map(|it| MemberId(it.member_id)));
        let state = replay::state(archiver, run, previous, Some(index))?;
        let (db, space) = (state.db()?, state.key_space(archiver)?);
        match self.agrees(&space, &theirs)? {
            Some(true) => {}
            Some(false) => return Ok(None),
            None => return self.sent(BaseSnapshotOrigin::Sent).map(Some),
        }
        // A replay only marks a compaction.
        let rewrite = match space.compact_revision() {
            to @ 1.. => {
                Rewrite::with_cut(db, Cut::compacted(&space.compacted_to(-1), to, archiver)?)?
            }
            _ => Rewrite::new(db),
        };
        let snapshot = spooled(archiver, |out| {
            Ok(snapshot::compact_stream(&rewrite, out, archiver).map(drop)?)
        })?;
        let origin = SnapshotProvenance::of(
            &state,
            &archiver.options.reading.with_only_file_access_options(),
            Some(time),
            archiver,
        )?;
        state.check()?;
        drop(rewrite);
        drop(state);
        self.pack(
            &snapshot,
            (index, BaseSnapshotOrigin::Replayed),
            SnapshotProvenance { member_id, ..origin },
        )
        .map(Some)
    }

    /// A time by which the entry `index` was committed. Readers take it for one of the clock that this entry has.
    fn time(&self, index: u64, taken: Now) -> Result<Time, Error> {
        if self.archiver.now().has_stepped(self.began) {
            return Err(refused(
                &self.run.path,
                "the clock jumped while the base snapshot was being created",
            ));
        }
        let steps = &self.archiver.shared().turn.steps;
        let later = steps.iter().filter(|step| step.index >= index && step.is_back());
        Ok(later.map(|step| step.from).fold(taken.latest(), Time::max))
    }

    /// Returns `None` if that cannot be told: without a live key, etcd also hashes what a compaction has yet to remove.
    fn agrees(&self, space: &KeySpace<'_>, theirs: &HashKvResponse) -> Result<Option<bool>, Error> {
        let revision = if theirs.hash_revision > 0 {
            theirs.hash_revision
        } else {
            theirs.header.unwrap_or_default().revision
        };
        if revision > space.current_revision()
            || theirs.compact_revision > space.compact_revision().max(0)
        {
            return Ok(Some(false));
        }
        let then = space.clone().compacted_to(theirs.compact_revision);
        if hash_kv(&then, Some(revision), self.archiver)?.hash == theirs.hash {
            return Ok(Some(true));
        }
        Ok((KeyIndex::build(space.bucket(), revision, self.archiver)?.live_keys() > 0)
            .then_some(false))
    }

    /// Waits until the store has all that the member has now.
    fn caught_up(&self) -> Result<ArchivedLogEnd, Error> {
        let (archiver, asked) = (self.archiver, self.archiver.now().running);
        archiver.shared().turn.awaited = Some(asked);
        while archiver.now().since(asked) < PATIENCE {
            archiver.go_on()?;
            let shared = archiver.shared();
            match shared.turn.stored.as_ref().filter(|(run, _)| run == self.run) {
                Some((_, end)) if shared.turn.proven >= Some(asked) => return Ok(*end),
                Some(_) => drop(shared),
                None => break,
            }
            (self.wait)();
        }
        Err(refused(
            &self.run.path,
            "the archiver has not yet stored the member's latest WAL entries",
        ))
    }

    fn pack(
        &self,
        snapshot: &Input,
        (index, made): (u64, BaseSnapshotOrigin),
        origin: SnapshotProvenance,
    ) -> Result<Packed, Error> {
        let Self { archiver, run, .. } = *self;
        let hashed =
            verified(snapshot, &snapshot.image(), scratch_for(snapshot).as_ref(), archiver)?
                .file_hasher;
        let (facts, keys) = describe(
            &snapshot.db()?,
            SnapshotProvenance { cluster_id: Some(run.cluster), ..origin },
            archiver,
        )?;
        let contents =
            (Contents::File { bytes: snapshot.bytes(), sha256: None }, hashed.as_ref().into());
        let compress = |out: &mut (dyn Write + Send)| {
            container::write_hashed(contents, &facts, &keys, DEFAULT_LEVEL, out, archiver)
        };
        let (recipients, failed) =
            (archiver.options.recipients.as_ref(), archive_error_at(&run.path));
        let mut file = Spool::new().map_err(&failed)?;
        let written = match recipients {
            Some(recipients) => recipients.encrypt(&mut file, compress),
            None => compress(&mut file),
        };
        let crc = written
            .and_then(|_| file.rewind())
            .and_then(|()| crc_of(&mut file))
            .map_err(&failed)?;
        let about = About { members: members_of(snapshot.db()?)?, ..self.about.clone() };
        snapshot.check()?;
        let base = BaseSnapshot {
            index,
            revision: facts.revision,
            time: facts.created,
            origin: made,
            crc,
            is_encrypted: recipients.is_some(),
        };
        Ok(Packed { run: run.clone(), base, about, file })
    }
}

/// The member's snapshot, in a temporary file.
pub(super) fn snapshot(archiver: &Archiver<'_>) -> Result<Input, Error> {
    Some(spooled(archiver, |out| archiver.member.snapshot(out).map_err(unanswered))?)
        .filter(|snapshot| snapshot.is_snapshot())
        .ok_or_else(|| unanswered(io::Error::other("the member's snapshot is incomplete")))
}

fn spooled(
    archiver: &Archiver<'_>,
    write: impl FnOnce(&mut Spool) -> Result<(), Error>,
) -> Result<Input, Error> {
    let (reading, path) = (&archiver.options.reading, &archiver.dest.path);
    let mut spool = reading.unpacking.spool().map_err(archive_error_at(path))?;
    write(&mut spool)?;
    Ok(Input::from_source(
        path,
        spool.source(path, reading.access).map_err(archive_error_at(path))?,
    ))
}
