//! Finds the value of a key at a revision that the db no longer has.

use super::{Past, changes::PastChange, is_before_end};
use crate::{
    base::text::visible,
    error::{Cause, Error, Hint},
    keyspace::mvcc::Record,
};

impl<'a> Past<'a> {
    /// Returns the record of `key` at `revision`, or `None` if the key did not exist. `stored` is the key's record at the
    /// compaction, if that is later than `revision`. Numbers in the record are 0 if they are not proven.
    ///
    /// # Errors
    /// If the files do not prove the answer.
    pub(crate) fn value_at(
        &self,
        key: &[u8],
        revision: i64,
        stored: Option<Record<'a>>,
    ) -> Result<Option<Record<'a>>, Error> {
        if stored.is_some_and(|stored| stored.key.revision.main <= revision) {
            return Ok(stored);
        }
        self.logged_value(key, revision).map_err(|reason| {
            let message = format!(
                "cannot determine the state of {} at revision {revision}: {reason}",
                visible(key)
            );
            Error::new(Cause::Option(message.into())).hint(Hint::PastVersions)
        })
    }

    fn logged_value(&self, key: &[u8], revision: i64) -> Result<Option<Record<'a>>, String> {
        let own: Vec<_> = self.changes.iter().filter(|change| concerns(change, key)).collect();
        let is_earlier = |it: &&PastChange<'_>| {
            it.logged.took_effect() && it.logged.before.saturating_sub(1) <= revision
        };
        let last = own.iter().rposition(is_earlier);
        let later = own.get(last.map_or(0, |last| last + 1)..).unwrap_or_default();
        let next = later.first().copied();
        let last_possible = later.iter().rfind(|it| it.logged.after < revision);
        if let Some((next, last_possible)) = next.zip(last_possible) {
            let (first, last) = (next.logged.index, last_possible.logged.index);
            if first != last {
                return Err(format!(
                    "several WAL entries from {first} to {last} may have changed the key, and it is unknown which entries had taken effect at that revision"
                ));
            }
            let what = if next.logged.took_effect() { "revision" } else { "outcome" };
            return Err(format!("the {what} of WAL entry {first} is unknown"));
        }
        let Some(PastChange { record, logged, .. }) = last.and_then(|last| own.get(last)) else {
            if self.is_absent_before(revision, next) {
                return Ok(None);
            }
            if self.runs.len() > 1 {
                return Err("some WAL entries are missing, and the others contain no writes to the key up to that revision".to_owned());
            }
            return Err("the WAL contains no writes to the key up to that revision".to_owned());
        };
        if !self.reaches(logged.run, revision) {
            return Err(format!("the WAL may be missing changes after entry {}", logged.index));
        }
        if logged.is_value_unknown || logged.is_lease_unknown {
            return Err(format!(
                "WAL entry {} reuses the key's previous value or lease, which is unknown",
                logged.index
            ));
        }
        Ok((!record.key.tombstone).then_some(*record))
    }

    /// Returns whether the WAL has every change from the empty store up to `revision`.
    pub(crate) fn has_all_up_to(&self, revision: i64) -> bool {
        self.begins_empty && self.reaches(0, revision)
    }

    /// Returns whether no entry is missing from the start of a run up to `revision`.
    fn reaches(&self, run: usize, revision: i64) -> bool {
        self.runs.get(run).is_some_and(|run| run.last_revision >= Some(revision))
    }

    /// Returns whether a key that the WAL does not write up to `revision` did not exist then. `next` is its first change.
    fn is_absent_before(&self, revision: i64, next: Option<&PastChange<'_>>) -> bool {
        if self.has_all_up_to(revision) {
            return true;
        }
        // A later creation proves it, if nothing can have deleted the key in between.
        let Some(PastChange { record, logged, .. }) = next else { return false };
        let Some(run) = self.runs.get(logged.run) else { return false };
        logged.took_effect()
            && record.kv.version == 1
            && run.first_revision.is_some_and(|first| first.saturating_sub(1) <= revision)
            && !run.removes_unnamed_keys
    }
}

fn concerns(change: &PastChange<'_>, key: &[u8]) -> bool {
    match change.logged.range_end {
        [] => change.record.kv.key == key,
        end => change.record.kv.key <= key && is_before_end(key, end),
    }
}
