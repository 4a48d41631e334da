//! Describes the files in an input that etcd does not read. If they were compared with the
//! recovered data, the notes give the result.

use std::path::Path;

use super::context::is_startable;
use crate::{
    base::{
        finding::{self, Code, Finding, Place, Severity},
        progress::Interrupted,
        shell,
    },
    input::member::{Opened, Stray, StrayKind},
    recovery::{
        diagnose::{
            cluster::{
                choice::best_state::Recovery,
                comparison::{facts::Facts, inputs::RecoveryInputs},
            },
            leftovers,
        },
        input_index::InputIndex,
        ledger::{LedgerLine, ReportedFileOrigin},
    },
};

/// Returns a copy of the `facts` of the input at `input_index`, with findings about leftover files
/// that etcd does not read. With a `recovery`, its report on each file (`ledger`) overrides earlier
/// warnings, and harmless files get a note. Files with missing writes are reported in
/// `loss_findings`. Without a `recovery`, the files are only described.
pub(crate) fn with_unused_file_notes(
    inputs: &RecoveryInputs<'_>,
    input_index: InputIndex,
    facts: &Facts,
    recovery: Option<&Recovery>,
) -> Result<Facts, Interrupted> {
    let mut facts = facts.clone();
    let can_start = is_startable(&facts);
    let Some(opened) = inputs.opened(input_index) else { return Ok(facts) };
    let Ok(diagnosis) = &mut facts.diagnosis else { return Ok(facts) };
    let findings = &mut diagnosis.findings;
    let leftovers_with_unique_data = &mut facts.strays;

    if let Some(recovery) = recovery {
        let file_reports = Vec::from_iter(
            recovery.ledger.iter().filter(|report| report.input_index == input_index),
        );
        retract_backup_warnings(findings, recovery, &file_reports);
        for file in
            leftovers_with_unique_data.extract_if(.., |file| is_file_recovered(file, recovery))
        {
            let obsolete_warning = leftovers::unused_data_finding(opened, &file);
            findings.retain(|finding| *finding != obsolete_warning);
        }

        // Until all is well, any file may turn out to be needed.
        let may_suggest_removal =
            recovery.is_complete_and_intact() && can_start && leftovers_with_unique_data.is_empty();
        findings.extend(harmless_file_notes(
            opened,
            &file_reports,
            leftovers_with_unique_data,
            may_suggest_removal,
        ));
    } else {
        findings.extend(leftovers::describe_leftover_files(
            opened,
            leftovers_with_unique_data,
            inputs.progress,
        )?);
    }

    finding::sort(findings);
    Ok(facts)
}

/// Corrects the warnings about backup data that was not applied, once the ledger has checked it.
/// They are dropped if the ledger reports the loss itself. If the recovery is complete, those about
/// another timeline of an archive become notes.
fn retract_backup_warnings(
    findings: &mut Vec<Finding>,
    recovery: &Recovery,
    file_reports: &[&LedgerLine],
) {
    let is_reported_as_loss = file_reports.iter().any(|report| {
        report.is_possible_loss()
            && report.origin == ReportedFileOrigin::UnappliedDeltaOrArchiverRun
    });
    if is_reported_as_loss {
        findings.retain(|finding| !warns_of_unapplied_data(finding));
    }

    // These warnings come from revisions and keys alone. The ledger has the last word.
    if recovery.is_complete_and_intact() {
        let is_timeline_warning = |finding: &&mut Finding| finding.code == Code::ArchiveHistory;
        for finding in findings.iter_mut().filter(is_timeline_warning) {
            finding.severity = Severity::Note;
        }
    }
}

/// Whether the ledger has checked `unused_file` and found no possible loss. This is never the case
/// for a WAL segment.
fn is_file_recovered(unused_file: &Stray, recovery: &Recovery) -> bool {
    let file_reports =
        || recovery.ledger.iter().filter(|report| Path::new(&report.path) == unused_file.path);
    let was_compared = file_reports().next().is_some();
    let is_wal_segment = matches!(unused_file.kind, StrayKind::Log { .. });
    was_compared && !is_wal_segment && !file_reports().any(LedgerLine::is_possible_loss)
}

/// Returns a note for each leftover file that no finding about a loss covers. With
/// `may_suggest_removal`, the note on an unneeded file also says how to delete it.
fn harmless_file_notes(
    opened: &Opened,
    file_reports: &[&LedgerLine],
    leftovers_with_unique_data: &[Stray],
    may_suggest_removal: bool,
) -> Vec<Finding> {
    let is_reported_elsewhere = |report: &&LedgerLine| {
        report.is_possible_loss()
            || report.cause.is_only_assumed_harmless()
            || leftovers_with_unique_data.iter().any(|file| file.path == Path::new(&report.path))
    };

    let mut notes = Vec::new();
    for reports_of_file in file_reports.chunk_by(|report, next| report.path == next.path) {
        if let Some(report) = reports_of_file.first()
            && !reports_of_file.iter().any(is_reported_elsewhere)
        {
            let is_unneeded = may_suggest_removal && can_delete_without_loss(report, file_reports);
            notes.extend(leftover_file_note(opened, report, is_unneeded));
        }
    }
    notes
}

/// Returns whether `finding` says that part of an archive or of a chain of incremental backups was
/// not applied. The caller drops such findings when the recovery reports the missing writes itself.
fn warns_of_unapplied_data(finding: &Finding) -> bool {
    matches!(finding.code, Code::ArchiveHistory | Code::DeltasLeftOut | Code::PartLeftOut)
}

/// Returns whether the file or directory that `file_report` reports on can be deleted without loss.
/// Every report at or below its path must say that the recovered data has its writes, or that it
/// holds no etcd data.
fn can_delete_without_loss(file_report: &LedgerLine, file_reports: &[&LedgerLine]) -> bool {
    let mut reports_below =
        file_reports.iter().filter(|report| Path::new(&report.path).starts_with(&file_report.path));
    reports_below
        .all(|report| report.are_all_writes_recovered() || report.is_file_without_etcd_data())
}

/// Returns a note on a leftover file, with an `rm` command if deleting it is safe. Returns `None`
/// for anything that is not a leftover in a data dir, such as a db received from a leader.
///
/// `opened` is the data dir, and `report` is the result of comparing the file with the recovered
/// data.
fn leftover_file_note(opened: &Opened, report: &LedgerLine, is_unneeded: bool) -> Option<Finding> {
    let path = Path::new(&report.path);
    let is_among_member_files = leftovers::is_in_member_or_wal_dir(opened, path);
    let is_db_from_leader =
        opened.member_files()?.received.iter().any(|(_, received)| received == path);
    // Certificates and settings beside `member` are not ours to judge.
    let is_users_own_file = report.is_file_without_etcd_data() && !is_among_member_files;
    let is_leftover = matches!(
        report.origin,
        ReportedFileOrigin::UnusedFileInDataDir | ReportedFileOrigin::UnreadableFile
    );
    if !is_leftover || is_db_from_leader || is_users_own_file {
        return None;
    }

    let leftover = leftovers::describe_leftover_file(opened, path);
    let mut message = format!("{} ({})", leftover.description, report.reason);

    if is_unneeded && is_among_member_files && is_safe_to_remove(opened, path) {
        message +=
            &format!(". To remove it, run: {}", shell::line(["rm", "-r", "--", &report.path]));
    }
    Some(Finding::note(leftover.code, Place::File, message))
}

/// Whether an `rm` command may be suggested for `path`. It must exist on disk, and no server may be
/// able to read it as its WAL. It must not be reached through a symlink, which may lead out of the
/// data dir.
fn is_safe_to_remove(opened: &Opened, path: &Path) -> bool {
    // A server reads the default WAL dir unless it gets the WAL dir that the caller gave.
    let is_in_default_wal_dir = opened.member_files().is_some_and(|files| {
        let default_wal_dir = files.member.join("wal");
        files.wal_dir != default_wal_dir && path.starts_with(&default_wal_dir)
    });
    let is_behind_symlink = || {
        path.ancestors().take_while(|ancestor| *ancestor != opened.root_dir()).any(Path::is_symlink)
    };
    // An entry of an archive does not exist on disk.
    !is_in_default_wal_dir && path.exists() && !is_behind_symlink()
}
