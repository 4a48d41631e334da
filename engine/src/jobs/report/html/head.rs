//! Renders the top of an input's part: the next steps, warnings, and key figures.

use maud::{Html, html};

use super::text::{count_of, grouped, percent, revision, untrusted};
use crate::{
    base::text::{size, visible},
    formats::pb::etcdserverpb::AlarmType,
    input::{member::Rebuilt, replay::NotableKind},
    jobs::{Input, report::DbFacts},
    recovery::diagnose::cluster::{Answer, MemberRole},
};

/// Maximum number of alarms to show, and of notable entries.
const MAX_LISTED: usize = 16;

/// Renders a command for copying, so it is never truncated. `diagnose` already quotes it for the
/// shell; this makes invisible characters visible.
fn command(command: &str) -> Html {
    html! { bdi { (visible(command.as_bytes())) } }
}

/// Renders the next steps, or nothing if there are none. Intact inputs get no steps for
/// emergencies, because those move data.
pub fn next_steps(answer: &Answer) -> Html {
    let is_healthy = super::verdict::is_healthy(answer);
    // With backups alone, every step assumes that the cluster is lost.
    let has_member = answer.members.iter().any(|member| member.role != MemberRole::Snapshot);
    let steps = Vec::from_iter(
        answer.next.iter().filter(|it| !is_healthy || (has_member && it.only_if.is_none())),
    );
    html! {
        @if !answer.next.is_empty() {
            section.next {
                h2 { "What to do next" }
                // Each situation has its own list, so that none of its steps looks unconditional.
                @for (list_index, steps) in steps.chunk_by(|one, other| one.only_if == other.only_if).enumerate() {
                    @if let Some(only_if) = steps.first().and_then(|step| step.only_if.as_ref()) {
                        p { b { (untrusted(super::verdict::capitalized(only_if).as_bytes())) ":" } }
                    } @else if list_index > 0 {
                        p { b { "In every case:" } }
                    }
                    ol.steps {
                        @for step in steps {
                            @for (number, action) in (1..).zip(step.actions()) {
                                li {
                                    (untrusted(super::verdict::capitalized(action).as_bytes())) "."
                                    @if number == step.actions().count() {
                                        pre { code { (command(&step.command)) } }
                                    }
                                }
                            }
                        }
                    }
                }
                @if steps.len() < answer.next.len() {
                    p { "These files need no repair. If the cluster is down, pass them to " code { "etcdsnap doctor" } ", which prints the steps." }
                }
            }
        }
    }
}

/// Says which parts of the page describe the files, and which the data that was rebuilt from them.
pub fn rebuilt(rebuilt: &Rebuilt) -> Html {
    html! {
        p.lead {
            b { "Rebuilt: " } (untrusted(rebuilt.to_string().as_bytes())) ". "
            "The findings, the checks and the page map describe the files on disk. Everything else describes the rebuilt data."
        }
    }
}

/// Renders what the user must know before acting: entries not known to be committed, alarms, and
/// auth.
pub fn precautions(input: &Input, db: &DbFacts<'_>) -> Html {
    html! {
        section.decides {
            h2 { "Before you start" }
            dl.facts {
                dt { "Possibly uncommitted writes" } dd { (uncommitted(input)) }
                dt { "Alarms" } dd { (alarms(db)) }
                dt { "Auth" } dd { (auth(db)) }
            }
        }
    }
}

/// Renders how many applied WAL entries are not known to be committed, how many entries were left
/// out, and the notable entries, which compact the history or change the membership.
fn uncommitted(input: &Input) -> Html {
    let Some(report) = input.wal_replay() else {
        return match input.located().member {
            Some(_) => html! { "unknown: the WAL was not applied" },
            None => {
                html! { "none: uncommitted entries are only stored in a WAL, and this input has no WAL" }
            }
        };
    };
    let (entries, left_out) = (report.entries_uncommitted(), report.left_out());
    let last_applied = report.applied_to();
    html! {
        @if entries > 0 {
            "This member's files do not confirm that the cluster committed " b { (count_of(entries, "entry", "entries")) } ", up to entry " (grouped(last_applied))
            ". The data in this report includes "
            @if entries == 1 { "this entry. The entry may have been acknowledged to a client, but the leader of a running cluster may overwrite it." }
            @else { "these entries. The entries may have been acknowledged to clients, but the leader of a running cluster may overwrite them." }
        } @else { "none." }
        @if left_out > 0 {
            " " (count_of(left_out, "entry", "entries")) " after entry " (grouped(last_applied)) @if left_out == 1 { " is" } @else { " are" } " not included in this report."
        }
        @if !report.notable.is_empty() {
            ul.plain {
                @for notable in report.notable.iter().take(MAX_LISTED) {
                    li {
                        "Entry " (grouped(notable.index)) " "
                        @match notable.what {
                            NotableKind::Compaction(to) => { "compacts history up to revision " (revision(to)) "." }
                            NotableKind::Membership => "changes the membership.",
                        }
                    }
                }
            }
        }
    }
}

/// Renders the active alarms, each with its member and its effect on the cluster.
fn alarms(db: &DbFacts<'_>) -> Html {
    let Some(alarms) = &db.alarms else { return html! { "unknown: they cannot be read" } };
    html! {
        @if alarms.is_empty() { "none" }
        @for (index, alarm) in alarms.iter().enumerate().take(MAX_LISTED) {
            @if index > 0 { "; " }
            b.warned {
                @match alarm.alarm() {
                    AlarmType::Nospace => "NOSPACE",
                    AlarmType::Corrupt => "CORRUPT",
                    AlarmType::None => "unknown alarm",
                }
            }
            " of member " code { (format!("{:x}", alarm.member_id)) }
            @match alarm.alarm() {
                AlarmType::Nospace => ": etcd refuses writes until the db is compacted and defragmented, and the alarm is disarmed",
                AlarmType::Corrupt => ": the members have different data, so etcd refuses reads and writes",
                AlarmType::None => "",
            }
        }
        @if alarms.len() > MAX_LISTED { " and " (grouped(alarms.len().saturating_sub(MAX_LISTED) as u64)) " more" }
    }
}

/// Renders whether authentication is on, and the numbers of users and roles.
fn auth(db: &DbFacts<'_>) -> Html {
    let Some(auth) = &db.auth else { return html! { "unknown: it cannot be read" } };
    let users_and_roles = || {
        let users = count_of(auth.users as u64, "user", "users");
        format!("{users}, {}", count_of(auth.roles as u64, "role", "roles"))
    };
    html! {
        @if auth.enabled { b { "on" } ": " (users_and_roles()) "; a restored cluster requires the same passwords" }
        @else if auth.users > 0 || auth.roles > 0 { "off; " (users_and_roles()) }
        @else { "off" }
    }
}

/// Renders the key figures, such as the revision, the number of keys and the size.
pub fn key_figures(db: &DbFacts<'_>) -> Html {
    let (counts, page_size) = (db.map.counts(), db.store.db().page_size());
    let total = db.store.db().size_bytes();
    let free = counts.free.saturating_mul(page_size);
    let compacted = db.meta.compact_revision();
    let figure = |name: &str, value: String, caption: String| {
        html! {
            div { dt { (name) } dd.v { (value) } dd.s { (caption) } }
        }
    };
    html! {
        dl.figures {
            (figure(
                "Revision",
                db.revision.map_or_else(|| "unknown".to_owned(), revision),
                match compacted {
                    _ if !db.meta_known => "compaction unknown".to_owned(),
                    ..0 => "never compacted".to_owned(),
                    compact_revision => format!("compacted to {}", revision(compact_revision)),
                },
            ))
            @if let Ok(usage) = &db.usage {
                (figure("Keys", grouped(usage.total.live.records), format!("in {}", count_of(db.readable.records.records, "record", "records"))))
            } @else {
                (figure("Records that can be read", grouped(db.readable.records.records), format!("{} cannot be read", count_of(db.readable.unreadable, "place", "places"))))
            }
            (figure("Database", size(total), format!("{} of {}", count_of(db.map.len(), "page", "pages"), super::text::page_size(page_size))))
            (figure("Free", size(free), format!("{} of the database", percent(free, total))))
            @if let Ok(usage) = &db.usage {
                @let prediction = &usage.prediction;
                @let after = prediction.compaction.map_or(prediction.rewritten, |_| prediction.compacted);
                @if after.defragmented < total {
                    (figure("Size after clean-up", size(after.defragmented), if prediction.compaction.is_some() { "compacted and defragmented" } else { "defragmented" }.to_owned()))
                }
            }
            @if let Some(leases) = db.leases {
                (figure("Leases", grouped(leases as u64), "for keys that expire".to_owned()))
            }
        }
    }
}
