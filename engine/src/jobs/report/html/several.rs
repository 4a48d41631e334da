//! Renders the page of several members: first the comparison, then the part of each member.

use maud::{Html, html};

use super::{
    head,
    scope::Scope,
    section::{Section, heading, judgement},
    text::{count_of, grouped, revision, untrusted, untrusted_plain},
    verdict::Judgement,
};
use crate::{
    base::finding::{Finding, joined_with_and},
    jobs::report::Part,
    recovery::diagnose::cluster::{Answer, MemberAnswer, MemberRole, QuorumAnswer},
};

/// Maximum number of findings to list from the comparison of the members.
const MAX_FINDINGS: usize = 200;
/// Maximum number of member ids to list.
const MAX_IDS: usize = 32;

/// Returns the title of a page with several inputs, such as "1 member and 1 backup".
pub fn title(answer: &Answer, parts: &[Part<Section>]) -> String {
    let (mut members, mut backups, mut unreadable) = (0, 0, 0);
    for (input, part) in answer.members.iter().zip(parts) {
        match input.role {
            MemberRole::Unknown | MemberRole::Snapshot if part.read.is_err() => unreadable += 1,
            MemberRole::Snapshot => backups += 1,
            _ => members += 1,
        }
    }

    let kinds = [
        (members, "member", "members"),
        (backups, "backup", "backups"),
        (unreadable, "unreadable input", "unreadable inputs"),
    ];
    let present = kinds.into_iter().filter(|(count, ..)| *count > 0);
    joined_with_and(&Vec::from_iter(
        present.map(|(count, singular, plural)| count_of(count, singular, plural)),
    ))
}

/// Renders the page of several inputs, which are numbered from 1.
pub fn body(answer: &Answer, parts: &[Part<Section>], events: &Html) -> Html {
    html! {
        h1 { (title(answer, parts)) }
        (Judgement::together(answer).render())
        (events)
        (head::next_steps(answer))
        (cluster_section(answer))
        section #members {
            h2 { "Inputs" }
            div.scroll {
                table.wide.overview {
                    thead { tr {
                        th { "Input" } th { "Verdict" } th { "Role" } th.num { "Revision" } th.num { "Last entry" }
                        th.num { "Entries behind" } th.num { "Possibly uncommitted" }
                    } }
                    tbody {
                        @for (number, (member, part)) in (1..).zip(answer.members.iter().zip(parts)) { (row(number, member, part)) }
                    }
                }
            }
        }
        @for (number, part) in (1..).zip(parts) {
            article id=(anchor(number)) {
                (heading(part))
                @if let Ok(read) = &part.read { (read.shown.content) }
            }
        }
    }
}

/// Returns the id of the part about input `number`.
fn anchor(number: usize) -> String {
    Scope::of(number).id("top")
}

/// Renders the row of input `number` in the table of all inputs.
fn row(number: usize, member: &MemberAnswer, part: &Part<Section>) -> Html {
    let judgement = judgement(part);
    let cell = |name: &str, value: Option<String>| {
        html! { td.num { span.th { (name) " " } (value.unwrap_or_else(|| "-".to_owned())) } }
    };
    html! {
        tr {
            td.msg {
                a href={ "#" (anchor(number)) } { (untrusted(member.path.as_bytes())) }
                @if let Some(name) = &member.name { " " span.tag { (untrusted(name.as_bytes())) } }
                @if member.running { " " span.tag { "running" } }
            }
            td class={ "sev " (judgement.level.css_class()) } { (judgement.word) }
            @if let Some(error) = &member.error {
                td colspan="5" { (untrusted(error.as_bytes())) }
            } @else {
                td { (member.role.as_str()) @if !member.counts && member.role == MemberRole::Voter { ", does not count towards quorum" } }
                (cell("revision", member.revision.map(revision)))
                (cell("last entry", member.last_index.map(grouped)))
                (cell("entries behind", member.entries_behind.map(grouped)))
                (cell("possibly uncommitted", member.entries_uncommitted.map(grouped)))
            }
        }
    }
}

/// Renders the quorum, and the findings from the comparison of the members.
fn cluster_section(answer: &Answer) -> Html {
    let is_cluster_wide =
        |finding: &&Finding| !answer.members.iter().any(|member| member.findings.contains(finding));
    let findings: Vec<&Finding> = answer.findings.iter().filter(is_cluster_wide).collect();
    html! {
        @if answer.quorum.is_some() || !findings.is_empty() {
            section #together {
                h2 { "Cluster" }
                @if let Some(quorum) = &answer.quorum { (quorum_facts(answer, quorum)) }
                @if !findings.is_empty() {
                    table.wide {
                        tbody {
                            @for finding in findings.iter().take(MAX_FINDINGS) {
                                tr {
                                    td class={ "sev " (finding.severity.to_string()) } { (finding.severity.to_string()) }
                                    td.msg { (untrusted(finding.message_for_people().as_bytes())) }
                                    td.mono title=(finding.code.entry().summary) { (finding.code.as_str()) }
                                }
                            }
                        }
                    }
                }
                @if findings.len() > MAX_FINDINGS {
                    p.lead { "and " (grouped(findings.len().saturating_sub(MAX_FINDINGS) as u64)) " more: " code { "etcdsnap doctor" } " lists all of them." }
                }
            }
        }
    }
}

/// Renders how many voters are present and intact, and how far their WALs agree.
fn quorum_facts(answer: &Answer, quorum: &QuorumAnswer) -> Html {
    let id_list = |ids: &[String]| {
        let mut shown = ids.get(..MAX_IDS).unwrap_or(ids).join(", ");
        if ids.len() > MAX_IDS {
            shown += &format!(" and {} more", grouped(ids.len().saturating_sub(MAX_IDS) as u64));
        }
        untrusted_plain(shown.as_bytes())
    };
    html! {
        dl.facts {
            dt { "Voting members" }
            dd {
                (quorum.voters) ", of which " (quorum.here) @if quorum.here == 1 { " is" } @else { " are" } " in this report and "
                (quorum.intact) @if quorum.intact == 1 { " is" } @else { " are" } " intact. Quorum needs " (quorum.needed)
            }
            @if !quorum.missing_ids.is_empty() { dt { "Not in this report" } dd { code { (id_list(&quorum.missing_ids)) } } }
            @if !quorum.learner_ids.is_empty() { dt { "Learners" } dd { code { (id_list(&quorum.learner_ids)) } } }
            @if let Some(agreed) = quorum.agreed_index { dt { "All WALs agree" } dd { "up to entry " (grouped(agreed)) } }
            @if let Some(index) = quorum.majority_index { dt { "A quorum has" } dd { "all entries up to " (grouped(index)) } }
            @if answer.entries_uncommitted > 0 {
                dt { "Possibly uncommitted" }
                dd { (count_of(answer.entries_uncommitted, "entry", "entries")) " in the recovery source, based only on the source member's files" }
            }
            @if let Some(change) = quorum.pending_change {
                dt { "Membership" } dd { "entry " (grouped(change)) " changes the membership and is possibly uncommitted" }
            }
        }
    }
}
