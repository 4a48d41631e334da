//! Messages about the WAL that was applied.

use etcdsnap_engine::{
    Hint,
    finding::{Code, Finding, Integrity, counted},
    jobs::StateRead,
    member::{Base, Commit, Lacking, LogEnd},
};

use super::{Message, escape, is_verbose};
use crate::hint;

/// Describes how the WAL was replayed, in messages for stderr that `--quiet` suppresses. There are
/// none if the db already contained all entries.
pub fn replayed(state: &StateRead) -> Vec<Message> {
    let mut lines = Vec::new();
    let Some(report) = &state.report else { return lines };
    let target = &report.target;
    if is_verbose() && report.applied > 0 && (state.rebuilt.is_none() || report.base != Base::Empty)
    {
        let refused = match report.refused {
            0 => String::new(),
            1 => "; 1 of them had no effect because the server also rejected it".to_owned(),
            count => {
                format!("; {count} of them had no effect because the server also rejected them")
            }
        };
        let (first, last) = (report.consistent_index.saturating_add(1), report.applied_to());
        let indexes = if first == last { first.to_string() } else { format!("{first} to {last}") };
        let base = match report.base {
            Base::Empty => "an empty db",
            Base::Db | Base::Received(_) => "the db",
        };
        lines.push(Message::note(format!(
            "applied {} ({indexes}) to {base} in memory, as etcd {} would{refused}",
            counted(report.applied, "WAL entry", "WAL entries"),
            report.line
        )));
    }

    if report.target.commit == Commit::Known && report.left_out() > 0 && target.to.is_none() {
        lines.push(match target.known.saturating_add(1) {
            first if first == target.last => {
                Message::note(format!("skipped entry {first}, which is possibly uncommitted"))
            }
            first => Message::note(format!(
                "skipped entries {first} to {}, which are possibly uncommitted",
                target.last
            )),
        });
    }
    if let Some(to) = target.to {
        lines.push(Message::note(format!(
            "the WAL was applied up to entry {to} of {}, as requested with --to",
            target.last
        )));
    }
    if let Some(index) = report.removed_self {
        lines.push(Message::warning(format!(
            "entry {index} removes this member from its cluster, so later entries were not applied"
        )));
    }

    if let LogEnd::Torn(position) = &report.end
        && report.unsynced == 0
        && !state.may_be_cut
    {
        lines.push(Message::note(format!(
            "the last WAL record, at {position}, is incomplete, as after a crash, and was ignored"
        )));
    }

    if !report.resalted.is_empty() {
        const MAX_LISTED_USERS: usize = 20;
        let names = report.resalted.iter().take(MAX_LISTED_USERS);
        let mut names: Vec<String> =
            names.map(|name| escape(&String::from_utf8_lossy(name))).collect();
        if let Some(more @ 1..) = report.resalted.len().checked_sub(MAX_LISTED_USERS) {
            names.push(format!("and {more} more"));
        }
        let server_cost = report.server_password_cost();
        let cost = match report.password_cost {
            cost if cost == server_cost => String::new(),
            cost => format!(
                " (there are {} users, so their passwords are hashed at bcrypt cost {cost} instead of etcd's {server_cost}: set new passwords)",
                report.resalted.len()
            ),
        };
        lines.push(Message::note(format!(
            "the WAL contains the passwords of these users in clear text. The passwords still work, but their hashes differ from those stored on the member{cost}: {}",
            names.join(", ")
        )));
    }
    lines
}

/// Returns messages for stderr that are printed even with `--quiet`, because the answer may not be
/// the one that the user needs. `judges_logs` is set for a command that has no `--commit`, and that
/// itself reports WAL damage and rebuilt data.
pub fn uncertain(state: &StateRead, judges_logs: bool) -> Vec<Message> {
    let rebuilt = state.rebuilt.iter().filter(|_| !judges_logs);
    let mut lines =
        Vec::from_iter(rebuilt.map(|rebuilt| Message::new("rebuilt", rebuilt.to_string())));
    let Some(report) = &state.report else { return lines };

    if let Some(sentence) = report.uncommitted() {
        let them = if report.entries_uncommitted() == 1 { "it" } else { "them" };
        lines.push(match judges_logs {
            false => Message::warning(format!("{sentence}; --commit known leaves {them} out")),
            true => Message::warning(sentence),
        });
    }

    if let Some(count) = state.without_restored {
        let dependent = match count {
            0 => String::new(),
            _ => format!(
                ". The data may also be missing the results of {}, which `etcdsnap wal` lists",
                counted(
                    count,
                    "conditional update or deletion",
                    "conditional updates and deletions"
                )
            ),
        };
        lines.push(Message::warning(format!(
            "this WAL was created by a restore, so it does not contain any data from before the restore{dependent}"
        )));
    }

    lines.extend(report.notable.iter().map(|notable| Message::warning(notable.to_string())));
    if report.unsynced > 0 {
        let them = if report.unsynced == 1 { "it" } else { "them" };
        lines.push(Message::warning(format!(
            "{} skipped because the WAL contains a zeroed sector before {them}. The cause cannot be determined from the WAL. If the cause was a power failure, the \
             member never acknowledged {them}",
            counted(report.unsynced, "entry is", "entries are")
        )));
    }
    if let Some(broken) = report.broken.as_ref().filter(|_| !judges_logs) {
        lines.push(Message::new("damage", Lacking(broken.clone()).to_string()));
    }
    lines
}

/// Whether [`uncertain`] already has a message about this finding of the WAL.
pub fn is_described_as_uncertain(finding: &Finding) -> bool {
    matches!(finding.code, Code::WalDamaged | Code::RestoredLog | Code::UnsyncedWal)
}

/// Returns the words to append to the statement that a copy of `state` was written.
pub fn caveat(state: &StateRead) -> &'static str {
    match state.integrity() {
        Integrity::Intact => "",
        integrity if integrity.is_complete() => ", but its input is damaged",
        _ => ", but it may be incomplete",
    }
}

/// Says what to do about files that a running server is writing to.
pub fn running_server() -> String {
    hint::advice(Hint::StopServer)
}
