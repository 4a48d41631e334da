//! Writes the lines of a db and its log, so that they do not tell the same loss twice.

use super::{
    account::Ledger,
    damaged_db::DamagedDbScan,
    intact_db::DbPosition,
    line::{LedgerLine, PartKind, TimelineRelation},
    log_entries::WalEntries,
    parts::{DbAndWal, LedgerError, LedgerInput},
    proof::{ContainedWal, ContainmentProof},
    reason::LedgerStatus,
    requests::highest_revision_seen_by_clients,
};
use crate::input::member::{ArchivedWal, Options};

/// What is known about a db and its log before their lines are written.
#[derive(Default)]
pub(super) struct EarlierResults {
    /// The line of the db, if that is intact.
    pub db_line: Option<LedgerLine>,
    /// The doubt whether the log continues the db that it was applied to.
    pub replay_warning: Option<LedgerLine>,
    pub contained_wal: Option<ContainedWal>,
}

impl Ledger {
    /// Adds lines to this report that say whether the recovered data, which `proof` has, contains
    /// the writes in the db and in the WAL of `input`, the db first. Returns whether it is proven
    /// to have the whole WAL, and so all that this member ever applied.
    pub(super) fn report_db_and_wal(
        &mut self,
        proof: &ContainmentProof<'_, '_>,
        input: &DbAndWal<'_>,
        mut earlier_results: EarlierResults,
    ) -> Result<bool, LedgerError> {
        let mut wal_lines = Vec::from_iter(earlier_results.replay_warning.take());
        let has_all_writes = match &input.wal {
            Some(wal) => {
                self.collect_wal_lines(proof, input, wal, &mut earlier_results, &mut wal_lines)?
            }
            None => false,
        };

        self.report_db(proof, input, earlier_results, has_all_writes)?;
        for line in wal_lines {
            self.add_line(&input.path, PartKind::Wal, line);
        }
        Ok(has_all_writes)
    }

    /// Checks whether the recovered data has the writes in `wal`, the WAL of `input`, and returns
    /// whether that is proven for all of them. Appends the results to `wal_lines`; each is a line
    /// of the report on which writes the recovered data has.
    ///
    /// If the db has applied the whole WAL and both report a possible loss, that is one loss. It
    /// then goes into the db's line in `earlier_results`.
    fn collect_wal_lines(
        &mut self,
        proof: &ContainmentProof<'_, '_>,
        input: &DbAndWal<'_>,
        wal: &WalEntries<'_>,
        earlier_results: &mut EarlierResults,
        wal_lines: &mut Vec<LedgerLine>,
    ) -> Result<bool, LedgerError> {
        let EarlierResults { db_line, contained_wal, .. } = earlier_results;
        let wal_line = proof.check_wal(input, wal, db_line.as_ref(), contained_wal)?;
        let has_common_entries = contained_wal.is_some();
        let is_whole_wal_contained = has_common_entries && !wal_line.may_lack_writes();
        self.note_highest_revision_served(proof, input, wal, &wal_line, has_common_entries);

        let has_db_applied_whole_wal =
            input.replayed_db().is_some_and(|db| wal.last_known_index <= db.applied_index);
        // After a warning about this WAL, a second line must not call it contained.
        let has_earlier_warning = !wal_lines.is_empty();
        if let Some(db_line) = db_line
            && has_db_applied_whole_wal
            && db_line.may_lack_writes()
            && wal_line.may_lack_writes()
        {
            merge_into_db_line(db_line, wal_line, has_common_entries);
        } else if wal_line.may_lack_writes() || !has_earlier_warning {
            wal_lines.push(wal_line);
        }

        for discarded_entries in &wal.discarded_by_forced_starts {
            wal_lines.extend(proof.check_discarded_entries(wal, discarded_entries)?);
        }
        Ok(is_whole_wal_contained)
    }

    /// Reports whether the recovered data has the writes in the db of `input`. The line of an
    /// intact db is in `earlier_results`. A damaged db file is scanned here;
    /// `is_whole_wal_contained` says whether the recovered data has the whole WAL of the same
    /// member.
    fn report_db(
        &mut self,
        proof: &ContainmentProof<'_, '_>,
        input: &DbAndWal<'_>,
        earlier_results: EarlierResults,
        is_whole_wal_contained: bool,
    ) -> Result<(), LedgerError> {
        self.raise_highest_revision(input.db.as_ref().map_or(0, |db| db.revision));

        let mut db_line = earlier_results.db_line;
        if let Some(damaged_db) = input.damaged_db {
            let line = self.check_damaged_db(
                proof,
                damaged_db,
                earlier_results.contained_wal,
                is_whole_wal_contained,
            )?;
            // The input may also have data that was rebuilt from its WAL. A possible loss in that
            // must stay in the ledger.
            let already_reports_loss = db_line.as_ref().is_some_and(LedgerLine::may_lack_writes);
            if !already_reports_loss {
                db_line = Some(line);
            } else if line.may_lack_writes() {
                self.add_line(&input.path, PartKind::Db, line);
            }
        } else if input.is_rebuilt_from_wal {
            // This db was rebuilt from the WAL and is no file of the input, so only a possible loss
            // is worth a line.
            db_line = db_line.filter(LedgerLine::may_lack_writes);
        }

        if let Some(line) = db_line {
            let kind =
                if input.is_continuous_archive { PartKind::ArchivedTimeline } else { line.kind };
            self.add_line(&input.path, kind, line);
        }
        Ok(())
    }

    /// Reports whether the recovered data has the writes of `input`, a member or a backup that was
    /// found near the paths that the user gave. Unlike those, it is no evidence for other inputs.
    /// Returns whether the recovered data has all that its member ever applied.
    pub(super) fn report_nearby_input(
        &mut self,
        proof: &ContainmentProof<'_, '_>,
        input: &LedgerInput<'_>,
        archived_wal: Option<&ArchivedWal>,
        options: &Options,
    ) -> Result<bool, LedgerError> {
        let has_all_writes = self.read_and_report_input(proof, input, archived_wal, options);

        // If the files changed, another error may only be a consequence of that.
        if let Ok(opened) = input.opened {
            let files_unchanged = opened.check();
            files_unchanged?;
        }
        has_all_writes
    }

    fn read_and_report_input(
        &mut self,
        proof: &ContainmentProof<'_, '_>,
        input: &LedgerInput<'_>,
        archived_wal: Option<&ArchivedWal>,
        options: &Options,
    ) -> Result<bool, LedgerError> {
        let db_and_wal = DbAndWal::read(input, archived_wal)?;
        let contained_wal =
            db_and_wal.wal.as_ref().and_then(|wal| proof.prove_by_shared_entries(wal));
        let mut results = EarlierResults { contained_wal, ..EarlierResults::default() };
        if let Some(db) = &db_and_wal.db {
            results.db_line = Some(proof.check_db(&db_and_wal, db, &mut results.contained_wal)?);
        }

        if let Ok(opened) = input.opened {
            self.check_lost_commit(proof, &db_and_wal, opened, options)?;
        }
        self.report_db_and_wal(proof, &db_and_wal, results)
    }

    /// Estimates the highest revision that the member of `input` may have served, so that a new
    /// cluster can begin above it. `wal_line` is the result of comparing its `wal` with the
    /// recovered data, and `has_common_entries` says whether the recovered data has some of those
    /// entries.
    fn note_highest_revision_served(
        &mut self,
        proof: &ContainmentProof<'_, '_>,
        input: &DbAndWal<'_>,
        wal: &WalEntries<'_>,
        wal_line: &LedgerLine,
        has_common_entries: bool,
    ) {
        if wal_line.may_lack_writes() {
            let (first_missing_index, last_missing_index) = wal_line.entries.unwrap_or_default();
            let known_position = match input.replayed_db() {
                Some(db) => db.position(),
                None => DbPosition {
                    applied_index: first_missing_index.saturating_sub(1),
                    revision: proof.recovered_db.revision,
                },
            };

            // Each entry has made at most one revision.
            let max_later_revisions =
                last_missing_index.saturating_sub(known_position.applied_index);
            self.raise_highest_revision(
                known_position.revision.saturating_add_unsigned(max_later_revisions),
            );
            self.raise_highest_revision(highest_revision_seen_by_clients(wal));
        }

        let is_start_revision_unknown = input.replayed_db().is_none() && !has_common_entries;
        if is_start_revision_unknown {
            let restore_may_have_bumped_revision = wal.restore_index.is_some();
            self.is_highest_revision_unknown |=
                wal_line.may_lack_writes() || restore_may_have_bumped_revision;
        }
    }

    /// Scans `damaged_db` for writes that the recovered data lacks, and returns the result as a
    /// line of the ledger. It also notes the highest revision in the file, which a revision bump
    /// must exceed.
    ///
    /// The unreadable pages may hide further writes. That is ruled out if the recovered data has
    /// the whole WAL of the same member (`is_whole_wal_contained`), and the db has not applied more
    /// than that WAL. `contained_wal` is the index up to which the recovered data has that WAL.
    fn check_damaged_db(
        &mut self,
        proof: &ContainmentProof<'_, '_>,
        damaged_db: &[u8],
        contained_wal: Option<ContainedWal>,
        is_whole_wal_contained: bool,
    ) -> Result<LedgerLine, LedgerError> {
        let page_scan = DamagedDbScan::read(proof, damaged_db)?;

        // A db may be ahead of its WAL. If that WAL is the recovered data's own log, the recovered
        // data has every entry up to its own index anyway.
        let mut is_covered_by_wal = is_whole_wal_contained;
        if let Some(db_index) = page_scan.last_applied_index()
            && let Some(contained) = contained_wal
            && db_index > contained.last_index
        {
            let recovered_log_reaches_db_index =
                contained.is_same_raft_log && db_index <= proof.recovered_db.applied_index;
            is_covered_by_wal &= recovered_log_reaches_db_index;
        }

        let line = page_scan.check_containment(proof, is_covered_by_wal)?;
        self.raise_highest_revision(page_scan.highest_revision.unwrap_or_default());
        self.is_highest_revision_unknown |= line.may_lack_writes();
        Ok(line)
    }
}

/// A db and the WAL that it has applied both report that the recovered data may lack their writes.
/// That is one loss, so this makes one line of them, in `db_line`.
///
/// `wal_line` can count the lost writes, so it wins if it proves the loss and its entries are
/// comparable with the recovered data's: they are in the same raft log, or the WAL
/// `has_common_entries` with the recovered data while the db's line proves nothing.
fn merge_into_db_line(db_line: &mut LedgerLine, wal_line: LedgerLine, has_common_entries: bool) {
    if wal_line.has_diverged() {
        db_line.mark_as_diverged();
    }

    let are_entries_comparable = wal_line.shares_log_entries()
        || (db_line.status == LedgerStatus::Unknown && has_common_entries);
    let wal_proves_loss = wal_line.status == LedgerStatus::LeftOut;
    let is_wal_line_more_precise = wal_proves_loss && are_entries_comparable;
    if is_wal_line_more_precise {
        let timeline = TimelineRelation::new(wal_line.shares_log_entries(), db_line.has_diverged());
        *db_line = LedgerLine { revisions: db_line.revisions, timeline, ..wal_line };
    }
    db_line.kind = PartKind::DbAndWal;
}
