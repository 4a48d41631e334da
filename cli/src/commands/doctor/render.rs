//! Formats the diagnosis.

use anyhow::Result;
use etcdsnap_engine::{
    diagnose::Verdict,
    finding::{Code, Finding, Severity, counted},
    jobs::doctor::{Answer, MemberAnswer, MemberRole, QuorumAnswer, Step},
    member::DbState,
};

use super::{
    choice::{choice_table, describe_choice, is_in_choice},
    steps::{Plan, capitalised, settle},
};
use crate::{
    args::Format,
    exit::{self, Exit},
    output::{self, Judgement, LISTED, Table, Tone, escape, hanging, is_verbose, next_line},
    request::Request,
};

/// Maximum number of characters in a line of prose, also in a pipe.
const WIDEST: usize = 200;

/// Formats the answer in `format`. `objects_check` is the line about Kubernetes, if there is one.
pub fn render(
    format: Format,
    answer: &Answer,
    exit: Exit,
    objects_check: Option<String>,
) -> Result<exit::Answer> {
    let text = match format {
        Format::Json => output::json(answer)?,
        Format::Table => table(answer),
        Format::Fields => fields(answer),
        Format::Simple => {
            let is_brief = is_calm(answer) && !is_verbose();
            let mut judgement = if is_brief { calm(answer) } else { judge(answer) };
            judgement.details.extend(objects_check);
            return Ok(exit::Answer::judging(judgement, exit));
        }
    };
    Ok(exit::Answer::new(text, exit))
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
pub(super) fn wrapped(first: &str, text: &str) -> String {
    output::within(first, text, Some(output::columns().map_or(WIDEST, |all| all.min(WIDEST))))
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
pub(super) fn needs_no_repair(answer: &Answer) -> bool {
    let all_start = answer.quorum.as_ref().is_some_and(|it| it.majority && it.intact == it.voters);
    answer.verdict == Verdict::Healthy
        && answer.sound
        && (all_start || answer.members.iter().all(|member| member.running))
}

/// The JSON's verdict is about the best input. The first line is about all of them, so it says
/// HEALTHY only if every input is intact and the files show a quorum.
fn verdict(answer: &Answer) -> output::Verdict {
    let summary = escape(&answer.summary);
    let lacks_quorum = answer.quorum.as_ref().is_some_and(|it| it.voters > 1 && !it.majority);
    let uneasy = |title, summary: &str| output::Verdict::new(title, Tone::Uneasy, summary);
    match answer.verdict {
        _ if answer.doubt => uneasy("RECOVERABLE-WITH-POSSIBLE-LOSS", &summary),
        Verdict::Healthy if !answer.sound => uneasy("NEEDS ATTENTION", &summary),
        Verdict::Healthy if lacks_quorum => {
            uneasy("QUORUM UNKNOWN", &format!("{summary}. No damage was found"))
        }
        verdict => {
            output::Verdict::new(&verdict.as_str().to_uppercase(), tone(Some(verdict)), &summary)
        }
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

/// Points to the guide that comes before any step.
fn guide(answer: &Answer) -> String {
    let Some(title) = answer.guide_section else { return String::new() };
    let section = format!("the guide \"{title}\", cli/docs/containers.md");
    wrapped("read first: ", &section)
}

/// A line for each member, and the next command. Members that are equal share a line, so that the answer stays short.
fn calm(answer: &Answer) -> Judgement {
    let mut text = String::new();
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
    text += &wrapped("", "Add --verbose to see the notes and all steps.");

    let mut next = String::new();
    if let Some((what, first)) = answer.next_step.as_ref().zip(answer.next_short.first()) {
        next = wrapped("", &format!("{}.", capitalised(what))) + &next_line(&first.command);
    }
    Judgement { verdict: verdict(answer), causes: String::new(), details: text, next }
}

/// The verdict, its causes, the facts about each path, and the steps.
fn judge(answer: &Answer) -> Judgement {
    let plan = Plan::of(answer);
    let choice = answer.recovery.as_ref().zip(answer.salvage.as_ref());
    let choice = choice.filter(|_| plan.offers_salvage());

    // Each choice has a warning for each other input, so their number grows quadratically.
    let is_loss = |finding: &Finding| finding.code == Code::HeldAlone;
    let has_many_losses = of_all_paths(answer).filter(|it| is_loss(it)).count() > LISTED;
    let sums_up_choices = has_many_losses && !answer.choices.is_empty() && !is_verbose();

    let is_shown = |finding: &&Finding| {
        let is_in_table = choice.is_some() && is_in_choice(finding) && !is_verbose();
        let is_summed_up = sums_up_choices && is_loss(finding);
        finding.severity != Severity::Damage && !is_in_table && !is_summed_up
    };
    let warnings = output::merged_findings(of_all_paths(answer).filter(is_shown));
    let mut text = String::from_iter(warnings.iter().map(|finding| found("", finding)));
    for choice in answer.choices.iter().filter(|_| sums_up_choices) {
        let message = output::with_hints_and_code(&describe_choice(choice), Code::HeldAlone);
        text += &wrapped(&format!("{}: ", output::coloured("warning", Tone::Uneasy)), &message);
    }
    text += &bootstrap_note(answer);
    text += &paragraphs(answer);
    text += &refusals(answer);

    let has_several_paths = answer.members.len() > 1;
    if let Some(quorum) = answer.quorum.as_ref().filter(|_| is_verbose()) {
        text += &votes(quorum, has_several_paths);
    }
    let is_source_shown =
        has_several_paths && plan.is_complete() && (choice.is_none() || is_verbose());
    if let Some(path) = answer.recover_from.as_ref().filter(|_| is_source_shown) {
        let reason = answer.reason.as_ref().map(|reason| format!(", because {reason}"));
        text += &hanging(&escape(&format!("recover from: {path}{}", reason.unwrap_or_default())));
    }
    text.extend(choice.map(|(recovery, salvage)| choice_table(recovery, salvage)));
    text += &settle(answer);
    text += &guide(answer);

    Judgement {
        verdict: verdict(answer),
        causes: causes(answer),
        details: text,
        next: plan.render(),
    }
}

/// The main damage of each path. With several paths, a line begins with the damaged one.
fn causes(answer: &Answer) -> String {
    let lines = |path: &str, mut findings: Vec<Finding>| {
        findings.retain(|finding| finding.severity == Severity::Damage);
        let (main, others) = output::main_findings(&findings);

        let lead = format!("{}: ", output::coloured("cause", Tone::Bad));
        let mut text = String::new();
        for finding in main {
            let message = format!("{path}{}", output::plain_message(finding));
            text += &wrapped(&lead, &output::with_hints_and_code(&message, finding.code));
        }
        text.extend(others.map(|others| wrapped("       ", &others)));
        text
    };

    let mut text = lines("", of_all_paths(answer).cloned().collect());
    for member in &answer.members {
        let path =
            if answer.members.len() > 1 { format!("{}: ", member.path) } else { String::new() };
        text += &lines(&path, of_path(member, answer));
    }
    text
}

/// The verdict on each path, its facts, and its findings other than damage. Paths that would get
/// the same text share it.
fn paragraphs(answer: &Answer) -> String {
    let mut groups: Vec<(Vec<String>, (String, String))> = Vec::new();
    for member in &answer.members {
        let (path, text) = (escape(&member.path), paragraph(member, answer));
        match groups.iter_mut().find(|(_, known)| *known == text) {
            Some((paths, _)) => paths.push(path),
            None => groups.push((vec![path], text)),
        }
    }
    let paragraph = |(paths, (line, findings)): (Vec<String>, (String, String))| {
        hanging(&format!("{}: {line}", output::name_list(&paths))) + &findings
    };
    groups.into_iter().map(paragraph).collect()
}

/// Returns the words that follow the path, and the lines below them.
fn paragraph(member: &MemberAnswer, answer: &Answer) -> (String, String) {
    let mut line = match is_intact_backup(member, answer) {
        true => output::coloured("intact", Tone::Good),
        false => output::coloured(&member.verdict_name().to_uppercase(), tone(member.verdict)),
    };
    let facts = facts(member);
    if !facts.is_empty() {
        line += &format!(" ({})", facts.join(", "));
    }

    let mut text = String::new();
    for finding in of_path(member, answer).iter().filter(|it| it.severity != Severity::Damage) {
        text += &found("  ", &without_alternative(finding, member));
    }
    if let Some(rebuilt) = &member.rebuilt {
        text += &wrapped("  rebuilt: ", &escape(&rebuilt.to_string()));
    }
    (line, text)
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
    let name = member.name.as_deref().filter(|name| *name != member.path || is_verbose());
    let mut facts = Vec::from_iter(name.into_iter().chain(role).map(escape));
    facts.extend(contents(member));
    if let Some(written) = member.last_write.filter(|it| it.not_before.is_some() && is_verbose()) {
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
