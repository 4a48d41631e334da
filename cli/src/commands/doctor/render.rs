//! Formats the diagnosis.

use anyhow::Result;
use etcdsnap_engine::{
    diagnose::Verdict,
    finding::{Code, Finding, Severity, counted},
    jobs::doctor::{Answer, MemberAnswer, MemberRole, QuorumAnswer, Step},
    member::DbState,
};

use crate::{
    args::Format,
    output::{self, Table, Tone, command_line, escape, is_verbose, next_line, verdict_line},
    request::Request,
};

/// Maximum number of characters in a line of prose, also in a pipe.
const WIDEST: usize = 200;

/// Formats the answer in `format`.
pub fn render(format: Format, answer: &Answer) -> Result<String> {
    Ok(match format {
        Format::Json => output::json(answer)?,
        Format::Table => table(answer),
        Format::Fields => fields(answer),
        Format::Simple if is_calm(answer) && !is_verbose() => calm(answer),
        Format::Simple => simple(answer),
    })
}

fn fields(answer: &Answer) -> String {
    let mut pairs = vec![
        ("Verdict", answer.verdict.as_str().to_owned()),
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
    let mut table = Table::new(&headers).left_aligned();
    let number = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    for member in &answer.members {
        table.row(vec![
            escape(&member.path),
            if is_intact_backup(member, answer) { "intact" } else { member.verdict_name() }
                .to_owned(),
            number(member.revision.map(|revision| revision.to_string())),
            number(member.last_index.map(|last| last.to_string())),
            member.role.as_str().to_owned(),
            number(member.entries_behind.map(|behind| behind.to_string())),
            member.findings.len().to_string(),
        ]);
    }
    table.render()
}

/// Wraps prose. `first` precedes the first line.
fn wrapped(first: &str, text: &str) -> String {
    output::within(first, text, Some(output::columns().map_or(WIDEST, |all| all.min(WIDEST))))
}

/// Escapes a text of the engine that begins with a word of its own, and gives that a capital letter.
fn capitalised(text: &str) -> String {
    let text = escape(text);
    match text.split_at_checked(1) {
        Some((first, rest)) => first.to_uppercase() + rest,
        None => text,
    }
}

/// Whether nothing needs more than one command: every member is healthy, and all of them can start or are running.
fn is_calm(answer: &Answer) -> bool {
    let members = || answer.members.iter();
    let mut findings = answer.findings.iter().chain(members().flat_map(|member| &member.findings));
    let is_quiet = findings.all(|it| {
        it.severity == Severity::Note || matches!(it.code, Code::Running | Code::NewlyFounded)
    });
    // A command must not be read without its condition, or without what comes before it.
    let stands_alone = |first: &Step| first.only_if.is_none() && first.actions().count() == 1;
    is_quiet
        && needs_no_repair(answer)
        && answer.is_next_step_one_command
        && answer.next_short.first().is_some_and(stands_alone)
}

/// Whether every voter is here and can start, or all members run.
fn needs_no_repair(answer: &Answer) -> bool {
    let all_start = answer.quorum.as_ref().is_some_and(|it| it.majority && it.intact == it.voters);
    answer.verdict == Verdict::Healthy
        && answer.sound
        && (all_start || answer.members.iter().all(|member| member.running))
}

fn verdict(answer: &Answer) -> String {
    let summary = escape(&answer.summary);
    match answer.doubt {
        true => verdict_line("RECOVERABLE-WITH-POSSIBLE-LOSS", Tone::Uneasy, &summary),
        false => verdict_line(
            &answer.verdict.as_str().to_uppercase(),
            tone(Some(answer.verdict)),
            &summary,
        ),
    }
}

/// A cluster that was wiped is healthy too, so this note does not wait for `--verbose`.
fn bootstrap_note(answer: &Answer) -> String {
    let is_shown = answer.verdict == Verdict::Healthy && !is_verbose();
    let mut notes = answer.findings.iter().filter(|it| is_shown && it.severity == Severity::Note);
    let note = notes.find(|it| it.code == Code::NewlyFounded);
    note.map(|it| wrapped("note: ", &output::with_hints_and_code(&it.message, it.code)))
        .unwrap_or_default()
}

/// Points to the section of the guide that comes before any step.
fn guide(answer: &Answer) -> String {
    let Some(title) = answer.guide_section else { return String::new() };
    let section = format!("the section \"{title}\" of the guide, cli/docs/crashed-node.md");
    wrapped("read first: ", &section)
}

/// A line for each member, and the next command. Members that are equal share a line, so that the answer stays short.
fn calm(answer: &Answer) -> String {
    let mut text = verdict(answer);
    let founded = answer.findings.iter().find(|it| it.code == Code::NewlyFounded);
    text.extend(founded.map(|finding| found("", finding)));
    text += &bootstrap_note(answer);
    let data = |member: &MemberAnswer| contents(member).join(", ");
    for equal in answer.members.chunk_by(|one, other| data(one) == data(other)) {
        let paths: Vec<String> = equal.iter().map(|member| escape(&member.path)).collect();
        text += &wrapped(
            "",
            &format!("{}: {}", paths.join(", "), equal.first().map(data).unwrap_or_default()),
        );
    }
    text += &refusals(answer);
    text += &guide(answer);
    if let Some((what, first)) = answer.next_step.as_ref().zip(answer.next_short.first()) {
        text += &wrapped("", &format!("{}.", capitalised(what)));
        text += &next_line(&first.command);
    }
    text + &wrapped("", "Add --verbose to see the notes and all steps.")
}

/// Names the neighbouring releases for which the verdict does not hold.
fn refusals(answer: &Answer) -> String {
    let stopped = answer.members.iter().filter(|member| !member.running);
    let mut all = Vec::from_iter(stopped.flat_map(|member| &member.refused_by));
    all.sort_by_key(|one| &one.version);
    all.dedup_by(|one, other| one.version == other.version);
    if all.is_empty() || !(is_verbose() || Request::of_process().has("--for-etcd")) {
        return String::new();
    }
    let all =
        Vec::from_iter(all.iter().map(|one| format!("{} ({})", one.version, escape(&one.why))));
    wrapped(
        "refused by: ",
        &format!(
            "etcd {}. To convert the data for such a release, use `recover --for-etcd`",
            all.join(" and ")
        ),
    )
}

/// The verdict, its causes, the facts about each path, and the steps.
fn simple(answer: &Answer) -> String {
    let mut text = verdict(answer) + &causes(answer);
    for finding in of_all_paths(answer).filter(|it| it.severity != Severity::Damage) {
        text += &found("", finding);
    }
    text += &bootstrap_note(answer);
    text += &settle(answer);
    text += "\n";
    for member in &answer.members {
        text += &paragraph(member, answer);
    }
    text += &refusals(answer);
    let several = answer.members.len() > 1;
    let is_quorum_told = answer
        .findings
        .iter()
        .any(|it| it.code == Code::NoMajority && it.severity != Severity::Note);
    let matters = |quorum: &&QuorumAnswer| is_verbose() || (quorum.voters > 1 && !is_quorum_told);
    if let Some(quorum) = answer.quorum.as_ref().filter(matters) {
        text += &votes(quorum, several && is_verbose());
    }
    let (shown, hidden) =
        if is_verbose() { (answer.next.clone(), Vec::new()) } else { main_steps(answer) };
    if let Some(path) = answer.recover_from.as_ref().filter(|_| several && hidden.is_empty()) {
        let reason = answer.reason.as_ref().map(|reason| format!(", because {reason}"));
        text +=
            &wrapped("recover from: ", &escape(&format!("{path}{}", reason.unwrap_or_default())));
    }
    text += "\n";
    text += &guide(answer);
    text += &match shown.is_empty() {
        true => wrapped("", "etcdsnap cannot suggest a next step for these files."),
        false => steps(&shown),
    };
    if !is_verbose() {
        text += &offer_more(&shown, &hidden);
    }
    text
}

/// Splits the short way into the steps to print, and the alternatives that need `--verbose`.
fn main_steps(answer: &Answer) -> (Vec<Step>, Vec<Step>) {
    let all = &answer.next_short;
    // The steps for emergencies move data.
    let is_brief = needs_no_repair(answer) && all.first().is_some_and(|it| it.only_if.is_none());
    let has_main_way = all.iter().any(|step| step.fallback_if.is_none());
    all.iter().cloned().partition(|step| match is_brief {
        true => step.only_if.is_none(),
        false => step.fallback_if.is_none() || !has_main_way,
    })
}

/// Says what `--verbose` adds. `hidden` are the steps that were not printed.
fn offer_more(shown: &[Step], hidden: &[Step]) -> String {
    let mut situations = Vec::from_iter(hidden.iter().filter_map(|step| step.fallback_if));
    situations.dedup();
    let is_manual = !shown.iter().any(|step| step.acts_on_node);
    let manual =
        if is_manual { "" } else { ", or if etcd is neither a systemd unit nor a static pod" };
    let line = match situations.join(", or if ") {
        all if !all.is_empty() => format!("If {all}{manual}, add --verbose to see other steps."),
        _ if !is_manual => {
            "If etcd is neither a systemd unit nor a static pod, add --verbose for manual steps."
                .to_owned()
        }
        _ if !hidden.is_empty() => "Add --verbose to see the notes and all steps.".to_owned(),
        _ => "Add --verbose to see more details.".to_owned(),
    };
    wrapped("", &line)
}

/// The findings that are not about a single path.
fn of_all_paths(answer: &Answer) -> impl Iterator<Item = &Finding> {
    let of_one =
        |finding: &Finding| answer.members.iter().any(|member| member.findings.contains(finding));
    answer.findings.iter().filter(move |finding| !of_one(finding))
}

/// The findings about a path, without what other lines of the answer say.
fn of_path(member: &MemberAnswer, answer: &Answer) -> Vec<Finding> {
    let has_ledger = answer.recovery.is_some();
    // The warnings name these files with their writes.
    let has_losses = answer.recovery.as_ref().is_some_and(|it| !it.left_out.is_empty());
    let own = member.findings.iter().filter(|it| !(has_losses && it.code == Code::StrayData));
    own.map(|finding| if has_ledger { finding.without_loss() } else { finding.clone() }).collect()
}

/// A line for each damage. With several paths, it begins with the damaged one.
fn causes(answer: &Answer) -> String {
    let line = |path: &str, finding: &Finding| {
        let lead = format!("{}: ", output::coloured("cause", Tone::Bad));
        let message = format!("{path}{}", output::plain_message(finding));
        wrapped(&lead, &output::with_hints_and_code(&message, finding.code))
    };
    let is_damage = |finding: &&Finding| finding.severity == Severity::Damage;
    let mut text = String::from_iter(of_all_paths(answer).filter(is_damage).map(|it| line("", it)));
    for member in &answer.members {
        let path =
            if answer.members.len() > 1 { format!("{}: ", member.path) } else { String::new() };
        text.extend(of_path(member, answer).iter().filter(is_damage).map(|it| line(&path, it)));
    }
    text
}

/// Lists the commands that resolve a possible data loss.
pub fn settle(answer: &Answer) -> String {
    let way = |step: &Step| {
        wrapped("to resolve this: ", &escape(&step.why)) + &command_line("     ", &step.command)
    };
    answer.settle.iter().map(way).collect()
}

/// Lists the steps. Those for a situation stand below its name. The list can be longer than the terminal, which then
/// only shows its end, so the last line says where to begin.
pub fn steps(steps: &[Step]) -> String {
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
            Some(only_if) => text += &wrapped("", &format!("{}:", capitalised(only_if))),
            None if number > 0 => text += "In any case:\n",
            None => {}
        }
        for step in steps {
            for action in step.actions() {
                number += 1;
                text += &wrapped(&format!("  {number}. "), &format!("{}.", capitalised(action)));
                if step.only_if.is_some() {
                    limited.push(number);
                }
            }
            if !step.command.is_empty() {
                // Users paste the command, so it is quoted instead of escaped, and never wrapped like prose.
                text += &command_line("     ", &step.command);
            }
        }
    }
    match limited.as_slice() {
        [first, .., last] if *first > 1 => {
            let begin = format!(
                "Begin with step 1. Steps {first} to {last} apply only in the cases shown."
            );
            text + "\n" + &wrapped("", &begin)
        }
        _ => text,
    }
}

fn votes(quorum: &QuorumAnswer, with_entries: bool) -> String {
    let Some(mut line) = quorum.in_words() else { return String::new() };
    if with_entries && let Some(agreed) = quorum.agreed_index {
        line += &format!(". All WALs agree up to entry {agreed}");
        if let Some(held) = quorum.majority_index {
            line += &format!(", and a quorum of members has stored entry {held}");
        }
    }
    wrapped("quorum: ", &line)
}

fn tone(verdict: Option<Verdict>) -> Tone {
    match verdict {
        Some(Verdict::Healthy) => Tone::Good,
        Some(Verdict::Recoverable | Verdict::Empty) => Tone::Uneasy,
        _ => Tone::Bad,
    }
}

/// Whether this is a backup against which nothing speaks. Its verdict is `recoverable` only because etcd cannot start on it.
fn is_intact_backup(member: &MemberAnswer, answer: &Answer) -> bool {
    let differs =
        answer.differences.iter().any(|it| [&it.path, &it.compared_with].contains(&&member.path));
    member.role == MemberRole::Snapshot
        && member.verdict == Some(Verdict::Recoverable)
        && member.findings.iter().all(|it| it.severity != Severity::Damage)
        && member
            .findings
            .iter()
            .all(|it| !matches!(it.code, Code::PartialSalvage | Code::Redacted))
        && !differs
}

/// The release, the revision and the number of keys, as far as they are known.
fn contents(member: &MemberAnswer) -> Vec<String> {
    let mut facts = Vec::from_iter(member.version.iter().map(|version| format!("etcd {version}")));
    facts.extend(member.revision.map(|revision| format!("revision {revision}")));
    facts.extend(member.keys.map(|keys| counted(keys, "key", "keys")));
    facts
}

fn facts(member: &MemberAnswer) -> Vec<String> {
    let role = match member.role {
        MemberRole::Unknown => None,
        MemberRole::Former => Some("no longer a member"),
        role => Some(role.as_str()),
    };
    let mut facts = Vec::from_iter(member.name.as_deref().into_iter().chain(role).map(escape));
    facts.extend(contents(member));
    if let Some(written) = member.last_write.filter(|written| written.not_before.is_some()) {
        facts.push(format!("last write {}", output::interval(&written)));
    }
    if let Some(last) = member.last_index.filter(|_| is_verbose()) {
        facts.push(format!("WAL up to entry {last}"));
    }
    if let Some(count) = member.entries_uncommitted.filter(|count| *count > 0) {
        facts.push(counted(count, "possibly uncommitted entry", "possibly uncommitted entries"));
    }
    facts
}

/// The verdict on one path, its facts, and its findings other than damage.
fn paragraph(member: &MemberAnswer, answer: &Answer) -> String {
    let mut line = match is_intact_backup(member, answer) {
        true => output::coloured("intact", Tone::Good),
        false => output::coloured(&member.verdict_name().to_uppercase(), tone(member.verdict)),
    };
    let facts = facts(member);
    if !facts.is_empty() {
        line += &format!(" ({})", facts.join(", "));
    }
    // Further lines get the same indent for any length of the path.
    let mut text = wrapped("  ", &format!("{}: {line}", escape(&member.path))).split_off(2);
    for finding in of_path(member, answer).iter().filter(|it| it.severity != Severity::Damage) {
        text += &found("  ", &without_alternative(finding, member));
    }
    if let Some(rebuilt) = &member.rebuilt {
        text += &wrapped("  rebuilt: ", &escape(&rebuilt.to_string()));
    }
    text
}

/// Keeps the warning about a raft snapshot, but leaves its list of files and its remedy to `--verbose`. The steps have that remedy if it
/// is the recommended one.
fn without_alternative(finding: &Finding, member: &MemberAnswer) -> Finding {
    let mut finding = finding.clone();
    if finding.code != Code::SnapshotAhead || is_verbose() {
        return finding;
    }
    let message = match member.rebuilt.as_ref().map(|rebuilt| rebuilt.db_state) {
        Some(DbState::Missing | DbState::Blank) => {
            "etcd cannot start because the data dir contains a raft snapshot but no matching db"
        }
        Some(DbState::Damaged | DbState::Unreadable) => {
            "removing the db is not enough, because etcd does not replay WAL entries that precede the last raft snapshot"
        }
        _ => return finding,
    };
    message.clone_into(&mut finding.message);
    finding
}

/// Formats a warning or a note.
fn found(indent: &str, finding: &Finding) -> String {
    if finding.severity == Severity::Note && !is_verbose() {
        return String::new();
    }
    let lead = output::coloured(&finding.severity.to_string(), finding.severity.into());
    let message = match finding.code {
        // The message has the command that repairs the files. `--owner` is only for new files.
        Code::FileOwner => format!("{} [{}]", escape(&finding.message), finding.code),
        code => output::with_hints_and_code(&output::plain_message(finding), code),
    };
    wrapped(&format!("{indent}{lead}: "), &message)
}
