//! Output that all writing commands share.

use std::time::Duration;

use etcdsnap_engine::{
    finding::{Finding, counted},
    jobs::{KeepReason, Output, StateRead},
    member::Committed,
    v2store,
};

use super::Context;
pub use crate::output::DRY_RUN;
use crate::{
    exit::say,
    output::{self, Verdict},
};

impl Context {
    /// Prints notes about the input: `findings` that do not prevent a server from using it, and
    /// whether its WAL was applied.
    pub fn print_input_warnings(&self, findings: &[Finding], state: &StateRead) {
        findings.iter().for_each(|finding| self.warn(&output::finding(finding)));
        self.print_wal_replay_notes(state);
    }

    /// Prints the notes about the state that was read, and says if its WAL was not applied.
    pub fn print_wal_replay_notes(&self, state: &StateRead) {
        if state.db_alone {
            self.warn(
                "note: the WAL was not applied, so entries that are not yet in the db are omitted",
            );
        }
        self.say_state(state);
    }

    /// Reports which existing file was replaced, or would be replaced.
    pub fn warn_if_file_replaced(&self, output: &Output) {
        let Some(file) = output.file.as_ref().filter(|_| output.replaced) else { return };
        let verb = if output.dry_run { "would replace" } else { "replaced" };
        let given = output.path.display();
        if *file == output.path {
            self.warn(&format!("{verb}: {given}"));
        } else if output.linked_backup.is_none() {
            self.warn(&format!("{verb}: {given}, which is a link to {}", file.display()));
        }
        self.warn_if_backup_kept(output);
    }

    /// Reports that the previous backup was kept instead of being replaced. Nightly jobs pass
    /// `--quiet`, so that flag only hides this if the reason is an earlier revision that the user
    /// chose.
    pub fn warn_if_backup_kept(&self, output: &Output) {
        let verb = if output.dry_run { "would be" } else { "is" };
        if let Some((link, backup)) = output.file.as_ref().zip(output.linked_backup.as_ref()) {
            say(&output::escape(&format!(
                "warning: the symbolic link {} {verb} replaced by a file, because it leads to a backup with another name. That backup, {}, {verb} left unchanged",
                link.display(),
                backup.display()
            )));
        }
        let Some(kept) = &output.kept_backup else { return };
        let text = format!(
            "{}. The previous backup {verb} kept as {} until you remove it",
            kept.explanation,
            kept.path.display()
        );
        if kept.reason == KeepReason::EarlierRevision {
            self.warn(&format!("note: {text}"));
        } else {
            say(&output::escape(&format!("warning: {text}")));
        }
    }
}

/// A label and its value, for [`output::fact_lines`].
pub type Fact<'l> = (&'l str, String);

/// The parts of the text about a written file or data dir that depend on the command.
#[derive(Default)]
pub struct Summary<'l> {
    /// The first line.
    pub verdict: Verdict,
    /// The facts that precede those about the written files.
    pub facts: Vec<Fact<'l>>,
    /// The lines that follow the facts.
    pub details: String,
    /// The last lines, which say what to do next.
    pub next_steps: String,
    /// How long the work took, if the command states that. A dry run does not.
    pub elapsed: Option<Duration>,
}

/// Formats the duration and the rate at which `bytes` were written, as a suffix for their size.
pub fn describe_speed(bytes: u64, elapsed: Option<Duration>) -> String {
    let Some(seconds) = elapsed.map(|it| it.as_secs_f64()) else { return String::new() };
    let decimals = if seconds < 1.0 { 3 } else { 1 };
    let rate = output::size((bytes as f64 / seconds) as u64);
    format!(" in {seconds:.decimals$} s, {rate}/s")
}

/// Describes how many WAL entries were applied. `entries` is `None` if no WAL was read. If none
/// were applied, only `--verbose` says so.
pub fn describe_applied_wal_entries(
    entries: Option<u64>,
    committed: Committed,
) -> Option<Fact<'static>> {
    let uncommitted = committed.entries_uncommitted;
    let count = counted(entries.unwrap_or_default(), "entry", "entries");
    let text = match entries {
        _ if uncommitted > 0 => format!("{count} applied, {uncommitted} possibly uncommitted"),
        None | Some(0) if !output::is_verbose() => return None,
        None => "not read".to_owned(),
        Some(_) => format!("{count} applied"),
    };
    Some(("WAL", text))
}

/// Formats a line about keys of the v2 API that are not in the output. Returns an empty text if
/// there are none.
pub fn render_omitted_v2_keys(v2: &v2store::Summary) -> String {
    let content = v2.content();
    let line =
        |content| format!("left out: {content} from the v2 API; etcdsnap export-v2 lists them\n");
    content.map(line).unwrap_or_default()
}
