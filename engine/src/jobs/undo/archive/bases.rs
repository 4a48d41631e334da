//! Makes base snapshots: from the archive itself if it can be read, and else from the member.

use std::{
    io::{self, Seek as _, Write},
    time::Duration,
};

use super::{
    Incident, Removal,
    about::{BaseNote, member_hashes},
    clock::Now,
    member_error, refusal, replay,
    shared::Archiver,
    watch::AppliedEntry,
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
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

/// A base in a temporary file, as it will be stored.
pub(super) struct PackedBase {
    pub run: WalArchiverRun,
    pub base: BaseSnapshot,
    pub about: BaseNote,
    file: Spool,
}

impl PackedBase {
    /// Stores the base, and reads it back.
    pub fn store(&mut self, archiver: &Archiver<'_>) -> Result<(), Error> {
        let (dest, path) = (&archiver.dest, self.base.path(&self.run));
        self.file.rewind().map_err(archive_error_at(&path))?;
        dest.confirm_lock()?;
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
        Err(refusal(
            &path,
            "the base snapshot failed read-back verification, so the store cannot be trusted",
        ))
    }
}

/// Makes the next base of a run.
pub(super) struct BaseMaker<'m, 'a> {
    archiver: &'m Archiver<'a>,
    run: &'m WalArchiverRun,
    /// Pauses, so that more of the log can be stored.
    wait: &'m dyn Fn(),
    began: Now,
    /// The note as of the start, so that another base follows if the member's version changes
    /// meanwhile.
    about: BaseNote,
}

impl<'m, 'a> BaseMaker<'m, 'a> {
    pub fn new(archiver: &'m Archiver<'a>, run: &'m WalArchiverRun, wait: &'m dyn Fn()) -> Self {
        Self { archiver, run, wait, began: archiver.now(), about: BaseNote::current(archiver) }
    }

    /// Makes the base that follows `previous`. It is replayed from the archive if possible. The
    /// member sends it if there is no previous base, or the archive is undecryptable, damaged or
    /// differs from the member.
    pub fn make_next(&self, previous: Option<&BaseSnapshot>) -> Result<PackedBase, Error> {
        let Self { archiver, run, .. } = *self;
        let is_undecryptable = |base: &BaseSnapshot| {
            Archive::open(&base.path(run), archiver.dest.unpacking, archiver)
                .is_err_and(|error| error.lacks_key())
        };
        let Some(previous) = previous.filter(|base| !is_undecryptable(base)) else {
            return self.take_from_member(BaseSnapshotOrigin::Sent);
        };

        // Try twice, because a compaction that runs while the member hashes can spoil the hash.
        let result = self.replay_archive(previous).and_then(|first| {
            first.map_or_else(|| self.replay_archive(previous), |packed| Ok(Some(packed)))
        });
        match result {
            Ok(Some(packed)) => Ok(packed),
            Ok(None) => {
                archiver.report(Incident::Mismatch, "the continuous archive has a different HashKV than the member, so the data archived since the last base snapshot may be wrong. \
                 Taking a snapshot from the member instead. Compare HashKV across all members");
                self.take_from_member(BaseSnapshotOrigin::SentAfterHashMismatch)
            }
            Err(error) if error.archive().is_some_and(|error| error.lacks_key()) => {
                self.take_from_member(BaseSnapshotOrigin::Sent)
            }
            Err(error) if error.kind() == ErrorKind::Damage => {
                archiver.report(
                    Incident::Damage,
                    &format!("{error:?}; taking a snapshot from the member"),
                );
                self.take_from_member(BaseSnapshotOrigin::Sent)
            }
            Err(error) => Err(error),
        }
    }

    /// Makes a base from a snapshot that the member sends.
    fn take_from_member(&self, base_origin: BaseSnapshotOrigin) -> Result<PackedBase, Error> {
        let applied = AppliedEntry::of(&self.archiver.member.status().map_err(member_error)?)?;
        let snapshot = member_snapshot(self.archiver)?;
        let taken = self.archiver.now();
        // 3.4 does not count every entry in its db.
        let index = MetaRecords::read(&Store::new(snapshot.db()?))?
            .0
            .consistent_index
            .unwrap_or_default()
            .max(applied.index);
        // If the run reaches the snapshot, the cluster was not restored in between.
        if self.wait_for_log()?.index < index || applied.identity.cluster != self.run.cluster {
            return Err(refusal(
                &self.run.path,
                "the member's snapshot is from another cluster or is ahead of the archived WAL",
            ));
        }

        let time = self.commit_time(index, taken)?;
        let origin = SnapshotProvenance::of(
            &snapshot,
            &self.archiver.options.reading,
            Some(time),
            self.archiver,
        )?;
        self.pack(
            &snapshot,
            (index, base_origin),
            SnapshotProvenance { member_id: Some(applied.identity.member), ..origin },
        )
    }

    /// Makes a base by applying the archived entries to `previous`. Returns `None` if the result
    /// has a different HashKV than the member.
    fn replay_archive(&self, previous: &BaseSnapshot) -> Result<Option<PackedBase>, Error> {
        let Self { archiver, run, .. } = *self;
        // The member comes first, because it may compact the archive's revision at any time.
        let member_hash = archiver.member.hash_kv().map_err(member_error)?;
        let index = self.wait_for_log()?.index;
        let (time, member_id) = (
            self.commit_time(index, archiver.now())?,
            member_hash.header.map(|it| MemberId(it.member_id)),
        );
        let state = replay::state_at(archiver, run, previous, Some(index))?;
        let (db, space) = (state.db()?, state.key_space(archiver)?);
        match self.hashes_match(&space, &member_hash)? {
            Some(true) => {}
            Some(false) => return Ok(None),
            None => return self.take_from_member(BaseSnapshotOrigin::Sent).map(Some),
        }

        // A replay only records the revision of a compaction, so its records are removed here.
        let rewrite = match space.compact_revision() {
            to @ 1.. => {
                Rewrite::with_cut(db, Cut::compacted(&space.compacted_to(-1), to, archiver)?)?
            }
            _ => Rewrite::new(db),
        };
        let snapshot = spool_input(archiver, |out| {
            Ok(snapshot::compact_stream(&rewrite, out, archiver).map(drop)?)
        })?;
        let origin = SnapshotProvenance::of(
            &state,
            &archiver.options.reading.file_access_only(),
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

    /// Returns a time by which the entry `index` was committed. Readers interpret it by the clock
    /// that dated this entry, so it is at least the time before any later step back.
    fn commit_time(&self, index: u64, taken: Now) -> Result<Time, Error> {
        if self.archiver.now().has_stepped(self.began) {
            return Err(refusal(
                &self.run.path,
                "the clock jumped while the base snapshot was being created",
            ));
        }
        let steps = &self.archiver.shared().turn.steps;
        let later = steps.iter().filter(|step| step.index >= index && step.is_back());
        Ok(later.map(|step| step.from).fold(taken.latest(), Time::max))
    }

    /// Returns whether `space` has the member's HashKV, or `None` if a difference proves nothing:
    /// without a live key, etcd also hashes what a compaction has yet to remove.
    fn hashes_match(
        &self,
        space: &KeySpace<'_>,
        member_hash: &HashKvResponse,
    ) -> Result<Option<bool>, Error> {
        let revision = if member_hash.hash_revision > 0 {
            member_hash.hash_revision
        } else {
            member_hash.header.unwrap_or_default().revision
        };
        if revision > space.current_revision()
            || member_hash.compact_revision > space.compact_revision().max(0)
        {
            return Ok(Some(false));
        }

        let compacted = space.clone().compacted_to(member_hash.compact_revision);
        if hash_kv(&compacted, Some(revision), self.archiver)?.hash == member_hash.hash {
            return Ok(Some(true));
        }
        Ok((KeyIndex::build(space.bucket(), revision, self.archiver)?.live_keys() > 0)
            .then_some(false))
    }

    /// Waits until the archive has every entry that the member has now, and returns the end of the
    /// stored log.
    fn wait_for_log(&self) -> Result<ArchivedLogEnd, Error> {
        let (archiver, asked) = (self.archiver, self.archiver.now().running);
        archiver.shared().turn.base_waiting_since = Some(asked);
        while archiver.now().since(asked) < CATCH_UP_TIMEOUT {
            archiver.go_on()?;
            let shared = archiver.shared();
            match shared.turn.stored.as_ref().filter(|(run, _)| run == self.run) {
                Some((_, end)) if shared.turn.complete_until >= Some(asked) => return Ok(*end),
                Some(_) => drop(shared),
                None => break,
            }
            (self.wait)();
        }
        Err(refusal(
            &self.run.path,
            "the archiver has not yet stored the member's latest WAL entries",
        ))
    }

    /// Verifies a snapshot, compresses it into a temporary file, and encrypts it if there are
    /// recipients.
    fn pack(
        &self,
        snapshot: &Input,
        (index, base_origin): (u64, BaseSnapshotOrigin),
        origin: SnapshotProvenance,
    ) -> Result<PackedBase, Error> {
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
        let (recipients, to_error) =
            (archiver.options.recipients.as_ref(), archive_error_at(&run.path));
        let mut file = Spool::new().map_err(&to_error)?;
        let written = match recipients {
            Some(recipients) => recipients.encrypt(&mut file, compress),
            None => compress(&mut file),
        };
        let crc = written
            .and_then(|_| file.rewind())
            .and_then(|()| crc_of(&mut file))
            .map_err(&to_error)?;

        let about = BaseNote { members: member_hashes(snapshot.db()?)?, ..self.about.clone() };
        snapshot.check()?;
        let base = BaseSnapshot {
            index,
            revision: facts.revision,
            time: facts.created,
            origin: base_origin,
            crc,
            is_encrypted: recipients.is_some(),
        };
        Ok(PackedBase { run: run.clone(), base, about, file })
    }
}

/// Receives the member's snapshot into a temporary file.
pub(super) fn member_snapshot(archiver: &Archiver<'_>) -> Result<Input, Error> {
    Some(spool_input(archiver, |out| archiver.member.snapshot(out).map_err(member_error))?)
        .filter(|snapshot| snapshot.is_snapshot())
        .ok_or_else(|| member_error(io::Error::other("the member's snapshot is incomplete")))
}

/// Lets `write` fill a temporary file, and opens that as an input.
fn spool_input(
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
