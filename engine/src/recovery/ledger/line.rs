//! One line of the ledger.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::{
    base::finding::{counted, first_of},
    keyspace::mvcc::KeyName,
};

/// Maximum number of keys to list.
pub(super) const NAMED: usize = 20;

/// Whether a state has the writes of one part of an input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum LedgerStatus {
    /// Evidence shows that it has them all.
    Contained,
    /// The part is a file without records or entries.
    Companion,
    /// The caller asked for a moment or an entry without them.
    AsAsked,
    /// It lacks only entries that the leader of a later term overruled.
    Overruled,
    /// Nothing shows whether it has them.
    #[default]
    Unknown,
    /// It lacks some of them.
    LeftOut,
    /// It was not compared, for a reason that raises no doubt: for example, it is an earlier backup in a folder.
    Skipped,
}

/// The kinds of parts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Part {
    #[default]
    Db,
    Log,
    DbAndLog,
    History,
    Delta,
    File,
}

impl Part {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Db => "db",
            Self::Log => "log",
            Self::DbAndLog => "db and log",
            Self::History => "history",
            Self::Delta => "delta",
            Self::File => "file",
        }
    }
}

/// Where a part was found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Origin {
    /// It makes up the state of its input.
    #[default]
    Input,
    /// In an archive or a chain, outside its state.
    Unapplied,
    /// In a data dir, where no server reads it.
    Stray,
    /// In a data dir, and it could not be read.
    Unread,
    /// In the folder from which the input was taken.
    Sibling,
}

/// What became of one part of an input.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LedgerLine {
    /// The input, as it was given.
    pub input: String,
    /// The input again, or the file or folder inside it.
    pub path: String,
    /// `db`, `log`, `db and log`, `history`, `delta` or `file`.
    pub part: &'static str,
    /// Whether the state has its writes.
    pub status: LedgerStatus,
    /// The evidence, or what is missing for it.
    pub reason: String,
    /// First and last raft index of the entries that the state lacks or may lack.
    pub entries: Option<(u64, u64)>,
    /// First and last of the revisions that the state lacks or may lack.
    pub revisions: Option<(i64, i64)>,
    /// Number of these writes, or `None` if they cannot be counted. A log also holds writes that the server refused.
    pub writes: Option<u64>,
    /// Number of keys that would have another value with the readable ones, or `None` if they were not compared.
    pub keys_written: Option<u64>,
    /// The first of these keys.
    pub keys: Vec<KeyName>,
    /// The first of the leases, users and roles that they change, and the switch of authentication.
    pub others: Vec<String>,
    /// What `part` names.
    #[serde(skip)]
    pub(crate) kind: Part,
    #[serde(skip)]
    pub(crate) origin: Origin,
    /// Index of the input.
    #[serde(skip)]
    pub(crate) place: usize,
    /// Whether the part has some entries of the state's own log, so that no restore lies between them.
    #[serde(skip)]
    pub(crate) is_tied: bool,
    /// Whether the part has other writes than the state at the same revisions or entries.
    #[serde(skip)]
    pub(crate) is_forked: bool,
    /// Whether the readable pages of a damaged db suggest such a fork.
    #[serde(skip)]
    pub(crate) has_other_keys: bool,
    /// Whether it is contained although some of its records differ.
    #[serde(skip)]
    pub(crate) is_outvoted: bool,
    /// Whether it is open because one of two copies of a record is damaged.
    #[serde(skip)]
    pub(crate) is_disputed: bool,
    /// Whether the entries since contradict the state. A later db cannot vouch for it then: it may have the same loss.
    #[serde(skip)]
    pub(crate) is_lost_since: bool,
    /// Whether it is unknown only because too little of the part can be read.
    #[serde(skip)]
    pub(crate) is_unread: bool,
    /// Whether it raises no doubt, but the user should hear of it.
    #[serde(skip)]
    pub(crate) is_noted: bool,
}

impl LedgerLine {
    pub(super) fn new(status: LedgerStatus, reason: impl Into<String>) -> Self {
        let none = matches!(status, LedgerStatus::Contained | LedgerStatus::Companion).then_some(0);
        Self { status, reason: reason.into(), writes: none, keys_written: none, ..Self::default() }
    }

    pub(super) fn contained(evidence: impl Into<String>) -> Self {
        Self::new(LedgerStatus::Contained, evidence)
    }

    pub(super) fn unknown(reason: impl Into<String>) -> Self {
        Self::new(LedgerStatus::Unknown, reason)
    }

    pub(super) fn skipped(reason: impl Into<String>) -> Self {
        Self::new(LedgerStatus::Skipped, reason)
    }

    pub(super) fn unread(reason: impl Into<String>) -> Self {
        Self { is_unread: true, ..Self::unknown(reason) }
    }

    pub(super) fn noted(reason: impl Into<String>) -> Self {
        Self { is_noted: true, ..Self::skipped(reason) }
    }

    pub(super) fn left_out(reason: impl Into<String>) -> Self {
        Self::new(LedgerStatus::LeftOut, reason)
    }

    pub(super) fn with_keys(self, keys: &BTreeSet<impl AsRef<[u8]>>) -> Self {
        let first = keys.iter().take(NAMED).map(|key| key.as_ref().into()).collect();
        Self { keys_written: Some(keys.len() as u64), keys: first, ..self }
    }

    /// Whether the state lacks, or may lack, an acknowledged write of this part against the caller's wish.
    pub fn is_open(&self) -> bool {
        matches!(self.status, LedgerStatus::Unknown | LedgerStatus::LeftOut)
    }

    /// Whether it shows writes that the state lacks, and not only a lack of evidence.
    pub(super) fn contradicts(&self) -> bool {
        self.is_disputed || self.status == LedgerStatus::LeftOut
    }

    /// Names the part, its writes and the reason.
    pub fn in_words(&self) -> String {
        let span = |one: &str, many: &str, (from, to): (u64, u64)| match from == to {
            true => format!("{one} {from} of "),
            false => format!("{many} {from} to {to} of "),
        };
        let revisions = self.revisions.map(|(from, to)| (from.unsigned_abs(), to.unsigned_abs()));
        let mut text = match (self.entries, revisions, self.part) {
            (Some(entries), ..) => span("entry", "entries", entries),
            (_, Some(revisions), _) => span("revision", "revisions", revisions),
            (.., "file") => String::new(),
            (.., part) => format!("the {part} of "),
        } + &self.path;
        if let Some(writes) = self.writes.filter(|writes| *writes > 0) {
            text = format!("{} in {text}", counted(writes, "write", "writes"));
        }
        let keys = self.keys_written.filter(|count| *count > 0).map(|count| {
            let keys = Vec::from_iter(self.keys.iter().map(|key| key.0.escape_ascii().to_string()));
            format!("{} ({})", counted(count, "key", "keys"), first_of(count, &keys))
        });
        let changed = Vec::from_iter(keys.into_iter().chain(self.others.iter().cloned()));
        if !changed.is_empty() {
            let word = if self.writes.is_some() { "to" } else { "with" };
            text += &format!(", {word} {}", changed.join(", "));
        }
        format!("{text}: {}", self.reason)
    }
}
