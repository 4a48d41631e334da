//! Renders the section on members and the WAL.

use maud::{Html, html};

use super::{
    scope::Scope,
    text::{count_of, grouped, untrusted},
};
use crate::{
    formats::wal::LogEnd,
    input::member::WalFacts,
    jobs::{Input, report::DbFacts},
    keyspace::schema::{members::Member, meta::ConfState},
    recovery::diagnose::truncated_wal_warning,
};

/// Maximum number of members to show.
const MAX_MEMBERS: usize = 64;
/// Maximum number of URLs to show of a member.
const MAX_URLS: usize = 8;

/// Renders the section on members and the WAL.
pub fn member(scope: &Scope, input: &Input, db: &DbFacts<'_>) -> Html {
    let own_id = input.wal().and_then(|wal| wal.metadata).map(|metadata| metadata.node_id());
    let conf_state = input.conf_state(&db.meta);
    let cluster = input.wal().and_then(|wal| wal.metadata).map(|metadata| metadata.cluster_id());
    html! {
        section id=(scope.id("member")) {
            h2 { "Members and WAL" }
            p.lead {
                (count_of(db.members.len() as u64, "member is", "members are")) " listed"
                @if db.members.len() > MAX_MEMBERS { ", of which " (MAX_MEMBERS) " are shown" }
                @if !db.removed.is_empty() { "; " (count_of(db.removed.len() as u64, "member was", "members were")) " removed" }
                @if let Some(cluster) = cluster { ". The cluster ID is " code { (format!("{cluster:x}")) } }
                "."
            }
            div.cards {
                @for member in db.members.iter().take(MAX_MEMBERS) { (card(member, own_id, conf_state.as_ref())) }
            }
            div.log { (wal_summary(input, db)) }
        }
    }
}

/// Renders the name, role, id and URLs of a member. `own_id` is the member whose WAL was read.
fn card(member: &Member, own_id: Option<u64>, conf_state: Option<&ConfState>) -> Html {
    let is_voter = conf_state.map(|conf_state| conf_state.voters.contains(&member.id.0));
    let is_own = own_id == Some(member.id.0);
    let url_list = |urls: &[String]| {
        let mut shown = urls.get(..MAX_URLS).unwrap_or(urls).join(", ");
        if urls.len() > MAX_URLS {
            shown += &format!(" and {} more", urls.len().saturating_sub(MAX_URLS));
        }
        shown
    };
    html! {
        div.card.own[is_own] {
            b { @if member.name.is_empty() { i { "unstarted" } } @else { (untrusted(member.name.as_bytes())) } }
            @if is_own { span.tag { "this member" } }
            @if member.is_learner { span.tag { "learner" } }
            @if is_voter == Some(false) && !member.is_learner { span.tag { "not in raft's conf state" } }
            p { code { (member.id.to_string()) } }
            @for (label, urls) in [("peers", &member.peer_urls), ("clients", &member.client_urls)] {
                @if !urls.is_empty() { p { (label) " " (untrusted(url_list(urls).as_bytes())) } }
            }
        }
    }
}

/// Renders the entries of the WAL, how it ends, and the number of its files. Without a WAL, this
/// only says which entries the db contains.
fn wal_summary(input: &Input, db: &DbFacts<'_>) -> Html {
    let index = db.meta.consistent_index;
    let format_index = |index: Option<u64>| index.map_or_else(|| "unknown".to_owned(), grouped);
    let Some(wal) = input.wal() else {
        return html! {
            p.lead {
                "The db contains raft entries up to " b { (format_index(index)) }
                @if let Some(term) = db.meta.term { ", term " (grouped(term)) }
                ". "
                @if input.located().member.is_some() { "The WAL was not read." } @else { "The input is a single file, so it has no WAL." }
            }
        };
    };
    html! {
        h3 { "Write-ahead log (WAL)" }
        (entry_bar(input, wal, index))
        @if let Some(why) = input.wal_replay_failure() { p.lead { span.no { "Not applied: " } (untrusted(why.to_string().as_bytes())) } }
        @match input.wal_replay().map(|report| &report.end).or(wal.end.as_ref()) {
            Some(LogEnd::Torn(position)) if input.commit_beyond_wal().is_some() => p.lead { "The WAL ends in the middle of a record, at " (untrusted(position.to_string().as_bytes())) ". The files show that later entries were committed." },
            Some(LogEnd::Torn(position)) if input.wal_replay().is_some_and(|report| report.unsynced > 0) => p.lead { "The WAL contains a zeroed sector at " (untrusted(position.to_string().as_bytes())) ", and subsequent entries were ignored. If the cause was a power failure, those entries were never acknowledged to a client." },
            Some(LogEnd::Torn(position)) if truncated_wal_warning(input).is_some() => p.lead { "The WAL ends in the middle of a record, at " (untrusted(position.to_string().as_bytes())) ". The file is shorter than the size that etcd allocates, so later writes may be missing." },
            Some(LogEnd::Torn(position)) => p.lead { "The WAL ends in a record truncated by a crash, at " (untrusted(position.to_string().as_bytes())) ". That record was never acknowledged to a client." },
            Some(LogEnd::Damaged(position, damage)) => p.lead { span.no { "Damaged" } " at " (untrusted(position.to_string().as_bytes())) ": " (untrusted(damage.to_string().as_bytes())) },
            _ => {},
        }
        @if let Some(files) = input.member_files() {
            p.lead {
                (count_of(wal.segments as u64, "segment", "segments")) ", "
                (count_of(files.snapfiles.len() as u64, "raft snapshot", "raft snapshots"))
                @if !files.leftovers.is_empty() { ", " (count_of(files.leftovers.len() as u64, "file", "files")) " that etcd left behind" }
                "."
            }
        }
    }
}

/// Renders how many entries of the WAL the db contains, how many others are committed, and how many
/// are not known to be.
fn entry_bar(input: &Input, wal: &WalFacts, consistent_index: Option<u64>) -> Html {
    let (Some(first), Some(last)) = (wal.first_index, wal.last_index) else {
        return html! { p.lead { "The WAL contains no entries." } };
    };
    let (in_db, known_committed) = match input.wal_replay() {
        Some(report) => (report.consistent_index, report.target.known),
        None => (consistent_index.unwrap_or(0), wal.commit.unwrap_or(0)),
    };
    let applied = input.wal_replay().map_or(in_db, |report| report.target.index);
    let counts = EntryCounts::new((first, last), in_db, known_committed);
    let parts = [
        ("live", "in the db", counts.in_db),
        ("past", "committed, only in the WAL", counts.committed),
        ("free", "possibly uncommitted", counts.uncommitted),
    ];
    html! {
        div.bar {
            @for (class, name, count) in parts {
                @if count > 0 { i class={ "b-" (class) } style={ "flex:" (count) } title={ (name) ": " (grouped(count)) } {} }
            }
        }
        div.axis { span { (grouped(first.min(last))) } span { "raft index" } span { (grouped(first.max(last))) } }
        ul.legend {
            @for (class, name, count) in parts {
                @if count > 0 { li { i class={ "b-" (class) } {} (name) " " span { (count_of(count, "entry", "entries")) } } }
            }
            li { span { "this report shows the data at raft index " (grouped(applied)) } }
        }
        @if last < first {
            p.lead { "The raft indexes in the WAL go backwards: the first entry has index " (grouped(first)) ", and the last has index " (grouped(last)) ". The entries that were written later take precedence." }
        }
    }
}

/// Numbers of entries in a log, by their state.
#[derive(Debug, PartialEq, Eq)]
struct EntryCounts {
    /// Entries that the db contains.
    in_db: u64,
    /// Committed entries that the db does not contain.
    committed: u64,
    /// Entries that are not known to be committed.
    uncommitted: u64,
}

impl EntryCounts {
    /// Counts the entries of a log whose first and last entries have these indexes, in any order.
    /// `in_db` is the index of the last entry in the db, and `known_committed` that of the last
    /// entry known to be committed. Either may be outside the log.
    fn new((first, last): (u64, u64), in_db: u64, known_committed: u64) -> Self {
        let (least, greatest) = (first.min(last), first.max(last));
        // There is no entry with index 0.
        let before = least.saturating_sub(1);
        let up_to = |index: u64| index.clamp(before, greatest).saturating_sub(before);
        let (db, committed, all) =
            (up_to(in_db), up_to(known_committed.max(in_db)), up_to(greatest));
        Self {
            in_db: db,
            committed: committed.saturating_sub(db),
            uncommitted: all.saturating_sub(committed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_counted_whatever_the_indexes_are() {
        let counts = |in_db, committed, uncommitted| EntryCounts { in_db, committed, uncommitted };
        assert_eq!(EntryCounts::new((1, 10), 4, 7), counts(4, 3, 3));
        assert_eq!(EntryCounts::new((5, 10), 2, 20), counts(0, 6, 0));
        assert_eq!(EntryCounts::new((5, 10), 20, 7), counts(6, 0, 0));
        // A log whose indexes go back.
        assert_eq!(EntryCounts::new((8, 4), 0, 6), counts(0, 3, 2));
        assert_eq!(EntryCounts::new((u64::MAX, 0), 0, 0), counts(0, 0, u64::MAX));
        assert_eq!(EntryCounts::new((0, 0), u64::MAX, u64::MAX), counts(0, 0, 0));
        assert_eq!(EntryCounts::new((u64::MAX, u64::MAX), 0, u64::MAX), counts(0, 1, 0));
    }
}
