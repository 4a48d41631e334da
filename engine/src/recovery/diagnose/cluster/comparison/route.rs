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

/// A db with its settings.
struct Side<'a> {
    db: Db<'a>,
    store: Store<'a>,
    space: KeySpace<'a>,
    meta: MetaRecords,
    index: u64,
}

impl<'a> Side<'a> {
    fn of(opened: &Opened, db: Db<'a>) -> Result<Self, mvcc::Error> {
        let store = Store::new(db);
        let (space, (meta, _)) = (KeySpace::open(&store)?, MetaRecords::read(&store)?);
        let named =
            opened.archived.as_ref().filter(|_| opened.report().is_none()).map(|it| it.index);
        Ok(Self {
            db,
            store,
            space,
            index: named.or(meta.consistent_index).unwrap_or_default(),
            meta,
        })
    }

    /// Whether its last entry can be `entry`.
    fn fits(&self, entry: &EntryRef<'_>) -> bool {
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
    fn to(inputs: &Inputs<'a>, opened: &'a Opened, new: &Side<'_>) -> Option<Self> {
        let part = |opened: &'a Opened, to: u64| {
            let log = opened.raft_files()?.as_log();
            let mut entries = Vec::from_iter(log.unbroken_to(to).into_iter().map(|it| it.entry));
            let forced = log.last_overridden(opened.report().is_some_and(|it| it.target.alone));
            entries.retain(|entry| Some(entry.index) > forced);
            (!entries.is_empty()).then_some((log, entries, forced.is_some()))
        };
        let mut others = Vec::from_iter(inputs.all().map(|(_, one, opened)| (&one.path, opened)));
        others.shared_sort_by_key(|(path, _)| *path);
        let (last, entries, is_forced) = match opened.report() {
            Some(_) => part(opened, new.index)?,
            None => others
                .iter()
                .filter_map(|(_, other)| part(other, new.index))
                .find(|(_, entries, _)| entries.iter().all(|it| new.fits(it)))?,
        };
        let mut route = Self { entries, first: last, last };
        for (_, other) in
            others.iter().filter(|(_, other)| !is_forced && !std::ptr::eq(*other, opened))
        {
            // Only a request has an id that no other history repeats.
            let Some(joint) =
                route.entries.iter().find(|it| matches!(decoded(it), Decoded::Request(_))).copied()
            else {
                break;
            };
            if let Some((log, mut earlier, _)) = part(other, joint.index)
                && earlier.last().is_some_and(|it| (it.term, it.data) == (joint.term, joint.data))
                && earlier.first()?.index < route.entries.first()?.index
            {
                earlier.extend_from_slice(route.split(joint.index).1);
                (route.entries, route.first) = (earlier, log);
            }
        }
        Some(route)
    }

    /// The entries up to `index`, and those after it.
    fn split(&self, index: u64) -> (&[EntryRef<'a>], &[EntryRef<'a>]) {
        self.entries.split_at(self.entries.partition_point(|entry| entry.index <= index))
    }

    /// The entries after `index`, if none is missing.
    fn after(&self, index: u64) -> Option<&[EntryRef<'a>]> {
        let (first, last) = (self.entries.first()?.index, self.entries.last()?.index);
        (index > 0 && first.saturating_sub(1) <= index && index <= last)
            .then(|| self.split(index).1)
    }

    /// Whether `old` is a db of this history at its index, and no restore or forced start lies between it and `new`.
    fn connects(&self, old: &Side<'_>, new: &Side<'_>) -> Result<bool, mvcc::Error> {
        let (before, since) = self.split(old.index);
        let changes = since.iter().filter(|it| it.r#type.unwrap_or_default() != 0);
        let mut removed = members::removed(&old.store)?.records;
        removed.extend(changes.filter_map(|entry| match decoded(entry) {
            Decoded::ConfChange(it) if it.r#type() == ConfChangeType::RemoveNode => {
                Some(MemberId(it.node_id()))
            }
            _ => None,
        }));
        let (then, now) =
            (members::members(&old.store)?.records, members::members(&new.store)?.records);
        let has_members =
            members::removed(&new.store)?.records.iter().all(|id| removed.contains(id))
                && then
                    .iter()
                    .any(|one| removed.contains(&one.id) || now.iter().any(|it| it.id == one.id));
        // A program can add revisions to a db, and leave its index.
        let last = old.space.bucket().map(|bucket| bucket.last()).transpose()?.flatten();
        let last = last.as_ref().map(Record::decode).transpose()?.filter(|it| !it.key.tombstone);
        let is_ahead = last.is_some_and(|Record { kv, .. }| {
            let is_it = |write: KeyWrite<'_>| matches!(write, KeyWrite::Put(put) if put.key == kv.key && old.space.form().value(kv.value).is(&put.value));
            let wrote = |entry: &EntryRef<'_>| decoded(entry).operations().any(|it| is_it(it.change));
            !before.iter().rev().any(wrote) && since.iter().any(wrote)
        });
        Ok(has_members && !is_ahead && before.last().is_none_or(|it| old.fits(it)))
    }
}

fn decoded(entry: &EntryRef<'_>) -> Decoded {
    Decoded::new(entry.r#type.unwrap_or_default(), entry.data)
}

/// Whether the logs lead from the db at `old` to the state at `new`. Returns `None` if they do not connect the two.
pub(crate) fn compare(
    inputs: &Inputs<'_>,
    old: usize,
    new: usize,
) -> Result<Option<Result<(), Conflict>>, AgainstError> {
    let (Some(older), Some(newer)) = (inputs.opened(old), inputs.opened(new)) else {
        return Ok(None);
    };
    let to = Side::of(newer, newer.database().map_err(mvcc::Error::from)?)?;
    // The last entries of a member's log may have been overruled, but not those in its db.
    let behind = older
        .report()
        .filter(|it| it.applied > 0 && it.base != Base::Empty && older.located().member.is_some());
    if behind.is_some_and(|it| it.consistent_index > to.index) {
        return Ok(None);
    }
    let Some(route) = Route::to(inputs, newer, &to) else { return Ok(None) };
    let file = behind.map(|_| older.db_file(inputs.given.reading.access)).transpose()?;
    let db = file.as_ref().map_or_else(
        || older.database(),
        |file| Image::of_member(file.bytes()).db(Limits::default()),
    );
    let compared = || -> Result<_, AgainstError> {
        let from = Side::of(older, db.map_err(mvcc::Error::from)?)?;
        let pair = Pair { inputs, old, new, older, newer, from: &from, to: &to, route: &route };
        Ok(match pair.continued()? {
            None => pair.restored()?,
            found => found,
        })
    };
    let compared = compared();
    // Pages that the disk did not deliver look like damage.
    file.iter().try_for_each(|file| file.check()).map_err(|source| older.moved(source))?;
    compared
}

struct Pair<'p> {
    inputs: &'p Inputs<'p>,
    old: usize,
    new: usize,
    older: &'p Opened,
    newer: &'p Opened,
    from: &'p Side<'p>,
    to: &'p Side<'p>,
    route: &'p Route<'p>,
}

impl Pair<'_> {
    fn replay(
        &self,
        entries: &[EntryRef<'_>],
        restored_at: Option<i64>,
    ) -> Result<Option<Option<Mismatch>>, mvcc::Error> {
        let (Self { from, to, route, .. }, report) = (self, self.newer.report());
        let line = report.map_or_else(|| Line::detect(&to.meta, route.last), |it| it.line);
        let revision = to.space.current_revision();
        // etcd 3.4 stores a lease without the index of its entry.
        let is_at_end = report.is_some_and(|it| it.is_at_end());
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

    /// Whether the newer db shows damage on its own.
    fn is_suspect(&self) -> Result<bool, mvcc::Error> {
        Ok(self.inputs.facts.get(self.new).is_some_and(|it| it.differs_from_log())
            || has_emptied_leaf(&self.to.store)?)
    }

    fn conflict(&self, mismatch: Mismatch, damaged: Option<usize>) -> Conflict {
        Conflict { old: self.old, new: self.new, mismatch, damaged, trusts_backup: false }
    }

    /// Compares two dbs that number their entries alike.
    fn continued(&self) -> Result<Option<Result<(), Conflict>>, mvcc::Error> {
        let Self { inputs, old, new, from, to, route, .. } = *self;
        let agrees = match inputs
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
        let Some(entries) = route.after(from.index).filter(|_| agrees) else { return Ok(None) };
        let Some(found) = self.replay(entries, None)? else { return Ok(None) };
        let Some(mismatch) = found else { return Ok(Some(Ok(()))) };
        let is_kin = |side: &Side<'_>, log| {
            if_applied(require_kin(&side.db, log, inputs.progress)).map(|it| it.is_some())
        };
        if !route.connects(from, to)?
            || !is_kin(from, route.first)?
            || (self.newer.report().is_none() && !is_kin(to, route.last)?)
        {
            return Ok(None);
        }
        let is_from_log =
            |opened: &Opened| opened.report().is_some_and(|it| it.base == Base::Empty);
        let is_loss = mismatch.is_loss() && !is_from_log(self.newer);
        let is_shared = mismatch.foreign.is_none_or(|it| it > from.space.current_revision());
        let is_ahead = inputs
            .facts
            .get(old)
            .and_then(|it| it.usable())
            .is_some_and(|it| it.contained > to.index);
        // Our own commands make a snapshot of some keys or of an earlier revision, and leave its index.
        let is_file = self.newer.is_snapshot();
        Ok(Some(Err(if has_emptied_leaf(&from.store)? {
            let is_shown = mismatch.has_older && is_shared && !is_ahead && !self.is_suspect()?;
            self.conflict(mismatch, is_shown.then_some(old))
        } else if is_loss
            && (self.is_suspect()?
                || (!is_file
                    && (is_from_log(self.older) || !(mismatch.has_older || mismatch.lacks_older))))
        {
            self.conflict(mismatch, Some(new))
        } else if is_loss && !mismatch.has_older && self.older.is_snapshot() && !is_file {
            Conflict { trusts_backup: true, ..self.conflict(mismatch, Some(new)) }
        } else {
            self.conflict(mismatch, None)
        })))
    }

    /// Compares a restored member with a backup that it may come from. A restore can leave keys out, so this needs another sign of damage.
    fn restored(&self) -> Result<Option<Result<(), Conflict>>, mvcc::Error> {
        let is_possible = self.older.report().is_none() && self.newer.report().is_some();
        let entries = self
            .route
            .first
            .restored()
            .filter(|_| is_possible)
            .and_then(|index| self.route.after(index));
        let Some(entries) = entries else { return Ok(None) };
        if !self.is_suspect()? {
            return Ok(None);
        }
        let revision = self.from.space.current_revision();
        let bump =
            KeyIndex::build(self.to.space.bucket(), i64::MAX, self.inputs.progress)?.get(b"")?;
        let start = bump.map_or(revision, |it| it.key.revision.main.max(revision));
        let found = self.replay(entries, Some(start))?.flatten();
        let has_written = self.newer.report().is_some_and(|it| it.revision_before > start);
        let is_source = |it: &Mismatch| {
            it.is_loss() && !it.has_older && has_written && (start - revision) % USUAL_BUMP == 0
        };
        Ok(found.filter(is_source).map(|it| self.conflict(it, Some(self.new))).map(Err))
    }
}
