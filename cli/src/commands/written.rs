//! Output that all writing commands share.

use etcdsnap_engine::{
    finding::Finding,
    jobs::{Output, StateRead},
    member::Committed,
    v2store::Summary,
};

use super::Context;
use crate::output;
pub use crate::output::DRY_RUN;

impl Context {
    /// Prints notes about the input: `findings` that do not prevent a server from using it, and whether its WAL was
    /// applied.
    pub fn say_source(&self, findings: &[Finding], state: &StateRead) {
        findings.iter().for_each(|finding| self.warn(&output::finding(finding)));
        if state.db_alone {
            self.warn("note: the WAL was not applied: entries that the db does not contain yet are left out");
        }
        self.say_state(state);
    }

    /// Reports which existing file was replaced, or would be replaced.
    pub fn say_replaced(&self, output: &Output) {
        let Some(file) = output.file.as_ref().filter(|_| output.replaced) else { return };
        let what = if output.dry_run { "would replace" } else { "replaced" };
        let given = output.path.display();
        self.warn(&if *file == output.path {
            format!("{what}: {given}")
        } else {
            format!("{what}: {given}, which leads to {}", file.display())
        });
    }
}

/// Formats a line about the applied WAL entries.
pub fn applied(state: &StateRead, committed: Committed) -> String {
    match state.entries_applied() {
        None => "WAL entries applied: none, no WAL was read\n".to_owned(),
        Some(entries) => format!(
            "WAL entries applied: {entries}; not known to be committed: {}\n",
            committed.entries_uncommitted
        ),
    }
}

/// Formats a line about keys of the v2 API that are not in the output. Returns an empty text if there are none.
pub fn left_out(v2: &Summary) -> String {
    let content = v2.content();
    let line =
        |content| format!("left out: {content} of the v2 API; etcdsnap export-v2 lists them\n");
    content.map(line).unwrap_or_default()
}
