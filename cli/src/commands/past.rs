//! Output that the commands with `--past` share.
//!
//! That flag adds changes from the WAL to the history. Such a change is *unproven* if its revision
//! could not be determined.

use std::io;

use etcdsnap_engine::jobs::{FromWal, HistoryCoverage, Sink, StateRead, WalPeriod};

use super::Context;
use crate::output::{LongText, Piece, Spool, visible};

/// Says that the history is compacted, unless the coverage in `state` already reports that, and
/// how to get older changes. `past` is the value of `--past`.
pub fn say_compaction(context: &Context, state: &StateRead, compact_revision: i64, past: bool) {
    const COMPACTION_EFFECT: &str = "older changes were discarded, except for the most recent change to each key that still existed at that revision";
    let has_searched_wal = state.coverage.as_ref().is_some_and(|it| it.entries.is_some());
    if has_searched_wal || compact_revision <= 0 {
        return;
    }

    let mut parts = Vec::new();
    if state.coverage.is_none() {
        parts.push(format!(
            "the history is compacted to revision {compact_revision}: {COMPACTION_EFFECT}"
        ));
    }
    if past {
        parts.push("--past has no effect because no WAL was read".to_owned());
    } else if state.report.is_some() {
        parts.push("use --past to include older changes that are still in the WAL".to_owned());
    }
    if !parts.is_empty() {
        context.warn(&format!("note: {}", parts.join("; ")));
    }
}

/// Warns if the changes from the WAL could not be matched with the records of the db.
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

/// Returns the suffixes for a change from the WAL: its [`outcome_marks`] and its [`user_mark`].
pub fn marks(from_wal: Option<&FromWal>) -> String {
    outcome_marks(from_wal) + &user_mark(from_wal.and_then(|wal| wal.user.as_deref()))
}

/// Returns the suffixes that mark a change from the WAL that may not have happened.
pub fn outcome_marks(from_wal: Option<&FromWal>) -> String {
    let Some(from_wal) = from_wal else { return String::new() };
    let mut marks = String::new();
    if !from_wal.took_effect() {
        marks += " (outcome unknown)";
    }
    if let Some(branch) = branch(from_wal) {
        marks += &format!(" (only if the {branch} ran)");
    }
    marks
}

/// Returns the suffix that names the etcd user who made a change, if that is known.
pub fn user_mark(user: Option<&str>) -> String {
    user.map(|user| format!(" (etcd user {})", visible(user.as_bytes()))).unwrap_or_default()
}

/// Formats a revision or a version. The value 0 means that it is not proven, and is shown as `?`.
pub fn number(number: i64) -> String {
    if number == 0 { "?".to_owned() } else { number.to_string() }
}

/// A formatted change.
pub enum Row {
    /// A change in the main list.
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

/// Collects the changes of an answer. In JSON, those without a revision follow in a list of their
/// own.
pub struct Rows {
    text: LongText,
    /// The latest row. It is held back, because the last line of JSON gets the `coverage` field.
    last_listed: Option<Piece>,
    unproven: Vec<String>,
}

impl Rows {
    pub fn new(text: LongText) -> Self {
        Self { text, last_listed: None, unproven: Vec::new() }
    }

    /// Ends the answer with `tail`, which in JSON is an object with the remaining fields.
    pub fn finish(mut self, tail: String) -> io::Result<Spool> {
        self.flush_last_listed()?;
        let tail = if self.unproven.is_empty() { tail } else { self.with_unproven(&tail) };
        self.text.finish(&tail, true)
    }

    /// Ends an answer that has a line of JSON for each change. The last line gets the coverage,
    /// because released programs expect no further kind of line.
    pub fn finish_json_lines(
        mut self,
        coverage: Option<&HistoryCoverage>,
        past: bool,
    ) -> io::Result<Spool> {
        let has_only_gaps =
            self.last_listed.is_none() && coverage.is_some_and(|it| past && !it.gaps.is_empty());
        if has_only_gaps || !self.unproven.is_empty() {
            self.push(Row::Listed(Piece::text(self.with_unproven("{}"))))?;
        }

        if let (Some(Piece::Text(line)), Some(coverage)) = (&mut self.last_listed, coverage) {
            let coverage = serde_json::to_string(&[coverage])?;
            *line = with_field(&String::from_utf8_lossy(line), "coverage", &coverage).into_bytes();
        }
        self.flush_last_listed()?;
        self.text.finish("", false)
    }

    fn with_unproven(&self, object: &str) -> String {
        with_field(object, "unproven", &format!("[{}]", self.unproven.join(",")))
    }

    fn flush_last_listed(&mut self) -> io::Result<()> {
        self.last_listed.take().map_or(Ok(()), |piece| self.text.push(piece))
    }
}

impl Sink<Row> for Rows {
    fn push(&mut self, row: Row) -> io::Result<()> {
        match row {
            Row::Listed(piece) => {
                self.flush_last_listed()?;
                self.last_listed = Some(piece);
            }
            Row::Unproven(json) => self.unproven.push(json),
        }
        Ok(())
    }
}

/// Appends a field to the text of a JSON `object`. `json` is the serialised value of the field.
fn with_field(object: &str, name: &str, json: &str) -> String {
    let unclosed = object.trim_end().strip_suffix('}').unwrap_or("{");
    let comma = if unclosed == "{" { "" } else { "," };
    format!("{unclosed}{comma}\"{name}\":{json}}}\n")
}
