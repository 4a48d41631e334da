//! Fills the holes of a damaged db from a WAL that lacks its beginning, or is damaged itself.

use super::{LogUse, Options, judged::Judged, log::Saved};
use crate::{
    base::finding::{Finding, Severity},
    base::{progress::Progress, source::Source},
    error::Error,
    forensics::salvage::{Doubt, Doubtful},
    formats::bolt::Db,
    input::member::Committed,
    input::replay::{Commit, RaftFiles},
    jobs::Input,
    keyspace::mvcc::{KeyIndex, KeySpace},
    keyspace::schema::Store,
    recovery::join::{Copy, Digest, Family, Files, Joined, Mending},
};

/// The db of a member with all that its WAL adds.
pub(super) struct Filled {
    pub db: Source,
    log: LogUse,
    committed: Committed,
    pub mending: Mending,
}

impl Filled {
    /// Returns `None` if the WAL has none of the lost records. For a db that `lacks_index`, a later entry is enough.
    pub fn of(
        input: &Input,
        (wal, lacks_index): (&RaftFiles, bool),
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        let db = input.db_file(options.access)?;
        let files = Files {
            path: &input.located().path,
            db,
            digest: Digest::Absent,
            wal: Some(wal),
            archived: None,
        };
        let mut copies = Vec::from_iter(Copy::read(&files, progress));
        progress.go_on()?;
        let known = copies.iter().map(Copy::known).sum();
        copies
            .iter_mut()
            .filter(|_| options.commit == Commit::Known)
            .for_each(|copy| copy.end_at(known));
        let joined = Family::all(&copies).pop().map(|family| family.join(progress)).transpose()?;
        let goes_on = |it: &Joined<'_>| it.entries.last().is_some_and(|last| last.index > it.start);
        let newest = joined
            .into_iter()
            .flatten()
            .next_back()
            .filter(|it| it.mending.from_logs > 0 || (lacks_index && goes_on(it)));
        Ok(newest.map(|Joined { db, entries, start, mending, .. }| {
            let after =
                |index: u64| entries.iter().filter(|entry| entry.index > index).count() as u64;
            let log = LogUse {
                entries_replayed: after(start),
                after_index: Some(start),
                records_supplied: mending.from_logs,
                ..LogUse::default()
            };
            let committed = Committed {
                entries_uncommitted: after(known),
                revision_committed: Some(mending.revision_committed),
            };
            Self { db, log, committed, mending }
        }))
    }

    /// Describes `source`, a copy of the db.
    pub fn saved(&self, source: Source) -> Saved {
        let committed = Some(self.committed).filter(|it| it.entries_uncommitted > 0);
        Saved { source, patched: None, log: self.log.clone(), committed, named: None }
    }

    /// Adds the holes that are left, and the keys that they leave in doubt.
    pub fn add_doubts(
        &self,
        judged: &mut Judged,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        let Mending { holes, unsettled, doubtful_keys, .. } = &self.mending;
        let told = holes.iter().chain(unsettled);
        judged
            .findings
            .extend(told.map(|it| Finding { severity: Severity::Warning, ..it.clone() }));
        if holes.is_empty() {
            return Ok(());
        }
        let space = KeySpace::open(&Store::new(Db::from_bytes(self.db.bytes(), options.limits)?))?;
        KeyIndex::build(space.bucket(), i64::MAX, progress)?.for_each_live(|record| {
            let (key, revision) = (record.kv.key.into(), record.key.revision);
            let doubt = match revision.main > self.mending.replayed_after {
                true => Some(Doubt::Replayed),
                false => doubtful_keys.binary_search(&key).is_ok().then_some(Doubt::LaterLost),
            };
            judged.doubtful.extend(doubt.map(|doubt| Doubtful { key, revision, doubt }));
        })?;
        judged.doubtful.sort_unstable();
        Ok(())
    }
}
