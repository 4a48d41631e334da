//! Words what lies beside an input's own files: from the ledger if there is one, and otherwise from the inventory.

use std::path::Path;

use crate::{
    base::finding::{self, Code, Finding, Place, Severity},
    base::progress::Interrupted,
    base::shell,
    input::member::{Opened, Stray, StrayKind},
    recovery::diagnose::cluster::{
        choice::best_state::Recovery,
        comparison::{facts::Facts, inputs::Inputs},
    },
    recovery::diagnose::leftovers,
    recovery::ledger::{LedgerLine, LedgerStatus, Origin},
};

/// Returns a copy of the `facts` of the input at `input_index`, with findings about leftover files that etcd does not read.
/// With a `recovery`, its report on each file (`ledger`) overrides earlier warnings, and harmless files get a note. Files
/// with missing writes are reported in `loss_findings`. Without a `recovery`, the files are only described.
pub(crate) fn with_notes(
    inputs: &Inputs<'_>,
    (input_index, facts): (usize, &Facts),
    recovery: Option<&Recovery>,
) -> Result<Facts, Interrupted> {
    let mut facts = facts.clone();
    let (Some(opened), Ok(judged)) = (inputs.opened(input_index), &mut facts.judged) else {
        return Ok(facts);
    };
    match recovery {
        None => {
            judged.findings.extend(leftovers::unjudged(opened, &facts.strays, inputs.progress)?)
        }
        Some(recovery) => {
            let lines =
                Vec::from_iter(recovery.ledger.iter().filter(|line| line.place == input_index));
            if lines.iter().any(|line| line.is_open() && line.origin == Origin::Unapplied) {
                judged.findings.retain(|it| !reports_unapplied_part(it));
            }
            // These warnings come from revisions and keys alone. The ledger has the last word.
            if recovery.is_whole() {
                let histories =
                    judged.findings.iter_mut().filter(|it| it.code == Code::ArchiveHistory);
                histories.for_each(|it| it.severity = Severity::Note);
            }
            let is_settled = |stray: &mut Stray| {
                let stray_reports =
                    recovery.ledger.iter().filter(|line| Path::new(&line.path) == stray.path);
                stray_reports.map(LedgerLine::is_open).max() == Some(false)
                    && !matches!(stray.kind, StrayKind::Log { .. })
            };
            for stray in facts.strays.extract_if(.., is_settled) {
                let warning = leftovers::needed(opened, &stray).1;
                judged.findings.retain(|it| *it != warning);
            }
            // Until all is well, any file may turn out to be needed.
            let may_remove =
                recovery.is_whole() && facts.starts.is_some() && facts.strays.is_empty();
            for file_reports in lines.chunk_by(|one, next| one.path == next.path) {
                let is_reported_elsewhere = |line: &&LedgerLine| {
                    line.is_open()
                        || line.cause.deserves_note()
                        || facts.strays.iter().any(|it| it.path == Path::new(&line.path))
                };
                if let Some(line) =
                    file_reports.first().filter(|_| !file_reports.iter().any(is_reported_elsewhere))
                {
                    judged.findings.extend(leftover_file_note(
                        opened,
                        line,
                        may_remove && is_needless(line, &lines),
                    ));
                }
            }
        }
    }
    finding::sort(&mut judged.findings);
    Ok(facts)
}

/// Returns whether `finding` says that part of an archive or of a chain of incremental backups was not applied. The caller
/// drops such findings when the recovery reports the missing writes itself.
fn reports_unapplied_part(finding: &Finding) -> bool {
    matches!(finding.code, Code::ArchiveHistory | Code::DeltasLeftOut | Code::PartLeftOut)
}

/// Returns whether the file or directory that `line` reports on can be deleted without loss. Every report in `all` at or
/// below its path must say that the recovered data has its writes (`Contained`), or that it holds no etcd data
/// (`Companion`).
fn is_needless(line: &LedgerLine, all: &[&LedgerLine]) -> bool {
    let mut below = all.iter().filter(|it| Path::new(&it.path).starts_with(&line.path));
    below.all(|it| matches!(it.status, LedgerStatus::Contained | LedgerStatus::Companion))
}

/// Returns a note on the leftover file that `line` reports on. If the recovery does not need the file (`is_needless`) and
/// deleting it is safe, the note includes an `rm` command. Returns `None` for anything that is not a leftover in a data dir,
/// such as a db received from a leader.
///
/// `opened` is the data dir, and `line` is the result of comparing the file with the recovered data. A `Companion` is a file
/// without etcd data.
fn leftover_file_note(opened: &Opened, line: &LedgerLine, is_needless: bool) -> Option<Finding> {
    let path = Path::new(&line.path);
    let is_inside = leftovers::is_among_own(opened, path);
    let is_received = opened.files()?.received.iter().any(|(_, received)| received == path);
    // Certificates and settings beside `member` are not ours to judge.
    if !matches!(line.origin, Origin::Stray | Origin::Unread)
        || is_received
        || (line.status == LedgerStatus::Companion && !is_inside)
    {
        return None;
    }
    let (code, mut message) = leftovers::described(opened, path);
    message += &format!(" ({})", line.reason);
    // A link leads out of the data dir, and an entry of an archive has no path.
    let is_direct = || {
        path.exists()
            && !path.ancestors().take_while(|it| *it != opened.top()).any(Path::is_symlink)
    };
    // A server reads this log unless it gets the WAL dir that the caller gave.
    let is_usual_log = opened.files().is_some_and(|it| {
        it.wal_dir != it.member.join("wal") && path.starts_with(it.member.join("wal"))
    });
    if is_needless && !is_usual_log && is_inside && is_direct() {
        message += &format!(". To remove it, run: {}", shell::line(["rm", "-r", "--", &line.path]));
    }
    Some(Finding::note(code, Place::File, message))
}
