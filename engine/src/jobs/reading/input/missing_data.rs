//! Notices lost data that the page check accepts, for the jobs that only read.
//!
//! bbolt opens a db with an emptied leaf or a torn meta page without an error, and the lost keys
//! then seem never to have existed.

use super::Input;
use crate::{
    base::finding::{Code, Finding, Severity},
    base::progress::{Interrupted, Progress},
    keyspace::{mvcc, schema::Store},
    recovery::diagnose::find_lost_revisions,
};

impl Input {
    /// Returns the reasons why keys may be missing or outdated, as far as earlier queries have
    /// looked for them.
    pub(crate) fn missing_data(&self) -> Vec<Finding> {
        let missing_records = self.read_cache.missing_records.get().cloned().flatten();
        // Jobs that do not rely on the pages, such as `check`, describe the meta pages themselves.
        let lost_commit = self.lost_commit().filter(|_| self.read_cache.has_readable_pages());
        let lost_revisions = self.read_cache.lost_revisions.get().cloned().flatten();
        lost_commit.into_iter().chain(missing_records.or(lost_revisions)).collect()
    }

    /// Compares the newest records with the WAL, after a query that has relied on the pages. A
    /// salvage makes that comparison itself.
    pub(crate) fn look_for_lost_revisions(&self) {
        let cache = &self.read_cache;
        if cache.has_readable_pages() && !self.is_salvaged() && cache.lost_revisions.get().is_none()
        {
            // A query that needs an unreadable record has failed on it.
            let lost = find_lost_revisions(self).ok().flatten();
            cache.lost_revisions.get_or_init(|| lost);
        }
    }

    /// Looks for a gap in the key space, unless an earlier query has done so. The pages must have
    /// been checked.
    pub(crate) fn look_for_missing_records(
        &self,
        progress: &dyn Progress,
    ) -> Result<(), Interrupted> {
        // A salvage reports its own losses, and a merged history has only the requested keys.
        let has_known_gaps = self.is_salvaged()
            || self.position_in_wal_archive().is_some_and(|it| it.merged_key_history.is_some());
        if has_known_gaps || self.read_cache.missing_records.get().is_some() {
            return Ok(());
        }

        // Use the db from before the replay: replayed entries would take the revisions of an
        // emptied last leaf, and so hide the gap.
        let db =
            if self.is_backup_series() { self.database().ok() } else { self.db_before_replay() };
        let mut missing = match db.map(|db| mvcc::find_missing_records(&Store::new(db), progress)) {
            Some(Ok(missing)) => missing,
            Some(Err(mvcc::Error::Interrupted(interrupted))) => return Err(interrupted),
            // A query that needs the unreadable record fails on it.
            Some(Err(_)) | None => None,
        };

        // A repaired snapshot has everything that its member served, so a verification only warns
        // too.
        if let Some(finding) = missing.as_mut().filter(|_| self.is_repaired(progress)) {
            finding.severity = Severity::Warning;
        }
        self.read_cache.missing_records.get_or_init(|| missing);
        Ok(())
    }

    /// Removes the page check's finding about a torn meta page if `lost_commit` reports
    /// that page, which it does as damage.
    pub(crate) fn remove_duplicate_torn_meta(&self, findings: &mut Vec<Finding>) {
        findings.retain(|finding| finding.code != Code::TornMeta || self.lost_commit().is_none());
    }
}
