//! Checks the unused files that lie in or beside an input, such as an old member dir or a backup.

use std::path::Path;

use super::{
    account::DataLossLedger,
    folder::{RevisionDropCause, UnchosenBackupFile},
    line::{LedgerPart, ReportedFileOrigin},
    parts::{LedgerError, RecoveryInput},
    proof::RecoveryEvidence,
    reason::LossCheckOutcome,
};
use crate::{
    base::limits::Limits,
    input::{
        archive::real_path,
        inventory::{Entry, EntryKind, Needs, has_temporary_db_name},
        member::{self, AppliedEntries, Opened, Options},
    },
    keyspace::{mvcc, snapshot::verify},
};

/// How deeply tar and zip files may be nested. The limit is needed because one can contain itself.
const MAX_NESTING_DEPTH: usize = 2;

/// Checks the unused files that lie in or beside one input.
#[derive(Clone, Copy)]
pub(super) struct UnusedFileChecker<'s> {
    pub evidence: &'s RecoveryEvidence<'s, 's>,
    /// The input in or beside which the files lie.
    pub enclosing_input: &'s Opened,
    /// The other files in the folder of backups, if `enclosing_input` was chosen from one.
    pub unchosen_files: &'s [UnchosenBackupFile],
    /// Whether the recovered data has all that the member of `enclosing_input` ever applied.
    pub is_whole_wal_recovered: bool,
    /// The inputs that the caller gave.
    pub given_inputs: &'s [RecoveryInput<'s>],
    pub options: &'s Options,
    /// In how many tar or zip files `enclosing_input` lies.
    nesting_depth: usize,
    /// Why the revision drops between two backups. It is only set while one of these is checked.
    pub revision_drop_cause: Option<RevisionDropCause>,
}

impl<'s> UnusedFileChecker<'s> {
    pub fn new(
        evidence: &'s RecoveryEvidence<'s, 's>,
        enclosing_input: &'s Opened,
        unchosen_files: &'s [UnchosenBackupFile],
        is_whole_wal_recovered: bool,
        given_inputs: &'s [RecoveryInput<'s>],
        options: &'s Options,
    ) -> Self {
        Self {
            evidence,
            enclosing_input,
            unchosen_files,
            is_whole_wal_recovered,
            given_inputs,
            options,
            nesting_depth: 0,
            revision_drop_cause: None,
        }
    }

    /// A copy of this context for checking one of two consecutive backups between which the
    /// revision goes backwards. `cause` is the likely reason, which decides whether the backup's
    /// writes count as given up by a deliberate restore.
    pub fn with_revision_drop_cause(&self, cause: RevisionDropCause) -> Self {
        Self { revision_drop_cause: Some(cause), ..*self }
    }

    /// Checks the files in a data dir that etcd does not read and, for a backup that was chosen
    /// from a directory, the other files there. Files that are checked with another input are left
    /// out.
    pub fn report_nearby_files(&self, ledger: &mut DataLossLedger) -> Result<(), LedgerError> {
        let unused_files =
            self.enclosing_input.extra_files(self.evidence.progress).map_err(mvcc::Error::from)?;
        for file in &unused_files {
            let is_checked_elsewhere = self.is_in_other_input(&file.path)
                || self.is_beside_nested_input(&file.path)
                || self.is_covered_by_earlier_recovery(&file.path);
            if !is_checked_elsewhere {
                self.report_unused_file(ledger, file)?;
            }
        }

        for unchosen_file in self.unchosen_files {
            let path = &unchosen_file.entry.path;
            let is_already_handled = unused_files.iter().any(|file| file.path == *path);
            if !is_already_handled && !self.is_in_other_input(path) {
                self.report_unchosen_file(ledger, unchosen_file)?;
            }
        }
        Ok(())
    }

    /// Checks a `file` in a data dir that etcd does not read, and sets the origin of its reports.
    fn report_unused_file(
        &self,
        ledger: &mut DataLossLedger,
        file: &Entry,
    ) -> Result<(), LedgerError> {
        let first_report_index = ledger.reports.len();
        match self.unchosen_files.iter().find(|unchosen_file| unchosen_file.entry == *file) {
            Some(unchosen_file) => self.report_unchosen_file(ledger, unchosen_file)?,
            None => self.report_file_or_dir(ledger, file)?,
        }

        let needs_decryption_key = file.needs_to_open() == Some(Needs::Key);
        let is_unreadable = file.read_error().is_some() || needs_decryption_key;
        for report in &mut ledger.reports[first_report_index..] {
            report.origin = if is_unreadable {
                ReportedFileOrigin::UnreadableFile
            } else {
                ReportedFileOrigin::UnusedFileInDataDir
            };
        }
        Ok(())
    }

    /// The inputs that the user gave, except the one whose nearby files are being checked, and any
    /// directory that contains it.
    fn other_inputs(&self) -> impl Iterator<Item = &RecoveryInput<'_>> {
        let enclosing_path = real_path(&self.enclosing_input.located().path);
        self.given_inputs
            .iter()
            .filter(move |input| !enclosing_path.starts_with(real_path(input.path)))
    }

    /// Whether `path` is, or lies below, another path that the user gave. The caller then skips it,
    /// so that it is not reported twice.
    fn is_in_other_input(&self, path: &Path) -> bool {
        let path = real_path(path);
        self.other_inputs().any(|input| path.starts_with(real_path(input.path)))
    }

    /// Whether the file at `path`, in the data dir `enclosing_input`, is checked elsewhere and
    /// must not be reported twice. That is so if the data dir contains a folder of backups, one of
    /// them is an input of the recovery too, and `path` is among the other files in that folder.
    fn is_beside_nested_input(&self, path: &Path) -> bool {
        let enclosing_path = real_path(&self.enclosing_input.located().path);
        let nested_inputs =
            self.other_inputs().filter(|input| real_path(input.path).starts_with(&enclosing_path));
        nested_inputs.flat_map(|input| input.unchosen_files).any(
            |UnchosenBackupFile { entry, .. }| {
                entry.path.file_name() == path.file_name()
                    && real_path(&entry.path) == real_path(path)
            },
        )
    }

    /// Whether an earlier recovery has found that the damaged backup at `path` has no writes of its
    /// own. Only the WALs from before that recovery can show this, so a second check would raise a
    /// false alarm.
    fn is_covered_by_earlier_recovery(&self, path: &Path) -> bool {
        let earlier_reports = self.evidence.reports_of_earlier_recovery.iter();
        let mut reports_on_backup =
            earlier_reports.filter(|report| Path::new(&report.path) == path);

        reports_on_backup.any(|report| match report.cause {
            LossCheckOutcome::UnusableButSuperseded => true,
            // The backup's revision is unknown, so it may also be from the present cluster.
            LossCheckOutcome::UnusableButWalsComplete => self.evidence.wals_cover_every_quorum(),
            _ => false,
        })
    }

    /// Checks whether the recovered data has the writes in the file or folder `entry`, and reports
    /// the result in `ledger`.
    ///
    /// A member's data dir is opened and compared as a whole. So is a folder of snapshots
    /// and WAL entries from a continuous backup. What this tool moved away at the user's request
    /// and special files such as devices are only listed. Something unreadable counts
    /// as a possible loss if it may hold etcd data.
    pub fn report_file_or_dir(
        &self,
        ledger: &mut DataLossLedger,
        entry: &Entry,
    ) -> Result<(), LedgerError> {
        let path = &entry.path;
        match (&entry.kind, entry.read_error()) {
            (EntryKind::DirMovedAsideByEtcdsnap, _) => ledger.add_report_with_reason(
                path,
                LedgerPart::File,
                LossCheckOutcome::MovedAsideAtUserRequest,
            ),
            (EntryKind::Special, _) => {
                ledger.add_report_with_reason(path, LedgerPart::File, LossCheckOutcome::SpecialFile)
            }
            (_, Some(read_error)) if entry.may_hold_data() => {
                ledger.report_unreadable(path, read_error)
            }
            (_, Some(error)) => {
                let reason = LossCheckOutcome::UnreadableSidecarFile { error: error.to_owned() };
                ledger.add_report_with_reason(path, LedgerPart::File, reason);
            }
            (EntryKind::Member | EntryKind::ContinuousArchiveDir, None) => match self
                .open_path(path)?
            {
                Ok(opened) => self.report_opened_input(ledger, &opened, self.is_intact(&opened))?,
                Err(error) => ledger.report_unreadable(path, &error.to_string()),
            },
            (_, None) => self.report_file(ledger, entry)?,
        }
        Ok(())
    }

    /// Checks whether the recovered data has the writes in `file`, and reports the result in
    /// `ledger`. If the file opens as an intact backup, or as a packed one, it is compared as a
    /// backup. Otherwise its raw bytes are searched.
    fn report_file(&self, ledger: &mut DataLossLedger, file: &Entry) -> Result<(), LedgerError> {
        let path = &file.path;
        // An interrupted defragmentation leaves a db that looks intact, but lacks records.
        let is_unfinished_defrag =
            path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"db.tmp"));
        let is_from_other_program = file.kind == EntryKind::Foreign;
        // A file without records is suspicious if it looks like etcd data, unless it is one of
        // etcd's temporary copies of a db.
        let is_etcd_temp_db = has_temporary_db_name(path);
        let mut should_have_records =
            file.may_hold_data() && !is_etcd_temp_db && !is_from_other_program;

        if file.may_be_backup() && !is_unfinished_defrag && !is_from_other_program {
            match self.open_path(path)? {
                Ok(opened) => {
                    let is_intact = self.is_intact(&opened);
                    let can_scan_raw_bytes = opened.unpacked().is_none();
                    if is_intact || !can_scan_raw_bytes {
                        return self.report_opened_input(ledger, &opened, is_intact);
                    }
                }
                Err(member::Error::NotEtcd { .. }) => should_have_records = false,
                Err(member::Error::Archive { source, .. }) => {
                    ledger.report_unreadable(path, &source.to_string());
                    return Ok(());
                }
                Err(error) => {
                    ledger.report_unreadable(path, &error.to_string());
                    return Ok(());
                }
            }
        }

        self.scan_raw_file(ledger, file, should_have_records)
    }

    /// Opens the member or the backup at `path`. The inner error says why that failed, and the
    /// outer one is an interruption.
    fn open_path(&self, path: &Path) -> Result<Result<Opened, member::Error>, LedgerError> {
        let mut options = self.options.clone();
        // The user's choice of one backup within a tar or zip file was meant for another path.
        options.unpacking.choose_entry(None);
        let opened = member::open(path, &options, self.evidence.progress);
        self.evidence.progress.go_on().map_err(mvcc::Error::from)?;
        Ok(opened)
    }

    /// Checks whether the recovered data has the writes of `opened`, a data dir or a backup that
    /// was found in or beside a path that the user gave, and reports the result in `ledger`. If it
    /// is a tar or zip file, the other files in it are checked too.
    ///
    /// If it is from before a deliberate restore, its writes are no loss. One note then replaces
    /// the result, and it no longer casts doubt on the highest revision that clients may have seen
    /// (`is_highest_served_revision_unknown`).
    fn report_opened_input(
        &self,
        ledger: &mut DataLossLedger,
        opened: &Opened,
        is_intact: bool,
    ) -> Result<(), LedgerError> {
        let path = &opened.located().path;
        let archived_wal = opened.read_archived_wal(AppliedEntries::Included, self.options)?;
        let input = RecoveryInput { path, opened: Ok(opened), is_intact, unchosen_files: &[] };

        let first_report_index = ledger.reports.len();
        let was_highest_revision_unknown = ledger.is_highest_served_revision_unknown;
        let is_whole_wal_recovered = ledger.report_discovered_input(
            self.evidence,
            &input,
            archived_wal.as_ref(),
            self.options,
        )?;
        if ledger.may_restore_explain_losses(first_report_index)
            && self.is_superseded_by_restore(
                &input,
                ledger.has_proven_loss_since(first_report_index),
            )?
        {
            ledger.report_as_abandoned(first_report_index, path, LedgerPart::File);
            ledger.is_highest_served_revision_unknown = was_highest_revision_unknown;
        }

        // The inventory has listed the files of a member dir already, but not those in a tar or zip
        // file.
        let may_contain_more_files = opened.unpacked().is_some();
        if !may_contain_more_files {
            return Ok(());
        }
        if self.nesting_depth >= MAX_NESTING_DEPTH {
            ledger.is_highest_served_revision_unknown = true;
            ledger.add_report_with_reason(
                path,
                LedgerPart::File,
                LossCheckOutcome::NestedTooDeeply,
            );
            return Ok(());
        }

        let nested_file_checker = UnusedFileChecker::new(
            self.evidence,
            opened,
            input.unchosen_files,
            is_whole_wal_recovered,
            self.given_inputs,
            self.options,
        );
        ledger.report_unused_data(&UnusedFileChecker {
            nesting_depth: self.nesting_depth + 1,
            ..nested_file_checker
        })
    }

    /// Whether `opened` was unpacked without a loss, has no gaps from a salvage, and its db passes
    /// the checks of pages, records and digest.
    fn is_intact(&self, opened: &Opened) -> bool {
        opened.unpacked().is_none_or(|unpacked| !unpacked.checked.has_loss)
            && opened.salvage_record().is_none()
            && verify(&opened.image(), Limits::default(), self.evidence.progress)
                .is_ok_and(|verification| verification.is_usable())
    }
}
