//! What the commands with `--past` share: where a history begins, and the changes without a revision.

use std::io;

use etcdsnap_engine::jobs::{FromWal, Sink, StateRead, WalPeriod};

use super::Context;
use crate::output::{LongText, Piece, for_terminal, interval};

/// Where the history of an answer begins.
pub struct Beginning<'b> {
    pub state: &'b StateRead,
    pub compact_revision: i64,
    /// Whether the user passed `--past`.
    pub past: bool,
    pub wal: Option<WalPeriod>,
}

impl Beginning<'_> {
    /// Says from where on the history is complete, and how to get older changes.
    pub fn say(&self, context: &Context) {
        const OLDER: &str = "older changes were discarded, except for the most recent change to each key that still existed at that revision";
        if let Some(wal) = self.wal {
            if !wal.is_complete {
                let (index, written) = (wal.first_index, interval(&wal.written));
                context.warn(&format!("note: the WAL begins at entry {index}, written {written}; older changes may be missing"));
            }
            return;
        }
        if self.compact_revision <= 0 {
            return;
        }
        let more = match (self.past, self.state.report.is_some()) {
            (true, _) => "; --past has no effect because no WAL was read",
            (false, true) => "; use --past to include older changes that are still in the WAL",
            (false, false) => "",
        };
        context.warn(&format!(
            "note: the history is compacted to revision {}: {OLDER}{more}",
            self.compact_revision
        ));
    }
}

/// Says where the changes from the WAL could not be matched with the records of the db.
pub fn say_conflicts(context: &Context, wal: Option<WalPeriod>) {
    let Some(wal) = wal else { return };
    if wal.contradicts_db {
        context.warn("warning: the db does not match the WAL, so it is unknown whether some requests succeeded; run `etcdsnap verify` for details");
    }
    if wal.may_repeat_db {
        context.warn("note: a change can appear twice, once as a WAL entry and once as a db revision. The relative order of entries and revisions is estimated");
    }
}

/// Names the branch of a transaction that a change from the WAL depends on.
pub fn branch(from_wal: &FromWal) -> Option<String> {
    let nested = from_wal.nested_transaction.map(|it| format!(" of nested transaction {it}"));
    Some(format!("{} branch{}", from_wal.branch?, nested.unwrap_or_default()))
}

/// Marks a change from the WAL that may not have happened, and names its user.
pub fn marks(from_wal: Option<&FromWal>) -> String {
    let Some(from_wal) = from_wal else { return String::new() };
    let mut marks = String::new();
    if !from_wal.took_effect() {
        marks += " (outcome unknown)";
    }
    if let Some(branch) = branch(from_wal) {
        marks += &format!(" (only if the {branch} ran)");
    }
    if let Some(user) = &from_wal.user {
        marks += &format!(" (etcd user {})", for_terminal(user.as_bytes()));
    }
    marks
}

/// Formats a revision or a version, which is 0 if it is not proven.
pub fn number(number: i64) -> String {
    if number == 0 { "?".to_owned() } else { number.to_string() }
}

/// A formatted change.
pub enum Row {
    Listed(Piece),
    /// The JSON of a change without a proven revision.
    Unproven(String),
}

impl Row {
    /// Formats a change as JSON.
    pub fn json(change: &impl serde::Serialize, has_revision: bool) -> Self {
        match has_revision {
            true => Self::Listed(Piece::json(change)),
            false => Self::Unproven(serde_json::to_string(change).unwrap_or_default()),
        }
    }
}

/// Collects the changes of an answer. In JSON, those without a revision follow in a list of their own.
pub struct Rows {
    pub text: LongText,
    unproven: Vec<String>,
}

impl Rows {
    pub fn new(text: LongText) -> Self {
        Self { text, unproven: Vec::new() }
    }

    /// Adds the list of changes without a revision to a JSON object, if there are any.
    pub fn with_unproven(&self, object: &str) -> Option<String> {
        if self.unproven.is_empty() {
            return None;
        }
        let fields = object.trim_end().strip_prefix('{')?;
        let comma = if fields == "}" { "" } else { "," };
        Some(format!("{{\"unproven\":[{}]{comma}{fields}\n", self.unproven.join(",")))
    }
}

impl Sink<Row> for Rows {
    fn push(&mut self, row: Row) -> io::Result<()> {
        match row {
            Row::Listed(piece) => self.text.push(piece)?,
            Row::Unproven(json) => self.unproven.push(json),
        }
        Ok(())
    }
}
