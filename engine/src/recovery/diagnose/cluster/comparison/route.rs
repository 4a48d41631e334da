//! Finds the entries that lead from one db to another, and says what a difference after their replay shows.

use super::{
    history::{Relation, relate},
    inputs::Inputs,
};
use crate::{
    base::collections::SharedSort,
    base::{ids::MemberId, limits::Limits},
    formats::bolt::Db,
    formats::pb::{entry::Decoded, raftpb::ConfChangeType, requestpb::KeyWrite, wire::EntryRef},
    formats::wal::Log,
    input::member::Opened,
    input::replay::{Base, Line, Rerun, require_kin},
    keyspace::mvcc::{self, KeyIndex, KeySpace, Record},
    keyspace::schema::{MetaRecords, Store, members},
    keyspace::snapshot::Image,
    recovery::diagnose::{
        AgainstError,
        replayed::{Mismatch, Newer, has_emptied_leaf, if_applied},
    },
};

/// People choose multiples of this as a bump. Another one suggests that a restore used another backup.
const USUAL_BUMP: i64 = 1000;

/// A db that differs from the replay on an older one.
pub(crate) struct Conflict {
    pub old: usize,
    pub new: usize,
    pub mismatch: Mismatch,
    /// The one of the two that is shown to be damaged.
    pub damaged: Option<usize>,
    /// Whether that only follows if a backup is more likely to be right than a member.
    pub trusts_backup: bool,
}

/// A db with the raft index of the last entry applied to it.
struct IndexedDb<'a> {
    db: Db<'a>,
    store: Store<'a>,
    space: KeySpace<'a>,
    meta: MetaRecords,
    index: u64,
}

impl<'a> IndexedDb<'a> {
    /// Opens the key space and the meta bucket of `db`, which belongs to the input `opened`, and finds its last applied index.
    /// That is the db's consistent index, or 0 without one. For a db from an archive on which no WAL was replayed, the index
    /// that the archive recorded takes precedence.
    fn of(opened: &Opened, db: Db<'a>) -> Result<Self, mvcc::Error> {
        let store = Store::new(db);
        let (space, (meta, _)) = (KeySpace::open(&store)?, MetaRecords::read(&store)?);
        let archived_index =
            opened.archived().filter(|_| opened.report().is_none()).map(|it| it.index);
        Ok(Self {
            db,
            store,
            space,
            index: archived_index.or(meta.consistent_index).unwrap_or_default(),
            meta,
        })
    }

    /// Whether `entry` can be from this db's history. Only the entry at the db's applied index can contradict it, by a term
    /// below the db's. A higher term is accepted, because etcd 3.5 sometimes stored the index without updating the term.
    fn term_fits(&self, entry: &EntryRef<'_>) -> bool {
        entry.index != self.index || self.meta.term.is_none_or(|term| term <= entry.term)
    }
}

/// The entries up to a db, without a gap, as far back as the logs reach.
struct Route<'a> {
    entries: Vec<EntryRef<'a>>,
    /// The logs with the first and with the last of them.
    first: &'a Log<'a>,
    last: &'a Log<'a>,
}

impl<'a> Route<'a> {
    /// Collects the WAL entries that end at the applied index of `new`, the db of `opened`, as far back as they go without a
    /// gap. Returns `None` if no suitable WAL has that index.
    ///
    /// They come from the WAL that was replayed on this db or, for a backup, from the first WAL whose term fits. Other WALs
    /// that share a request with them add earlier entries. Entries up to the last that `--force-new-cluster` overwrote are left
    /// out, and nothing is added before them.
    fn leading_to(inputs: &Inputs<'a>, opened: &'a Opened, new: &IndexedDb<'_>) -> Option<Self> {
        let entries_up_to = |opened: &'a Opened, to: u64| {
            let log = opened.raft_files()?.as_log();
            let mut entries = Vec::from_iter(log.unbroken_to(to).into_iter().map(|it| it.entry));
            let last_overridden_index =
                log.last_overridden(opened.report().is_some_and(|it| it.target.alone));
            entries.retain(|entry| Some(entry.index) > last_overridden_index);
            (!entries.is_empty()).then_some((log, entries, last_overridden_index.is_some()))
        };
        let mut others = Vec::from_iter(inputs.all().map(|(_, one, opened)| (&one.path, opened)));
        others.shared_sort_by_key(|(path, _)| *path);
        let (last, entries, is_forced) = match opened.report() {
            Some(_) => entries_up_to(opened, new.index)?,
            None => others
                .iter()
                .filter_map(|(_, other)| entries_up_to(other, new.index))
                .find(|(_, entries, _)| entries.iter().all(|it| new.term_fits(it)))?,
        };
        let mut route = Self { entries, first: last, last };
        for (_, other) in
            others.iter().filter(|(_, other)| !is_forced && !std::ptr::eq(*other, opened))
        {
            // Only a request has an id that no other history repeats.
            let Some(first_request) =
                route.entries.iter().find(|it| matches!(decoded(it), Decoded::Request(_))).copied()
            else {
                break;
            };
            if let Some((log, mut earlier, _)) = entries_up_to(other, first_request.index)
                && earlier.last().is_some_and(|it| {
                    (it.term, it.data) == (first_request.term, first_request.data)
                })
                && earlier.first()?.index < route.entries.first()?.index
            {
                earlier.extend_from_slice(route.split_after(first_request.index).1);
                (route.entries, route.first) = (earlier, log);
            }
        }
        Some(route)
    }

    /// The entries up to `index`, and those after it.
    fn split_after(&self, index: u64) -> (&[EntryRef<'a>], &[EntryRef<'a>]) {
        self.entries.split_at(self.entries.partition_point(|entry| entry.index <= index))
    }

    /// The entries to replay on a db whose applied index is `index`. Returns `None` if some are missing, if the db is past the
    /// last entry, or if `index` is 0, which says nothing about the db's place in the log.
    fn entries_after(&self, index: u64) -> Option<&[EntryRef<'a>]> {
        let (first, last) = (self.entries.first()?.index, self.entries.last()?.index);
        (index > 0 && first.saturating_sub(1) <= index && index <= last)
            .then(|| self.split_after(index).1)
    }

    /// Whether these WAL entries really lead from the db `old` to the db `new`, so that a mismatch after a replay means damage.
    ///
    /// The entries must explain every member that `new` lists as removed since, and `new` or the removals must account for a
    /// member of `old`; otherwise a restore or forced start lies between them. Also, the last put in `old` must not come from
    /// an entry after its index, and its term must fit the log.
    fn connects(&self, old: &IndexedDb<'_>, new: &IndexedDb<'_>) -> Result<bool, mvcc::Error> {
        let (before, since) = self.split_after(old.index);
        let conf_changes = since.iter().filter(|it| it.r#type.unwrap_or_default() != 0);
        let mut removed = members::removed(&old.store)?.records;
        removed.extend(conf_changes.filter_map(|entry| match decoded(entry) {
            Decoded::ConfChange(it) if it.r#type() == ConfChangeType::RemoveNode => {
                Some(MemberId(it.node_id()))
            }
            _ => None,
        }));
        let (old_members, new_members) =
            (members::members(&old.store)?.records, members::members(&new.store)?.records);
        let membership_fits =
            members::removed(&new.store)?.records.iter().all(|id| removed.contains(id))
                && old_members.iter().any(|one| {
                    removed.contains(&one.id) || new_members.iter().any(|it| it.id == one.id)
                });
        // A program can add revisions to a db, and leave its index.
        let last = old.space.bucket().map(|bucket| bucket.last()).transpose()?.flatten();
        let last = last.as_ref().map(Record::decode).transpose()?.filter(|it| !it.key.tombstone);
        let is_ahead_of_its_index = last.is_some_and(|Record { kv, .. }| {
            let is_last_put = |write: KeyWrite<'_>| matches!(write, KeyWrite::Put(put) if put.key == kv.key && old.space.form().value(kv.value).is(&put.value));
            let wrote = |entry: &EntryRef<'_>| decoded(entry).operations().any(|it| is_last_put(it.change));
            !before.iter().rev().any(wrote) && since.iter().any(wrote)
        });
        Ok(membership_fits
            && !is_ahead_of_its_index
            && before.last().is_none_or(|it| old.term_fits(it)))
    }
}

/// Decodes the payload of a raft entry. An entry without a type is a normal one, as protobuf's default says.
fn decoded(entry: &EntryRef<'_>) -> Decoded {
    Decoded::new(entry.r#type.unwrap_or_default(), entry.data)
}

/// Checks the db of input `new` for lost writes, by replaying the WAL entries between them on the db of input `old`.
///
/// Returns `Some(Ok(()))` if the replay gives the newer db, and `Some(Err(_))` with the conflict if it does not. `None` means
/// that the WALs do not connect the two, so nothing is learned. For an older data dir, the replay starts from its db file as it
/// is on disk.
///
/// `old` and `new` are indexes into `inputs`. An input's `report` describes the replay of its own WAL, in which `Base::Empty`
/// means that it began without a db. The `Route` is the unbroken run of entries that ends at the newer db.
pub(crate) fn compare(
    inputs: &Inputs<'_>,
    old: usize,
    new: usize,
) -> Result<Option<Result<(), Conflict>>, AgainstError> {
    let (Some(older), Some(newer)) = (inputs.opened(old), inputs.opened(new)) else {
        return Ok(None);
    };
    let to = IndexedDb::of(newer, newer.database().map_err(mvcc::Error::from)?)?;
    // The last entries of a member's log may have been overruled, but not those in its db.
    let older_replay = older
        .report()
        .filter(|it| it.applied > 0 && it.base != Base::Empty && older.located().member.is_some());
    if older_replay.is_some_and(|it| it.consistent_index > to.index) {
        return Ok(None);
    }
    let Some(route) = Route::leading_to(inputs, newer, &to) else { return Ok(None) };
    let file = older_replay.map(|_| older.db_file(inputs.given.reading.access)).transpose()?;
    let db = file.as_ref().map_or_else(
        || older.database(),
        |file| Image::of_member(file.bytes()).db(Limits::default()),
    );
    let compared = || -> Result<_, AgainstError> {
        let from = IndexedDb::of(older, db.map_err(mvcc::Error::from)?)?;
        let check =
            ReplayCheck { inputs, old, new, older, newer, from: &from, to: &to, route: &route };
        Ok(match check.compare_within_one_log()? {
            None => check.compare_across_restore()?,
            found => found,
        })
    };
    let compared = compared();
    // Pages that the disk did not deliver look like damage.
    file.iter().try_for_each(|file| file.check()).map_err(|source| older.moved(source))?;
    compared
}

/// Two dbs, and the WAL entries that should turn the older into the newer. `old` and `new` are the indexes of their inputs.
struct ReplayCheck<'p> {
    inputs: &'p Inputs<'p>,
    old: usize,
    new: usize,
    older: &'p Opened,
    newer: &'p Opened,
    from: &'p IndexedDb<'p>,
    to: &'p IndexedDb<'p>,
    route: &'p Route<'p>,
}

impl ReplayCheck<'_> {
    /// Replays `entries` on the older db (`from`), and compares the result with the newer db (`to`). If a restore of the older
    /// db began the log, `restored_at` is the revision that it began with.
    ///
    /// Returns `None` if the entries cannot be applied, `Some(None)` if the result matches, and otherwise the mismatch.
    fn replay(
        &self,
        entries: &[EntryRef<'_>],
        restored_at: Option<i64>,
    ) -> Result<Option<Option<Mismatch>>, mvcc::Error> {
        let (Self { from, to, route, .. }, report) = (self, self.newer.report());
        // The etcd release line, such as 3.5, by whose rules the entries are applied.
        let line = report.map_or_else(|| Line::detect(&to.meta, route.last), |it| it.line);
        let revision = to.space.current_revision();
        // etcd 3.4 stores a lease without the index of its entry.
        let is_at_end = report.is_some_and(|it| it.is_at_end());
        // `stored_to` and `stored_index` are the revision and raft index of the newer db's file, before its own WAL was
        // replayed. `knows_leases` says whether both dbs have the leases of exactly their entries.
        let newer = Newer {
            store: &to.store,
            stored_to: report
                .filter(|it| it.base != Base::Empty)
                .map_or(revision, |it| it.revision_before),
            stored_index: report.map_or(u64::MAX, |it| it.consistent_index),
            knows_leases: (line > Line::V3_4 && to.meta.term.is_some() && from.meta.term.is_some())
                || (is_at_end && revision > from.space.current_revision()),
        };
        let rerun = Rerun {
            base: &from.store,
            restored_at,
            entries,
            log: route.last,
            line,
            with_values: false,
        };
        if_applied(Mismatch::of(rerun, &newer, self.inputs.progress))
    }

    /// Whether the newer db shows damage even without a comparison with the older one: it contradicts its own WAL, or its key
    /// bucket has an empty leaf page, which bbolt never keeps.
    fn newer_db_shows_damage(&self) -> Result<bool, mvcc::Error> {
        Ok(self.inputs.facts.get(self.new).is_some_and(|it| it.differs_from_log())
            || has_emptied_leaf(&self.to.store)?)
    }

    /// Records that the replay on the older db did not give the newer db. `damaged` is the index of the input that is shown to
    /// be at fault, or `None` if it could be either.
    ///
    /// `trusts_backup` starts as false. The caller sets it if the blame only rests on trusting a backup more than a member.
    fn conflict(&self, mismatch: Mismatch, damaged: Option<usize>) -> Conflict {
        Conflict { old: self.old, new: self.new, mismatch, damaged, trusts_backup: false }
    }

    /// Replays the WAL from the older db (`from`) to the newer (`to`), assuming that no restore lies between them. Returns
    /// `None` if the WAL does not connect them, `Some(Ok(()))` if the result matches, and otherwise a conflict.
    ///
    /// The conflict blames the older db if that has an emptied leaf page which explains the mismatch. It blames the newer db if
    /// that has only lost writes, and either shows damage of its own, or is a member's db while the older one cannot be the
    /// cause or is a backup, which is trusted more. Otherwise it blames neither.
    fn compare_within_one_log(&self) -> Result<Option<Result<(), Conflict>>, mvcc::Error> {
        let Self { inputs, old, new, from, to, route, .. } = *self;
        let logs_agree = match inputs
            .facts
            .get(old)
            .zip(inputs.facts.get(new))
            .and_then(|(old, new)| relate(old, new))
        {
            Some(Relation::Same { differ_from, .. }) => {
                differ_from.is_none_or(|it| it > from.index)
            }
            Some(Relation::Split { .. }) => false,
            None => true,
        };
        let Some(entries) = route.entries_after(from.index).filter(|_| logs_agree) else {
            return Ok(None);
        };
        let Some(found) = self.replay(entries, None)? else { return Ok(None) };
        let Some(mismatch) = found else { return Ok(Some(Ok(()))) };
        // Whether a db has the values that the WAL wrote up to the db's index.
        let db_matches_log = |side: &IndexedDb<'_>, log| {
            if_applied(require_kin(&side.db, log, inputs.progress)).map(|it| it.is_some())
        };
        if !route.connects(from, to)?
            || !db_matches_log(from, route.first)?
            || (self.newer.report().is_none() && !db_matches_log(to, route.last)?)
        {
            return Ok(None);
        }
        let is_rebuilt_from_wal =
            |opened: &Opened| opened.report().is_some_and(|it| it.base == Base::Empty);
        // What the mismatch says about the newer db: `foreign` is its first revision with a record that the replay never had.
        // With `has_older`, it has something that the older db should have too. With `lacks_older`, it lacks something that a
        // stale page may have brought back in the older db.
        let newer_lost_writes = mismatch.is_loss() && !is_rebuilt_from_wal(self.newer);
        let shares_older_revisions =
            mismatch.foreign.is_none_or(|it| it > from.space.current_revision());
        let older_input_is_ahead = inputs
            .facts
            .get(old)
            .and_then(|it| it.usable())
            .is_some_and(|it| it.contained > to.index);
        // Our own commands make a snapshot of some keys or of an earlier revision, and leave its index.
        let newer_is_snapshot = self.newer.is_snapshot();
        Ok(Some(Err(if has_emptied_leaf(&from.store)? {
            let older_is_at_fault = mismatch.has_older
                && shares_older_revisions
                && !older_input_is_ahead
                && !self.newer_db_shows_damage()?;
            self.conflict(mismatch, older_is_at_fault.then_some(old))
        } else if newer_lost_writes
            && (self.newer_db_shows_damage()?
                || (!newer_is_snapshot
                    && (is_rebuilt_from_wal(self.older)
                        || !(mismatch.has_older || mismatch.lacks_older))))
        {
            self.conflict(mismatch, Some(new))
        } else if newer_lost_writes
            && !mismatch.has_older
            && self.older.is_snapshot()
            && !newer_is_snapshot
        {
            Conflict { trusts_backup: true, ..self.conflict(mismatch, Some(new)) }
        } else {
            self.conflict(mismatch, None)
        })))
    }

    /// Checks a restored member (the newer db) for lost writes, by replaying its WAL on a backup (the older db) that it may
    /// have been restored from. Returns a conflict that blames the member, or `None` if nothing is proven; never
    /// `Some(Ok(()))`.
    ///
    /// A restore can leave keys out, so the member must also show damage of its own. The backup only counts as the source if
    /// the revision bump, which leaves a record with an empty key, is zero or a round number.
    fn compare_across_restore(&self) -> Result<Option<Result<(), Conflict>>, mvcc::Error> {
        // Only an input whose WAL was replayed has a `report`.
        let is_backup_and_member = self.older.report().is_none() && self.newer.report().is_some();
        let entries = self
            .route
            .first
            .restored()
            .filter(|_| is_backup_and_member)
            .and_then(|index| self.route.entries_after(index));
        let Some(entries) = entries else { return Ok(None) };
        if !self.newer_db_shows_damage()? {
            return Ok(None);
        }
        let backup_revision = self.from.space.current_revision();
        let bump_record =
            KeyIndex::build(self.to.space.bucket(), i64::MAX, self.inputs.progress)?.get(b"")?;
        let start_revision =
            bump_record.map_or(backup_revision, |it| it.key.revision.main.max(backup_revision));
        let found = self.replay(entries, Some(start_revision))?.flatten();
        let has_written = self.newer.report().is_some_and(|it| it.revision_before > start_revision);
        // With `has_older`, the member has something that the backup should have too, so the backup may be the damaged one.
        let shows_loss_since_backup = |it: &Mismatch| {
            it.is_loss()
                && !it.has_older
                && has_written
                && (start_revision - backup_revision) % USUAL_BUMP == 0
        };
        Ok(found
            .filter(shows_loss_since_backup)
            .map(|it| self.conflict(it, Some(self.new)))
            .map(Err))
    }
}
