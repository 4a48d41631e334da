//! Formats the diagnosis.

use anyhow::Result;
use etcdsnap_engine::{
    diagnose::Verdict,
    diagnose::cluster::{Answer, MemberAnswer, QuorumAnswer, Step},
    finding::{Code, Finding, Severity, counted},
};

use super::fold::{folded, wrapped};
use crate::{
    args::Format,
    output::{self, Table, Tone, cause, escape},
};

/// Formats the answer in `format`.
pub fn render(format: Format, answer: &Answer, verbose: bool) -> Result<String> {
    Ok(match format {
        Format::Json => output::json(answer)?,
        Format::Table => table(answer),
        Format::Fields => fields(answer),
        Format::Simple if is_calm(answer) && !verbose => calm(answer),
        Format::Simple => simple(answer, verbose),
    })
}

fn fields(answer: &Answer) -> String {
    let mut pairs = vec![
        ("Verdict", answer.verdict.to_owned()),
        ("RecoverFrom", escape(&answer.recover_from.clone().unwrap_or_default())),
        ("EntriesUncommitted", answer.entries_uncommitted.to_string()),
    ];
    if let Some(quorum) = &answer.quorum {
        pairs.push(("Voters", quorum.voters.to_string()));
        pairs.push(("VotersHere", quorum.here.to_string()));
        pairs.push(("VotersIntact", quorum.intact.to_string()));
    }
    output::fields(&pairs)
}

fn table(answer: &Answer) -> String {
    let headers = ["PATH", "VERDICT", "REVISION", "LAST INDEX", "ROLE", "BEHIND", "FINDINGS"];
    let mut table = Table::new(&headers).left();
    let number = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    for member in &answer.members {
        table.row(vec![
            escape(&member.path),
            member.verdict.to_owned(),
            number(member.revision.map(|revision| revision.to_string())),
            number(member.last_index.map(|last| last.to_string())),
            member.role.to_owned(),
            number(member.entries_behind.map(|behind| behind.to_string())),
            member.findings.len().to_string(),
        ]);
    }
    table.render()
}

/// Whether nothing needs more than the first step: every member is healthy, and all of them can start or are running.
fn is_calm(answer: &Answer) -> bool {
    let members = || answer.members.iter();
    let mut findings = answer.findings.iter().chain(members().flat_map(|member| &member.findings));
    let is_quiet = findings.all(|it| {
        it.severity == Severity::Note || matches!(it.code, Code::Running | Code::NewlyFounded)
    });
    is_quiet && needs_no_repair(answer)
}

/// Whether every voter is here and can start, or all members run.
fn needs_no_repair(answer: &Answer) -> bool {
    let all_start = answer.quorum.as_ref().is_some_and(|it| it.majority && it.intact == it.voters);
    answer.typed_verdict == Verdict::Healthy
        && answer.sound
        && (all_start || answer.members.iter().all(|member| member.running))
}

/// The verdict, and the first of `steps` with its command. If the steps are listed below, a command that does not fit the line is left
/// to them.
fn head(answer: &Answer, steps: &[Step], are_listed: bool) -> String {
    let verdict = match answer.doubt {
        true => output::coloured("RECOVERABLE-WITH-DOUBT", Tone::Uneasy),
        false => output::coloured(&answer.verdict.to_uppercase(), tone(answer.verdict)),
    };
    let mut text = wrapped("", &format!("{verdict}: {}", escape(&answer.summary)));
    let Some((what, first)) = answer.next_step.as_deref().map(escape).zip(steps.first()) else {
        return text + "next: nothing to do with these files\n";
    };
    let applies = first.command.contains(" --apply");
    let place = if applies { ", on the member's node" } else { "" };
    let whole = wrapped("next: ", &format!("{what}{place}: {}", first.command));
    // A command that takes a cluster down must not be read without its condition.
    let stops =
        first.command.starts_with("etcdsnap node stop") || (first.only_if.is_some() && applies);
    let has_one_command = !what.contains(", then ") && !first.command.starts_with("cd ") && !stops;
    text += &match has_one_command {
        true if whole.lines().count() == 1 => whole,
        true if !are_listed => {
            wrapped("next: ", &format!("{what}:")) + &folded("      ", &first.command)
        }
        _ => wrapped("next: ", &what),
    };
    text.extend(answer.guide_section.map(|title| {
        wrapped(
            "read first: ",
            &format!("the section \"{title}\" of the guide, cli/docs/crashed-node.md"),
        )
    }));
    text
}

/// A line for each member. Members that are equal share one, so that the answer stays short.
fn calm(answer: &Answer) -> String {
    let mut text = head(answer, &answer.next_short, false);
    let founded = answer.findings.iter().find(|it| it.code == Code::NewlyFounded);
    text.extend(founded.map(|finding| found("", finding, false)));
    let state = |member: &MemberAnswer| {
        let mut facts: Vec<String> =
            member.version.iter().map(|version| format!("etcd {version}")).collect();
        facts.extend(member.revision.map(|revision| format!("revision {revision}")));
        facts.extend(member.keys.map(|keys| counted(keys, "key", "keys")));
        facts.join(", ")
    };
    for equal in answer.members.chunk_by(|one, other| state(one) == state(other)) {
        let paths: Vec<String> = equal.iter().map(|member| escape(&member.path)).collect();
        text += &wrapped(
            "",
            &format!("{}: {}", paths.join(", "), equal.first().map(state).unwrap_or_default()),
        );
    }
    text + &refusals(answer) + "--verbose prints the notes and every step\n"
}

/// Names the neighbouring releases for which the verdict does not hold.
fn refusals(answer: &Answer) -> String {
    let stopped = answer.members.iter().filter(|member| !member.running);
    let mut all = Vec::from_iter(stopped.flat_map(|member| &member.refused_by));
    all.sort_by_key(|one| &one.version);
    all.dedup_by(|one, other| one.version == other.version);
    if all.is_empty() {
        return String::new();
    }
    let all =
        Vec::from_iter(all.iter().map(|one| format!("{} ({})", one.version, escape(&one.why))));
    wrapped(
        "refused by: ",
        &format!("etcd {}; to run that, use `recover --for-etcd`", all.join(" and ")),
    )
}

fn simple(answer: &Answer, verbose: bool) -> String {
    let mut text = String::new();
    // Findings about a single path are shown with that path.
    let of_one =
        |finding: &Finding| answer.members.iter().any(|member| member.findings.contains(finding));
    for finding in answer.findings.iter().filter(|finding| !of_one(finding)) {
        text += &found("", finding, verbose);
    }
    text += &settle(answer);
    if !text.is_empty() {
        text += "\n";
    }
    let mut next = if verbose { &answer.next } else { &answer.next_short }.clone();
    // The steps for emergencies move data.
    let is_brief =
        !verbose && needs_no_repair(answer) && next.first().is_some_and(|it| it.only_if.is_none());
    next.retain(|step| !is_brief || step.only_if.is_none());
    let next = &next;
    text = format!("{}\n{text}", head(answer, next, true));
    for member in &answer.members {
        text += &paragraph(member, answer, verbose);
    }
    text += &refusals(answer);
    let several = answer.members.len() > 1;
    if let Some(quorum) = &answer.quorum {
        text += &votes(quorum, several);
    }
    if let (Some(path), true) = (&answer.recover_from, several && !is_brief) {
        text += &wrapped("recover from: ", &escape(path));
        if let Some(reason) = &answer.reason {
            text += &wrapped("  ", &escape(reason));
        }
    }
    text += &listed(next, !verbose);
    if !next.iter().map(|it| &it.command).eq(answer.next.iter().map(|it| &it.command)) {
        text += &wrapped("", "--verbose prints the manual steps, as for etcd in a container");
    }
    text
}

/// Lists the commands that settle the doubts.
pub fn settle(answer: &Answer) -> String {
    let way = |step: &Step| {
        wrapped("to settle it: ", &escape(&step.why)) + &folded("     ", &step.command)
    };
    answer.settle.iter().map(way).collect()
}

/// Lists the steps, with each command on one line.
pub fn steps(steps: &[Step]) -> String {
    listed(steps, false)
}

/// Lists the steps. Those for a situation stand below its name. The list can be longer than the terminal, which then
/// only shows its end, so the last line says where to begin.
fn listed(steps: &[Step], folds: bool) -> String {
    if steps.is_empty() {
        return String::new();
    }
    let mut text = "steps:\n".to_owned();
    let mut number = 0;
    let mut limited = Vec::new();
    for steps in steps.chunk_by(|one, other| one.only_if == other.only_if) {
        if number > 0 {
            text.push('\n');
        }
        match steps.first().and_then(|step| step.only_if.as_ref()) {
            Some(only_if) => text += &wrapped("", &format!("{}:", escape(only_if))),
            None if number > 0 => text += "in any case:\n",
            None => {}
        }
        for step in steps {
            number += 1;
            text += &wrapped(&format!("  {number}. "), &escape(step.why_alone()));
            // Users paste the command, so it is quoted instead of escaped, and never wrapped like prose.
            text += &if folds {
                folded("     ", &step.command)
            } else {
                format!("     {}\n", step.command)
            };
            limited.extend(step.only_if.is_some().then_some(number));
        }
    }
    match limited.as_slice() {
        [first, .., last] if *first > 1 => {
            let begin = format!(
                "Begin with step 1. The lines above steps {first} to {last} say when these apply."
            );
            text + "\n" + &wrapped("", &begin)
        }
        _ => text,
    }
}

fn votes(quorum: &QuorumAnswer, several: bool) -> String {
    let Some(mut line) = quorum.in_words() else { return String::new() };
    if several && let Some(agreed) = quorum.agreed_index {
        line += &format!("; all logs agree up to entry {agreed}");
        if let Some(held) = quorum.majority_index {
            line += &format!(", and a majority holds entry {held}");
        }
    }
    wrapped("quorum: ", &line)
}

fn tone(verdict: &str) -> Tone {
    match verdict {
        "healthy" => Tone::Good,
        "recoverable" | "empty" => Tone::Uneasy,
        _ => Tone::Bad,
    }
}

fn paragraph(member: &MemberAnswer, answer: &Answer, verbose: bool) -> String {
    let verdict = output::coloured(&member.verdict.to_uppercase(), tone(member.verdict));
    let mut text = format!("{}: {verdict}\n", escape(&member.path));
    if let Some(error) = &member.error {
        text += &wrapped("  ", &escape(error));
    }
    let mut facts = Vec::new();
    if let Some(name) = &member.name {
        facts.push(escape(name));
    }
    match member.role {
        "unknown" => {}
        "former" => facts.push("no longer a member".to_owned()),
        role => facts.push(role.to_owned()),
    }
    facts.extend(member.version.iter().map(|version| format!("etcd {version}")));
    if let Some(revision) = member.revision {
        facts.push(format!("revision {revision}"));
    }
    if let Some(written) = member.last_write.filter(|written| written.not_before.is_some()) {
        facts.push(format!("written {}", output::interval(&written)));
    }
    if let Some(keys) = member.keys {
        facts.push(counted(keys, "key", "keys"));
    }
    if let Some(last) = member.last_index {
        facts.push(format!("log to entry {last}"));
    }
    if let Some(uncommitted) = member.entries_uncommitted.filter(|count| *count > 0) {
        facts.push(format!(
            "{} not known to be committed",
            counted(uncommitted, "entry", "entries")
        ));
    }
    if !facts.is_empty() {
        text += &wrapped("  ", &facts.join(", "));
    }
    let has_ledger = answer.recovery.is_some();
    // The lines above have named these files with their writes.
    let has_losses = answer.recovery.as_ref().is_some_and(|it| !it.left_out.is_empty());
    for finding in member.findings.iter().filter(|it| !(has_losses && it.code == Code::StrayData)) {
        text += &found("  ", &if has_ledger { cause(finding) } else { finding.clone() }, verbose);
    }
    if let Some(rebuilt) = &member.rebuilt {
        text += &wrapped("  rebuilt: ", &escape(&rebuilt.to_string()));
    }
    text
}

fn found(indent: &str, finding: &Finding, verbose: bool) -> String {
    let lead = match finding.severity {
        Severity::Damage => "DAMAGE",
        Severity::Warning => "warning",
        Severity::Note if verbose => "note",
        Severity::Note => return String::new(),
    };
    let lead = output::coloured(lead, finding.severity.into());
    wrapped(&format!("{indent}{lead}: "), &output::coded(&finding.message, finding.code))
}
